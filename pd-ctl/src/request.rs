//! One request of a command, and how its response is shown.

use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::client::{LOOK_FIRST, Reply};
use crate::command_output::CommandOutput;
use crate::failure::{self, Failure};
use crate::session::Session;
use crate::table::Layout;
use crate::units;

#[derive(Debug, Clone)]
pub struct ApiRequest {
    pub method: Method,
    /// Path and query, starting with `/pd/`.
    pub path: String,
    pub body: Option<Value>,
    /// If set, the member responds itself instead of forwarding the request to the leader.
    pub own: bool,
    /// The text that tikv/pd's `pd-ctl` prints before `[status] body` after an error.
    pub failed: String,
    /// Longest wait for the response, if the server needs longer than usual.
    pub timeout: Option<Duration>,
    pub on_stderr: bool,
    /// Whether white space around the body of an error is removed.
    pub trims: bool,
    /// How a successful response is shown.
    pub show: Show,
    /// The layout for `-o table`.
    pub layout: Option<&'static Layout>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Show {
    /// The body and a newline.
    Body,
    /// The body with one newline at its end.
    Trimmed,
    /// Like `Trimmed`, but without the numeric state of each store. The response also has the name of the
    /// state.
    Stores,
    /// `Success!`.
    Done,
    /// `Success!` and the server's text.
    ServerText,
    /// `Success!` and the unchanged body.
    RawServerText,
}

impl ApiRequest {
    pub fn get(path: impl Into<String>) -> ApiRequest {
        ApiRequest {
            method: Method::GET,
            path: path.into(),
            body: None,
            own: false,
            failed: String::new(),
            timeout: None,
            on_stderr: false,
            trims: false,
            show: Show::Body,
            layout: None,
        }
    }

    /// Sends `body` to `path`. The result is shown as `Success! ..` or `Failed! ..`.
    pub fn post(path: impl Into<String>, body: Value) -> ApiRequest {
        let get = ApiRequest::get(path);
        ApiRequest {
            method: Method::POST,
            body: Some(body),
            failed: "Failed! ".into(),
            trims: true,
            show: Show::ServerText,
            ..get
        }
    }

    /// Deletes `path`. A success is shown as `Success!`.
    pub fn delete(path: impl Into<String>) -> ApiRequest {
        ApiRequest { method: Method::DELETE, show: Show::Done, ..ApiRequest::get(path) }
    }

    /// Sets the text before the server's error. White space in the server's error is kept.
    #[must_use]
    pub fn with_error_prefix(self, failed: impl Into<String>) -> ApiRequest {
        ApiRequest { failed: failed.into(), trims: false, ..self }
    }

    #[must_use]
    pub fn on_stderr(self) -> ApiRequest {
        ApiRequest { on_stderr: true, ..self }
    }

    #[must_use]
    pub fn show(self, show: Show) -> ApiRequest {
        ApiRequest { show, ..self }
    }

    #[must_use]
    pub fn layout(self, layout: &'static Layout) -> ApiRequest {
        ApiRequest { layout: Some(layout), ..self }
    }

    /// Sends the request. If no member responds or one refuses, the error has the same text as in tikv/pd.
    pub async fn send(&self, session: &Session) -> Result<CommandOutput, Failure> {
        let slow = self.timeout.map(|timeout| session.http.with_timeout(timeout));
        let http = slow.as_ref().unwrap_or(&session.http);
        let sent = http.send(&self.method, &self.path, self.body.as_ref(), self.own).await;
        let reply = sent.map_err(|failure| failure.after(&self.failed))?;
        if !reply.status.is_success() {
            return Err(self.refusal(&reply));
        }
        Ok(self.respond(reply.body))
    }

    fn refusal(&self, reply: &Reply) -> Failure {
        let error = serde_json::from_str::<ApiError>(&reply.body).ok();
        let words = match &error {
            Some(error) => units::plain(&error.message),
            None if self.trims => format!("[{}] {}", reply.status.as_u16(), reply.body.trim()),
            None => format!("[{}] {}", reply.status.as_u16(), reply.body),
        };
        let failure = Failure::refused(reply.status, format!("{}{words}\n", self.failed));
        let is_read = self.method == Method::GET || self.path.ends_with("?dry-run=1");
        let error_code = match &error {
            Some(error) => error.code.clone(),
            None if reply.is_unknown_path => Some(failure::UNKNOWN_PATH.to_owned()),
            None => tikv_pd_code(&reply.body),
        };
        let failure = Failure { on_stderr: self.on_stderr, is_read, error_code, ..failure };
        match error {
            _ if !is_read && reply.may_be_done(&self.method) => failure.advise(LOOK_FIRST),
            Some(ApiError { next: Some(next), .. }) => failure.advise(failure::next(&units::plain(&next))),
            Some(_) | None => failure,
        }
    }

