//! What all simulated clients share. They follow the leader and repeat a failed request, so that the run
//! continues. But unless a failover explains the failure, it counts, and fails the run at its end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};
use parking_lot::Mutex;
use pd_client::Client;
use testkit::target::BenchedServer;
use tls::Tls;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::progress::Clock;

/// A client gives up a request that keeps failing for this long.
const REPEATED_FOR: Duration = Duration::from_secs(60);

/// A kind of client.
#[derive(Clone, Copy)]
pub struct Caller {
    pub name: &'static str,
    /// Timeout of one attempt.
    pub timeout: Duration,
    /// Pause after a failed attempt.
    pub pause: Duration,
}

impl Caller {
    pub const fn new(name: &'static str, timeout_s: u64) -> Caller {
        Caller { name, timeout: Duration::from_secs(timeout_s), pause: Duration::from_millis(20) }
    }

    pub async fn attempt<T>(self, request: impl Future<Output = Result<T>>) -> Result<T> {
        timeout(self.timeout, request)
            .await
            .ok()
            .with_context(|| format!("no response in {:?}", self.timeout))?
    }
}

#[derive(Default)]
struct Failures {
    is_failover: bool,
    /// The number of failures of each kind of client, and the first of them.
    by_caller: BTreeMap<&'static str, (u64, String)>,
}

impl Failures {
    /// Returns how many failures of this caller count, or `None` if this one does not.
    fn add(&mut self, caller: &'static str, error: &Error) -> Option<u64> {
        if self.is_failover {
            return None;
        }
        let (count, _) = self.by_caller.entry(caller).or_insert_with(|| (0, format!("{error:#}")));
        *count += 1;
        Some(*count)
    }

    fn ensure_none(&self) -> Result<()> {
        let lines =
            self.by_caller.iter().map(|(name, (count, first))| format!("{count} of {name} ({first})"));
        ensure!(self.by_caller.is_empty(), "failed requests: {}", lines.collect::<Vec<_>>().join("; "));
        Ok(())
    }
}

#[derive(Clone)]
pub struct Load {
    /// Only finds the leader. It would hide failures, because it repeats requests by itself.
    finder: Client,
    clock: Clock,
    failures: Arc<Mutex<Failures>>,
}

/// The client stops when this is dropped.
pub struct Running {
    _stop: oneshot::Sender<()>,
}

impl Load {
    pub fn new(finder: Client, clock: Clock) -> Load {
        Load { finder, clock, failures: Arc::default() }
    }

    pub fn cluster_id(&self) -> u64 {
        self.finder.cluster_id()
    }

    /// Gives a client a thread of its own, so that it neither waits for the work of others nor wakes them.
    pub fn spawn<F>(&self, client: impl FnOnce(Load) -> F + Send + 'static) -> Running
    where
        F: Future<Output = Result<!>>,
    {
        let (load, (stop, stopped)) = (self.clone(), oneshot::channel());
        thread::spawn(move || {
            let run = async {
                tokio::select! {
                    biased;
                    _ = stopped => Ok(()),
                    Err(error) = client(load.clone()) => Err(error),
                }
            };
            let runtime = Builder::new_current_thread().enable_all().build().map_err(Error::from);
            if let Err(error) = runtime.and_then(|runtime| runtime.block_on(run)) {
                // No failover excuses this, because a part of the load is missing from now on.
                load.clock.say(format_args!("a client has stopped: {error:#}"));
                let mut failures = load.failures.lock();
                failures.by_caller.entry("stopped clients").or_insert((0, format!("{error:#}"))).0 += 1;
            }
        });
        Running { _stop: stop }
    }

    /// Sends a request to the leader until it succeeds.
    pub async fn repeat<T>(
        &self,
        caller: Caller,
        mut request: impl AsyncFnMut(&BenchedServer) -> Result<T>,
    ) -> Result<T> {
        let mut first_failure = None;
        loop {
            if let Some(leader) = self.finder.leader() {
                let (address, cluster_id) = (leader.address, self.cluster_id());
                let leader = BenchedServer { address, pid: 0, cluster_id, tls: Tls::default() };
                let error = match caller.attempt(request(&leader)).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                self.failed(caller.name, &error);
                if first_failure.get_or_insert_with(Instant::now).elapsed() > REPEATED_FOR {
                    return Err(error.context(caller.name));
                }
            }
            sleep(caller.pause).await;
            self.finder.get_timestamp().await.context("find the leader")?;
        }
    }

    pub fn failed(&self, caller: &'static str, error: &Error) {
        let count = self.failures.lock().add(caller, error);
        // Thousands of clients may fail together.
        if let Some(count) = count.filter(|count| count.is_power_of_two()) {
            self.clock.say(format_args!("failure {count} of {caller}: {error:#}"));
        }
    }

    pub fn set_failover(&self, is_failover: bool) {
        self.failures.lock().is_failover = is_failover;
    }

    pub fn failures(&self) -> u64 {
        self.failures.lock().by_caller.values().map(|(count, _)| count).sum()
    }

    pub fn ensure_none_failed(&self) -> Result<()> {
        self.failures.lock().ensure_none()
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn only_a_failure_outside_the_failover_fails_the_run() {
        let mut failures = Failures { is_failover: true, ..Failures::default() };
        failures.add("lookups", &anyhow!("no leader"));
        assert!(failures.ensure_none().is_ok());
        failures.is_failover = false;
        failures.add("lookups", &anyhow!("no Region"));
        failures.add("lookups", &anyhow!("later"));
        assert_eq!(
            failures.ensure_none().unwrap_err().to_string(),
            "failed requests: 2 of lookups (no Region)"
        );
    }
}
