//! Converts a forecast of the planner for the API, and sums it up in one sentence.

use api::{ForecastCause, ForecastLoad, ForecastRegion, ForecastStore};
use input::number_text::{bytes, count, duration};
use pd_cluster::StoreTable;
use scheduler::{
    Cause, CauseWork, DurationBasis, Forecast, ForecastDuration, StoreForecast, StoreLoad, UnplacedRegion,
};

use super::why::load::level_text;

/// Converts the planner's forecast and adds a sentence.
pub fn to_api(forecast: &Forecast, stores: &StoreTable) -> api::Forecast {
    let basis = forecast.duration.map(|duration| match duration.basis {
        DurationBasis::Measured => "measured",
        DurationBasis::StoreLimits => "store-limits",
    });
    api::Forecast {
        summary: summary(forecast),
        complete: forecast.is_complete && forecast.knows_all_regions,
        moves: forecast.moves,
        bytes: forecast.moved_bytes,
        leader_transfers: forecast.leader_transfers,
        takes_ms: forecast.duration.map(|duration| duration.ms),
        basis: basis.map(str::to_owned),
        stores: forecast.stores.iter().map(|it| store(it, stores)).collect(),
        unplaced: forecast.unplaced,
        named: forecast.named.iter().map(region).collect(),
        causes: forecast.causes.iter().map(cause).collect(),
    }
}

fn cause((cause, work): (&Cause, &CauseWork)) -> ForecastCause {
    let CauseWork { operators, moves, moved_bytes, removed, leader_transfers } = *work;
    ForecastCause {
        cause: cause.to_string(),
        operators,
        moves,
        bytes: moved_bytes,
        removed,
        leader_transfers,
    }
}

fn store(store: &StoreForecast, stores: &StoreTable) -> ForecastStore {
    let stats = stores
        .get(&store.store.0)
        .and_then(|record| record.stats.as_ref())
        .filter(|stats| stats.capacity > 0);
    let disk_percent = |load: StoreLoad| {
        let stats = stats?;
        // Further replicas are assumed to compress like those that the store has.
        let density =
            if store.before.bytes == 0 { 1.0 } else { stats.used_size as f64 / store.before.bytes as f64 };
        let used = stats.capacity.saturating_sub(stats.available) as f64
            + (load.bytes as f64 - store.before.bytes as f64) * density;
        Some((100.0 * used / stats.capacity as f64) as u64)
    };
    let load = |it: StoreLoad| ForecastLoad {
        replicas: it.replicas,
        leaders: it.leaders,
        bytes: it.bytes,
        disk_percent: disk_percent(it),
    };
    ForecastStore { store: store.store.0, before: load(store.before), after: load(store.after) }
}

fn region(unplaced: &UnplacedRegion) -> ForecastRegion {
    let why = unplaced.why.as_ref().map_or_else(|| "no reason is known".to_owned(), ToString::to_string);
    ForecastRegion { region: unplaced.region.0, why }
}

fn summary(forecast: &Forecast) -> String {
    let is_are = |number| if number == 1 { "is" } else { "are" };
    let removed =
        format!("{} {} permanently removed", count(forecast.removed, "replica"), is_are(forecast.removed));
    let copied = format!(
        "{} with {} {} copied to other stores",
        count(forecast.moves, "replica"),
        bytes(forecast.moved_bytes),
        is_are(forecast.moves)
    );
    let mut text = match (forecast.moves, forecast.removed) {
        (0, 0) => "no replica moves".to_owned(),
        (0, _) => removed,
        (_, 0) => copied,
        (_, _) => format!("{removed}, and {copied}"),
    };
    // The loss of data and service comes first.
    if forecast.without_majority > 0 {
        let regions = count(forecast.without_majority, "region");
        text = format!("{regions} will lose quorum and become unavailable; {text}");
    }
    if !forecast.knows_all_regions {
        text = format!(
            "this preview is incomplete, so do not rely on it until all regions have reported; for the known ones, {text}"
        );
    }
    if let Some(ForecastDuration { ms, basis }) = forecast.duration {
        let basis = match basis {
            DurationBasis::Measured => "as fast as stores were filled or emptied in the last 10 min",
            DurationBasis::StoreLimits => "within the store limits",
        };
        text += &format!(" in about {}, {basis}", duration(ms));
    }
    if let Some(level) = forecast.joined_load.as_ref().filter(|level| level.percent > 0) {
        let when = match forecast.load_ms {
            None => "once they have moved,".to_owned(),
            Some(..60_000) => "within a minute".to_owned(),
            Some(ms) => format!("after about {}", duration(ms)),
        };
        text += &format!(
            "; busy regions move first, so {when} each new store has at least {}",
            level_text(level, "its")
        );
    }
    if forecast.recently_scattered > 0 {
        let regions = count(forecast.recently_scattered, "recently scattered region");
        text += &format!("; balancing waits up to 3 min before it moves {regions}");
    }
    if !forecast.is_complete {
        return text + "; the planning took too long, so this is only the first part";
    }
    if let Some((label, regions)) = &forecast.fragile {
        text +=
            &format!("; afterwards, {} would lose quorum if one {label} failed", count(*regions, "region"));
    }
    match (forecast.unplaced.saturating_sub(forecast.without_majority), forecast.without_majority) {
        (0, _) => text,
        (unplaced, 0) => format!("{text}; {} cannot satisfy the placement rules", count(unplaced, "region")),
        (others, _) => {
            format!("{text}; {} cannot satisfy the placement rules", count(others, "other region"))
        }
    }
}

