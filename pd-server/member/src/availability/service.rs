//! `memberpb.Availability`, which only the peer URLs serve.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use proto::memberpb::availability_server::{self, AvailabilityServer};
use proto::memberpb::{DelaysRequest, DelaysResponse, SeekersRequest, SeekersResponse};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::Availability;
use crate::MemberId;
use crate::membership::service::{check_caller, opened};

/// Responds "not started" until it is opened.
#[derive(Clone, Default)]
pub(crate) struct AvailabilityService(Arc<OnceLock<Arc<Availability>>>);

impl AvailabilityService {
    pub fn open(&self, availability: &Arc<Availability>) {
        self.0.get_or_init(|| Arc::clone(availability));
    }

    pub fn server(self) -> AvailabilityServer<Self> {
        AvailabilityServer::new(self)
    }
}

#[tonic::async_trait]
impl availability_server::Availability for AvailabilityService {
    async fn get_delays(&self, request: Request<DelaysRequest>) -> Result<Response<DelaysResponse>, Status> {
        let (availability, asked) = (opened(&self.0)?, request.into_inner());
        if availability.kv().cluster_id() != Some(asked.cluster_id) {
            return Err(Status::failed_precondition("not a member of this group"));
        }
        Ok(Response::new(availability.own_delays(Duration::from_millis(asked.window_ms))))
    }

    async fn report_seekers(
        &self,
        request: Request<SeekersRequest>,
    ) -> Result<Response<SeekersResponse>, Status> {
        let (availability, asked) = (opened(&self.0)?, request.into_inner());
        check_caller(&availability.membership, asked.cluster_id, asked.member_id)?;
        let hosts = asked.hosts.iter().filter_map(|host| host.parse().ok()).collect();
        availability.seekers.lock().report(MemberId(asked.member_id), hosts, Instant::now());
        Ok(Response::new(SeekersResponse {}))
    }
}
