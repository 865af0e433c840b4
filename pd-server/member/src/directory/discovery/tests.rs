use std::sync::mpsc;

use bytes::Bytes;
use parking_lot::Mutex;
use pd_kv::data_dir::DataDir;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Machine, testing};
use pd_records::config::{Config, Flags};
use pd_records::tso::WallClock;
use proto::eraftpb::{ConfChangeV2, ConfState};
use proto::raftcore::Envelope;
use raft_core::net::{Handshake, Inbound, service};
use raft_core::{Committed, GroupStatus, StateMachine};
use tempfile::TempDir;
use tls::Tls;
use tokio::net::TcpListener;
use tonic::service::Routes;

use super::*;
use crate::directory::member_records;
use crate::listen;

const CLUSTER_ID: u64 = 7;

/// One side of a handshake: a real member directory, with a state that the test controls.
struct TestMember {
    directory: MemberDirectory,
    machine: Machine,
    clock: Arc<WallClock>,
    other: Member,
    _dir: TempDir,
}

impl TestMember {
    /// A member of a group with `pd-2`, which has this address.
    fn with_other(address: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = Config::load(&Flags::default()).unwrap();
        let data_dir = Arc::new(DataDir::open(&dir.path().join("data"), &config.name).unwrap());
        let (machine, view) = Machine::open(dir.path().join("state"), &Arc::default()).unwrap();
        let clock = Arc::new(WallClock::default());
        let directory = MemberDirectory::new(&config, data_dir, view, Arc::clone(&clock));
        let other = MemberIdentity {
            name: "pd-2".into(),
            member_id: 2,
            incarnation: "two".into(),
            peer_urls: vec![format!("http://{address}")],
            ..MemberIdentity::default()
        };
        let members = vec![directory.identity().agreed_member(), other.agreed_member()];
        directory.agree(members, true).unwrap();
        let mut here = Self { directory, machine, clock, other: other.member(), _dir: dir };
        let data = testing::puts(1, [(Bytes::from(keys::CLUSTER_ID), keys::encode_be(CLUSTER_ID))]);
        here.machine.apply(vec![Committed::Normal { index: 1, term: 1, data }]).unwrap();
        here.directory.reload();
        here
    }

    fn is_removed(&self) -> bool {
        self.directory.membership_end().borrow().is_some()
    }
}

/// The build that a member announces in its handshake is the one that the group records and that the health
/// check compares.
#[test]
fn another_build_is_recorded_by_its_handshake() {
    let mut here = TestMember::with_other("127.0.0.1:1");
    let theirs = MemberIdentity { program_version: "0.2.0+abc".into(), ..identity_of(&here.other) };
    here.directory.handle_handshake(&theirs.to_bytes(), None).unwrap();
    let unrecorded = here.directory.unrecorded();
    let txn = member_records::put(&Keys::new(CLUSTER_ID), &unrecorded);
    let data = testing::txn(1, txn);
    here.machine.apply(vec![Committed::Normal { index: 2, term: 1, data }]).unwrap();
    here.directory.reload();
    let versions: Vec<String> =
        here.directory.members().into_values().map(|member| member.program_version).collect();
    assert!(versions.contains(&"0.2.0+abc".to_owned()), "{versions:?}");
    assert!(versions.contains(&pd_records::program_version()), "{versions:?}");
    assert!(here.directory.unrecorded().is_empty(), "once is enough");
}

#[test]
fn a_new_group_lists_its_members_in_full_before_their_records_are_written() {
    let here = TestMember::with_other("127.0.0.1:1");
    let theirs = MemberIdentity { binary_version: "8.5.0".into(), ..identity_of(&here.other) };
    here.directory.handle_handshake(&theirs.to_bytes(), None).unwrap();
    let listed = here.directory.listed_members();
    assert!(listed.contains(here.directory.own()) && listed.contains(&theirs.member()), "{listed:?}");
}

fn identity_of(other: &Member) -> MemberIdentity {
    MemberIdentity {
        name: other.name.clone(),
        member_id: other.id.0,
        incarnation: "two".into(),
        cluster_id: CLUSTER_ID,
        ..MemberIdentity::default()
    }
}

/// The other member as its peers see it. It responds or rejects as the test says.
struct OtherMemberServer {
    response: Bytes,
    refusal: Option<(String, Bytes)>,
    asked: mpsc::Sender<()>,
    go_on: Mutex<mpsc::Receiver<()>>,
}

impl Handshake for OtherMemberServer {
    fn greeting(&self) -> Bytes {
        self.response.clone()
    }

    fn admit(&self, _theirs: &[u8]) -> Result<(), String> {
        self.asked.send(()).unwrap();
        self.go_on.lock().recv().unwrap();
        self.refusal.as_ref().map_or(Ok(()), |(reason, _)| Err(reason.clone()))
    }

