//! Reports mistakes in the configuration files, programs and backup directories on the members' hosts.

use std::collections::BTreeMap;

use api::{Check, Code, Step};

use super::constructors::of_members;
use super::parts::{Installation, MemberPart};

pub fn checks(members: &MemberPart) -> impl Iterator<Item = Check> {
    let (names, mistakes) = problems(members, |it| &it.file_mistakes, ": ");
    let summary = format!(
        "ignored in the configuration file of {mistakes}. For a cluster setting, correcting the file is not enough, so also run `pd-ctl config set`"
    );
    let file = of_members(
        Code::MemberConfig,
        summary,
        names,
        Step::words("correct the file, and restart one member at a time"),
    );

    let (names, signs) = problems(members, |it| &it.stray_tikv_pd, " ");
    let summary = format!(
        "{signs}. Install pd-rs in its place, and with tiup, move to the component pd-rs before an upgrade"
    );
    let next = "tiup cluster patch NAME pd-rs-*.tar.gz -R pd --offline --overwrite";
    let stray = of_members(Code::TikvPdInstalled, summary, names, Step::command(next, "install pd-rs again"));

    let (names, summary) = problems(members, |it| &it.backup_problem, " ");
    let backups = of_members(
        Code::BackupFailing,
        summary,
        names,
        Step::words("make backup.dir writable, or free space there"),
    );

    let (names, summary) = problems(members, |it| if it.encrypts { "" } else { "in plain text" }, " ");
    let summary = format!("other members encrypt their data, but it is stored on {summary}");
    let next = "give all members the same encryption settings, and restart one at a time";
    let plain = of_members(Code::EncryptionPartial, summary, names, Step::words(next))
        .filter(|_| members.installations.values().any(|it| it.encrypts));
    [file, stray, backups, plain].into_iter().flatten()
}

/// The members that have a problem, and a text that states each problem once, after the names and the
/// `separator`.
fn problems<'a>(
    members: &'a MemberPart,
    problem: fn(&Installation) -> &str,
    separator: &str,
) -> (Vec<&'a String>, String) {
    let (mut affected, mut by_text) = (Vec::new(), BTreeMap::<&str, Vec<&str>>::new());
    // What a member said before it went down may be outdated.
    let is_down =
        |name: &str| members.others.iter().any(|it| it.member.name == name && it.healthy == Some(false));
    for (name, it) in
        members.installations.iter().filter(|(name, it)| !problem(it).is_empty() && !is_down(name))
    {
        affected.push(name);
        by_text.entry(problem(it)).or_default().push(name);
    }
    let sentences = by_text.iter().map(|(text, names)| format!("{}{separator}{text}", names.join(", ")));
    (affected, sentences.collect::<Vec<_>>().join("; "))
}
