//! `status`: the health status of the cluster, the reasons for it, and the next commands to run.

use api::{Check, Code, Health, Mute, Step};

use crate::command::{Args, Command, Flag, Work};
use crate::command_output::{CommandOutput, Form};
use crate::failure::Failure;
use crate::health;
use crate::session::Session;
use crate::{table, units};

mod entry;

/// Without `--all`, the status fits on a terminal of this size, above the prompt.
const ROWS: usize = 23;
const COLUMNS: usize = 80;
/// Of these rows, the lines after the problems get at most this many.
const NOTE_ROWS: usize = 6;

pub fn command() -> Command {
    let about = "show the health of the cluster (exits with 1 if degraded or blocked, 2 if at-risk or down, 3 if unreachable)";
    Command::new("status", "", about, Work::Flow(|session, args| Box::pin(status(session, args))))
        .flag(Flag::switch("all", None, "show every problem in full, even if they do not fit on one screen"))
}

async fn status(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.exactly::<0>()?;
    let health::Reported { health, json, .. } = health::ask(&session).await?;
    let text = if args.is_set("all") { whole } else { text };
    let response = match session.form {
        // The table has only the first step of each problem, so `PD_OUTPUT` alone does not select it.
        Form::Table if args.is_set("output") => CommandOutput::words(tabled(&health, units::now_ms())),
        Form::Usual | Form::Json | Form::Table => {
            CommandOutput::with_json(text(&health, units::now_ms()), json)
        }
    };
    Ok(CommandOutput { code: health.exit_code(), ..response })
}

fn whole(health: &Health, now_ms: u64) -> String {
    let entries: String = health.entries().iter().map(|checks| entry::whole(checks, now_ms)).collect();
    head(health, now_ms) + &entries + &notes(health, |_| true).concat()
}

/// The worst problem has its details. The others get a headline, and details in their order as far as there
/// is room.
fn text(health: &Health, now_ms: u64) -> String {
    let (head, entries) = (head(health, now_ms), health.entries());
    let all_notes = notes(health, |work| !repeats_a_check(work, health));
    let briefs: Vec<String> = entries.iter().map(|checks| entry::brief(checks, now_ms)).collect();
    let is_complete = entries.iter().all(|checks| entry::is_brief(checks));
    let uncut = [head.clone(), briefs.concat(), all_notes.concat()].concat();
    if is_complete && rows(&uncut) <= ROWS {
        return uncut;
    }

    let notes = fitting(all_notes.iter().cloned(), NOTE_ROWS);
    let mut room = (ROWS - 1).saturating_sub(rows(&head) + rows(&notes.concat()));
    let first = briefs.first().map(|brief| {
        fitting(brief.split_inclusive('\n').map(str::to_owned), room.saturating_sub(1)).concat()
    });
    let headlines = entries.iter().skip(1).map(|checks| entry::headline(checks));
    let mut shown = fitting(first.into_iter().chain(headlines), room);
    room -= rows(&shown.concat());
    for (shown, brief) in shown.iter_mut().zip(briefs).skip(1) {
        let Some(left) = (room + rows(shown)).checked_sub(rows(&brief)) else { break };
        (*shown, room) = (brief, left);
    }
    let left_out =
        [(entries.len() - shown.len(), "more problem"), (all_notes.len() - notes.len(), "more note")];
    let left_out: Vec<String> = left_out
        .iter()
        .filter(|(number, _)| *number > 0)
        .map(|(number, what)| units::count(*number as u64, what))
        .collect();
    let rest = if left_out.is_empty() { "details".to_owned() } else { left_out.join(" and ") };
    format!("{head}{}{}  {rest}: pd-ctl status --all\n", shown.concat(), notes.concat())
}

/// The rows that the lines take once the terminal has wrapped them.
fn rows(text: &str) -> usize {
    text.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum()
}

