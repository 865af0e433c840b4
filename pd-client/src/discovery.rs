//! Finds the leader. All members are asked at once, and the response is kept until a call to that leader
//! fails.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::pdpb::{GetMembersRequest, GetMembersResponse, Member};
use tls::Tls;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::channel::{Channels, Connection, Stub};
use crate::endpoint::Address;
use crate::header;
use crate::retry::{AttemptFailure, Backoff, likely_cause};
use crate::{Credentials, Error, Options, Result};

const GET_MEMBERS: &str = "GetMembers";

/// A member that knows no current leader delays its response by up to 800 ms. One that is silent for longer
/// hangs.
const ASK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// If a member names the leader that has just failed, the others get this long to name another one.
const WAIT_FOR_OTHER_MEMBERS: Duration = Duration::from_millis(200);
/// Most addresses that are asked at once. A group has up to 5 members, some with two addresses, and the
/// caller may name others.
pub(crate) const ADDRESSES_MAX: usize = 32;

/// The leader, as the members report it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// Name of the member.
    pub name: String,
    /// ID of the member.
    pub member_id: u64,
    /// Client address that this client uses, with scheme.
    pub address: String,
}

/// A leader to call, and the round of requests that named it.
#[derive(Debug, Clone)]
pub(crate) struct KnownLeader {
    pub leader: Arc<Leader>,
    address: Address,
    /// Rises with each round. A caller whose leader failed can thus demand a newer response.
    round: u64,
}

#[derive(Debug, Clone, Default)]
struct LastRound {
    lead: Option<KnownLeader>,
    members: Vec<Address>,
    round: u64,
}

#[derive(Debug)]
pub(crate) struct Discovery {
    cluster_id: u64,
    /// Addresses from the caller. They are asked in addition to the members' own addresses, in case all of
    /// those have changed.
    seeds: Vec<Address>,
    channels: Channels,
    view: Mutex<LastRound>,
    leader: watch::Sender<Option<Arc<Leader>>>,
    /// Only one round runs at a time. Callers whose calls failed together share its response.
    asking: tokio::sync::Mutex<()>,
}

impl Discovery {
    /// Asks every seed until one names a leader. Fails if the seeds belong to different clusters.
    pub async fn open(
        seeds: Vec<Address>,
        options: &Options,
        tls: Tls,
        credentials: Credentials,
        deadline: Instant,
    ) -> Result<Discovery> {
        let started = Instant::now();
        let channels = Channels::new(options, tls, credentials);
        let mut last = "nobody was asked yet".to_string();
        let met = timeout_at(deadline, first_meeting(&seeds, &channels, &mut last)).await;
        let Ok(met) = met else {
            return Err(Error::Deadline { call: GET_MEMBERS, waited: started.elapsed(), last });
        };
        let (cluster_id, response) = met?;
        let discovery = Discovery {
            cluster_id,
            seeds,
            channels,
            view: Mutex::default(),
            leader: watch::Sender::new(None),
            asking: tokio::sync::Mutex::new(()),
        };
        if let Some((leader, address)) = discovery.leader_of(&response) {
            discovery.remember(leader, address, &response.members);
        }
        Ok(discovery)
    }

    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The last known leader.
    pub fn leader(&self) -> Option<Arc<Leader>> {
        self.leader.borrow().clone()
    }

    pub fn connection(&self, lead: &KnownLeader) -> Connection {
        self.channels.connection(&lead.address)
    }

    pub fn stub(&self, lead: &KnownLeader) -> Stub {
        self.channels.stub(&lead.address)
    }

    /// Returns the known leader. After a failure of `failed_leader`, returns the leader that the members name
    /// now. This takes one round of requests at most. The caller pauses and repeats.
    pub async fn find(
        &self,
        failed_leader: Option<&KnownLeader>,
    ) -> std::result::Result<KnownLeader, AttemptFailure> {
        if let Some(lead) = self.known_after(failed_leader) {
            return Ok(lead);
        }
        let _turn = self.asking.lock().await;
        if let Some(lead) = self.known_after(failed_leader) {
            return Ok(lead);
        }
        if let Some(lead) = failed_leader {
            self.channels.drop(&lead.address);
        }
        self.ask_all(failed_leader).await
    }

    /// Asks the members again, although no call has failed. Only a response of the leader itself counts,
    /// because a member names itself only while it serves. A member that lags behind may name an older leader
    /// for a while. If the client moved there and back, every stream would lose its state.
    async fn refresh(&self) {
        let _turn = self.asking.lock().await;
        let mut asked = self.ask(&self.addresses());
        while let Some((address, response)) = asked.next().await {
            let Ok(response) = self.judge(&address, response) else { continue };
            let tls = self.channels.tls();
            let own_word = response
                .leader
                .as_ref()
                .is_some_and(|leader| addresses_of(leader, tls).any(|at| at == address));
            if own_word && let Some((leader, at)) = self.leader_of(&response) {
                self.remember(leader, at, &response.members);
                return;
            }
        }
    }

