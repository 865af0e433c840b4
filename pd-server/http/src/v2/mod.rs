//! Our own API under `/pd/api/v2`. Its OpenAPI document is generated from the annotations of the handlers.

mod admission;
mod audit;
mod config;
mod document;
mod error_response;
mod events;
mod forecast;
mod hand_back;
mod health;
mod heat;
mod loss;
mod map;
mod mute;
pub mod parameters;
mod planner;
mod rules;
mod shadow;
mod stops;
mod table;
mod why;

#[cfg(test)]
pub use self::document::document;
use crate::routing::Route;

/// Turns the `#[utoipa::path]` annotation of a handler into the argument of [`Route::documented`].
macro_rules! annotation {
    ($handler:ident) => {{
        #[derive(utoipa::OpenApi)]
        #[openapi(paths($handler))]
        struct Document;
        <Document as utoipa::OpenApi>::openapi
    }};
}
pub(crate) use annotation;

pub fn routes() -> Vec<Route> {
    [
        audit::routes(),
        config::routes(),
        document::routes(),
        events::routes(),
        forecast::routes(),
        hand_back::routes(),
        health::routes(),
        heat::routes(),
        loss::routes(),
        map::routes(),
        mute::routes(),
        planner::routes(),
        rules::routes(),
        shadow::routes(),
        stops::routes(),
        table::routes(),
        why::routes(),
    ]
    .concat()
}