    fn notice(&self, _theirs: &[u8]) -> Bytes {
        self.refusal.as_ref().map_or_else(Bytes::new, |(_, notice)| notice.clone())
    }
}

struct Nowhere;

impl Inbound for Nowhere {
    fn envelope(&self, _envelope: Envelope) {}

    fn snapshot(&self, _envelope: Envelope, _file: std::path::PathBuf) {}

    fn snapshot_dir(&self) -> std::path::PathBuf {
        std::env::temp_dir()
    }
}

async fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Returns whether a member believes that it was removed after the other one rejects its handshake like this.
/// `leader` is the leader that it knows meanwhile.
async fn believes(leader: Option<u64>, refusal: impl Fn(&TestMember) -> (String, MemberIdentity)) -> bool {
    let (listener, address) = listener().await;
    let here = TestMember::with_other(&address);
    let status = GroupStatus { leader: leader.unwrap_or(0), ..GroupStatus::default() };
    let (_sender, status) = tokio::sync::watch::channel(status);
    here.directory.set_status(status);
    let (reason, removal_notice) = refusal(&here);
    let (asked, _asked) = mpsc::channel();
    let (go, go_on) = mpsc::channel();
    let other = OtherMemberServer {
        response: Bytes::new(),
        refusal: Some((reason, removal_notice.to_bytes())),
        asked,
        go_on: Mutex::new(go_on),
    };
    go.send(()).unwrap();
    let routes = Routes::new(service(Arc::new(Nowhere), Arc::new(other))).prepare();
    let serving = tokio::spawn(listen::accept(listener, Tls::default(), None, routes.into()));
    assert!(!handshake_with(&here.directory, &here.other).await);
    serving.abort();
    here.is_removed()
}

