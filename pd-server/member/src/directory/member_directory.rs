//! The member directory. It combines the agreement of the initial members, the replicated records, and what
//! members announce in handshakes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use disk::Space;
use parking_lot::Mutex;
use pd_decisions::start::Standing;
use pd_kv::PD_GROUP;
use pd_kv::data_dir::{AgreedMember, Agreement, DataDir};
use pd_kv::state::StateView;
use pd_records::config::{Config, InitialMember, MEMBERS_MAX};
use pd_records::tso::{ClockReading, WallClock};
use pd_records::{COMPATIBLE_VERSION, program_version};
use raft_core::{BootTime, Durations, GroupStatus, Tally};
use tls::Tls;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info, warn};

use super::identity::{Agreed, HandshakeRefusal, MemberIdentity, REMOVED_IDS_MAX, check_handshake};
use super::member_records::MemberRecords;
use super::membership_end::{MembershipEnd, RemovalSource};
use super::stray_tikv_pd::StrayTikvPd;
use super::wrong_url::WrongUrl;
use crate::{Member, MemberId};

/// How long the clock reading of another member counts. Several handshakes happen in this time. The clock of
/// a member that is gone says nothing.
const CLOCK_READING_AGE_MAX: Duration = Duration::from_secs(60);

/// Interval at which a member checks the membership. It logs a change of its own role, and updates which
/// members' clocks count.
const ROLE_AND_CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// Most bytes of the text of a problem in a handshake.
const PROBLEM_BYTES_MAX: usize = 512;

/// The members as this process knows them. Behind a `RaftDirectory`
/// it gives the Raft core their addresses and checks handshakes.
pub struct MemberDirectory {
    own: Member,
    initial: Vec<InitialMember>,
    /// Protects the connections to the other members.
    tls: Tls,
    /// Every client that reaches this member may do everything.
    is_open: bool,
    encrypts: bool,
    file_mistakes: String,
    pub(crate) stray_tikv_pd: StrayTikvPd,
    /// Why the last scheduled snapshot failed. Empty if it did not.
    pub(crate) backup_problem: Mutex<String>,
    /// When this member wrote its newest scheduled snapshot, or else when it found that it has none.
    pub(crate) last_backup: Mutex<Option<SystemTime>>,
    /// A shadow has no other members and serves no stores, so its URLs need no checks.
    pub(crate) is_shadow: bool,
    pub(crate) data_dir: Arc<DataDir>,
    view: StateView,
    /// The member records as last read. They are cached because they are needed often, and a read of the
    /// state may have to wait for writes.
    recorded: ArcSwap<MemberRecords>,
    reloading: Mutex<()>,
    /// Receives the clock readings of the other members.
    clock: Arc<WallClock>,
    /// The last handshake of each other member, by name. Besides the members in the records, it has up to
    /// [`MEMBERS_MAX`] that have joined since. Their handshakes are the only source of their addresses.
    handshakes: Mutex<BTreeMap<String, HandshakeRecord>>,
    /// The members in whose place a process with a new data directory has called since their last handshake.
    emptied: Mutex<BTreeSet<MemberId>>,
    /// How long the handshakes that this member has sent took, by the name of each present member.
    round_trips: Mutex<BTreeMap<String, Durations>>,
    /// Counts handshakes and changes of the records that brought something new.
    changed: watch::Sender<u64>,
    addresses: ArcSwap<BTreeMap<u64, String>>,
    /// Set when the group runs on this member.
    status: OnceLock<watch::Receiver<GroupStatus>>,
    /// Set once the group runs.
    full_disks: OnceLock<watch::Receiver<Vec<u64>>>,
    /// Set when this member has left its group.
    membership_end: watch::Sender<Option<MembershipEnd>>,
    /// Members that cannot be reached at a URL that they announce. Filled only while this member leads.
    wrong_urls: ArcSwap<BTreeMap<MemberId, WrongUrl>>,
    /// A store has sent a heartbeat to this process. Stores connect to the URLs that the leader announces.
    serves_stores: AtomicBool,
}

/// The last handshake of another member.
#[derive(Clone, Debug)]
pub struct HandshakeRecord {
    pub identity: MemberIdentity,
    /// The other member's clock. Only a handshake that this member has started gives a reading.
    pub reading: Option<ClockReading>,
}