/// The first texts, as many as fit into `room` rows.
fn fitting(texts: impl Iterator<Item = String>, mut room: usize) -> Vec<String> {
    let fit = |text: String| {
        room = room.checked_sub(rows(&text))?;
        Some(text)
    };
    texts.map_while(fit).collect()
}

fn head(health: &Health, now_ms: u64) -> String {
    let mut text = format!("{}  {}\n", health.verdict, who(health, now_ms));
    if let Some(missing_reports) = health::missing_reports(health) {
        text.push_str(&format!("  {missing_reports}\n"));
    }
    if health.bootstrapped == Some(false) {
        text.push_str("  the cluster is empty: it is bootstrapped when its first store starts\n");
    }
    text
}

/// True for work that stands still for a reason that a check gives.
fn repeats_a_check(work: &api::Work, health: &Health) -> bool {
    let blocks = |check: &Check| {
        matches!(
            (work.kind.as_str(), check.code),
            ("repair", Code::RepairBlocked) | ("drain", Code::DrainBlocked)
        )
    };
    work.left_ms.is_none() && health.checks.iter().any(blocks)
}

/// The lines after the checks. Mutes are listed, so that no problem is hidden without notice.
fn notes(health: &Health, is_shown: impl Fn(&api::Work) -> bool) -> Vec<String> {
    let line = |mute: &Mute| {
        let subject = mute.subject.as_ref().map(|subject| format!(" {subject}")).unwrap_or_default();
        format!("  muted: {}{subject} until {} by {}", mute.code, units::moment(mute.until_ms), mute.by)
    };
    let survives = health.survives.iter().map(|loss| format!("  survives: {loss}"));
    let work = health.work.iter().filter(|work| is_shown(work)).map(|work| format!("  {}", work.summary));
    let holds = health.holds.iter().map(|hold| format!("  {}", super::stop::hold_line(hold)));
    survives
        .chain(work)
        .chain(holds)
        .chain(health.muted.iter().map(line))
        .map(|line| units::plain(&line) + "\n")
        .collect()
}

/// The health status, and one row for each problem.
fn tabled(health: &Health, now_ms: u64) -> String {
    let text = format!("{}  {}\n", health.verdict, who(health, now_ms));
    if health.checks.is_empty() {
        return text + &notes(health, |_| true).concat();
    }
    let action = |step: &Step| match step.caution() {
        Some(caution) => format!("{} # {caution}", step.action),
        None => step.action.clone(),
    };
    let row = |check: &Check| {
        let since = check.since_ms.map(|since| units::duration(now_ms.saturating_sub(since)));
        let muted = if check.muted_until_ms.is_some() { " (muted)" } else { "" };
        let cells = [
            format!("{}{muted}", check.severity),
            check.code.to_string(),
            units::grouped(check.count),
            since.unwrap_or_default(),
            check.cause.as_ref().map(ToString::to_string).unwrap_or_default(),
            Step::of_response(&check.steps, &check.next).first().map(action).unwrap_or_default(),
            check.summary.clone(),
        ];
        cells.map(|cell| units::plain(&cell)).to_vec()
    };
    let header = ["SEVERITY", "CODE", "COUNT", "FOR", "CAUSE", "NEXT", "SUMMARY"].map(str::to_owned);
    text + &table::lines(header.to_vec(), health.checks.iter().map(row).collect())
        + &notes(health, |_| true).concat()
}

fn who(health: &Health, now_ms: u64) -> String {
    let cluster = health
        .cluster_id
        .as_deref()
        .map_or_else(|| "no cluster id yet".to_owned(), |id| format!("cluster {id}"));
    if let Some(shadow) = &health.shadow {
        return units::plain(&format!(
            "{cluster}, a shadow of {}, as of {} UTC",
            shadow.of,
            units::clock(shadow.read_ms)
        ));
    }
    let leader = match (&health.leader, health.no_leader_since_ms) {
        (Some(leader), _) => format!("leader {leader} (term {})", health.term),
        (None, Some(since)) => format!("no leader for {}", units::duration(now_ms.saturating_sub(since))),
        (None, None) => "no leader".to_owned(),
    };
    let view = if health.by_leader { String::new() } else { format!(", the view of {}", health.member) };
    units::plain(&format!("{cluster}, {leader}{view}, as of {} UTC", units::clock(health.as_of_ms)))
}

