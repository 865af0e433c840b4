//! Compares frames with the files in `frames/`. `make generate` writes these files again.

use api::{
    Check, CheckCause, Code, Health, Heat, HeatLane, KeyMap, Liveness, OperatorRow, OperatorState,
    ReportProgress, Severity, StoreRow, Subject, Trouble,
};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use serde_json::{Value, json};

use super::cluster_data::ClusterData;
use super::events::Event;
use super::screen::Screen;
use super::theme::Theme;
use super::{frame, lines, plain_frame};

/// The current time in all frames, in ms since 1970.
const NOW_MS: u64 = 1_700_000_100_000;

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (40, 15)];

fn cluster_data(events: &[(&str, Value)]) -> ClusterData {
    let mut cluster_data = ClusterData::default();
    for (topic, data) in events {
        cluster_data.take(&Event { topic: (*topic).to_owned(), data: data.to_string() }, NOW_MS - 1_000);
    }
    cluster_data
}

fn health(verdict: Severity, leader: Option<&str>, checks: &[Check]) -> Health {
    Health {
        verdict,
        leader: leader.map(str::to_owned),
        by_leader: leader == Some("pd-1"),
        as_of_ms: 1_700_000_099_000,
        member: "pd-1".into(),
        term: 3,
        cluster_id: Some("7711748897519287123".into()),
        bootstrapped: Some(true),
        heard: leader.map(|_| ReportProgress { regions_permille: 1_000, stores: 3, stores_expected: 3 }),
        checks: checks.to_vec(),
        ..Health::default()
    }
}

fn check(code: Code, since_s: u64, summary: &str) -> Check {
    Check {
        code,
        severity: code.severity(),
        count: 1,
        since_ms: Some(1_700_000_000_000 + since_s * 1_000),
        summary: summary.into(),
        ..Check::default()
    }
}

fn stores(count: u64, liveness_of_last: Liveness) -> (&'static str, Value) {
    let row = |id: u64| {
        let capacity = 1_u64 << 40;
        StoreRow {
            id,
            address: format!("10.0.0.{id}:20160"),
            liveness: if id == count { liveness_of_last } else { Liveness::Connected },
            available_bytes: Some(capacity - capacity / 100 * (id * 13 % 100)),
            capacity_bytes: Some(capacity),
            regions: Some(1_200 + id),
            leaders: Some(21),
            sending_snaps: Some(0),
            receiving_snaps: Some(1),
            ..StoreRow::default()
        }
    };
    let rows: Vec<StoreRow> = (1..=count).map(row).collect();
    ("stores", json!({"as_of_ms": 1_700_000_084_000_u64, "full": true, "rows": rows}))
}

fn operators() -> (&'static str, Value) {
    let operator = |id, region, desc: &str, state, created_ms, steps: &[&str]| OperatorRow {
        id,
        region,
        desc: desc.into(),
        state,
        created_ms,
        steps: steps.iter().map(|step| (*step).to_owned()).collect(),
        ..OperatorRow::default()
    };
    let steps = ["add learner on store 4", "promote", "remove peer on store 1"];
    let running = operator(1, 107, "balance-region", OperatorState::Running, 1_700_000_040_000, &steps);
    let steps = ["add learner on store 2"];
    let waiting = operator(2, 9, "replace-down-replica", OperatorState::Waiting, 1_700_000_095_000, &steps);
    let waiting = OperatorRow { waiting_for: Some("snapshot limit of store 2".into()), ..waiting };
    let finished = operator(3, 5, "old", OperatorState::Finished, 0, &[]);
    ("operators", json!({"full": true, "rows": [running, waiting, finished]}))
}

fn map() -> (&'static str, Value) {
    let map = KeyMap {
        keys: ["", "74", ""].map(str::to_owned).into(),
        regions: vec![30, 30],
        heat: Heat { write: HeatLane { v: "AP4=".into(), ..HeatLane::default() }, ..Heat::default() },
        trouble: [(1, Trouble { regions: 2, example: Some(9), ..Trouble::default() })].into(),
        ops: [(0, 1)].into(),
        ..KeyMap::default()
    };
    ("map", json!(map))
}

