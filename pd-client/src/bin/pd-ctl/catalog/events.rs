//! `events`: what has happened in the cluster.

use std::time::UNIX_EPOCH;

use api::EventList;

use super::ago_ms;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::escaped;
use crate::session::Session;
use crate::{units, why};

const DAY_MS: u64 = 86_400_000;
/// `--around` shows this much time on each side.
const AROUND_MS: u64 = 15 * 60_000;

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
        .flag(Flag::text("store", None, "only events of these stores, such as 4, 10.0.0.1:20160 or zone=z1"))
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let mut path = match (args.flag("since"), args.flag("around")) {
        (Some(_), Some(_)) => return Err(Failure::typed("only one of --since and --around can be given\n")),
        (since, None) => format!("/pd/api/v2/events?since_ms={}", ago_ms("since", since.unwrap_or("1h"))?),
        (None, Some(time)) => {
            let at_ms = moment_ms(time, units::now_ms()).ok_or_else(|| {
                Failure::typed(format!("--around is {time:?}, which is not a time\n"))
                    .advise("for example, --around 02:30 or --around \"2026-05-04 02:30\", in UTC")
            })?;
            format!(
                "/pd/api/v2/events?since_ms={}&until_ms={}",
                at_ms.saturating_sub(AROUND_MS),
                at_ms + AROUND_MS
            )
        }
    };
    if let Some(store) = args.flag("store") {
        path += &format!("&store={}", escaped(store));
    }
    let (json, list): (_, EventList) = why::read(&session, path).await?;
    let mut lines: Vec<String> = list
        .more
        .then(|| "older events were left out; use --around to see them".to_owned())
        .into_iter()
        .collect();
    lines.extend(list.events.iter().map(|event| {
        let text = event.text.strip_prefix("ended ").unwrap_or(&event.text);
        format!("{}  {:9}  {text}", units::moment(event.at_ms), event.kind)
    }));
    lines.extend(lines.is_empty().then(|| "no events in this time".to_owned()));
    Ok(CommandOutput::listing(
        session.form,
        lines.iter().map(|line| units::plain(line) + "\n").collect(),
        json,
    ))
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
