//! Samples `pd-ctl status`, and records every health code that the test does not expect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::JoinSet;

use super::PdCtl;

/// Stands for all codes, while a test destroys most of the cluster on purpose.
pub const ANY_CODE: &str = "*";
const SAMPLE_PAUSE: Duration = Duration::from_millis(500);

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
}

#[derive(Debug, Deserialize)]
pub(super) struct Check {
    pub code: String,
    summary: String,
}

impl Alarms {
    pub fn watch(&mut self, pd: PdCtl) {
        let state = self.state.clone();
        self.task.spawn(async move {
            loop {
                let mut expected = state.lock().expected.clone();
                let checks = checks(&pd).await;
                {
                    let mut state = state.lock();
                    // The test may have changed its expectation while the sample was taken.
                    expected.extend(&state.expected);
                    for Check { code, summary } in checks {
                        if !expected.contains(&ANY_CODE) && !expected.contains(&code.as_str()) {
                            state.unexpected.entry(code).or_insert(summary);
                        }
                    }
                    state.samples += 1;
                }
                tokio::time::sleep(SAMPLE_PAUSE).await;
            }
        });
    }

    pub fn expect(&self, codes: &[&'static str]) {
        self.state.lock().expected.extend(codes);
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

/// Returns the current problems. If no member responds, that is a problem with the code `NO_RESPONSE`.
pub(super) async fn checks(pd: &PdCtl) -> Vec<Check> {
    #[derive(Deserialize)]
    struct Status {
        checks: Vec<Check>,
    }
    let output = pd.output("-o json status").await;
    match output.and_then(|output| Ok(serde_json::from_slice::<Status>(&output.stdout)?)) {
        Ok(status) => status.checks,
        Err(error) => vec![Check { code: "NO_RESPONSE".to_owned(), summary: format!("{error:#}") }],
    }
}