fn scenes() -> Vec<(&'static str, ClusterData)> {
    let reported = |health: Health| ("health", json!(health));
    let ok = || reported(health(Severity::Ok, Some("pd-1"), &[]));
    let last_replica = Check {
        count: 2,
        cause: Some(CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(3)) }),
        next: vec!["pd-ctl why region 9".into()],
        ..check(Code::RegionLastReplica, 40, "2 regions are on their last healthy replica")
    };
    let at_risk = [last_replica, check(Code::StoreDown, 40, "store 3 is down")];
    let learning = Check {
        next: vec!["pd-ctl store".into()],
        ..check(Code::Learning, 90, "a new leader learns: 83 % of the regions and 2 of 3 stores known")
    };
    let learning = Health {
        heard: Some(ReportProgress { regions_permille: 831, stores: 2, stores_expected: 3 }),
        ..health(Severity::Learning, Some("pd-1"), &[learning])
    };
    let no_leader = "no leader for 15 s, as pd-1 sees it: no timestamps and no scheduling; 2 of 3 voters must run and reach \
                     each other: look at pd-2 (http://10.0.0.2:2380), pd-3 (http://10.0.0.3:2380)";
    let no_leader = Check { next: vec!["pd-ctl health".into()], ..check(Code::NoLeader, 85, no_leader) };
    let no_leader =
        Health { no_leader_since_ms: no_leader.since_ms, ..health(Severity::Down, None, &[no_leader]) };
    let (connected, down) = (Liveness::Connected, Liveness::Down);
    let all = [
        ("ok", vec![ok(), stores(3, connected), map()]),
        (
            "at-risk",
            vec![
                reported(health(Severity::AtRisk, Some("pd-1"), &at_risk)),
                stores(3, down),
                operators(),
                map(),
            ],
        ),
        ("learning", vec![reported(learning), stores(3, Liveness::Unknown)]),
        (
            "no-leader",
            vec![
                reported(health(Severity::Ok, Some("pd-2"), &[])),
                stores(3, connected),
                reported(no_leader),
            ],
        ),
        ("300-stores", vec![ok(), stores(300, connected), operators(), map()]),
    ];
    all.into_iter().map(|(name, events)| (name, cluster_data(&events))).collect()
}

