//! An operator who does only what the programs say, until one group serves.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use testkit::cluster::{binaries, http};
use tests::switch::Clients;
use tokio::time::{sleep, timeout};

use super::group::{Group, Program, Stop};

const DEADLINE: Duration = Duration::from_secs(240);
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// How long the operator watches before acting on a member that waits, because elections and starts take a
/// while.
const PATIENCE: Duration = Duration::from_secs(12);

pub struct End {
    pub text: &'static str,
    /// A member of the group that serves. `None` if the only copy of its data was wiped.
    pub url: Option<String>,
    /// The operator was advised to accept the loss of keys.
    pub lost_keys: bool,
}

enum Action {
    Start(Vec<usize>, Program),
    Run(String),
    /// The group needs the member that was wiped.
    GiveUp,
}

/// The wiped member stays down.
pub async fn follow(group: &mut Group, clients: &Clients) -> Result<End> {
    let members: Vec<usize> = (0..group.len()).filter(|index| group.wiped != Some(*index)).collect();
    group.stop(&Vec::from_iter(group.wiped), Stop::Kill)?;

    let began = Instant::now();
    let mut acted = Instant::now();
    let mut lost_keys = false;
    let mut read = String::new();
    // The members that have said that they have never served.
    let mut unused = Vec::new();
    while began.elapsed() < DEADLINE && (lost_keys || !clients.has_faults()) {
        let before = clients.counts();
        sleep(ROUND_PAUSE).await;
        let now = clients.counts();
        let program = group.program(members[0]);
        let is_whole = members.iter().all(|index| group.runs(*index) && group.program(*index) == program);
        if is_whole
            && now[0] > before[0]
            && now[1] > before[1]
            && !group.command_runs()
            && acted.elapsed() > 2 * ROUND_PAUSE
        {
            let text = if program == Program::Ours { "our group serves" } else { "tikv/pd serves" };
            return Ok(End { text, url: Some(group.url(members[0])), lost_keys });
        }

        let has_waited = acted.elapsed() >= PATIENCE;
        let mut action =
            of_command(group, &members, &unused, &mut read).or_else(|| of_exits(group, &members));
        if action.is_none() {
            action = of_members(group, &members, &mut unused, has_waited).await?;
        }

        // tikv/pd does not say why it has no leader. For that, the guide has one command.
        let is_busy = group.command_runs() && acted.elapsed() < 4 * PATIENCE;
        let abandon = || Action::Run(format!("adopt --abandon {}", urls(group, &members)));
        match action.or_else(|| (acted.elapsed() >= 2 * PATIENCE && !is_busy).then(abandon)) {
            Some(Action::Start(members, program)) => group.restart(&members, program, Stop::Graceful).await?,
            Some(Action::Run(line)) => {
                lost_keys |= line.ends_with("adopt --accept-loss") && !clients.has_faults();
                group.ctl(&line)?;
                read.clear();
            }
            Some(Action::GiveUp) => {
                return Ok(End { text: "the only voter was wiped", url: None, lost_keys });
            }
            None => continue,
        }
        acted = Instant::now();
    }
    bail!("the advice has not led to a group that serves")
}

/// What the last command asks for. `read` is its output that was already acted on.
fn of_command(group: &mut Group, members: &[usize], unused: &[usize], read: &mut String) -> Option<Action> {
    let output = group.output().text;
    let output = output.get(std::mem::replace(read, output.clone()).len()..)?.to_owned();
    let running_ours =
        || members.iter().copied().filter(|index| group.program(*index) == Program::Ours).collect::<Vec<_>>();
    if ["Now restart all members", "Restart the replaced members", "must run tikv/pd"]
        .iter()
        .any(|it| output.contains(it))
    {
        return Some(running_ours())
            .filter(|ours| !ours.is_empty())
            .map(|ours| Action::Start(ours, Program::TikvPd));
    }
    if output.contains("is left from an earlier switch back") {
        let _ = std::fs::remove_file(group.directory().join("hand-back.snapshot"));
    }
    let first = named(group, output.split_once(" has begun the switch")?.0).pop()?;
    Some(match group.wiped == Some(first) || unused.contains(&first) {
        true => Action::Run(format!("adopt --abandon {} --accept-loss", urls(group, members))),
        false if group.program(first) == Program::Ours => return None,
        false => Action::Start(vec![first], Program::Ours),
    })
}

