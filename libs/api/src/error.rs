//! Errors of the v2 API.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An error of a v2 route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ApiError {
    /// The code for programs, which stays stable, such as `BAD_PARAMETER`, `NOT_FOUND`, `NO_LEADER`,
    /// `NO_VIEW`, `NOT_BOOTSTRAPPED`, `BUSY`, `FULL` or `INTERNAL`.
    pub code: String,
    /// The text for people. It says what is wrong and what would be right.
    pub message: String,
    /// The parameter or field that is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// The next step as a command line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// When to retry, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
}

impl ApiError {
    #[must_use]
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), field: None, next: None, retry_after_ms: None }
    }
    /// Adds the name of the wrong parameter or field.
    #[must_use]
    pub fn of_field(mut self, field: &str) -> Self {
        self.field = Some(field.to_owned());
        self
    }

    /// Adds when to retry.
    #[must_use]
    pub fn retry_after_ms(mut self, ms: u64) -> Self {
        self.retry_after_ms = Some(ms);
        self
    }
}
