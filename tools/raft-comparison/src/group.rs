//! Starts three member processes, controls them through their pipes, and remembers what they acknowledged.

use std::collections::{BTreeMap, HashSet};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{sleep, timeout};

use crate::member::{self, Library, Load, Request, Setup, receive, send};

/// Longest wait for a response, for a leader, or for a follower to catch up.
const DEADLINE: Duration = Duration::from_secs(30);

pub struct Group {
    library: Library,
    members: Vec<Process>,
    /// Position in `members` of the one that acknowledged the last write.
    leader: usize,
    acknowledged: Vec<u64>,
    directory: TempDir,
}

impl Group {
    /// Returns once the group has acknowledged its first write.
    pub async fn start(library: Library) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut members = Vec::new();
        let mut addresses = BTreeMap::new();
        for id in 1..=3 {
            let mut process = Process::spawn(id)?;
            addresses.insert(id, process.response::<String>().await?);
            members.push(process);
        }

        for process in &mut members {
            let directory = directory.path().join(process.id.to_string());
            let setup = Setup { library, id: process.id, addresses: addresses.clone(), directory };
            send(&mut process.input, &setup).await?;
        }

        let mut group = Self { library, members, leader: 0, acknowledged: Vec::new(), directory };
        group.write().await?;
        Ok(group)
    }

    /// Tries the members in turn until one of them acknowledges a write.
    pub async fn write(&mut self) -> Result<()> {
        let began = Instant::now();
        loop {
            for (position, process) in self.members.iter_mut().enumerate() {
                if let Some(id) = process.ask::<Option<u64>>(Request::Write).await? {
                    self.acknowledged.push(id);
                    self.leader = position;
                    return Ok(());
                }
            }
            ensure!(began.elapsed() < DEADLINE, "{} has no leader after {DEADLINE:?}", self.library.name());
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub async fn load(&mut self, clients: usize, length: Duration) -> Result<Load> {
        // The leader may have changed since the last write.
        self.write().await?;
        let load: Load = self.members[self.leader].ask(Request::Load { clients, length }).await?;
        self.acknowledged.extend(&load.acknowledged);
        Ok(load)
    }

    pub async fn kill_leader(&mut self) -> Result<()> {
        Ok(self.members.remove(self.leader).child.kill().await?)
    }

    pub async fn verify_and_stop(mut self) -> Result<()> {
        for process in &mut self.members {
            let verified = process.verify(&self.acknowledged).await;
            verified
                .with_context(|| format!("cannot verify member {} of {}", process.id, self.library.name()))?;
        }

        for process in &mut self.members {
            process.child.kill().await?;
        }
        Ok(self.directory.close()?)
    }
}

struct Process {
    id: u64,
    child: Child,
    input: ChildStdin,
    output: ChildStdout,
}

impl Process {
    fn spawn(id: u64) -> Result<Self> {
        let mut child = Command::new(std::env::current_exe()?)
            .arg(member::FLAG)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take().context("the member has no standard input")?;
        let output = child.stdout.take().context("the member has no standard output")?;
        Ok(Self { id, child, input, output })
    }

    async fn ask<T: DeserializeOwned>(&mut self, request: Request) -> Result<T> {
        send(&mut self.input, &request).await?;
        self.response().await
    }

    async fn response<T: DeserializeOwned>(&mut self) -> Result<T> {
        let id = self.id;
        let response = timeout(DEADLINE, receive::<T>(&mut self.output)).await;
        let response =
            response.with_context(|| format!("member {id} did not respond within {DEADLINE:?}"))?;
        response?.with_context(|| format!("member {id} has exited"))
    }

    /// Waits until this member has applied all `acknowledged` writes, because a follower may lag behind.
    async fn verify(&mut self, acknowledged: &[u64]) -> Result<()> {
        let began = Instant::now();
        loop {
            let applied: Vec<u64> = self.ask(Request::Applied).await?;
            let distinct: HashSet<u64> = applied.iter().copied().collect();
            ensure!(distinct.len() == applied.len(), "it applied a write twice");

            let missing = acknowledged.iter().filter(|id| !distinct.contains(*id)).count();
            if missing == 0 {
                return Ok(());
            }
            ensure!(began.elapsed() < DEADLINE, "it lacks {missing} acknowledged writes");
            sleep(Duration::from_millis(50)).await;
        }
    }
}
