//! The members of the PD group.

use api::{MemberList, MemberRow};
use serde_json::{Value, json};

use crate::command::{Args, Command, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};
use crate::session::Session;
use crate::table::MEMBERS;
use crate::why;

pub fn command() -> Command {
    let members = Work::Flow(|session, args| Box::pin(members(session, args)));
    Command::new("member", "", "show or remove PD's members, and choose their leader", members).with(vec![
        Command::group(
            "leader",
            "show or change the leader",
            vec![
                Command::new("show", "", "show the leader member status", Work::Ask(leader)),
                Command::new("resign", "", "resign current leader PD's leadership", Work::Ask(resign)),
                Command::new(
                    "transfer",
                    "<member_name>",
                    "transfer leadership to another PD",
                    Work::Ask(transfer),
                ),
            ],
        ),
        Command::new(
            "leader_priority",
            "<member_name> <priority>",
            "set the member's priority to be elected as leader",
            Work::Ask(priority),
        ),
        Command::group(
            "delete",
            "delete a member",
            vec![
                Command::new(
                    "name",
                    "<member_name>",
                    "delete a member by name",
                    Work::Flow(|session, args| Box::pin(delete_by_name(session, args))),
                ),
                Command::new("id", "<member_id>", "delete a member by id", Work::Ask(delete_by_id)),
            ],
        ),
    ])
}

/// Lists the members. tikv/pd's response does not say who votes, and its version is that of the protocol, the
/// same for all. The table also has the role, the state and the program version of each member.
async fn members(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let ask = ApiRequest::get("/pd/api/v1/members")
        .with_error_prefix("Failed to get pd members: ")
        .layout(&MEMBERS);
    let response = ask.send(&session).await?;
    if session.form != Form::Table {
        return Ok(response);
    }
    // A server without this route still shows its members.
    let rows = why::read::<MemberList>(&session, "/pd/api/v2/members".to_owned()).await;
    let rows = rows.map(|(_, list)| list.rows).unwrap_or_default();
    Ok(with_states(&response.text, &rows).map_or(response, |json| CommandOutput::json(json, Some(&MEMBERS))))
}

/// Adds the role (leader, follower or learner), the state and the program version to each member. The version
/// of a member that never responded is unknown.
fn with_states(members: &str, rows: &[MemberRow]) -> Option<String> {
    let mut members: Value = serde_json::from_str(members).ok()?;
    for member in members.get_mut("members")?.as_array_mut()?.iter_mut().filter(|it| it.is_object()) {
        // During a switch, the two lists have different IDs.
        let row = rows.iter().find(|row| member["name"] == row.name);
        member["state"] = match row.and_then(|row| row.healthy) {
            Some(true) => "reachable",
            Some(false) => "unreachable",
            None => "unknown",
        }
        .into();
        if let Some(row) = row {
            member["free"] = row.free_bytes.map(crate::units::bytes).into();
            let version = if row.version.is_empty() { "?" } else { &row.version };
            (member["role"], member["binary_version"]) = (row.role.word().into(), version.into());
        }
    }
    Some(members.to_string())
}

fn leader(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(ApiRequest::get("/pd/api/v1/leader").with_error_prefix("Failed to get the leader of pd members: "))
}

fn resign(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    Ok(post_without_body("/pd/api/v1/leader/resign", "Failed to resign: "))
}

fn transfer(args: &Args) -> Result<ApiRequest, Failure> {
    let [name] = args.exactly()?;
    let path = format!("/pd/api/v1/leader/transfer/{}", escaped(name));
    Ok(post_without_body(&path, "Failed to transfer leadership: "))
}

fn post_without_body(path: &str, failed: &str) -> ApiRequest {
    let ask = ApiRequest::post(path, json!(null)).with_error_prefix(failed).show(Show::Done);
    ApiRequest { body: None, ..ask }
}

fn priority(args: &Args) -> Result<ApiRequest, Failure> {
    let [name, priority] = args.exactly()?;
    let Ok(priority) = priority.parse::<i64>() else {
        return Err(Failure::typed(format!(
            "failed to parse priority: strconv.ParseInt: parsing {priority:?}: invalid syntax\n"
        )));
    };
    let body = json!({ "leader-priority": priority });
    let path = format!("/pd/api/v1/members/name/{}", escaped(name));
    Ok(ApiRequest::post(path, body).with_error_prefix("failed to set leader priority: ").show(Show::Done))
}