impl MemberDirectory {
    pub fn new(config: &Config, data_dir: Arc<DataDir>, view: StateView, clock: Arc<WallClock>) -> Self {
        let texts = |urls: &[pd_records::config::ServerUrl]| urls.iter().map(ToString::to_string).collect();
        let own = Member {
            name: config.name.clone(),
            id: data_dir.record().member_id,
            peer_urls: texts(&config.advertise_peer_urls),
            client_urls: texts(&config.advertise_client_urls),
            binary_version: COMPATIBLE_VERSION.into(),
            program_version: program_version(),
            deploy_path: deploy_path(),
            git_hash: String::new(),
        };
        let directory = Self {
            own,
            initial: config.initial_cluster.clone(),
            tls: config.tls.clone(),
            is_open: config.is_open(),
            encrypts: config.encryption.is_on(),
            file_mistakes: shortened(config.file_mistakes.join("; ")),
            stray_tikv_pd: StrayTikvPd::default(),
            backup_problem: Mutex::default(),
            last_backup: Mutex::default(),
            is_shadow: config.shadow.is_some(),
            data_dir,
            recorded: ArcSwap::from_pointee(MemberRecords::read(&view)),
            reloading: Mutex::default(),
            view,
            clock,
            handshakes: Mutex::default(),
            emptied: Mutex::default(),
            round_trips: Mutex::default(),
            changed: watch::Sender::default(),
            addresses: ArcSwap::default(),
            status: OnceLock::new(),
            full_disks: OnceLock::new(),
            membership_end: watch::Sender::default(),
            wrong_urls: ArcSwap::default(),
            serves_stores: AtomicBool::new(false),
        };
        directory.refresh_addresses();
        directory
    }

    pub fn own(&self) -> &Member {
        &self.own
    }

    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// Free space on the disk of this member's data directory.
    pub fn space(&self) -> &Arc<Space> {
        self.data_dir.space()
    }

    /// The other members of `initial-cluster`.
    pub(crate) fn others_configured(&self) -> impl Iterator<Item = &InitialMember> {
        self.initial.iter().filter(|member| member.name != self.own.name)
    }

    /// Call it when the group runs on this member.
    pub(crate) fn set_status(&self, status: watch::Receiver<GroupStatus>) {
        // Set only once, so this cannot fail.
        let _ = self.status.set(status);
    }

    /// Whether the data directory has started to join a running group.
    pub fn joins(&self) -> bool {
        self.data_dir.record().joins
    }

    pub(crate) fn cluster_id(&self) -> Option<u64> {
        self.view.cluster_id()
    }

    pub fn identity(&self) -> MemberIdentity {
        let record = self.data_dir.record();
        let mut initial: Vec<String> = self.initial.iter().map(|member| member.name.clone()).collect();
        initial.sort_unstable();
        let (agreed, started) = record.group.map_or((Vec::new(), false), |group| {
            (group.members.iter().map(Agreed::from).collect(), group.started)
        });
        MemberIdentity {
            name: self.own.name.clone(),
            member_id: self.own.id.0,
            incarnation: record.incarnation,
            cluster_id: self.view.cluster_id().unwrap_or(0),
            peer_urls: self.own.peer_urls.clone(),
            client_urls: self.own.client_urls.clone(),
            binary_version: self.own.binary_version.clone(),
            deploy_path: self.own.deploy_path.clone(),
            git_hash: self.own.git_hash.clone(),
            initial,
            agreed,
            started,
            wall_ms: self.clock.unguarded_ms(),
            removed_id: 0,
            program_version: self.own.program_version.clone(),
            allows_plain_text: self.tls.allows_plain_text(),
            tls_problem: shortened(self.tls.problem().unwrap_or_default()),
            open_access: self.is_open,
            removed_ids: self.recorded.load().removed.keys().take(REMOVED_IDS_MAX).map(|id| id.0).collect(),
            has_staged_writes: true,
            knows_hand_back: true,
            knows_import: true,
            file_mistakes: self.file_mistakes.clone(),
            stray_tikv_pd: shortened(self.stray_tikv_pd.sign().unwrap_or_default()),
            backup_problem: shortened(self.backup_problem.lock().clone()),
            encrypts: self.encrypts,
            recovered_ms: 0,
            low_space: self.space().low(),
        }
    }

    /// The members that this one knows: the replicated records, or the agreement for members without a
    /// record.
    pub(crate) fn member_records(&self) -> MemberRecords {
        let agreed = self.agreement().map_or_else(Vec::new, |group| group.members);
        MemberRecords::clone(&self.recorded.load()).with_agreed(agreed)
    }

