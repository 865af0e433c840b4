//! `events`: what has happened in the cluster.

use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use api::EventList;
use serde_json::json;

use super::ago_ms;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::{Failure, FailureKind};
use crate::request::escaped;
use crate::session::Session;
use crate::{jq, run, units, why};

const DAY_MS: u64 = 86_400_000;
/// `--around` shows this much time on each side.
const AROUND_MS: u64 = 15 * 60_000;
const POLL: Duration = Duration::from_secs(1);

pub fn command() -> Command {
    let about =
        "show what has happened: problems, changes of leader, stores and configuration, and operators";
    Command::new("events", "", about, Work::Flow(|session, args| Box::pin(show(session, args))))
        .flag(Flag::text("since", None, "how far to look back, such as 30m or 2d (default: 1h)"))
        .flag(Flag::text(
            "around",
            None,
            "15 min before and after this time in UTC, such as 02:30 or \"2026-05-04 02:30\"",
        ))
        .flag(Flag::switch(
            "follow",
            Some('f'),
            "keep printing new events (with -o json or --jq, one per line)",
        ))
        .flag(Flag::text("store", None, "only events of these stores, such as 4, 10.0.0.1:20160 or zone=z1"))
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let mut filter = args.flag("store").map(|store| format!("&store={}", escaped(store))).unwrap_or_default();
    let since_ms = match args.flag("around") {
        None => ago_ms("since", args.flag("since").unwrap_or("1h"))?,
        Some(_) if args.is_set("since") || args.is_set("follow") => {
            return Err(Failure::typed("--around cannot be combined with --since or --follow\n"));
        }
        Some(time) => {
            let at_ms = moment_ms(time, units::now_ms()).ok_or_else(|| {
                Failure::typed(format!("--around is {time:?}, which is not a time\n"))
                    .advise("for example, --around 02:30 or --around \"2026-05-04 02:30\", in UTC")
            })?;
            filter += &format!("&until_ms={}", at_ms + AROUND_MS);
            at_ms.saturating_sub(AROUND_MS)
        }
    };
    if args.is_set("follow") {
        return follow(&session, since_ms, &filter, args.jq()).await;
    }

    let (json, list) = read(&session, since_ms, &filter).await?;
    let text = if list.events.is_empty() { "no events in this time\n".to_owned() } else { lines(&list) };
    Ok(CommandOutput::with_json(text, json))
}

async fn read(session: &Session, since_ms: u64, filter: &str) -> Result<(String, EventList), Failure> {
    why::read(session, format!("/pd/api/v2/events?since_ms={since_ms}{filter}")).await
}

/// Prints events until the user interrupts it or closes the pipe. The events of one moment are written
/// together, and their times only increase, even across leaders. So no event is repeated or missed.
async fn follow(
    session: &Session,
    mut since_ms: u64,
    filter: &str,
    jq: Option<&str>,
) -> Result<CommandOutput, Failure> {
    let (_, mut list) = read(session, since_ms, filter).await?;
    loop {
        let text = match (jq, session.form) {
            (Some(jq), _) => list
                .events
                .iter()
                .map(|event| jq::filter(jq, &json!(event).to_string()))
                .collect::<Result<_, _>>()?,
            (None, Form::Json) => list.events.iter().map(|event| format!("{}\n", json!(event))).collect(),
            (None, Form::Usual | Form::Table) => lines(&list),
        };
        if !run::print(&text)? {
            return Ok(CommandOutput::words(""));
        }
        since_ms = list.events.last().map_or(since_ms, |event| event.at_ms + 1);
        list = poll(session, since_ms, filter).await?;
    }
}

/// Waits through an outage of PD, because that is when people watch the events.
async fn poll(session: &Session, since_ms: u64, filter: &str) -> Result<EventList, Failure> {
    let mut is_noted = false;
    loop {
        tokio::time::sleep(POLL).await;
        let failure = match read(session, since_ms, filter).await {
            Ok((_, list)) => return Ok(list),
            Err(failure) => failure,
        };
        if matches!(failure.kind, FailureKind::Refused(status) if status.is_client_error()) {
            return Err(failure);
        }
        if !is_noted {
            // If standard error is closed, the note cannot be shown anywhere.
            let _ = writeln!(
                std::io::stderr(),
                "note: retrying, because {}",
                units::plain(failure.words.trim_end())
            );
            is_noted = true;
        }
    }
}

fn lines(list: &EventList) -> String {
    let more = list.more.then(|| "older events were left out; use --around to see them".to_owned());
    let events = list.events.iter().map(|event| {
        let text = event.text.strip_prefix("ended ").unwrap_or(&event.text);
        format!("{}  {:9}  {text}", units::moment(event.at_ms), event.kind)
    });
    more.into_iter().chain(events).map(|line| units::plain(&line) + "\n").collect()
}

/// A time in UTC, with or without seconds. Without a date, it is the most recent such time.
fn moment_ms(text: &str, now_ms: u64) -> Option<u64> {
    let text = text.trim().trim_end_matches("UTC").trim_end_matches('Z').trim_end();
    let (date, time) = text.split_once([' ', 'T']).map_or((None, text), |(date, time)| (Some(date), time));
    let (hour, rest) = time.split_once(':')?;
    let seconds = if rest.contains(':') { "" } else { ":00" };
    let whole = format!("{} {hour:0>2}:{rest}{seconds}", date.unwrap_or("1970-01-01"));
    let ms = u64::try_from(
        humantime::parse_rfc3339_weak(&whole).ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis(),
    )
    .ok()?;
    if date.is_some() { Some(ms) } else { now_ms.checked_sub((now_ms + DAY_MS - ms) % DAY_MS) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_the_most_recent_one() {
        let now_ms = 1_700_000_000_000;
        let read = |text| moment_ms(text, now_ms).map(units::moment);
        for text in ["02:30", "2:30", "02:30:00 UTC", "2023-11-14 02:30", "2023-11-14T02:30:00Z"] {
            assert_eq!(read(text).as_deref(), Some("2023-11-14T02:30:00Z"), "{text}");
        }
        assert_eq!(read("23:00").as_deref(), Some("2023-11-13T23:00:00Z"));
        assert_eq!(["", "noon", "25:00", "2:3", "2023-11-14"].map(read), [const { None }; 5]);
    }
}
