//! The stable codes of health checks, each with its meaning and remedy. Their sections in `docs/health.md`
//! are generated from them.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::Severity;

/// Replaces a malformed code, or one beyond [`NEWER_MAX`].
const UNKNOWN: &str = "UNKNOWN";
/// Most codes of newer versions that this process keeps.
const NEWER_MAX: usize = 64;
/// Codes that only newer versions know. They are kept until the process ends, so that a [`Code`] can be
/// copied.
static NEWER: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
/// Most bytes of such a code.
const NEWER_BYTES_MAX: usize = 64;

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident, $word:literal, $severity:ident, $headline:literal, $meaning:literal, $threshold:literal, $remedy:literal;)*) => {
        /// The kind of problem that a check found.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $($(#[$doc])* $name,)*
            /// A code that only a newer version knows, with its word.
            Unknown(&'static str),
        }

        impl Code {
            /// All codes, the worst first.
            pub const ALL: &[Code] = &[$(Code::$name,)*];

            const fn details(self) -> &'static Details {
                match self {
                    $(Code::$name => &Details {
                        word: $word,
                        severity: Severity::$severity,
                        headline: $headline,
                        meaning: $meaning,
                        threshold: $threshold,
                        remedy: $remedy,
                    },)*
                    Code::Unknown(_) => &Details {
                        word: UNKNOWN,
                        severity: Severity::Attention,
                        headline: "A newer version reports a problem",
                        meaning: "A newer version reports this problem.",
                        threshold: "",
                        remedy: "Upgrade this program.",
                    },
                }
            }
        }
    };
}

struct Details {
    word: &'static str,
    severity: Severity,
    headline: &'static str,
    meaning: &'static str,
    threshold: &'static str,
    remedy: &'static str,
}

impl Code {
    #[must_use]
    pub fn from_word(word: &str) -> Code {
        let known = Code::ALL.iter().copied().find(|known| known.word() == word);
        let newer = || newer(word, &mut NEWER.lock().unwrap_or_else(PoisonError::into_inner));
        known.unwrap_or_else(|| Code::Unknown(newer()))
    }

    /// The code in responses, metric labels and docs.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Code::Unknown(word) => word,
            known => known.details().word,
        }
    }

    #[must_use]
    pub const fn severity(self) -> Severity {
        self.details().severity
    }

    /// The usual headline of a check. `{}` stands for its stores or members.
    #[must_use]
    pub const fn headline(self) -> &'static str {
        self.details().headline
    }

    #[must_use]
    pub const fn meaning(self) -> &'static str {
        self.details().meaning
    }

    /// When the check reports the problem.
    #[must_use]
    pub const fn threshold(self) -> &'static str {
        self.details().threshold
    }

    #[must_use]
    pub const fn remedy(self) -> &'static str {
        self.details().remedy
    }
}

impl Default for Code {
    fn default() -> Self {
        Code::Unknown(UNKNOWN)
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.word())
    }
}

impl<'de> Deserialize<'de> for Code {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Code::from_word(&String::deserialize(deserializer)?))
    }
}

/// Returns the word of a newer version's code, and adds it to those that are kept. `UNKNOWN` if it is no
/// code, or if there are too many.
fn newer(word: &str, kept: &mut Vec<&'static str>) -> &'static str {
    let is_code = |b: u8| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_';
    if word.len() > NEWER_BYTES_MAX || !word.bytes().all(is_code) {
        return UNKNOWN;
    }
    if let Some(known) = kept.iter().find(|known| **known == word) {
        return known;
    }
    if kept.len() >= NEWER_MAX {
        return UNKNOWN;
    }
    let word: &'static str = Box::leak(Box::<str>::from(word));
    kept.push(word);
    word
}

impl PartialSchema for Code {
    fn schema() -> RefOr<Schema> {
        let words = Code::ALL.iter().map(|code| code.word()).chain([UNKNOWN]);
        let kind = "The kind of problem that a check found.";
        ObjectBuilder::new().schema_type(Type::String).description(Some(kind)).enum_values(Some(words)).into()
    }
}

impl ToSchema for Code {}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.word())
    }
}

