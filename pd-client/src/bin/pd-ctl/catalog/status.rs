//! `status`: the health status of the cluster, the reasons for it, and the next commands to run.

use api::{Check, Health, Mute};

use crate::answer::{Answer, Form};
use crate::command::{Args, Command, Work};
use crate::failure::Failure;
use crate::health;
use crate::session::Session;
use crate::{table, units};

pub fn command() -> Command {
    let about = "show the health of the cluster (exits with 1 if degraded or blocked, 2 if at risk or down, 3 if unreachable)";
    Command::new("status", "", about, Work::Flow(|session, args| Box::pin(status(session, args))))
}

async fn status(session: Session, args: Args) -> Result<Answer, Failure> {
    args.exactly::<0>()?;
    let health::Reported { health, json, .. } = health::ask(&session).await?;
    let answer = match session.form {
        Form::Table => Answer::words(tabled(&health, units::now_ms())),
        Form::Usual | Form::Json => Answer::with_json(text(&health, units::now_ms()), json),
    };
    Ok(Answer { code: health.exit_code(), ..answer })
}

fn text(health: &Health, now_ms: u64) -> String {
    let mut text = format!("{}  {}\n", health.verdict, who(health, now_ms));
    if let Some(missing_reports) = health::missing_reports(health) {
        text.push_str(&format!("  {missing_reports}\n"));
    }
    if health.bootstrapped == Some(false) {
        text.push_str("  the cluster is empty: it is bootstrapped when its first store starts\n");
    }
    for check in &health.checks {
        text.push_str(&line(check, now_ms));
    }
    text + &notes(health)
}

/// The lines after the checks. Mutes are always listed, so that no problem is hidden without notice.
fn notes(health: &Health) -> String {
    let line = |mute: &Mute| {
        let subject = mute.subject.as_ref().map(|subject| format!(" {subject}")).unwrap_or_default();
        format!("  muted: {}{subject} until {} by {}", mute.code, units::moment(mute.until_ms), mute.by)
    };
    let survives = health.survives.iter().map(|loss| format!("  survives: {loss}"));
    let work = health.work.iter().map(|work| format!("  {}", work.summary));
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
        return text + &notes(health);
    }
    let row = |check: &Check| {
        let since = check.since_ms.map(|since| units::duration(now_ms.saturating_sub(since)));
        let muted = if check.muted_until_ms.is_some() { " (muted)" } else { "" };
        let cells = [
            format!("{}{muted}", check.severity),
            check.code.to_string(),
            units::grouped(check.count),
            since.unwrap_or_default(),
            check.cause.as_ref().map(ToString::to_string).unwrap_or_default(),
            check.next.first().cloned().unwrap_or_default(),
            check.summary.clone(),
        ];
        cells.map(|cell| units::plain(&cell)).to_vec()
    };
    let header = ["SEVERITY", "CODE", "COUNT", "FOR", "CAUSE", "NEXT", "SUMMARY"].map(str::to_owned);
    text + &table::lines(header.to_vec(), health.checks.iter().map(row).collect()) + &notes(health)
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

fn line(check: &Check, now_ms: u64) -> String {
    let mut facts = vec![check.code.to_string(), units::grouped(check.count)];
    facts.extend(check.bytes.map(units::bytes));
    let age = |since| units::duration(now_ms.saturating_sub(since));
    facts.extend(check.since_ms.map(|since| match check.since_latest_ms {
        Some(latest) => format!(
            "began between {} and {} UTC (at least {})",
            units::clock(since),
            units::clock(latest),
            age(latest)
        ),
        None => format!("since {} UTC ({})", units::clock(since), age(since)),
    }));
    // If the start time is shown, the age would repeat it.
    let age = check.oldest_ms.filter(|_| check.since_ms.is_none());
    facts.extend(age.map(|age| format!("oldest {}", units::duration(age))));
    facts.extend(check.muted_until_ms.map(|until| format!("muted until {}", units::moment(until))));
    facts.extend(check.table_names().map(|tables| format!("affects {tables}")));
    let mut text = format!("  [{}] {}\n      {}\n", check.severity, check.summary, facts.join(", "));
    // The sentence about a zone names its cause already.
    if let Some(cause) = check.cause.as_ref().filter(|_| check.location.is_none()) {
        text.push_str(&format!("      because of {cause}\n"));
    }
    for next in &check.next {
        text.push_str(&format!("      next: {next}\n"));
    }
    text.split_inclusive('\n').map(|line| units::plain(line.trim_end()) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use api::{Check, CheckCause, Code, Health, Mute, ReportProgress, Severity, Subject};

    use super::{tabled, text};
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
            summary: "4000 regions lack a replica because store 4 is down".into(),
            cause: Some(CheckCause { code: Code::StoreDown, subject: Some(Subject::Store(4)) }),
            next: vec!["pd-ctl why store 4".into()],
            ..Check::default()
        };
        let heard = Some(ReportProgress { regions_permille: 995, stores: 3, stores_expected: 4 });
        let health = Health { heard, ..health(Severity::Degraded, check) };
        let expected = "degraded  cluster 7, leader pd-1 (term 3), as of 22:13:23 UTC
  1 of 4 stores without a heartbeat in this leader term
  [degraded] 4000 regions lack a replica because store 4 is down
      REGION_SHORT, 4,000, 42 MiB, since 22:13:03 UTC (20 s)
      because of STORE_DOWN store 4
      next: pd-ctl why store 4
";
        assert_eq!(text(&health, 1_700_000_003_000), expected);
        let rows = "degraded  cluster 7, leader pd-1 (term 3), as of 22:13:23 UTC
SEVERITY  CODE          COUNT  FOR   CAUSE               NEXT                SUMMARY
degraded  REGION_SHORT  4,000  20 s  STORE_DOWN store 4  pd-ctl why store 4  4000 regions lack a replica because store 4 is down
";
        assert_eq!(tabled(&health, 1_700_000_003_000), rows);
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
      STORE_DOWN, 1, muted until {until}
  muted: STORE_DOWN store 4 until {until} by alice
  muted: MEMBERS_EVEN until {until} by bob
"
        );
        assert_eq!(text(&health, 1_700_000_003_000), expected);
        let rows = tabled(&health, 1_700_000_003_000);
        assert!(rows.contains("degraded (muted)  STORE_DOWN") && rows.contains("by bob"), "{rows}");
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
