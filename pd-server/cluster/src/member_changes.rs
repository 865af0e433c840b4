//! Tells the leader's streams when the list of members changes. Clients look for the next leader only among
//! the members that they know, and by itself TiKV reads that list only every 10 min.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pd_member::Members;
use tokio_util::sync::CancellationToken;
use tracing::info;

/// Time for a change to reach the followers, because TiKV asks them first.
const SETTLE: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(crate) struct MemberChanges(Arc<Mutex<CancellationToken>>);

impl MemberChanges {
    /// Cancelled at the next change.
    pub(crate) fn next(&self) -> CancellationToken {
        self.0.lock().child_token()
    }

    /// Follows the members from this call on, even if the future is first polled later.
    pub(crate) fn follow(self, members: Members) -> impl Future<Output = ()> {
        let mut changed = members.directory().changed();
        let mut known = client_urls(&members);
        async move {
            while changed.changed().await.is_ok() {
                let current = client_urls(&members);
                if current != known {
                    tokio::time::sleep(SETTLE).await;
                    known = current;
                    info!(
                        "the members have changed; ending timestamp streams so that clients read them again"
                    );
                    std::mem::take(&mut *self.0.lock()).cancel();
                }
            }
        }
    }
}

fn client_urls(members: &Members) -> Vec<String> {
    members.list().into_iter().flat_map(|member| member.client_urls).collect()
}
