// The responses of the v2 API as the page reads them, made from the server's types: `make generate`.
// `null` is "not known", which is never the same as 0.

/** The account of balancing under the present leader. Repairs, merges and requested operators do not count. */
export interface BalanceAccount {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** The last hour, and then the last day if this leader has led for more than an hour. */
  periods: BalancePeriod[];
  /** Which store is furthest from its target size now, in plain words. Null if no store has a target. */
  sizes: string | null;
}

/** The copies and transfers for one cause. */
export interface BalanceCost {
  /** Their estimated size in bytes. */
  bytes: number;
  /** `load`, `sizes`, `leaders` or `tables`. */
  cause: string;
  /** Number of copied replicas. */
  replicas: number;
  /** Number of leader transfers, including those that a move needs. */
  transfers: number;
}

/** The load of the busiest store with and without the changes for load. */
export interface BalanceEffect {
  /** The highest load of any store now, in percent of its share. */
  percent: number;
  /** The same if the moved Regions had their present load in their former places. */
  percent_without: number;
  /** The comparison in plain words. */
  text: string;
}

/** What balancing has done in the last hour or day. */
export interface BalancePeriod {
  /** One row for each cause. */
  causes: BalanceCost[];
  load: BalanceEffect | null;
  /** The length of the period in ms. */
  period_ms: number;
  /** The start of the period, or when this leader took over if that is later, in ms since 1970. */
  since_ms: number;
  /** The period in plain words, such as `in the last hour`. */
  title: string;
}

/** One problem. It covers all cases with the same code and the same cause. */
export interface Check {
  /** True if the problem affects every Region. */
  all_regions?: boolean;
  /** Size of the affected Regions in bytes, as their leaders estimate it, but at least 1 MiB each. Null if the size does not matter. */
  bytes: number | null;
  cause: CheckCause | null;
  code: Code;
  /** Number of affected Regions, stores or members, depending on the code. */
  count: number;
  /** The cause in at most 80 characters, such as `Zone z2 is down`. Checks with the same headline have one cause, and are shown as one entry. Empty if an older version reports the check. */
  headline: string;
  /** The selector of the zone, rack or host in which they have failed together. */
  location?: string | null;
  /** Number of affected objects that `subjects` leaves out. */
  more: number;
  /** End of the mute, in ms since 1970. */
  muted_until_ms: number | null;
  /** Suggested next steps: commands, or actions in words. */
  next: string[];
  /** Age of the oldest case, in ms. */
  oldest_ms: number | null;
  /** What PD will do about it without help, and when. */
  outlook?: string | null;
  severity: Severity;
  /** Set if the problem began at some time between `since_ms` and this one, because PD's leader changed meanwhile. */
  since_latest_ms?: number | null;
  /** Start of the problem, in ms since 1970. Null if this member does not know it. */
  since_ms: number | null;
  /** The same steps, each with its purpose or condition. Missing if an older version responds. */
  steps: Step[];
  /** The stores that have or cause the problem. */
  stores?: number[];
  /** Some of the affected objects, at most 50. */
  subjects: Subject[];
  /** The problem in one sentence. */
  summary: string;
  /** The tables of the Regions in `subjects`, at most five. */
  tables?: string[];
}

/** The most likely cause of a problem. */
export interface CheckCause {
  /** The problem that causes this one. */
  code: Code;
  subject?: Subject | null;
}

