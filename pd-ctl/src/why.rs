//! The response of `GET /pd/api/v2/why/..`, and its text for a terminal.

use api::{Reason, Why, WhyLimit, WhyLoad, WhyOperator, WhyRegion, WhyStore};
use serde::de::DeserializeOwned;

use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;
use crate::units;

/// Returns the reasons, both as JSON and parsed. With `not`, they say why that store gets no replica of the
/// Region.
pub async fn ask(session: &Session, kind: &str, id: u64, not: Option<u64>) -> Result<(String, Why), Failure> {
    let store = not.map(|store| format!("?store={store}")).unwrap_or_default();
    read(session, format!("/pd/api/v2/why/{kind}/{id}{store}")).await
}

/// Reads a response of the API v2. Returns it both as JSON and parsed.
pub async fn read<T: DeserializeOwned>(session: &Session, path: String) -> Result<(String, T), Failure> {
    read_response(session, &ApiRequest::get(path)).await
}

/// Like [`read`], for a list that takes PD up to 20 s, because it reads every Region.
pub async fn read_list<T: DeserializeOwned>(session: &Session, path: String) -> Result<(String, T), Failure> {
    read_response(
        session,
        &ApiRequest { timeout: Some(std::time::Duration::from_secs(25)), ..ApiRequest::get(path) },
    )
    .await
}

/// Like [`read`], for any request.
pub async fn read_response<T: DeserializeOwned>(
    session: &Session,
    request: &ApiRequest,
) -> Result<(String, T), Failure> {
    let response = request.send(session).await?;
    match serde_json::from_str(&response.text) {
        Ok(read) => Ok((response.text, read)),
        Err(error) => Err(Failure::local(format!("cannot parse the response: {error}\n"))),
    }
}

pub fn lines(why: &Why, now_ms: u64) -> Vec<String> {
    // The summary usually names the subject already.
    let subject = why.subject.to_string();
    let mut lines = vec![match why.summary.to_lowercase().starts_with(&subject) {
        true => why.summary.clone(),
        false => format!("{subject}: {}", why.summary),
    }];
    lines.extend(why.region.iter().flat_map(|region| of_region(region, now_ms)));
    lines.extend(why.store.iter().flat_map(|store| of_store(store, now_ms)));
    lines.extend(why.operator.iter().flat_map(of_operator));
    if !why.lines.is_empty() {
        lines.push("because".to_owned());
        lines.extend(why.lines.iter().map(|reason| format!("  {}", reason.text)));
    }
    if !why.kept.is_empty() {
        lines.push("earlier reasons".to_owned());
        lines.extend(why.kept.iter().map(|reason| earlier(reason, now_ms)));
    }
    if !why.events.is_empty() {
        lines.push("events".to_owned());
        lines.extend(
            why.events.iter().map(|event| format!("  {}  {}", units::moment(event.at_ms), event.text)),
        );
    }
    lines.extend(api::Step::of_response(&why.steps, &why.next).iter().map(ToString::to_string));
    lines.iter().map(|line| units::plain(line)).collect()
}

/// An earlier reason. Its age comes first, because the text describes that time.
fn earlier(reason: &Reason, now_ms: u64) -> String {
    let mut facts = Vec::new();
    facts.extend(reason.at_ms.map(|at| format!("{} ago", units::duration(now_ms.saturating_sub(at)))));
    facts.extend(
        reason.times.filter(|times| *times > 1).map(|times| format!("{} times", units::grouped(times))),
    );
    let facts = if facts.is_empty() { String::new() } else { format!("{}: ", facts.join(", ")) };
    format!("  {facts}{}", reason.text)
}

fn of_region(region: &WhyRegion, now_ms: u64) -> Vec<String> {
    let end = if region.end_hex.is_empty() { "the end" } else { &region.end_hex };
    let start = if region.start_hex.is_empty() { "the start" } else { &region.start_hex };
    let leader = region
        .leader
        .map_or_else(|| "no leader known".to_owned(), |store| format!("leader on store {store}"));
    let mut lines = vec![
        format!("  from {start} to {end}"),
        format!(
            "  {}, {} keys, epoch {}/{}, {leader}, last heartbeat {} ago",
            units::bytes(region.bytes),
            units::grouped(region.keys),
            region.conf_ver,
            region.version,
            units::duration(now_ms.saturating_sub(region.heard_ms))
        ),
    ];
    lines.extend((!region.keys_text.is_empty()).then(|| format!("  covers {}", region.keys_text)));
    lines.extend(region.load.and_then(of_load));
    lines.extend(region.peers.iter().map(|peer| {
        let down = peer.down_s.map(|s| format!(" for {}", units::duration(s * 1000))).unwrap_or_default();
        let fit = if peer.fit.is_empty() { String::new() } else { format!("; {}", peer.fit) };
        format!("  peer {} on store {}: {}, {}{down}{fit}", peer.id, peer.store, peer.role, peer.state)
    }));
    if region.open > 0 {
        lines.push(format!("  {} of its {} replicas are missing", region.open, region.wanted));
    }
    lines
}

fn of_store(store: &WhyStore, now_ms: u64) -> Vec<String> {
    let target = store
        .target_bytes
        .map(|bytes| format!(" of a target of {}", units::bytes(bytes)))
        .unwrap_or_default();
    let heard = store.last_heartbeat_ms.map_or_else(
        || "no heartbeat to this leader".to_owned(),
        |at| format!("last heartbeat {} ago", units::duration(now_ms.saturating_sub(at))),
    );
    let mut lines = vec![format!(
        "  {}, {}, {}, {}, {}{target}, {heard}",
        store.node_state,
        store.liveness,
        units::count(store.leaders, "leader"),
        units::count(store.regions, "region"),
        units::bytes(store.bytes),
    )];
    lines.extend(store.load.and_then(of_load));
    lines.extend(store.limits.iter().map(of_limit));
    lines
}

