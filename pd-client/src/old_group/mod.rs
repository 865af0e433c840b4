//! A running group of tikv/pd whose cluster another group takes over. Its records are read over etcd's API,
//! which each of its members serves at the client URL.
//!
//! In tikv/pd, the leader has a record with a lease of a few seconds. It stops when it cannot extend the
//! lease any more. [`OldGroup::fence`] ends the lease and puts a record of a new group in its place, so that
//! no member becomes leader. From then on, the old leader reserves no IDs. Newer versions reserve no
//! timestamps either, and older ones go on until their lease is over.

mod checklist;
mod etcd;
mod hand_back;
mod kind;
mod microservices;
mod permit;
mod priorities;

use std::future::Future;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use proto::metapb::Store;
use proto::mvccpb::KeyValue;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{
    GetAllStoresRequest, GetMembersRequest, GetStoreRequest, Member, ResponseHeader, StoreStats, TsoRequest,
};
use tls::Tls;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::endpoint::Address;
use crate::retry::says_not_leader;
use crate::{Error, Result, header};

pub use checklist::{Checklist, settings_obstacle, settings_without_effect};
pub use etcd::{FOR_TIKV_PD, for_tikv_pd, members_at};
pub use hand_back::{RETURNED, Recipient, is_for_tikv_pd};
pub use kind::{KINDS, Kind};
pub use permit::Permit;

/// Most bytes of one record, which must fit into a transaction of the new group. The label rule of a table
/// with 8,192 partitions has about 810 KiB.
pub const RECORD_BYTES_MAX: usize = 5 << 18;
/// Most bytes of all records together. Most clusters have a few MiB, and placement policies add about 1.5 KiB
/// per table.
pub const RECORDS_BYTES_MAX: usize = 1 << 30;
/// Major and minor version of the newest tikv/pd whose records are known.
pub const NEWEST_VERSION: (u64, u64) = (9, 0);

/// tikv/pd's builds for the next-generation kernel are numbered by year, beginning with this one.
const FIRST_NEXT_GENERATION: u64 = 26;

const CLUSTER_ID: &[u8] = b"/pd/cluster_id";
/// tikv/pd's data keys, sealed with its master key. They decrypt the Regions in the files of its members.
pub const ENCRYPTION_KEYS: &str = "encryption_keys";
const PAGE: i64 = 100;
/// Most bytes of a response. Even a page of oversized records fits.
const RESPONSE_BYTES_MAX: usize = 160 << 20;
const CONNECT_MAX: Duration = Duration::from_secs(2);
const RESPONSE_MAX: Duration = Duration::from_secs(10);
/// Longest wait for a timestamp. A leader responds within milliseconds, and its last attempts take half a
/// second.
/// A leader of pd-rs that may not serve yet holds a request for 1 s before it rejects it.
const TIMESTAMP_MAX: Duration = Duration::from_millis(1_500);
/// Attempts to replace the record of the leader. One fails if the leader changes at this moment.
const FENCE_TRIES: u32 = 10;
/// Most stores or leases that are read concurrently.
const READS_AT_ONCE: usize = 16;
/// The first key, and as the end of a range: all keys from the start on.
const ZERO: Bytes = Bytes::from_static(&[0]);

/// A group of tikv/pd, as one of its members knows it.
#[derive(Debug, Clone)]
pub struct OldGroup {
    tls: Tls,
    address: Address,
    channel: Channel,
    cluster_id: u64,
    members: Vec<Member>,
    leader_url: Option<String>,
}

/// The owner of the leader record in the old group.
#[derive(Debug, Clone, PartialEq)]
pub enum Holder {
    /// A member of the old group, or nobody at the moment.
    Elected,
    /// A member of a new group, which takes the cluster over or has done so. Its record has no lease.
    NewGroup(Member),
}

/// Whether the old group still gives out timestamps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Timestamps {
    /// Every member responded that it does not lead, or does not run.
    Refused,
    /// No member gave one out, but one did not respond clearly. The text names it.
    Unknown(String),
    /// The member with this name gave one out.
    Given(String),
}

impl OldGroup {
    /// Asks the member at `url` for the cluster and the members.
    pub async fn connect(url: &str) -> Result<OldGroup> {
        OldGroup::connect_with_tls(url, Tls::default()).await
    }

