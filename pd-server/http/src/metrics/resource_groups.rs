//! Metrics of the consumption and the limits of resource groups. The names are those of tikv/pd.

use pd_cluster::metrics::{Families, Family};
use pd_records::resource_control::{GroupId, GroupView, RequestUnits, Work};
use proto::resource_manager::Consumption;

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

/// Writes the numbers of all groups. Kinds of work on which a group has spent nothing are left out, except
/// for transactions.
pub fn write(out: &mut Families, groups: &[(GroupId, GroupView)]) {
    for (name, help, cost) in COSTS {
        let mut family = out.counters(name, help);
        for (id, group) in groups {
            for work in Work::ALL {
                let spent = cost(group.consumed.of(work)).max(0.0);
                if spent > 0.0 || work == Work::Transactions {
                    put(&mut family, id, work.word(), spent);
                }
            }
        }
    }
    write_peaks(out, groups, "read", |peak| peak.read);
    write_peaks(out, groups, "write", |peak| peak.write);
    let help = "Requests to stores, by reading and writing.";
    let mut family = out.counters("resource_manager_resource_request_count", help);
    for (id, group) in groups {
        let total = group.consumed.in_this_term();
        for (kind, count) in [("read", total.kv_read_rpc_count), ("write", total.kv_write_rpc_count)] {
            put(&mut family, id, kind, count);
        }
    }
    let help = "Settings of resource groups.";
    let mut family = out.gauges("resource_manager_server_group_config", help);
    for (id, group) in groups {
        let bucket = group.settings.r_u_settings.as_ref().and_then(|settings| settings.r_u.as_ref());
        let limits = bucket.and_then(|bucket| bucket.settings).unwrap_or_default();
        for (kind, value) in [
            ("ru_per_sec", limits.fill_rate as f64),
            ("ru_capacity", limits.burst_limit as f64),
            ("priority", f64::from(group.settings.priority)),
        ] {
            put(&mut family, id, kind, value);
        }
    }
}

fn write_peaks(
    out: &mut Families,
    groups: &[(GroupId, GroupView)],
    kind: &str,
    units: fn(RequestUnits) -> f64,
) {
    let name = format!("resource_manager_resource_unit_{kind}_request_unit_max_per_sec");
    let help = format!("Most {kind} request units that clients reported in one of the last 20 seconds.");
    let mut family = out.gauges(&name, &help);
    for (id, group) in groups {
        let keyspace = keyspace(id);
        family.put(&[("resource_group", id.name.as_str()), ("keyspace_id", &keyspace)], units(group.peak));
    }
}

/// Empty for groups of clients without a keyspace.
fn keyspace(id: &GroupId) -> String {
    id.keyspace().map_or(String::new(), |id| id.to_string())
}

fn put(family: &mut Family<'_>, id: &GroupId, kind: &str, value: f64) {
    let keyspace = keyspace(id);
    // TiDB Dashboard uses the older label `name`.
    let name = id.name.as_str();
    family
        .put(&[("name", name), ("resource_group", name), ("type", kind), ("keyspace_id", &keyspace)], value);
}