codes! {
    SecondGroup, "SECOND_GROUP", AtRisk, "A second PD group runs for this cluster",
        "A member that is not in this group responds with this cluster's ID, at the URL of a present member or of one from before a recovery. If clients reach both groups, their timestamps are no longer ordered.",
        "Within 10 s, if the leader can reach it. A group that rehearses a restore reports the real one.",
        "Stop all members of the group that is [not meant to serve](recovery.md#when-old-members-return), and restart the TiKV and TiDB servers that have used it.";
    RegionNoQuorum, "REGION_NO_QUORUM", AtRisk, "Regions have lost quorum",
        "At least half of a Region's voters are down or cannot reach the others, so it can serve neither reads nor writes.",
        "Immediately if stores are down. For broken links, as with `PEER_DOWN`.",
        "If the stores named as the cause still run, repair their network to PD and to each other. Otherwise restart them, with their disks. Do not delete them, because each may hold the last good copy. If they are permanently lost, run `pd-ctl unsafe remove-failed-stores ID,ID`.";
    RegionLastReplica, "REGION_LAST_REPLICA", AtRisk, "Regions have only one healthy replica",
        "A Region has only one healthy replica left, so one more failure would lose data.",
        "Immediately, or after 10 min if the other replicas are alive but lagging. A Region that never had more than one voter is reported as `REGION_SHORT`.",
        "Restart the stores named as the cause. If there are too few stores, add more or lower `max-replicas`. `pd-ctl why region ID` shows whether any store can accept a new replica.";
    NoLeader, "NO_LEADER", Down, "PD has no leader",
        "The PD group has no leader, so it allocates no timestamps or IDs and schedules nothing. Clients keep using their cached routes.",
        "After 1 s without a leader, so that a leadership transfer raises no alarm.",
        "Start the members that the message names until a majority is running, and check that they can reach each other's peer URLs. If leaders keep stepping down, check the members' network and disk latency. If a majority is lost for good, [continue from a survivor](recovery.md#continue-from-a-survivor).";
    LeaderCutOff, "LEADER_CUT_OFF", Down, "PD's leader is cut off from its clients",
        "Most stores and clients reach a follower but not the leader, so they get no service. The leader transfers leadership to that follower, unless that one is unfit. A leader that still has some clients does so at most once in 5 minutes. Stores and Regions are not judged meanwhile.",
        "After 12 s without a call from those hosts.",
        "Repair the network or firewall between them and the leader, or run `pd-ctl member leader transfer NAME`. Do not restart or remove stores.";
    HandedBack, "HANDED_BACK", Down, "This group has stopped for good",
        "This group has stopped for good, so that a tikv/pd can have its cluster.",
        "Immediately.",
        "If `pd-ctl hand-back` has not reported success, run it again. Afterwards, stop these members.";
    SwitchBlocked, "SWITCH_BLOCKED", Down, "The switch from tikv/pd is blocked",
        "The etcd of tikv/pd has lost its quorum in the middle of a switch, and too few of its members are replaced to take its place. etcd's API is not served. After a restart of the leader, neither are timestamps. After `--adopt`, a group also waits like this if tikv/pd is silent and the group has not seen it stop.",
        "After 5 s without a response from that etcd.",
        "Start the members that the message names on their data directories. If tikv/pd exits with `corrupt cluster` and this group has never served, stop this member, and start one with an empty directory and `--take-over`. If it has served and nobody has begun to switch back, or if the old directories are lost for good, `pd-ctl adopt --accept-loss` goes on without the last writes to the old etcd.";
    TwoEtcds, "TWO_ETCDS", Down, "The etcd of tikv/pd serves beside this group",
        "The etcd of tikv/pd has a quorum again although this group has taken its place, because a member was restored from a copy or started empty. What clients write there is lost, and a lock can have two holders.",
        "As soon as a member of tikv/pd serves a linearizable read.",
        "Stop every tikv/pd, and restart TiDB and TiCDC.";
    NoTimestamps, "NO_TIMESTAMPS", Down, "PD serves no timestamps",
        "The leader is not serving timestamps.",
        "While it lacks its lease or its timestamp bound, which is normal for a moment after an election.",
        "Its log says what it is waiting for, usually its disk or the clocks of a majority. If the other members respond too slowly, it steps down by itself. Otherwise, if this persists, restart the member so that another one takes over.";
    KeysUnroutable, "KEYS_UNROUTABLE", Down, "Some keys have no region",
        "Parts of the key space are not covered by any known Region.",
        "After 10 s. A new leader first waits up to 90 s for all Regions to report.",
        "Restart the stores that are down, because they led these Regions. If none is down, look for failed elections in the logs of the stores. `pd-ctl region range-holes` lists the key ranges.";
    RegionSilent, "REGION_SILENT", Down, "Regions have no leader",
        "A Region has no leader, although a majority of its stores send heartbeats. It can serve neither reads nor writes.",
        "15 to 23 min after this PD leader saw the store of the Region's leader restart or disappear, unless the Region has reported since. Silence alone proves nothing, because an idle Region sends no heartbeat for hours.",
        "Look for failed elections in the logs of its stores, which `pd-ctl why region ID` lists, and restart any store that hangs. If most of its replicas have damaged Raft logs, run `pd-ctl unsafe remove-failed-stores --auto-detect`.";
    DrWritesBlocked, "DR_WRITES_BLOCKED", Down, "Writes wait for a data centre",
        "With [DR Auto-Sync](two-data-centres.md), some Regions accept no writes although most of their voters work, because those are all in one data centre, or because some are in a frozen DR.",
        "As soon as those voters count as disconnected, until the stores have learned the state `async`.",
        "Bring the named stores back, or wait until PD continues without them. To end the wait early, lower `wait-store-timeout`.";
    RegionShort, "REGION_SHORT", Degraded, "Regions have too few replicas",
        "Regions have fewer healthy replicas than their placement rule requires.",
        "Immediately.",
        "Fix the cause that the check names. PD starts the repair once a store has been silent for `max-store-down-time`, and `pd-ctl why region ID` shows what it is waiting for.";
    StoreDown, "STORE_DOWN", Degraded, "{} is down",
        "A store has stopped sending heartbeats. PD recreates its replicas on other stores for every Region that still has a quorum.",
        "After `max-store-down-time` (30 min by default).",
        "Restart the store. If it will not come back, run `pd-ctl store delete ID`. If its data is lost for good, run `pd-ctl store delete ID --lost` instead, which cannot be undone, and frees its address for a [replacement](stores.md#replace-a-store-that-lost-its-disk).";
    StoreDisconnected, "STORE_DISCONNECTED", Degraded, "{} is disconnected",
        "A store is not sending heartbeats.",
        "After 20 s of silence, or 15 s if its heartbeat stream has closed. A store that reports a longer heartbeat interval, of up to 2 min, gets two intervals. A new leader reports a store that it has not heard from as soon as Region leaders report its peers as down, otherwise after 20 s, or 60 s if no earlier heartbeat is recorded.",
        "Restart the store, or check its log and its network connection to PD. If it will not come back, run `pd-ctl store delete ID`.";
    StoreUnreachable, "STORE_UNREACHABLE", Degraded, "PD cannot connect to {}",
        "A store sends heartbeats, but the leader cannot connect to its advertised address and none of its replicas has caught up. It gets neither replicas nor leaders.",
        "20 s after the store starts, provided that the leader can reach another store.",
        "Restart the store with an `--advertise-addr` that the others can reach, or allow connections to the current address.";
    StoreDamaged, "STORE_DAMAGED", Degraded, "{} has damaged data",
        "A store reports replicas with damaged data, such as a corrupt SST file, so PD replaces them. TiKV shuts down permanently if they are still there after an hour.",
        "With the store's next heartbeat.",
        "Check the store's disk. If the number does not fall, `pd-ctl status` shows what blocks the repair, for example another store that is down.";
    StoreFull, "STORE_FULL", Degraded, "{} is out of disk space",
        "A store's disk is so full that TiKV rejects writes to the Regions that it leads, and accepts no new leaders.",
        "At 95 % usage, with the same exception as `STORE_LOW_SPACE`. For a disk of at least 10 GiB, also when 5 GiB are left, which is TiKV's default `storage.reserve-space`.",
        "Free space on that disk or enlarge it. If all stores are this full, add more. If you have lowered `storage.reserve-space`, TiKV may still accept writes.";
    StoreFlapping, "STORE_FLAPPING", Degraded, "{} is failing repeatedly",
        "A store keeps restarting or losing contact with PD, which interrupts its Regions each time. Stops during a hold or an eviction do not count.",
        "From the third failure within an hour that this leader has seen, until the store has run for 10 min.",
        "Look for the cause in the store's log, and in the kernel's, which records a lack of memory. `pd-ctl why store ID` lists the outages.";
    HoldExpiring, "HOLD_EXPIRING", Degraded, "The hold of {} expires soon",
        "A store is still down, and its hold is about to expire. PD then treats it as failed, and may copy all its replicas.",
        "In the last 15 min of the hold, or in its last quarter if that is shorter.",
        "Start the store, or run `pd-ctl hold` again to extend the hold.";
    PeerDown, "PEER_DOWN", Degraded, "Region leaders cannot reach {}",
        "Region leaders cannot reach their peers on a store, although that store sends heartbeats.",
        "When a Region leader reports it, or a store has reported a broken link for 10 s. TiKV does that only if its probes take a second or more, so not if a firewall rejects them.",
        "Check the network between the stores, and that store's log.";
    PlannerStuck, "PLANNER_STUCK", Degraded, "PD's planner is stuck",
        "The leader's planner is not responding, so nothing is scheduled and the data about Regions and stores is stale.",
        "After 3 s without a response.",
        "Run `pd-ctl member leader resign` so that another member takes over, or restart the member if it is the only one. Keep the old leader's log.";
    SwitchUnfinished, "SWITCH_UNFINISHED", Degraded, "The switch from tikv/pd is unfinished",
        "Members of tikv/pd remain after a switch. While most of them do, their etcd keeps serving TiDB and its tools, and garbage collection waits.",
        "Immediately.",
        "Replace the next member, or switch back with `pd-ctl adopt --abandon`. Once most members are replaced, remove one whose machine is lost with `pd-ctl member delete name NAME`. After `--adopt`, stop the old members, or run `pd-ctl adopt --accept-loss` if their machines are already off.";
    TikvPdInstalled, "TIKV_PD_INSTALLED", Degraded, "tikv/pd was installed by accident",
        "tikv/pd has replaced the program file of a running member, or tries to join the group. It cannot start here, so a member that restarts stays down.",
        "Within 15 s, and until a minute after the last attempt to join.",
        "Install pd-rs on all members again before any of them restarts. See [tiup.md](tiup.md#if-tiup-has-installed-tikvpd).";
    ShadowOutdated, "SHADOW_OUTDATED", Degraded, "This shadow cannot read tikv/pd",
        "This shadow cannot read its tikv/pd, so it still shows the cluster as it was at the last attempt that succeeded.",
        "When the data is 30 s old.",
        "Check that tikv/pd has a leader, and that the shadow can reach the leader's client URL.";
    MemberDiskFull, "MEMBER_DISK_FULL", Degraded, "{} is out of disk space",
        "A member's disk is full. It transfers leadership to a member with free space, if there is one. Once it has used its 32 MiB reserve, its writes block and it can neither lead nor follow.",
        "When less than 16 MiB or 16 inodes are free, or a write fails for lack of space.",
        "Free 64 MiB and 64 inodes on the disk that holds its `--data-dir`. The member then resumes automatically.";
    QuotaExceeded, "QUOTA_EXCEEDED", Degraded, "PD's key space is full",
        "The keys and their history exceed the quota, so other programs cannot write keys or get leases. DDL, GC, changefeeds and starts of TiDB fail, while timestamps, IDs and scheduling go on.",
        "At `quota-backend-bytes`, or earlier if the leader's disk could not hold that much.",
        "Stop the program that writes the keys that the message names, and [free the space](disk.md#the-quota-for-keys).";
    MemberWrongUrl, "MEMBER_WRONG_URL", Degraded, "{} is advertising a wrong URL",
        "A member advertises a URL that leads to another member, or to none. It becomes leader only if no other member can.",
        "Within seconds. In a group of one, after 15 s without any store heartbeat.",
        "Restart the member with the correct `--advertise-client-urls` and `--advertise-peer-urls`. `pd-ctl member` lists the current URLs.";
    DrainBlocked, "DRAIN_BLOCKED", Blocked, "The drain of {} is stuck",
        "A store that is being removed still has replicas that cannot move, or it is empty but cannot become a tombstone.",
        "When the planner can move none of the Regions that it examined, when operators keep timing out as for `REPAIR_BLOCKED`, or when the change to tombstone fails twice.",
        "`pd-ctl why store ID` gives the reason, such as too few stores, too little space, halted scheduling or a store that accepts no replicas. To keep the store, run `pd-ctl store cancel-delete ID`.";
    ReplacementBlocked, "REPLACEMENT_BLOCKED", Blocked, "The replacement of {} is rejected",
        "A new store tries to register at the address of a silent one. This happens when a store starts with an empty data directory, because its disk is lost or not mounted.",
        "Once the old store is silent, until it returns or is deleted. A new leader knows of it only after the next attempt.",
        "If the old data still exists, start the store on it. If it is lost for good, run `pd-ctl store delete ID --lost`, which cannot be undone, and [start the new store again](stores.md#replace-a-store-that-lost-its-disk).";
    StoreRejected, "STORE_REJECTED", Blocked, "PD rejects {}",
        "A store tries to register, but PD rejects its address, version or labels, so it exits.",
        "Immediately, and until the store has registered or is deleted, or has not tried for 10 min.",
        "Correct what the message names, and start the store again. Stores that have swapped their addresses are accepted once each has tried twice.";
    RepairBlocked, "REPAIR_BLOCKED", Blocked, "Repairs are blocked",
        "The planner cannot repair some Regions.",
        "When waiting alone will not remove the obstacle, or when repairs keep timing out and none finishes. That usually shows after two timeouts, each of which takes 6 s per MiB and at least 10 min.",
        "`pd-ctl why region ID` gives the reason, with the value and its limit. Raise the limit or add what is missing. If repairs time out, look for failed elections, connections or snapshots in the logs of the stores.";
    RuleUnsatisfiable, "RULE_UNSATISFIABLE", Blocked, "The cluster has too few stores",
        "The stores in service cannot satisfy a placement rule, because too few match it, they span too few locations for its isolation level, or other rules need the same stores.",
        "Immediately.",
        "Add a store with the labels that the message names, or change the default rule with `pd-ctl config set max-replicas N`. `pd-ctl config placement-rules show` lists the other rules. TiDB removes the rule of a dropped table only after `tidb_gc_life_time`.";
    GcStalled, "GC_STALLED", Blocked, "Garbage collection has stopped",
        "The GC safe point has stopped advancing, so disks fill up and reads slow down. Keyspaces with their own garbage collection are not checked.",
        "When it is older than 24 h, unless it has advanced within about the last hour, as it does with a long `tidb_gc_life_time`. If `GC_HELD_BACK` explains it, only after 3 days.",
        "Check that a TiDB is running and that `tidb_gc_enable` is on, and look for `gc worker` in the TiDB logs. If you have just raised `tidb_gc_life_time`, the safe point stands still for that long, so mute this check.";
    SchedulingHalted, "SCHEDULING_HALTED", Attention, "Scheduling is halted",
        "Nothing is repaired, balanced or split, because `halt-scheduling` is on or an unsafe recovery is running. The code is also used when only repairs have stopped: the rule or replica checker is paused, `replica-schedule-limit` is 0, or `enable-make-up-replica` or `enable-remove-down-replica` is off.",
        "Immediately.",
        "After a restore, first compare the group's stores and configuration with the real cluster. Preview the effect with `pd-ctl plan set halt-scheduling false`, then run `pd-ctl config set halt-scheduling false`. Resume a checker with `pd-ctl checker resume rule` or `pd-ctl checker resume replica`. If a setting is the cause, the check includes the command that resets it. An unsafe recovery resumes scheduling when it finishes, and `pd-ctl unsafe remove-failed-stores show` reports its progress.";
    ScheduleDenied, "SCHEDULE_DENIED", Attention, "A label rule keeps regions in place",
        "Label rules with `schedule=deny` pin some Regions, which are still repaired but neither balanced nor merged.",
        "Immediately, unless the label expires, as those of imports, index builds and restores do. `pd-ctl why region ID` shows such labels.",
        "List the rules with `pd-ctl config region-label show`. If no tool needs a rule any more, run `pd-ctl config region-label delete ID`.";
    LeadersEvicted, "LEADERS_EVICTED", Attention, "Leaders are evicted from {}",
        "`evict-leader-scheduler` names every store in service, so leaders have nowhere to go. Or it keeps all leaders off a running store, as an interrupted rolling restart leaves it.",
        "Immediately for all stores, which is normal while the only store of a cluster restarts. For other evictions, after 1 h without a hold.",
        "Unless a tool is still restarting stores, run `pd-ctl scheduler config evict-leader-scheduler delete-store ID` for each store. `pd-ctl scheduler config evict-leader-scheduler` lists them.";
    DrOutOfSync, "DR_OUT_OF_SYNC", Attention, "The data centres are not in sync",
        "PD cannot promise that the secondary data centre of `dr-auto-sync` has all acknowledged writes if the primary is lost now.",
        "Until the replication state is `sync` and all Regions have confirmed it, while a Region has no voter in DR or only there, and in the middle of a swap of the roles.",
        "Start the stores in the secondary data centre, check the network between the two, and end your holds. Delete a store that is lost for good. They then [synchronize automatically](two-data-centres.md). If the check names Regions, see [tables in one site](two-data-centres.md#keep-a-table-in-one-site).";
    NotBootstrapped, "NOT_BOOTSTRAPPED", Attention, "The cluster is empty",
        "No store has bootstrapped this cluster yet.",
        "Immediately.",
        "Start a store with this member's client URL. If stores of a lost PD group are calling this member, the check gives their cluster ID and the command that recovers it.";
    StoreMaintenance, "STORE_MAINTENANCE", Attention, "{} is stopped for maintenance",
        "Stores on hold are stopped, as planned. Their Regions keep serving, but may not survive another failure.",
        "In place of `REGION_SHORT` and `STORE_DISCONNECTED`, as long as no other store has failed.",
        "No action is needed. Run `pd-ctl unhold` when the stores are back.";
    RegionPending, "REGION_PENDING", Attention, "Replicas are not catching up",
        "Some replicas lag so far behind that they need a snapshot, and they are not catching up.",
        "After 10 min.",
        "Check the disks and the network of their stores. If many replicas are moving concurrently, lower `pd-ctl store limit`.";
    RegionLeftover, "REGION_LEFTOVER", Attention, "Regions have leftover replicas",
        "A Region still has a surplus peer, a learner or an unfinished membership change.",
        "After 10 min.",
        "`pd-ctl why region ID` shows what the planner is waiting for. To remove a peer manually, run `pd-ctl operator add remove-peer REGION STORE`.";
    RegionCrowded, "REGION_CROWDED", Attention, "Replicas are crowded into one zone",
        "A Region has several replicas in one zone, although another zone has room. The first of the `location-labels` defines the zones.",
        "After 10 min.",
        "PD moves the replicas apart unless `enable-location-replacement` is off or their rule has no `location_labels`. For a TiDB table, add `SURVIVAL_PREFERENCES` to its placement policy. If the number does not fall, `pd-ctl why region ID` shows what PD is waiting for.";
    ZonesIgnored, "ZONES_IGNORED", Attention, "PD ignores the zones of the stores",
        "The stores have at least three values of the label `zone`, but `location-labels` does not name it, or only after a smaller unit such as `host`, so PD has placed the majority of some Regions in one zone.",
        "Immediately.",
        "Preview the moves with `pd-ctl plan set location-labels zone`, then run `pd-ctl config set location-labels zone`. The check adds the other labels that your stores have.";
    NoRedundancy, "NO_REDUNDANCY", Attention, "Regions would not survive the loss of a store",
        "The cluster has at least three stores, but `max-replicas` or a placement rule asks for only one or two voters.",
        "Immediately, while no store has failed.",
        "Raise `max-replicas` to 3, or the count of the rule that `pd-ctl rules` shows. If you do not need redundancy, mute this check.";
    ClusterVersionAhead, "CLUSTER_VERSION_AHEAD", Attention, "The cluster version is above that of some stores",
        "Somebody has set `cluster-version` above the version of a store. That store keeps running, but cannot register again.",
        "Immediately.",
        "Set it back with `pd-ctl config set cluster-version VERSION`. It rises by itself once all stores are upgraded.";
    LabelsMissing, "LABELS_MISSING", Attention, "Stores lack location labels",
        "`location-labels` names a label that some or all stores lack, so PD cannot tell whether their replicas would fail together. TiFlash is not checked.",
        "Immediately.",
        "Give the stores the label in their configuration or with `pd-ctl store label ID KEY=VALUE`. If no store has it, it is probably mistyped in `location-labels`.";
    StoreFilling, "STORE_FILLING", Attention, "{} is running low on disk space",
        "A store's disk will be full within 6 h if it keeps growing as in the last hour. Replicas that PD has moved do not count.",
        "When it has grown for 15 min.",
        "Add stores or disk space, or stop what fills the disk. `pd-ctl heat` shows the tables with the most writes.";
    StoreLowSpace, "STORE_LOW_SPACE", Attention, "{} is running low on disk space",
        "A store's disk is too full to accept new replicas, except to replace lost ones until it is 90 % full.",
        "When its reported usage reaches `low-space-ratio` (80 % by default), unless it holds less than 8 GiB of data and has more than 8 GiB free.",
        "Add stores or disk space, or find out what else is filling the disk.";
    StoreSlow, "STORE_SLOW", Attention, "{} is slow",
        "A store reports a slow disk or network, so PD keeps leaders and new replicas off it.",
        "When its slow score reaches 100, or its trend or network scores stand out, and until it has been fast for `recovery-duration` (30 min by default).",
        "Check the store's disk and network. It gets leaders back automatically. `pd-ctl scheduler config evict-slow-store-scheduler` shows the settings.";
    StoreSaturated, "STORE_SATURATED", Attention, "{} cannot serve more reads",
        "A store got more reads, but did not serve more. PD takes that level as its capacity, and moves reads to other stores.",
        "Until the store serves more, or for 30 min after it has last been at that level. If it happens again, that time grows to 2 h.",
        "Check the store's CPU, disk and quotas. If it is simply smaller than the others, lower its leader weight with `pd-ctl store weight`.";
    GcUnconfirmed, "GC_UNCONFIRMED", Attention, "A service may need data that is gone",
        "A barrier lies more than 10 min before a recovery from outdated records. The lost group may have collected garbage beyond it, so PD does not renew it.",
        "Until the barrier is gone or has moved on, or the GC safe point has advanced.",
        "Start that backup or changefeed afresh, and delete its barrier if it remains. `tikv_gc_safe_point` in TiDB's table `mysql.tidb` shows how far GC had come.";
    GcHeldBack, "GC_HELD_BACK", Attention, "Garbage collection is held back",
        "A transaction or a service, such as a backup or changefeed, still needs an old snapshot. Stores keep every version since then, so disks fill up and reads slow down.",
        "When that snapshot is older than 24 h, or when a GC record cannot be read.",
        "Let the service catch up, or stop it. If it no longer exists, [delete its barrier](garbage-collection.md#unblock-garbage-collection) with the command that the check suggests. If the check names a TiDB key, write the correct value with `etcdctl put`.";
    ResolvedTsStalled, "RESOLVED_TS_STALLED", Attention, "Stale reads are stuck on {}",
        "A store's resolved timestamp has stopped advancing, so stale reads of recent data fail or go to the leader. An old lock or a stuck replica holds it back.",
        "When it is 2 h old on a connected store that leads Regions.",
        "Look for an old transaction in `information_schema.cluster_tidb_trx`. If there is none, the panels under Resolved-TS in TiKV's Grafana dashboard name the Region, and `tikv-ctl get-region-read-progress` shows what it waits for.";
    BackupFailing, "BACKUP_FAILING", Attention, "Backups are failing on {}",
        "A member cannot write its [scheduled snapshot](recovery.md#snapshots). It keeps the older ones, and tries again every minute.",
        "When an attempt has failed, or has lasted for 10 min.",
        "Make `backup.dir` writable for the user that runs `pd-server`, or free space there.";
    MemberUnreachable, "MEMBER_UNREACHABLE", Attention, "{} is unreachable",
        "The leader receives no messages from a member, so one more failure may cost the group its quorum.",
        "After 1 s of silence.",
        "Restart the member before another one fails. If its machine or its data is lost for good, [replace it](members.md#replace-a-dead-member).";
    MemberLowSpace, "MEMBER_LOW_SPACE", Attention, "{} is running low on disk space",
        "A member's disk is on the way to `MEMBER_DISK_FULL`.",
        "When less than 5 % of it is free, within 10 s. That limit is at least 128 MiB and at most 1 GiB.",
        "Free space on the disk that holds its `--data-dir`, or enlarge it.";
    MemberLagging, "MEMBER_LAGGING", Attention, "{} is lagging",
        "A member responds, but its Raft log is far behind, has stopped growing or has lost entries. The code is also used for a member that installs a snapshot or waits for its disk, and therefore avoids leadership.",
        "At 1,000 missing entries, after 10 s without progress, or when an entry has waited 1 s to be written or applied.",
        "Check its log and its disk (`etcd_disk_wal_fsync_duration_seconds`). It catches up automatically, unless it has lost entries, in which case you must replace it.";
    TimestampsPaused, "TIMESTAMPS_PAUSED", Attention, "Timestamps keep pausing",
        "Timestamps keep pausing, because of elections that nobody planned or because the leader loses its lease.",
        "At 3 pauses within 10 minutes.",
        "Run `pd-ctl events`, which names the disk, network or process behind each pause, and repair that.";
    LeaderTransferFailing, "LEADER_TRANSFER_FAILING", Attention, "PD cannot move its leadership",
        "The leader wants to hand over, for example to a member with a higher priority, but that member does not take over. Each attempt holds back writes, so the pause between attempts doubles, up to about 5 minutes.",
        "After the first failed attempt, or the second if the leader resigns because it is unfit.",
        "Check the network and the disk of the member that the message names, or lower its priority.";
    QuotaLow, "QUOTA_LOW", Attention, "PD's key space is filling up",
        "The keys and their history are on the way to `QUOTA_EXCEEDED`.",
        "At half of the quota.",
        "Check the program that writes the keys that the message names. If it needs the space, [raise the quota](disk.md#the-quota-for-keys).";
    DnsFailing, "DNS_FAILING", Attention, "DNS is failing on {}",
        "A member's lookups of other members fail or are slow. It uses their last known addresses, so it cannot follow one that moves.",
        "After 10 s.",
        "Repair DNS. Do not restart members meanwhile, because they would forget the addresses.";
    MemberVersions, "MEMBER_VERSIONS", Attention, "PD members run different versions",
        "Members run different versions.",
        "Immediately. This is normal during an upgrade.",
        "Finish the upgrade.";
    MemberConfig, "MEMBER_CONFIG", Attention, "{} has mistakes in the configuration file",
        "A member ignores an unknown key or an unusable value in its configuration file.",
        "Immediately.",
        "Correct the file and restart the member. If it is a [cluster setting](configuration.md#cluster-settings), also apply it with `pd-ctl config set`.";
    EncryptionPartial, "ENCRYPTION_PARTIAL", Attention, "Data is not encrypted on {}",
        "Some members [encrypt their data](encryption.md), and others do not.",
        "Immediately. This is normal while you turn encryption on or off.",
        "Give all members the same `[security.encryption]`, and restart one at a time.";
    MemberCertificate, "MEMBER_CERTIFICATE", Attention, "{} has a problem with TLS files",
        "A member's certificate expires within 14 days, or its TLS files have changed and cannot be loaded, so it keeps using the previous ones.",
        "Within 3 s on that member, and within 10 s on the others.",
        "Replace the file that the message names. No restart is needed. See [security.md](security.md#renew-certificates).";
    PlainTextAllowed, "PLAIN_TEXT_ALLOWED", Attention, "Connections without TLS are allowed",
        "A member with certificates also accepts connections without TLS, because `security.allow-plain-text` is set.",
        "Immediately. This is normal while the group migrates to or from TLS.",
        "To finish the migration, remove the setting from these members and restart them one at a time.";
    OpenAccess, "OPEN_ACCESS", Attention, "Anyone who can connect has full access",
        "Anyone who can connect to a member has full access, because it has no roles configured and listens on an address other than loopback.",
        "Immediately.",
        "Assign roles to certificates in each member's `security.roles` section. See [security.md](security.md#roles). If only trusted programs can reach the members, run `pd-ctl mute OPEN_ACCESS --for 365d` instead. Unlike other mutes, this one can last up to 10 years, and also ends the alert.";
    MembersEven, "MEMBERS_EVEN", Attention, "PD has an even number of members",
        "The group has an even number of members, so it tolerates no more failures than it would with one fewer. A learner may not be promoted until another member joins.",
        "Immediately. This is normal while the group grows or a member is being replaced.",
        "Add a member with `--join`, or remove one.";
    ClockAhead, "CLOCK_AHEAD", Attention, "The clock of {} is ahead",
        "A member's clock is ahead of the median of all members, so the member holds its timestamps back.",
        "When it is 500 ms or more ahead. Other members notice 3 s or more.",
        "Correct that member's clock (NTP).";
    TimestampsAhead, "TIMESTAMPS_AHEAD", Attention, "Timestamps are ahead of the clock",
        "Timestamps are ahead of the leader's clock, because a clock ran ahead earlier. They still increase, but TiDB computes ages from them.",
        "When they are 10 s or more ahead.",
        "Check that the clock is correct now (NTP). Timestamps cannot go backwards, so wait until the time in the message, when the clock catches up.";
    ClientsRejected, "CLIENTS_REJECTED", Attention, "PD rejects clients that lack a role",
        "The leader keeps rejecting calls, because their certificate has no role or too low a role. If they come from stores, those only look as if they were down, and this check takes the severity of that outage.",
        "From the third rejection of one call from one host, until 15 min after the last one.",
        "If the client should have access, add its common name to [`security.roles`](security.md#roles) on each member, and restart one at a time. Otherwise stop it. Do not delete stores that PD rejects.";
    CallsUnserved, "CALLS_UNSERVED", Attention, "Clients make calls that PD does not serve",
        "Clients keep calling gRPC methods or API routes that this version does not know, usually because they are newer. Calls that tools make only to [probe for a feature](coverage.md) do not count. A follower only logs such calls.",
        "From the third call of one method or route from one host, until 15 min after the last one.",
        "Find the program on the named host, and look in its log for what fails. Upgrade pd-rs, or go back to the earlier version of that program.";
    StoreUntested, "STORE_UNTESTED", Attention, "{} is newer than any tested release",
        "A store runs a release of TiKV or TiFlash that was never tested with this version of pd-rs, so it may need something that PD lacks.",
        "When its major and minor version are above 8.5.",
        "Upgrade pd-rs. If you have tested this combination yourself, mute the check.";
    SettingsIgnored, "SETTINGS_IGNORED", Attention, "Some settings have no effect",
        "The group's configuration has settings that this version does not apply.",
        "Immediately.",
        "Do not rely on these settings. The check includes the commands that reset them.";
    Learning, "LEARNING", Learning, "The new leader is waiting for reports",
        "A new leader has not heard from all stores yet, so the checks that need their reports are postponed.",
        "For up to 90 s after a leader change.",
        "No action is needed. Problems that only a Region's leader can report, such as `REGION_NO_QUORUM`, may disappear during this time and then return.";
    OneMembersView, "ONE_MEMBERS_VIEW", Learning, "PD's leader could not be asked",
        "The responding member is not the leader and could not reach it, so it knows nothing about Regions and stores.",
        "Immediately.",
        "Ask another member with `pd-ctl -u URL,URL status`.";
}