/** The kind of problem that a check found. */
export type Code = "SECOND_GROUP" | "REGION_NO_QUORUM" | "REGION_LAST_REPLICA" | "NO_LEADER" | "LEADER_CUT_OFF" | "HANDED_BACK" | "SWITCH_BLOCKED" | "TWO_ETCDS" | "NO_TIMESTAMPS" | "KEYS_UNROUTABLE" | "REGION_SILENT" | "DR_WRITES_BLOCKED" | "REGION_SHORT" | "STORE_DOWN" | "STORE_DISCONNECTED" | "STORE_UNREACHABLE" | "STORE_DAMAGED" | "STORE_FULL" | "STORE_FLAPPING" | "HOLD_EXPIRING" | "PEER_DOWN" | "PLANNER_STUCK" | "SWITCH_UNFINISHED" | "TIKV_PD_INSTALLED" | "SHADOW_OUTDATED" | "MEMBER_DISK_FULL" | "QUOTA_EXCEEDED" | "MEMBER_WRONG_URL" | "DRAIN_BLOCKED" | "REPLACEMENT_BLOCKED" | "STORE_REJECTED" | "REPAIR_BLOCKED" | "RULE_UNSATISFIABLE" | "GC_STALLED" | "SCHEDULING_HALTED" | "SCHEDULE_DENIED" | "LEADERS_EVICTED" | "DR_OUT_OF_SYNC" | "NOT_BOOTSTRAPPED" | "STORE_MAINTENANCE" | "REGION_PENDING" | "REGION_LEFTOVER" | "REGION_CROWDED" | "ZONES_IGNORED" | "NO_REDUNDANCY" | "CLUSTER_VERSION_AHEAD" | "LABELS_MISSING" | "STORE_FILLING" | "STORE_LOW_SPACE" | "STORE_SLOW" | "STORE_SATURATED" | "GC_UNCONFIRMED" | "GC_HELD_BACK" | "RESOLVED_TS_STALLED" | "BACKUP_FAILING" | "MEMBER_UNREACHABLE" | "MEMBER_LOW_SPACE" | "MEMBER_LAGGING" | "TIMESTAMPS_PAUSED" | "LEADER_TRANSFER_FAILING" | "QUOTA_LOW" | "DNS_FAILING" | "MEMBER_VERSIONS" | "MEMBER_CONFIG" | "ENCRYPTION_PARTIAL" | "MEMBER_CERTIFICATE" | "PLAIN_TEXT_ALLOWED" | "OPEN_ACCESS" | "MEMBERS_EVEN" | "CLOCK_AHEAD" | "TIMESTAMPS_AHEAD" | "CLIENTS_REJECTED" | "CALLS_UNSERVED" | "STORE_UNTESTED" | "SETTINGS_IGNORED" | "LEARNING" | "ONE_MEMBERS_VIEW" | "UNKNOWN";

/** Something that happened in the cluster. */
export interface Event {
  /** When the leader recorded it, in ms since 1970. */
  at_ms: number;
  code?: Code | null;
  /** The headline of that check when it began. */
  headline?: string | null;
  kind: EventKind;
  /** True if a check has ended only for some of the stores, members or rules with which it began. */
  partial?: boolean;
  severity?: Severity | null;
  /** When the problem, the time without a leader, the pause or the minute of the operators started, in ms since 1970. */
  since_ms?: number | null;
  /** The stores that it is about. */
  stores?: number[];
  /** The event in one sentence. */
  text: string;
}

export type EventKind = "began" | "ended" | "leader" | "pause" | "member" | "store" | "config" | "dr" | "operators" | "other";

export interface EventList {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** The oldest comes first. */
  events: Event[];
  /** The member that has read its copy of the events. */
  from: string;
  /** True if older events were left out because of the limit. */
  more: boolean;
}

export interface Figure {
  /** The name for people. */
  label: string;
  /** A stable name for programs. */
  name: string;
  /** Additional information, such as the worst case. */
  note: string | null;
  /** Values of the last hour, oldest first, with null for unknown ones. Between two samples, a stream sends null instead of the list, and the previous list stays valid. */
  series: (number | null)[] | null;
  /** Time between two values of `series`, in milliseconds. */
  step_ms: number;
  /** `/s`, `bytes`, `bytes/s`, or empty for a count. */
  unit: string;
  /** The current value. */
  value: number | null;
}

/** The health status as one member sees it. */
export interface Health {
  /** Time of the health status, in ms since 1970. */
  as_of_ms: number;
  /** Whether a store has ever bootstrapped the cluster. Null if unknown. */
  bootstrapped: boolean | null;
  /** True if the leader created it. Other members know nothing about Regions and stores, and report only their own view. */
  by_leader: boolean;
  /** The problems, including muted ones, the worst first. */
  checks: Check[];
  /** The cluster ID in decimal. Null before the first leader has chosen it. */
  cluster_id: string | null;
  heard: ReportProgress | null;
  holds?: Hold[];
  /** The leader's name. Null if there is no leader. */
  leader: string | null;
  /** The member that created it. */
  member: string;
  /** All active mutes, including those that hide no check now. */
  muted: Mute[];
  /** Since when no leader is ready to serve, in ms since 1970. Null while there is one. */
  no_leader_since_ms: number | null;
  shadow: ShadowState | null;
  /** What all Regions would keep their quorum through, such as `the loss of any one zone`. Null unless all replicas work. */
  survives?: string | null;
  term: number;
  /** The worst severity of all checks that are not muted. */
  verdict: Severity;
  work?: Work[];
}

