//! The course of one seed: faults, then calm, then the final checks.

use std::time::Duration;

use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};

use crate::invariants::{self, no_crash, pauses, recovery, service};
use crate::plan::Plan;
use crate::report::{self, violation};
use crate::world::{Phase, World};
use crate::{Arguments, faults, incidents, operator};

/// Simulated time in which a healthy cluster must complete what is pending. A drain takes longest.
const COMPLETED_WITHIN: Duration = Duration::from_secs(180);

pub fn play(seed: u64, arguments: &Arguments) -> ! {
    let (has_stores, has_holds, drill) = (arguments.stores, arguments.holds, arguments.drill);
    let (has_sites, has_recovery) = (arguments.sites, arguments.recovery);
    let ingredients = arguments.incidents.then(|| arguments.with.clone());
    let log = tracing_subscriber::fmt().with_env_filter(&arguments.log).with_writer(|| report::Log);
    log.without_time().with_ansi(false).with_target(false).init();
    no_crash::watch_for_panics();
    sim_os::run(seed, move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        if let Some(ingredients) = ingredients {
            let plan = Plan::with_incident(ingredients);
            report::note("PLAN", format_args!("{:?} with {} members", plan.ingredients, plan.members));
            LocalSet::new().block_on(&runtime, async { Box::pin(incidents::play(World::start(plan))).await });
            report::finish(None)
        }
        let plan = if has_holds {
            Plan::with_holds()
        } else if has_sites {
            Plan::with_sites()
        } else if has_recovery {
            Plan::with_recovery()
        } else {
            Plan::draw(has_stores, drill)
        };
        plan.draw_thresholds(seed);
        LocalSet::new().block_on(&runtime, run(plan));
        report::finish(None)
    })
}

async fn run(plan: Plan) {
    report::note("PLAN", format_args!("{plan:?}"));
    let world = World::start(plan);
    let checks = invariants::start(world);
    let (faults, operator) = (spawn_local(faults::strike(world)), spawn_local(operator::work(world)));
    if world.plan.has_recovery {
        Box::pin(recovery::check(world)).await;
    } else if world.plan.drills.is_empty() {
        sleep(world.plan.length).await;
    } else {
        Box::pin(pauses::check(world)).await;
    }

    world.enter(Phase::Calm);
    complete("healing the faults", faults).await;
    complete("the operator's last command", operator).await;
    service::has_returned(world).await;

    world.enter(Phase::Over);
    futures::future::join_all(checks.into_iter().map(|(name, check)| complete(name, check))).await;
}

async fn complete(what: &str, task: impl Future) {
    if timeout(COMPLETED_WITHIN, task).await.is_err() {
        violation!("{what} does not finish within {COMPLETED_WITHIN:?} without faults");
    }
}
