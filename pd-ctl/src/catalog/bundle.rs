//! `bundle`: one archive with everything that a bug report needs. What cannot be read is listed in it
//! instead, because a broken cluster needs the archive most.

mod scrub;

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use http::Method;
use proto::diagnosticspb::SearchLogRequest;
use proto::diagnosticspb::diagnostics_client::DiagnosticsClient;
use serde_json::Value;
use tokio::time::timeout;

use super::draft::{Draft, failed, refuse_existing};
use super::snapshot::DUMPED;
use super::{ago_ms, cluster};
use crate::command::{Args, Command, Flag, Work};
use crate::command_output::CommandOutput;
use crate::failure::Failure;
use crate::request::ApiRequest;
use crate::session::Session;
use crate::{health, units};

/// Of each member's log, the newest lines up to this size are kept.
const LOG_BYTES_MAX: usize = 64 << 20;
const LOG_TIMEOUT: Duration = Duration::from_secs(60);

/// The name of a file, with its content or the reason why it is missing.
type Part = (String, Result<String, String>);

pub fn command() -> Command {
    let about = "write one archive for a bug report: status, events, configuration, metrics, logs and the simulator's dump";
    Command::new("bundle", "[file]", about, Work::Flow(|session, args| Box::pin(bundle(session, args))))
        .flag(Flag::text("since", Some("24h"), "how far back the events and logs go"))
        .flag(Flag::switch(
            "redact",
            None,
            "replace the keys of regions and rules by numbers in the same order",
        ))
}

async fn bundle(session: Session, args: Args) -> Result<CommandOutput, Failure> {
    args.at_most(1)?;
    let (since_ms, redacts) =
        (ago_ms("since", args.flag("since").unwrap_or_default())?, args.is_set("redact"));
    let name = format!("pd-bundle-{}", units::moment(units::now_ms()).replace(':', ""));
    let path = args.word(0).map_or_else(|| PathBuf::from(format!("{name}.tar.gz")), PathBuf::from);
    refuse_existing(&path)?;
    // If no member responds, there is nothing to collect.
    let mut parts: Vec<Part> = vec![("status.json".to_owned(), Ok(health::ask(&session).await?.json))];
    let events = format!("/pd/api/v2/events?since_ms={since_ms}&limit=5000");
    let shared = [("events.json", events.as_str()), ("members.json", "/pd/api/v1/members")];
    let dump = DUMPED.map(|(name, route)| (format!("dump/{name}"), route));
    for (name, route) in shared.map(|(name, route)| (name.to_owned(), route)).into_iter().chain(dump) {
        parts.push((
            name,
            ApiRequest::get(route).send(&session).await.map(|it| it.text).map_err(|it| it.words),
        ));
    }
    let members = cluster::members(&session).await.unwrap_or_else(|_| session.http.endpoints().to_vec());
    for member in members {
        parts.extend(of_member(&session, &member, since_ms, redacts).await);
    }
    let missing = parts
        .iter()
        .filter_map(|(name, part)| Some(format!("{name}: {}\n", part.as_ref().err()?.trim_end())));
    let missing: String = missing.collect();
    let mut files: Vec<(String, String)> =
        parts.into_iter().filter_map(|(name, part)| Some((name, part.ok()?))).collect();
    scrub::files(&mut files, redacts).map_err(|error| Failure::local(format!("cannot redact {error}\n")))?;
    files.extend((!missing.is_empty()).then(|| ("missing.txt".to_owned(), missing.clone())));
    let mut draft = Draft::new(&path)?;
    write(&mut draft, Path::new(&name), &files)
        .and_then(|()| draft.keep(&path))
        .map_err(|error| failed(&path, &error))?;
    let missing: String = missing.lines().map(|line| format!("missing {}\n", units::plain(line))).collect();
    Ok(CommandOutput::words(format!(
        "{}: {}\n{missing}",
        path.display(),
        units::count(files.len() as u64, "file")
    )))
}

async fn of_member(session: &Session, url: &str, since_ms: u64, redacts: bool) -> [Part; 3] {
    let get = async |route: &str| match session.http.ask(url, &Method::GET, route, None, true).await {
        Ok(reply) if reply.status.is_success() => Ok(reply.body),
        Ok(reply) => Err(format!("[{}] {}", reply.status.as_u16(), reply.body)),
        Err(failure) => Err(failure.words),
    };
    let (config, metrics) =
        (get("/pd/api/v2/config").await.and_then(|json| by_name(&json)), get("/metrics").await);
    let hides_keys = |config: &String| {
        serde_json::from_str(config).is_ok_and(|it: Value| it["security.redact-info-log"] == true)
    };
    // Before its last start, the member may have run with other settings.
    let started_ms = |metrics: &String| {
        let seconds = metrics.lines().find_map(|line| line.strip_prefix("process_start_time_seconds "))?;
        seconds.parse::<f64>().ok().map(|seconds| (seconds * 1_000.0) as u64)
    };
    let redacted_since_ms =
        metrics.as_ref().ok().and_then(started_ms).filter(|_| config.as_ref().is_ok_and(hides_keys));
    let log = match if redacts { redacted_since_ms } else { Some(0) } {
        None => {
            Err("it can contain keys, because the member runs without security.redact-info-log".to_owned())
        }
        Some(start_ms) => {
            let read = timeout(LOG_TIMEOUT, log(session, url, since_ms.max(start_ms))).await;
            read.unwrap_or_else(|_| Err("it took too long to read".to_owned()))
        }
    };
    let directory = tls::without_scheme(url).replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    [("config.json", config), ("metrics.txt", metrics), ("log.txt", log)]
        .map(|(name, part)| (format!("member-{directory}/{name}"), part))
}

/// The settings as one object, in which their names tell which values are secret.
fn by_name(json: &str) -> Result<String, String> {
    let view: api::ConfigView = serde_json::from_str(json).map_err(|error| error.to_string())?;
    Ok(view.items.into_iter().map(|it| (it.item, it.value)).collect::<Value>().to_string())
}

async fn log(session: &Session, url: &str, since_ms: u64) -> Result<String, String> {
    let tls = session.http.tls();
    let channel = tls
        .channel(&tls.endpoint(url).map_err(|error| error.to_string())?)
        .await
        .map_err(|error| error.to_string())?;
    let mut client = DiagnosticsClient::with_interceptor(channel, session.http.credentials().clone());
    let request = SearchLogRequest { start_time: since_ms.cast_signed(), ..SearchLogRequest::default() };
    let words = |status: tonic::Status| status.message().to_owned();
    let mut parts = client.search_log(request).await.map_err(words)?.into_inner();
    let (mut lines, mut bytes) = (VecDeque::new(), 0);
    while let Some(part) = parts.message().await.map_err(words)? {
        for found in part.messages {
            let time =
                std::time::UNIX_EPOCH + Duration::from_millis(found.time.clamp(0, 1 << 47).cast_unsigned());
            let line = format!(
                "{} {} {}\n",
                humantime::format_rfc3339_millis(time),
                found.level().as_str_name(),
                found.message
            );
            bytes += line.len();
            lines.push_back(line);
            while bytes > LOG_BYTES_MAX {
                bytes -= lines.pop_front().map_or(0, |line| line.len());
            }
        }
    }
    Ok(lines.into_iter().collect())
}

fn write(draft: &mut Draft, root: &Path, files: &[(String, String)]) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(&mut draft.file, Compression::fast()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(units::now_ms() / 1_000);
        archive.append_data(&mut header, root.join(name), content.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
