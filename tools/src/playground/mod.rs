//! The playground: a cluster of real processes under load. People can watch it and break things, and at the
//! end it checks that no data was lost.

mod arguments;
mod cluster_view;
mod finish;
mod load;
mod play;
mod probes;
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

pub use arguments::Arguments;
pub use region_count::{RegionCount, count_regions};
pub use summary::Summary;

use screen::{Screen, UserInput, stopped};

const REPLICAS: usize = 3;

/// Runs the playground. The exit code is 0 only if every check of the summary passed.
pub async fn run(arguments: Arguments) -> ExitCode {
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
        Some(source) => Box::pin(real::play(screen, arguments, source, input)).await.map(|()| true),
        None => Ok(Box::pin(whole(screen, arguments, input)).await?.broken().is_empty()),
    }
}

/// Runs all stages, from the start of the cluster to the last line of output.
async fn whole(screen: &Screen, arguments: &Arguments, input: UserInput) -> Result<Summary> {
    let mut cluster = start::prepare(screen, arguments)?;
    let directory = cluster.directory().display().to_string();
    let played = match start::bring_up(screen, arguments, &mut cluster).await {
        Ok(up) => play::play(screen, arguments, input, &mut cluster, up).await,
        Err(error) => Err(error),
    };
    let broken = played.as_ref().map_or(true, |summary| !summary.broken().is_empty());
    if broken || arguments.keep {
        cluster.keep_files();
    }
    finish::stop(screen, &mut cluster).await?;
    if let Ok(summary) = &played {
        screen.print("");
        summary.lines().iter().for_each(|line| screen.print(line));
    }
    let logs = if broken {
        format!("data and logs: {directory} (see the *.log files, or run again with --log-level debug)")
    } else if arguments.keep {
        format!("data and logs: {directory}")
    } else {
        "data and logs are removed (use --keep to keep them)".to_string()
    };
    screen.print(&logs);
    played
}
