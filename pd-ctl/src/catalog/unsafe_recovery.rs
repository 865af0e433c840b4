//! `unsafe`: removes permanently failed stores, and recovers Regions that have lost their majority with them.

use std::io::Write;

use serde_json::json;

use super::{loss, number};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;
use crate::table::RECOVERY;

const PATH: &str = "/pd/api/v1/admin/unsafe/remove-failed-stores";

pub fn command() -> Command {
    let remove = Command::new(
        "remove-failed-stores",
        "<store_id>[,<store_id>]...",
        "remove permanently failed stores and recover their regions; recent writes may be lost",
        Work::Flow(|session, args| Box::pin(announce_and_remove(session, args))),
    );
    Command::group(
        "unsafe",
        "recover regions that have permanently lost their quorum",
        vec![
            remove
                .with(vec![
                    Command::new(
                        "show",
                        "",
                        "show the stages of the recovery, and what was lost",
                        Work::Ask(show),
                    ),
                    Command::new("abort", "", "abort the recovery", Work::Ask(abort)),
                ])
                .persistent_flag(Flag::text("timeout", Some("300"), "timeout of the recovery, in seconds"))
                .persistent_flag(Flag::text(
                    "plan-execution-timeout",
                    Some("60"),
                    "how long to wait before resending a plan to a store, in seconds",
                ))
                .persistent_flag(Flag::switch(
                    "disable-paranoid-check",
                    None,
                    "remove stale replicas that overlap lost regions",
                ))
                .persistent_flag(Flag::switch(
                    "auto-detect",
                    None,
                    "give up the stores that are unknown or were deleted with --lost, and recover regions with damaged logs",
                )),
        ],
    )
}

/// Names the loss on stderr, because scripts expect tikv/pd's output on stdout.
async fn announce_and_remove(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    let request = remove(&args)?;
    // If there is no prediction, the recovery itself gives the better reason or needs none.
    if let Ok(loss) = loss::summary(&session, &args).await {
        let _ = writeln!(std::io::stderr(), "{loss}");
    }
    request.send(&session).await
}

fn remove(args: &Args) -> Result<ApiRequest, Failure> {
    let auto_detect = args.is_set("auto-detect");
    let named = args.words.iter().flat_map(|word| word.split(','));
    let named = named.map(str::trim).filter(|word| !word.is_empty());
    let stores: Vec<u64> = named.map(number).collect::<Result<_, _>>()?;
    if stores.is_empty() != auto_detect {
        return Err(Failure::usage());
    }
    let seconds = |flag: &str| number(args.flag(flag).unwrap_or_default());
    let body = json!({
        "stores": stores,
        "timeout": seconds("timeout")?,
        "plan-execution-timeout": seconds("plan-execution-timeout")?,
        "disable-paranoid-check": args.is_set("disable-paranoid-check"),
        "auto-detect": auto_detect,
    });
    Ok(ApiRequest::post(PATH, body))
}

fn show(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(0)?;
    Ok(ApiRequest::get(format!("{PATH}/show")).layout(&RECOVERY))
}

fn abort(args: &Args) -> Result<ApiRequest, Failure> {
    args.at_most(0)?;
    Ok(ApiRequest::post(format!("{PATH}/abort"), json!({})))
}

#[cfg(test)]
mod tests {
    use super::remove;
    use crate::command::Args;
    use serde_json::json;

    fn typed(words: &[&str], switches: &[&str]) -> Args {
        let times = [("timeout", "300"), ("plan-execution-timeout", "60")];
        let flags = times.into_iter().chain(switches.iter().map(|switch| (*switch, "")));
        Args {
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            flags: flags.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    #[test]
    fn stores_are_named_or_detected() {
        for words in [&["4,5"][..], &["4,", "5"], &["4", "5"]] {
            assert_eq!(remove(&typed(words, &[])).unwrap().body.unwrap()["stores"], json!([4, 5]));
        }
        let body = remove(&typed(&[], &["auto-detect"])).unwrap().body.unwrap();
        assert_eq!((&body["stores"], &body["auto-detect"]), (&json!([]), &json!(true)));
        assert!(remove(&typed(&[], &[])).is_err() && remove(&typed(&["4"], &["auto-detect"])).is_err());
        assert!(remove(&typed(&["four"], &[])).is_err());
    }
}