/** The traffic of the cells. */
export interface Heat {
  /** Bytes read per second. */
  read: HeatLane;
  /** Bytes written per second. */
  write: HeatLane;
}

/** The traffic of each cell on a logarithmic scale. */
export interface HeatLane {
  /** The largest value. */
  max: number;
  /** The smallest value above 0. */
  min: number;
  /** Unit of `min` and `max`. */
  unit: string;
  /** One byte per cell, in base64. 0 means no traffic, 1 to 254 are logarithmic between `min` and `max`, and 255 is unknown. */
  v: string;
}

/** A grid with a row for each range of keys and a column for each span of time. */
export interface HeatMap {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** The load per Region in each cell, row after row: that of one of the hottest Regions, or else the mean of a range. */
  cells: HeatLane;
  columns: number;
  /** The ten Regions with the highest load, the hottest first. */
  hottest: HotRegion[];
  /** The index in which each row lies entirely, or null. */
  indexes: (string | null)[];
  /** The same borders, decoded for people. */
  key_texts: string[];
  /** Borders of the rows in upper-case hex, one more than there are rows. An empty last border is the end of the key space. */
  keys: string[];
  /** `write`, `read` or `queries`. */
  measure: string;
  /** Start of the first column, in ms since 1970. */
  start_ms: number;
  /** Duration of a column, in ms. */
  step_ms: number;
  /** The table in which each row starts, or null. */
  tables: (string | null)[];
}

/** Stores that are reserved for a stop. They lose their leaders and get no replicas, and their replicas are not replaced. */
export interface Hold {
  /** Who requested it, as given in the request. */
  by: string;
  /** Those that had failed before they were put on hold. Their absence does not count as maintenance. */
  failed: number[];
  /** The selector of the request. Stores that have matched it only later are not on hold. */
  selector: string;
  /** In ms since 1970. */
  since_ms: number;
  stores: number[];
  /** In ms since 1970. */
  until_ms: number;
  /** The user who ran the command, if `by` names somebody else. */
  user: string | null;
}

/** A Region at the time of its highest load. */
export interface HotRegion {
  /** In ms since 1970. */
  at_ms: number;
  /** Its keys, decoded for people. */
  keys_text: string;
  /** Its load, in the unit of the cells. */
  rate: number;
  region: number;
  /** Its first key in upper-case hex. */
  start_hex: string;
  /** The store of its leader. */
  store: number;
  /** Its table, such as `shop.orders`, or `shop.orders or later tables` if it is known to hold others too. */
  table: string | null;
}

/** The key space, divided into cells. */
export interface KeyMap {
  /** Time of the map, in ms since 1970. */
  as_of_ms: number;
  /** Size in bytes of the Regions that start in each cell. */
  bytes: number[];
  /** Regions that were reported to this leader, in permille. */
  heard_permille: number;
  heat: Heat;
  /** The same borders, decoded for people. */
  key_texts: string[];
  /** Borders of the cells in upper-case hex, one more than there are cells. An empty last border is the end of the key space. */
  keys: string[];
  /** The store that leads all Regions of the cell, or 0 if several stores do. */
  leader: number[];
  /** Regions of the cell that its most frequent leader store leads, in permille. */
  leader_permille: number[];
  /** Number of running operators, by cell number. */
  ops: Record<string, number>;
  /** Number of Regions that start in each cell. */
  regions: number[];
  /** The placement rules of each cell, as an index into `rules`. */
  rule: number[];
  /** Names of placement rules, such as `pd/default`. A cell with several rules has one text for all of them, such as `pd/default, tiflash/*`. */
  rules: string[];
  /** Problems, by cell number. */
  trouble: Record<string, Trouble>;
}

/** A leader change that this member observed. */
export interface LeaderChange {
  /** When this member learned of the new leader, in ms since 1970. */
  at_ms: number;
  /** The previous leader. */
  from: string | null;
  /** Time without a known leader, in milliseconds. */
  gap_ms: number | null;
  /** The term of the new leader. */
  term: number;
  /** The new leader. */
  to: string;
}

