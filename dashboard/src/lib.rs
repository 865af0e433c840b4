//! The web page of PD: its files, its HTML, and the encoding of its data.
//!
//! The data comes through the trait [`Source`], so this crate depends on neither the server nor the planner.
//! It works on one thread of its own, with limited numbers of requests, on immutable snapshots. So a page can
//! never delay timestamps or heartbeats.

mod assets;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod html;
mod lists;
mod page;
mod query;
mod request_queue;
pub mod response;
mod routes;
mod series;
mod snapshot;
mod snapshot_poller;
mod source;
mod store_series;
mod stream;
mod table;
#[cfg(test)]
mod tests;
mod time_text;
#[cfg(test)]
mod ui_types;

use std::io;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::Router;
use tokio_util::sync::CancellationToken;

pub use request_queue::RequestQueue;
pub use routes::openapi;
pub use source::{Depth, Source, SourceView};

use assets::Tree;
use routes::Shared;
use snapshot_poller::SnapshotPoller;
use stream::Streams;

/// The path of the page, which a proxy may publish.
pub const PREFIX: &str = "/dashboard";
/// Another path of the page, which a proxy that was set up for TiDB Dashboard does not forward.
pub const DIRECT_PREFIX: &str = "/pd/ui";

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The version of the program.
    pub version: &'static str,
    /// Serve the page. The API is always served.
    pub page: bool,
    /// A second path prefix for the page, for a proxy that does not change paths (`public-path-prefix`).
    pub prefix: Option<String>,
    /// For tests: a request with `panic=<word>` in its query panics.
    pub panic_word: Option<String>,
}

pub struct Dashboard {
    shared: Arc<Shared>,
    router: Router,
    queue: RequestQueue,
    options: Options,
}

/// A path prefix that the page cannot use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "public-path-prefix {0:?} cannot be used: it must be like /ops/pd, of letters, digits and -._~, outside of /pd, \
     /metrics and /dashboard"
)]
pub struct BadPrefix(pub String);

impl Dashboard {
    /// Starts the dashboard's thread, which ends at `stop`.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(source: Arc<dyn Source>, options: Options, stop: CancellationToken) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let poller = SnapshotPoller::new();
        let run = Arc::clone(&poller).run(Arc::clone(&source), stop);
        // When the thread ends, running requests end with it, and later ones are rejected.
        std::thread::Builder::new().name("dashboard".to_owned()).spawn(move || runtime.block_on(run))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // The start time distinguishes the IDs of events and requests from those of earlier processes.
        let process_tag = u64::try_from(now.as_micros()).unwrap_or_default();
        let streams = Streams::new(process_tag);
        let shared =
            Arc::new(Shared { poller, tree: Tree::load(), streams, source, version: options.version });
        let router =
            prefixes(&options).iter().fold(routes::api(), |all, prefix| all.merge(routes::page(prefix)));
        let queue = RequestQueue::new(handle, process_tag, options.panic_word.clone());
        Ok(Self { router: router.with_state(Arc::clone(&shared)), shared, queue, options })
    }

    /// The page, and the routes of [`openapi`]. Call them through [`Dashboard::queue`].
    pub fn router(&self) -> Router {
        self.router.clone()
    }

    /// Runs requests on the dashboard's thread.
    #[must_use]
    pub fn queue(&self) -> &RequestQueue {
        &self.queue
    }

    /// The path prefixes of the page. Empty if the page is turned off.
    #[must_use]
    pub fn prefixes(&self) -> Vec<String> {
        prefixes(&self.options)
    }

    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            streams: self.shared.streams.open(),
            panics: self.queue.panics(),
            shed: self.queue.shed(),
            failed_reads: self.shared.poller.failed(),
        }
    }
}

fn prefixes(options: &Options) -> Vec<String> {
    let more = options.prefix.as_ref().filter(|more| *more != PREFIX && check_prefix(more).is_ok());
    let all = [PREFIX.to_owned(), DIRECT_PREFIX.to_owned()].into_iter().chain(more.cloned());
    all.filter(|_| options.page).collect()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub streams: usize,
    pub panics: u64,
    /// Requests that were rejected or aborted because of overload.
    pub shed: u64,
    /// Failed attempts to read the server's data.
    pub failed_reads: u64,
}

/// Checks whether the page can use `prefix` too.
///
/// # Errors
/// The prefix has characters that are not allowed, or belongs to other routes.
pub fn check_prefix(prefix: &str) -> Result<(), BadPrefix> {
    let plain = |word: &str| {
        !word.is_empty()
            && !word.chars().all(|letter| letter == '.')
            && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._~".contains(letter))
    };
    let words: Vec<&str> = prefix.strip_prefix('/').map(|path| path.split('/').collect()).unwrap_or_default();
    let taken = words.first().is_none_or(|first| ["pd", "metrics", "dashboard"].contains(first));
    let ours = prefix == PREFIX;
    if ours || (!taken && words.iter().all(|word| plain(word))) {
        return Ok(());
    }
    Err(BadPrefix(prefix.to_owned()))
}
