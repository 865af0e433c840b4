//! Errors: the message, which is tikv/pd's where it has one, advice on what to do, and the exit code.

use http::StatusCode;

pub const FAILED: u8 = 1;
/// The error code for tikv/pd's plain response to an unknown path, which has none of its own.
pub const UNKNOWN_PATH: &str = "UNKNOWN_PATH";
const TRY_AGAIN: &str = "try again in a few seconds";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The error message. As in tikv/pd's tools, it goes to standard output, because scripts read it there.
    pub words: String,
    /// Whether tikv/pd prints this message on standard error.
    pub on_stderr: bool,
    /// The suggested next step. It goes to standard error.
    pub advice: Option<String>,
    /// The part of the help that is shown before the message.
    pub shows: Shows,
    pub code: u8,
    /// The cause, for commands that handle causes differently.
    pub kind: FailureKind,
    /// The server's code, such as `BUSY` or tikv/pd's `ErrStoreNotFound`.
    pub error_code: Option<String>,
    /// True if the request could not have changed anything.
    pub is_read: bool,
}

/// The part of a command's help that is shown with an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shows {
    Words,
    Usage,
    /// The whole help. The message then goes to standard error.
    Help,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The command was wrong, and no request was sent.
    Typed,
    Refused(StatusCode),
    NoEndpoint,
    /// The response could not be read, or something failed on this machine.
    Local,
}

impl Failure {
    /// For a wrong number of arguments or a wrong flag. The usage shows what is expected.
    pub fn usage() -> Failure {
        Failure { shows: Shows::Usage, ..Failure::typed("") }
    }

    pub fn typed(words: impl Into<String>) -> Failure {
        Failure {
            words: words.into(),
            on_stderr: false,
            advice: None,
            shows: Shows::Words,
            code: FAILED,
            kind: FailureKind::Typed,
            error_code: None,
            is_read: false,
        }
    }

    pub fn refused(status: StatusCode, words: impl Into<String>) -> Failure {
        Failure { kind: FailureKind::Refused(status), ..Failure::typed(words) }
    }

    /// For example, a response that cannot be read or a file that cannot be written.
    pub fn local(words: impl Into<String>) -> Failure {
        Failure { kind: FailureKind::Local, ..Failure::typed(words) }
    }

    #[must_use]
    pub fn advise(self, advice: impl Into<String>) -> Failure {
        Failure { advice: Some(advice.into()), ..self }
    }

    /// Adds a text before the message.
    #[must_use]
    pub fn after(mut self, prefix: &str) -> Failure {
        self.words.insert_str(0, prefix);
        self
    }

    /// The advice for the user. If none was set, it depends on the command that was typed.
    pub fn advice_for(&self, command: &str) -> String {
        if let Some(advice) = &self.advice {
            return advice.clone();
        }
        match self.error_code.as_deref() {
            Some("NOT_BOOTSTRAPPED" | "ErrNotBootstrapped") => {
                "the cluster is empty until its first store has started, so start one with this PD as its endpoint"
                    .to_owned()
            }
            Some("BUSY") => TRY_AGAIN.to_owned(),
            Some(UNKNOWN_PATH) => format!("nothing has that name; see `pd-ctl {command} --help`"),
            Some("ErrReservedGCBarrierID") => {
                "gc_worker is the transaction safe point, which cannot be deleted".to_owned()
            }
            Some(_) | None => self.advice_by_kind(command),
        }
    }

    /// Texts decide only where no code tells the causes apart. For example, a shadow responds with 403 too, and
    /// 503 usually means that there is no leader.
    fn advice_by_kind(&self, command: &str) -> String {
        let root = command.split(' ').next().unwrap_or_default();
        match self.kind {
            // A command that asks several members can get this text, too. So it counts for every kind of
            // failure.
            _ if self.says(&["permission denied: this needs"]) => {
                "use a certificate, user or token that has this permission: --cert and --key, --user, or PD_TOKEN"
                    .to_owned()
            }
            FailureKind::Typed if self.shows == Shows::Usage => {
                "see the usage above".to_owned()
            }
            FailureKind::Typed => format!("see `pd-ctl {command} --help`"),
            FailureKind::Refused(_) | FailureKind::NoEndpoint
                if self.says(&["serves TLS only", "requires a client certificate"]) =>
            {
                "this member requires TLS: pass --cacert, --cert and --key".to_owned()
            }
            FailureKind::Refused(_) if self.says(&["preparing to continue alone"]) => {
                TRY_AGAIN.to_owned()
            }
            FailureKind::Refused(_) if self.says(&["server not started"]) => {
                "start the members that it is waiting for, or check that their URLs are correct".to_owned()
            }
            FailureKind::Refused(StatusCode::BAD_REQUEST) if command == "store check" => {
                "valid states are up, offline, tombstone, disconnected and down".to_owned()
            }
            FailureKind::Refused(StatusCode::SERVICE_UNAVAILABLE) if root == "health" => {
                "a majority of the members must be running. Try again, or try other members with -u URL,URL".to_owned()
            }
            FailureKind::Refused(StatusCode::SERVICE_UNAVAILABLE) => {
                "a majority of the members must be running. Try again, or run `pd-ctl health`, which works without a leader".to_owned()
            }
            FailureKind::Refused(status) if status.is_client_error() && !self.is_read => {
                format!("nothing was changed; {}", list(command))
            }
            FailureKind::Refused(_) => list(command).to_owned(),
            FailureKind::NoEndpoint if self.says(&["its common name is not allowed"]) => {
                "the member rejects the common name of your certificate. Add it to `cert-allowed-cn` in the \
                 member's configuration, or pass another certificate with --cert and --key"
                    .to_owned()
            }
            FailureKind::NoEndpoint => {
                "is a member running there? To try others, pass -u URL,URL or set PD_ADDR".to_owned()
            }
            FailureKind::Local => "check whether `pd-ctl -V` matches the server's version".to_owned(),
        }
    }