/** A store limit. */
export interface LimitRow {
  /** `add-peer` or `remove-peer`. */
  kind: string;
  /** Most replicas per minute. Null means no limit. */
  rate: number | null;
  /** How often operators waited for this limit in the last hour, or since this leader took over if that is later. */
  refused_1h: number | null;
}

/** Whether a store sends heartbeats. */
export type Liveness = "Connected" | "Disconnected" | "Down" | "Unknown";

/** All members, and information about the leader. */
export interface MemberList {
  /** Time of the data, in ms since 1970. */
  as_of_ms: number;
  /** Leader changes that this member observed, newest first. */
  changes: LeaderChange[];
  /** The member that reports this. Each member has its own view. */
  from: string;
  /** The leader's name. Null if there is none. */
  leader: string | null;
  /** When the leader became leader, in ms since 1970. The leader reports it, or this member observed it. Null if unknown. */
  leads_since_ms: number | null;
  /** Since when this member knows no leader that is ready to serve, in ms since 1970. Null while it knows one. */
  no_leader_since_ms: number | null;
  /** Sorted by ID. */
  rows: MemberRow[];
  /** The safe points that delay garbage collection. */
  safe_points: SafePoint[];
  term: number;
  /** The setting `tidb-dashboard-url`. Null if it is empty. */
  tidb_dashboard_url: string | null;
  /** The TiDB servers that have registered without a keyspace, at most 500, sorted by address. */
  tidb_servers: TidbServer[];
  timestamps: TimestampState | null;
}

export type MemberRole = "leader" | "follower" | "learner" | "unknown";

/** One member, as it reports itself. If it does not respond, its last known data. */
export interface MemberRow {
  /** Index of the last log entry that it applied. */
  applied: number | null;
  /** URLs for clients. */
  client_urls: string[];
  /** Its clock when it responded, in ms since 1970. */
  clock_ms: number | null;
  /** How far its clock is ahead of this member's clock, in milliseconds. Its accuracy depends on the round-trip time. */
  clock_offset_ms: number | null;
  /** Size of its data directory in bytes, measured about once per minute. Null before the first measurement. */
  data_bytes: number | null;
  /** Free space on the disk of its data directory, in bytes. Null if its version does not report it. */
  free_bytes: number | null;
  /** Mean duration of a log sync in the last 30 s, in milliseconds. Null if there was none. */
  fsync_mean_ms: number | null;
  /** 99th percentile of the duration of a log sync in the last 30 s, in milliseconds. Null if there was none. */
  fsync_p99_ms: number | null;
  /** Whether the member responds and has the state of the group. Null if unknown. */
  healthy: boolean | null;
  /** The ID in decimal. */
  id: string;
  /** Number of log entries by which it is behind the most advanced member. */
  lag: number | null;
  /** When it last responded, in ms since 1970. */
  last_heard_ms: number | null;
  name: string;
  role: MemberRole;
  term: number | null;
  /** The version of its program. */
  version: string;
}

/** An active mute. */
export interface Mute {
  /** Who muted it, as given in the request. */
  by: string;
  /** The code of the muted checks. */
  code: Code;
  /** Start of the mute, in ms since 1970. */
  since_ms: number;
  subject: Subject | null;
  /** End of the mute, in ms since 1970. */
  until_ms: number;
}

/** The administrative state in more detail. */
export type NodeState = "Preparing" | "Serving" | "Removing" | "Removed";

/** The effect that the balance expects of an operator: the scores of the two stores before and after it. Both include all other running operators. */
export interface OperatorGain {
  /** The store that has too much. */
  from: number;
  /** Its score after the operator. */
  from_after: number;
  /** Its score before the operator. */
  from_before: number;
  /** Whether the expected effect was reached. Null while the operator runs. */
  reached: boolean | null;
  /** The store that has too little. */
  to: number;
  /** Its score after the operator. */
  to_after: number;
  /** Its score before the operator. */
  to_before: number;
  /** The unit of the scores: `bytes` that a store holds, `leaders`, or `percent` of its share of the load. */
  unit: string;
}

/** Operators of one kind in the last hour, or since this leader took over if that is later. */
export interface OperatorRate {
  /** Operators that started. */
  begun: number;
  /** Operators that ended before their last step. */
  broken_off: number;
  /** Operators that finished. */
  finished: number;
  /** `admin`, `replica`, `region`, `leader`, `merge`, `hot-region`, `affinity`, `witness` or `split`. */
  kind: string;
}

