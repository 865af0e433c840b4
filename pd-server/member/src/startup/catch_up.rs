//! Finds out when a member that has just started works in its group. Until then, a rolling restart must not
//! stop the next one.

use std::time::Duration;

use pd_kv::state::Kv;
use proto::memberpb::ReadRevisionRequest;
use proto::memberpb::reads_client::ReadsClient;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::Members;
use crate::directory::calls;
use crate::leadership::Leadership;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A member that needs longer asks for a newer revision.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);

/// Returns once this member serves as leader, or has the changes of one that does.
pub(crate) async fn wait(leadership: &Leadership, members: &Members, kv: &Kv) {
    while timeout(ATTEMPT_MAX, attempt(leadership, members, kv)).await != Ok(Some(())) {
        sleep(RETRY_PAUSE).await;
    }
}

async fn attempt(leadership: &Leadership, members: &Members, kv: &Kv) -> Option<()> {
    let (leader, own) = (leadership.wait_for_leader().await?.id, members.own().id);
    if leader == own {
        return Some(());
    }
    // Heartbeats prove neither that the leader hears this member, nor how much of the log is missing here.
    let directory = members.directory();
    let channel = calls::channel(directory.tls(), &directory.address(leader.0)?).await.ok()?;
    let request =
        ReadRevisionRequest { cluster_id: kv.cluster_id()?, member_id: own.0, revision: kv.revision().0 };
    let revision = match ReadsClient::new(channel).get_read_revision(request).await {
        Ok(response) => response.into_inner().revision,
        // The first releases lack this call.
        Err(status) => return (status.code() == Code::Unimplemented).then_some(()),
    };
    kv.announced().wait_for(|state| state.revision.0 >= revision).await.ok().map(drop)
}