#[cfg(test)]
mod tests {
    use api::{Check, CheckCause, Code, Health, Mute, ReportProgress, Severity, Step, Subject};

    use super::{ROWS, rows, tabled, text, whole};
    use crate::health::missing_reports;

    fn health(verdict: Severity, check: Check) -> Health {
        Health {
            verdict,
            as_of_ms: 1_700_000_003_000,
            member: "pd-1".into(),
            leader: Some("pd-1".into()),
            by_leader: true,
            term: 3,
            cluster_id: Some("7".into()),
            checks: vec![check],
            ..Health::default()
        }
    }

    #[test]
    fn one_cause_is_reported_with_its_number_and_the_next_command() {
        let check = Check {
            code: Code::RegionShort,
            severity: Severity::Degraded,
            count: 4_000,
            bytes: Some(42 << 20),
            since_ms: Some(1_699_999_983_000),
            oldest_ms: Some(19_000),
            headline: "Store 4 is down".into(),
            outlook: Some("PD is replacing the replicas".into()),
            summary: "4000 regions lack a replica because store 4 is down".into(),
            cause: Some(CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(4)) }),
            steps: vec![Step::why_store(4)],
            ..Check::default()
        };
        let heard = Some(ReportProgress { regions_permille: 995, stores: 3, stores_expected: 4 });
        let health = Health { heard, ..health(Severity::Degraded, check) };
        let expected = "degraded  cluster 7, leader pd-1 (term 3), as of 22:13:23 UTC
  1 of 4 stores without a heartbeat in this leader term
  [degraded] Store 4 is down
      next: pd-ctl why store 4  # explain the state and what PD does
      PD is replacing the replicas
      4000 regions lack a replica because store 4 is down
      REGION_SHORT because of STORE_DOWN store 4, 42 MiB of data, last heartbeat at 22:13:03 UTC (20 s)
";
        assert_eq!(text(&health, 1_700_000_003_000), expected);
        let rows = "degraded  cluster 7, leader pd-1 (term 3), as of 22:13:23 UTC
