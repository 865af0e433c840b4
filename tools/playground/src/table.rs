//! The table below the events: PD, the stores, the state of the Regions, and commands and keys to try.

use std::time::Duration;

use input::number_text::grouped;
use proto::metapb::StoreState;

use super::cluster_view::View;

const BAR: usize = 10;

#[derive(Debug, Clone, Default)]
pub struct Numbers {
    /// Name of each member, and whether it runs.
    pub members: Vec<(String, bool)>,
    pub replicas: usize,
    pub timestamps_per_s: u64,
    /// 99th percentile of the latency with one request in flight.
    pub timestamp_p99: Duration,
    pub ids_per_s: u64,
    pub load_per_s: u64,
    /// Operations that failed and were retried, so far.
    pub errors: u64,
    /// The last error of the load, and the last error of the probes. Shown while the load or the timestamps
    /// stand still.
    pub trouble: [String; 2],
    /// Wrong values, timestamps and IDs so far.
    pub broken: u64,
    /// URL of the PD leader.
    pub page: String,
}

pub fn table(view: &View, numbers: &Numbers) -> Vec<String> {
    let mut lines = vec![String::new(), pd_line(view, numbers)];
    let most = view.stores.values().map(|store| store.regions).max().unwrap_or(0);
    for (id, store) in &view.stores {
        let state = match store.state {
            StoreState::Up if !store.has_sent_heartbeat => "starting",
            StoreState::Up if store.is_disconnected => "disconnected",
            StoreState::Up => "Up",
            StoreState::Offline => "draining",
            StoreState::Tombstone => "removed",
        };
        lines.push(format!(
            "store {id:<5} {state:<12} {:>4} regions {:>4} leaders  [{}]  {}",
            store.regions,
            store.leaders,
            bar(store.regions, most),
            store.address,
        ));
    }
    lines.push(cluster_state(view, numbers));
    let page = &numbers.page;
    lines.push(format!("Open    {page}/dashboard/      API docs {page}/pd/api/v2/docs"));
    lines.push(format!(
        "Try     target/debug/pd-ctl -u {page} top        the same with: status | why store zone=z1"
    ));
    let keys = "k: kill the PD leader | z: kill or restart zone z1 | d: drain a store | a: add one | q: stop";
    lines.push(format!("Press   {keys}"));
    lines
}

/// The state in one line, for use without a terminal.
pub fn status_line(view: &View, numbers: &Numbers) -> String {
    format!("{}   {}", pd_line(view, numbers), cluster_state(view, numbers))
}

fn pd_line(view: &View, numbers: &Numbers) -> String {
    let mut line = "PD  ".to_string();
    for (name, runs) in &numbers.members {
        let role = match (runs, *name == view.leader) {
            (false, _) => "down",
            (true, true) => match view.term {
                Some(term) => &format!("LEADER term {term}"),
                None => "LEADER",
            },
            (true, false) => "follower",
        };
        line += &format!(" {name} {role} ");
    }
    format!(
        "{line}  timestamps {}/s p99 {:.1} ms  ids {}/s",
        grouped(numbers.timestamps_per_s),
        numbers.timestamp_p99.as_secs_f64() * 1e3,
        grouped(numbers.ids_per_s)
    )
}

fn cluster_state(view: &View, numbers: &Numbers) -> String {
    let whole = view.regions > 0 && view.complete == view.regions;
    let word = if numbers.broken > 0 {
        "BROKEN"
    } else if view.stale.is_some() {
        "?"
    } else if whole {
        "OK"
    } else {
        "MENDING"
    };
    let replicas = if whole {
        format!("{} regions, all {} replicas", grouped(view.regions as u64), numbers.replicas)
    } else {
        format!("{} of {} regions have all {} replicas", view.complete, view.regions, numbers.replicas)
    };
    let operators = view.operators.map_or_else(String::new, |count| format!("operators {count}   "));
    let load =
        format!("{operators}load {}/s  errors {}", grouped(numbers.load_per_s), grouped(numbers.errors));
    let mut line = match &view.stale {
        Some(why) => format!("{word:<8}{replicas} when last seen   {load}   ({why})"),
        None => format!("{word:<8}{replicas}   {load}"),
    };
    for (rate, trouble) in [numbers.load_per_s, numbers.timestamps_per_s].into_iter().zip(&numbers.trouble) {
        if rate == 0 && !trouble.is_empty() {
            // TiKV's client prints all fields of an error, of which only the message helps.
            let message = trouble.split_once("message: \"").and_then(|(_, rest)| rest.split_once('"'));
            line += &format!("   ({})", message.map_or(trouble.as_str(), |(message, _)| message));
        }
    }
    line
}

fn bar(part: usize, whole: usize) -> String {
    let full = if whole == 0 { 0 } else { (part * BAR).div_ceil(whole) };
    "#".repeat(full) + &".".repeat(BAR - full)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_view::StoreView;

    #[test]
    fn the_table_reads_like_this() {
        let mut view = View {
            leader: "pd-2".to_string(),
            term: Some(3),
            operators: Some(2),
            regions: 42,
            complete: 40,
            ..View::default()
        };
        let store = StoreView {
            address: "127.0.0.1:20160".to_string(),
            has_sent_heartbeat: true,
            regions: 31,
            leaders: 11,
            ..StoreView::default()
        };
        view.stores.insert(1, store.clone());
        view.stores.insert(4, StoreView { state: StoreState::Offline, regions: 62, ..store });
        let numbers = Numbers {
            members: vec![
                ("pd-1".to_string(), false),
                ("pd-2".to_string(), true),
                ("pd-3".to_string(), true),
            ],
            replicas: 3,
            timestamps_per_s: 21_240,
            timestamp_p99: Duration::from_micros(400),
            ids_per_s: 420,
            load_per_s: 4_130,
            page: "http://127.0.0.1:2379".to_string(),
            ..Numbers::default()
        };
        let lines = table(&view, &numbers);
        assert_eq!(
            lines[1],
            "PD   pd-1 down  pd-2 LEADER term 3  pd-3 follower   timestamps 21,240/s p99 0.4 ms  ids 420/s"
        );
        assert_eq!(
            lines[2],
            "store 1     Up             31 regions   11 leaders  [#####.....]  127.0.0.1:20160"
        );
        assert_eq!(
            lines[3],
            "store 4     draining       62 regions   11 leaders  [##########]  127.0.0.1:20160"
        );
        assert_eq!(
            lines[4],
            "MENDING 40 of 42 regions have all 3 replicas   operators 2   load 4,130/s  errors 0"
        );
        view.complete = 42;
        view.operators = None;
        assert_eq!(table(&view, &numbers)[4], "OK      42 regions, all 3 replicas   load 4,130/s  errors 0");
        view.stores.entry(1).or_default().is_disconnected = true;
        assert!(table(&view, &numbers)[2].starts_with("store 1     disconnected   31 regions"));
    }
}