    fn says(&self, words: &[&str]) -> bool {
        words.iter().any(|words| self.words.contains(words))
    }
}

/// The command that lists the objects which `command` is about, and what it shows.
fn list(command: &str) -> &'static str {
    match command.split(' ').next().unwrap_or_default() {
        "store" | "stores" | "label" | "unsafe" => {
            "`pd-ctl -o table store` lists the stores and their states"
        }
        "region" => "`pd-ctl region` lists the regions, and `pd-ctl region key KEY` finds one",
        "member" => "`pd-ctl -o table member` lists the members",
        "operator" => {
            "`pd-ctl -o table operator show` lists the running operators, and `pd-ctl why region ID` explains why a region has none"
        }
        "scheduler" => "`pd-ctl scheduler show` lists the schedulers",
        "keyspace" => "`pd-ctl keyspace list` lists the keyspaces and their states",
        "config" if command.starts_with("config placement-rules") => {
            "`pd-ctl config placement-rules show` lists the rules"
        }
        "config" => "`pd-ctl config show all` lists every setting with its value",
        "resource-manager" => "`pd-ctl resource-manager config controller show` lists the settings",
        "service-gc-safepoint" => "`pd-ctl -o table service-gc-safepoint` lists the safe points",
        "status" => "`pd-ctl health` shows which members are healthy",
        _ => "`pd-ctl status` shows the health of the cluster",
    }
}

/// The advice for a command that a member has suggested. For commands that list objects, it also says what
/// they show.
pub fn next(command: &str) -> String {
    match command.strip_prefix("pd-ctl ").map(|rest| rest.trim_start_matches("-o table ")) {
        Some(root @ ("store" | "region" | "member")) => list(root).to_owned(),
        Some(_) | None => format!("`{command}` shows more"),
    }
}

#[cfg(test)]
mod tests {
    use super::{Failure, FailureKind, StatusCode, next};

    #[test]
    fn the_advice_is_never_the_command_that_failed() {
        let refused = |status, words: &str| Failure::refused(status, words);
        let waits = refused(
            StatusCode::SERVICE_UNAVAILABLE,
            "[503] \"server not started: the first start waits for its members: b: cannot be reached\"",
        );
        for root in ["health", "status", "ping", "member"] {
            let advice = waits.advice_for(root);
            assert!(advice.contains("that it is waiting for") && !advice.contains("pd-ctl"), "{advice}");
        }
        let no_leader = refused(StatusCode::SERVICE_UNAVAILABLE, "[503] \"no leader\"");
        assert!(no_leader.advice_for("store").contains("`pd-ctl health`"));
        assert!(!no_leader.advice_for("health").contains("pd-ctl health"));
        assert!(!refused(StatusCode::BAD_REQUEST, "").advice_for("status").contains("pd-ctl status"));
    }

    #[test]
    fn an_error_comes_with_advice() {
        let read = Failure { is_read: true, ..Failure::refused(StatusCode::NOT_FOUND, "") };
        assert_eq!(read.advice_for("store"), "`pd-ctl -o table store` lists the stores and their states");
        let words = "[400] \"unknown StoreState: Bogus\"";
        let advice = Failure::refused(StatusCode::BAD_REQUEST, words).advice_for("store check");
        assert!(advice.starts_with("valid states are up, "), "{advice}");
        let advice = Failure::refused(StatusCode::BAD_REQUEST, "").advice_for("config placement-rules save");
        assert!(advice.ends_with("`pd-ctl config placement-rules show` lists the rules"), "{advice}");
    }

    #[test]
    fn a_refused_caller_is_told_what_it_lacks() {
        let words = "no member responded: https://a:1: the other side rejects this program's certificate: its common name is not allowed\n";
        let advice = Failure { kind: FailureKind::NoEndpoint, ..Failure::local(words) }.advice_for("status");
        assert!(advice.contains("cert-allowed-cn"), "{advice}");
        let words =
            "pd-1: [403] permission denied: this needs the role admin, but user \"a\" has the role read\n";
        for failure in [Failure::local(words), Failure::refused(StatusCode::FORBIDDEN, words)] {
            let advice = failure.advice_for("audit");
            assert!(advice.contains("--user") && !advice.contains("version"), "{advice}");
        }
    }

    #[test]
    fn a_command_that_is_named_is_reported_with_what_it_does() {
        assert_eq!(next("pd-ctl store"), "`pd-ctl -o table store` lists the stores and their states");
        assert_eq!(next("pd-ctl why store 4"), "`pd-ctl why store 4` shows more");
    }
}
