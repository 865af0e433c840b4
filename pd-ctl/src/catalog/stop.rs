//! `ok-to-stop`, `hold` and `unhold`: stop stores without costing a Region its quorum.

mod old_leader;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::pin::pin;
use std::time::Duration;

use api::{Hold, HoldList, Step, StopCheck};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::plan::TIMEOUT;
use super::selection::ids;
use super::{SELECTOR, author, current_user, duration, selector};
use crate::client::LOOK_FIRST;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure};
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::{units, why};

const HOLDS: &str = "/pd/api/v2/holds";
const NO_HOLD: &str = "no hold: ";
const POLL: Duration = Duration::from_millis(250);
/// `hold` stops waiting once no leader has moved for this time.
const STANDSTILL: Duration = Duration::from_secs(15);
/// Followers count as lagging for a moment after their leader has moved, so a new hold waits this long for a
/// yes.
const SETTLING: Duration = Duration::from_secs(10);
/// Stores learn a state of DR Auto-Sync with one heartbeat, and confirm it with the next.
const DR_SETTLING: Duration = Duration::from_secs(60);
/// If `hold` takes longer, it says what an interruption leaves behind.
const NOTE_AFTER: Duration = Duration::from_secs(1);

pub fn ok_to_stop() -> Command {
    let about = "check whether stores may stop now (exits with 1 if a region or PD would lose its quorum)";
    Command::new("ok-to-stop", SELECTOR, about, Work::Flow(|session, args| Box::pin(check(session, args))))
        .flag(Flag::text(
            "max",
            None,
            "propose up to this many of them that may stop together (exits with 1 if there is none)",
        ))
}

pub fn hold() -> Command {
    let about = "reserve stores for a stop if that is safe: move their leaders away, and delay the repair of their replicas";
    Command::new(
        "hold",
        SELECTOR,
        about,
        Work::Flow(|session, args| Box::pin(reserve_with_note(session, args))),
    )
    .flag(Flag::text("for", Some("1h"), "how long to hold them, such as 30m or 2d (at most 7d)"))
    .flag(Flag::text("by", None, "who is holding them (default: the current user)"))
}

pub fn unhold() -> Command {
    let work = Work::Flow(|session, args| Box::pin(release(session, args)));
    Command::new("unhold", SELECTOR, "end your hold of stores", work).flag(Flag::text(
        "by",
        None,
        "whose hold to end (default: the current user's)",
    ))
}

pub fn hold_line(hold: &Hold) -> String {
    format!("on hold: {} until {} by {}", hold.selector, units::moment(hold.until_ms), hold.by)
}

async fn stop_check(session: &Session, selector: &str, query: &str) -> Result<(String, StopCheck), Failure> {
    let request = ApiRequest::get(format!("/pd/api/v2/ok-to-stop?stores={}{query}", escaped(selector)));
    why::read_response(session, &ApiRequest { timeout: Some(TIMEOUT), ..request }).await
}

async fn check(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let max = args.flag("max").map(|max| format!("&max={}", escaped(max))).unwrap_or_default();
    let (json, check) = stop_check(&session, &selector(&args)?, &max).await?;
    let verdict = |check: &StopCheck| -> Vec<String> {
        let reasons = check.reasons.iter().map(|reason| format!("  {reason}"));
        [check.summary.clone()].into_iter().chain(reasons).collect()
    };
    let (is_safe, mut lines) = match check.batch.as_deref().filter(|batch| !batch.is_empty()) {
        Some(batch) => {
            let all = units::count(check.stores.len() as u64, "store");
            let mut lines = vec![format!("{} of the {all} may stop together: {}", batch.len(), ids(batch))];
            // The first response gives reasons only for the whole selection, but the batch may need a warning
            // about its hosts.
            let (_, own) = stop_check(&session, &ids(batch), "").await?;
            if own.ok && !own.reasons.is_empty() {
                lines.extend(verdict(&own));
            }
            (true, lines)
        }
        None => (check.ok, verdict(&check)),
    };
    lines.extend(Step::of_response(&check.steps, &check.next).iter().map(Step::to_string));
    let response =
        CommandOutput::with_json(lines.iter().map(|line| units::plain(line) + "\n").collect(), json);
    Ok(CommandOutput { code: if is_safe { 0 } else { FAILED }, ..response })
}

