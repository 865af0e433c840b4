//! The cluster as a whole, and the health, log levels and response times of its members.

use std::time::Instant;

use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client;
use crate::command::{Args, Command, Work};
use crate::command_output::CommandOutput;
use crate::failure::{Failure, FailureKind};
use crate::request::{ApiRequest, Show};
use crate::session::Session;
use crate::table::HEALTH;

pub fn command() -> Command {
    Command::new("cluster", "", "show the cluster's ID and number of replicas", Work::Ask(cluster))
        .with(vec![Command::new("status", "", "show the cluster status", Work::Ask(status))])
}

pub fn health() -> Command {
    Command::new(
        "health",
        "",
        "show which PD members are healthy, even without a leader",
        Work::Ask(members_health),
    )
}

pub fn log() -> Command {
    let about = "set the log level of all members, or of one";
    Command::new(
        "log",
        "[fatal|error|warn|info|debug] [addr]",
        about,
        Work::Flow(|s, a| Box::pin(level(s, a))),
    )
}

pub fn min_resolved_ts() -> Command {
    Command::new(
        "min-resolved-ts",
        "",
        "show the lowest resolved timestamp of all stores",
        Work::Ask(resolved),
    )
}

pub fn ping() -> Command {
    let about = "measure the round-trip time to PD";
    Command::new("ping", "", about, Work::Flow(|s, a| Box::pin(round_trip(s, a))))
}

fn cluster(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let ask =
        ApiRequest::get("/pd/api/v1/cluster").with_error_prefix("Failed to get the cluster information: ");
    Ok(ask.show(Show::Trimmed))
}

fn status(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let ask =
        ApiRequest::get("/pd/api/v1/cluster/status").with_error_prefix("Failed to get the cluster status: ");
    Ok(ask.show(Show::Trimmed))
}

fn members_health(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let ask = ApiRequest::get("/pd/api/v1/health").with_error_prefix("Failed to get health: ");
    Ok(ask.show(Show::Trimmed).layout(&HEALTH))
}

fn resolved(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get("/pd/api/v1/min-resolved-ts").with_error_prefix("Failed to get min resolved ts: "))
}

async fn round_trip(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let begun = Instant::now();
    let ask = ApiRequest::get("/pd/api/v1/ping").with_error_prefix("Failed to ping: ");
    ask.send(&session).await?;
    Ok(CommandOutput::words(format!("time: {:?}\n", begun.elapsed())))
}

/// Each member has its own log, so without an address the level is set on all of them.
async fn level(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(2)?;
    let level = args.word(0).ok_or_else(Failure::usage)?;
    let body = json!(level);
    let targets = match args.word(1) {
        Some(address) => client::endpoints(address)?,
        None => members(&session).await?,
    };
    let (mut done, mut failures) = (Vec::new(), Vec::new());
    // A member that does not respond must not keep the others from getting the level.
    for target in targets {
        match level_of(&session, &target, &body).await {
            Ok(()) => done.push(target),
            Err(failure) => failures.push((target, failure)),
        }
    }
    let wrong = failures
        .iter()
        .position(|(_, failure)| failure.kind == FailureKind::Refused(StatusCode::BAD_REQUEST));
    if let Some(at) = wrong {
        return Err(failures.swap_remove(at).1.advise("valid levels are fatal, error, warn, info and debug"));
    }
    match failures.into_iter().next() {
        None => Ok(CommandOutput::words("Success!\n")),
        Some((member, failure)) if done.is_empty() => Err(failure.advise(format!("this failed on {member}"))),
        Some((member, failure)) => {
            Err(failure
                .advise(format!("this failed on {member}, but the level was set on: {}", done.join(", "))))
        }
    }
}

async fn level_of(session: &Session, member: &str, level: &Value) -> Result<(), Failure> {
    let failed = "Failed to set log level: ";
    let sent = session.http.ask(member, &Method::POST, "/pd/api/v1/admin/log", Some(level), true).await;
    let reply = sent.map_err(|failure| failure.after(failed))?;
    if reply.status.is_success() {
        return Ok(());
    }
    let words = format!("{failed}[{}] {}\n", reply.status.as_u16(), reply.body);
    Err(Failure::refused(reply.status, words))
}

/// One client address of each member. Any member can respond to this, even without a leader.
pub(super) async fn members(session: &Session) -> Result<Vec<String>, Failure> {
    let response = ApiRequest::get("/pd/api/v1/health")
        .with_error_prefix("Failed to get members: ")
        .send(session)
        .await?;
    let members: Value = serde_json::from_str(&response.text)
        .map_err(|error| Failure::local(format!("the member list has an unexpected format: {error}\n")))?;
    let listed = members.as_array().into_iter().flatten();
    listed.filter_map(|member| member["client_urls"][0].as_str()).map(endpoint).collect()
}

/// Sends a request to each member, for data that only this member has. A member that does not respond must
/// not hide the responses of the others. So the second list names the missing members, with the reasons.
pub(super) async fn ask_members<T: DeserializeOwned>(
    session: &Session,
    path: &str,
    body: Option<&Value>,
) -> Result<(Vec<T>, Vec<String>), Failure> {
    let (mut responses, mut missing) = (Vec::new(), Vec::new());
    for member in members(session).await? {
        match ask_member(session, &member, path, body).await {
            Ok(response) => responses.push(response),
            Err(reason) => missing.push(format!("{member}: {}", reason.trim_end())),
        }
    }
    Ok((responses, missing))
}

async fn ask_member<T: DeserializeOwned>(
    session: &Session,
    member: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<T, String> {
    let reply = session.http.ask(member, &Method::GET, path, body, true).await;
    let reply = reply.map_err(|failure| failure.words)?;
    if !reply.status.is_success() {
        return Err(format!("[{}] {}", reply.status.as_u16(), reply.body));
    }
    serde_json::from_str(&reply.body).map_err(|error| error.to_string())
}

fn endpoint(url: &str) -> Result<String, Failure> {
    let mut found = client::endpoints(url)?;
    found.pop().ok_or_else(|| Failure::local(format!("a member has no valid address: {url:?}\n")))
}
