//! The checks for members whose disks are full, or will be soon.

use api::{Check, Code, Step};
use input::number_text::bytes;
use pd_member::MemberState;

use super::constructors::of_members;
use super::parts::MemberPart;
use super::steps;

pub fn checks(member: &MemberPart) -> impl Iterator<Item = Check> {
    full_disks(member).into_iter().chain(low_space(member))
}

fn low_space(member: &MemberPart) -> Option<Check> {
    // What a member said before it went down may be outdated.
    let is_full_or_down = |name: &str| match member.others.iter().find(|it| it.member.name == name) {
        Some(other) => other.disk_full || other.healthy == Some(false),
        None => member.disk.is_some(),
    };
    let all = member.installations.iter().filter(|(name, _)| !is_full_or_down(name));
    let low = Vec::from_iter(all.filter_map(|(name, it)| Some((name, it.low_space?))));
    let texts = low.iter().map(|(name, free)| format!("the disk of {name} has only {} left", bytes(*free)));
    let names = Vec::from_iter(low.iter().map(|(name, _)| name.as_str())).join(", ");
    let step = Step::words(format!("free space on the disk of {names}, or enlarge it"));
    of_members(
        Code::MemberLowSpace,
        Vec::from_iter(texts).join("; "),
        low.iter().map(|(name, _)| *name),
        step,
    )
}

/// Members with a full disk. Only for itself does this member know the directory.
fn full_disks(member: &MemberPart) -> Option<Check> {
    let own =
        member.disk.as_ref().map(|disk| format!("the disk of {} is full: {}", member.name, shortage(disk)));
    let full: Vec<&MemberState> = member.others.iter().filter(|other| other.disk_full).collect();
    let others = full.iter().map(|other| format!("the disk of {} is full", other.member.name));
    let summary = own.iter().cloned().chain(others).collect::<Vec<_>>().join("; ");
    let names = own.iter().map(|_| &member.name).chain(full.iter().map(|other| &other.member.name));
    let step = member.disk.as_ref().map_or_else(steps::show_members, |disk| {
        let shown = if disk.free.files < disk.needed.files { "-i" } else { "-h" };
        Step::command(format!("df {shown} {}", disk.directory.display()), "show what is free")
    });
    of_members(Code::MemberDiskFull, summary, names, step)
}

/// Says what is missing on a full disk.
fn shortage(disk: &disk::Full) -> String {
    let (directory, free, needed) = (disk.directory.display(), disk.free, disk.needed);
    if free.bytes < needed.bytes {
        format!("{} are free in {directory}, but {} are needed", bytes(free.bytes), bytes(needed.bytes))
    } else if free.files < needed.files {
        format!("{} inodes are free in {directory}, but {} are needed", free.files, needed.files)
    } else {
        format!("a write ran out of space in {directory}, perhaps because of a quota")
    }
}
