//! A shadow watches a real tikv/pd. The stores are our own, so this needs no other real program.

use anyhow::Result;
use testkit::real::{Program, Scenario};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_shadow_of_tikv_pd_explains_a_dead_store_forecasts_a_drain_and_changes_nothing() -> Result<()> {
    tests::shadow::watch_a_group_of(&Scenario::options(3, 0)?.programs.path(Program::TikvPd)?).await
}