fn of_load(load: WhyLoad) -> Option<String> {
    let (written, read) = (units::bytes(load.written_bytes), units::bytes(load.read_bytes));
    (load != WhyLoad::default()).then(|| {
        format!("  load: writes {written}/s, reads {read}/s, {} queries/s", units::grouped(load.queries))
    })
}

fn of_limit(limit: &WhyLimit) -> String {
    // Cost of a large replica. A small one costs less.
    const LARGE: u64 = 1_000;
    let room = |units| match (units / LARGE, units % LARGE * 10 / LARGE) {
        (1, 0) => ", room for 1 large replica".to_owned(),
        (whole, 0) => format!(", room for {} large replicas", units::grouped(whole)),
        (whole, tenth) => format!(", room for {}.{tenth} large replicas", units::grouped(whole)),
    };
    let left = limit.available.map(room).unwrap_or_default();
    let refused = match limit.refused_1h {
        0 => String::new(),
        times => format!(", refused {} times in 1 h", units::grouped(times)),
    };
    let rate = match limit.rate.as_str() {
        "unlimited" => "unlimited".to_owned(),
        rate => format!("{rate} a minute"),
    };
    format!("  {}: {rate}{left}{refused}", limit.kind)
}

fn of_operator(operator: &WhyOperator) -> Vec<String> {
    let mut lines = vec![format!("  operator: {} ({})", operator.cause, operator.kind)];
    for (at, step) in (0..).zip(&operator.steps) {
        let mark = match operator.step.cmp(&at) {
            std::cmp::Ordering::Greater => "done",
            std::cmp::Ordering::Equal => "now",
            std::cmp::Ordering::Less => "then",
        };
        lines.push(format!("    {mark:4} {step}"));
    }
    lines.extend(operator.waits_for.iter().map(|what| format!("    waits for {what}")));
    lines
}

#[cfg(test)]
mod tests {
    use api::{Reason, Subject, Why, WhyLimit, WhyOperator, WhyPeer, WhyRegion, WhyStore};

    use super::lines;

    fn why(subject: Subject, summary: &str) -> Why {
        Why {
            as_of_ms: 15_000,
            subject,
            summary: summary.into(),
            healthy: false,
            may_take: None,
            lines: Vec::new(),
            kept: Vec::new(),
            events: Vec::new(),
            steps: Vec::new(),
            next: Vec::new(),
            region: None,
            store: None,
            operator: None,
        }
    }

    #[test]
    fn a_store_comes_with_its_limits() {
        let limit = |kind: &str, rate: &str, available, refused_1h| WhyLimit {
            kind: kind.into(),
            rate: rate.into(),
            available,
            refused_1h,
        };
        let store = WhyStore {
            node_state: "Serving".into(),
            liveness: "Connected".into(),
            leaders: 3,
            regions: 1,
            bytes: 1_024,
            last_heartbeat_ms: Some(14_000),
            limits: vec![
                limit("add-peer", "15", Some(2_500), 1_200),
                limit("remove-peer", "unlimited", None, 0),
            ],
            ..WhyStore::default()
        };
        let why = Why { store: Some(store), ..why(Subject::Store(4), "store 4 takes nothing") };
        let expected = [
            "store 4 takes nothing",
            "  Serving, Connected, 3 leaders, 1 region, 1 KiB, last heartbeat 1 s ago",
            "  add-peer: 15 a minute, room for 2.5 large replicas, refused 1,200 times in 1 h",
            "  remove-peer: unlimited",
        ];
        assert_eq!(lines(&why, 15_000), expected);
    }

    #[test]
    fn reasons_come_with_their_numbers() {
        let reason = |text: &str| Reason { text: text.into(), ..Reason::default() };
        let peer = WhyPeer {
            id: 8,
            store: 1,
            role: "Voter".into(),
            state: "down".into(),
            down_s: Some(70),
            fit: "fills a place".into(),
            ..WhyPeer::default()
        };
        let region = WhyRegion {
            end_hex: "74".into(),
            conf_ver: 5,
            version: 2,
            leader: Some(1),
            bytes: 2_048,
            peers: vec![peer],
            heard_ms: 14_000,
            wanted: 3,
            open: 2,
            ..WhyRegion::default()
        };
        let operator = WhyOperator {
            cause: "repair".into(),
            kind: "replica".into(),
            steps: vec!["a".into(), "b".into()],
            step: 1,
            ..WhyOperator::default()
        };
        let why = Why {
            lines: vec![reason("store 2 is full")],
            kept: vec![Reason { at_ms: Some(5_000), times: Some(3), ..reason("store 3: limit used up") }],
            steps: vec![api::Step::why_store(2)],
            region: Some(region),
            operator: Some(operator),
            ..why(Subject::Region(7), "one replica is missing")
        };
        assert_eq!(
            lines(&why, 15_000),
            [
                "region 7: one replica is missing",
                "  from the start to 74",
                "  2 KiB, 0 keys, epoch 5/2, leader on store 1, last heartbeat 1 s ago",
                "  peer 8 on store 1: Voter, down for 1 m 10 s; fills a place",
                "  2 of its 3 replicas are missing",
                "  operator: repair (replica)",
                "    done a",
                "    now  b",
                "because",
                "  store 2 is full",
                "earlier reasons",
                "  10 s ago, 3 times: store 3: limit used up",
                "next: pd-ctl why store 2  # explain the state and what PD does",
            ]
        );
    }
}