    /// Like [`OldGroup::connect`], over TLS.
    pub async fn connect_with_tls(url: &str, tls: Tls) -> Result<OldGroup> {
        let address = Address::given(url, &tls)?;
        let channel = dial(&address, &tls);
        let call = "GetMembers";
        let mut pd = PdClient::new(channel.clone());
        let response = ask(&address, call, pd.get_members(GetMembersRequest::default())).await?;
        let malformed = |what: &str| Error::Malformed { call, what: format!("{address}: {what}") };
        let cluster_id = response.header.as_ref().map_or(0, |header| header.cluster_id);
        if cluster_id == 0 {
            return Err(malformed("it has no cluster ID"));
        }
        if response.members.is_empty() {
            return Err(malformed("it names no members"));
        }
        let leader_url = response.leader.and_then(|leader| leader.client_urls.into_iter().next());
        // tikv/pd gets its list from any member, so it can be that of a new group, without the members that
        // are not replaced.
        let described = |listed: Member| {
            response
                .members
                .iter()
                .find(|member| member.member_id == listed.member_id)
                .cloned()
                .unwrap_or(listed)
        };
        let members = match etcd::members(channel.clone()).await {
            Some(listed) => listed.into_iter().map(described).collect(),
            None => response.members,
        };
        Ok(OldGroup { tls, address, channel, cluster_id, members, leader_url })
    }

    /// The group at one of its members, which is not asked for anything yet and may have lost its quorum.
    /// `None` if no client URL of the member is valid.
    pub fn at(member: &Member, cluster_id: u64, tls: &Tls) -> Option<OldGroup> {
        let address = member.client_urls.iter().find_map(|url| Address::parse(url, tls).ok())?;
        let (channel, members) = (dial(&address, tls), vec![member.clone()]);
        Some(OldGroup { tls: tls.clone(), address, channel, cluster_id, members, leader_url: None })
    }

    /// The same group, whose records are read and written at the member with this index, modulo their number.
    #[must_use]
    pub fn at_member(&self, index: usize) -> OldGroup {
        let urls = &self.members[index % self.members.len()].client_urls;
        match urls.iter().find_map(|url| Address::parse(url, &self.tls).ok()) {
            Some(address) => OldGroup { channel: dial(&address, &self.tls), address, ..self.clone() },
            None => self.clone(),
        }
    }

    /// The client URL of the member that led when the group was connected.
    pub fn leader_url(&self) -> Option<&str> {
        self.leader_url.as_deref()
    }

    /// The ID of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The members of the old group.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The key with the record of the leader.
    pub fn leader_key(&self) -> String {
        self.under("leader")
    }

    fn under(&self, path: &str) -> String {
        format!("/pd/{}/{path}", self.cluster_id)
    }

    /// Reads all records at one revision, in the order of their keys. Records of Regions are left out,
    /// because there may be millions. Fails if the records are too large to be taken over.
    pub async fn records(&self) -> Result<Vec<KeyValue>> {
        let (records, oversized) = self.records_that_fit().await?;
        oversized.map_or(Ok(records), |what| Err(too_large(what)))
    }

    /// Like [`OldGroup::records_that_fit`], but reads what this one member has applied, which needs no
    /// quorum. Returns the revision with the records.
    pub async fn last_records(&self) -> Result<(i64, Vec<KeyValue>)> {
        self.read_all(true).await.map(|(revision, records, _)| (revision, records))
    }

    /// Like [`OldGroup::records`], but leaves out single records that are too large, and describes the first
    /// of them.
    pub async fn records_that_fit(&self) -> Result<(Vec<KeyValue>, Option<String>)> {
        self.read_all(false).await.map(|(_, records, oversized)| (records, oversized))
    }

    async fn read_all(&self, serializable: bool) -> Result<(i64, Vec<KeyValue>, Option<String>)> {
        let mut oversized = None;
        let regions = format!("/pd/{}/raft/r/", self.cluster_id).into_bytes();
        let after_regions = Bytes::from(format!("/pd/{}/raft/r0", self.cluster_id));
        let (mut records, mut bytes, mut revision, mut key) = (Vec::new(), 0, 0, ZERO);
        loop {
            let request = RangeRequest {
                key,
                range_end: ZERO,
                limit: PAGE,
                revision,
                serializable,
                ..Default::default()
            };
            let response = self.range(request).await?;
            // All later pages are read at the revision of the first one. Their own headers have etcd's newest
            // revision.
            if revision == 0 {
                revision = response.header.as_ref().map_or(0, |header| header.revision);
            }
            let Some(last) = response.kvs.last() else { return Ok((revision, records, oversized)) };
            key = match last.key.starts_with(&regions) {
                true => after_regions.clone(),
                false => Bytes::from([last.key.as_ref(), &[0]].concat()),
            };
            for record in response.kvs {
                let size = record.key.len() + record.value.len();
                bytes += size;
                if record.key.starts_with(&regions) {
                    continue;
                }
                if bytes > RECORDS_BYTES_MAX {
                    return Err(too_large(format!("more than {} MiB of records", RECORDS_BYTES_MAX >> 20)));
                }
                if size > RECORD_BYTES_MAX {
                    let name = String::from_utf8_lossy(&record.key);
                    oversized.get_or_insert_with(|| {
                        format!("{name} has {size} bytes, at most {RECORD_BYTES_MAX}")
                    });
                } else {
                    records.push(record);
                }
            }
            if !response.more {
                return Ok((revision, records, oversized));
            }
        }
    }

