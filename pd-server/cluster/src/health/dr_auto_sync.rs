//! The check for two data centres that are not in sync.

use api::number_text::count;
use api::{Check, Code};
use scheduler::DrState;

use super::status::bare;
use crate::DrStatus;

pub fn check(status: &DrStatus) -> Option<Check> {
    let summary = match status.state {
        DrState::Sync => return None,
        DrState::AsyncWait => {
            "the second data centre is lost: writes wait until the stores know it".to_owned()
        }
        DrState::Async => "the second data centre lacks new writes, which only the first one has".to_owned(),
        DrState::SyncRecover => {
            let all = count(status.all_regions as u64, "region");
            format!("the data centres synchronize: {} of {all} are in both", status.recovered_regions)
        }
    };
    let next = vec!["pd-ctl store".to_owned()];
    Some(Check { count: 1, next, ..bare(Code::DrOutOfSync, summary) })
}