export interface OperatorRow {
  /** Bytes that it copies between stores: the size of the Region for each new replica. */
  bytes: number;
  /** When it was created, in ms since 1970. */
  created_ms: number;
  /** Why it was created. */
  desc: string;
  /** When it ended, in ms since 1970. */
  finished_ms: number | null;
  gain: OperatorGain | null;
  /** A number that this leader assigned. */
  id: number;
  /** `admin`, `replica`, `region`, `leader`, `merge`, `hot-region`, `affinity`, `witness` or `split`. */
  kind: string;
  /** When its current step times out, in ms since 1970. */
  limit_ms: number | null;
  /** Why it ended. Null if it finished normally. */
  reason: string | null;
  /** The ID of its Region. */
  region: number;
  /** When its current step started, in ms since 1970. Null after the operator has ended. */
  started_ms: number | null;
  state: OperatorState;
  /** Index of the current step, from 0. After the last step, the number of steps. */
  step: number;
  /** Descriptions of its steps. */
  steps: string[];
  /** The stores in its steps. */
  stores: number[];
  /** Why its current step waits. */
  waiting_for: string | null;
}

/** The state of an operator. */
export type OperatorState = "running" | "waiting" | "finished" | "failed" | "cancelled" | "timeout" | "replaced";

/** One reason of the planner. */
export interface Reason {
  /** When it last applied, in ms since 1970. Null if it applies now. */
  at_ms: number | null;
  /** The kind of refusal, such as `LowSpace`. Null if it is not a refusal. */
  kind: string | null;
  /** The limit for that number. */
  limit: number | null;
  /** The number that was decisive. */
  number: number | null;
  severity: Severity | null;
  subject: Subject | null;
  /** The reason in plain words, with number and limit. */
  text: string;
  /** How often it applied in a row. */
  times: number | null;
}

/** How many reports this leader has received since it became leader. */
export interface ReportProgress {
  /** Regions that were reported, in permille. */
  regions_permille: number;
  /** Stores that sent a heartbeat. */
  stores: number;
  /** Stores that should send heartbeats. */
  stores_expected: number;
}

export interface RuleList {
  /** Time of the data, in ms since 1970. */
  as_of_ms: number;
  /** True while a new leader waits for reports. A rule without a problem is then not known to be met. */
  learning: boolean;
  /** The requested rules. Those that are not met come first. */
  rows: RuleRow[];
  /** Number of all rules. */
  total: number;
  /** Number of all rules that are not met. */
  unmet: number;
}

export interface RuleRow {
  /** The tables or keys that it covers, for people. */
  covers: string;
  /** The first key after its range in upper-case hex. Empty at the end of the key space. */
  end_hex: string;
  /** `group/id`. */
  name: string;
  /** Why it is not met. Null if it is. */
  problem: string | null;
  /** A Region that does not follow it. */
  region: number | null;
  /** What it requires, such as `3 voters with zone in (z1, z2), each in its own zone`. */
  requires: string;
  /** The first key in upper-case hex. */
  start_hex: string;
}

/** A safe point that delays garbage collection. */
export interface SafePoint {
  /** Age of the timestamp, in milliseconds. */
  age_ms: number;
  /** The service that set it. */
  service: string;
  /** The timestamp in decimal. */
  value: string;
}

/** Severity of a problem, the worst first. */
export type Severity = "at-risk" | "down" | "degraded" | "blocked" | "attention" | "learning" | "ok";

/** The source and the age of a shadow's data. */
export interface ShadowState {
  /** Why the last attempt to read failed. Null if it succeeded. */
  error: string | null;
  /** The URL in `--shadow`. */
  of: string;
  /** When the oldest part of the data was read, in ms since 1970. */
  read_ms: number;
}

/** The figures, with their values of the last hour. */
export interface Stats {
  /** Time of the data, in ms since 1970. */
  as_of_ms: number;
  /** In the order in which the page shows them. */
  figures: Figure[];
  /** The member that reported the data. */
  from: string;
}

/** A command to run, or an action in words. */
export interface Step {
  /** The command, or the action in words. */
  action: string;
  /** True if the step cannot be undone. */
  irreversible: boolean;
  /** What a person must confirm first, because PD cannot know it, such as `its data is lost for good`. */
  only_if: string | null;
  /** What a command is for. An action in words explains itself. */
  purpose: string | null;
}

