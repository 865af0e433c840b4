//! CPU time and resident memory of a running server, as the kernel reports them.

use std::collections::HashMap;
use std::ffi::OsString;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Clock ticks per second in `/proc/<pid>/stat` (USER_HZ, always 100 on Linux).
const TICKS_PER_S: f64 = 100.0;

/// Returns the CPU time that the process has used so far, user and system, in seconds. 0 if the process has
/// ended.
pub fn cpu_s(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The command name may contain spaces, so fields are counted from the last parenthesis.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |i: usize| fields.get(i).and_then(|f| f.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(11) + ticks(12)) / TICKS_PER_S
}

/// The CPU time of each thread of a process, in ns. Unlike [`cpu_s`], it resolves single requests.
pub struct ThreadTimes(HashMap<OsString, u64>);

impl ThreadTimes {
    pub fn of(pid: u32) -> Result<ThreadTimes> {
        let mut times = HashMap::new();
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let thread = thread?;
            // A thread may exit at any time.
            let Ok(stat) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
            times.insert(thread.file_name(), stat.split(' ').next().unwrap_or_default().parse()?);
        }
        (!times.is_empty()).then_some(ThreadTimes(times)).context("the kernel provides no schedstat")
    }

    /// Compares thread by thread, because the sum falls when a thread exits.
    pub fn ms_since(&self, before: &ThreadTimes) -> f64 {
        let used = self.0.iter().map(|(id, ns)| ns.saturating_sub(*before.0.get(id).unwrap_or(&0)));
        used.sum::<u64>() as f64 / 1e6
    }
}

/// Part of a core that an idle server uses, mainly for its health checks.
const IDLE_CORES: f64 = 0.1;
/// Time over which the use of the CPU is judged.
const IDLE_FOR: Duration = Duration::from_secs(1);
/// A server that is not idle after this time is measured as it is.
const IDLE_WITHIN: u32 = 60;

/// Waits until the process is idle, for example because everything is written to its files. Returns the CPU
/// time that it has used until then, in seconds.
pub async fn cpu_s_once_idle(pid: u32) -> f64 {
    let mut before = cpu_s(pid);
    for _ in 0..IDLE_WITHIN {
        tokio::time::sleep(IDLE_FOR).await;
        let now = cpu_s(pid);
        if now - before < IDLE_CORES * IDLE_FOR.as_secs_f64() {
            break;
        }
        before = now;
    }
    before
}

/// Returns the resident memory in bytes. 0 if the process has ended.
pub fn resident_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmRSS:")
}

/// Returns the peak resident memory in bytes since the start of the process or the last [`reset_peak`].
pub fn peak_resident_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmHWM:")
}

/// Restarts the peak of [`peak_resident_bytes`] at the current value.
pub fn reset_peak(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

fn memory_bytes(pid: u32, name: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kb = status.lines().find_map(|line| line.strip_prefix(name));
    kb.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// Lets this process open as many files as the system allows, and returns their number. The server does the
/// same.
pub fn take_descriptors() -> Result<u64> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    Ok(maximum.unwrap_or(u64::MAX))
}