    pub(crate) fn standing(&self) -> Standing {
        self.recorded.load().succession.standing
    }

    /// Follows the member records while the group runs. The Raft core then ignores removed members, and finds
    /// added ones.
    pub(crate) async fn follow_records(self: Arc<Self>, raft: raft_core::Handle) {
        let mut changes = self.view.members_changed();
        let mut was_voter = None;
        if let Some(full_disks) = raft.full_disks(PD_GROUP) {
            self.full_disks.get_or_init(|| full_disks);
        }
        loop {
            changes.borrow_and_update();
            self.reload_off_thread().await;
            let removed = self.recorded.load().removed.keys().map(|id| id.0).collect();
            raft.set_removed(PD_GROUP, removed);
            if self.is_removed(self.own.id) {
                self.note_removal(RemovalSource::ByState);
            }
            while let Err(_elapsed) = timeout(ROLE_AND_CLOCK_INTERVAL, changes.changed()).await {
                self.log_own_role(&mut was_voter);
                self.update_clock_readings(&self.handshakes.lock());
            }
        }
    }

    /// Like [`MemberDirectory::reload`], on a thread that may block. The async threads also serve timestamps
    /// and must not wait for the disk.
    pub(crate) async fn reload_off_thread(self: &Arc<Self>) {
        let directory = Arc::clone(self);
        // This fails only when the process stops.
        let _ = tokio::task::spawn_blocking(move || directory.reload()).await;
    }

    /// Reads the member records again. A member that has changed them calls this immediately.
    pub(crate) fn reload(&self) {
        // Prevents an older read from overwriting a newer one.
        let _reloading = self.reloading.lock();
        let recorded = MemberRecords::read(&self.view);
        if **self.recorded.load() == recorded {
            return;
        }
        self.recorded.store(Arc::new(recorded));
        let mut handshakes = self.handshakes.lock();
        let had = handshakes.len();
        // A sender without a record stays, because it may be the leader that is still sending the log up to
        // its record.
        handshakes.retain(|_, record| !self.is_removed(MemberId(record.identity.member_id)));
        if handshakes.len() < had {
            self.update_clock_readings(&handshakes);
        }
        drop(handshakes);
        self.refresh_addresses();
        self.notify_changed();
    }

    /// Handles a removal notice, if it is for this member and this cluster. While this member knows a leader,
    /// it believes only the leader, because a leader contacts only its members.
    pub(crate) fn handle_removal_notice(&self, theirs: &MemberIdentity, source: RemovalSource) {
        let cluster_id = self.view.cluster_id().unwrap_or(0);
        let is_meant = theirs.removed_id == self.own.id.0
            && theirs.member_id != self.own.id.0
            && (cluster_id == 0 || cluster_id == theirs.cluster_id);
        if !is_meant {
            return;
        }
        let leader = self.status.get().map_or(0, |status| status.borrow().leader);
        if leader == 0 || leader == theirs.member_id {
            self.note_removal(source);
        } else {
            warn!(
                by = theirs.name,
                leader,
                "ignored a member's claim that this member was removed, because it still has a leader"
            );
        }
    }

    /// Waits until the Raft core finds that this member has lost entries.
    pub(crate) async fn follow_losses(&self) {
        let Some(mut status) = self.status.get().cloned() else { return };
        // An error means that the process is stopping.
        if status.wait_for(|status| status.lost_entries).await.is_ok() {
            if let Err(error) = self.data_dir.mark_entries_lost() {
                // The Raft log also records the loss. So the member stays silent, and its next start ends in
                // the same way.
                error!(%error, "the data directory cannot record that entries were lost");
            }
            self.end_membership(MembershipEnd::of_entries_lost(&self.own, self.data_dir.path()));
        }
    }

    /// Changes when this member leaves its group.
    pub fn membership_end(&self) -> watch::Receiver<Option<MembershipEnd>> {
        self.membership_end.subscribe()
    }

    /// Saves permanently that this member was removed, and ends the process.
    fn note_removal(&self, source: RemovalSource) {
        if self.membership_end.borrow().is_some() {
            return;
        }
        if let Err(error) = self.data_dir.mark_removed() {
            // The other members reject this one anyway.
            error!(%error, "the data directory cannot record that this member was removed");
        }
        self.end_membership(MembershipEnd::of_removed(&self.own, self.data_dir.path(), source));
    }