/** The Regions with a replica on one store, and their state if that store were lost now. A replica counts as healthy if it votes, is not lost, and is not so far behind that it needs a snapshot. If the store is already silent, this is the state if it never comes back. */
export interface StoreLoss {
  /** Time of the data, in ms since 1970. */
  as_of_ms: number;
  /** Regions that the leader has received reports of, in permille. The other numbers cover only these. */
  heard_permille: number;
  /** Regions that would have no healthy replica. */
  lost: number;
  /** At most 20 of the Regions that would be lost, on one replica or without a majority. Lost ones come first. */
  named: number[];
  /** Regions that would have exactly one healthy replica. */
  on_one_replica: number;
  /** Regions with a replica on this store. */
  regions: number;
  /** The first of `stores`. */
  store: number;
  /** All selected stores. */
  stores: number[];
  /** The result in one sentence. */
  summary: string;
  /** Regions that would have no majority. They could neither be read nor written until other stores come back. */
  without_majority: number;
}

/** One store. Its fields change only with a heartbeat or a decision, so the row of an idle store stays the same. */
export interface StoreRow {
  /** The address for clients. */
  address: string;
  /** Free space on its disk, in bytes. */
  available_bytes: number | null;
  /** Size of its disk, in bytes. */
  capacity_bytes: number | null;
  /** Seconds until its disk is full, at the rate of the last hour and without the replicas that PD moved. Needs data of at least 5 min. Null if the disk does not fill up, or if the time is unknown. */
  full_in_s: number | null;
  id: number;
  labels: Record<string, string>;
  /** Time of its last heartbeat, in ms since 1970. */
  last_heartbeat_ms: number | null;
  /** The score for balancing leaders: the number of Regions that it leads. */
  leader_score: number | null;
  /** Number of Regions that it leads. */
  leaders: number | null;
  /** Number of its replicas that are learners. */
  learners: number | null;
  /** How many replicas per minute may move to and from the store. */
  limits: LimitRow[];
  /** Whether it sends heartbeats. */
  liveness: Liveness;
  load: WhyLoad | null;
  /** The administrative state in more detail. */
  node_state: NodeState;
  /** Number of its replicas that lag behind. */
  pending: number | null;
  /** Snapshots that it is receiving now. */
  receiving_snaps: number | null;
  /** The score for balancing Regions: the size of its Regions in bytes. */
  region_score: number | null;
  /** Number of its replicas, including leaders. */
  regions: number | null;
  /** Snapshots that it is sending now. */
  sending_snaps: number | null;
  /** 1 is fast, 100 is very slow. */
  slow_score: number | null;
  /** When its process started, in ms since 1970. */
  started_ms: number | null;
  /** The administrative state. */
  state: StoreState;
  /** The address of its status page. Empty if it has none. */
  status_address: string;
  /** Size of its data in bytes, as it reports it. */
  used_bytes: number | null;
  /** The version of its program. */
  version: string;
}

/** The administrative state of a store. */
export type StoreState = "Up" | "Offline" | "Tombstone";

/** The object that a check, a cause or a reason is about. */
export interface Subject {
  /** The ID of a Region. */
  region?: number;
  /** The ID of a store. */
  store?: number;
  /** A placement rule as `group/id`. */
  rule?: string;
  /** The name of a member. */
  member?: string;
  /** A key range as `start..end` in upper-case hex. An empty end is the end of the key space. */
  range?: string;
  /** Several stores, by a selector such as `zone=z1`. */
  stores?: string;
}

/** The largest and the busiest tables. */
export interface TableList {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** Number of further tables and partitions in which a Region starts. */
  omitted: number;
  /** The first 25 tables by size, by writes, by reads and by queries, the largest first. */
  rows: TableRow[];
}

/** The rows of a table, or one of its indexes. */
export interface TablePart {
  /** `rows`, `index by_date`, or `mixed` for the Regions that may hold several of these. */
  name: string;
  totals: TableTotals;
}

/** The keys of a table. Those of a partitioned table reach from its first to its last partition. */
export interface TableRange {
  /** The first key after the table in upper-case hex. */
  end_hex: string;
  /** The names of its indexes by their IDs, as far as they are known. */
  indexes: Record<string, string>;
  /** Such as `shop.orders`, or `table 118` if no TiDB knows the name. */
  name: string;
  /** The first key in upper-case hex. */
  start_hex: string;
}

