//! `adopt`: shows which data `pd-server --adopt` would copy from the cluster of a running tikv/pd. It can
//! also allow the members of that tikv/pd to be replaced in place.

use http::Method;
use pd_client::old_group::{Holder, KINDS, Kind, OldGroup, settings_obstacle};
use proto::mvccpb::KeyValue;
use serde_json::{Value, json};

use super::abandon;
use crate::client::{self, Http};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::{FAILED, Failure};
use crate::session::Session;
use crate::units::plain;

pub fn command() -> Command {
    Command::new(
        "adopt",
        "--check|--allow|--abandon <url> | --accept-loss",
        "check a switch from a running tikv/pd, allow it in place, or switch back",
        Work::Flow(|session, args| Box::pin(run(session, args))),
    )
    .flag(Flag::switch("check", None, "client URL of the running tikv/pd, which is only read"))
    .flag(Flag::switch(
        "allow",
        None,
        "after the check, let pd-rs start on the data directories of that tikv/pd",
    ))
    .flag(Flag::switch("abandon", None, "switch back to tikv/pd, at any step; accepts the URL of any member"))
    .flag(Flag::switch(
        "accept-loss",
        None,
        "stop waiting for members that are lost for good: with --abandon the new ones, and otherwise the old ones",
    ))
}

async fn run(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let (abandons, accepts_loss) = (args.is_set("abandon"), args.is_set("accept-loss"));
    if (abandons || accepts_loss) && (args.is_set("check") || args.is_set("allow")) {
        return Err(Failure::typed(
            "--abandon and --accept-loss cannot be combined with --check or --allow\n",
        ));
    }
    match (abandons, accepts_loss) {
        (true, _) => abandon::abandon(&session, args.exactly::<1>()?[0], accepts_loss).await,
        (false, true) => {
            args.exactly::<0>()?;
            abandon::accept_loss(&session.http).await
        }
        (false, false) => check(session, args).await,
    }
}

/// Records of one kind, or the Regions.
struct Row {
    name: &'static str,
    count: u64,
    left_out: Option<&'static str>,
}

impl Row {
    fn json(&self) -> Value {
        match self.left_out {
            None => json!({"kind": self.name, "count": self.count}),
            Some(reason) => json!({"kind": self.name, "count": self.count, "reason": reason}),
        }
    }
}

async fn check(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [url] = args.exactly()?;
    let allows = args.is_set("allow") && !args.is_set("check");
    if !args.is_set("check") && !allows {
        return Err(Failure::typed("pd-ctl can check a switch, but not perform it\n").advise(format!(
            "`pd-ctl adopt --check {url}` shows what would be migrated. To switch, start a new member \
             with `pd-server --adopt {url}`, or run `pd-ctl adopt --allow {url}` and replace the members one at a time"
        )));
    }

    let tls = session.http.tls();
    let given = client::endpoints(url)?;
    let old = OldGroup::connect_with_tls(url, tls.clone()).await.map_err(failed)?;
    let records = old.records().await.map_err(failed)?;
    let mut obstacle = group_obstacle(&old, &records, url).await?;

    // The leader comes first, because a follower may show outdated settings. With an obstacle, the leader
    // may be out of reach.
    let leader = old.leader_url().filter(|_| obstacle.is_none());
    let leader = leader.map(client::endpoints).transpose()?.unwrap_or_default();
    let http = Http::new([leader, given].concat()).over(tls.clone())?;
    // A fenced group has no leader that could show its settings, or count its Regions.
    let settings = get(&http, "/pd/api/v1/config", "the settings").await;
    let settings =
        settings.or_else(|failure| if obstacle.is_some() { Ok(Value::Null) } else { Err(failure) })?;
    obstacle = obstacle.or_else(|| settings_obstacle(&settings));
    if obstacle.is_none() && args.is_set("allow") {
        obstacle = old.obstacle_in_place().await;
    }

    let regions = get(&http, "/pd/api/v1/regions/count", "the number of Regions").await;
    let regions =
        regions.or_else(|failure| if obstacle.is_some() { Ok(Value::Null) } else { Err(failure) })?;
    let rows = count_rows(old.cluster_id(), regions["count"].as_u64().unwrap_or(0), &records);

    let members = old.members().iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
    let warnings = tls.warnings();
    let checklist = old.checklist(&records, &settings).await;
    let mut text = text(old.cluster_id(), &members, obstacle.as_deref(), &warnings, &rows);
    text += &checklist_text(&checklist.tasks, &checklist.settings_without_effect);

    if allows && obstacle.is_none() {
        old.allow_replacement().await.map_err(failed)?;
        text += "\nThe switch is allowed. Replace the program of one member at a time, without a pause; pd-rs serves from the first one on.\n";
    }

    let json_rows = |is_taken: bool| -> Vec<Value> {
        rows.iter().filter(|row| row.left_out.is_none() == is_taken).map(Row::json).collect()
    };
    let response = json!({
        "cluster_id": old.cluster_id(),
        "obstacle": obstacle,
        "warnings": warnings,
        "notes": checklist.tasks,
        "settings_without_effect": checklist.settings_without_effect,
        "goes_along": json_rows(true),
        "stays_behind": json_rows(false),
    });
    let code = if obstacle.is_some() { FAILED } else { 0 };
    Ok(CommandOutput { code, ..CommandOutput::with_json(text, response.to_string()) })
}

