//! All commands, with one file per noun. The module `unsupported` lists the commands of tikv/pd's `pd-ctl`
//! that are missing.

mod abandon;
mod adopt;
mod affinity;
mod audit;
mod bundle;
mod checker;
mod cluster;
pub mod config;
mod draft;
mod events;
pub mod gc;
mod hand_back;
mod heat;
mod hot;
mod keyspace;
mod keyspace_range;
mod label;
mod loss;
mod maintenance;
mod member;
mod mute;
mod operator;
mod placement;
mod plan;
mod recover;
mod region;
mod region_key;
mod region_label;
mod resource_manager;
mod rules;
mod scheduler;
mod selection;
mod shadow;
mod snapshot;
mod status;
mod stop;
mod store;
mod store_limit;
mod tiflash_key;
pub mod tso;
mod unsafe_recovery;
mod why;

use std::sync::LazyLock;
use std::time::Duration;

use api::{Subject, Why};

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, escaped};
use crate::session::Session;
use crate::{completion, help, manual, top, units};

/// The usage of a command that accepts a selector.
const SELECTOR: &str = "<store_id|address|host|label=value>...";

pub static ROOT: LazyLock<Command> = LazyLock::new(|| {
    let sections = [
        (
            "Everyday",
            vec![
                status::command(),
                top::command(),
                why::command(),
                events::command(),
                store::command(),
                region::command(),
                member::command(),
                config::command(),
            ],
        ),
        (
            "Maintenance",
            vec![
                stop::ok_to_stop(),
                stop::hold(),
                stop::unhold(),
                plan::command(),
                loss::command(),
                mute::mute(),
                mute::unmute(),
                maintenance::command(),
            ],
        ),
        (
            "Placement and Scheduling",
            vec![
                rules::command(),
                label::command(),
                heat::command(),
                hot::command(),
                operator::command(),
                scheduler::command(),
                checker::command(),
                affinity::command(),
            ],
        ),
        (
            "Diagnostic",
            vec![
                cluster::health(),
                cluster::ping(),
                cluster::command(),
                audit::command(),
                bundle::command(),
                cluster::log(),
                tso::command(),
            ],
        ),
        (
            "Tenant and Garbage Collection",
            vec![
                keyspace::command(),
                resource_manager::command(),
                gc::states(),
                gc::service_safe_points(),
                cluster::min_resolved_ts(),
            ],
        ),
        ("Backup and Recovery", vec![snapshot::command(), recover::command(), unsafe_recovery::command()]),
        ("Migration", vec![shadow::command(), adopt::command(), hand_back::command()]),
        ("Other", vec![help_of(), completion::command(), exit(), store::deprecated()]),
    ];
    let commands = sections.into_iter().flat_map(|(section, commands)| {
        commands.into_iter().map(move |command| Command { section, ..command })
    });
    Command::group("pd-ctl", "Command-line tool of pd-rs", commands.collect())
});

fn exit() -> Command {
    Command::new("exit", "", "leave the interactive shell", Work::Local(leave))
}

/// The shell handles `exit` itself, before this function is called. Elsewhere there is nothing to exit from.
fn leave(args: &Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    Ok(CommandOutput::words(""))
}

fn help_of() -> Command {
    Command::new("help", "[command]...", "show the help of a command", Work::Local(show_help))
        .flag(Flag::switch("man", None, "print the man page for all commands"))
}

fn show_help(args: &Args) -> Result<CommandOutput, Failure> {
    if args.is_set("man") {
        args.exactly::<0>()?;
        return Ok(CommandOutput::words(manual::page(&ROOT)));
    }
    let (mut command, mut path) = (&*ROOT, Vec::new());
    for word in &args.words {
        let Some(child) = command.child(word) else {
            return Err(Failure::typed(format!("Unknown help topic {word:?}\n"))
                .advise("`pd-ctl help` lists the commands"));
        };
        path.push(child.name);
        command = child;
    }
    Ok(CommandOutput::words(help::of(&ROOT, &path)))
}

/// Parses the value of a flag that is a duration.
fn duration(flag: &str, value: &str) -> Result<Duration, Failure> {
    humantime::parse_duration(value).map_err(|error| {
        Failure::typed(format!("--{flag} is {value:?}: {error}\n"))
            .advise(format!("for example, --{flag} 30m, 1h or 2d"))
    })
}

/// The time that the value of a flag points back to, in ms since 1970.
fn ago_ms(flag: &str, value: &str) -> Result<u64, Failure> {
    Ok(units::now_ms().saturating_sub(u64::try_from(duration(flag, value)?.as_millis()).unwrap_or(u64::MAX)))
}

/// The value of `--by`, or else the current user.
fn author(args: &Args) -> String {
    args.flag("by").map_or_else(|| current_user(args), str::to_owned)
}

/// The user who logs in to PD, or else the account on this machine, which several people may share.
fn current_user(args: &Args) -> String {
    let login = args.flag("user").map(str::to_owned).or_else(|| std::env::var("PD_USER").ok());
    // A password can follow the name.
    let name = login.and_then(|login| login.split(':').next().map(str::to_owned));
    let mut names = name.into_iter().chain(std::env::var("USER"));
    names.find(|name| !name.is_empty()).unwrap_or_else(|| "pd-ctl".to_owned())
}

/// The arguments as one selector of stores, such as `4,7` or `zone=z1`.
fn selector(args: &Args) -> Result<String, Failure> {
    if args.words.iter().all(|word| word.trim().is_empty()) {
        return Err(Failure::usage().advise(
            "name stores by ID, address, host or label, such as 4,7 or zone=z1; `pd-ctl -o table store` lists them",
        ));
    }
    Ok(args.words.join(","))
}

/// A selector as the last part of a path.
fn store_path(args: &Args) -> Result<String, Failure> {
    selector(args).map(|selector| escaped(&selector))
}

/// Replaces an address in `--store` by the ID of its store, for requests that accept only an ID.
async fn with_store_id(session: &Session, mut args: Args) -> Result<Args, Failure> {
    let Some(store) = args.flags.get_mut("store").filter(|store| store.parse::<u64>().is_err()) else {
        return Ok(args);
    };
    let (_, found): (_, Why) =
        crate::why::read(session, format!("/pd/api/v2/why/store/{}", escaped(store))).await?;
    let Subject::Store(id) = found.subject else {
        return Err(Failure::typed(format!(
            "--store is {store:?}, but must be the ID or address of one store\n"
        )));
    };
    *store = id.to_string();
    Ok(args)
}

/// Like [`Work::Ask`], for a command with `--store`.
async fn ask_about_store(
    session: Session,
    args: Args,
    ask: fn(&Args) -> Result<ApiRequest, Failure>,
) -> Result<CommandOutput, Failure> {
    ask(&with_store_id(&session, args).await?)?.send(&session).await
}

/// Parses an unsigned number. The error has the same text as in tikv/pd.
fn number(text: &str) -> Result<u64, Failure> {
    let why = match text.parse::<u64>() {
        Ok(number) => return Ok(number),
        Err(error) if *error.kind() == std::num::IntErrorKind::PosOverflow => "value out of range",
        Err(_) => "invalid syntax",
    };
    Err(Failure::typed(format!("strconv.ParseUint: parsing {text:?}: {why}\n")))
}

/// Parses a number. If this fails, the error is `words`.
fn number_or(text: &str, words: &str) -> Result<u64, Failure> {
    text.parse().map_err(|_| Failure::typed(format!("{words}\n")))
}