    /// Ends the process. Only the first reason is reported.
    pub(crate) fn end_membership(&self, membership_end: MembershipEnd) {
        self.membership_end.send_if_modified(|known| {
            let is_first = known.is_none();
            if is_first {
                warn!(
                    name = self.own.name,
                    member_id = self.own.id.0,
                    reason = ?membership_end.reason,
                    "this member no longer takes part in its group"
                );
                *known = Some(membership_end);
            }
            is_first
        });
    }

    /// Logs each time when this member becomes a voter or a learner.
    fn log_own_role(&self, was_voter: &mut Option<bool>) {
        let Some(status) = self.status.get() else { return };
        let (votes, learns) = {
            let status = status.borrow();
            (status.conf_state.voters.contains(&status.id), status.conf_state.learners.contains(&status.id))
        };
        if votes == learns || *was_voter == Some(votes) {
            return;
        }
        if was_voter.replace(votes).is_some() || learns {
            let role = if votes {
                "this member votes from now on"
            } else {
                "this member is a learner and does not vote yet"
            };
            info!(name = self.own.name, part = role, "role in the group");
        }
    }

    /// Handles the handshake of another member, and rejects it if the sender is not in the group. `reading`
    /// is the sender's clock if this member started the handshake.
    pub(crate) fn handle_handshake(
        &self,
        handshake: &[u8],
        reading: Option<ClockReading>,
    ) -> Result<(), String> {
        let theirs = MemberIdentity::parse(handshake).map_err(|refusal| refusal.to_string())?;
        if theirs.removed_id != 0 {
            // The sender may be a member that this one does not know yet, because this one may have been away
            // for long. A removal notice has no other content.
            self.handle_removal_notice(&theirs, RemovalSource::ByLeader);
            return Ok(());
        }
        if self.data_dir.record().joins && self.agreement().is_none() {
            return Err(HandshakeRefusal::Joining.to_string());
        }
        // The agreement can be made between these two reads. In the other order, an identity with an
        // agreement would be checked against records without it, which name nobody.
        let ours = self.identity();
        let member_records = self.member_records();
        self.note_if_emptied(&member_records, &theirs);
        check_handshake(&ours, &member_records, &theirs).map_err(|refusal| refusal.to_string())?;
        self.emptied.lock().remove(&MemberId(theirs.member_id));
        if theirs.member_id == self.own.id.0 {
            return Ok(());
        }
        let mut handshakes = self.handshakes.lock();
        // Another member may have applied a removal that this one has not. Without this check, the removed
        // member could displace the handshake of a replacement with the same name.
        if handshakes.values().any(|record| record.identity.removed_ids.contains(&theirs.member_id)) {
            return Err(HandshakeRefusal::Removed { name: theirs.name, id: theirs.member_id }.to_string());
        }
        let former = handshakes.extract_if(.., |_, it| it.identity.member_id == theirs.member_id).next();
        let former = former.map(|(_, record)| record);
        make_room(&mut handshakes, &member_records);
        let reading = reading.or(former.as_ref().and_then(|former| former.reading));
        let has_changed = former.is_none_or(|former| {
            let (a, b) = (&former.identity, &theirs);
            (a.member(), &a.agreed, a.started) != (b.member(), &b.agreed, b.started)
        });
        handshakes.insert(theirs.name.clone(), HandshakeRecord { identity: theirs, reading });
        // Do this now and not after all members have responded, because a new leader waits for the clocks of
        // a majority.
        self.update_clock_readings(&handshakes);
        drop(handshakes);
        if has_changed {
            self.refresh_addresses();
            self.notify_changed();
        }
        Ok(())
    }

    /// Remembers a caller that has the name and the URL of a member, but a new data directory. It exits when
    /// it is rejected, so nobody can ask it later.
    pub(crate) fn note_if_emptied(&self, records: &MemberRecords, caller: &MemberIdentity) {
        let Some(known) = records.by_name(&caller.name).map(|it| &it.member) else { return };
        if !caller.started && known.id.0 != caller.member_id && known.peer_urls == caller.peer_urls {
            let mut emptied = self.emptied.lock();
            emptied.retain(|id| records.members.contains_key(id));
            emptied.insert(known.id);
        }
    }

    pub(crate) fn is_emptied(&self, id: MemberId) -> bool {
        self.emptied.lock().contains(&id)
    }