/// What the members that have exited say. Without advice, a member is started as before.
fn of_exits(group: &mut Group, members: &[usize]) -> Option<Action> {
    let stopped: Vec<usize> = members.iter().copied().filter(|index| !group.runs(*index)).collect();
    let index = *stopped.get(rand::random_range(0..stopped.len().max(1)))?;
    let words = group.log_before_exit(index).unwrap_or_default();
    let words = words
        .lines()
        .rfind(|line| line.contains("FATAL") || line.starts_with("pd-server: "))
        .unwrap_or_default();
    group.note(&format!("{} says: {words:.400}", group.name(index)));
    Some(if words.contains("stop all members that run this program") {
        Action::Start(
            members.iter().copied().filter(|it| group.program(*it) == Program::Ours).collect(),
            Program::TikvPd,
        )
    } else if words.contains("start-the-new-pd-server-here") || words.contains("cluster ID mismatch") {
        Action::Start(vec![index], Program::Ours)
    } else if words.contains("the other members must run tikv/pd")
        && let Some(other) =
            members.iter().copied().find(|it| *it != index && group.program(*it) == Program::Ours)
    {
        Action::Start(vec![other], Program::TikvPd)
    } else if words.contains("start tikv/pd") {
        Action::Start(vec![index], Program::TikvPd)
    } else {
        Action::Start(vec![index], group.program(index))
    })
}

/// What our running members say.
async fn of_members(
    group: &mut Group,
    members: &[usize],
    unused: &mut Vec<usize>,
    has_waited: bool,
) -> Result<Option<Action>> {
    let ours: Vec<usize> =
        members.iter().copied().filter(|index| group.program(*index) == Program::Ours).collect();
    let mut said = Vec::new();
    for index in ours.iter().copied() {
        let url = format!("{}/readyz", group.url(index));
        let Ok(Ok((_, probe))) = timeout(PATIENCE, http::request(::http::Method::GET, &url)).await else {
            continue;
        };
        let status = binaries::printed(&binaries::run_pd_ctl(&["-u", &group.url(index), "status"])?);
        said.extend(
            String::from_utf8_lossy(&probe)
                .lines()
                .chain(status.lines())
                .map(|line| (index, line.to_owned())),
        );
    }

    unused.retain(|index| !ours.contains(index));
    unused.extend(
        said.iter().filter(|(_, line)| line.contains("this member has never served")).map(|(index, _)| index),
    );

    let is_busy = group.command_runs();
    let all = urls(group, members);
    let others = |line: &str| -> Vec<usize> {
        named(group, line).into_iter().filter(|it| members.contains(it) && !ours.contains(it)).collect()
    };
    let find = |text: &str| said.iter().find_map(|(index, line)| Some((*index, line.split_once(text)?.1)));
    let names_wiped = |line: &str| named(group, line).iter().any(|it| group.wiped == Some(*it));

    let action = if let Some((index, _)) = find("start tikv/pd in its place") {
        Action::Start(vec![index], Program::TikvPd)
    } else if let Some((_, target)) = find("next: pd-ctl hand-back ").filter(|_| !is_busy) {
        Action::Run(format!("-u {all} hand-back {}", target.split("  # ").next().unwrap_or(target)))
    } else if find("was interrupted, first run `pd-ctl hand-back --in-place`").is_some() && !is_busy {
        Action::Run(format!("-u {all} hand-back --in-place"))
    } else if let Some((index, names)) = find("start this program on the data directories of") {
        match others(names) {
            none if none.is_empty()
                && has_waited
                && names_wiped(names)
                && names.contains("--accept-loss") =>
            {
                Action::Run(format!("-u {} adopt --accept-loss", group.url(index)))
            }
            none if none.is_empty() => return Ok(None),
            some => Action::Start(some, Program::Ours),
        }
    } else if let Some(next) =
        find("not replaced yet:").and_then(|(_, names)| others(names).pop()).filter(|_| !is_busy)
    {
        Action::Start(vec![next], Program::Ours)
    } else if !has_waited {
        return Ok(None);
    } else if find("has begun the switch").or(find("next: pd-ctl adopt --abandon")).is_some() {
        Action::Run(format!("adopt --abandon {all}"))
    } else if let Some((index, _)) =
        find("a majority of the members running tikv/pd").or(find("start tikv/pd here"))
    {
        Action::Start(vec![index], Program::TikvPd)
    } else if let Some((_, names)) = find(", so check") {
        match others(names) {
            // With more voters, the others are a majority.
            none if none.is_empty() && names_wiped(names) && find("the only voter").is_some() => {
                Action::GiveUp
            }
            none if none.is_empty() => return Ok(None),
            some => Action::Start(some, Program::Ours),
        }
    } else {
        group.note(&format!("no advice in {said:#?}"));
        return Ok(None);
    };
    Ok(Some(action))
}

fn named(group: &Group, text: &str) -> Vec<usize> {
    (0..group.len()).filter(|index| text.contains(&group.name(*index))).collect()
}

fn urls(group: &Group, members: &[usize]) -> String {
    members.iter().map(|index| group.url(*index)).collect::<Vec<_>>().join(",")
}
