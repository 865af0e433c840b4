//! A careless operator switches a real tikv/pd. The seed chooses the actions, but not their timing, so a
//! failure may need several runs.
//!
//! `SEEDS` is the number of runs, `SEED` the first seed, and `JOBS` the number of concurrent runs. The
//! operator wipes at most one member and restores no old copies, because etcd itself does not survive that. With every
//! fifth seed, the operator moves to another machine with `--adopt`.

mod adopt;
mod advice;
mod group;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tests::switch::Clients;
use tokio::time::sleep;

use self::advice::End;
use self::group::{Group, Program, Stop};

const ACTIONS: usize = 16;

#[test]
#[ignore = "needs real programs"]
fn whatever_the_operator_does_no_promise_is_broken_and_the_advice_leads_to_one_group() -> Result<()> {
    let number = |name: &str, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let first = number("SEED", 1)?;
    let (next, end) = (AtomicU64::new(first), first + number("SEEDS", 6)?);
    let job = || {
        let seeds =
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < end);
        let has_failed = |seed: &u64| {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            let outcome =
                runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(Box::pin(run(*seed))));
            eprintln!(
                "seed {seed}: {}",
                outcome.as_ref().map_or_else(|error| format!("FAILED: {error:#}"), Clone::clone)
            );
            outcome.is_err()
        };
        seeds.filter(has_failed).collect::<Vec<_>>()
    };
    let jobs = number("JOBS", 3)?;
    let failed: Vec<u64> = std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs).map(|_| scope.spawn(job)).collect();
        jobs.into_iter().flat_map(|job| job.join().expect("a run has panicked")).collect()
    });
    ensure!(failed.is_empty(), "these seeds have failed: {failed:?}");
    Ok(())
}

async fn run(seed: u64) -> Result<String> {
    if seed.is_multiple_of(5) {
        return Box::pin(adopt::run(seed)).await;
    }
    let members = if seed.is_multiple_of(3) { 5 } else { 3 };
    let (mut random, mut group) = (StdRng::seed_from_u64(seed), Group::start(members).await?);
    let outcome = async {
        let clients = Clients::start(&group.all_urls(), group.cluster_id).await?;
        // The first mistake may come at any step of the switch and of the way back.
        for _ in 0..random.random_range(0..=members + 1) {
            group.next_step_of_the_manual().await?;
        }
        for _ in 0..ACTIONS {
            act(&mut group, &mut random).await?;
            sleep(Duration::from_millis(*[0, 50, 300, 1_000, 2_500].choose(&mut random).unwrap_or(&0))).await;
        }
        group.note("the operator now follows the advice");
        let end = advice::follow(&mut group, &clients).await;
        let url = match &end {
            Ok(End { url: Some(url), lost_keys: false, .. }) => {
                clients.go_on().await.map(|()| Some(url.as_str()))?
            }
            Ok(_) | Err(_) => None,
        };
        let counts = clients.judge(url, end.as_ref().is_ok_and(|end| end.lost_keys)).await?;
        anyhow::Ok(format!("{members} members; {}; {}; {counts}", group.steps()?, end?.text))
    };
    match outcome.await {
        Ok(text) => group.passed().map(|()| text),
        Err(error) => Err(error.context(format!("the actions are in {}", group.diary().display()))),
    }
}

async fn act(group: &mut Group, random: &mut StdRng) -> Result<()> {
    let one = random.random_range(0..group.len());
    let all = group.all_urls()[..group.len()].join(",");
    let some: Vec<usize> =
        (0..group.len()).filter(|index| *index == one || random.random_bool(0.5)).collect();
    let url = group.url(one);
    // Chooses between the two variants of an action.
    let coin = random.random_bool(0.5);
    let how = if coin { Stop::Kill } else { Stop::Graceful };
    let program = if random.random_bool(0.6) { Program::Ours } else { Program::TikvPd };

    match random.random_range(0..100) {
        // Without steps from the manual, a switch would rarely get far.
        0..36 => group.next_step_of_the_manual().await,
        36..48 => group.restart(&[one], program, how).await,
        // The manual's first step replaces this member, and the operator undoes that like an upgrade.
        48..52 => group.restart(&[0], Program::TikvPd, how).await,
        52..64 => group.restart(&some, program, how).await,
        64..70 => group.stop(&some, how),
        70..75 => group.start_stopped().await,
        75..78 => group.run_newcomer(one, coin).await,
        78..81 => group.ctl(&format!("adopt --allow {url}")).map(drop),
        81..86 => group.ctl(&format!("-u {all} hand-back --in-place")).map(drop),
        86..88 => group.ctl(&format!("-u {all} hand-back {url}")).map(drop),
        88..92 => group.ctl(&format!("adopt --abandon {all}")).map(drop),
        92..94 => group.ctl(&format!("adopt --abandon {url} --accept-loss")).map(drop),
        94..98 => group.run_copy(one, coin).await,
        _ => group.wipe(one),
    }
}