/// `holder` is the name and value of a parameter.
async fn end_hold(session: &Session, selector: &str, holder: (&str, &str)) -> Result<HoldList, Failure> {
    let request = ApiRequest::delete(format!(
        "{HOLDS}?stores={}&{}={}",
        escaped(selector),
        holder.0,
        escaped(holder.1)
    ));
    match why::read_response(session, &request.show(Show::Body)).await {
        Err(failure) if old_leader::lacks(holder.0, &failure) => {
            old_leader::end_hold(session, selector, holder.1).await
        }
        result => Ok(result?.1),
    }
}

async fn release(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let holder = if args.flag("by").is_some() { "by" } else { "user" };
    let left = end_hold(&session, &selector(&args)?, (holder, &author(&args))).await?;
    let lines = left.holds.iter().map(|hold| format!("still {}\n", units::plain(&hold_line(hold))));
    Ok(CommandOutput::words("Success!\n".to_owned() + &lines.collect::<String>()))
}

/// The selector as PD records it, and the command that ends its hold.
fn selector_and_unhold(args: &Args) -> Result<(String, Step), Failure> {
    let typed: String = selector(args)?.split_whitespace().collect();
    let unhold = match args.flag("by") {
        Some(by) if by.chars().all(|c| c.is_alphanumeric() || "-_.@".contains(c)) => {
            format!("{typed} --by {by}")
        }
        Some(by) => format!("{typed} --by '{}'", by.replace('\'', r"'\''")),
        None => typed.clone(),
    };
    Ok((typed, Step::unhold(unhold)))
}

/// The note comes in advance, because a signal handler would stay installed for the later commands of this
/// process.
async fn reserve_with_note(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let (_, unhold) = selector_and_unhold(&args)?;
    let mut reserved = pin!(reserve(session, args, SETTLING));
    if let Ok(result) = timeout(NOTE_AFTER, &mut reserved).await {
        return result;
    }
    let note =
        format!("do not stop the stores yet. If you interrupt this, end the hold with: {}", unhold.action);
    // If standard error is closed, the note cannot be shown anywhere.
    let _ = writeln!(std::io::stderr(), "note: {}", units::plain(&note));
    reserved.await
}

async fn request_hold(session: &Session, args: &Args, for_s: u64) -> Result<(String, HoldList), Failure> {
    let post = async |body| {
        let request = ApiRequest::post(HOLDS, body).show(Show::Body).with_error_prefix("");
        why::read_response(session, &ApiRequest { timeout: Some(TIMEOUT), ..request }).await
    };
    let body = json!({ "stores": selector(args)?, "for_s": for_s, "by": author(args) });
    let mut with_user = body.clone();
    if author(args) != current_user(args) {
        with_user["user"] = current_user(args).into();
    }
    match post(with_user).await {
        Err(failure) if old_leader::lacks("user", &failure) => post(body).await,
        result => result,
    }
}

