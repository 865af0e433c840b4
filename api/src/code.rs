//! The codes of health checks. There are few, and they stay stable. Each one says what it means and what to do.
//! `docs/health.md` lists them.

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
/// Codes that only newer versions know. They are kept until the process ends, so that a [`Code`] can be copied.
static NEWER: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
/// Most bytes of such a code.
const NEWER_BYTES_MAX: usize = 64;

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident, $word:literal, $severity:ident, $meaning:literal, $threshold:literal, $remedy:literal;)*) => {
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
                        meaning: $meaning,
                        threshold: $threshold,
                        remedy: $remedy,
                    },)*
                    Code::Unknown(_) => &Details {
                        word: UNKNOWN,
                        severity: Severity::Attention,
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
    meaning: &'static str,
    threshold: &'static str,
    remedy: &'static str,
}

impl Code {
    /// The code in answers, metric labels and docs.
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
        let word = String::deserialize(deserializer)?;
        let known = Code::ALL.iter().copied().find(|known| known.word() == word);
        let newer = || newer(&word, &mut NEWER.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(known.unwrap_or_else(|| Code::Unknown(newer())))
    }
}

/// Returns the word of a newer version's code, and adds it to those that are kept. `UNKNOWN` if it is no code, or if there
/// are too many.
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
    RegionNoQuorum, "REGION_NO_QUORUM", AtRisk,
        "At least half of a Region's voters are down. The Region can neither be read nor written.",
        "At once.",
        "Start the stores named as cause again, with their disks. Do not delete them: each may hold the last good copy. If they are lost for good, run `pd-ctl unsafe remove-failed-stores ID,ID`.";
    RegionLastReplica, "REGION_LAST_REPLICA", AtRisk,
        "One healthy replica is left. If it is lost, the data is lost.",
        "At once. After 10 min if the other replicas live but lag behind. A Region that never had more than one voter is reported as `REGION_SHORT`.",
        "Start the stores named as cause again. If there are too few stores, start more or lower `max-replicas`. `pd-ctl why region ID` says whether a store can take new replicas.";
    NoLeader, "NO_LEADER", Down,
        "No member is the leader: no timestamps, no IDs, no scheduling. Clients go on with the routes that they know.",
        "At once: the member that answered knows no leader.",
        "Start members until a majority runs, and check that they reach each other at their peer URLs. The message names them. `pd-ctl health` works without a leader.";
    NoTimestamps, "NO_TIMESTAMPS", Down,
        "The leader serves no timestamps.",
        "While its lease or its timestamp bound is missing. A new leader needs a moment.",
        "Read its log: it names what the leader waits for, mostly its disk or the clocks of a majority. This wait has no time limit. If it does not end, restart this member: another one takes over.";
    KeysUnroutable, "KEYS_UNROUTABLE", Down,
        "No Region is known for parts of the key space.",
        "After 10 s. A new leader that does not know all Regions first waits for up to 90 s.",
        "Start the stores that are down: they led these Regions. `pd-ctl region range-holes` lists the key ranges.";
    RegionSilent, "REGION_SILENT", Down,
        "A Region has no leader, although a majority of its stores sends heartbeats. Its keys can neither be read nor written.",
        "15 to 23 min after this PD leader saw the store with the Region's leader restart or disappear, if no store has reported the Region since. Silence alone does not show a failure: an idle Region sends no heartbeat for hours.",
        "Read the logs of the stores that hold it (`pd-ctl why region ID` names them). Do its elections fail? Restart a store that hangs. If the Raft logs of most of its replicas are damaged, run `pd-ctl unsafe remove-failed-stores --auto-detect`.";
    RegionShort, "REGION_SHORT", Degraded,
        "Regions have fewer healthy replicas than the placement rule asks for.",
        "At once.",
        "Follow the cause. The repair starts by itself once a store counts as down (`max-store-down-time`). `pd-ctl why region ID` says what it waits for.";
    StoreDown, "STORE_DOWN", Degraded,
        "A store has sent no heartbeat for `max-store-down-time`. PD replaces its replicas on other stores, if the Regions still have a majority.",
        "After `max-store-down-time` (30 min by default).",
        "Start the store again. If it will not come back, run `pd-ctl store delete ID`.";
    StoreDisconnected, "STORE_DISCONNECTED", Degraded,
        "A store sends no heartbeats.",
        "After 20 s of silence, or after 15 s if its heartbeat stream has closed. A new leader reports a store that has never sent it a heartbeat when Region leaders miss its peers, else after 20 s, or after 60 s if no earlier heartbeat is on record.",
        "Start the store again, or check its log and the network between it and PD.";
    StoreUnreachable, "STORE_UNREACHABLE", Degraded,
        "A store sends heartbeats, but the leader cannot connect to the address that the store announces, and no replica on it has caught up. The store gets neither replicas nor leaders.",
        "20 s after the start of the store, if the leader reaches another store.",
        "Start the store again with an `--advertise-addr` at which the others reach it, or allow connections to that address.";
    StoreDamaged, "STORE_DAMAGED", Degraded,
        "A store reports replicas with damaged data, such as a corrupt SST file. PD removes them and creates new ones. TiKV stops for good if they are still there after an hour.",
        "With the next heartbeat of the store.",
        "Check the disk of the store. If the number does not fall, `pd-ctl status` names what blocks the repair, for example another store that is down.";
    PeerDown, "PEER_DOWN", Degraded,
        "Region leaders miss their peers on a store that itself sends heartbeats.",
        "When a Region leader reports it.",
        "Check the network between the stores, and the log of that store.";
    PlannerStuck, "PLANNER_STUCK", Degraded,
        "The leader's planner does not answer. Nothing is scheduled, and data about Regions and stores is old.",
        "After 3 s without an answer.",
        "Run `pd-ctl member leader resign`: another member takes over. Restart a member that is alone. Keep the log of the old leader.";
    MemberDiskFull, "MEMBER_DISK_FULL", Degraded,
        "The disk of a member is full. The member transfers leadership to a member whose disk has room, if there is one. It uses a reserve of 32 MiB. Then its writes wait: it neither follows nor leads.",
        "When less than 16 MiB or 16 inodes are free, or a write finds no room.",
        "Free 64 MiB and 64 inodes on the disk of its `--data-dir`. The member then goes on by itself.";
    MemberWrongUrl, "MEMBER_WRONG_URL", Degraded,
        "A member announces a URL at which another member answers, or no member. The member leads only if no other one can.",
        "Within seconds of the announcement. For a group of one: after 15 s in which no store has sent a heartbeat.",
        "Start the member again with `--advertise-client-urls` and `--advertise-peer-urls` that lead to it. `pd-ctl member` lists the URLs.";
    DrainBlocked, "DRAIN_BLOCKED", Blocked,
        "A store that is being removed keeps replicas that no other store can take, or is empty and cannot become a tombstone.",
        "When the planner refuses each Region of the store that it examined, when the store's operators time out repeatedly, or when the change to tombstone fails twice.",
        "`pd-ctl why store ID` has the reason: too few stores, too little space, halted scheduling, or a store that takes no replica. To stop the removal, run `pd-ctl store cancel-delete ID`.";
    RepairBlocked, "REPAIR_BLOCKED", Blocked,
        "The planner refuses to repair Regions.",
        "When the reason does not go away with time alone.",
        "`pd-ctl why region ID` has the reason with its number and limit. Raise the limit or add what is missing.";
    RuleUnsatisfiable, "RULE_UNSATISFIABLE", Blocked,
        "The stores in service cannot satisfy a placement rule: too few match it, they are in too few locations for its isolation level, or other rules need the same stores.",
        "At once.",
        "Start a store with the labels that the message names, or run `pd-ctl config set max-replicas N`. This changes the default rule. For other rules, see `pd-ctl config placement-rules show`.";
    SchedulingHalted, "SCHEDULING_HALTED", Attention,
        "`halt-scheduling` is on, or an unsafe recovery runs: nothing is repaired or balanced, and no split is granted. Or the rule or replica checker is paused: no replica is replaced. Or lost replicas are not replaced, because `replica-schedule-limit` is 0, or `enable-make-up-replica` or `enable-remove-down-replica` is off.",
        "At once.",
        "If the group was restored, compare its stores and configuration with the cluster first. `pd-ctl plan set halt-scheduling false` shows which replicas PD would move or remove. Then run `pd-ctl config set halt-scheduling false`. A paused checker resumes with `pd-ctl checker resume rule` or `pd-ctl checker resume replica`. If the message names an item of the configuration, it also names the command that resets it. An unsafe recovery resumes scheduling when it ends: `pd-ctl unsafe remove-failed-stores show` has its progress.";
    ScheduleDenied, "SCHEDULE_DENIED", Attention,
        "Label rules with `schedule=deny` keep the Regions of some keys where they are. These Regions are repaired, but neither balanced nor merged.",
        "Immediately, unless the label has a time limit. Imports, index builds and restores set such labels, which `pd-ctl why region ID` names.",
        "`pd-ctl config region-label show` lists the rules. If no tool needs a rule, run `pd-ctl config region-label delete ID`.";
    LeadersEvicted, "LEADERS_EVICTED", Attention,
        "`evict-leader-scheduler` names all stores in service, so leaders have no store to go to. They stay where they are, and are not balanced.",
        "At once. This is normal while the only store of a cluster restarts.",
        "Does a tool still restart stores? If not, run `pd-ctl scheduler config evict-leader-scheduler delete-store ID` for each store. `pd-ctl scheduler config evict-leader-scheduler` lists them.";
    DrOutOfSync, "DR_OUT_OF_SYNC", Attention,
        "Two data centres (`dr-auto-sync`) are not in sync. If the first one is lost now, the second one may lack acknowledged writes.",
        "At once: the replication mode is in another state than `sync`.",
        "Start the stores of the second data centre, and check the network between both. They then synchronize by themselves. `GET /pd/api/v1/replication_mode/status` shows the progress.";
    NotBootstrapped, "NOT_BOOTSTRAPPED", Attention,
        "No store has ever started in this cluster.",
        "At once.",
        "Start a store with this member's client URL. If stores of a lost group call this member, the message names their cluster ID and the command that recovers it.";
    RegionPending, "REGION_PENDING", Attention,
        "Replicas lag so far behind that they need a snapshot, and do not catch up.",
        "After 10 min.",
        "Check the disks and the network of the stores that hold them. If many replicas move at once, lower `pd-ctl store limit`.";
    RegionLeftover, "REGION_LEFTOVER", Attention,
        "A Region keeps a surplus peer, a learner, or an unfinished membership change.",
        "After 10 min.",
        "`pd-ctl why region ID` says what the planner waits for. By hand: `pd-ctl operator add remove-peer REGION STORE`.";
    RegionCrowded, "REGION_CROWDED", Attention,
        "Several replicas of a Region are in one zone, although another zone has room. A zone is a value of the first of the `location-labels`.",
        "After 10 min.",
        "The scheduler moves them apart. If the number does not fall, `pd-ctl why region ID` says what it waits for. With `enable-location-replacement` off, replicas stay where they are.";
    StoreLowSpace, "STORE_LOW_SPACE", Attention,
        "The disk of a store is so full that the store gets no new replicas.",
        "From `low-space-ratio` on (80 % used by default), by the store's last report. A store with less than 8 GiB of own data and more than 8 GiB of free space is not reported.",
        "Add stores or disk space, or find what else fills the disk.";
    StoreSlow, "STORE_SLOW", Attention,
        "A store reports a slow disk or network, so PD keeps leaders off it.",
        "At a slow score of 100, or when its trend or its network scores stand out, and until it has been fast for `recovery-duration` (30 min by default).",
        "Check the disk and the network of the store. It gets leaders again by itself. `pd-ctl scheduler config evict-slow-store-scheduler` shows the settings.";
    GcHeldBack, "GC_HELD_BACK", Attention,
        "A service, such as a backup or changefeed, or a transaction needs old snapshots. Stores keep all versions since then, so their disks fill and reads get slower.",
        "When the oldest snapshot that is needed is older than 24 h, or when a record of garbage collection cannot be read.",
        "Let the service named catch up, or end it. If it no longer exists, run `pd-ctl service-gc-safepoint delete NAME`. If the check names a key of TiDB, write its right value with `etcdctl put`.";
    MemberUnreachable, "MEMBER_UNREACHABLE", Attention,
        "The leader receives no messages from a member. If one more is lost, the majority may be lost.",
        "After 1 s of silence.",
        "Start the member again, or replace it before the next one fails.";
    MemberLagging, "MEMBER_LAGGING", Attention,
        "A member answers, but its log is far behind the leader's, takes no entries, or has lost entries. Or the member does not apply its log, and leaves leadership to the others.",
        "From 1,000 missing entries on, after 10 s without progress, or when a committed entry has waited 1 s to be applied.",
        "Check its log and its disk (`etcd_disk_wal_fsync_duration_seconds`). It catches up by itself. Replace a member that has lost entries.";
    MemberVersions, "MEMBER_VERSIONS", Attention,
        "Members run different versions.",
        "At once. This is normal during an upgrade.",
        "Finish the upgrade.";
    MemberCertificate, "MEMBER_CERTIFICATE", Attention,
        "The certificate of a member expires within 14 days, or its files for TLS have changed and it cannot use them. It then goes on with the former ones.",
        "Within 3 s on that member, and within 10 s on the others.",
        "The message names the file and the reason. Replace the file: no restart is needed. See [security.md](security.md#renew-certificates).";
    PlainTextAllowed, "PLAIN_TEXT_ALLOWED", Attention,
        "A member with certificates also serves clients without TLS, because `security.allow-plain-text` is set.",
        "At once. This is normal while the group moves to TLS or back.",
        "Finish the move: remove the item from the configuration of the members named, and restart them one after another.";
    OpenAccess, "OPEN_ACCESS", Attention,
        "Whoever reaches a member may change everything, because its configuration gives no roles, and it listens on an address other than loopback.",
        "At once.",
        "Give roles to certificates in the section `security.roles` of each member. See [security.md](security.md#roles). In a closed test network, mute this check: `pd-ctl mute OPEN_ACCESS --for 7d`.";
    MembersEven, "MEMBERS_EVEN", Attention,
        "The group has an even number of members. It survives no more failures than with one member less. A learner may stay a learner until one more member joins.",
        "At once. This is normal while the group grows or a member is replaced.",
        "Let one more member join (`--join`), or remove one.";
    ClockAhead, "CLOCK_AHEAD", Attention,
        "The clock of a member is ahead of the median of all members. Its timestamps wait for the others.",
        "From 500 ms on.",
        "Correct the clock of the member named (NTP).";
    TimestampsAhead, "TIMESTAMPS_AHEAD", Attention,
        "Timestamps are ahead of the leader's clock, because a clock was ahead before. They still rise, but TiDB computes ages from them.",
        "From 10 s on.",
        "Check that the clock is right now (NTP). Timestamps cannot go back: the message says when the clock catches up.";
    SettingsIgnored, "SETTINGS_IGNORED", Attention,
        "The group's configuration has settings that this version does not apply.",
        "At once.",
        "Do not rely on these settings. The commands in the message reset them.";
    Learning, "LEARNING", Learning,
        "A new leader has not received reports from all stores yet. Checks that need them wait.",
        "After a leader change, for at most 90 s.",
        "Nothing. Problems that only a Region's leader can report, such as `REGION_NO_QUORUM`, may disappear meanwhile and come back.";
    OneMembersView, "ONE_MEMBERS_VIEW", Learning,
        "The member that answered does not lead and could not ask the leader. It knows nothing about Regions and stores.",
        "At once.",
        "Ask another member: `pd-ctl -u URL,URL status`.";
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

    /// `make generate` writes the table.
    #[test]
    fn generated_table_of_codes_is_current() {
        const HEAD: &str = "| code | severity | problem | reported | what to do |\n|---|---|---|---|---|\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/health.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, rest) = page.split_once(HEAD).unwrap();
        let (_, after) = rest.split_once("\n\n").unwrap();
        let row = |code: &Code| {
            let severity = code.severity().word();
            let (meaning, threshold, remedy) = (code.meaning(), code.threshold(), code.remedy());
            format!("| `{code}` | {severity} | {meaning} | {threshold} | {remedy} |\n")
        };
        let rows: String = Code::ALL.iter().map(row).collect();
        let made = format!("{before}{HEAD}{rows}\n{after}");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, &made).unwrap();
        }
        let written = std::fs::read_to_string(path).unwrap();
        let differs = made.lines().zip(written.lines()).find(|(made, written)| made != written);
        assert!(made == written, "docs/health.md has another table, `make generate` writes it: {differs:?}");
    }
}
