//! The program `store`: flags, logs, signals.

use std::io::Write as _;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use store::{Flags, Node, NodeConfig};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let flags = Flags::parse();
    match start(&flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If this cannot be written, the exit code still reports the error.
            let _ = writeln!(std::io::stderr(), "error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(flags: &Flags) -> anyhow::Result<()> {
    if let Some(kind) = flags.generate {
        writeln!(std::io::stdout(), "{}", kind.text(Flags::command()))?;
        return Ok(());
    }
    let filter = EnvFilter::try_new(&flags.log_level).map_err(|error| {
        anyhow::anyhow!("--log-level: `{}`: {error}; expected a level such as info", flags.log_level)
    })?;
    let config = flags.config()?;
    if flags.config_check {
        writeln!(std::io::stdout(), "the configuration is good: {} store(s)", config.stores.len())?;
        return Ok(());
    }
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    let log = log.with_writer(|| input::OneLine(std::io::stderr()));
    // Otherwise a log line that cannot be written would cause a panic.
    log.log_internal_errors(false).init();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let ended = runtime.block_on(run(config));
    // Everything that must be durable is on disk. Waiting for running scans and freeing memory would only
    // delay the exit.
    std::mem::forget(runtime);
    ended
}

async fn run(config: NodeConfig) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let asked_to_stop = async {
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        }
    };
    Ok(Node::serve(config, asked_to_stop).await?)
}