    /// Waits until the members name another leader than `lead`, and returns the reason. The members are asked
    /// every `interval`. If another task of this client finds a new leader, this ends at once.
    pub async fn superseded(&self, lead: &KnownLeader, interval: Duration) -> String {
        let mut leader = self.leader.subscribe();
        loop {
            if let Some(now) = leader.borrow_and_update().as_ref()
                && now.member_id != lead.leader.member_id
            {
                return format!("{} leads instead of {}", now.name, lead.leader.name);
            }
            // `changed` fails only if the sender is gone, but the sender is in `self`.
            if let Err(_) | Ok(Err(_)) = timeout(interval, leader.changed()).await {
                self.refresh().await;
            }
        }
    }

    /// Returns the response to GetMembers of the member that responds first.
    pub async fn members(&self) -> std::result::Result<GetMembersResponse, AttemptFailure> {
        let mut asked = self.ask(&self.addresses());
        let mut last = String::new();
        while let Some((address, response)) = asked.next().await {
            match self.judge(&address, response) {
                Ok(response) => return Ok(response),
                Err(AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why)) => last = why,
                Err(AttemptFailure::Final(error)) => return Err(AttemptFailure::Final(error)),
            }
        }
        Err(AttemptFailure::NotLeader(last))
    }

    fn known_after(&self, failed_leader: Option<&KnownLeader>) -> Option<KnownLeader> {
        let view = self.view.lock().unwrap_or_else(PoisonError::into_inner);
        view.lead.clone().filter(|lead| failed_leader.is_none_or(|old| lead.round > old.round))
    }

    /// Sends one round of requests. The first response that names another leader than `failed_leader`
    /// decides. If there is none, the result is `failed_leader` itself, provided that a member still names
    /// it.
    async fn ask_all(
        &self,
        failed_leader: Option<&KnownLeader>,
    ) -> std::result::Result<KnownLeader, AttemptFailure> {
        let mut asked = self.ask(&self.addresses());
        let mut same_again: Option<(Leader, Address, Vec<Member>)> = None;
        let mut settle_by = Instant::now() + ASK_TIMEOUT;
        let mut last = "no member responds".to_string();
        while let Ok(Some((address, response))) = timeout_at(settle_by, asked.next()).await {
            let response = match self.judge(&address, response) {
                Ok(response) => response,
                Err(AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why)) => {
                    last = why;
                    continue;
                }
                Err(AttemptFailure::Final(error)) => return Err(AttemptFailure::Final(error)),
            };
            let Some((leader, at)) = self.leader_of(&response) else {
                last = format!("{address} knows no leader");
                continue;
            };
            if failed_leader.is_none_or(|old| old.leader.member_id != leader.member_id) {
                return Ok(self.remember(leader, at, &response.members));
            }
            if same_again.is_none() {
                settle_by = settle_by.min(Instant::now() + WAIT_FOR_OTHER_MEMBERS);
            }
            same_again = Some((leader, at, response.members));
        }
        match same_again {
            Some((leader, at, members)) => Ok(self.remember(leader, at, &members)),
            None => Err(AttemptFailure::NotLeader(last)),
        }
    }

    fn remember(&self, leader: Leader, address: Address, members: &[Member]) -> KnownLeader {
        let mut view = self.view.lock().unwrap_or_else(PoisonError::into_inner);
        let leader = Arc::new(leader);
        let changed = view.lead.as_ref().is_none_or(|old| old.leader != leader);
        if changed {
            tracing::info!(leader = leader.name, address = leader.address, "following the leader of PD");
        }
        view.round += 1;
        let announced = members.iter().flat_map(|member| addresses_of(member, self.channels.tls()));
        view.members = announced.take(ADDRESSES_MAX - self.seeds.len()).collect();
        let lead = KnownLeader { leader: leader.clone(), address, round: view.round };
        view.lead = Some(lead.clone());
        self.channels.keep_only(&merged(&view.members, &self.seeds));
        // Send this while the lock is held, so that watchers see the changes in order.
        if changed {
            self.leader.send_replace(Some(leader));
        }
        lead
    }

    /// The leader that a response names, if this client can connect to it.
    fn leader_of(&self, response: &GetMembersResponse) -> Option<(Leader, Address)> {
        leader_of(response, self.channels.tls())
    }

    fn addresses(&self) -> Vec<Address> {
        let view = self.view.lock().unwrap_or_else(PoisonError::into_inner);
        merged(&view.members, &self.seeds)
    }

    fn ask(&self, addresses: &[Address]) -> FuturesUnordered<impl Future<Output = Asked> + use<>> {
        ask_each(&self.channels, addresses)
    }

    fn judge(
        &self,
        address: &Address,
        response: std::result::Result<GetMembersResponse, AttemptFailure>,
    ) -> std::result::Result<GetMembersResponse, AttemptFailure> {
        let response = response?;
        match header::check(GET_MEMBERS, self.cluster_id, response.header.as_ref()) {
            Ok(()) => Ok(response),
            // A bad response of one member must not end the search. Only the ID of another cluster is an
            // error for the whole call.
            Err(AttemptFailure::Final(error @ Error::WrongCluster { .. })) => {
                Err(AttemptFailure::Final(error))
            }
            Err(AttemptFailure::Final(error)) => {
                Err(AttemptFailure::NotLeader(format!("{address}: {error}")))
            }
            Err(other) => Err(other),
        }
    }
}