fn removal_notice(here: &TestMember) -> MemberIdentity {
    identity_of(&here.other).removal_notice(here.directory.own().id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_member_that_applies_a_removal_during_a_handshake_is_not_removed_itself() {
    let (listener, address) = listener().await;
    let TestMember { directory, mut machine, clock: _, other, _dir } = TestMember::with_other(&address);
    let directory = Arc::new(directory);
    let (asked, is_asked) = mpsc::channel();
    let (go, go_on) = mpsc::channel();
    let response = identity_of(&other).to_bytes();
    let peer = OtherMemberServer { response, refusal: None, asked, go_on: Mutex::new(go_on) };
    let routes = Routes::new(service(Arc::new(Nowhere), Arc::new(peer))).prepare();
    let serving = tokio::spawn(listen::accept(listener, Tls::default(), None, routes.into()));
    let greeting = tokio::spawn({
        let (directory, other) = (Arc::clone(&directory), other.clone());
        async move { handshake_with(&directory, &other).await }
    });
    tokio::task::spawn_blocking(move || is_asked.recv().unwrap()).await.unwrap();

    // The other member's successful response arrives after this member has applied the removal of that
    // member.
    let context = testing::txn(1, member_records::remove(&Keys::new(CLUSTER_ID), &other));
    let change = ConfChangeV2 { context, ..ConfChangeV2::default() };
    let next = ConfState::default();
    machine.apply(vec![Committed::ConfChange { index: 2, term: 1, change, next }]).unwrap();
    directory.reload();
    go.send(()).unwrap();
    assert!(!greeting.await.unwrap(), "it talks with a removed member");
    serving.abort();
    assert_eq!(*directory.membership_end().borrow(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_removal_is_believed_when_it_names_this_member_of_this_cluster() {
    let text = "member pd with id 1 was removed from this group for good".to_owned();
    assert!(believes(None, |here| (text.clone(), removal_notice(here))).await);
    assert!(!believes(None, |_| (text.clone(), MemberIdentity::default())).await, "a text says nothing");
    let another = |here: &TestMember| MemberIdentity { removed_id: 9, ..removal_notice(here) };
    assert!(!believes(None, |here| (text.clone(), another(here))).await, "of somebody else");
    let elsewhere = |here: &TestMember| MemberIdentity { cluster_id: 8, ..removal_notice(here) };
    assert!(!believes(None, |here| (text.clone(), elsewhere(here))).await, "of another cluster");
    assert!(!believes(Some(3), |here| (text.clone(), removal_notice(here))).await, "a leader is heard");
    assert!(
        believes(Some(2), |here| (text.clone(), removal_notice(here))).await,
        "the leader itself says it"
    );
}

#[test]
fn a_removal_notice_is_accepted_from_any_member_of_the_cluster() {
    let here = TestMember::with_other("127.0.0.1:1");
    let stranger = MemberIdentity { name: "pd-9".into(), member_id: 9, ..removal_notice(&here) };
    here.directory
        .handle_handshake(&MemberIdentity { cluster_id: 8, ..stranger.clone() }.to_bytes(), None)
        .unwrap();
    assert!(!here.is_removed());
    here.directory.handle_handshake(&stranger.to_bytes(), None).unwrap();
    assert!(here.is_removed());
}

#[test]
fn only_a_voters_clock_holds_back_and_not_for_ever() {
    let here = TestMember::with_other("127.0.0.1:1");
    let own = here.directory.own().id.0;
    let (group, status) = tokio::sync::watch::channel(GroupStatus::default());
    here.directory.set_status(status);
    let greet = |reading: ClockReading, voters: &[u64]| {
        let conf_state = ConfState { voters: voters.to_vec(), learners: vec![2], ..ConfState::default() };
        group.send_replace(GroupStatus { conf_state, ..GroupStatus::default() });
        here.directory.handle_handshake(&identity_of(&here.other).to_bytes(), Some(reading)).unwrap();
        // In this order, a millisecond that passes between the two reads does not look like a clock that is
        // held back.
        let unguarded_ms = here.clock.unguarded_ms();
        here.clock.now_ms() < unguarded_ms
    };
    // A clock that is one hour behind.
    let slow = ClockReading { wall_ms: here.clock.unguarded_ms() - 3_600_000, at: BootTime::now() };
    assert!(greet(slow, &[own, 2]), "a voter's");
    assert!(!greet(slow, &[own]), "a learner's");
    let mute_for_a_minute = ClockReading { at: BootTime(slow.at.0.saturating_sub(61_000_000_000)), ..slow };
    assert!(!greet(mute_for_a_minute, &[own, 2]), "one that is not heard of any more");
}

/// The handshake of a member that joined when the group consisted of this member and `pd-2`.
fn later_member(here: &TestMember, name: &str, member_id: u64) -> MemberIdentity {
    MemberIdentity {
        name: name.into(),
        member_id,
        peer_urls: vec![format!("http://host-{member_id}:2380")],
        agreed: here.directory.identity().agreed,
        started: true,
        ..identity_of(&here.other)
    }
}

#[test]
fn the_address_of_a_later_member_is_kept_while_earlier_records_arrive() {
    let mut here = TestMember::with_other("127.0.0.1:1");
    here.directory.handle_handshake(&later_member(&here, "pd-3", 3).to_bytes(), None).unwrap();
    let data = testing::txn(1, member_records::put(&Keys::new(CLUSTER_ID), &here.directory.unrecorded()));
    here.machine.apply(vec![Committed::Normal { index: 2, term: 1, data }]).unwrap();
    here.directory.reload();
    assert_eq!(here.directory.address(3).as_deref(), Some("host-3:2380"));
    assert!(!here.directory.members().contains_key(&MemberId(3)), "only the log adds members");
}

#[test]
fn a_replaced_member_is_rejected_before_its_removal_is_applied() {
    let here = TestMember::with_other("127.0.0.1:1");
    let replaced = identity_of(&here.other).to_bytes();
    here.directory.handle_handshake(&replaced, None).unwrap();
    let replacement = MemberIdentity { removed_ids: vec![2], ..later_member(&here, "pd-2", 3) };
    here.directory.handle_handshake(&replacement.to_bytes(), None).unwrap();
    let refusal = here.directory.handle_handshake(&replaced, None).unwrap_err();
    assert!(refusal.contains("pd-2 with id 2 was removed"), "{refusal}");
    assert_eq!(here.directory.address(3).as_deref(), Some("host-3:2380"));
}

#[test]
fn the_handshakes_of_later_members_are_limited() {
    let here = TestMember::with_other("127.0.0.1:1");
    here.directory.handle_handshake(&identity_of(&here.other).to_bytes(), None).unwrap();
    for id in 3..30 {
        here.directory
            .handle_handshake(&later_member(&here, &format!("a-{id}"), id).to_bytes(), None)
            .unwrap();
        assert!(here.directory.address(id).is_some());
    }
    let handshakes = here.directory.handshakes();
    assert!(
        handshakes.len() == 1 + MEMBERS_MAX && handshakes.contains_key("pd-2"),
        "{:?}",
        handshakes.keys()
    );
}

/// The first start of this member was interrupted after it had agreed, and the other first members are gone
/// by now.
#[test]
fn a_later_member_shows_that_the_group_has_begun() {
    let here = TestMember::with_other("127.0.0.1:1");
    let first_members = here.directory.agreement().unwrap().members;
    assert_eq!(not_agreed(&here.directory, &first_members), ["pd-2"]);
    here.directory.handle_handshake(&later_member(&here, "pd-3", 3).to_bytes(), None).unwrap();
    assert!(not_agreed(&here.directory, &first_members).is_empty());
}
