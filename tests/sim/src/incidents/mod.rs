//! Incidents, and an operator who follows PD's advice through them. docs/internals/simulation.md lists what
//! is checked.
//!
//! A run deploys a healthy `scene`, and strikes it with a few `ingredients`. The `operator` sees only what
//! `pd-ctl` prints, while `harms`, `statements`, `promises` and `safety` compare that with the truth. The
//! stores are `machines` around the model of TiKV.

mod coverage;
mod harms;
mod ingredients;
mod machines;
mod members;
mod operator;
mod promises;
mod safety;
mod scene;
mod statements;

use std::time::Duration;

use tokio::task::spawn_local;
use tokio::time::sleep;

pub use self::coverage::missed_codes;
pub use self::ingredients::Ingredient;
use self::operator::Operator;
use self::scene::Scene;
use crate::chance::millis;
use crate::report;
use crate::world::World;

/// How often the status is compared with the truth.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

pub async fn play(world: &'static World) {
    let scene = Scene::deploy(world).await;
    let watch = async {
        let (mut alarms, mut claims) = (harms::Alarms::default(), statements::Claims::default());
        loop {
            let status = scene.status().await;
            coverage::note(&status.health);
            Box::pin(claims.check(scene, &status)).await;
            if alarms.is_over(scene, &status) {
                break;
            }
            sleep(LOOK_INTERVAL).await;
        }
    };
    spawn_local(safety::check_copies(scene));
    spawn_local(async move {
        sleep(millis(1_000, 20_000)).await;
        for ingredient in &world.plan.ingredients {
            Box::pin(ingredient.strike(scene)).await;
            scene.note_change();
            sleep(millis(1_000, 90_000)).await;
        }
        scene.has_struck.set(true);
        sleep(millis(10_000, 400_000)).await;
        Box::pin(Operator::new(scene).work()).await;
    });
    Box::pin(watch).await;
    statements::check_events(scene).await;
    statements::check_readable(scene);
    report::checked("incidents", 1);
}
