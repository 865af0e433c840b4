//! One process of the cluster: its command line, its log and ways to end it.

use std::fs::OpenOptions;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

/// Command line of a process, its log and its working directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Start {
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// File for standard output and standard error. New output is appended.
    pub log: PathBuf,
    /// Working directory.
    pub directory: PathBuf,
}

/// A process that can be started several times. It is killed when dropped.
#[derive(Debug)]
pub struct Process {
    name: String,
    start: Start,
    /// `Some` from the start until the child is reaped. A child that ended by itself stays here until it is
    /// waited for.
    child: Option<Child>,
    starts: u32,
}

/// Lines of the log that an error message quotes.
const TAIL_LINES: usize = 8;
/// Bytes at the end of the log in which those lines are searched.
const TAIL_BYTES: u64 = 16 << 10;
/// Interval at which an ending process is checked, because `waitpid` has no timeout.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

impl Process {
    /// Defines a process without starting it.
    pub fn new(name: &str, start: Start) -> Process {
        Process { name: name.to_string(), start, child: None, starts: 0 }
    }

    /// The name for messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The path of the log file.
    pub fn log(&self) -> &Path {
        &self.start.log
    }

    /// The command line, to change it before the next start.
    pub fn start_mut(&mut self) -> &mut Start {
        &mut self.start
    }

    /// Changes all URLs in the command line to `http` or `https`, from the next start on.
    pub fn set_scheme(&mut self, scheme: &str) {
        for argument in &mut self.start.arguments {
            *argument = argument.replace("https://", "http://").replace("http://", &format!("{scheme}://"));
        }
    }

