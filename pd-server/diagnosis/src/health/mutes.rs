//! Mutes of checks. A muted check is still reported and counted, together with the end of its mute. It only
//! has no effect on the health status. Mutes are replicated, so that they survive a change of the leader.
//! Each mute ends by itself.
//!
//! `OPEN_ACCESS` is the exception, because it is a lasting choice in a private network. Its mute can last for
//! years and removes the check, so that the alert ends too.

use api::{Check, CheckCause, Code, Health, Mute, MuteRequest, Severity, Subject};
use serde_json::Value;

/// Most mutes at the same time. More would hide the state of the cluster, so they are refused.
pub const MUTES_MAX: usize = 64;
/// Longest mute, in seconds (7 days). After that, a person must set it again.
pub const FOR_S_MAX: u64 = 7 * 86_400;
/// Longest mute of `OPEN_ACCESS`, in seconds (10 years).
const OPEN_ACCESS_FOR_S_MAX: u64 = 3_650 * 86_400;
/// Most characters in the name of the author.
const BY_MAX: usize = 64;
/// Most bytes in the name of a subject, so that all mutes fit into one small value.
const SUBJECT_BYTES_MAX: usize = 256;
/// These codes cannot be muted. They mean that the leader is not available or lacks information. At such a
/// time the mute could not be removed, and an unknown state must never count as healthy.
const NEVER: [Code; 4] = [Code::NoLeader, Code::NoTimestamps, Code::Learning, Code::OneMembersView];

/// Why a mute is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unmutable {
    /// The name of an invalid field, and what would be valid.
    Field(&'static str, String),
    /// There are already [`MUTES_MAX`] mutes.
    Full,
}

/// Marks muted checks, and computes the health status from the others.
pub fn apply(health: Health, mutes: &[Mute]) -> Health {
    let muted = in_force(mutes, health.as_of_ms);
    let marked = |check| Check { muted_until_ms: until(&check, &muted), ..check };
    let is_accepted = |check: &Check| check.code == Code::OpenAccess && check.muted_until_ms.is_some();
    let checks: Vec<Check> = health.checks.into_iter().map(marked).filter(|it| !is_accepted(it)).collect();
    let loud = checks.iter().filter(|check| check.muted_until_ms.is_none());
    let verdict = loud.map(|check| check.severity).min().unwrap_or(Severity::Ok);
    Health { verdict, checks, muted, ..health }
}

/// The mutes that have not ended.
pub fn in_force(mutes: &[Mute], now_ms: u64) -> Vec<Mute> {
    mutes.iter().filter(|mute| mute.until_ms > now_ms).cloned().collect()
}

/// Adds the requested mute. It replaces a mute of the same code and subject.
pub fn with(mutes: &[Mute], request: &MuteRequest, now_ms: u64) -> Result<Vec<Mute>, Unmutable> {
    check_request(request)?;
    let mut all = without(mutes, request.code, request.subject.as_ref(), now_ms);
    if all.len() >= MUTES_MAX {
        return Err(Unmutable::Full);
    }
    all.push(Mute {
        code: request.code,
        subject: request.subject.clone(),
        until_ms: now_ms.saturating_add(request.for_s * 1_000),
        since_ms: now_ms,
        by: request.by.clone(),
    });
    Ok(all)
}

/// Removes the mute of this code and subject, and mutes that have ended.
pub fn without(mutes: &[Mute], code: Code, subject: Option<&Subject>, now_ms: u64) -> Vec<Mute> {
    let mut left = in_force(mutes, now_ms);
    left.retain(|mute| (mute.code, mute.subject.as_ref()) != (code, subject));
    left
}

/// Checks the fields that holds have, too.
pub fn check_time_and_author(for_s: u64, by: &str) -> Result<(), Unmutable> {
    check_time(for_s, FOR_S_MAX)?;
    check_author(by)
}

