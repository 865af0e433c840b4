//! The playground: a cluster of real processes under load. People can watch it and break things, and at the
//! end it checks that no data was lost.

mod arguments;
mod cluster_view;
mod finish;
mod load;
mod play;
mod probes;
#[cfg(feature = "real")]
mod real;
mod region_count;
mod schedule;
mod screen;
mod start;
mod summary;
mod table;
mod zones;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;

use arguments::Arguments;
use screen::{Screen, UserInput, stopped};

const REPLICAS: usize = 3;

/// The exit code is 0 only if no check of the summary has failed.
#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let screen = Screen::open();
    let outcome = match UserInput::listen(screen.is_terminal()) {
        Ok(input) => {
            let at_once = stopped(input.stops(), 2);
            tokio::select! {
                outcome = passes(&screen, &arguments, input) => outcome,
                // Dropping the other future kills every process.
                () = at_once => Err(anyhow::anyhow!("stopped immediately; nothing was checked")),
            }
        }
        Err(error) => Err(error),
    };
    screen.redraw(Vec::new());
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            screen.print(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    }
}

async fn passes(screen: &Screen, arguments: &Arguments, input: UserInput) -> Result<bool> {
    match &arguments.real {
        #[cfg(not(feature = "real"))]
        Some(source) => anyhow::bail!("this build lacks --real. Run: make playground ARGS='--real {source}'"),
        #[cfg(feature = "real")]
        Some(source) => Box::pin(real::play(screen, arguments, source, input)).await.map(|()| true),
        None => Box::pin(whole(screen, arguments, input)).await,
    }
}

/// Runs all stages, from the start of the cluster to the last line of output. Returns false if a check fails.
async fn whole(screen: &Screen, arguments: &Arguments, input: UserInput) -> Result<bool> {
    let mut cluster = start::prepare(screen, arguments)?;
    let directory = cluster.directory().display().to_string();
    let started = tokio::select! {
        up = start::bring_up(screen, arguments, &mut cluster) => up.map(Some),
        () = stopped(input.stops(), 1) => Ok(None),
    };
    let played = match started {
        Ok(Some(up)) => play::play(screen, arguments, input, &mut cluster, up).await.map(Some),
        Ok(None) => Ok(None),
        Err(error) => Err(error),
    };

    let broken = !played.as_ref().is_ok_and(|summary| summary.iter().all(|it| it.broken().is_empty()));
    if broken || arguments.keep {
        cluster.keep_files();
    }
    finish::stop(screen, &mut cluster).await?;
    match &played {
        Ok(Some(summary)) => {
            screen.print("");
            summary.lines().iter().for_each(|line| screen.print(line));
        }
        Ok(None) => screen.print("stopped during the start; nothing was checked"),
        Err(_) => {}
    }

    let logs = if broken {
        format!("data and logs: {directory} (see the *.log files, or run again with --log-level debug)")
    } else if arguments.keep {
        format!("data and logs: {directory}")
    } else {
        "data and logs are removed (use --keep to keep them)".to_string()
    };
    screen.print(&logs);
    played.map(|_| !broken)
}
