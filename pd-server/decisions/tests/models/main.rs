//! Runs the state machines through every order of events in a small world. Each module states its assumptions.

mod leader;
mod start;
mod switch;

use std::fmt::Debug;
use std::hash::Hash;

use stateright::{Checker, Model};

/// Explores all states. A failure shows the shortest order of events that breaks a property.
fn check<M>(model: M)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let checker = model.checker().spawn_bfs().join();
    println!("{} unique states, {} steps deep", checker.unique_state_count(), checker.max_depth());
    checker.assert_properties();
}