/** A table with all its partitions. Without TiDB, each partition counts as a table. */
export interface TableRow {
  id: number;
  /** The ID of its keyspace, if TiDB uses one. */
  keyspace: number | null;
  /** Such as `shop.orders`, or `table 118` if no TiDB knows the name. */
  name: string;
  /** Number of its partitions. 0 if it is not known to have any. */
  partitions: number;
  /** True if its last Region is known to hold later tables too, which its totals then include. */
  shared: boolean;
  totals: TableTotals;
}

/** What one store has of a table. */
export interface TableStore {
  /** Size of its replicas in bytes. */
  bytes: number;
  id: number;
  leaders: number;
  /** The load of the Regions that it leads. */
  load: WhyLoad;
  replicas: number;
}

/** Sums over Regions. Each Region counts for the table in which it starts. */
export interface TableTotals {
  /** Estimated size of one copy in bytes. */
  bytes: number;
  /** Estimated number of keys. */
  keys: number;
  /** The load at the Regions' last heartbeats. */
  load: WhyLoad;
  regions: number;
}

/** A TiDB server, as it has registered itself. */
export interface TidbServer {
  /** The address for SQL clients. */
  address: string;
  /** False once its lease has expired. */
  running: boolean;
  /** When its process started, in ms since 1970. */
  started_ms: number;
  /** The version of its program. */
  version: string;
}

/** The state of timestamps. */
export interface TimestampState {
  /** Timestamps stay below a durable bound. How far it is ahead of the leader's clock or of the last timestamp, whichever is later, in milliseconds. */
  bound_ahead_ms: number | null;
  /** How far the last timestamp is ahead of the leader's clock, in milliseconds. Null if the last timestamp is old. */
  offset_ms: number | null;
  /** Timestamps per second. */
  per_s: number | null;
}

/** Problems of the Regions in a cell, by kind. One Region may count for several kinds. */
export interface Trouble {
  /** Regions with a replica that is down, or on a store that sends no heartbeats. */
  down: number;
  /** One of these Regions, for a `why` request. An unavailable one if there is any. Null if there are only ranges without a Region. */
  example: number | null;
  /** Key ranges without a Region. */
  holes: number;
  /** Regions with fewer voters than configured. */
  missing: number;
  /** Regions with a replica on a store that is being removed. */
  offline: number;
  /** Regions with a replica that is far behind. */
  pending: number;
  /** Regions with at least one of these problems. */
  regions: number;
  /** Regions without a majority of their voters. They can neither be read nor written. */
  unavailable: number;
  /** Regions with a learner, a surplus or misplaced voter, or an unfinished membership change. */
  unplaced: number;
}

/** The response to a `why` request. */
export interface Why {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** The newest events of the stores from the last 7 days, oldest first. */
  events: Event[];
  /** True if there is nothing to do. */
  healthy: boolean;
  /** Earlier refusals and finished operators, oldest first. */
  kept: Reason[];
  /** What is missing or refused now, in the order in which the planner finds it. */
  lines: Reason[];
  /** Whether the requested store may receive a replica of the Region now. Null if no store was requested. */
  may_take: boolean | null;
  /** Suggested next commands. */
  next: string[];
  operator: WhyOperator | null;
  region: WhyRegion | null;
  /** The same steps, each with its purpose or condition. Missing if an older version responds. */
  steps: Step[];
  store: WhyStore | null;
  /** The Region or store that was asked about. */
  subject: Subject;
  /** The explanation in one sentence. */
  summary: string;
}

/** A store limit. */
export interface WhyLimit {
  /** Units that are available now. A large replica costs 1,000. Null if there is no limit. */
  available: number | null;
  /** `add-peer` or `remove-peer`. */
  kind: string;
  /** The limit per minute, or `unlimited`. */
  rate: string;
  /** How often operators waited for this limit in the last hour, or since this leader took over if that is later. */
  refused_1h: number;
}

/** A load per second. */
export interface WhyLoad {
  queries: number;
  read_bytes: number;
  written_bytes: number;
}

