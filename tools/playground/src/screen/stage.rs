//! A stage of the run. Its line is redrawn until it ends with `ok` and the duration.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::Screen;

/// After this time, a stage prints what it waits for.
const SAYS_WHAT_FOR_AFTER: Duration = Duration::from_secs(5);
/// After this time, a stage prints the last line of the log.
const SHOWS_LOG_AFTER: Duration = Duration::from_secs(30);
const REWRITE_INTERVAL: Duration = Duration::from_millis(150);

/// Progress of a running stage. Clones refer to the same stage.
#[derive(Debug, Clone, Default)]
pub struct ProgressLine {
    reported: Arc<Mutex<StageState>>,
}

#[derive(Debug, Default)]
struct StageState {
    /// For example `stores 3/4`.
    progress: String,
    waits_for: String,
    log: Option<PathBuf>,
}

impl ProgressLine {
    pub fn progress(&self, text: impl Into<String>) {
        self.lock().progress = text.into();
    }

    /// Sets what the stage waits for, and the log that can explain a delay.
    pub fn waits_for(&self, text: impl Into<String>, log: Option<&Path>) {
        let mut reported = self.lock();
        reported.waits_for = text.into();
        reported.log = log.map(Path::to_path_buf);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, StageState> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn line(&self, mark: &str, name: &str, since: Instant) -> String {
        let reported = self.lock();
        let time = since.elapsed().as_secs_f64();
        let mut line = format!("{mark} {name}");
        if !reported.progress.is_empty() {
            line = format!("{line:<28} {}", reported.progress);
        }
        format!("{line:<64} {time:>6.1} s")
    }

    fn waiting(&self) -> String {
        format!("   waiting for {}", self.lock().waits_for)
    }

    fn last_log_line(&self) -> Option<String> {
        let log = self.lock().log.clone()?;
        let text = std::fs::read_to_string(&log).ok()?;
        Some(format!("   {}: {}", log.display(), text.lines().next_back()?))
    }
}

impl Screen {
    /// Runs one stage and redraws its line meanwhile. An error names the stage.
    pub async fn stage<T>(&self, name: &str, work: impl AsyncFnOnce(ProgressLine) -> Result<T>) -> Result<T> {
        let (stage, since) = (ProgressLine::default(), Instant::now());
        let watch = async {
            let (mut said, mut shown) = (false, false);
            loop {
                tokio::time::sleep(REWRITE_INTERVAL).await;
                let mut lines = vec![stage.line("..", name, since)];
                let elapsed = since.elapsed();
                if elapsed > SAYS_WHAT_FOR_AFTER && !stage.lock().waits_for.is_empty() {
                    lines.push(stage.waiting());
                }
                if elapsed > SHOWS_LOG_AFTER {
                    lines.extend(stage.last_log_line());
                }
                // Without a terminal, each message is printed once.
                if !self.is_terminal() && lines.len() > 1 && !said {
                    said = true;
                    self.print(&lines[..2].join("\n"));
                }
                if !self.is_terminal() && lines.len() > 2 && !shown {
                    shown = true;
                    self.print(&lines[2]);
                }
                self.redraw(lines);
            }
        };
        let outcome = tokio::select! {
            outcome = work(stage.clone()) => outcome,
            () = watch => unreachable!("it loops"),
        };
        self.redraw(Vec::new());
        if outcome.is_ok() {
            self.print(&stage.line("ok", name, since));
        }
        outcome.with_context(|| format!("stage `{name}` failed"))
    }
}
