//! Checkers, which repair single Regions: show, pause and resume them. tikv/pd's `pd-ctl` has no such
//! command. We need it because a paused checker can block a repair.

use serde_json::json;

use crate::command::{Args, Command, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, escaped};

pub fn command() -> Command {
    Command::group(
        "checker",
        "pause or resume the checkers, which repair and merge regions",
        vec![
            Command::new("show", "<checker>", "show whether a checker is paused", Work::Ask(show)),
            Command::new("pause", "<checker> <delay_seconds>", "pause a checker", Work::Ask(pause)),
            Command::new("resume", "<checker>", "resume a checker", Work::Ask(resume)),
        ],
    )
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    Ok(ApiRequest::get(path(name)))
}

fn pause(args: &Args) -> Result<ApiRequest, Failure> {
    let [name, seconds] = args.exactly()?;
    let Ok(seconds) = seconds.parse::<u64>() else { return Err(Failure::usage()) };
    Ok(delay(name, seconds))
}

fn resume(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    Ok(delay(name, 0))
}

fn delay(name: &str, seconds: u64) -> ApiRequest {
    ApiRequest::post(path(name), json!({ "delay": seconds }))
}

fn path(name: &str) -> String {
    format!("/pd/api/v1/checker/{}", escaped(name))
}
