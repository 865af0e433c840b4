//! The life of a PD group: members start, join, fail and leave, and a group is restored or taken over.

mod addresses;
mod adopt;
mod backups;
mod bad_days;
mod bad_starts;
mod deployment_tools;
mod encryption;
mod full_disk;
mod member_starts;
mod members;
mod old_format;
mod pd_leaders;
mod playground;
mod power_cuts;
mod recover;
mod region_routes;
mod runbooks;
mod shadow;
mod snapshot;
mod survivor;
mod switch;
mod tikv_pd_setups;
mod tutorial;
mod upgrade;
mod watches;