fn failed(error: pd_client::Error) -> Failure {
    Failure::local(format!("{error}\n")).advise("pass the client URL of a running member of tikv/pd")
}

/// Why the group at `url` cannot be taken over, whatever its settings are.
async fn group_obstacle(old: &OldGroup, records: &[KeyValue], url: &str) -> Result<Option<String>, Failure> {
    Ok(match old.holder().await.map_err(failed)? {
        Holder::NewGroup(member) => Some(format!(
            "it already belongs to the group of {}, at {}. To switch back, run `pd-ctl adopt --abandon {url}`",
            member.name,
            member.client_urls.join(",")
        )),
        Holder::Elected => match old.obstacle(records).await {
            None => old.unreachable_leader().await,
            obstacle => obstacle,
        },
    })
}

/// A row for the Regions and for each kind of record, unless there are none.
fn count_rows(cluster_id: u64, regions: u64, records: &[KeyValue]) -> Vec<Row> {
    // The keys of other programs keep their leases.
    let kind_of = |record: &KeyValue| {
        let lease = if record.key.starts_with(b"/pd/") { record.lease } else { 0 };
        Kind::of(cluster_id, &KeyValue { key: record.key.clone(), lease, ..KeyValue::default() })
    };

    let mut rows = vec![Row { name: "Regions", count: regions, left_out: None }];
    rows.extend(KINDS.iter().map(|kind| {
        let of_kind = records.iter().filter(|record| kind_of(record) == kind);
        Row { name: kind.name, count: of_kind.count() as u64, left_out: kind.left_out }
    }));
    rows.retain(|row| row.count > 0);
    rows
}

/// Reads a JSON object from the old leader. `what` names it in the error.
async fn get(http: &Http, path: &str, what: &str) -> Result<Value, Failure> {
    let reply = http.send(&Method::GET, path, None, false).await?;
    let body = serde_json::from_str::<Value>(&reply.body).ok();
    body.filter(|body| reply.status.is_success() && body.is_object()).ok_or_else(|| {
        Failure::refused(
            reply.status,
            format!("cannot get {what}: [{}] {}\n", reply.status.as_u16(), reply.body.trim()),
        )
        .advise("the old group needs a leader; `pd-ctl -u URL health` shows which of its members are healthy")
    })
}

/// The part of the output that `shadow report` has too.
pub fn checklist_text(tasks: &[String], settings_without_effect: &[String]) -> String {
    let section = |title: &str, bullet: &str, lines: &[String]| {
        let lines: String = lines.iter().map(|line| format!("  {bullet}{}\n", plain(line))).collect();
        if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
    };
    let settings = section("These settings would have no effect", "", settings_without_effect);
    settings + &section("Before you switch", "- ", tasks)
}

fn text(cluster_id: u64, members: &str, obstacle: Option<&str>, warnings: &[String], rows: &[Row]) -> String {
    let mut text = match obstacle {
        None => format!("Cluster {cluster_id} of {members} can be taken over.\n"),
        Some(obstacle) => format!("Cluster {cluster_id} of {members} cannot be taken over: {obstacle}.\n"),
    };
    for warning in warnings {
        text.push_str(&format!("Warning: the new group will not accept {warning}.\n"));
    }
    let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
    for (title, is_taken) in [("will be migrated", true), ("will not be migrated", false)] {
        let mut rows = rows.iter().filter(|row| row.left_out.is_none() == is_taken).peekable();
        if rows.peek().is_some() {
            text.push_str(&format!("\n{title}:\n"));
        }
        for Row { name, count, left_out } in rows {
            let line = format!("  {name:width$}  {count:>9}  {}", left_out.unwrap_or_default());
            text.push_str(line.trim_end());
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_names_what_goes_along_and_why_the_rest_does_not() {
        let rows = [
            Row { name: "stores", count: 4, left_out: None },
            Row { name: "members and leader", count: 2, left_out: Some("The new group has its own.") },
        ];
        let good = text(7, "a, b", None, &[], &rows);
        assert_eq!(
            good,
            "Cluster 7 of a, b can be taken over.\n\nwill be migrated:\n  stores                      4\n\
             \nwill not be migrated:\n  members and leader          2  The new group has its own.\n"
        );
        assert!(text(7, "a", Some("no"), &[], &[]).ends_with("cannot be taken over: no.\n"));
        let warned = text(7, "a", None, &["ops.pem: reissue it".to_owned()], &[]);
        assert!(
            warned.ends_with("Warning: the new group will not accept ops.pem: reissue it.\n"),
            "{warned}"
        );
    }
}