SEVERITY  CODE          COUNT  FOR   CAUSE               NEXT                SUMMARY
degraded  REGION_SHORT  4,000  20 s  STORE_DOWN store 4  pd-ctl why store 4  4000 regions lack a replica because store 4 is down
";
        assert_eq!(tabled(&health, 1_700_000_003_000), rows);
    }

    #[test]
    fn a_brief_entry_keeps_every_remedy_and_its_preview() {
        let preview = Step::command("pd-ctl plan set a 1", "preview it");
        let change = Step::command("pd-ctl config set a 1", "change it").only_if("the preview is right");
        let steps = (1..=6).map(Step::why_store).chain([preview, change.clone(), Step::words("add a store")]);
        let check = Check { steps: steps.collect(), ..Check::default() };
        let shown = text(&health(Severity::Degraded, check), 0);
        let actions: Vec<&str> = shown
            .lines()
            .filter_map(|line| line.trim().strip_prefix("next: ")?.split("  #").next())
            .collect();
        let expected = [
            "pd-ctl why store 1",
            "pd-ctl why store 2",
            "pd-ctl plan set a 1",
            "pd-ctl config set a 1",
            "add a store",
        ];
        assert_eq!(actions, expected);

        let check = Check { steps: vec![change], ..Check::default() };
        assert!(tabled(&health(Severity::Degraded, check), 0).contains("a 1 # only if the preview is right"));
    }

    #[test]
    fn a_muted_check_is_shown_with_the_end_of_its_mute() {
        let until_ms = 1_700_003_600_000;
        let check = Check {
            code: Code::StoreDown,
            severity: Severity::Degraded,
            count: 1,
            summary: "store 4 is down".into(),
            muted_until_ms: Some(until_ms),
            ..Check::default()
        };
        let mute = |code, subject, by: &str| Mute { code, subject, until_ms, since_ms: 0, by: by.into() };
        let muted = vec![
            mute(Code::StoreDown, Some(Subject::Store(4)), "alice"),
            mute(Code::MembersEven, None, "bob"),
        ];
        let health = Health { muted, ..health(Severity::Ok, check) };
        let until = crate::units::moment(until_ms);
        let expected = format!(
            "ok  cluster 7, leader pd-1 (term 3), as of 22:13:23 UTC
  [degraded] store 4 is down
      STORE_DOWN, muted until {until}
  muted: STORE_DOWN store 4 until {until} by alice
  muted: MEMBERS_EVEN until {until} by bob
"
        );
        assert_eq!(text(&health, 1_700_000_003_000), expected);
        let rows = tabled(&health, 1_700_000_003_000);
        assert!(rows.contains("degraded (muted)  STORE_DOWN") && rows.contains("by bob"), "{rows}");
    }

    #[test]
    fn the_status_fits_on_a_screen_whatever_has_happened() {
        let check = |cause: usize, length: usize| Check {
            code: Code::RegionShort,
            headline: format!("Cause {cause}"),
            summary: "x".repeat(length),
            steps: (0..length / 20).map(Step::why_store).collect(),
            ..Check::default()
        };
        let mute = Mute { code: Code::StoreDown, subject: None, until_ms: 0, since_ms: 0, by: "bob".into() };
        for causes in [1, 2, 5, 300] {
            for (length, mutes) in [(20, 0), (20, 64), (380, 3), (5_000, 64)] {
                let checks = (0..300).map(|at| check(at % causes, length)).collect();
                let health =
                    Health { checks, muted: vec![mute.clone(); mutes], ..health(Severity::Ok, check(0, 0)) };
                let (text, whole) = (text(&health, 0), whole(&health, 0));
                assert!(rows(&text) <= ROWS && text.ends_with(": pd-ctl status --all\n"), "{text}");
                assert!(text.contains("] Cause 0\n      next: pd-ctl why store 0  # "), "{text}");
                let hidden = causes - text.matches("] Cause ").count();
                assert_eq!(hidden > 0, text.contains(&format!("  {hidden} more problem")), "{text}");
                assert_eq!(
                    (whole.matches("] Cause ").count(), whole.matches("REGION_SHORT").count()),
                    (causes, 300)
                );
            }
        }
    }

    #[test]
    fn an_old_problem_has_its_date_and_blocked_work_is_not_repeated() {
        let since_ms = Some(1_699_800_000_000);
        let check = Check { code: Code::RepairBlocked, since_ms, ..Check::default() };
        let work =
            api::Work { kind: "repair".into(), summary: "repairs: 0 % done".into(), ..api::Work::default() };
        let health = Health { work: vec![work], ..health(Severity::Blocked, check) };
        let text = text(&health, 1_700_000_003_000);
        assert!(text.contains("since 2023-11-12 14:40:00 UTC (2 d") && !text.contains("repairs:"), "{text}");
        assert!(whole(&health, 0).contains("repairs:"));
    }

    #[test]
    fn learning_is_reported_while_it_goes_on() {
        let of = |regions_permille, stores, code| {
            let heard = Some(ReportProgress { regions_permille, stores, stores_expected: 3 });
            missing_reports(&Health {
                heard,
                ..health(Severity::Learning, Check { code, ..Check::default() })
            })
        };
        let learning = "learning: 66.6 % of regions, 2 of 3 stores reported";
        assert_eq!(of(666, 2, Code::Learning).as_deref(), Some(learning));
        let dead = "1 of 3 stores without a heartbeat in this leader term";
        assert_eq!(of(1_000, 2, Code::StoreDown).as_deref(), Some(dead));
        assert_eq!(of(1_000, 3, Code::RegionShort), None);
    }
}
