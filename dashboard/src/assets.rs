//! The files of the web page. They are embedded in the program and compressed on first use. Their URLs are
//! `assets/HASH/PATH`, with one hash of all files. So modules can import each other by relative paths, and
//! never get a module of another version. The content of such a URL never changes, so browsers can cache it
//! for ever.
//!
//! Debug builds read the files from the directory instead, and check for changes whenever the page is loaded.
//! So editing and reloading is enough.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::{ApiError, Code};
use arc_swap::ArcSwap;
use axum::body::Body;
use bytes::Bytes;
use flate2::Compression;
use http::header::CACHE_CONTROL;
use http::{HeaderValue, Response, StatusCode};
use parking_lot::Mutex;
use rust_embed::RustEmbed;
use serde_json::json;

use crate::response;

/// The template of the page. It is served only after it has been filled in.
const SHELL: &str = "shell.html";

/// The explanations of the health checks. The program generates this file.
const CODES: &str = "codes.json";

/// Pause between two checks whether a file was edited.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(RustEmbed)]
#[folder = "ui/"]
struct Files;

#[derive(Debug)]
pub struct Assets {
    /// A hash of all files, with 16 hex digits.
    pub hash: String,
    /// The template of the page.
    pub shell: String,
    by_path: BTreeMap<String, Asset>,
}

#[derive(Debug)]
struct Asset {
    kind: &'static str,
    plain: Bytes,
    packed: OnceLock<Bytes>,
}

/// Holds the newest version of the files.
pub struct Tree {
    newest: ArcSwap<Assets>,
    checked_at: Mutex<Instant>,
}

impl Tree {
    pub fn load() -> Self {
        Self { newest: ArcSwap::from_pointee(Assets::load()), checked_at: Mutex::new(Instant::now()) }
    }

    pub fn current(&self) -> Arc<Assets> {
        self.newest.load_full()
    }

    /// Returns the newest version. Debug builds check first whether a file was edited.
    pub fn reload(&self) -> Arc<Assets> {
        if cfg!(debug_assertions) && self.is_due() {
            let now = Assets::load();
            if now.hash != self.newest.load().hash {
                self.newest.store(Arc::new(now));
            }
        }
        self.current()
    }

    /// Reading all files takes milliseconds, so this does not happen for each of many page loads.
    fn is_due(&self) -> bool {
        let mut checked_at = self.checked_at.lock();
        let is_due = checked_at.elapsed() >= CHECK_INTERVAL;
        if is_due {
            *checked_at = Instant::now();
        }
        is_due
    }
}

impl Assets {
    fn load() -> Self {
        let mut paths: Vec<_> = Files::iter().filter(|path| is_served(path) || path == SHELL).collect();
        paths.sort_unstable();
        // The keys of this hasher are fixed, so the same program gets the same hash on all members.
        let mut hasher = DefaultHasher::new();
        let (mut shell, mut by_path) = (String::new(), BTreeMap::new());
        for path in paths {
            let Some(file) = Files::get(&path) else { continue };
            (&*path, file.metadata.sha256_hash()).hash(&mut hasher);
            if path == SHELL {
                shell = String::from_utf8_lossy(&file.data).into_owned();
                continue;
            }
            let Some(kind) = kind_of(&path) else { continue };
            let plain = Bytes::from(file.data.into_owned());
            by_path.insert(path.into_owned(), Asset { kind, plain, packed: OnceLock::new() });
        }

        let plain = Bytes::from(codes());
        plain.hash(&mut hasher);
        by_path.insert(CODES.to_owned(), Asset { kind: "application/json", plain, packed: OnceLock::new() });
        Self { hash: format!("{:016x}", hasher.finish()), shell, by_path }
    }

    pub fn get(&self, hash: &str, path: &str, gzip: bool) -> Response<Body> {
        let Some(asset) = self.by_path.get(path).filter(|_| hash == self.hash) else {
            let text = match hash == self.hash {
                true => format!("there is no file {path:?}"),
                false => "the page and the server have different versions; reload the page".to_owned(),
            };
            return response::error(StatusCode::NOT_FOUND, &ApiError::new("NOT_FOUND", text));
        };
        let pack = || Bytes::from(response::compressed(&asset.plain, Compression::best()));
        let body = if gzip { asset.packed.get_or_init(pack) } else { &asset.plain }.clone();
        let mut response = response::with_type(StatusCode::OK, asset.kind, body);
        if gzip {
            response::mark_gzip(response.headers_mut());
        }
        let forever = HeaderValue::from_static("public, max-age=31536000, immutable");
        response.headers_mut().insert(CACHE_CONTROL, forever);
        response
    }
}

/// The same texts as in `docs/health.md`, in Markdown.
fn codes() -> String {
    let explain = |code: &Code| {
        json!({
            "code": code.word(),
            "severity": code.severity().word(),
            "meaning": code.meaning(),
            "threshold": code.threshold(),
            "remedy": code.remedy(),
        })
    };
    Code::ALL.iter().map(explain).collect::<serde_json::Value>().to_string()
}

/// Whether a file belongs to the page. Types for editors and tests are in the same directory.
fn is_served(path: &str) -> bool {
    kind_of(path).is_some() && !path.starts_with("test/") && !path.contains("node_modules/")
}

fn kind_of(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_belongs_to_the_page_is_served() {
        for (path, served) in [
            ("main.js", true),
            ("lib/signal.js", true),
            ("style.css", true),
            ("types.d.ts", false),
            ("test/format.js", false),
            ("shell.html", false),
            ("tsconfig.json", false),
        ] {
            assert_eq!(is_served(path), served, "{path}");
        }
    }

    #[test]
    fn the_help_has_the_remedy_of_each_code() {
        let assets = Assets::load();
        let served: Vec<serde_json::Value> = serde_json::from_slice(&assets.by_path[CODES].plain).unwrap();
        for code in Code::ALL {
            assert!(
                served.iter().any(|it| it["code"] == code.word() && it["remedy"] == code.remedy()),
                "{code}"
            );
        }
    }

    #[test]
    fn another_version_is_not_mixed_in() {
        let assets = Assets::load();
        assert_eq!(assets.hash, Assets::load().hash);
        let path = assets.by_path.keys().next().unwrap();
        assert_eq!(assets.get(&assets.hash, path, true).status(), StatusCode::OK);
        assert_eq!(assets.get("0123456789abcdef", path, true).status(), StatusCode::NOT_FOUND);
        assert_eq!(assets.get(&assets.hash, "../Cargo.toml", false).status(), StatusCode::NOT_FOUND);
        assert!(!assets.shell.is_empty());
    }
}
