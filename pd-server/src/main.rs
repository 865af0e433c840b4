//! The program: reads the configuration, starts a member, and serves until it is asked to stop.

mod allocator;

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::CommandFactory;
use pd_kv::redaction;
use pd_member::pd::Pd;
use pd_member::{StartError, watch_program};
use pd_process::logging;
use pd_records::config::{Config, Flags};
use pd_records::{COMPATIBLE_VERSION, OWN_VERSION};
use pd_server::lifecycle::{MembershipEnded, serve};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};

/// Exit code of a member that must not be started again unchanged, because its directory is rejected for good
/// (EX_CONFIG of sysexits.h). A service manager can be configured not to restart after this code.
const EXIT_NO_RESTART: u8 = 78;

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
        for mistake in &config.file_mistakes {
            say(&format!("warning: ignored: {mistake}"));
        }
        let verdict = if config.file_mistakes.is_empty() { "good" } else { "usable" };
        return print(&match config.without_effect.as_slice() {
            [] => format!("the configuration is {verdict}"),
            settings => format!(
                "the configuration is {verdict}; these settings have no effect: {}",
                settings.join(", ")
            ),
        });
    }
    redaction::choose(config.redaction);
    match logging::start(&config.log).map_err(anyhow::Error::from).and_then(|()| run(config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            // Both outputs are needed: a person who starts the program reads standard error, and an operator
            // reads the log.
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

/// Prints to standard error. If that fails, for example on a full disk, the exit code still shows the
/// failure.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "pd-server: {text}");
}

fn run(config: Config) -> anyhow::Result<()> {
    // The guides of tidb-operator tell people to wait for these words.
    info!("Welcome to Placement Driver (PD)");
    info!(
        version = OWN_VERSION,
        speaks_as = COMPATIBLE_VERSION,
        pid = std::process::id(),
        "pd-server starts"
    );
    if !config.without_effect.is_empty() {
        warn!(settings = config.without_effect.join(", "), "these settings have no effect");
    }
    for reason in &config.missing_hosts {
        warn!(%reason, "nobody can connect to an advertised URL");
    }
    for mistake in &config.file_mistakes {
        warn!("ignored in the configuration file: {mistake}");
    }
    // The kernel forgets the path once the file is replaced.
    let program = std::env::current_exe().unwrap_or_default();
    let started = |pd: &Arc<Pd>| drop(tokio::spawn(watch_program(program, pd.members.clone())));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .on_thread_park(allocator::collect_when_idle)
        .build()
        .context("cannot start threads")?;
    let result = runtime.block_on(async {
        tokio::select! {
            result = Box::pin(serve(config, asked_to_stop(), started)) => result,
            never = allocator::wake_idle_threads() => match never {},
        }
    });
    // Does not wait for threads. Everything that must end in order has ended, or has used up its time.
    runtime.shutdown_background();
    if let Some(removal) = result? {
        say(&removal);
        info!("{removal}");
    }
    info!("stopped");
    logging::finish();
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
