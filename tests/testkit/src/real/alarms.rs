//! Samples `pd-ctl status`, and records every health code that the test does not expect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::JoinSet;

use super::PdCtl;
use crate::cluster::TIMEOUT;

/// Stands for all codes, while a test destroys most of the cluster on purpose.
pub const ANY_CODE: &str = "*";
const SAMPLE_PAUSE: Duration = Duration::from_secs(1);

/// Sampling stops when this is dropped.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    state: Arc<Mutex<State>>,
    task: JoinSet<()>,
}

#[derive(Debug, Default)]
struct State {
    expected: Vec<&'static str>,
    /// The first summary of each unexpected code.
    unexpected: BTreeMap<String, String>,
    samples: u64,
    /// The test has let a leader fail, so that a report of repeated pauses is right for the rest of it.
    has_failed_over: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Check {
    code: String,
    cause: Option<Cause>,
    summary: String,
}

#[derive(Debug, Deserialize)]
struct Cause {
    code: String,
}

impl Check {
    /// The code of the problem and that of its cause, because some codes appear only as causes.
    pub fn codes(&self) -> impl Iterator<Item = &str> {
        [&self.code].into_iter().chain(self.cause.as_ref().map(|cause| &cause.code)).map(String::as_str)
    }
}

impl Alarms {
    /// Takes the samples with this `pd-ctl` from now on.
    pub fn watch(&mut self, pd: PdCtl) {
        self.pause();
        let state = self.state.clone();
        self.task.spawn(async move {
            loop {
                let mut expected = state.lock().expected.clone();
                let checks = checks(&pd).await;
                {
                    let mut state = state.lock();
                    // The test may have changed its expectation while the sample was taken.
                    expected.extend(&state.expected);
                    for check in checks.iter().filter(|_| !expected.contains(&ANY_CODE)) {
                        let has_failed_over = state.has_failed_over;
                        for code in check
                            .codes()
                            .filter(|code| !expected.contains(code) && !is_past(code, has_failed_over))
                        {
                            state.unexpected.entry(code.to_owned()).or_insert(check.summary.clone());
                        }
                    }
                    state.samples += 1;
                }
                tokio::time::sleep(SAMPLE_PAUSE).await;
            }
        });
    }

    pub fn pause(&mut self) {
        self.task.abort_all();
    }

    pub fn expect(&self, codes: &[&'static str]) {
        let mut state = self.state.lock();
        state.expected.extend(codes);
        state.has_failed_over |= codes.contains(&"NO_LEADER") || codes.contains(&ANY_CODE);
    }

    /// Whether a code only recalls failures that the test has caused.
    pub fn is_past(&self, code: &str) -> bool {
        is_past(code, self.state.lock().has_failed_over)
    }

    pub fn expect_none(&self) {
        self.state.lock().expected.clear();
    }

    /// Returns the number of samples, or fails if one had an unexpected code.
    pub fn finish(self) -> Result<u64> {
        let state = self.state.lock();
        ensure!(state.unexpected.is_empty(), "pd-ctl status raised false alarms: {:#?}", state.unexpected);
        Ok(state.samples)
    }
}

fn is_past(code: &str, has_failed_over: bool) -> bool {
    has_failed_over && code == "TIMESTAMPS_PAUSED"
}

/// Returns the current problems. If no member responds, that is a problem with the code `NO_RESPONSE`.
pub(super) async fn checks(pd: &PdCtl) -> Vec<Check> {
    #[derive(Deserialize)]
    struct Status {
        checks: Vec<Check>,
    }
    let sample = async {
        let output = tokio::time::timeout(TIMEOUT, pd.output("-o json status")).await??;
        anyhow::Ok(serde_json::from_slice::<Status>(&output.stdout)?)
    };
    match sample.await {
        Ok(status) => status.checks,
        Err(error) => {
            vec![Check { code: "NO_RESPONSE".to_owned(), cause: None, summary: format!("{error:#}") }]
        }
    }
}