fn check_time(for_s: u64, limit_s: u64) -> Result<(), Unmutable> {
    if !(1..=limit_s).contains(&for_s) {
        let days = limit_s / 86_400;
        // People read this too, who have typed `--for` or used the web page.
        let text =
            format!("the duration is {for_s} s, but must be between 1 s and {limit_s} s ({days} days)");
        return Err(Unmutable::Field("for_s", text));
    }
    Ok(())
}

fn check_author(by: &str) -> Result<(), Unmutable> {
    let letters = by.chars().count();
    if letters == 0 || letters > BY_MAX || by.chars().any(char::is_control) {
        let text = format!("by must name who asks for this, in 1 to {BY_MAX} printable characters");
        return Err(Unmutable::Field("by", text));
    }
    Ok(())
}

fn check_request(request: &MuteRequest) -> Result<(), Unmutable> {
    if NEVER.contains(&request.code) {
        let text = format!(
            "{} cannot be muted, because nobody could unmute it while the problem lasts",
            request.code
        );
        return Err(Unmutable::Field("code", text));
    }
    check_time(
        request.for_s,
        if request.code == Code::OpenAccess { OPEN_ACCESS_FOR_S_MAX } else { FOR_S_MAX },
    )?;
    check_author(&request.by)?;
    let is_hex = |key: &str| {
        key.len().is_multiple_of(2) && key.bytes().all(|b| b.is_ascii_digit() || (b'A'..=b'F').contains(&b))
    };
    let wrong = match &request.subject {
        Some(Subject::Range(range))
            if !range
                .split_once("..")
                .is_some_and(|(a, b)| is_hex(a) && is_hex(b) && (b.is_empty() || a < b)) =>
        {
            Some(
                "a range is START..END in upper-case hex, with END after START, as `pd-ctl status -o json` prints it",
            )
        }
        Some(Subject::Stores(_)) => Some("a mute is about one store, or about all"),
        Some(Subject::Rule(rule)) if rule.split('/').filter(|part| !part.is_empty()).count() != 2 => {
            Some("a rule is GROUP/ID, such as pd/default")
        }
        _ => None,
    };
    if let Some(text) = wrong {
        return Err(Unmutable::Field("subject", text.to_owned()));
    }
    let long = match &request.subject {
        Some(Subject::Rule(name) | Subject::Member(name) | Subject::Range(name)) => name.len(),
        Some(Subject::Region(_) | Subject::Store(_) | Subject::Stores(_)) | None => 0,
    };
    if long > SUBJECT_BYTES_MAX {
        let text = format!("subject has {long} bytes, which exceeds the limit of {SUBJECT_BYTES_MAX}");
        return Err(Unmutable::Field("subject", text));
    }
    Ok(())
}

/// The time until which a check is muted. One of these mutes is enough:
///
/// - a mute of its code
/// - a mute of its code for the subject of its cause
/// - a mute of its cause, unless the check is more severe
/// - a mute of its code for each of its subjects, so that the mute of one store does not hide a check about
///   two stores
fn until(check: &Check, mutes: &[Mute]) -> Option<u64> {
    // Stores that have failed together share a check, which is muted if it would be for each of them.
    if let Some(CheckCause { code, subject: None }) = check.cause
        && !check.stores.is_empty()
        && !mutes.is_empty()
    {
        let of_store = |store: &u64| {
            let cause = Some(CheckCause { code, subject: Some(Subject::Store(*store)) });
            until(&Check { cause, ..check.clone() }, mutes)
        };
        return check.stores.iter().map(of_store).min().flatten();
    }
    let by = |subject: Option<&Subject>| {
        let fits = |mute: &&Mute| mute.code == check.code && mute.subject.as_ref() == subject;
        mutes.iter().filter(fits).map(|mute| mute.until_ms).max()
    };
    let cause = check.cause.as_ref();
    let by_cause = cause.and_then(|cause| by(Some(cause.subject.as_ref()?)));
    // The mute of a cause also mutes its effects, unless an effect is more severe.
    let follows = cause.filter(|cause| check.severity >= cause.code.severity());
    let is_of_cause = |mute: &&Mute| {
        let is_meant = |cause: &CheckCause| {
            mute.code == cause.code && (mute.subject.is_none() || mute.subject == cause.subject)
        };
        follows.is_some_and(is_meant)
    };
    let by_known = mutes.iter().filter(is_of_cause).map(|mute| mute.until_ms).max();
    let is_all = check.more == 0 && !check.subjects.is_empty();
    let each = || check.subjects.iter().map(|subject| by(Some(subject))).collect::<Option<Vec<u64>>>();
    // The check counts again once the first of these mutes ends.
    let by_each = is_all.then(each).flatten().and_then(|all| all.into_iter().min());
    by(None).max(by_cause).max(by_known).max(by_each)
}

