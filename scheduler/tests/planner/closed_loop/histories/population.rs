//! Judges the balancing of load over many histories, by totals and worst cases, against `baseline.tsv`. Any
//! change of the planner alters the noise, so single histories get better or worse by chance.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::run::EVEN;
use super::draw::History;
use super::play::{Evenness, Played, play};
use super::play_and_check;

const SEEDS: Range<u64> = 0..500;
const BASELINE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/planner/closed_loop/histories/baseline.tsv");

/// No harm: the unserved reads and the mean peak may grow by this factor. Half a percent of the reads more,
/// or a peak that counts as even, goes unnoticed in any case.
const HARM_FACTOR: f64 = 1.05;
const UNSERVED_PERCENT: f64 = 0.5;
/// No waste: a copy must relieve the busy stores by 1 % of a share for ten minutes, and a transfer for two.
/// Each store has five copies or 25 transfers free, because nobody knows how long a load will last.
const COPY_MINUTES: f64 = 0.1;
const TRANSFER_MINUTES: f64 = 0.02;
const FREE_MINUTES_PER_STORE: f64 = 0.5;
/// Help: the load of the busiest store, beyond one lump that cannot be divided.
const CURED_PEAK: f64 = 1.2;

/// A history with and without the balancing of load.
struct Pair {
    with: Played,
    without: Played,
    is_idle: bool,
}

impl Pair {
    /// The reads and the writes in both runs. The peaks of an idle cluster do not matter.
    fn kinds(&self) -> impl Iterator<Item = (&Evenness, &Evenness)> {
        self.with.evenness.iter().zip(&self.without.evenness).filter(|_| !self.is_idle)
    }

    fn harms(&self) -> bool {
        self.with.unserved_percent > self.without.unserved_percent * HARM_FACTOR + UNSERVED_PERCENT
            || self.kinds().any(|(with, without)| with.mean_peak > EVEN.max(without.mean_peak * HARM_FACTOR))
    }

    fn wastes(&self) -> bool {
        let cost = |it: &Played| it.moves.copies * COPY_MINUTES + it.moves.transfers * TRANSFER_MINUTES;
        let relief: f64 =
            self.kinds().map(|(with, without)| without.excess_minutes - with.excess_minutes).sum();
        cost(&self.with) - cost(&self.without) > relief.max(0.0) + self.with.stores * FREE_MINUTES_PER_STORE
    }

    /// By how many percent a peak is above the share, in the worse kind of load.
    fn excess(&self, peak: fn(&Evenness) -> f64) -> f64 {
        self.kinds().map(|(with, _)| (peak(with) - 1.0) * 100.0).fold(0.0, f64::max)
    }

    /// By how many percent balancing has raised a peak, in the worse kind of load.
    fn rise(&self, peak: fn(&Evenness) -> f64) -> f64 {
        self.kinds().map(|(with, without)| (peak(with) / peak(without) - 1.0) * 100.0).fold(0.0, f64::max)
    }
}

/// How a figure of single histories is summed up. Lower is better.
#[derive(Clone, Copy)]
enum Summary {
    Mean(fn(&Pair) -> f64),
    Worst(fn(&Pair) -> f64),
    Count(fn(&Pair) -> bool),
}

impl Summary {
    fn of(self, pairs: &[Pair]) -> f64 {
        match self {
            Summary::Mean(figure) => pairs.iter().map(figure).sum::<f64>() / pairs.len() as f64,
            Summary::Worst(figure) => pairs.iter().map(figure).fold(0.0, f64::max),
            Summary::Count(holds) => pairs.iter().filter(|pair| holds(pair)).count() as f64,
        }
    }

    /// The highest figure that chance explains.
    fn allowed(self, baseline: f64) -> f64 {
        match self {
            Summary::Mean(_) => baseline * 1.05 + 0.1,
            Summary::Worst(_) => baseline * 1.5,
            Summary::Count(_) => baseline + 2.0 * (baseline + 1.0).sqrt(),
        }
    }
}

const FIGURES: [(&str, Summary); 15] = [
    ("unserved reads, percent", Summary::Mean(|it| it.with.unserved_percent)),
    ("mean peak above the share, percent", Summary::Mean(|it| it.excess(|kind| kind.mean_peak))),
    ("worst three minutes above the share, percent", Summary::Mean(|it| it.excess(|kind| kind.brief_peak))),
    ("copies", Summary::Mean(|it| it.with.moves.copies)),
    ("transfers", Summary::Mean(|it| it.with.moves.transfers)),
    ("transfers after a failover", Summary::Mean(|it| it.with.after_failover.transfers)),
    ("histories with harm", Summary::Count(Pair::harms)),
    ("histories with waste", Summary::Count(Pair::wastes)),
    ("histories without rest", Summary::Count(|it| !it.with.is_at_rest(it.with.late))),
    (
        "histories without help",
        Summary::Count(|it| it.kinds().any(|(with, _)| with.cured_peak > CURED_PEAK + with.lump)),
    ),
    (
        "worst rise of unserved reads, percent of all",
        Summary::Worst(|it| it.with.unserved_percent - it.without.unserved_percent),
    ),
    ("worst rise of the mean peak, percent", Summary::Worst(|it| it.rise(|kind| kind.mean_peak))),
    ("worst rise of the worst three minutes, percent", Summary::Worst(|it| it.rise(|kind| kind.brief_peak))),
    (
        "most copies for load, per store",
        Summary::Worst(|it| (it.with.moves.copies - it.without.moves.copies) / it.with.stores),
    ),
    (
        "most transfers for load, per store",
        Summary::Worst(|it| (it.with.moves.transfers - it.without.moves.transfers) / it.with.stores),
    ),
];

/// With `UPDATE=1`, it writes the baseline instead.
#[test]
#[ignore = "takes many minutes"]
#[expect(clippy::disallowed_methods, reason = "the test is not part of the planner")]
fn the_population_is_no_worse_than_its_baseline() {
    let pair = |seed| {
        let history = History::draw(seed);
        Pair { is_idle: history.is_idle, with: play_and_check(seed), without: play(history, false) }
    };
    let pairs: Vec<Pair> = SEEDS.map(pair).collect();
    let table: String =
        FIGURES.iter().map(|(name, summary)| format!("{name}\t{:.2}\n", summary.of(&pairs))).collect();
    println!("{table}");
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(BASELINE, table).unwrap();
    }

    let baseline = std::fs::read_to_string(BASELINE).unwrap();
    let baseline: BTreeMap<&str, &str> = baseline.lines().filter_map(|line| line.split_once('\t')).collect();
    let is_worse = |(name, summary): &&(&str, Summary)| {
        summary.of(&pairs) > summary.allowed(baseline[name].parse().unwrap())
    };
    let worse: Vec<&str> = FIGURES.iter().filter(is_worse).map(|(name, _)| *name).collect();
    assert!(worse.is_empty(), "worse than the baseline: {worse:?}");
}
