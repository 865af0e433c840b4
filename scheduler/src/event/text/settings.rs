//! Settings of schedulers and the slowness of stores as text. The fields of a value are separated by colons. A plus sign is
//! before each key range of a job.

use super::BadEvent;
use super::words::{hex, number, unhex, utf8};
use crate::config::{HotBalance, KeyRange, RangeJob, Spread};
use crate::model::{LoadKind, LoadMeasure, SlowTrend, StoreId};
use crate::operator::TargetRole;

const SPREADS: [(&str, Spread); 6] = [
    ("all", Spread::All),
    ("leaders", Spread::Leaders),
    ("replicas", Spread::Replicas { on_tiflash: false }),
    ("tiflash-replicas", Spread::Replicas { on_tiflash: true }),
    ("learners", Spread::Learners { on_tiflash: false }),
    ("tiflash-learners", Spread::Learners { on_tiflash: true }),
];

pub(super) fn slow_trend_text(trend: &SlowTrend) -> String {
    format!("{}:{}:{}", trend.latency, u8::from(trend.latency_rises), u8::from(trend.throughput_falls))
}

pub(super) fn slow_trend(text: &str) -> Result<SlowTrend, BadEvent> {
    let fields: Vec<&str> = text.split(':').collect();
    let [latency, rises, falls] = fields[..] else {
        return Err(BadEvent::new("a trend is latency:latency-rises:throughput-falls"));
    };
    Ok(SlowTrend {
        latency: number(latency)?,
        latency_rises: number(rises)? != 0,
        throughput_falls: number(falls)? != 0,
    })
}

pub(super) fn network_score(text: &str) -> Result<(StoreId, u64), BadEvent> {
    let (store, score) =
        text.split_once(':').ok_or_else(|| BadEvent::new("a network score is store:score"))?;
    Ok((StoreId(number(store)?), number(score)?))
}

pub(super) fn role(text: &str) -> Result<TargetRole, BadEvent> {
    TargetRole::of_name(text).ok_or_else(|| BadEvent::new(format!("`{text}` is no role of a replica")))
}

pub(super) fn hot_balance_text(hot: &HotBalance) -> String {
    let left_out = match hot.left_out {
        None => "",
        Some(LoadKind::Read) => "read",
        Some(LoadKind::Write) => "write",
    };
    let names = |measures: &[LoadMeasure]| {
        measures.iter().map(|measure| measure.name()).collect::<Vec<_>>().join("/")
    };
    format!(
        "{}:{}:{}:{}:{}:{left_out}:{}:{}:{}",
        hot.source_tolerance_per_mille,
        hot.target_tolerance_per_mille,
        hot.reports_after_change,
        hot.regions_max,
        u8::from(hot.includes_tiflash),
        names(&hot.read_priorities),
        names(&hot.write_peer_priorities),
        names(&hot.write_leader_priorities)
    )
}

/// No text means the defaults.
pub(super) fn hot_balance(text: &str) -> Result<HotBalance, BadEvent> {
    if text.is_empty() {
        return Ok(HotBalance::default());
    }
    let fields: Vec<&str> = text.split(':').collect();
    let [source, target, reports, regions, tiflash, left_out, read, write_peer, write_leader] = fields[..]
    else {
        return Err(BadEvent::new("the balance of hot Regions has nine fields"));
    };
    let measure = |name: &str| {
        LoadMeasure::of_name(name).ok_or_else(|| BadEvent::new(format!("`{name}` is no measure of load")))
    };
    let measures = |names: &str| -> Result<Vec<LoadMeasure>, BadEvent> {
        names.split('/').filter(|name| !name.is_empty()).map(measure).collect()
    };
    Ok(HotBalance {
        source_tolerance_per_mille: number(source)?,
        target_tolerance_per_mille: number(target)?,
        reports_after_change: number(reports)?,
        regions_max: usize::try_from(number(regions)?)
            .map_err(|_| BadEvent::new(format!("`{regions}` is too large")))?,
        includes_tiflash: number(tiflash)? != 0,
        left_out: match left_out {
            "" => None,
            "read" => Some(LoadKind::Read),
            "write" => Some(LoadKind::Write),
            other => return Err(BadEvent::new(format!("`{other}` is no kind of load"))),
        },
        read_priorities: measures(read)?,
        write_peer_priorities: measures(write_peer)?,
        write_leader_priorities: measures(write_leader)?,
    })
}

pub(super) fn key_range_text(range: &KeyRange) -> String {
    format!("{}/{}", hex(&range.start_key), hex(&range.end_key))
}

pub(super) fn key_range(text: &str) -> Result<KeyRange, BadEvent> {
    let (start, end) = text.split_once('/').ok_or_else(|| BadEvent::new("a range is start-key/end-key"))?;
    Ok(KeyRange { start_key: unhex(start)?, end_key: unhex(end)? })
}

pub(super) fn named_range_text(name: &str, range: &KeyRange) -> String {
    format!("{}:{}:{}", hex(name.as_bytes()), hex(&range.start_key), hex(&range.end_key))
}

pub(super) fn named_range(text: &str) -> Result<(String, KeyRange), BadEvent> {
    let fields: Vec<&str> = text.split(':').collect();
    let [name, start, end] = fields[..] else {
        return Err(BadEvent::new("a range is name:start-key:end-key"));
    };
    Ok((utf8(name)?, KeyRange { start_key: unhex(start)?, end_key: unhex(end)? }))
}

pub(super) fn range_job_text(job: &RangeJob) -> String {
    let range = |range: &KeyRange| format!("+{}", key_range_text(range));
    let spread = SPREADS.iter().find(|(_, spread)| *spread == job.spread).map_or("", |(name, _)| *name);
    let ranges: String = job.ranges.iter().map(range).collect();
    format!("{}:{spread}:{}:{ranges}", job.id, job.timeout_ms)
}

pub(super) fn range_job(text: &str) -> Result<RangeJob, BadEvent> {
    let fields: Vec<&str> = text.split(':').collect();
    let [id, spread, timeout, ranges] = fields[..] else {
        return Err(BadEvent::new("a job is id:spread:timeout:+start-key/end-key"));
    };
    let found = SPREADS.iter().find(|(name, _)| *name == spread);
    let (_, spread) = found.ok_or_else(|| BadEvent::new(format!("`{spread}` is nothing to spread")))?;
    Ok(RangeJob {
        id: number(id)?,
        ranges: ranges.split('+').skip(1).map(key_range).collect::<Result<_, _>>()?,
        spread: *spread,
        timeout_ms: number(timeout)?,
    })
}
