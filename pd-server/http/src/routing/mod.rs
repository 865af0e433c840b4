//! How a request reaches its handler: the table finds its route, the client port admits it by the route's
//! policy, and the proxy runs the handler on this member or forwards the request to the leader.

pub mod body_limit;
mod counts;
mod endpoint;
mod leader_connection;
mod long_responses;
pub mod other_sites;
mod proxy;
pub mod published;
pub mod rejection;
mod route;
mod session;
mod shadow;
mod table;
mod unknown_path;

pub use self::counts::CountsByRoute;
pub use self::endpoint::{HttpApi, RouteEndpoint};
pub use self::leader_connection::mark_nothing_done;
pub use self::rejection::not_found;
pub use self::route::{Lane, Route};
pub use self::session::{Session, not_leader, not_written, nothing_done};
pub use self::table::RouteTable;
