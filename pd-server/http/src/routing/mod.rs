//! How a request reaches its handler.

pub mod audit;
pub mod body_limit;
pub mod leader_connection;
pub mod long_answers;
pub mod other_sites;
pub mod proxy;
pub mod refusal;
pub mod route_labels;