#[test]
fn generated_frames_are_current() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/top/frames");
    let theme = Theme { colour: true, unicode: true };
    let mut wrong = Vec::new();
    for (name, cluster_data) in scenes() {
        for (width, height) in SIZES {
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            terminal
                .draw(|frame| frame::draw(frame, &cluster_data, &Screen::default(), theme, NOW_MS))
                .unwrap();
            let drawn = lines(&terminal).join("\n") + "\n";
            let path = format!("{directory}/{name}-{width}x{height}.txt");
            if std::env::var_os("UPDATE").is_some() {
                std::fs::create_dir_all(directory).unwrap();
                std::fs::write(&path, &drawn).unwrap();
            }
            let expected = std::fs::read_to_string(&path).unwrap_or_default();
            if drawn != expected {
                wrong.push(format!("{path}:\n{drawn}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_frame_names_the_health_status_and_the_footer_stays() {
    for (name, cluster_data) in scenes() {
        for (width, height) in SIZES {
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            let theme = Theme { colour: false, unicode: false };
            terminal
                .draw(|frame| frame::draw(frame, &cluster_data, &Screen::default(), theme, NOW_MS))
                .unwrap();
            let lines = lines(&terminal);
            assert!(lines[0].contains(cluster_data.health.verdict.word()), "{name}: {}", lines[0]);
            assert!(lines[usize::from(height) - 1].starts_with("g o/s"), "{name}: {lines:?}");
            assert!(
                lines.iter().all(|line| line.is_ascii()),
                "{name}: ASCII only where the locale asks: {lines:?}"
            );
        }
    }
}

#[test]
fn a_long_response_is_read_to_its_end() {
    let (_, cluster_data) = scenes().remove(0);
    let theme = Theme { colour: false, unicode: true };
    let reason = "store 517 holds 7 replicas and gets no more: store 517 uses 26 per mille of its target of 7.0 MiB, heard 3 s ago";
    let mut screen = Screen::default();
    screen.show((1..=30).map(|line| format!("{line}. {reason}")).collect());
    let drawn = |screen: &Screen, width, height| {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| frame::draw(frame, &cluster_data, screen, theme, NOW_MS)).unwrap();
        lines(&terminal)
    };
    let first = drawn(&screen, 80, 24).join(" ");
    let words = first.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(&format!("1. {reason} 2. ")), "{words}");
    assert!(words.contains("j k: lines 1 to 20 of 60"), "{words}");
    screen.scroll = frame::scroll_max(screen.pane.as_deref().unwrap(), 80, 24);
    let last = drawn(&screen, 80, 24);
    assert!(last.iter().any(|line| line.ends_with("heard 3 s ago")), "{last:#?}");
    assert!(last.join(" ").contains("lines 41 to 60 of 60"), "{last:#?}");
    for (width, height) in [(1, 1), (3, 2), (10, 3), (11, 5)] {
        drawn(&screen, width, height);
    }
}

#[test]
fn a_shortened_line_ends_with_an_ellipsis() {
    let summary = "store 517 is above its low-space ratio: 91 % of its disk is used, the limit is 80 %";
    let check = check(Code::StoreLowSpace, 40, summary);
    let cluster_data =
        cluster_data(&[("health", json!(health(Severity::Attention, Some("pd-1"), &[check])))]);
    for (unicode, end) in [(true, "…"), (false, "...")] {
        let text = plain_frame(&cluster_data, Theme { colour: false, unicode }, NOW_MS, 60, 4).unwrap();
        let line = text.lines().nth(1).unwrap();
        assert!(line.contains("store 517 is above") && line.ends_with(end), "{line}");
        assert_eq!(line.chars().count(), 60, "{line}");
    }
}

#[test]
fn no_screen_is_too_small() {
    for (_, cluster_data) in scenes() {
        for (width, height) in [(1, 1), (3, 2), (10, 3), (500, 5)] {
            plain_frame(&cluster_data, Theme { colour: true, unicode: true }, NOW_MS, width, height).unwrap();
        }
    }
}

#[test]
fn old_data_is_shown_with_its_age() {
    let (_, cluster_data) = scenes().remove(0);
    let theme = Theme { colour: false, unicode: true };
    let text = plain_frame(&cluster_data, theme, NOW_MS + 60_000, 120, 24).unwrap();
    assert!(text.lines().next().unwrap().contains("no news, 1 m 1 s old"), "{text}");
}

#[test]
fn without_a_leader_rows_say_how_old_they_are() {
    let (_, cluster_data) = scenes().into_iter().find(|(name, _)| *name == "no-leader").unwrap();
    let theme = Theme { colour: false, unicode: true };
    let text = plain_frame(&cluster_data, theme, NOW_MS, 80, 24).unwrap();
    let old = "Old: as the last leader saw it, 16 s ago.";
    assert_eq!(text.lines().filter(|line| *line == old).count(), 1, "{text}");
    assert!(text.contains("nothing moved then") && !text.contains("nothing moves"), "{text}");
    // Without a leader, the reason names the members to check, so it must be shown to its end.
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("pd-3 (http://10.0.0.3:2380) (15 s) pd-ctl health"), "{text}");
}

#[test]
fn the_first_line_tells_the_state_before_the_cluster_s_id() {
    for (name, cluster_data) in scenes() {
        let text =
            plain_frame(&cluster_data, Theme { colour: false, unicode: true }, NOW_MS, 80, 24).unwrap();
        let first = text.lines().next().unwrap();
        assert!(first.contains("  live  ") && first.contains("leader"), "{name}: {first}");
    }
}