/** A running operator. */
export interface WhyOperator {
  /** Why it was created, such as `replace-down-peer`. */
  cause: string;
  /** When it was created, in ms since 1970. */
  created_ms: number;
  kind: string;
  /** Index of the current step, from 0. */
  step: number;
  /** Descriptions of its steps, in order. */
  steps: string[];
  /** Why it waits. Null if it does not wait. */
  waits_for: string | null;
}

/** A replica of the Region. */
export interface WhyPeer {
  /** Seconds since the Region's leader last received a message from it. */
  down_s: number | null;
  /** The position in plain words, with the reason. */
  fit: string;
  id: number;
  /** Its position in the placement rule: `voter`, `to-replace`, `joining`, `catching-up`, `demoting`, `undecided`, `kept-apart` or `surplus`. */
  place: string;
  /** `Voter`, `Learner`, `IncomingVoter` or `DemotingVoter`. */
  role: string;
  /** `healthy`, `pending`, `down`, `disconnected` or `offline` (its store is being removed). */
  state: string;
  /** The ID of its store. */
  store: number;
}

/** The Region. */
export interface WhyRegion {
  /** False if it has lost the majority of its voters. It can then neither be read nor written. */
  available: boolean;
  /** Estimated size in bytes. */
  bytes: number;
  /** Rises with each change of peers. */
  conf_ver: number;
  /** The first key after the Region, in upper-case hex. Empty at the end of the key space. */
  end_hex: string;
  /** Time of its last heartbeat, in ms since 1970. */
  heard_ms: number;
  id: number;
  /** Estimated number of keys. */
  keys: number;
  /** Its keys, decoded for people. */
  keys_text: string;
  /** The store of its leader. Null if unknown. */
  leader: number | null;
  load: WhyLoad | null;
  /** Number of missing voters for which no learner has been added yet. */
  open: number;
  /** Its replicas. */
  peers: WhyPeer[];
  /** The first key, in upper-case hex. */
  start_hex: string;
  /** Rises with each split or merge. */
  version: number;
  /** Number of voters that the placement rule asks for. */
  wanted: number;
}

/** The store. */
export interface WhyStore {
  /** Size of its replicas in bytes. */
  bytes: number;
  id: number;
  /** Time of its last heartbeat, in ms since 1970, to this leader or else the last one on record. Null if there was none. */
  last_heartbeat_ms: number | null;
  /** Number of Regions that it leads. */
  leaders: number;
  /** Number of its replicas that are learners. */
  learners: number;
  /** How many replicas per minute may move to and from the store. */
  limits: WhyLimit[];
  /** `Connected`, `Disconnected` or `Down`, as in the health status. `Unknown` if a new leader has not received a heartbeat yet and has not waited for long, or if no heartbeat is expected any more. */
  liveness: string;
  load: WhyLoad | null;
  /** `Preparing`, `Serving`, `Removing` or `Removed`. */
  node_state: string;
  /** Number of its replicas that are pending. */
  pending: number;
  /** Number of its replicas. */
  regions: number;
  /** The size that balancing aims for, in bytes. Null if balancing excludes the store. */
  target_bytes: number | null;
}

/** The size, load, spread and placement rules of a table. */
export interface WhyTable {
  /** Time of the response, in ms since 1970. */
  as_of_ms: number;
  /** Its spread and its hottest Regions in plain words, and what its totals include. */
  lines: string[];
  /** Suggested next commands. */
  next: string[];
  /** Its rows and indexes, at most the 100 largest. */
  parts: TablePart[];
  /** At most 20 of the rules that apply to it. Their states count only the Regions of this table, and `unmet` only the listed rules. */
  rules: RuleList;
  /** The same steps, each with its purpose or condition. Missing if an older version responds. */
  steps: Step[];
  /** The stores that have replicas of it, the busiest first. */
  stores: TableStore[];
  /** Its size in one sentence. */
  summary: string;
  table: TableRow;
}

/** All drains, all joins or all repairs that are in progress. */
export interface Work {
  /** The part that is done since the work or this leader began, in permille. */
  done_permille: number;
  /** `drain`, `join` or `repair`. */
  kind: string;
  /** Time left at the recent speed, in ms. Null while the work is stuck, or nothing has moved lately. */
  left_ms: number | null;
  /** What keeps it from going faster. */
  limit: string | null;
  /** The stores that are being drained or filled. */
  stores: number[];
  /** The progress, the time left and the limit in one sentence. */
  summary: string;
}