type Asked = (Address, std::result::Result<GetMembersResponse, AttemptFailure>);

/// Sends GetMembers to every address at once. A failure affects only its own address.
fn ask_each(
    channels: &Channels,
    addresses: &[Address],
) -> FuturesUnordered<impl Future<Output = Asked> + use<>> {
    let uses_tls = channels.tls().is_on();
    addresses
        .iter()
        .map(|address| {
            let (mut stub, address) = (channels.stub(address), address.clone());
            async move {
                // The request's header is empty, because the client may not know the cluster ID yet.
                let call = stub.get_members(GetMembersRequest::default());
                let response = match timeout(ASK_TIMEOUT, call).await {
                    Ok(Ok(response)) => Ok(response.into_inner()),
                    Ok(Err(status)) => Err(AttemptFailure::NotLeader(format!(
                        "{address}: {:?}: {}{}",
                        status.code(),
                        status.message(),
                        likely_cause(&status, uses_tls)
                    ))),
                    Err(_) => Err(AttemptFailure::NotLeader(format!("{address} does not respond"))),
                };
                (address, response)
            }
        })
        .collect()
}

/// Asks all seeds until one names a leader. Their cluster IDs must agree.
async fn first_meeting(
    seeds: &[Address],
    channels: &Channels,
    last: &mut String,
) -> Result<(u64, GetMembersResponse)> {
    let mut backoff = Backoff::new();
    let mut first: Option<(Address, u64)> = None;
    loop {
        let mut leading = None;
        let mut asked = ask_each(channels, seeds);
        // Wait for all responses, not only for the first. A wrong address in the list should be reported now,
        // not at a failover.
        while let Some((address, response)) = asked.next().await {
            let response = match response {
                Ok(response) => response,
                Err(AttemptFailure::NotLeader(why) | AttemptFailure::Busy(why)) => {
                    *last = why;
                    continue;
                }
                Err(AttemptFailure::Final(error)) => return Err(error),
            };
            let id = response.header.as_ref().map_or(0, |header| header.cluster_id);
            if let Err(failure) = header::check(GET_MEMBERS, id, response.header.as_ref()) {
                *last = format!("{address}: {failure:?}");
            } else if id == 0 {
                *last = format!("{address} has no cluster id yet");
            } else {
                let (met, known) = first.get_or_insert_with(|| (address.clone(), id));
                if *known != id {
                    return Err(Error::MixedClusters {
                        first: met.to_string(),
                        first_id: *known,
                        other: address.to_string(),
                        other_id: id,
                    });
                }
                if leader_of(&response, channels.tls()).is_some() {
                    leading = Some((id, response));
                } else {
                    *last = format!("{address} knows no leader");
                }
            }
        }
        if let Some(found) = leading {
            return Ok(found);
        }
        backoff.pause().await;
    }
}

fn leader_of(response: &GetMembersResponse, tls: &Tls) -> Option<(Leader, Address)> {
    let member = response.leader.as_ref().filter(|member| member.member_id != 0)?;
    let address = addresses_of(member, tls).next()?;
    let (name, member_id) = (member.name.clone(), member.member_id);
    Some((Leader { name, member_id, address: address.to_string() }, address))
}

/// A member's client addresses, without those that this client cannot connect to.
fn addresses_of(member: &Member, tls: &Tls) -> impl Iterator<Item = Address> {
    member.client_urls.iter().filter_map(move |url| Address::parse(url, tls).ok())
}

fn merged(members: &[Address], seeds: &[Address]) -> Vec<Address> {
    let mut all: Vec<Address> = members.iter().chain(seeds).cloned().collect();
    all.sort();
    all.dedup();
    all
}