    /// Reads each store that is not removed, with its last heartbeat. Only the leader can respond.
    pub async fn stores(&self) -> Result<Vec<(Store, StoreStats)>> {
        let (pd, header) = (PdClient::new(self.channel.clone()), header::request_header(self.cluster_id));
        let request = GetAllStoresRequest { header: header.clone(), exclude_tombstone_stores: true };
        let all = ask(&self.address, "GetAllStores", pd.clone().get_all_stores(request)).await?;
        self.check("GetAllStores", all.header)?;
        let read = stream::iter(all.stores).map(|listed| {
            let (mut pd, request) =
                (pd.clone(), GetStoreRequest { header: header.clone(), store_id: listed.id });
            async move {
                let found = ask(&self.address, "GetStore", pd.get_store(request)).await?;
                self.check("GetStore", found.header)?;
                let stats = StoreStats { store_id: listed.id, ..found.stats.unwrap_or_default() };
                Ok((found.store.unwrap_or(listed), stats))
            }
        });
        read.buffered(READS_AT_ONCE).try_collect().await
    }

    fn check(&self, call: &'static str, header: Option<ResponseHeader>) -> Result<()> {
        let error = header.and_then(|header| header.error).filter(|error| error.r#type != 0);
        error.map_or(Ok(()), |error| Err(refused(&self.address, call, Code::Unknown, &error.message)))
    }

    /// Why the cluster cannot be taken over, judged by its members and its records.
    pub async fn obstacle(&self, records: &[KeyValue]) -> Option<String> {
        let is_own = |record: &KeyValue| {
            record.key == CLUSTER_ID && record.value == self.cluster_id.to_be_bytes().as_slice()
        };
        if !records.iter().any(is_own) {
            return Some("its etcd does not have the cluster ID that its members name".to_owned());
        }
        // It would count as a member that is never replaced, and get a vote on the way back.
        if let Some(Member { member_id, .. }) = self.members.iter().find(|member| member.name.is_empty()) {
            return Some(format!(
                "member {member_id} was added but has never started; start it, or run `pd-ctl member delete id {member_id}`"
            ));
        }
        // `GetMembers` does not tell the versions.
        for Member { name, member_id, .. } in &self.members {
            let key = self.under(&format!("member/{member_id}/binary_version"));
            let Some(record) = records.iter().find(|record| record.key == key) else { continue };
            let found = String::from_utf8_lossy(&record.value);
            if let Some(reason) = unsupported(&found) {
                return Some(format!("member {name} runs version {found}, {reason}"));
            }
        }
        if let Some(record) = records.iter().find(|record| kind::is_unknown(self.cluster_id, record)) {
            return Some(format!(
                "it has the record {}, which pd-rs does not know and would ignore. If tikv/pd no longer uses it, \
                 delete it with etcdctl",
                record.key.escape_ascii()
            ));
        }
        self.microservice_obstacle(records).await
    }

    /// Why the end of the old leader could not be seen from here. [`OldGroup::timestamps`] takes a refused
    /// connection for a stopped member, which is only right if the leader can be reached while it runs.
    pub async fn unreachable_leader(&self) -> Option<String> {
        if let Timestamps::Given(_) = self.timestamps().await {
            return None;
        }
        let urls: Vec<&str> =
            self.members.iter().flat_map(|member| &member.client_urls).map(String::as_str).collect();
        Some(format!(
            "no member gives this machine a timestamp at the URLs that they advertise ({}); the group needs a leader that \
             can be reached there",
            urls.join(", ")
        ))
    }

    /// Whether this group encrypts its Regions, or once did.
    pub async fn has_encryption_keys(&self) -> Result<bool> {
        Ok(self.get(ENCRYPTION_KEYS).await?.is_some())
    }

    /// Returns the owner of the leader record.
    pub async fn holder(&self) -> Result<Holder> {
        Ok(holder(self.leader().await?.as_ref()))
    }

    /// Gives the leader record to `owner`, a member of a new group, unless such a member already owns it.
    /// Returns the member that owns the record afterwards.
    pub async fn fence(&self, owner: &Member) -> Result<Member> {
        for _ in 0..FENCE_TRIES {
            let leader = self.leader().await?;
            if let Holder::NewGroup(member) = holder(leader.as_ref()) {
                return Ok(member);
            }
            self.replace_leader(leader, owner, None).await?;
        }
        Err(self.keeps_electing())
    }

    /// One attempt, whose result the caller reads afterwards.
    async fn replace_leader(
        &self,
        leader: Option<KeyValue>,
        owner: &Member,
        condition: Option<Compare>,
    ) -> Result<()> {
        if let Some(leader) = leader {
            // This also removes the record. A leader whose lease is over already is not found.
            let revoke = LeaseRevokeRequest { id: leader.lease };
            match ask(&self.address, "LeaseRevoke", self.lease().lease_revoke(for_tikv_pd(revoke))).await {
                Err(Error::Refused { code: Code::NotFound, .. }) | Ok(_) => {}
                Err(error) => return Err(error),
            }
        }
        // The old group must not have elected another leader.
        let conditions = [unchanged(self.leader_key(), 0)].into_iter().chain(condition);
        self.txn(conditions, vec![put(self.leader_key(), owner.encode_to_vec())]).await.map(drop)
    }

    fn keeps_electing(&self) -> Error {
        refused(&self.address, "Txn", Code::Aborted, "the leader changes again and again")
    }

    /// Asks every member for a timestamp.
    pub async fn timestamps(&self) -> Timestamps {
        let asked = join_all(self.members.iter().map(|member| self.timestamp_of(member))).await;
        let weight = |response: &Timestamps| match response {
            Timestamps::Refused => 0,
            Timestamps::Unknown(_) => 1,
            Timestamps::Given(_) => 2,
        };
        asked.into_iter().max_by_key(weight).unwrap_or(Timestamps::Refused)
    }

    /// Asks at the first address at which the member runs.
    async fn timestamp_of(&self, member: &Member) -> Timestamps {
        for address in member.client_urls.iter().filter_map(|url| Address::parse(url, &self.tls).ok()) {
            let host = tls::without_scheme(address.as_str());
            let reached = timeout(TIMESTAMP_MAX, self.tls.dial(host)).await;
            if matches!(&reached, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused) {
                continue;
            }
            return match timeout(TIMESTAMP_MAX, self.timestamp_at(&address)).await {
                Ok(Ok(_)) => Timestamps::Given(member.name.clone()),
                Ok(Err(status)) if says_not_leader(status.message()) => Timestamps::Refused,
                // A member that has replaced an old one in place responds like this, too.
                Ok(Err(status)) if status.message().contains("server not started") => Timestamps::Refused,
                Ok(Err(status)) => Timestamps::Unknown(format!("{}: {}", member.name, status.message())),
                Err(_) => Timestamps::Unknown(format!("{} does not respond", member.name)),
            };
        }
        Timestamps::Refused
    }

    /// The time of the leader's timestamps, in ms since 1970. `None` if no member gives one out.
    pub async fn time_ms(&self) -> Option<i64> {
        let urls = self.members.iter().flat_map(|member| &member.client_urls);
        let asked = urls.map(async |url| {
            timeout(TIMESTAMP_MAX, self.timestamp_at(&Address::parse(url, &self.tls).ok()?)).await.ok()?.ok()
        });
        join_all(asked).await.into_iter().flatten().max()
    }

    async fn timestamp_at(&self, address: &Address) -> std::result::Result<i64, Status> {
        let request =
            TsoRequest { header: header::request_header(self.cluster_id), count: 1, ..Default::default() };
        let responses = PdClient::new(dial(address, &self.tls)).tso(tokio_stream::iter([request])).await;
        let response = responses?.into_inner().message().await?;
        let response = response.ok_or_else(|| Status::unavailable("the stream ended"))?;
        match response.header.and_then(|header| header.error) {
            Some(error) => Err(Status::unknown(error.message)),
            None => Ok(response.timestamp.unwrap_or_default().physical),
        }
    }

    async fn leader(&self) -> Result<Option<KeyValue>> {
        self.get(self.leader_key()).await
    }

    async fn get(&self, key: impl Into<Bytes>) -> Result<Option<KeyValue>> {
        let request = RangeRequest { key: key.into(), ..Default::default() };
        Ok(self.range(request).await?.kvs.into_iter().next())
    }

    /// Returns whether the conditions held.
    async fn txn(
        &self,
        conditions: impl IntoIterator<Item = Compare>,
        success: Vec<RequestOp>,
    ) -> Result<bool> {
        let txn = TxnRequest { compare: conditions.into_iter().collect(), success, ..Default::default() };
        Ok(ask(&self.address, "Txn", self.kv().txn(for_tikv_pd(txn))).await?.succeeded)
    }

    async fn range(&self, request: RangeRequest) -> Result<proto::etcdserverpb::RangeResponse> {
        ask(&self.address, "Range", self.kv().range(for_tikv_pd(request))).await
    }

    fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }
}

