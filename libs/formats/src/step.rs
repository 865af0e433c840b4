//! The steps that PD suggests to people.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A comment has at least this many words, so that it cannot be mistaken for arguments that begin with the
/// key `#`.
const COMMENT_WORDS_MIN: usize = 3;

/// A command to run, or an action in words.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// The command, or the action in words.
    pub action: String,
    /// What a command is for. An action in words explains itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// What a person must confirm first, because PD cannot know it, such as `its data is lost for good`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// True if the step cannot be undone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub irreversible: bool,
}

impl Step {
    /// Purposes and conditions must have no characters that a shell treats specially, because some shells
    /// do not know comments.
    pub fn command(line: impl Into<String>, purpose: &str) -> Step {
        Step { purpose: Some(purpose.to_owned()), ..Step::words(line) }
    }

    pub fn words(action: impl Into<String>) -> Step {
        Step { action: action.into(), ..Step::default() }
    }

    #[must_use]
    pub fn only_if(self, condition: impl Into<String>) -> Step {
        Step { only_if: Some(condition.into()), ..self }
    }

    /// A step that cannot be undone always has a condition.
    #[must_use]
    pub fn irreversible_if(self, condition: impl Into<String>) -> Step {
        Step { irreversible: true, ..self.only_if(condition) }
    }

    pub fn why_region(id: impl fmt::Display) -> Step {
        Step::command(format!("pd-ctl why region {id}"), "explain the state of this region")
    }

    pub fn why_store(selector: impl fmt::Display) -> Step {
        Step::command(format!("pd-ctl why store {selector}"), "explain the state and what PD does")
    }

    pub fn ok_to_stop(selector: impl fmt::Display) -> Step {
        Step::command(format!("pd-ctl ok-to-stop {selector}"), "check whether they may stop")
    }

    pub fn unhold(selector: impl fmt::Display) -> Step {
        Step::command(format!("pd-ctl unhold {selector}"), "end the hold once the stores are back")
    }

    pub fn hold(arguments: impl fmt::Display) -> Step {
        Step::command(format!("pd-ctl hold {arguments}"), "put the stores on hold")
            .only_if("the stop is planned, as it delays repairs")
    }

    /// The condition with its warning, if the step is not always right.
    #[must_use]
    pub fn caution(&self) -> Option<String> {
        let warning = if self.irreversible { ", as this cannot be undone" } else { "" };
        Some(format!("only if {}{warning}", self.only_if.as_ref()?))
    }

    /// The value of `next` for these steps. Older programs show only that, so a step that cannot be undone
    /// keeps its condition there.
    #[must_use]
    pub fn actions(steps: &[Step]) -> Vec<String> {
        let action = |step: &Step| match step.caution().filter(|_| step.irreversible) {
            Some(caution) => format!("{}  # {caution}", step.action),
            None => step.action.clone(),
        };
        steps.iter().map(action).collect()
    }

    /// The steps of a response. An older version sends only `next`.
    #[must_use]
    pub fn of_response(steps: &[Step], next: &[String]) -> Vec<Step> {
        if steps.is_empty() { next.iter().map(Step::words).collect() } else { steps.to_vec() }
    }
}

/// The line that suggests the step. Its condition or purpose is a comment, so that the whole can be pasted
/// into a shell.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "next: {}", self.action)?;
        self.caution().or_else(|| self.purpose.clone()).iter().try_for_each(|text| write!(f, "  # {text}"))
    }
}

/// The words of a pasted command without its comment, which zsh and pd-ctl's own shell pass on as arguments.
#[must_use]
pub fn without_comment(words: &[String]) -> &[String] {
    let is_comment =
        |rest: &[String]| rest.len() >= COMMENT_WORDS_MIN && !rest.iter().any(|word| word.starts_with('-'));
    match words.iter().rposition(|word| word == "#") {
        Some(at) if is_comment(&words[at + 1..]) => &words[..at],
        Some(_) | None => words,
    }
}