async fn reserve(session: Session, args: Args, settling: Duration) -> Result<CommandOutput, Failure> {
    let (for_s, by) = (duration("for", args.flag("for").unwrap_or_default())?.as_secs(), author(&args));
    let (typed, unhold) = selector_and_unhold(&args)?;
    let (_, earlier): (_, HoldList) = why::read(&session, HOLDS.to_owned()).await?;
    let (mut json, list) = request_hold(&session, &args, for_s).await.map_err(|failure| {
        if failure.advice.as_deref() != Some(LOOK_FIRST) {
            return failure.after(NO_HOLD);
        }
        failure.advise(format!(
            "do not stop the stores, although they may be on hold now. Repeat the command, or end the hold with: {}", unhold.action
        ))
    })?;
    let own =
        list.holds.into_iter().zip(list.leaders).rfind(|(hold, _)| hold.selector == typed && hold.by == by);
    let Some((hold, mut leaders)) = own else { return Err(Failure::local("the hold has already ended\n")) };
    let is_own = |known: &Hold| (&known.by, &known.stores) == (&hold.by, &hold.stores);
    let mut moved_at = Instant::now();
    while leaders > 0 && moved_at.elapsed() < STANDSTILL {
        sleep(POLL).await;
        // The hold survives a change of PD's leader, so errors only count as a standstill.
        let Ok((newer, list)) = why::read::<HoldList>(&session, HOLDS.to_owned()).await else { continue };
        let Some((_, left)) = list.holds.iter().zip(list.leaders).find(|(known, _)| is_own(known)) else {
            return Err(Failure::local("the hold has ended before its leaders had moved\n"));
        };
        if left < leaders {
            (leaders, moved_at) = (left, Instant::now());
        }
        json = newer;
    }

    // A hold is renewed without a check, and another store can fail while the leaders move.
    let own = || earlier.holds.iter().filter(|known| known.by == by && known.until_ms > hold.since_ms);
    let is_renewal = hold.stores.iter().all(|store| own().any(|known| known.stores.contains(store)));
    let check =
        settled_check(&session, &selector(&args)?, if is_renewal { Duration::ZERO } else { settling }).await;
    // The stores of a renewed hold may have stopped already, so it stays in any case.
    if !is_renewal && !check.as_ref().is_ok_and(|check| check.ok) {
        let ended = end_hold(&session, &ids(&hold.stores), ("by", &by)).await;
        ended.map_err(|failure| {
            failure.advise(format!("the stores must not stop, but may still be on hold: {}", unhold.action))
        })?;
        let check = check.map_err(|failure| failure.after(NO_HOLD))?;
        let reasons: Vec<String> =
            [check.summary].into_iter().chain(check.reasons.into_iter().take(1)).collect();
        return Err(Failure::local(format!("{NO_HOLD}{}\n", units::plain(&reasons.join("; ")))));
    }
    let check = check.map_err(|failure| {
        failure.advise(format!(
            "the hold was renewed, but check before you stop a store: pd-ctl ok-to-stop {typed}"
        ))
    })?;
    let state = match leaders {
        _ if !check.ok => check.summary,
        _ if !hold.failed.is_empty() => {
            format!("the hold delays the repair of stores that had already failed: {}", ids(&hold.failed))
        }
        0 if !check.reasons.is_empty() => check.summary,
        0 => "the stores lead no regions and may stop".to_owned(),
        _ => format!(
            "the stores may stop, but {} did not move, so those regions will pause for an election",
            units::count(leaders, "leader")
        ),
    };
    let (next, code) = if check.ok { (unhold, 0) } else { (Step::ok_to_stop(typed), FAILED) };
    let reasons = check.reasons.iter().map(|reason| format!("  {reason}"));
    let lines = [hold_line(&hold), state].into_iter().chain(reasons).chain([next.to_string()]);
    Ok(CommandOutput {
        code,
        ..CommandOutput::with_json(lines.map(|line| units::plain(&line) + "\n").collect(), json)
    })
}

/// Repeats the check for up to `patience`, until it says yes.
async fn settled_check(session: &Session, selector: &str, patience: Duration) -> Result<StopCheck, Failure> {
    let began = Instant::now();
    loop {
        let check = stop_check(session, selector, "").await.map(|(_, check)| check);
        let patience = if check.as_ref().is_ok_and(|it| it.awaits_dr_state) { DR_SETTLING } else { patience };
        if check.as_ref().is_ok_and(|check| check.ok) || began.elapsed() >= patience {
            return check;
        }
        sleep(2 * POLL).await;
    }
}
