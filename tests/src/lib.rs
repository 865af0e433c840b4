//! Code that several test programs share: mock stores, replays of recorded traffic, power cuts and switches
//! from tikv/pd.

pub mod coverage;
pub mod format_1;
pub mod membership;
pub mod mock_stores;
pub mod pattern;
pub mod power_cut;
pub mod replay;
pub mod shadow;
pub mod stalled_client;
pub mod switch;
pub mod tikv_pd;
pub mod timestamp_clients;
pub mod web_page;
pub mod writes;