/// The stored form of mutes, which replaces the value `before`. `None` if no mute is left.
///
/// Mutes of codes that only a newer version knows stay until they end, so that a roll-back of this member can
/// be undone.
pub fn replace(before: Option<&[u8]>, mutes: &[Mute], now_ms: u64) -> Option<Vec<u8>> {
    let mut all: Vec<Value> = stored(before.unwrap_or_default());
    all.retain(|mute| read(mute).is_none() && mute["until_ms"].as_u64().is_some_and(|until| until > now_ms));
    all.extend(mutes.iter().map(|mute| serde_json::to_value(mute).expect("plain fields are JSON")));
    all.sort_by_key(|mute| mute["since_ms"].as_u64());
    (!all.is_empty()).then(|| Value::Array(all).to_string().into_bytes())
}

/// Reads stored mutes. A mute that this version cannot read has no effect, so the check is not hidden.
pub fn decode(value: &[u8]) -> Vec<Mute> {
    stored(value).iter().filter_map(read).collect()
}

fn stored(value: &[u8]) -> Vec<Value> {
    serde_json::from_slice(value).unwrap_or_default()
}

/// `None` for a mute that only a newer version can read.
fn read(mute: &Value) -> Option<Mute> {
    let mute = serde_json::from_value::<Mute>(mute.clone()).ok()?;
    (!matches!(mute.code, Code::Unknown(_))).then_some(mute)
}

#[cfg(test)]
mod tests {
    use super::super::constructors::bare;
    use super::super::parts::MemberPart;
    use super::super::status::health_status;
    use super::*;

    const NOW: u64 = 1_000_000;

    fn request(code: Code, subject: Option<Subject>, for_s: u64) -> MuteRequest {
        MuteRequest { code, subject, for_s, by: "alice".into() }
    }

    fn health(checks: Vec<Check>) -> Health {
        let plain = health_status(None, &MemberPart { as_of_ms: NOW, ..MemberPart::default() });
        let verdict = checks.iter().map(|check| check.severity).min().unwrap_or(Severity::Ok);
        Health { verdict, checks, ..plain }
    }

    fn about(code: Code, subjects: &[u64]) -> Check {
        let subjects = subjects.iter().map(|id| Subject::Store(*id)).collect();
        Check { count: 1, subjects, ..bare(code, "told".into()) }
    }

    fn mutes(requests: &[MuteRequest]) -> Vec<Mute> {
        requests.iter().fold(Vec::new(), |all, request| with(&all, request, NOW).unwrap())
    }

