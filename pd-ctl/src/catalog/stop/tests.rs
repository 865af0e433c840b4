//! The commands against a leader that follows a script.

use std::sync::{Arc, Mutex};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;
use crate::client::Http;
use crate::command_output::Form;

/// The start of the expected request, and the response. With status 0, the leader closes the connection
/// instead.
type Step = (&'static str, u16, Value);

/// Runs a command for `stores` with one flag, and returns its output and its advice.
async fn run<F: Future<Output = Result<CommandOutput, Failure>>>(
    command: impl FnOnce(Session, Args) -> F,
    stores: &str,
    flag: (&str, &str),
    script: Vec<Step>,
) -> (u8, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http = Arc::new(Http::new(vec![format!("http://{}", listener.local_addr().unwrap())]));
    let (expected, seen): (Vec<_>, _) =
        (script.iter().map(|step| step.0).collect(), Arc::new(Mutex::new(Vec::new())));
    let requests = Arc::clone(&seen);
    tokio::spawn(async move {
        for (_, status, body) in script {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut sent = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut sent).await.unwrap();
            let line = head.split(" HTTP/").next().unwrap().replace("/pd/api/v2/", "");
            requests.lock().unwrap().push(format!("{line} {}", String::from_utf8(sent).unwrap()));
            if status > 0 {
                let response = format!("HTTP/1.1 {status} -\r\ncontent-type: application/json\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
    });
    let flags = [("for", "1h"), flag].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let result =
        command(Session { http, form: Form::Usual }, Args { words: vec![stores.to_owned()], flags }).await;
    let seen = seen.lock().unwrap();
    let is_followed = seen.len() == expected.len()
        && seen.iter().zip(expected).all(|(seen, start)| seen.starts_with(start));
    assert!(is_followed, "{seen:?} led to {result:?}");
    match result {
        Ok(reply) => (reply.code, reply.text),
        Err(failure) if failure.error_code.as_deref() == Some("BUSY") => {
            (failure.code, failure.advice_for("hold"))
        }
        Err(failure) => (failure.code, failure.words + &failure.advice.unwrap_or_default()),
    }
}

/// `hold 1 --by bob`, which believes the first result of its last check.
async fn hold(script: Vec<Step>) -> (u8, String) {
    run(|session, args| reserve(session, args, Duration::ZERO), "1", ("by", "bob"), script).await
}

fn list(holds: &[(&str, &[u64])]) -> Value {
    let hold = |(by, stores): &(&str, &[u64])| json!({"selector": ids(stores), "stores": stores, "since_ms": 0, "until_ms": 1, "by": by});
    json!({"holds": holds.iter().map(hold).collect::<Vec<_>>(), "leaders": vec![0; holds.len()]})
}

fn verdict(ok: bool) -> Value {
    let summary = if ok { "store 1 may stop" } else { "store 1 must not stop" };
    json!(StopCheck { ok, summary: summary.to_owned(), stores: vec![1], ..StopCheck::default() })
}

fn error(message: &str) -> Value {
    json!({ "message": message })
}

/// The steps of `hold` up to its last check, which says no.
fn until_no(earlier: &[(&str, &[u64])]) -> Vec<Step> {
    vec![
        ("GET holds", 200, list(earlier)),
        ("POST holds", 200, list(&[("bob", &[1])])),
        ("GET ok-to-stop?stores=1 ", 200, verdict(false)),
    ]
}

#[tokio::test]
async fn a_new_hold_that_fails_its_last_check_is_ended() {
    for earlier in [&[][..], &[("alice", &[1][..])]] {
        let script =
            [until_no(earlier), vec![("DELETE holds?stores=1&by=bob ", 200, list(earlier))]].concat();
        assert_eq!(hold(script).await, (FAILED, "no hold: store 1 must not stop\n".to_owned()));
    }
}

#[tokio::test]
async fn a_renewed_hold_stays_although_it_fails_its_last_check() {
    let (code, text) = hold(until_no(&[("bob", &[1])])).await;
    assert!(code == FAILED && text.starts_with("on hold: 1 ") && text.contains("must not stop"), "{text}");
}

#[tokio::test]
async fn a_hold_that_may_have_stayed_is_reported_with_the_command_that_ends_it() {
    let post = |status, body| vec![("GET holds", 200, list(&[])), ("POST holds", status, body)];
    let failed_rollback = [until_no(&[]), vec![("DELETE holds", 0, Value::Null)]].concat();
    for script in [post(0, Value::Null), post(503, error("the leader has changed")), failed_rollback] {
        let (code, text) = hold(script).await;
        assert!(
            code == FAILED && !text.contains("no hold") && text.ends_with("pd-ctl unhold 1 --by bob"),
            "{text}"
        );
    }
    assert_eq!(hold(post(409, error("no quorum"))).await, (FAILED, "no hold: no quorum\n".to_owned()));
}

#[tokio::test]
async fn a_batch_comes_with_the_warning_about_the_hosts_of_members() {
    let all = StopCheck { stores: vec![1, 2], batch: Some(vec![1]), ..StopCheck::default() };
    let mut batch = verdict(true);
    batch["reasons"] = json!(["pd-1 runs on the host of store 1"]);
    let script = vec![
        ("GET ok-to-stop?stores=1%2C2&max=2 ", 200, json!(all)),
        ("GET ok-to-stop?stores=1 ", 200, batch),
    ];
    let text =
        "1 of the 2 stores may stop together: 1\nstore 1 may stop\n  pd-1 runs on the host of store 1\n";
    assert_eq!(run(check, "1,2", ("max", "2"), script).await, (0, text.to_owned()));
}

#[tokio::test]
async fn a_leader_of_0_3_grants_a_hold_for_somebody_else() {
    let script = vec![
        ("GET holds", 200, list(&[])),
        (
            "POST holds",
            400,
            error(r#"json: line 1: unknown field "user"; the known fields are stores, for_s, by"#),
        ),
        ("POST holds", 200, list(&[("bob", &[1])])),
        ("GET ok-to-stop", 200, verdict(true)),
    ];
    assert_eq!(hold(script).await.0, 0);
}

#[tokio::test]
async fn a_leader_of_0_3_ends_a_hold_unless_it_would_end_another_too() {
    let unhold = async |holds: &[(&str, &[u64])], last: Option<Step>| {
        let first = [
            ("DELETE holds?stores=1&by=bob ", 400, error("there is no parameter \"by\"; there are: stores")),
            ("GET ok-to-stop", 200, verdict(true)),
            ("GET holds", 200, list(holds)),
        ];
        run(release, "1", ("by", "bob"), first.into_iter().chain(last).collect()).await
    };
    let ended =
        unhold(&[("bob", &[1]), ("alice", &[4])], Some(("DELETE holds?stores=1 ", 200, list(&[])))).await;
    assert_eq!(ended, (0, "Success!\n".to_owned()));
    for other in ["alice", "bob"] {
        let (code, text) = unhold(&[("bob", &[1]), (other, &[1, 4])], None).await;
        assert!(code == FAILED && text.contains(&format!("{other}'s hold of 1,4")), "{text}");
    }
}

#[tokio::test]
async fn a_busy_leader_is_not_blamed_on_the_quorum() {
    let busy = json!({"code": "BUSY", "message": "the planner did not respond within 30 s"});
    let (code, text) = run(check, "1", ("by", "bob"), vec![("GET ok-to-stop?stores=1 ", 503, busy)]).await;
    assert!(code == FAILED && text.ends_with("try again in a few seconds"), "{text}");
}

#[tokio::test]
async fn after_a_login_the_holder_is_the_user_of_pd() {
    let script = vec![("DELETE holds?stores=1&user=ann ", 200, list(&[]))];
    assert_eq!(run(release, "1", ("user", "ann:secret"), script).await, (0, "Success!\n".to_owned()));
}
