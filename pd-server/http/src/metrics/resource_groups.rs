//! Metrics of the consumption and the limits of resource groups. The names are those of tikv/pd.

use pd_cluster::metrics::{Families, Family};
use pd_records::resource_control::{DEFAULT_GROUP, GroupId, GroupView, RequestUnits, Work};
use proto::resource_manager::Consumption;
use tokio::task::yield_now;

/// Groups that are written before other work of low priority, such as TLS handshakes, has its turn.
const GROUPS_PER_TURN: usize = 256;

/// A number of the consumption, with name and help text of its counter.
type Cost = (&'static str, &'static str, fn(&Consumption) -> f64);

const COSTS: [Cost; 6] = [
    ("resource_manager_resource_unit_read_request_unit_sum", "Request units spent to read.", |c| c.r_r_u),
    ("resource_manager_resource_unit_write_request_unit_sum", "Request units spent to write.", |c| c.w_r_u),
    ("resource_manager_resource_read_byte_sum", "Bytes read.", |c| c.read_bytes),
    ("resource_manager_resource_write_byte_sum", "Bytes written.", |c| c.write_bytes),
    ("resource_manager_resource_kv_cpu_time_ms_sum", "CPU time of stores, in ms.", |c| {
        c.total_cpu_time_ms - c.sql_layer_cpu_time_ms
    }),
    ("resource_manager_resource_sql_cpu_time_ms_sum", "CPU time of TiDB, in ms.", |c| {
        c.sql_layer_cpu_time_ms
    }),
];

/// A group, with the value of its label `keyspace_id`. That is empty for clients without a keyspace.
struct Labelled<'a> {
    name: &'a str,
    keyspace: String,
    view: &'a GroupView,
}

/// Writes the settings of these groups, and the consumption of the active ones. The default group of clients
/// without a keyspace always has both, because a sum without any sample is empty instead of 0.
pub async fn write(out: &mut Families, groups: &[(GroupId, GroupView)]) {
    for groups in groups.chunks(GROUPS_PER_TURN) {
        let is_active = |(id, view): &&(GroupId, GroupView)| view.is_active || id.name == DEFAULT_GROUP;
        write_consumption(out, &Vec::from_iter(groups.iter().filter(is_active).map(Labelled::of)));
        write_settings(out, &Vec::from_iter(groups.iter().map(Labelled::of)));
        yield_now().await;
    }
}

/// Kinds of work on which a group has spent nothing are left out, except for transactions.
fn write_consumption(out: &mut Families, groups: &[Labelled<'_>]) {
    for (name, help, cost) in COSTS {
        let mut family = out.counters(name, help);
        for group in groups {
            for work in Work::ALL {
                let spent = cost(group.view.consumed.of(work)).max(0.0);
                if spent > 0.0 || work == Work::Transactions {
                    group.put(&mut family, work.word(), spent);
                }
            }
        }
    }
    write_peaks(out, groups, "read", |peak| peak.read);
    write_peaks(out, groups, "write", |peak| peak.write);
    let help = "Requests to stores, by reading and writing.";
    let mut family = out.counters("resource_manager_resource_request_count", help);
    for group in groups {
        let total = group.view.consumed.in_this_term();
        for (kind, count) in [("read", total.kv_read_rpc_count), ("write", total.kv_write_rpc_count)] {
            group.put(&mut family, kind, count);
        }
    }
}

fn write_settings(out: &mut Families, groups: &[Labelled<'_>]) {
    let help = "Settings of resource groups.";
    let mut family = out.gauges("resource_manager_server_group_config", help);
    for group in groups {
        let bucket = group.view.settings.r_u_settings.as_ref().and_then(|settings| settings.r_u.as_ref());
        let limits = bucket.and_then(|bucket| bucket.settings).unwrap_or_default();
        for (kind, value) in [
            ("ru_per_sec", limits.fill_rate as f64),
            ("ru_capacity", limits.burst_limit as f64),
            ("priority", f64::from(group.view.settings.priority)),
        ] {
            group.put(&mut family, kind, value);
        }
    }
}

fn write_peaks(out: &mut Families, groups: &[Labelled<'_>], kind: &str, units: fn(RequestUnits) -> f64) {
    let name = format!("resource_manager_resource_unit_{kind}_request_unit_max_per_sec");
    let help = format!("Most {kind} request units that clients reported in one of the last 20 seconds.");
    let mut family = out.gauges(&name, &help);
    for group in groups {
        family
            .put(&[("resource_group", group.name), ("keyspace_id", &group.keyspace)], units(group.view.peak));
    }
}

impl<'a> Labelled<'a> {
    fn of((id, view): &'a (GroupId, GroupView)) -> Self {
        Self { name: &id.name, keyspace: id.keyspace().map_or(String::new(), |id| id.to_string()), view }
    }

    fn put(&self, family: &mut Family<'_>, kind: &str, value: f64) {
        let Self { name, keyspace, .. } = self;
        // TiDB Dashboard uses the older label `name`.
        family.put(
            &[("name", name), ("resource_group", name), ("type", kind), ("keyspace_id", keyspace)],
            value,
        );
    }
}
