//! `audit`: shows the audit log. Each member has its own, so the command asks all of them.

use std::fmt::Write as _;

use api::{AuditEntry, AuditList};

use super::ago_ms;
use super::cluster::ask_members;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure};
use crate::session::Session;
use crate::units::{moment, plain};

pub fn command() -> Command {
    let about = "show who changed what, from the audit logs of all members";
    Command::new("audit", "", about, Work::Flow(|session, args| Box::pin(show(session, args))))
        .flag(Flag::text("since", Some("1h"), "how far to look back, such as 30m or 2d"))
        .flag(Flag::text("until", None, "omit changes more recent than this, such as 10m"))
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let since_ms = ago_ms("since", args.flag("since").unwrap_or_default())?;
    let mut path = format!("/pd/api/v2/audit?since_ms={since_ms}");
    if let Some(until) = args.flag("until") {
        let until_ms = ago_ms("until", until)?;
        if until_ms <= since_ms {
            return Err(Failure::typed("--until must be shorter than --since\n")
                .advise("for example, --since 2d --until 1d"));
        }
        let _ = write!(path, "&until_ms={until_ms}");
    }
    let (lists, missing) = ask_members::<AuditList>(&session, &path, None).await?;
    if lists.is_empty() {
        return Err(Failure::local(format!("no member returned its audit log: {}\n", missing.join("; "))));
    }
    let json = serde_json::to_string(&lists).unwrap_or_default();
    let response = CommandOutput::with_json(text(&lists, &missing), json);
    Ok(CommandOutput { code: if missing.is_empty() { 0 } else { FAILED }, ..response })
}

/// One line for each change, the oldest first. The members whose log is missing follow.
fn text(lists: &[AuditList], missing: &[String]) -> String {
    let mut lines: Vec<(u64, String)> = lists
        .iter()
        .flat_map(|list| list.entries.iter().map(|it| (it.at_ms, line(&list.member, it))))
        .collect();
    lines.sort();
    let mut text: String = lines.into_iter().map(|(_, line)| line + "\n").collect();
    for list in lists.iter().filter(|list| list.more) {
        let member = plain(&list.member);
        let _ = writeln!(
            text,
            "older changes of {member} were omitted. Use --until 10m to see those from more than 10 min ago"
        );
    }
    for reason in missing {
        let _ = writeln!(text, "the changes of one member are missing: {}", plain(reason));
    }
    text
}

fn line(member: &str, entry: &AuditEntry) -> String {
    let AuditEntry { at_ms, by, caller, from, request, body, changes } = entry;
    let mut line = format!("{} {member}: {by}", moment(*at_ms));
    if !caller.is_empty() {
        let _ = write!(line, " ({caller})");
    }
    let _ = write!(line, " from {from}: {request}");
    if changes.is_empty() && !body.is_empty() {
        let _ = write!(line, " {body}");
    }
    for change in changes {
        let shown = |value: &str| if value.is_empty() { "nothing".to_owned() } else { value.to_owned() };
        let _ = write!(line, "; {}: {} -> {}", change.name, shown(&change.before), shown(&change.after));
    }
    plain(&line)
}

#[cfg(test)]
mod tests {
    use api::AuditChange;

    use super::*;

    fn list(member: &str, at_ms: u64, after: &str) -> AuditList {
        let change = AuditChange { name: "config.a".into(), before: "1".into(), after: after.into() };
        let entry = AuditEntry {
            at_ms,
            by: "certificate \"ops\"".into(),
            caller: "pd-ctl".into(),
            from: "10.0.0.1:5".into(),
            request: "POST /a".into(),
            body: "{}".into(),
            changes: vec![change],
        };
        AuditList { member: member.into(), entries: vec![entry], more: false }
    }

    #[test]
    fn changes_of_all_members_are_lines_in_order() {
        let lists = [list("pd-2", 61_000, "a\n\u{1b}[2J"), list("pd-1", 1_000, "")];
        let expected = "1970-01-01T00:00:01Z pd-1: certificate \"ops\" (pd-ctl) from 10.0.0.1:5: POST /a; config.a: 1 -> nothing\n\
                        1970-01-01T00:01:01Z pd-2: certificate \"ops\" (pd-ctl) from 10.0.0.1:5: POST /a; config.a: 1 -> a\u{fffd}\u{fffd}[2J\n\
                        the changes of one member are missing: pd-3: no response\n";
        assert_eq!(text(&lists, &["pd-3: no response".to_owned()]), expected);
    }
}
