//! The operator moves the cluster with `--adopt`, and then treats the old members carelessly.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use testkit::cluster::{TIMEOUT, binaries, eventually, http};
use tests::switch::Clients;
use tokio::time::sleep;

use super::ACTIONS;
use super::group::{Group, Program, Stop};

pub async fn run(seed: u64) -> Result<String> {
    let (mut random, mut group) = (StdRng::seed_from_u64(seed), Group::start(3).await?);
    match move_carelessly(&mut group, &mut random).await {
        Ok(counts) => group.passed().map(|()| format!("--adopt; {counts}")),
        Err(error) => Err(error.context(format!("the actions are in {}", group.diary().display()))),
    }
}

async fn move_carelessly(group: &mut Group, random: &mut StdRng) -> Result<String> {
    let urls = group.all_urls();
    let members = group.len();
    let clients = Clients::start(&urls, group.cluster_id).await?;
    let url = &urls[members];

    group.run_newcomer(0, false).await?;
    let mut new = group.start_at_spare_urls("new", "new", &format!("--adopt {}", urls[0]))?;
    let ready = format!("{url}/readyz");
    eventually("the new member", TIMEOUT, async || http::get(&ready).await).await?;

    for _ in 0..ACTIONS / 2 {
        let one = random.random_range(0..members);
        let how = if random.random_bool(0.5) { Stop::Kill } else { Stop::Graceful };
        match random.random_range(0..5) {
            0 => group.stop(&[one], how)?,
            1 => group.restart(&[one], Program::TikvPd, how).await?,
            2 => group.restart(&[one], Program::Ours, how).await?,
            3 => group.ctl(&format!("adopt --allow {}", urls[one])).map(drop)?,
            _ => {
                group.note("restart the new member");
                new.kill()?;
                new.start()?;
            }
        }
        sleep(Duration::from_millis(random.random_range(0..2_000))).await;
    }

    group.note("the operator now follows the advice");
    group.stop(&(0..members).collect::<Vec<_>>(), Stop::Kill)?;
    eventually("the end of the switch", TIMEOUT, async || {
        let status = binaries::printed(&binaries::run_pd_ctl(&["-u", url, "status", "--all"])?);
        if status.contains("adopt --accept-loss") && status.contains("loses nothing") {
            binaries::run_pd_ctl(&["-u", url, "adopt", "--accept-loss"])?;
        }
        http::get(&ready).await?;
        ensure!(!status.contains("SWITCH_"), "{status}");
        Ok(())
    })
    .await?;
    clients.go_on().await?;
    new.ensure_no_panic()?;
    clients.judge(Some(url.as_str()), false).await
}