/// Members of the old group hold the record with a lease, which ends with them.
fn holder(leader: Option<&KeyValue>) -> Holder {
    match leader {
        Some(leader) if leader.lease == 0 => {
            Holder::NewGroup(Member::decode(leader.value.clone()).unwrap_or_default())
        }
        Some(_) | None => Holder::Elected,
    }
}

/// The condition that a key was last written at this revision. 0 means that it does not exist.
fn unchanged(key: impl Into<Bytes>, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    }
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> RequestOp {
    let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

fn delete(key: impl Into<Bytes>) -> RequestOp {
    let delete = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

fn dial(address: &Address, tls: &Tls) -> Channel {
    let endpoint = tls.endpoint(address.as_str()).expect("an Address has been parsed as a URI before");
    tls.lazy_channel(&endpoint.connect_timeout(CONNECT_MAX).tcp_nodelay(true))
}

/// Waits for a response for at most [`RESPONSE_MAX`].
async fn ask<T>(
    address: &Address,
    call: &'static str,
    response: impl Future<Output = std::result::Result<tonic::Response<T>, Status>>,
) -> Result<T> {
    match timeout(RESPONSE_MAX, response).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(refused(address, call, status.code(), status.message())),
        Err(_) => Err(refused(
            address,
            call,
            Code::DeadlineExceeded,
            &format!("no response within {RESPONSE_MAX:?}"),
        )),
    }
}

fn refused(address: &Address, call: &'static str, code: Code, message: &str) -> Error {
    Error::Refused { call, member: address.to_string(), code, message: message.to_owned() }
}

fn too_large(what: String) -> Error {
    Error::Malformed { call: "Range", what }
}

/// Why a tikv/pd of this version cannot be taken over.
fn unsupported(text: &str) -> Option<String> {
    let (major, minor) = NEWEST_VERSION;
    // The first of these builds had the numbers of ordinary releases.
    if version(text).0 >= FIRST_NEXT_GENERATION || text.contains("nextgen") {
        return Some("a build for TiDB's next-generation kernel, which pd-rs does not support".to_owned());
    }
    (version(text) > NEWEST_VERSION)
        .then(|| format!("but pd-rs knows tikv/pd's records only up to {major}.{minor}"))
}

/// Major and minor version. 0.0 if the text is no version, as that of a program that was built by hand.
fn version(text: &str) -> (u64, u64) {
    let mut numbers = text.trim_start_matches('v').split('.').map_while(|part| part.parse().ok());
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number() {
        for (text, expected) in [
            ("v9.0.0-beta.2", (9, 0)),
            ("8.5.1", (8, 5)),
            ("v10.1.0", (10, 1)),
            ("None", (0, 0)),
            ("", (0, 0)),
        ] {
            assert_eq!(version(text), expected, "{text}");
        }
    }

    #[test]
    fn next_generation_builds_are_not_called_too_new() {
        assert_eq!(unsupported("v9.0.0-beta.2"), None);
        assert!(unsupported("v10.1.0").unwrap().contains("only up to 9.0"));
        for text in ["v26.3.4", "v8.5.4-nextgen.202510.9"] {
            assert!(unsupported(text).unwrap().contains("next-generation"), "{text}");
        }
    }

    #[test]
    fn a_leader_without_a_lease_belongs_to_a_new_group() {
        let member = Member { name: "pd-1".into(), member_id: 7, ..Default::default() };
        let record = |lease| KeyValue { value: member.encode_to_vec().into(), lease, ..Default::default() };
        assert_eq!(holder(None), Holder::Elected);
        assert_eq!(holder(Some(&record(5))), Holder::Elected);
        assert_eq!(holder(Some(&record(0))), Holder::NewGroup(member));
    }
}
