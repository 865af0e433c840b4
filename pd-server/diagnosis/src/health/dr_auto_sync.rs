//! The check for two data centres that are not in sync.

use api::{Check, Code};
use input::number_text::count;
use pd_cluster::DrStatus;
use scheduler::DrState;

use super::constructors::single;

pub fn check(status: &DrStatus) -> Option<Check> {
    let summary = match status.state {
        DrState::Sync => return None,
        DrState::AsyncWait => {
            "the secondary data centre is lost, and writes wait until the stores have learned this".to_owned()
        }
        DrState::Async => {
            "new writes are only in the primary data centre, not in the secondary one".to_owned()
        }
        DrState::SyncRecover => {
            let all = count(status.all_regions as u64, "region");
            format!("the data centres are synchronizing: {} of {all} are in both", status.recovered_regions)
        }
    };
    Some(single(Code::DrOutOfSync, summary, "pd-ctl store"))
}
