//! Generated clusters and workloads. Each history is played with and without the balancing of load, and that
//! balancing must do no harm, waste nothing, come to rest, and help.

mod draw;
mod play;

use std::ops::Range;

use super::run::EVEN;
use draw::History;
use play::{Moves, Played, play};

/// No harm: the unserved reads and the mean peak may grow by this factor. Half a percent of the reads more,
/// or a peak that counts as even, goes unnoticed in any case.
const HARM_FACTOR: f64 = 1.05;
const UNSERVED_PERCENT: f64 = 0.5;
/// No waste: a copy must relieve the busy stores by 1 % of a share for ten minutes, and a transfer for two.
/// Each store has five copies or 25 transfers free, because nobody knows how long a load will last.
const COPY_MINUTES: f64 = 0.1;
const TRANSFER_MINUTES: f64 = 0.02;
const FREE_MINUTES_PER_STORE: f64 = 0.5;
/// Rest: the moves for each store in the last five minutes.
const LATE_COPIES_PER_STORE: f64 = 1.0;
const LATE_TRANSFERS_PER_STORE: f64 = 4.0;
/// Help: the load of the busiest store, beyond one lump that cannot be divided.
const CURED_PEAK: f64 = 1.2;

/// The properties that the run with balancing lacks.
fn violations(with: &Played, without: &Played, is_idle: bool) -> Vec<&'static str> {
    let stores = with.stores as f64;
    let kinds = || with.evenness.iter().zip(&without.evenness);
    let more = |of: fn(&Played) -> Moves| {
        let (with, without) = (of(with), of(without));
        (with.copies as f64 - without.copies as f64, with.transfers as f64 - without.transfers as f64)
    };

    let is_harmless = with.unserved_percent <= without.unserved_percent * HARM_FACTOR + UNSERVED_PERCENT
        && (is_idle
            || kinds().all(|(with, without)| with.mean_peak <= EVEN.max(without.mean_peak * HARM_FACTOR)));

    let (copies, transfers) = more(|it| it.moves);
    let relief: f64 = kinds().map(|(with, without)| without.excess_minutes - with.excess_minutes).sum();
    let gained = if is_idle { 0.0 } else { relief.max(0.0) };
    let is_frugal =
        copies * COPY_MINUTES + transfers * TRANSFER_MINUTES <= gained + stores * FREE_MINUTES_PER_STORE;

    let (copies, transfers) = more(|it| it.late);
    let rests = copies <= stores * LATE_COPIES_PER_STORE && transfers <= stores * LATE_TRANSFERS_PER_STORE;

    let helps = is_idle || with.evenness.iter().all(|it| it.cured_peak <= CURED_PEAK + it.lump);

    let properties = [(is_harmless, "harm"), (is_frugal, "waste"), (rests, "no rest"), (helps, "no help")];
    properties.into_iter().filter(|(holds, _)| !holds).map(|(_, name)| name).collect()
}

fn check(draw: fn(u64) -> History, seeds: Range<u64>) {
    let failure = |seed| {
        let history = draw(seed);
        let (about, is_idle) = (history.about.join(", "), history.is_idle);
        let (with, without) = (play(history, true), play(draw(seed), false));
        let violations = violations(&with, &without, is_idle).join(", ");
        (!violations.is_empty()).then(|| {
            format!("seed {seed}: {violations} ({about})\n  with {with:.2?}\n  without {without:.2?}\n")
        })
    };
    let failures: Vec<String> = seeds.clone().filter_map(failure).collect();
    assert!(failures.is_empty(), "{} of seeds {seeds:?} fail:\n{}", failures.len(), failures.concat());
}

#[test]
fn balancing_pays_in_the_first_dozen() {
    check(History::draw, 0..12);
}

#[test]
fn balancing_pays_in_the_second_dozen() {
    check(History::draw, 12..24);
}

#[test]
fn balancing_pays_in_the_third_dozen() {
    check(History::draw, 24..36);
}

#[test]
fn balancing_pays_if_all_clients_wait_for_a_throttled_store() {
    check(History::throttled, 0..6);
}

/// In this history, only the return of replicas that have just left can relieve a saturated store.
#[test]
fn balancing_pays_if_a_copy_must_be_undone() {
    check(History::draw, 890..891);
}

/// `SEEDS=500..600` names other seeds.
#[test]
#[ignore = "takes many minutes"]
#[expect(clippy::disallowed_methods, reason = "the test is not part of the planner")]
fn balancing_pays_in_a_thousand_histories() {
    let seeds = std::env::var("SEEDS").unwrap_or_else(|_| "0..1000".to_owned());
    let (start, end) = seeds.split_once("..").expect("SEEDS is a range, such as 500..600");
    check(History::draw, start.parse().unwrap()..end.parse().unwrap());
}