fn delete_by_id(args: &Args) -> Result<ApiRequest, Failure> {
    let [id] = args.exactly()?;
    Ok(delete("id", id, id))
}

/// Removes the member by the ID that currently belongs to the name, and prints that ID. If the command is
/// repeated later, the name may already belong to a replacement.
async fn delete_by_name(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let [name] = args.exactly()?;
    let members =
        ApiRequest::get("/pd/api/v1/members").with_error_prefix(format!("Failed to delete member {name}: "));
    match id_of(name, &members.send(&session).await?.text) {
        Some(listed) => {
            let own = own_id_of(name, &session).await;
            if let Some(id) = own {
                eprintln!(
                    "hint: {name} is member {id}; to repeat this safely, run `pd-ctl member delete id {id}`"
                );
            }
            delete("id", &own.unwrap_or(listed).to_string(), name).send(&session).await
        }
        // The leader knows whether a member with this name was removed before.
        None => match delete("name", name, name).send(&session).await {
            // KubeBlocks also removes pods that never joined. It accepts this message, but only with exit
            // code 0.
            Err(failure) if failure.words.contains("not found, pd: ") => {
                eprintln!(
                    "hint: no member has this name, so nothing was changed; `pd-ctl -o table member` lists them"
                );
                Ok(CommandOutput::words(failure.words))
            }
            result => result,
        },
    }
}

fn delete(by: &str, which: &str, named: &str) -> ApiRequest {
    let path = format!("/pd/api/v1/members/{by}/{}", escaped(which));
    ApiRequest::delete(path).with_error_prefix(format!("Failed to delete member {named}: "))
}

/// During a switch, tikv/pd's list has the ID of the member's predecessor, which a replacement would get too.
async fn own_id_of(name: &str, session: &Session) -> Option<u64> {
    let list = ApiRequest::get("/pd/api/v2/members").send(session).await.ok()?;
    let rows = serde_json::from_str::<MemberList>(&list.text).ok()?.rows;
    rows.into_iter().find(|row| row.name == name)?.id.parse().ok()
}

fn id_of(name: &str, members: &str) -> Option<u64> {
    let members: Value = serde_json::from_str(members).ok()?;
    members["members"].as_array()?.iter().find(|member| member["name"] == name)?["member_id"].as_u64()
}

#[cfg(test)]
mod tests {
    use api::{MemberRole, MemberRow};

    use super::{id_of, with_states};
    use crate::table::{self, MEMBERS};

    #[test]
    fn the_table_says_who_votes_who_responds_and_what_runs() {
        let list = r#"{"members": [{"name": "a", "member_id": 1, "binary_version": "v9"},
            {"name": "b", "member_id": 18446744073709551615, "binary_version": "v9"}]}"#;
        let row = |name: &str, role, version: &str| MemberRow {
            name: name.into(),
            role,
            version: version.into(),
            healthy: Some(!version.is_empty()),
            ..MemberRow::default()
        };
        let rows = [row("b", MemberRole::Learner, ""), row("a", MemberRole::Leader, "0.1.0")];
        let merged = serde_json::from_str(&with_states(list, &rows).unwrap()).unwrap();
        let table = table::of(&merged, Some(&MEMBERS), &crate::table_names::TableNames::default(), 0);
        let first: Vec<Vec<&str>> =
            table.lines().map(|line| line.split_whitespace().take(4).collect()).collect();
        assert_eq!(
            first,
            [
                vec!["NAME", "ROLE", "STATE", "ID"],
                vec!["a", "leader", "reachable", "1"],
                vec!["b", "learner", "unreachable", "18446744073709551615"]
            ]
        );
        let versions: Vec<_> = table.lines().filter_map(|line| line.split_whitespace().last()).collect();
        assert_eq!(versions, ["VERSION", "0.1.0", "?"]);
    }

    #[test]
    fn a_name_is_found_in_the_list() {
        let list = r#"{"members": [{"name": "a", "member_id": 1}, {"name": "b", "member_id": 18446744073709551615}]}"#;
        assert_eq!(id_of("b", list), Some(u64::MAX));
        assert_eq!(id_of("c", list), None);
        assert_eq!(id_of("a", "nonsense"), None);
    }
}
