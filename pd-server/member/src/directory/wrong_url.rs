use std::fmt;

/// A URL that a member announces and that does not lead to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongUrl {
    pub(crate) url: String,
    /// The result of the probe, such as "member pd-1 responds".
    pub(crate) found: String,
    /// The command-line flag that sets the URL.
    pub(crate) flag: &'static str,
}

#[cfg(any(test, feature = "testing"))]
impl WrongUrl {
    pub fn example() -> Self {
        let (url, found) = ("http://127.0.0.1:2379".to_owned(), "member pd-1 responds".to_owned());
        Self { url, found, flag: "--advertise-client-urls" }
    }
}

impl fmt::Display for WrongUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, found, flag } = self;
        write!(f, "announces {url}, where {found}; start it again with its own {flag}")
    }
}
