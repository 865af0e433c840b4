//! Generated clusters, each with its workload and the events of its life. The properties here must hold in
//! every history. How well the load is balanced depends on chance, so `population` judges it over many.

#![expect(clippy::disallowed_macros, reason = "the tests are not part of the planner")]

mod draw;
mod life;
mod play;
mod population;
mod workload;

use draw::History;
use play::{Moves, Played, play, repair_alone_s};

/// Other work may delay a repair by this factor, plus this many seconds for the moves in flight.
const REPAIR_FACTOR: f64 = 1.2;
const REPAIR_S: f64 = 30.0;
/// A planner at rest makes at most these moves for each store in five minutes.
const RESTING: Moves = Moves { copies: 1.0, transfers: 4.0 };

impl Played {
    fn is_at_rest(&self, moves: Moves) -> bool {
        moves.copies <= self.stores * RESTING.copies && moves.transfers <= self.stores * RESTING.transfers
    }
}

/// Plays a history, and checks the properties of its end. `play` checks those of each step.
fn play_and_check(seed: u64) -> Played {
    let history = History::draw(seed);
    let (dies, is_saturated) = (history.death.is_some(), history.is_saturated);
    // Shown if a check fails.
    println!("seed {seed}: {}", history.about.join(", "));
    let played = play(history, true);

    if dies {
        let [repair_s, alone_s] =
            [played.repair_s, repair_alone_s(History::draw(seed))].map(|it| it.unwrap() as f64);
        assert!(
            repair_s <= alone_s * REPAIR_FACTOR + REPAIR_S,
            "seed {seed}: repaired in {repair_s} s instead of {alone_s} s"
        );
    }

    let Played { late, after_failover: after, .. } = played;
    let more = Moves { copies: after.copies - late.copies, transfers: after.transfers - late.transfers };
    // A new leader has to find the limits of stores again.
    let was_steady = played.is_at_rest(late) && !is_saturated && played.unserved_percent < 1.0;
    assert!(!was_steady || played.is_at_rest(more), "seed {seed}: a failover has caused moves: {played:.2?}");
    played
}

#[test]
fn the_first_two_dozen_are_safe() {
    (0..24).for_each(|seed| _ = play_and_check(seed));
}

#[test]
fn the_second_two_dozen_are_safe() {
    (24..48).for_each(|seed| _ = play_and_check(seed));
}
