//! `memberpb.Availability`, which only the peer URLs serve.

use std::time::Duration;

use proto::memberpb::availability_server::Availability;
use proto::memberpb::{DelaysRequest, DelaysResponse, SeekersRequest, SeekersResponse};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::{ClusterService, MemberId};

#[tonic::async_trait]
impl Availability for ClusterService {
    async fn get_delays(&self, request: Request<DelaysRequest>) -> Result<Response<DelaysResponse>, Status> {
        let (membership, asked) = (self.membership()?, request.into_inner());
        if membership.kv().cluster_id() != Some(asked.cluster_id) {
            return Err(Status::failed_precondition("not a member of this group"));
        }
        Ok(Response::new(membership.own_delays(Duration::from_millis(asked.window_ms))))
    }

    async fn report_seekers(
        &self,
        request: Request<SeekersRequest>,
    ) -> Result<Response<SeekersResponse>, Status> {
        let asked = request.into_inner();
        let membership = self.membership_of(asked.cluster_id, asked.member_id)?;
        let hosts = asked.hosts.iter().filter_map(|host| host.parse().ok()).collect();
        membership.availability.seekers.lock().report(MemberId(asked.member_id), hosts, Instant::now());
        Ok(Response::new(SeekersResponse {}))
    }
}
