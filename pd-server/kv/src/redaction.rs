//! Redacts users' keys and values in logs and error messages, according to `security.redact-info-log`. A
//! response field whose purpose is to return a key is never redacted.

use std::borrow::Cow;
use std::sync::OnceLock;

/// How texts show the keys and values of users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Redaction {
    /// The data itself.
    #[default]
    Off,
    /// A question mark.
    Hidden,
    /// The data in marks, so that a program can remove it later.
    Marked,
}

/// The choice of this process.
static CHOSEN: OnceLock<Redaction> = OnceLock::new();

/// Chooses for the whole process. Call it once, at the start.
pub fn choose(redaction: Redaction) {
    // Only the first call counts.
    let _ = CHOSEN.set(redaction);
}

/// User data in the form for texts.
pub fn user_data(text: &str) -> Cow<'_, str> {
    chosen().apply(text)
}

/// A key of a Region in the form for texts: upper-case hex, as in tikv/pd.
pub fn key(key: &[u8]) -> String {
    user_data(&hex::encode_upper(key)).into_owned()
}

fn chosen() -> Redaction {
    #[cfg(any(test, feature = "testing"))]
    if let Some(redaction) = in_test::CHOSEN.get() {
        return redaction;
    }
    CHOSEN.get().copied().unwrap_or_default()
}

impl Redaction {
    fn apply(self, text: &str) -> Cow<'_, str> {
        match self {
            _ if text.is_empty() => Cow::Borrowed(text),
            Self::Off => Cow::Borrowed(text),
            Self::Hidden => Cow::Borrowed("?"),
            // Marks in the data are doubled, so that its end can be found.
            Self::Marked => Cow::Owned(format!("‹{}›", text.replace('‹', "‹‹").replace('›', "››"))),
        }
    }
}

/// Tests share a process, so each thread can choose for itself.
#[cfg(any(test, feature = "testing"))]
pub mod in_test {
    use std::cell::Cell;

    use super::Redaction;

    thread_local! {
        pub(super) static CHOSEN: Cell<Option<Redaction>> = const { Cell::new(None) };
    }

    /// Makes a text while user data is hidden.
    pub fn hidden(text: impl FnOnce() -> String) -> String {
        CHOSEN.set(Some(Redaction::Hidden));
        let text = text();
        CHOSEN.set(None);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::{Redaction, in_test, key};

    #[test]
    fn user_data_is_shown_hidden_or_marked() {
        let shown = |text| [Redaction::Off, Redaction::Hidden, Redaction::Marked].map(|it| it.apply(text));
        assert_eq!(shown("a›b"), ["a›b", "?", "‹a››b›"]);
        assert_eq!(shown(""), ["", "", ""]);
    }

    #[test]
    fn a_key_is_upper_case_hex_unless_it_is_hidden() {
        assert_eq!([key(b"t\xfd"), key(b"")], ["74FD", ""]);
        assert_eq!(in_test::hidden(|| key(b"t\xfd") + &key(b"")), "?");
    }
}
