//! How the leader adds, promotes and removes members, and checks their URLs.

pub(crate) mod change_error;
pub(crate) mod changes;
mod newcomer;
pub(crate) mod policy;
mod promotion;
pub(crate) mod service;
mod transfer;
mod url_check;