    fn respond(&self, body: String) -> CommandOutput {
        match self.show {
            Show::Body => CommandOutput::json(body, self.layout),
            Show::Trimmed => CommandOutput::json_trimmed(body, self.layout),
            Show::Stores => CommandOutput::json_trimmed(without_state_numbers(&body), self.layout),
            Show::Done => CommandOutput::words("Success!\n"),
            Show::ServerText => CommandOutput::words(format!("Success! {}\n", body.trim().trim_matches('"'))),
            Show::RawServerText => CommandOutput::words(format!("Success! {body}\n")),
        }
    }
}

/// An error of the API v2: a sentence, and often the next command to run.
#[derive(Deserialize)]
struct ApiError {
    code: Option<String>,
    message: String,
    next: Option<String>,
}

/// The code in an error of the API v1, such as `"[PD:core:ErrStoreNotFound]store 9 not found"`.
fn tikv_pd_code(body: &str) -> Option<String> {
    let (code, _) = body.split_once("[PD:")?.1.split_once(']')?;
    code.rsplit(':').next().map(str::to_owned)
}

/// Removes the fields `state` and `node_state` from indented JSON. They are never the last fields of an
/// object.
fn without_state_numbers(body: &str) -> String {
    let is_number_of_state = |line: &str| {
        let line = line.trim();
        let value = line.strip_prefix("\"state\": ").or_else(|| line.strip_prefix("\"node_state\": "));
        value.is_some_and(|value| value.strip_suffix(',').is_some_and(|n| n.parse::<u32>().is_ok()))
    };
    body.split_inclusive('\n').filter(|line| !is_number_of_state(line)).collect()
}

pub fn escaped(text: &str) -> String {
    text.bytes().fold(String::with_capacity(text.len()), |mut escaped, byte| {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
                escaped.push(char::from(byte));
            }
            _ => {
                escaped.push('%');
                escaped.push_str(&hex::encode_upper([byte]));
            }
        }
        escaped
    })
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::{ApiRequest, Reply, escaped, without_state_numbers};

    #[test]
    fn the_advice_follows_the_code_of_an_error_and_not_its_text() {
        let refusal = |status, body: &str, is_unknown_path| {
            let status = StatusCode::from_u16(status).unwrap();
            ApiRequest::get("/").refusal(&Reply {
                status,
                body: body.into(),
                is_undone: true,
                is_unknown_path,
            })
        };
        for (status, body, advice) in [
            (500, r#""[PD:cluster:ErrNotBootstrapped]x""#, "the cluster is empty"),
            (503, r#"{"code": "NOT_BOOTSTRAPPED", "message": "x"}"#, "the cluster is empty"),
            (503, r#"{"code": "BUSY", "message": "x"}"#, "try again in a few seconds"),
            (400, r#""[PD:gc:ErrReservedGCBarrierID]x""#, "gc_worker is"),
            (400, r#""no label is called not bootstrapped""#, "`pd-ctl -o table store` lists"),
        ] {
            let found = refusal(status, body, false).advice_for("store");
            assert!(found.starts_with(advice), "{body}: {found}");
        }
        assert!(refusal(404, "x", true).advice_for("store").starts_with("nothing has that name"));
    }

    #[test]
    fn only_numbers_of_states_go() {
        let body = "{\n  \"id\": 1,\n  \"state\": 1,\n  \"node_state\": 2,\n  \"key\": \"state\",\n  \"state_name\": \"Offline\"\n}\n";
        let kept = "{\n  \"id\": 1,\n  \"key\": \"state\",\n  \"state_name\": \"Offline\"\n}\n";
        assert_eq!(without_state_numbers(body), kept);
    }

    #[test]
    fn special_characters_in_a_path_are_escaped() {
        assert_eq!(escaped("a/b?c=é"), "a%2Fb%3Fc%3D%C3%A9");
    }
}