    /// The process ID. `None` if the process was never started or was stopped.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Number of starts so far.
    pub fn starts(&self) -> u32 {
        self.starts
    }

    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("{} runs already", self.name);
        }
        if let Some(mut ended) = self.child.take() {
            ended.wait()?;
        }
        let open = || {
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(&self.start.log)
                .with_context(|| format!("opening {}", self.start.log.display()))
        };
        let mut command = Command::new(&self.start.program);
        // TiKV would use a proxy even for loopback.
        for proxy in ["http_proxy", "https_proxy", "grpc_proxy", "all_proxy"] {
            command.env_remove(proxy).env_remove(proxy.to_uppercase());
        }
        let child = command
            .args(&self.start.arguments)
            .current_dir(&self.start.directory)
            .stdin(Stdio::null())
            .stdout(open()?)
            .stderr(open()?)
            .spawn()
            .with_context(|| format!("starting {} ({})", self.name, self.start.program.display()))?;
        self.starts += 1;
        self.child = Some(child);
        Ok(())
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some() && self.peek().is_none()
    }

    /// If the process ended although nobody stopped it: its status and the last lines of its log.
    pub fn premature_end(&self) -> Option<String> {
        let status = self.peek()?;
        Some(format!("{} exited ({status}); its log ends with\n{}", self.name, self.log_tail()))
    }

    /// Sends SIGKILL, like a crash of the process, and waits until it has ended.
    pub fn kill(&mut self) -> Result<()> {
        let Some(mut child) = self.child.take() else { bail!("{} does not run", self.name) };
        child.kill().with_context(|| format!("killing {}", self.name))?;
        child.wait().with_context(|| format!("waiting for {}", self.name))?;
        Ok(())
    }

    /// Sends SIGSTOP. The process stands still and its connections stay open.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGTERM if the process runs.
    pub fn request_stop(&self) -> Result<()> {
        if self.child.is_some() { self.signal(Signal::TERM) } else { Ok(()) }
    }

    /// Sends SIGTERM and waits until the process has ended.
    pub fn stop(&mut self, limit: Duration) -> Result<ExitStatus> {
        self.request_stop()?;
        self.wait_end(limit)
    }

    pub fn has_stopped(&mut self) -> Result<bool> {
        if let Some(child) = self.child.as_mut()
            && child.try_wait()?.is_some()
        {
            self.child = None;
        }
        Ok(self.child.is_none())
    }

    /// Waits until the process ends by itself.
    pub fn wait_end(&mut self, limit: Duration) -> Result<ExitStatus> {
        let Some(child) = self.child.as_mut() else { bail!("{} does not run", self.name) };
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status);
            }
            if Instant::now() >= deadline {
                bail!("{} still runs after {limit:?}; its log ends with\n{}", self.name, self.log_tail());
            }
            std::thread::sleep(LOOK_INTERVAL);
        }
    }

    pub fn log_text(&self) -> Result<String> {
        let bytes = std::fs::read(&self.start.log)
            .with_context(|| format!("reading {}", self.start.log.display()))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        let text = tail_text(&self.start.log).unwrap_or_else(|error| format!("({error})"));
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    /// Resets the kernel's record of the peak of resident memory, and returns the current amount in KiB.
    pub fn reset_peak_memory(&self) -> Result<u64> {
        std::fs::write(format!("/proc/{}/clear_refs", self.pid().context("not running")?), "5")?;
        self.peak_memory_kib()
    }

    pub fn peak_memory_kib(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid().context("not running")?))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
        Ok(peak.trim_end_matches("kB").trim().parse()?)
    }

    /// Fails if the log has a panic. A process that was never started has no log.
    pub fn ensure_no_panic(&self) -> Result<()> {
        if self.starts == 0 {
            return Ok(());
        }
        let log = self.log_text()?;
        let panic = log.lines().find(|line| line.contains(" panicked at "));
        ensure!(panic.is_none(), "{}: {}", self.name, panic.unwrap_or_default());
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let child = self.child.as_ref().with_context(|| format!("{} does not run", self.name))?;
        let pid = Pid::from_child(child);
        kill_process(pid, signal).with_context(|| format!("sending {signal:?} to {}", self.name))
    }

    /// Returns the exit status of a child that has ended, without reaping it. Reaping needs `&mut`.
    fn peek(&self) -> Option<ExitStatus> {
        use rustix::process::{WaitId, WaitIdOptions, waitid};
        let pid = Pid::from_child(self.child.as_ref()?);
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let found = waitid(WaitId::Pid(pid), options).ok().flatten()?;
        let raw = match (found.exit_status(), found.terminating_signal()) {
            (Some(code), _) => code << 8,
            (None, Some(signal)) => signal,
            (None, None) => return None,
        };
        Some(ExitStatus::from_raw(raw))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // An error means that the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn tail_text(path: &Path) -> std::io::Result<String> {
    use std::io::{Read, Seek, SeekFrom};
    let mut file = std::fs::File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> (tempfile::TempDir, Process) {
        let directory = tempfile::tempdir().unwrap();
        let start = Start {
            program: "/bin/sh".into(),
            arguments: vec!["-c".to_string(), script.to_string()],
            log: directory.path().join("log"),
            directory: directory.path().to_path_buf(),
        };
        let mut process = Process::new("shell", start);
        process.start().unwrap();
        (directory, process)
    }

    const LONG: Duration = Duration::from_secs(20);

    #[test]
    fn an_end_by_itself_is_reported_with_the_log() {
        let (_directory, mut process) = shell("echo out of luck; exit 3");
        while process.is_running() {
            std::thread::sleep(LOOK_INTERVAL);
        }
        let text = process.premature_end().unwrap();
        assert!(text.contains("out of luck") && text.contains('3'), "{text}");
        assert_eq!(process.wait_end(LONG).unwrap().code(), Some(3));
    }

    #[test]
    fn a_panic_in_the_log_is_found() {
        let (_directory, mut process) = shell("echo \"thread 'x' panicked at a.rs:1\" >&2");
        process.wait_end(LONG).unwrap();
        assert!(process.ensure_no_panic().unwrap_err().to_string().contains("a.rs:1"));
        let (_directory, mut process) = shell("echo 'no panic today'");
        process.wait_end(LONG).unwrap();
        process.ensure_no_panic().unwrap();
    }

    #[test]
    fn a_deaf_process_is_killed_in_the_end() {
        let (_directory, mut process) = shell("trap '' TERM; echo ready; while :; do sleep 0.05; done");
        while !process.log_text().unwrap().contains("ready") {
            std::thread::sleep(LOOK_INTERVAL);
        }
        process.request_stop().unwrap();
        assert!(process.wait_end(Duration::from_millis(200)).is_err());
        assert!(!process.has_stopped().unwrap());
        process.kill().unwrap();
        assert!(process.has_stopped().unwrap());
        assert!(!process.is_running());
        assert!(process.kill().is_err(), "it was gone already");
    }

    #[test]
    fn a_paused_process_can_be_killed() {
        let (_directory, mut process) = shell("sleep 600");
        process.pause().unwrap();
        assert!(process.is_running());
        process.kill().unwrap();
        process.start().unwrap();
        assert_eq!(process.starts(), 2);
    }
}
