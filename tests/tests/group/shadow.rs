//! A shadow watches the cluster of another PD (`pd-server --shadow`).

use anyhow::Result;
use testkit::cluster::binaries;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shadow_explains_a_dead_store_forecasts_a_drain_and_changes_nothing() -> Result<()> {
    tests::shadow::watch_a_group_of(&binaries::pd_server()?).await
}
