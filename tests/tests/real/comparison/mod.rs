//! Sends the same HTTP requests to our server and to the real tikv/pd, and compares what they do.
//!
//! The requests are the [`examples`] and their [`variations`]. The servers must agree on whether they accept
//! a request, on what it changes and on which items a read selects, unless the list of [`differences`] says
//! why they do not. `SEED` chooses other variations, and `TOPIC` one topic of the examples. The
//! [`sequences`] compare what ordinary requests do in combination.

mod differences;
mod examples;
mod facts;
mod request;
mod sequences;
mod server;
mod variations;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use testkit::cluster::binaries;
use testkit::real::{Program, Scenario};
use tokio::try_join;

use differences::{Differences, Trial, UNCHANGED};
use examples::{Example, Topic};
use request::Request;
use server::{Outcome, Server};

const DEFAULT_SEED: u64 = 1;
const DIFFERENCES: &str = "comparison-differences.txt";

fn number_from(variable: &'static str, default: u64) -> Result<u64> {
    std::env::var(variable).map_or(Ok(default), |number| number.parse()).context(variable)
}

#[tokio::test]
#[ignore = "needs the real programs: make test-real"]
async fn requests_have_the_same_effect_as_in_tikv_pd() -> Result<()> {
    let seed = number_from("SEED", DEFAULT_SEED)?;
    let only = std::env::var("TOPIC").unwrap_or_default();
    let tikv_pd = Scenario::options(1, 0)?.programs.path(Program::TikvPd)?;
    let mut pair = Pair::start(&tikv_pd).await?;
    let version = pair.theirs.major_version().await?;
    let mut differences = Differences::read(DIFFERENCES, version)?;
    for topic in examples::read(version)?.iter().filter(|topic| topic.name.contains(&only)) {
        let begun = Instant::now();
        pair.enter(topic).await.with_context(|| format!("preparing the topic {:?}", topic.name))?;
        for example in &topic.examples {
            let compared = pair.compare(topic, example, seed, &mut differences).await;
            compared.with_context(|| format!("SEED={seed}, example {}", example.text))?;
        }
        eprintln!("{}: {:.1} s{}", topic.name, begun.elapsed().as_secs_f64(), differences.take_report());
    }
    differences.conclude().with_context(|| format!("the servers differ with SEED={seed}"))?;
    pair.stop()
}

#[test]
fn every_served_route_has_an_example_or_a_reason() -> Result<()> {
    examples::check_routes()?;
    Differences::read(DIFFERENCES, u32::MAX).map(drop)
}

/// Both servers. Between two examples, each is in the initial state of the current topic.
struct Pair {
    theirs: Server,
    ours: Server,
}

impl Pair {
    async fn start(tikv_pd: &Path) -> Result<Pair> {
        let ours = binaries::pd_server()?;
        let (theirs, ours) = try_join!(Box::pin(Server::start(tikv_pd)), Box::pin(Server::start(&ours)))?;
        Ok(Pair { theirs, ours })
    }

    async fn enter(&mut self, topic: &Topic) -> Result<()> {
        try_join!(self.theirs.enter(topic), self.ours.enter(topic)).map(drop)
    }

    /// Tries an example and its variations. They depend only on the seed and the example, so that `TOPIC`
    /// repeats them.
    async fn compare(
        &mut self,
        topic: &Topic,
        example: &Example,
        seed: u64,
        found: &mut Differences,
    ) -> Result<()> {
        let usual = self.send(topic, example, &example.request).await?;
        let trial = Trial { example, variation: UNCHANGED, outcomes: &usual, usual: Some(&usual) };
        found.judge(&trial);
        if !trial.agrees() {
            // Most variations would only repeat this difference.
            return Ok(());
        }
        let mut random = StdRng::seed_from_u64(seed ^ u64::from(crc32fast::hash(example.text.as_bytes())));
        for (variation, request) in variations::of(&example.request, &mut random) {
            let outcomes = self.send(topic, example, &request).await?;
            found.judge(&Trial { example, variation: &variation, outcomes: &outcomes, usual: Some(&usual) });
        }
        Ok(())
    }

    /// Returns the outcomes of tikv/pd and of our server, and undoes them.
    async fn send(&mut self, topic: &Topic, example: &Example, request: &Request) -> Result<[Outcome; 2]> {
        let (theirs, ours) = try_join!(
            self.theirs.observe(topic, request, example.fields.as_ref()),
            self.ours.observe(topic, request, example.fields.as_ref())
        )?;
        ensure!(ours.status.is_some(), "our server did not respond to {request}: {}", ours.body);
        Ok([theirs, ours])
    }

    fn stop(self) -> Result<()> {
        self.theirs.stop()?;
        self.ours.stop()
    }
}
