//! The page as HTML from the server. It already has the health status with its checks, and the figures. So
//! they are visible before any script runs, and without scripts too. Then the scripts take over.

use std::fmt::Write;

use api::{ApiError, Check, Figure, Health, MemberList};
use axum::body::Body;
use http::header::CONTENT_SECURITY_POLICY;
use http::{HeaderValue, Response, StatusCode, Uri};

use crate::assets::Assets;
use crate::html;
use crate::response;
use crate::snapshot::Snapshot;
use crate::time_text;

/// Most problems in the server's HTML, and most checks of each. Scripts show longer lists.
const ENTRIES_MAX: usize = 10;
/// Most addresses of members that the page may contact. A group usually has up to five members with one or
/// two addresses each.
const ORIGINS_MAX: usize = 16;

pub fn render(assets: &Assets, snapshot: &Snapshot, version: &str, gzip: bool) -> Response<Body> {
    if assets.shell.is_empty() {
        let text =
            "this program was built without the web page; use the API instead, such as /pd/api/v2/health";
        return response::error(StatusCode::NOT_FOUND, &ApiError::new("NO_PAGE", text));
    }
    let now_ms = snapshot.as_of_ms;
    let health = snapshot.health.as_ref();
    let verdict = health.map_or("unknown", |health| health.verdict.word());
    let mut lines = String::new();
    for cause in health.iter().flat_map(|health| health.entries()).take(ENTRIES_MAX) {
        push_cause(&mut lines, &cause, now_ms);
    }
    let mut figures = String::new();
    for figure in snapshot.stats.iter().flat_map(|stats| &stats.figures) {
        push_figure(&mut figures, figure);
    }
    let shadow = health.and_then(|health| health.shadow.as_ref());
    let as_of = match snapshot.revision {
        0 => "nothing is known yet".to_owned(),
        _ => time_text::moment(shadow.map_or(now_ms, |shadow| shadow.read_ms), now_ms),
    };
    let base = format!("assets/{}/", assets.hash);
    let tidb_dashboard = snapshot.members.as_ref().and_then(|members| members.tidb_dashboard_url.as_deref());
    let values = [
        ("base", base.as_str()),
        ("api", "pd/api/v2/"),
        ("hash", &assets.hash),
        ("version", &html::text(version)),
        ("verdict", verdict),
        ("lines", &lines),
        ("figures", &figures),
        ("cluster", &html::text(snapshot.cluster_id.as_deref().unwrap_or("unknown"))),
        (
            "leader",
            &html::text(&health.map_or_else(|| "unknown".to_owned(), |health| leader(health, now_ms))),
        ),
        ("member", &html::text(&snapshot.member)),
        ("tidb_dashboard", &html::text(tidb_dashboard.unwrap_or_default())),
        ("as_of", &as_of),
        ("as_of_ms", &now_ms.to_string()),
    ];
    let html = html::fill(&assets.shell, &values).into_bytes();
    let mut response = response::text("text/html; charset=utf-8", html, gzip);
    if let Some(policy) = snapshot.members.as_ref().and_then(policy) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// The content security policy of the page. It allows requests to the other members, because the page
/// continues with one of them if its own member fails.
fn policy(members: &MemberList) -> Option<HeaderValue> {
    let urls = members.rows.iter().flat_map(|row| &row.client_urls);
    let origins: Vec<String> = urls.filter_map(|url| origin(url)).take(ORIGINS_MAX).collect();
    let asked = format!("connect-src 'self' {}", origins.join(" "));
    HeaderValue::from_str(&response::POLICY.replace("connect-src 'self'", asked.trim_end())).ok()
}

/// The origin of a URL for the policy. A policy cannot name IPv6 addresses. Anything else that is not a plain
/// host is left out too, so that a URL cannot add rules of its own to the policy.
fn origin(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let (scheme, authority) = (uri.scheme_str()?, uri.authority()?.as_str());
    let is_plain = authority.chars().all(|letter| letter.is_ascii_alphanumeric() || "-.:".contains(letter));
    (is_plain && ["http", "https"].contains(&scheme)).then(|| format!("{scheme}://{authority}"))
}

fn leader(health: &Health, now_ms: u64) -> String {
    if let Some(shadow) = &health.shadow {
        return format!("shadow of {}", shadow.of);
    }
    match (&health.leader, health.no_leader_since_ms) {
        (Some(name), _) => name.clone(),
        (None, Some(since)) => format!("none since {}", time_text::moment(since, now_ms)),
        (None, None) => "none".to_owned(),
    }
}

/// Writes one entry, with the classes that the script uses.
fn push_cause(out: &mut String, checks: &[&Check], now_ms: u64) {
    let Some(worst) = checks.first() else { return };
    let (severity, headline) = (worst.severity, html::text(worst.title()));
    let _ = write!(
        out,
        "<li class=\"cause\" data-severity=\"{severity}\"><span class=\"mark\" aria-hidden=\"true\" \
         data-severity=\"{severity}\"></span><div class=\"head\"><strong class=\"headline\">{headline}</strong> \
         <span class=\"word\">{severity}</span></div><div class=\"next\">"
    );
    for step in api::Step::of_response(&worst.steps, &worst.next) {
        let _ = write!(out, "<span class=\"command\"><code>{}</code></span>", html::text(&step.action));
        if let Some(condition) = step.caution() {
            let _ = write!(out, "<span class=\"quiet\">{}</span>", html::text(&condition));
        }
    }
    out.push_str("</div>");
    if let Some(outlook) = checks.iter().find_map(|check| check.outlook.as_ref()) {
        let _ = write!(out, "<p class=\"outlook\">{}</p>", html::text(outlook));
    }
    out.push_str("<details><summary>Details</summary>");
    for check in checks.iter().take(ENTRIES_MAX) {
        let (summary, meta) = (html::text(&check.summary), html::text(&meta(check, now_ms)));
        let _ = write!(out, "<div class=\"check\"><p>{summary}</p><p class=\"meta\">{meta}</p></div>");
    }
    out.push_str("</details></li>\n");
}

fn meta(check: &Check, now_ms: u64) -> String {
    let mut meta = vec![check.code.to_string()];
    let moment = |ms| time_text::moment(ms, now_ms);
    meta.extend(check.since_ms.map(|since| match check.since_latest_ms {
        Some(latest) => format!("began between {} and {}", moment(since), moment(latest)),
        None => format!("since {}", moment(since)),
    }));
    meta.extend(check.table_names().map(|tables| format!("affects {tables}")));
    meta.extend(check.cause.as_ref().map(ToString::to_string));
    meta.extend(check.muted_until_ms.map(|until| format!("muted until {}", moment(until))));
    meta.join(" · ")
}

fn push_figure(out: &mut String, figure: &Figure) {
    out.push_str("<div class=\"figure\"><dt>");
    html::push_text(out, &figure.label);
    out.push_str("</dt><dd>");
    match figure.value {
        Some(value) => html::push_text(out, &time_text::figure(value, &figure.unit)),
        None => out.push_str("unknown"),
    }
    if let Some(note) = &figure.note {
        out.push_str(" <small>");
        html::push_text(out, note);
        out.push_str("</small>");
    }
    out.push_str("</dd></div>\n");
}

#[cfg(test)]
mod tests {
    use super::origin;

    #[test]
    fn a_policy_names_plain_origins_only() {
        for (url, named) in [
            ("http://10.0.0.1:2379", Some("http://10.0.0.1:2379")),
            ("https://pd-1.pd-peer.db.svc:2379/", Some("https://pd-1.pd-peer.db.svc:2379")),
            ("http://[::1]:2379", None),
            ("http://me@host:1", None),
            ("ftp://host", None),
            ("http://a;script-src", None),
            ("nonsense", None),
        ] {
            assert_eq!(origin(url).as_deref(), named, "{url}");
        }
    }
}
