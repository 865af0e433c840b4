//! `v3electionpb.Election`: elections among clients. The one at the head of the queue is elected, as long as its lease
//! lasts. Only PD's leader answers.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;

use futures::stream;
use pd_cluster::LeaderSession;
use pd_kv::state::{EventKind, KeyRange, KeyValue, Revision, Watch};
use pd_member::rpcs;
use proto::v3electionpb::election_server::Election;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::queue::{self, QueuePlace};
use super::{errors, header_of, range};
use crate::access::{check_read, confirm_caller};
use crate::call::Call;
use crate::confirmed_sessions::ConfirmedSessions;

/// Most bytes of proclaimed values that an observer has in memory, unless one is larger.
const OBSERVED_BYTES_MAX: usize = 64 << 10;

pub struct ElectionService(pub ConfirmedSessions);

/// The place that a client names.
fn place(leader: Option<LeaderKey>) -> Result<QueuePlace, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    if leader.key.is_empty() {
        return Err(errors::empty_key());
    }
    let revision = Revision(u64::try_from(leader.rev).unwrap_or_default());
    Ok(QueuePlace { key: leader.key, lease: leader.lease, revision })
}

rpcs! { impl Election for ElectionService;
    /// Returns once the client is elected.
    async fn campaign(
        &self,
        request: Request<CampaignRequest>,
    ) -> Result<Response<CampaignResponse>, Status> {
        let asked = request.into_inner();
        let campaign = |session: Arc<LeaderSession>| async move {
            let place = queue::lead(&session, &asked.name, asked.lease, asked.value).await?;
            let header = Some(header_of(&session, session.kv().revision()));
            let rev = range::signed(place.revision.0);
            let leader = Some(LeaderKey { name: asked.name, key: place.key, rev, lease: place.lease });
            Ok(Response::new(CampaignResponse { header, leader }))
        };
        self.0.answer(campaign).await
    }

    async fn proclaim(
        &self,
        request: Request<ProclaimRequest>,
    ) -> Result<Response<ProclaimResponse>, Status> {
        let asked = request.into_inner();
        let place = place(asked.leader)?;
        let proclaim = |session: Arc<LeaderSession>| async move {
            if !queue::rewrite(&session, &place, asked.value).await? {
                return Err(Status::unknown("election: not leader"));
            }
            let header = Some(header_of(&session, session.kv().revision()));
            Ok(Response::new(ProclaimResponse { header }))
        };
        self.0.answer(proclaim).await
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let keys = queue::keys(&request.into_inner().name);
        check_read(&Call::current(), &keys)?;
        let leader = |session: Arc<LeaderSession>| async move {
            let head = queue::head(&session, &keys, session.kv().revision()).await?;
            let head = head.ok_or_else(|| Status::unknown("election: no leader"))?;
            let header = Some(header_of(&session, session.kv().revision()));
            Ok(Response::new(LeaderResponse { header, kv: Some(range::to_wire(head)) }))
        };
        self.0.answer(leader).await
    }

    /// Sends the value of the elected client, and each later one.
    async fn observe(
        &self,
        request: Request<LeaderRequest>,
    ) -> Result<Response<BoxStream<LeaderResponse>>, Status> {
        let keys = queue::keys(&request.into_inner().name);
        check_read(&Call::current(), &keys)?;
        self.0.open(|session| ready(Ok(Response::new(proclaimed(session, keys))))).await
    }

    async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let place = place(request.into_inner().leader)?;
        let resign = |session: Arc<LeaderSession>| async move {
            queue::leave(&session, &place).await?;
            let header = Some(header_of(&session, session.kv().revision()));
            Ok(Response::new(ResignResponse { header }))
        };
        self.0.answer(resign).await
    }
}

/// The values of the elected clients, as long as this member leads.
fn proclaimed(session: Arc<LeaderSession>, keys: KeyRange) -> BoxStream<LeaderResponse> {
    let observer =
        Observer { call: Call::current(), session, keys, watch: None, proclaimed: VecDeque::new() };
    Box::pin(stream::unfold(Some(observer), |observer| async move {
        let mut observer = observer?;
        let session = Arc::clone(&observer.session);
        let next = session.during(observer.next()).await;
        let next = next.unwrap_or_else(|lost| Err(errors::leader_changed(lost)));
        let header = |kv: &KeyValue| Some(header_of(&session, kv.mod_revision));
        let answer = next.map(|kv| LeaderResponse { header: header(&kv), kv: Some(range::to_wire(kv)) });
        let observer = answer.is_ok().then_some(observer);
        Some((answer, observer))
    }))
}

/// Follows the values of the elected clients.
struct Observer {
    call: Call,
    session: Arc<LeaderSession>,
    keys: KeyRange,
    /// Watches the key of the elected client.
    watch: Option<Watch>,
    proclaimed: VecDeque<KeyValue>,
}

impl Observer {
    async fn next(&mut self) -> Result<KeyValue, Status> {
        loop {
            if let Some(kv) = self.proclaimed.pop_front() {
                confirm_caller(&self.call).await?;
                return Ok(kv);
            }
            let Some(watch) = &mut self.watch else {
                self.find().await?;
                continue;
            };
            watch.ready().await.map_err(errors::of_state)?;
            let batch = watch.read_batch(OBSERVED_BYTES_MAX).await.map_err(errors::of_state)?;
            for event in batch.into_iter().flat_map(|batch| batch.events) {
                if event.kind == EventKind::Delete {
                    self.watch = None;
                    break;
                }
                self.proclaimed.push_back(event.kv);
            }
        }
    }

    /// Waits until a client is elected.
    async fn find(&mut self) -> Result<(), Status> {
        let kv = &self.session.kv();
        let at = kv.revision();
        let range = match queue::head(&self.session, &self.keys, at).await? {
            Some(head) => {
                let key = KeyRange::single(head.key.clone());
                self.proclaimed.push_back(head);
                key
            }
            None => self.keys.clone(),
        };
        let watch = kv.watch(range, Some(at.next())).map_err(errors::of_state)?;
        let mut watch = watch.with_prev_kv(false);
        if self.proclaimed.is_empty() {
            watch.ready().await.map_err(errors::of_state)?;
        } else {
            self.watch = Some(watch);
        }
        Ok(())
    }
}