#[cfg(test)]
mod tests {
    use super::{NEWER_BYTES_MAX, NEWER_MAX, UNKNOWN, newer};
    use crate::*;

    #[test]
    fn codes_are_listed_worst_first_and_once() {
        for pair in Code::ALL.windows(2) {
            assert!(pair[0].severity() <= pair[1].severity(), "{} before {}", pair[0], pair[1]);
        }
        for code in Code::ALL.iter().chain([&Code::default()]) {
            assert_eq!(serde_json::to_value(code).unwrap(), code.word());
            assert_eq!(serde_json::from_value::<Code>(code.word().into()).unwrap(), *code);
            assert_eq!(code.word(), code.word().to_uppercase());
        }
    }

    #[test]
    fn a_limited_number_of_newer_codes_is_kept() {
        let mut kept = Vec::new();
        for no_code in ["\u{1b}[2J", &"A".repeat(NEWER_BYTES_MAX + 1)] {
            assert_eq!(newer(no_code, &mut kept), UNKNOWN);
        }
        for n in 0..NEWER_MAX {
            let word = format!("NEWER_{n}");
            assert_eq!([newer(&word, &mut kept), newer(&word, &mut kept)], [&word, &word]);
        }
        assert_eq!((newer("ONE_MORE", &mut kept), kept.len()), (UNKNOWN, NEWER_MAX));
    }

    /// `make generate` writes the sections. Alerts and the web page link to their headings.
    #[test]
    fn generated_sections_of_codes_are_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/health.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, _) = page.split_once("\n### ").unwrap();
        let section = |code: &Code| {
            let severity = code.severity().word();
            let (meaning, threshold, remedy) = (code.meaning(), code.threshold(), code.remedy());
            format!(
                "\n### {code}\n\n{meaning}\n\n- **Severity:** `{severity}`\n- **Reported:** {threshold}\n- **What to do:** {remedy}\n"
            )
        };
        let sections: String = Code::ALL.iter().map(section).collect();
        let made = format!("{before}{sections}");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &made).unwrap();
        }
        let written = std::fs::read_to_string(path).unwrap();
        let differs = made.lines().zip(written.lines()).find(|(made, written)| made != written);
        assert!(made == written, "docs/health.md is outdated, `make generate` writes it: {differs:?}");
    }
}
