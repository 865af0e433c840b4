//! `affinity`: shows, moves and deletes the affinity groups that TiDB creates for tables and partitions.

use serde_json::{Value, json};

use super::number;
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::{ApiRequest, Show};
use crate::session::Session;
use crate::table::ROWS_BY_NAME;

const PATH: &str = "/pd/api/v2/affinity-groups";

pub fn command() -> Command {
    let show = Work::Flow(|session, args| Box::pin(show(session, args)));
    let update = Work::Flow(|session, args| Box::pin(update(session, args)));
    Command::group(
        "affinity",
        "manage affinity groups, which keep the regions of a table on the same stores",
        vec![
            of_table(Command::new("show", "", "show the affinity group of a table, or all groups", show)),
            of_table(Command::new("delete", "", "delete the affinity group of a table", Work::Ask(delete)))
                .flag(Flag::switch("force", None, "delete the group even if it has key ranges")),
            of_table(Command::new(
                "update",
                "",
                "choose the stores of the affinity group of a table",
                update,
            ))
            .flag(Flag::text("leader", None, "ID of the store that gets the leaders"))
            .flag(Flag::text(
                "voters",
                None,
                "IDs of all stores that get voters, such as 1,2,3",
            )),
        ],
    )
}

fn of_table(command: Command) -> Command {
    command.flag(Flag::text("table-id", None, "ID of the table")).flag(Flag::text(
        "partition-id",
        None,
        "ID of the partition, if the table has partitions",
    ))
}

/// The ID that TiDB gives to the group of a table or partition.
fn group(args: &Args) -> Result<String, Failure> {
    let table = args.flag("table-id").map(number).transpose()?.filter(|id| *id != 0);
    let table = table.ok_or_else(|| Failure::typed("--table-id is required\n"))?;
    Ok(match args.flag("partition-id").map(number).transpose()? {
        None | Some(0) => format!("_tidb_t_{table}"),
        Some(partition) => format!("_tidb_pt_{table}_p{partition}"),
    })
}

async fn show(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    if args.is_set("table-id") || args.is_set("partition-id") {
        let group = group(&args)?;
        let get = ApiRequest::get(format!("{PATH}/{group}"));
        return shown(&get.with_error_prefix(format!("Failed to show affinity group {group}: ")), &session)
            .await;
    }
    shown(&ApiRequest::get(PATH).with_error_prefix("Failed to get affinity groups: "), &session).await
}

fn delete(args: &Args) -> Result<ApiRequest, Failure> {
    args.exactly::<0>()?;
    let force = if args.is_set("force") { "?force=true" } else { "" };
    let delete = ApiRequest::delete(format!("{PATH}/{}{force}", group(args)?));
    Ok(delete.show(Show::ServerText).with_error_prefix("Failed to delete affinity group: "))
}

async fn update(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let group = group(&args)?;
    let missing = |flag: &str| Failure::typed(format!("--{flag} is required\n"));
    let leader = args.flag("leader").map(number).transpose()?.ok_or_else(|| missing("leader"))?;
    let voters = args.flag("voters").unwrap_or_default().split(',').map(str::trim);
    let voters = voters.filter(|id| !id.is_empty()).map(number).collect::<Result<Vec<u64>, Failure>>()?;
    if voters.is_empty() {
        return Err(missing("voters"));
    }
    let body = json!({ "leader_store_id": leader, "voter_store_ids": voters });
    let put = ApiRequest { method: http::Method::PUT, ..ApiRequest::post(format!("{PATH}/{group}"), body) };
    shown(&put.show(Show::Body).with_error_prefix("Failed to update affinity group peers: "), &session).await
}

/// The response with an indent of two spaces. A list of groups is shown without the name of the list.
async fn shown(request: &ApiRequest, session: &Session) -> Result<CommandOutput, Failure> {
    let found = request.send(session).await?;
    let mut response: Value =
        serde_json::from_str(&found.text).map_err(|error| Failure::local(format!("{PATH}: {error}\n")))?;
    Ok(match response.get_mut("affinity_groups").map(Value::take) {
        Some(groups) => CommandOutput::json_trimmed(format!("{groups:#}"), Some(&ROWS_BY_NAME)),
        None => CommandOutput::json_trimmed(format!("{response:#}"), None),
    })
}

#[cfg(test)]
mod tests {
    use super::group;
    use crate::command::Args;

    #[test]
    fn a_table_and_a_partition_have_the_ids_of_tidb() {
        let of = |flags: &[(&str, &str)]| {
            let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            group(&Args { words: Vec::new(), flags })
        };
        assert_eq!(of(&[("table-id", "7")]).unwrap(), "_tidb_t_7");
        assert_eq!(of(&[("table-id", "7"), ("partition-id", "0")]).unwrap(), "_tidb_t_7");
        assert_eq!(of(&[("table-id", "7"), ("partition-id", "9")]).unwrap(), "_tidb_pt_7_p9");
        assert!(of(&[("partition-id", "9")]).is_err() && of(&[("table-id", "x")]).is_err());
    }
}
