//! The log of this process: its destination, its format, and its level, which can change while the process
//! runs. Panics are logged, too.

mod queue;
mod rotating;
mod search;
mod settings;

use std::io::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use input::OneLine;
use tracing::{Level, Metadata, error};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use self::queue::{LineQueue, LineWriter};
pub use self::rotating::RotatingFile;
pub use self::search::{LogLine, LogQuery, LogSearch, SearchError};
pub use self::settings::{LogConfig, LogFormat, LogLevel, Rotation};

/// The level of the log. Empty until [`start`], and always empty in tests without a log.
static LEVEL: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();

static QUEUE: OnceLock<Arc<LineQueue>> = OnceLock::new();

/// How long a blocked output may hold up threads that log. It is far shorter than a lease.
const PATIENCE: Duration = Duration::from_millis(20);
/// The same for errors, because the process may exit right after one.
const LAST_WORDS_PATIENCE: Duration = Duration::from_secs(1);

struct Lines(Arc<LineQueue>);

impl<'a> MakeWriter<'a> for Lines {
    type Writer = OneLine<LineWriter<'a>>;

    fn make_writer(&'a self) -> Self::Writer {
        OneLine(self.0.writer(PATIENCE))
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        OneLine(self.0.writer(if *event.level() == Level::ERROR { LAST_WORDS_PATIENCE } else { PATIENCE }))
    }
}

/// Why the log could not be started.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The file cannot be opened.
    #[error("log file {path}: {error}; choose a file by --log-file that this process may write")]
    File { path: String, error: std::io::Error },
    /// The thread that writes the lines cannot be started.
    #[error("cannot start the thread of the log: {0}")]
    Thread(std::io::Error),
    /// The process has a log already.
    #[error("the log runs already: {0}")]
    Running(String),
}

/// Starts the log. A process can do this only once.
pub fn start(config: &LogConfig) -> Result<(), LogError> {
    // A line that cannot be written is lost, because there is nowhere to report that.
    let queue = match &config.file {
        None => LineQueue::start(|line| drop(std::io::stderr().write_all(line))),
        Some(path) => {
            let file = RotatingFile::open(path, config.rotation);
            let file = file.map_err(|error| LogError::File { path: path.display().to_string(), error })?;
            LineQueue::start(move |line| drop((&file).write_all(line)))
        }
    };
    let queue = queue.map_err(LogError::Thread)?;
    let (level, handle) = reload::Layer::new(filter(config.level));
    let lines = fmt::layer().with_writer(Lines(Arc::clone(&queue))).with_ansi(false);
    let lines = match config.format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    let installed = tracing_subscriber::registry().with(level).with(lines).try_init();
    installed.map_err(|error| LogError::Running(error.to_string()))?;
    LEVEL.set(handle).map_err(|_| LogError::Running("its level is known".to_owned()))?;
    QUEUE.get_or_init(|| queue);
    log_panics();
    Ok(())
}

/// Gives a slow output a moment for the last lines. Call it before the process exits.
pub fn finish() {
    if let Some(queue) = QUEUE.get() {
        queue.flush(LAST_WORDS_PATIENCE);
    }
}

/// Logs each panic before it is printed to standard error. If the log is a file, standard error is often not
/// kept.
fn log_panics() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let message = panic.payload_as_str().unwrap_or("a value that is not text");
        error!(
            thread = thread.name().unwrap_or("unnamed"),
            place, "a task or thread has panicked: {message}"
        );
        usual(panic);
    }));
}

/// Changes the level immediately. Does nothing without a log.
pub fn set_level(level: LogLevel) {
    if let Some(handle) = LEVEL.get() {
        // This fails only if the log no longer exists.
        let _ = handle.reload(filter(level));
    }
}

/// The current level. `None` without a log.
pub fn level() -> Option<LogLevel> {
    let known = [LogLevel::Debug, LogLevel::Info, LogLevel::Warn, LogLevel::Error];
    let present = LEVEL.get()?.with_current(|present| *present).ok()?;
    known.into_iter().find(|level| filter(*level) == present)
}

fn filter(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    }
}
