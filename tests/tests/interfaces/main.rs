//! What clients and people see of a running group: gRPC, HTTP, `pd-ctl`, the web page and TLS.

mod admin_api;
mod any_member;
mod bad_input_grpc;
mod bad_input_http;
mod browser;
mod config;
mod dashboard;
mod etcd;
mod etcd_compare;
mod etcd_directory;
mod forwarded_calls;
mod go_clients;
mod health;
mod meta_storage;
mod mutes;
mod pd_ctl;
mod pd_tools;
mod rule_files;
mod schemathesis;
mod tls;
mod unrecorded;
