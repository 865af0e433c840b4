//! Schedulers, checkers and their operators.

pub mod checkers;
mod leader_stores;
mod operator_text;
pub mod operators;
mod range_schedulers;
mod scheduler_config;
mod schedulers;

use crate::routing::Route;

pub fn routes() -> Vec<Route> {
    [
        checkers::routes(),
        leader_stores::routes(),
        operators::routes(),
        range_schedulers::routes(),
        scheduler_config::routes(),
        schedulers::routes(),
    ]
    .concat()
}
