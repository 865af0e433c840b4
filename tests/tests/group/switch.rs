//! Replaces the members of a tikv/pd in place and hands the cluster back. The old group is the one of
//! `tests::tikv_pd`.

use anyhow::Result;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_switched_in_place_and_handed_back_twice_although_each_step_is_killed() -> Result<()> {
    tests::switch::there_and_back_in_place(None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_adopted_cluster_is_handed_back_to_the_fenced_group() -> Result<()> {
    tests::switch::back_to_the_fenced_group(None).await
}

tests::tests_of_mistakes!(None);
