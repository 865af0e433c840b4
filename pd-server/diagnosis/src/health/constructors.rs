//! Helpers with which all checks build their results.

use api::{Check, Code, Step, Subject};

/// Most subjects that a check names.
pub(super) const SUBJECTS_MAX: usize = 50;

/// One check for several stores. `since_ms` is the time of the first problem.
pub(super) fn of_stores(code: Code, summary: String, stores: &[u64], since_ms: u64, now_ms: u64) -> Check {
    Check {
        count: stores.len() as u64,
        since_ms: Some(since_ms),
        oldest_ms: Some(now_ms.saturating_sub(since_ms)),
        subjects: stores.iter().take(SUBJECTS_MAX).copied().map(Subject::Store).collect(),
        more: stores.len().saturating_sub(SUBJECTS_MAX) as u64,
        stores: stores.to_vec(),
        ..bare(code, summary)
    }
}

/// One check for several members. `None` if there are none.
pub(super) fn of_members<'a>(
    code: Code,
    summary: String,
    names: impl IntoIterator<Item = &'a String>,
    step: Step,
) -> Option<Check> {
    let subjects: Vec<Subject> = names.into_iter().cloned().map(Subject::Member).collect();
    let count = subjects.len() as u64;
    (count > 0).then(|| Check { count, subjects, ..single(code, summary, step) })
}

/// A check that counts one problem and suggests one step.
pub(super) fn single(code: Code, summary: String, step: Step) -> Check {
    Check { count: 1, steps: vec![step], ..bare(code, summary) }
}

/// A check with only a code, a sentence and the template of its headline.
pub(super) fn bare(code: Code, summary: String) -> Check {
    Check {
        code,
        severity: code.severity(),
        headline: code.headline().to_owned(),
        summary,
        ..Check::default()
    }
}

/// True if a shell takes the text as one word without a special meaning.
pub(super) fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}
