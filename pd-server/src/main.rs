//! The program: reads the configuration, starts a member, and serves until it is asked to stop.

mod allocator;

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::CommandFactory;
use pd_kv::redaction;
use pd_member::pd::Pd;
use pd_member::{MembershipEnd, MembershipEndReason, RemovalSource, StartError, Waiting};
use pd_records::config::{Config, Flags};
use pd_records::tso::WallClock;
use pd_records::{COMPATIBLE_VERSION, OWN_VERSION, logging};
use pd_server::server;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

/// Timeout of each step of a stop: first for connections to end, then for threads. It is short, because a person who
/// stops a whole group waits for each member.
const STOP_MAX: Duration = Duration::from_millis(500);

/// How long a removed member still serves, so that the client that removed it gets its response, and clients that know
/// only this member learn the addresses of the others.
const SERVE_AFTER_REMOVAL: Duration = Duration::from_secs(3);

/// Exit code of a member that must not be started again unchanged, because its directory is rejected for good (EX_CONFIG of
/// sysexits.h). A service manager can be configured not to restart after this code.
const EXIT_NO_RESTART: u8 = 78;

/// This member can no longer take part in its group. The reason is a refusal or lost entries, not a confirmed removal.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct MembershipEnded(String);

fn main() -> ExitCode {
    allocator::set_up();
    let flags = Flags::of_process();
    if flags.version {
        return print(&format!("pd-server {OWN_VERSION}\nspeaks as {COMPATIBLE_VERSION}"));
    }
    if let Some(kind) = flags.generate {
        return print(&kind.text(Flags::command().version(OWN_VERSION)));
    }
    let config = match Config::load(&flags) {
        Ok(config) => config,
        Err(error) => {
            say(&error.to_string());
            return ExitCode::FAILURE;
        }
    };
    if flags.config_check {
        for reason in &config.missing_hosts {
            say(&format!("warning: {reason}"));
        }
        let without_effect = named(&config.without_effect);
        return print(&format!("the configuration is good; known, without effect: {without_effect}"));
    }
    redaction::choose(config.redaction);
    match logging::start(&config.log).map_err(anyhow::Error::from).and_then(|()| run(config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            // Both outputs are needed: a person who starts the program reads standard error, and an operator reads the
            // log.
            error!(reason = format!("{reason:#}"), "pd-server exits with an error");
            say(&format!("{reason:#}"));
            let is_final = reason.downcast_ref::<StartError>().is_some_and(StartError::is_final);
            if is_final || reason.is::<MembershipEnded>() {
                ExitCode::from(EXIT_NO_RESTART)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

fn print(text: &str) -> ExitCode {
    match writeln!(std::io::stdout(), "{text}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&format!("cannot print: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints to standard error. If that fails, for example on a full disk, the exit code still shows the failure.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "pd-server: {text}");
}

fn run(config: Config) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .on_thread_park(allocator::collect_when_idle)
        .build()
        .context("cannot start threads")?;
    let result = runtime.block_on(async {
        tokio::select! {
            result = Box::pin(serve(config)) => result,
            never = allocator::wake_idle_threads() => match never {},
        }
    });
    // Does not wait for threads. Everything that must end in order has ended, or has used up its time.
    runtime.shutdown_background();
    result
}

async fn serve(config: Config) -> anyhow::Result<()> {
    info!(
        version = OWN_VERSION,
        speaks_as = COMPATIBLE_VERSION,
        pid = std::process::id(),
        "pd-server starts"
    );
    if !config.without_effect.is_empty() {
        warn!(settings = named(&config.without_effect), "known, without effect");
    }
    for reason in &config.missing_hosts {
        warn!(%reason, "nobody can connect to an advertised URL");
    }
    // Bind first, before anything is opened or written, because a busy port is the most common reason for a failed
    // start.
    let listeners = server::Listeners::bind(&config.client_urls, &config.tls).await?;
    let mut asked_to_stop = std::pin::pin!(asked_to_stop());
    let (waiting, begun) = (Waiting::default(), CancellationToken::new());
    tokio::spawn(server::run_before_start(listeners.clone(), waiting.clone(), begun.clone()));
    let pd = tokio::select! {
        started = Box::pin(Pd::start_reporting(config, WallClock::default(), &waiting)) => Arc::new(started?),
        signal = &mut asked_to_stop => {
            info!(signal = signal?, "stopped before joining the group");
            return Ok(());
        }
    };
    begun.cancel();
    let stop = CancellationToken::new();
    let mut serving = tokio::spawn(server::run(Arc::clone(&pd), listeners, stop.clone()));
    let mut membership_end = std::pin::pin!(pd.members.membership_end());
    let mut farewell = None;
    let served = tokio::select! {
        served = &mut serving => served,
        reported = &mut membership_end => {
            if matches!(reported.reason, MembershipEndReason::Removed(_)) {
                sleep(SERVE_AFTER_REMOVAL).await;
            }
            farewell = Some(reported);
            stop.cancel();
            timeout(STOP_MAX, &mut serving).await.unwrap_or(Ok(Ok(())))
        }
        signal = &mut asked_to_stop => {
            info!(signal = signal?, "stopping");
            pd.leadership.resign().await;
            stop.cancel();
            match timeout(STOP_MAX, &mut serving).await {
                Ok(served) => served,
                Err(_) => {
                    warn!("open connections are closed");
                    Ok(Ok(()))
                }
            }
        }
    };
    if timeout(STOP_MAX, pd.stop()).await.is_err() {
        // No data is lost, because acknowledged data is in the log.
        warn!("some tasks did not stop in time; exiting anyway");
    }
    served.context("the server's task failed")??;
    match farewell {
        // The removal was requested, so the exit code is 0. With another one, a service manager would start the process
        // again.
        Some(MembershipEnd {
            text,
            reason: MembershipEndReason::Removed(RemovalSource::ByState | RemovalSource::ByLeader),
        }) => {
            say(&text);
            info!("{text}");
        }
        // The member learned of this only from a refusal or from lost entries, so a person should look at it.
        Some(MembershipEnd {
            text,
            reason: MembershipEndReason::Removed(RemovalSource::ByRefusal) | MembershipEndReason::EntriesLost,
        }) => {
            return Err(MembershipEnded(text).into());
        }
        None => {}
    }
    info!("stopped");
    Ok(())
}

/// Resolves when the process is asked to stop. Returns the name of the signal.
async fn asked_to_stop() -> anyhow::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    Ok(tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        hung_up = hung_up() => hung_up?,
    })
}

/// Resolves when the terminal is closed. Never resolves if the process was started to ignore that (`nohup`).
async fn hung_up() -> anyhow::Result<&'static str> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
    // SIGHUP is the lowest bit.
    if ignored.is_none_or(|signals| signals & 1 == 1) {
        return std::future::pending().await;
    }
    signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?.recv().await;
    Ok("SIGHUP")
}

fn named(keys: &[String]) -> String {
    if keys.is_empty() { "none".to_owned() } else { keys.join(", ") }
}
