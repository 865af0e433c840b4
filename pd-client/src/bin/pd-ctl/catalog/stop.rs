//! `ok-to-stop`, `hold` and `unhold`: stop stores without costing a Region its quorum.

use std::time::Duration;

use api::{Hold, HoldList, StopCheck};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::plan::TIMEOUT;
use super::{author, duration, selector};
use crate::answer::Answer;
use crate::command::{Args, Command, Flag, Work};
use crate::failure::{FAILED, Failure};
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::{units, why};

const HOLDS: &str = "/pd/api/v2/holds";
const STORES: &str = "<store_id|label=value>...";
const POLL: Duration = Duration::from_millis(250);
/// `hold` stops waiting once no leader has moved for this time.
const STANDSTILL: Duration = Duration::from_secs(15);

pub fn ok_to_stop() -> Command {
    let about = "check whether stores may stop now (exits with 1 if a region would lose its quorum)";
    Command::new("ok-to-stop", STORES, about, Work::Flow(|session, args| Box::pin(check(session, args))))
        .flag(Flag::text(
            "max",
            None,
            "propose up to this many of them that may stop together (exits with 1 if there is none)",
        ))
}

pub fn hold() -> Command {
    let about = "reserve stores for a stop if that is safe: move their leaders away, and delay the repair of their replicas";
    Command::new("hold", STORES, about, Work::Flow(|session, args| Box::pin(reserve(session, args))))
        .flag(Flag::text("for", Some("1h"), "how long to hold them, such as 30m or 2d (at most 7d)"))
        .flag(Flag::text("by", None, "who is holding them (default: the current user)"))
}

pub fn unhold() -> Command {
    let end = |args: &Args| Ok(ApiRequest::delete(format!("{HOLDS}?stores={}", escaped(&selector(args)?))));
    Command::new("unhold", STORES, "end the hold of stores", Work::Ask(end))
}

pub fn hold_line(hold: &Hold) -> String {
    format!("on hold: {} until {} by {}", hold.selector, units::moment(hold.until_ms), hold.by)
}

async fn stop_check(session: &Session, args: &Args, query: &str) -> Result<(String, StopCheck), Failure> {
    let request =
        ApiRequest::get(format!("/pd/api/v2/ok-to-stop?stores={}{query}", escaped(&selector(args)?)));
    why::read_answer(session, &ApiRequest { timeout: Some(TIMEOUT), ..request }).await
}

async fn check(session: Session, args: Args) -> Result<Answer, Failure> {
    let max = args.flag("max").map(|max| format!("&max={}", escaped(max))).unwrap_or_default();
    let (json, check) = stop_check(&session, &args, &max).await?;
    let (is_safe, mut lines) = match check.batch.filter(|batch| !batch.is_empty()) {
        Some(batch) => {
            let ids = batch.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
            (
                true,
                vec![format!(
                    "{} of the {} may stop together: {ids}",
                    batch.len(),
                    units::count(check.stores.len() as u64, "store")
                )],
            )
        }
        None => (
            check.ok,
            [check.summary]
                .into_iter()
                .chain(check.reasons.iter().map(|reason| format!("  {reason}")))
                .collect(),
        ),
    };
    lines.extend(check.next.iter().map(|next| format!("next: {next}")));
    let answer = Answer::with_json(lines.iter().map(|line| units::plain(line) + "\n").collect(), json);
    Ok(Answer { code: if is_safe { 0 } else { FAILED }, ..answer })
}

async fn reserve(session: Session, args: Args) -> Result<Answer, Failure> {
    let for_s = duration("for", args.flag("for").unwrap_or_default())?.as_secs();
    let request =
        ApiRequest::post(HOLDS, json!({ "stores": selector(&args)?, "for_s": for_s, "by": author(&args) }));
    let request =
        ApiRequest { timeout: Some(TIMEOUT), ..request.show(Show::Body).with_error_prefix("no hold: ") };
    let (mut json, list): (_, HoldList) = why::read_answer(&session, &request).await?;
    let typed: String = selector(&args)?.split_whitespace().collect();
    let own = list.holds.into_iter().zip(list.leaders).rfind(|(hold, _)| hold.selector == typed);
    let Some((hold, mut leaders)) = own else { return Err(Failure::local("the hold has already ended\n")) };
    let mut moved_at = Instant::now();
    while leaders > 0 && moved_at.elapsed() < STANDSTILL {
        sleep(POLL).await;
        // The hold survives a change of PD's leader, so errors only count as a standstill.
        let Ok((newer, list)) = why::read::<HoldList>(&session, HOLDS.to_owned()).await else { continue };
        let left = list.holds.iter().zip(list.leaders).find(|(known, _)| known.stores == hold.stores);
        let Some((_, left)) = left else {
            return Err(Failure::local("the hold has ended before its leaders had moved\n"));
        };
        if left < leaders {
            (leaders, moved_at) = (left, Instant::now());
        }
        json = newer;
    }
    // A hold is renewed without a check, and another store can fail while the leaders move.
    let (_, check) = stop_check(&session, &args, "").await?;
    let state = match leaders {
        _ if !check.ok => check.summary,
        0 => "the stores lead no regions and may stop".to_owned(),
        _ => format!(
            "the stores may stop, but {} did not move, so those regions will pause for an election",
            units::count(leaders, "leader")
        ),
    };
    let (next, code) = if check.ok { ("unhold", 0) } else { ("ok-to-stop", FAILED) };
    let lines = [hold_line(&hold), state, format!("next: pd-ctl {next} {}", hold.selector)];
    Ok(Answer { code, ..Answer::with_json(lines.map(|line| units::plain(&line) + "\n").concat(), json) })
}
