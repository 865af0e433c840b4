//! `mute` and `unmute`: keep a known problem out of the health status for some time. It is still reported and
//! counted.

use api::Subject;
use serde_json::json;

use super::{author, duration, number_or};
use crate::command::{Args, Command, Flag, Work};
use crate::failure::Failure;
use crate::request::{ApiRequest, Show, escaped};

const PATH: &str = "/pd/api/v2/health/mute";
/// Possible subjects of a mute. Only one can be given. `status -o json` uses the same names for the subjects
/// of a check.
const SUBJECTS: [Flag; 5] = [
    Flag::text("store", None, "only problems of this store"),
    Flag::text("region", None, "only problems of this region"),
    Flag::text("member", None, "only problems of this member"),
    Flag::text("rule", None, "only problems of this placement rule, such as pd/default"),
    Flag::text("range", None, "only problems of this key range, START..END in hex"),
];

pub fn mute() -> Command {
    let about =
        "temporarily exclude a known problem from the health status; it is still reported and counted";
    let work = Work::Flow(|session, args| Box::pin(super::ask_about_store(session, args, ask_mute)));
    let mute = Command::new("mute", "<code>", about, work)
        .flag(Flag::text(
            "for",
            Some("1h"),
            "how long to mute it, such as 30m or 2d (at most 7d, except for OPEN_ACCESS)",
        ))
        .flag(Flag::text("by", None, "who is muting it (default: the current user)"));
    SUBJECTS.into_iter().fold(mute, Command::flag)
}

pub fn unmute() -> Command {
    let work = Work::Flow(|session, args| Box::pin(super::ask_about_store(session, args, ask_unmute)));
    let unmute = Command::new("unmute", "<code>", "remove a mute", work);
    SUBJECTS.into_iter().fold(unmute, Command::flag)
}

fn ask_mute(args: &Args) -> Result<ApiRequest, Failure> {
    let [code] = args.exactly()?;
    let (time, by) = (duration("for", args.flag("for").unwrap_or_default())?, author(args));
    let mut body = json!({ "code": code, "for_s": time.as_secs(), "by": by });
    if let Some(subject) = subject(args)? {
        body["subject"] = json!(subject);
    }
    Ok(ApiRequest::post(PATH, body).with_error_prefix(format!("Failed to mute {code}: ")).show(Show::Done))
}

fn ask_unmute(args: &Args) -> Result<ApiRequest, Failure> {
    let [code] = args.exactly()?;
    let subject = subject(args)?.map(|subject| format!("&subject={}", escaped(&subject.to_string())));
    let path = format!("{PATH}?code={}{}", escaped(code), subject.unwrap_or_default());
    Ok(ApiRequest::delete(path).with_error_prefix(format!("Failed to unmute {code}: ")))
}

/// The subject of the mute, if one is given.
fn subject(args: &Args) -> Result<Option<Subject>, Failure> {
    let mut named = SUBJECTS.iter().filter_map(|flag| Some((flag.name, args.flag(flag.name)?)));
    let Some((kind, which)) = named.next() else { return Ok(None) };
    if let Some((other, _)) = named.next() {
        return Err(Failure::typed(format!("only one of --{kind} and --{other} can be given\n")));
    }
    let number = || number_or(which, &format!("--{kind} should be a number"));
    Ok(Some(match kind {
        "store" => Subject::Store(number()?),
        "region" => Subject::Region(number()?),
        "member" => Subject::Member(which.to_owned()),
        "rule" => Subject::Rule(which.to_owned()),
        _ => Subject::Range(which.to_owned()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(flags: &[(&str, &str)]) -> Args {
        let flags = flags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Args { words: vec!["STORE_DOWN".into()], flags: flags.collect() }
    }

    #[test]
    fn a_mute_says_what_for_how_long_and_by_whom() {
        let ask = ask_mute(&args(&[("for", "2d"), ("by", "alice"), ("store", "4")])).unwrap();
        let expected =
            json!({"code": "STORE_DOWN", "for_s": 172_800, "by": "alice", "subject": {"store": 4}});
        assert_eq!((ask.path.as_str(), ask.body), (PATH, Some(expected)));
        let whole = ask_mute(&args(&[("for", "90s"), ("by", "alice")])).unwrap().body.unwrap();
        assert_eq!((&whole["for_s"], whole.get("subject")), (&json!(90), None));
        let rule = ask_mute(&args(&[("for", "1h"), ("rule", "pd/default")])).unwrap().body.unwrap();
        assert_eq!(rule["subject"], json!({"rule": "pd/default"}));
        let by = ask_mute(&args(&[("for", "1h")])).unwrap().body.unwrap()["by"].clone();
        assert!(by.as_str().is_some_and(|by| !by.is_empty()), "{by}");
    }

    #[test]
    fn an_unmute_names_the_same() {
        let path = |flags: &[(&str, &str)]| ask_unmute(&args(flags)).unwrap().path;
        assert_eq!(path(&[]), "/pd/api/v2/health/mute?code=STORE_DOWN");
        assert!(path(&[("store", "4")]).ends_with("&subject=store%204"), "{}", path(&[("store", "4")]));
        assert!(path(&[("member", "pd-1")]).ends_with("&subject=member%20pd-1"));
        assert!(path(&[("rule", "pd/default")]).ends_with("&subject=rule%20pd%2Fdefault"));
        assert!(path(&[("range", "61..")]).ends_with("&subject=range%2061.."));
    }

    #[test]
    fn wrong_words_ask_nothing() {
        for flags in [
            &[("for", "soon")][..],
            &[("for", "1h"), ("store", "x")],
            &[("for", "1h"), ("store", "1"), ("region", "2")],
            &[("for", "1h"), ("rule", "pd/default"), ("range", "61..62")],
        ] {
            assert!(ask_mute(&args(flags)).is_err(), "{flags:?}");
        }
    }
}
