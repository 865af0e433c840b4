//! Random choices. Within the simulation, the generator of each thread follows from the seed.

use std::time::Duration;

use rand::seq::IteratorRandom;

pub fn percent(chance: u32) -> bool {
    rand::random_ratio(chance, 100)
}

pub fn one_of<T>(choices: impl IntoIterator<Item = T>) -> Option<T> {
    choices.into_iter().choose(&mut rand::rng())
}

/// A number between two bounds. Every order of magnitude is equally likely.
pub fn scale(low: f64, high: f64, uniform: f64) -> f64 {
    low * (high / low).powf(uniform)
}

/// A time between two numbers of milliseconds. Every order of magnitude is equally likely.
pub fn millis(low: u32, high: u32) -> Duration {
    Duration::from_millis(scale(low.into(), high.into(), rand::random()).round() as u64)
}
