//! Sends sequences of ordinary steps to both servers. Unlike the examples, they are not undone, so each meets
//! the state that the others have left. `SEED` chooses the first sequence, and `SEQUENCES` their number.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use testkit::real::{Program, Scenario};
use tokio::time::sleep;
use tokio::try_join;

use super::differences::{Differences, Trial};
use super::examples::{self, Example, Topic};
use super::facts::{self, Facts};
use super::{DEFAULT_SEED, Pair, number_from};

const FILE: &str = "comparison-sequences.txt";
const DIFFERENCES: &str = "comparison-sequence-differences.txt";
const SEQUENCES: u64 = 5;
const STEPS: u32 = 300;
/// Both servers apply heartbeats after they have accepted them, so states that differ are read again.
const REREADS: u32 = 10;
const REREAD_PAUSE: Duration = Duration::from_millis(100);

#[tokio::test]
#[ignore = "needs the real programs: make test-real"]
async fn sequences_have_the_same_effect_as_in_tikv_pd() -> Result<()> {
    let first = number_from("SEED", DEFAULT_SEED)?;
    let tikv_pd = Scenario::options(1, 0)?.programs.path(Program::TikvPd)?;
    let mut pair = Pair::start(&tikv_pd).await?;
    let version = pair.theirs.major_version().await?;
    let mut differences = Differences::read(DIFFERENCES, version)?;
    for seed in first..first + number_from("SEQUENCES", SEQUENCES)? {
        if seed != first {
            std::mem::replace(&mut pair, Pair::start(&tikv_pd).await?).stop()?;
        }
        let (topic, steps) = generate(version, seed)?;
        let sent =
            run(&mut pair, &topic, &steps, &mut differences).await.with_context(|| format!("SEED={seed}"))?;
        eprintln!("SEED={seed}: {sent} steps{}", differences.take_report());
    }
    differences.conclude()?;
    pair.stop()
}

#[test]
fn the_steps_of_a_sequence_are_well_formed() -> Result<()> {
    let (topic, steps) = generate(u32::MAX, DEFAULT_SEED)?;
    ensure!(!topic.state.is_empty() && steps.iter().all(|step| !step.text.contains(['<', '|', '>'])));
    Differences::read(DIFFERENCES, u32::MAX).map(drop)
}

/// Returns the preparation and the reads of the state, and the steps.
fn generate(version: u32, seed: u64) -> Result<(Topic, Vec<Example>)> {
    let (mut topics, mut patterns) = (Vec::new(), Vec::new());
    for (number, line) in examples::lines(FILE, version)? {
        if line.starts_with(char::is_lowercase) {
            examples::parse(&line, &mut topics).with_context(|| format!("{FILE}:{number}"))?;
        } else {
            patterns.push(line);
        }
    }
    let random = &mut StdRng::seed_from_u64(seed);
    let step = |index: u32| {
        let mut line =
            patterns.choose(random).context("no steps")?.replace("$n", &(2_000 + index).to_string());
        while let Some((before, rest)) = line.split_once('<') {
            let (alternatives, after) = rest.split_once('>').with_context(|| format!("no > in {line}"))?;
            let chosen = Vec::from_iter(alternatives.split('|')).choose(random).copied().unwrap_or_default();
            line = format!("{before}{chosen}{after}");
        }
        examples::example(&line).context(line)
    };
    Ok((topics.pop().context("no topic")?, (0..STEPS).map(step).collect::<Result<_>>()?))
}

/// Returns the number of steps that were sent. Once the states differ, later steps would only repeat that.
async fn run(pair: &mut Pair, topic: &Topic, steps: &[Example], found: &mut Differences) -> Result<usize> {
    pair.enter(topic).await?;
    for (index, step) in steps.iter().enumerate() {
        let (request, fields) = (&step.request, step.fields.as_ref());
        let sent = try_join!(pair.theirs.outcome(request, fields), pair.ours.outcome(request, fields))?;
        let mut outcomes = <[_; 2]>::from(sent);
        ensure!(
            outcomes[1].status.is_some(),
            "our server did not respond to {request}: {}",
            outcomes[1].body
        );

        let [theirs, ours] = settled_changes(pair, topic).await?;
        outcomes[0].effect.extend(theirs.difference(&ours).cloned());
        outcomes[1].effect.extend(ours.difference(&theirs).cloned());
        let name = format!("step {}", index + 1);
        found.judge_facts(&Trial { example: step, variation: &name, outcomes: &outcomes, usual: None });
        if theirs != ours {
            return Ok(index + 1);
        }
    }
    Ok(steps.len())
}

/// How the state of each server has changed since the sequence began.
async fn settled_changes(pair: &Pair, topic: &Topic) -> Result<[Facts; 2]> {
    let mut rereads = 0;
    loop {
        let (theirs, ours) = try_join!(pair.theirs.state(topic), pair.ours.state(topic))?;
        let changes =
            [facts::changes(&pair.theirs.initial, &theirs), facts::changes(&pair.ours.initial, &ours)];
        if changes[0] == changes[1] || rereads == REREADS {
            return Ok(changes);
        }
        rereads += 1;
        sleep(REREAD_PAUSE).await;
    }
}
