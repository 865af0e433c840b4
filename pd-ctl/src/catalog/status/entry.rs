//! The lines for the checks of one cause: its headline, what to do, what PD will do, and the details.

use api::{Check, Code, Step};

use crate::units;

/// A brief entry has at most this many steps, unless it has more remedies,
const NEXT_MAX: usize = 5;
/// and this many characters of each summary.
const SUMMARY_CHARS_MAX: usize = 400;
/// An older time is shown with its date. In ms.
const TODAY_MS: u64 = 12 * 3_600_000;

/// One line, with the code of the worst check.
pub fn headline(checks: &[&Check]) -> String {
    let muted = if checks[0].muted_until_ms.is_some() { ", muted" } else { "" };
    units::plain(&format!("  [{}] {} ({}{muted})", checks[0].severity, checks[0].title(), checks[0].code))
        + "\n"
}

pub fn whole(checks: &[&Check], now_ms: u64) -> String {
    lines(checks, (usize::MAX, usize::MAX), now_ms)
}

/// Only the first check of each code.
pub fn brief(checks: &[&Check], now_ms: u64) -> String {
    let shown = examples(checks);
    let mut text = lines(&shown, (NEXT_MAX, SUMMARY_CHARS_MAX), now_ms);
    let others = (checks.len() - shown.len()) as u64;
    text.extend((others > 0).then(|| format!("      and {}\n", units::count(others, "similar problem"))));
    text
}

/// True if [`brief`] leaves nothing out.
pub fn is_brief(checks: &[&Check]) -> bool {
    brief(checks, 0) == whole(checks, 0)
}

fn examples<'a>(checks: &[&'a Check]) -> Vec<&'a Check> {
    let mut shown = checks.to_vec();
    shown.dedup_by_key(|check| check.code);
    shown
}

/// The steps in their order, each once. Remedies are never left out, and the other steps get the room that
/// remains.
fn steps(checks: &[&Check], most: usize) -> Vec<Step> {
    let (mut all, mut kept) = (Vec::new(), Vec::new());
    for check in checks {
        let steps = Step::of_response(&check.steps, &check.next);
        for (at, step) in steps.iter().enumerate() {
            let is_remedy = step.only_if.is_some() || step.purpose.is_none();
            // A condition can refer to the step before it, such as a preview.
            let is_preview = steps.get(at + 1).is_some_and(|next| next.only_if.is_some());
            if (is_remedy || is_preview) && !kept.contains(step) {
                kept.push(step.clone());
            }
            if !all.iter().any(|it: &Step| it.action == step.action) {
                all.push(step.clone());
            }
        }
    }
    let others: Vec<Step> = all
        .iter()
        .filter(|step| !kept.contains(step))
        .take(most.saturating_sub(kept.len()))
        .cloned()
        .collect();
    all.retain(|step| kept.contains(step) || others.contains(step));
    all
}

fn lines(checks: &[&Check], (next_max, chars_max): (usize, usize), now_ms: u64) -> String {
    let mut lines: Vec<String> = steps(checks, next_max).iter().map(Step::to_string).collect();
    lines.extend(checks.iter().find_map(|check| check.outlook.clone()));
    for check in checks {
        let summary = match check.summary.char_indices().nth(chars_max) {
            Some((end, _)) => format!("{}…", &check.summary[..end]),
            None => check.summary.clone(),
        };
        lines.extend((!check.headline.is_empty()).then_some(summary));
        lines.push(facts(check, now_ms));
    }
    let first = format!("  [{}] {}", checks[0].severity, checks[0].title());
    let lines = std::iter::once(first).chain(lines.iter().map(|line| format!("      {line}")));
    lines.map(|line| units::plain(line.trim_end()) + "\n").collect()
}

fn facts(check: &Check, now_ms: u64) -> String {
    // The headline of a zone names its cause already.
    let cause = check.cause.as_ref().filter(|_| check.location.is_none());
    let mut facts = vec![
        cause.map_or_else(|| check.code.to_string(), |cause| format!("{} because of {cause}", check.code)),
    ];
    facts.extend(check.bytes.map(|bytes| format!("{} of data", units::bytes(bytes))));
    // PD does not know when a silent store failed, only that it was after this.
    let is_silent = |code| {
        matches!(
            code,
            Code::StoreDown | Code::StoreDisconnected | Code::StoreMaintenance | Code::HoldExpiring
        )
    };
    let is_silent = is_silent(check.cause.as_ref().map_or(check.code, |cause| cause.code));
    let since = if is_silent { "last heartbeat at" } else { "since" };
    let age = |at_ms| units::duration(now_ms.saturating_sub(at_ms));
    let time = |at_ms| match now_ms.saturating_sub(at_ms) {
        ..TODAY_MS => units::clock(at_ms),
        _ => units::moment(at_ms).trim_end_matches('Z').replace('T', " "),
    };
    facts.extend(match (check.since_ms, check.since_latest_ms) {
        (Some(first), Some(last)) => {
            Some(format!("began between {} and {} UTC (at least {})", time(first), time(last), age(last)))
        }
        (Some(at_ms), None) => Some(format!("{since} {} UTC ({})", time(at_ms), age(at_ms))),
        (None, _) => check.oldest_ms.map(|age| format!("oldest {}", units::duration(age))),
    });
    facts.extend(check.muted_until_ms.map(|until| format!("muted until {}", units::moment(until))));
    facts.extend(check.table_names().map(|tables| format!("affects {tables}")));
    facts.join(", ")
}
