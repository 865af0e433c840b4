//! The gRPC services on the client port. A handler decodes its request, calls the owner of the data, and
//! encodes the response.
//!
//! Each file of handlers begins with a function `register`, which gives every call its policy. A call that is
//! not registered is not served, so none can lack a policy. `policies.tsv` lists them all, and `dispatch`
//! takes a request to its handler.

mod diagnostics;
mod dispatch;
mod etcd;
mod health;
mod keyspace;
mod meta_storage;
mod old_etcd;
mod pd;
mod ranges;
mod resource_manager;
mod tso_groups;
mod watches;

pub use dispatch::confirmed_sessions::ConfirmedSessions;
pub use dispatch::header::PdError;
use dispatch::rpcs::Rpcs;
pub use dispatch::{api, api_before_start};

fn rpcs() -> Rpcs {
    let mut rpcs = Rpcs::default();
    diagnostics::register(&mut rpcs);
    etcd::register(&mut rpcs);
    health::register(&mut rpcs);
    keyspace::register(&mut rpcs);
    meta_storage::register(&mut rpcs);
    pd::register(&mut rpcs);
    resource_manager::register(&mut rpcs);
    tso_groups::register(&mut rpcs);
    rpcs
}
