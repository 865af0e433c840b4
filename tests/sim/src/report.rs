//! What a run has seen. The process that plays a seed prints it as JSON, and exits.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sim_os::Host;

/// Log messages that show how much rare work the runs reach, and their names in the summary.
const EVENTS: [(&str, &str); 6] = [
    ("leader term began", "PD leaders"),
    ("snapshot installed group=", "snapshots"),
    ("expired log files", "log purges"),
    ("membership applied", "membership changes applied"),
    ("region split", "splits applied"),
    ("region merged", "merges applied"),
];

static REPORT: Mutex<Report> = Mutex::new(Report::EMPTY);

#[derive(PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub timeline: Vec<String>,
    pub violation: Option<String>,
    pub simulated_s: f64,
    pub faults: BTreeMap<String, u64>,
    pub events: BTreeMap<String, u64>,
    pub checked: BTreeMap<String, u64>,
}

impl Report {
    pub const EMPTY: Self = Self {
        timeline: Vec::new(),
        violation: None,
        simulated_s: 0.0,
        faults: BTreeMap::new(),
        events: BTreeMap::new(),
        checked: BTreeMap::new(),
    };
}

/// Ends the run with a violation unless the condition holds. The file's name says which invariant is broken.
macro_rules! check {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            $crate::report::violation!($($text)+)
        }
    };
}

macro_rules! violation {
    ($($text:tt)+) => {{
        let invariant = module_path!().rsplit("::").next().unwrap_or_default();
        $crate::report::finish(Some(format!("{invariant}: {}", format_args!($($text)+))))
    }};
}

pub(crate) use {check, violation};

/// Adds a line to the timeline.
pub fn note(actor: &str, text: impl Display) {
    let line = format!("{:10.6}  {actor:<8} {text}", sim_os::now().as_secs_f64());
    REPORT.lock().timeline.push(line);
}

/// Records a fault or a command of the operator.
pub fn fault(kind: &str, detail: impl Display) {
    note("FAULT", format_args!("{kind}: {detail}"));
    count_fault(kind);
}

/// Records a fault that is too frequent for the timeline.
pub fn count_fault(kind: &str) {
    *REPORT.lock().faults.entry(kind.to_owned()).or_default() += 1;
}

/// Counts operations whose results were checked.
pub fn checked(kind: &str, count: usize) {
    *REPORT.lock().checked.entry(kind.to_owned()).or_default() += count as u64;
}

pub fn finish(violation: Option<String>) -> ! {
    note("END", violation.as_deref().unwrap_or("all invariants held"));
    let mut report = REPORT.lock();
    (report.violation, report.simulated_s) = (violation, sim_os::now().as_secs_f64());
    let printed =
        serde_json::to_vec(&*report).map_err(io::Error::from).and_then(|json| io::stdout().write_all(&json));
    sim_os::exit(i32::from(printed.and_then(|()| io::stdout().flush()).is_err()))
}

/// Puts the log of members and stores into the timeline.
pub struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        note(&Host::current().map(Host::name).unwrap_or_default(), text.trim());
        if let Some((_, event)) = EVENTS.iter().find(|(message, _)| text.contains(message)) {
            *REPORT.lock().events.entry((*event).to_owned()).or_default() += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