    #[test]
    fn a_muted_check_is_reported_and_does_not_change_the_health_status() {
        let low = about(Code::StoreLowSpace, &[1]);
        let down = about(Code::StoreDown, &[4]);
        let muted = mutes(&[request(Code::StoreDown, None, 60)]);
        let reported = apply(health(vec![down.clone(), low]), &muted);
        assert_eq!(reported.verdict, Severity::Attention, "the other one still does");
        assert_eq!(reported.checks[0].muted_until_ms, Some(NOW + 60_000));
        assert_eq!((reported.checks[1].muted_until_ms, reported.checks.len()), (None, 2));
        assert_eq!(reported.muted, muted);
        let alone = apply(health(vec![down.clone()]), &muted);
        assert_eq!((alone.verdict, alone.checks.len()), (Severity::Ok, 1));
        // The mute ends by itself.
        let over = Health { as_of_ms: NOW + 60_000, ..health(vec![down]) };
        let over = apply(over, &muted);
        assert_eq!((over.verdict, over.muted.len()), (Severity::Degraded, 0));
        assert_eq!(over.checks[0].muted_until_ms, None);
    }

    #[test]
    fn one_store_muted_does_not_hide_another() {
        let of_four = mutes(&[request(Code::StoreDown, Some(Subject::Store(4)), 60)]);
        let until = |checks, mutes: &[Mute]| apply(health(vec![checks]), mutes).checks[0].muted_until_ms;
        assert_eq!(until(about(Code::StoreDown, &[4]), &of_four), Some(NOW + 60_000));
        assert_eq!(until(about(Code::StoreDown, &[1, 4]), &of_four), None);
        assert_eq!(until(Check { more: 1, ..about(Code::StoreDown, &[4]) }, &of_four), None);
        assert_eq!(until(about(Code::StoreDisconnected, &[4]), &of_four), None, "another code");
        let both = mutes(&[
            request(Code::StoreDown, Some(Subject::Store(4)), 60),
            request(Code::StoreDown, Some(Subject::Store(1)), 30),
        ]);
        assert_eq!(until(about(Code::StoreDown, &[1, 4]), &both), Some(NOW + 30_000), "the first that ends");
        // Regions that lack a replica because of store 4.
        let of_cause = mutes(&[request(Code::RegionShort, Some(Subject::Store(4)), 60)]);
        let cause = |id| Some(CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(id)) });
        let short = |id| Check { cause: cause(id), more: 9, ..about(Code::RegionShort, &[]) };
        assert_eq!((until(short(4), &of_cause), until(short(1), &of_cause)), (Some(NOW + 60_000), None));
        // The mute of "store 4 is down" also mutes the lack of replicas, but not the loss of a majority.
        assert_eq!((until(short(4), &of_four), until(short(1), &of_four)), (Some(NOW + 60_000), None));
        let worse = Check { cause: cause(4), more: 9, ..about(Code::RegionNoQuorum, &[]) };
        assert_eq!(until(worse, &of_four), None);
    }

    #[test]
    fn a_mute_takes_the_place_of_one_about_the_same_and_can_be_taken_back() {
        let first = request(Code::StoreDown, None, 60);
        let all = mutes(&[first.clone(), request(Code::StoreDown, Some(Subject::Store(4)), 9), first]);
        assert_eq!(all.len(), 2);
        assert_eq!(without(&all, Code::StoreDown, None, NOW).len(), 1);
        assert_eq!(without(&all, Code::StoreLowSpace, None, NOW), all);
        assert!(without(&all, Code::StoreDown, None, NOW + 9_000).is_empty(), "and what has ended goes");
        assert_eq!(decode(&replace(None, &all, NOW).unwrap()), all);
        let newer = br#"[{"code":"OF_A_NEWER_VERSION","until_ms":9}, {"code":"STORE_DOWN","subject":{"store":4},"until_ms":9,"since_ms":1,"by":"a"}]"#;
        assert_eq!(decode(newer).len(), 1, "what cannot be read mutes nothing");
        assert!(decode(b"{").is_empty());
    }

    #[test]
    fn a_mute_of_a_newer_version_is_kept_until_it_ends() {
        let newer = br#"[{"code":"OF_A_NEWER_VERSION","until_ms":1000009,"since_ms":1,"by":"a","more":[7]}]"#;
        let own = mutes(&[request(Code::StoreDown, None, 60)]);
        let both = replace(Some(newer), &own, NOW).unwrap();
        assert_eq!(decode(&both), own);
        let kept: Value = serde_json::from_slice(&replace(Some(&both), &[], NOW).unwrap()).unwrap();
        assert_eq!(kept, serde_json::from_slice::<Value>(newer).unwrap(), "with fields that are not known");
        assert_eq!(replace(Some(&both), &[], NOW + 9), None);
    }

    #[test]
    fn wrong_requests_change_nothing_and_name_the_field() {
        let field = |request: &MuteRequest| match with(&[], request, NOW) {
            Err(Unmutable::Field(name, _)) => name,
            other => panic!("{other:?}"),
        };
        let too_short = "the duration is 0 s, but must be between 1 s and 604800 s (7 days)";
        let refused = with(&[], &request(Code::StoreDown, None, 0), NOW);
        assert!(matches!(&refused, Err(Unmutable::Field("for_s", text)) if text == too_short), "{refused:?}");
        assert_eq!(field(&request(Code::StoreDown, None, FOR_S_MAX + 1)), "for_s");
        assert_eq!(field(&request(Code::StoreDown, None, u64::MAX)), "for_s");
        for by in ["", "a\nb", &"a".repeat(BY_MAX + 1)] {
            assert_eq!(field(&MuteRequest { by: by.into(), ..request(Code::StoreDown, None, 1) }), "by");
        }
        let long = Subject::Member("m".repeat(SUBJECT_BYTES_MAX + 1));
        assert_eq!(field(&request(Code::MemberLagging, Some(long), 1)), "subject");
        for range in ["hello", "a..b", "6B", "6..7B", "6b..7B", "7B..6B", "6B..6B"] {
            assert_eq!(
                field(&request(Code::KeysUnroutable, Some(Subject::Range(range.into())), 1)),
                "subject"
            );
        }
        for rule in ["default", "a/b/c", "/default"] {
            assert_eq!(
                field(&request(Code::RuleUnsatisfiable, Some(Subject::Rule(rule.into())), 1)),
                "subject"
            );
        }
        for subject in [Subject::Range("..6B".into()), Subject::Rule("pd/default".into())] {
            assert!(with(&[], &request(Code::RuleUnsatisfiable, Some(subject), 1), NOW).is_ok());
        }
        for code in NEVER {
            assert_eq!(field(&request(code, None, 1)), "code");
        }
        assert!(with(&[], &request(Code::StoreDown, None, FOR_S_MAX), NOW).is_ok());
    }

    #[test]
    fn mutes_are_bounded() {
        let of = |id| request(Code::StoreDown, Some(Subject::Store(id)), 60);
        let many: Vec<MuteRequest> = (1..=MUTES_MAX as u64).map(of).collect();
        let all = mutes(&many);
        assert_eq!(with(&all, &of(0), NOW), Err(Unmutable::Full));
        assert_eq!(with(&all, &of(1), NOW).unwrap().len(), MUTES_MAX, "one of them may be renewed");
        assert_eq!(with(&all, &of(0), NOW + 60_000).unwrap().len(), 1, "what has ended makes room");
    }

    #[test]
    fn a_private_network_can_be_accepted_for_years_and_then_fires_no_alert() {
        let open = || health(vec![about(Code::OpenAccess, &[])]);
        let accepted = apply(open(), &mutes(&[request(Code::OpenAccess, None, OPEN_ACCESS_FOR_S_MAX)]));
        assert_eq!((accepted.verdict, accepted.muted.len()), (Severity::Ok, 1));
        assert!(super::super::counts(&accepted).all(|(.., count)| count == 0), "{accepted:?}");
        assert_eq!(apply(open(), &[]).verdict, Severity::Attention);
        assert!(with(&[], &request(Code::OpenAccess, None, OPEN_ACCESS_FOR_S_MAX + 1), NOW).is_err());
    }
}
