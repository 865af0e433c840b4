//! Switches from a real tikv/pd and back. The stores are our own, so this file needs no other real program.

mod encryption;
mod microservices;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use testkit::cluster::{binaries, http};
use testkit::real::{Program, Scenario};
use tests::switch::Sites;

pub fn tikv_pd() -> Result<PathBuf> {
    Scenario::options(3, 0)?.programs.path(Program::TikvPd)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn tikv_pd_is_replaced_in_place_and_gets_its_cluster_back_twice() -> Result<()> {
    tests::switch::there_and_back_in_place(Some(tikv_pd()?)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_fenced_tikv_pd_gets_its_cluster_back() -> Result<()> {
    tests::switch::back_to_the_fenced_group(Some(tikv_pd()?)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_new_tikv_pd_gets_a_cluster_that_never_had_one() -> Result<()> {
    tests::switch::to_a_new_group(tikv_pd()?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn the_checklist_has_the_current_settings_whichever_member_is_named() -> Result<()> {
    let sites = Sites::start(3, 1, Some(tikv_pd()?)).await?;
    let change = r#"{"metric-storage": "http://127.0.0.1:9090"}"#;
    http::expect("POST", &format!("{}/pd/api/v1/config", sites.url(0)), change, 200, "").await?;

    for index in 0..3 {
        let said = binaries::printed(&binaries::run_pd_ctl(&["adopt", "--check", &sites.url(index)])?);
        ensure!(said.contains("metric/query"), "member {index}: {said}");
    }
    sites.cluster.passed()
}

tests::tests_of_mistakes!(Some(tikv_pd()?), #[ignore = "needs real programs"]);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs real programs"]
async fn a_switch_that_an_earlier_release_has_begun_is_finished_and_taken_back() -> Result<()> {
    let Some(directory) = std::env::var_os("OLD_PROGRAMS") else {
        eprintln!("skipped: OLD_PROGRAMS does not name the directory with the pd-server of the last release");
        return Ok(());
    };
    for replaced in 1..=3 {
        tests::switch::after_an_upgrade(tikv_pd()?, &PathBuf::from(&directory).join("pd-server"), replaced)
            .await?;
    }
    Ok(())
}