    /// Whether enough clocks are known to detect that this member's clock is wrong.
    pub(crate) fn is_clock_compared(&self) -> bool {
        self.clock.is_compared(
            self.voters().map_or_else(|| self.member_records().members.len(), |voters| voters.len()),
        )
    }

    /// Limits this member's clock by those of the other voters (rule 6). The clocks of learners do not count,
    /// because learners decide nothing.
    fn update_clock_readings(&self, handshakes: &BTreeMap<String, HandshakeRecord>) {
        let (voters, now) = (self.voters(), BootTime::now());
        let counted = handshakes.values().filter(|record| {
            voters.as_ref().is_none_or(|voters| voters.contains(&record.identity.member_id))
        });
        let readings = counted
            .filter_map(|record| record.reading)
            .filter(|reading| now <= reading.at + CLOCK_READING_AGE_MAX);
        self.clock.set_readings(&readings.collect::<Vec<_>>());
    }

    /// The IDs of the voters, or `None` before the group runs on this member and has reported them.
    fn voters(&self) -> Option<Vec<u64>> {
        let voters = self.status.get()?.borrow().conf_state.voters.clone();
        (!voters.is_empty()).then_some(voters)
    }

    pub fn handshakes(&self) -> BTreeMap<String, HandshakeRecord> {
        self.handshakes.lock().clone()
    }

    pub(crate) fn note_round_trip(&self, name: &str, took: Duration) {
        let others = self.others();
        let mut round_trips = self.round_trips.lock();
        round_trips.entry(name.to_owned()).or_default().record_time(took, 1);
        round_trips.retain(|name, _| others.values().any(|other| other.name == *name));
    }

    pub fn round_trips(&self) -> Vec<(String, Tally)> {
        self.round_trips.lock().iter().map(|(name, took)| (name.clone(), took.tally())).collect()
    }