#[cfg(test)]
mod tests {
    use scheduler::{LoadLevel, Refusal, RegionId, StoreId, WorkKind};

    use super::*;

    fn to_api(forecast: &Forecast) -> api::Forecast {
        super::to_api(forecast, &StoreTable::default())
    }

    fn forecast() -> Forecast {
        Forecast {
            is_complete: true,
            knows_all_regions: true,
            stores: Vec::new(),
            moves: 0,
            moved_bytes: 0,
            removed: 0,
            leader_transfers: 0,
            causes: std::collections::BTreeMap::new(),
            duration: None,
            joined_load: None,
            load_ms: None,
            unplaced: 0,
            without_majority: 0,
            fragile: None,
            named: Vec::new(),
            recently_scattered: 0,
        }
    }

    #[test]
    fn the_sentence_has_moves_time_and_what_finds_no_place() {
        assert_eq!(to_api(&forecast()).summary, "no replica moves");
        let duration = Some(ForecastDuration { ms: 90_000, basis: DurationBasis::StoreLimits });
        let moving = Forecast { moves: 45, moved_bytes: 450 << 20, duration, ..forecast() };
        let moved =
            "45 replicas with 450 MiB are copied to other stores in about 1 m 30 s, within the store limits";
        assert_eq!(to_api(&moving).summary, moved);
        let held = to_api(&Forecast { recently_scattered: 2, ..moving.clone() }).summary;
        assert_eq!(
            held,
            format!("{moved}; balancing waits up to 3 min before it moves 2 recently scattered regions")
        );
        let idlest = LoadLevel { store: StoreId(4), kind: WorkKind::Reads, percent: 96, is_limited: false };
        let busy =
            to_api(&Forecast { joined_load: Some(idlest), load_ms: Some(80_000), ..moving.clone() }).summary;
        let share = "after about 1 m 20 s each new store has at least 96 % of its share of the reads";
        assert_eq!(busy, format!("{moved}; busy regions move first, so {share}"));
        let stuck = to_api(&Forecast { unplaced: 1, ..moving.clone() }).summary;
        assert_eq!(stuck, format!("{moved}; 1 region cannot satisfy the placement rules"));
        let ended = to_api(&Forecast { is_complete: false, unplaced: 9, ..moving }).summary;
        assert!(ended.ends_with("only the first part"), "{ended}");
    }

    #[test]
    fn removed_replicas_and_lost_majorities_are_counted() {
        let fewer = Forecast { removed: 10, ..forecast() };
        assert_eq!(to_api(&fewer).summary, "10 replicas are permanently removed");
        let both = Forecast { moves: 1, moved_bytes: 10 << 20, removed: 1, ..forecast() };
        let expected =
            "1 replica is permanently removed, and 1 replica with 10 MiB is copied to other stores";
        assert_eq!(to_api(&both).summary, expected);
        let lost = Forecast { unplaced: 5, without_majority: 5, ..forecast() };
        let expected = "5 regions will lose quorum and become unavailable; no replica moves";
        assert_eq!(to_api(&lost).summary, expected);
        let more = Forecast { unplaced: 7, ..lost };
        let others = "; 2 other regions cannot satisfy the placement rules";
        assert_eq!(to_api(&more).summary, format!("{expected}{others}"));
    }

    #[test]
    fn the_numbers_are_the_planner_s() {
        let before = StoreLoad { replicas: 5, leaders: 2, bytes: 9 };
        let stores = vec![StoreForecast { store: StoreId(4), before, after: StoreLoad::default() }];
        let why = Some(Refusal::Halted);
        let named = vec![UnplacedRegion { region: RegionId(7), why }];
        let reported = to_api(&Forecast { stores, named, ..forecast() });
        assert_eq!(
            reported.stores[0].before,
            ForecastLoad { replicas: 5, leaders: 2, bytes: 9, disk_percent: None }
        );
        assert_eq!(reported.named[0].why, "scheduling is halted");
    }
}