    /// Changes with each handshake or change of the records that brought something new.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub(crate) fn agreement(&self) -> Option<Agreement> {
        self.data_dir.record().group
    }

    /// Whether all other members have joined after this one.
    pub fn is_eldest(&self) -> bool {
        let others = self.others();
        self.agreement().is_some_and(|it| it.members.iter().all(|old| !others.contains_key(&old.member_id)))
    }

    /// Saves an agreement durably.
    pub(crate) fn agree(&self, members: Vec<AgreedMember>, started: bool) -> std::io::Result<()> {
        self.data_dir.agree(Agreement { members, started })?;
        self.refresh_addresses();
        Ok(())
    }

    /// Members whose replicated record differs from what they announce, including this member. Each comes
    /// with the incarnation of its data directory.
    pub fn unrecorded(&self) -> Vec<(Member, String)> {
        let recorded = self.recorded.load();
        let known = self.member_records();
        self.announced()
            .filter(|(member, _)| known.members.contains_key(&member.id))
            .filter(|(member, _)| {
                known.by_name(&member.name).is_none_or(|owner| owner.member.id == member.id)
            })
            .filter(|(member, incarnation)| {
                recorded
                    .members
                    .get(&member.id)
                    .is_none_or(|known| (&known.member, &known.incarnation) != (member, incarnation))
            })
            .collect()
    }

    /// All members by ID, or only this one while no others are known.
    pub fn members(&self) -> BTreeMap<MemberId, Member> {
        let mut members: BTreeMap<MemberId, Member> =
            self.member_records().members.into_iter().map(|(id, known)| (id, known.member)).collect();
        if members.is_empty() {
            members.insert(self.own.id, self.own.clone());
        }
        members
    }

    /// Like [`MemberDirectory::members`], for clients. A new group serves before its leader has written the
    /// records, and the agreement has no versions or paths, so these come from the members themselves until
    /// then.
    pub(crate) fn listed_members(&self) -> Vec<Member> {
        let complete = |member: Member| {
            if !member.binary_version.is_empty() {
                return member;
            }
            let mut announced = self.announced().map(|(announced, _)| announced);
            announced.find(|announced| announced.id == member.id).unwrap_or(member)
        };
        self.members().into_values().map(complete).collect()
    }

    /// What this member and those that it has shaken hands with say about themselves, with their
    /// incarnations.
    fn announced(&self) -> impl Iterator<Item = (Member, String)> {
        let own = (self.own.clone(), self.data_dir.record().incarnation);
        let others = self.handshakes().into_values();
        std::iter::once(own)
            .chain(others.map(|record| (record.identity.member(), record.identity.incarnation)))
    }

    /// The other members, with the URLs that they last announced.
    pub fn others(&self) -> BTreeMap<MemberId, Member> {
        let others = self.members().into_iter().filter(|(id, _)| *id != self.own.id);
        others.map(|(id, other)| (id, self.as_announced(other))).collect()
    }

    /// Replaces the recorded name and URLs of another member by those of its last handshake.
    pub(crate) fn as_announced(&self, mut member: Member) -> Member {
        let handshakes = self.handshakes.lock();
        if let Some(record) = handshakes.values().find(|record| record.identity.member_id == member.id.0) {
            member.name.clone_from(&record.identity.name);
            member.peer_urls.clone_from(&record.identity.peer_urls);
            member.client_urls.clone_from(&record.identity.client_urls);
        }
        member
    }

    /// Members that cannot be reached at a URL that they announce. Empty unless this member leads.
    pub fn wrong_urls(&self) -> Arc<BTreeMap<MemberId, WrongUrl>> {
        self.wrong_urls.load_full()
    }

    /// Stores the result of a check. Logs each member whose URL has become wrong or right.
    pub(crate) fn set_wrong_urls(&self, wrong: BTreeMap<MemberId, WrongUrl>) {
        let before = self.wrong_urls.swap(Arc::new(wrong.clone()));
        let members = self.members();
        let name = |id: &MemberId| members.get(id).map_or_else(String::new, |member| member.name.clone());
        for (id, url) in wrong.iter().filter(|(id, url)| before.get(id) != Some(url)) {
            warn!(member = name(id), "a member {url}");
        }
        for id in before.keys().filter(|id| !wrong.contains_key(id)) {
            info!(member = name(id), "a member is reachable at its URLs");
        }
    }

    /// Whether a store has sent a heartbeat to this process.
    pub(crate) fn serves_stores(&self) -> bool {
        self.serves_stores.load(Relaxed)
    }

    /// A store has sent a heartbeat.
    pub(crate) fn set_serves_stores(&self) {
        self.serves_stores.store(true, Relaxed);
    }

    /// The IDs of the other members whose disk is full. Only the leader knows them.
    pub fn full_disks(&self) -> Vec<u64> {
        self.full_disks.get().map(|full_disks| full_disks.borrow().clone()).unwrap_or_default()
    }

    /// The group's status, or `None` before the group runs on this member.
    pub fn status(&self) -> Option<&watch::Receiver<GroupStatus>> {
        self.status.get()
    }

    /// The address that the member with this Raft ID last announced.
    pub fn address(&self, id: u64) -> Option<String> {
        self.addresses.load().get(&id).cloned()
    }

    /// Whether this member has applied the permanent removal of that member.
    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        self.recorded.load().removed.contains_key(&id)
    }

    fn notify_changed(&self) {
        self.changed.send_modify(|count| *count += 1);
    }

    fn refresh_addresses(&self) {
        let mut addresses = BTreeMap::new();
        let handshakes = self.handshakes.lock();
        let announced = handshakes.values().map(|record| record.identity.member());
        for member in self.members().into_values().chain(announced) {
            if let Some(url) = member.peer_urls.first().filter(|url| !url.is_empty()) {
                addresses.insert(member.id.0, tls::without_scheme(url).to_owned());
            }
        }
        self.addresses.store(Arc::new(addresses));
    }
}

/// Limits the handshakes of senders without a record to [`MEMBERS_MAX`]. If the handshake of a running member
/// is dropped, that member sends another one.
fn make_room(handshakes: &mut BTreeMap<String, HandshakeRecord>, member_records: &MemberRecords) {
    let is_recorded =
        |record: &HandshakeRecord| member_records.has_ever_had(MemberId(record.identity.member_id));
    let surplus = handshakes.iter().filter(|(_, record)| !is_recorded(record)).nth(MEMBERS_MAX - 1);
    if let Some(name) = surplus.map(|(name, _)| name.clone()) {
        handshakes.remove(&name);
    }
}

/// The directory of this program, or an empty string if the system does not report it.
fn deploy_path() -> String {
    let program = std::env::current_exe().ok();
    program.and_then(|program| Some(program.parent()?.display().to_string())).unwrap_or_default()
}

fn shortened(problem: String) -> String {
    if problem.len() <= PROBLEM_BYTES_MAX {
        return problem;
    }
    format!("{}...", &problem[..problem.floor_char_boundary(PROBLEM_BYTES_MAX)])
}
