//! Several real runtimes in one process. Tests can cut the connections between them.

#![allow(dead_code, reason = "each test program uses its own part of it")]
#![allow(clippy::unwrap_used, reason = "a test ends where something is not as it set it up")]

mod ledger;
pub mod wire;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};
use raft_core::{
    Applied, BootTime, GroupConfig, GroupStatus, Handle, ProposeError, Role, Runtime, RuntimeConfig, Start,
};
use tempfile::TempDir;

pub use ledger::{Book, Ledger};
pub use wire::Wire;

pub const GROUP: u64 = 7;
/// Longest wait for an expected event. It is long, because the machine is shared.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// One member. Its runtime is `None` while it is down.
pub struct Member {
    pub id: u64,
    pub dir: TempDir,
    pub runtime: Option<Runtime>,
    pub book: Arc<Book>,
}

/// All members, and the connections between them.
pub struct Cluster {
    pub wire: Arc<Wire>,
    pub members: Vec<Member>,
    pub config: fn(u64) -> GroupConfig,
}

pub fn pd(id: u64) -> GroupConfig {
    GroupConfig::pd(id)
}

pub fn voters(ids: &[u64]) -> ConfState {
    ConfState { voters: ids.to_vec(), ..ConfState::default() }
}

pub fn change(changes: &[(ConfChangeType, u64)]) -> ConfChangeV2 {
    let changes =
        changes.iter().map(|(t, id)| ConfChangeSingle { change_type: *t as i32, node_id: *id }).collect();
    ConfChangeV2 { changes, ..ConfChangeV2::default() }
}

impl Cluster {
    /// Members 1 to `n`, which start a group together.
    pub async fn bootstrapped(n: u64, config: fn(u64) -> GroupConfig) -> Self {
        let mut cluster = Self { wire: Wire::new(), members: Vec::new(), config };
        let ids: Vec<u64> = (1..=n).collect();
        for id in &ids {
            cluster.add(*id);
        }
        for id in &ids {
            cluster.begin(*id, Start::Bootstrap(voters(&ids))).await;
        }
        cluster
    }

    /// Adds a member whose runtime is up and has no group yet.
    pub fn add(&mut self, id: u64) {
        let dir = tempfile::tempdir().unwrap();
        let book = Book::open(dir.path().join("book"));
        self.members.push(Member { id, dir, runtime: None, book });
        self.up(id);
    }

    pub fn up(&mut self, id: u64) {
        let wire = self.wire.clone();
        let member = self.member_mut(id);
        let config =
            RuntimeConfig { name: id.to_string(), ..RuntimeConfig::pd(member.dir.path().join("raft")) };
        let orphans = wire.clone();
        let orphan = Box::new(move |e| orphans.orphan(e));
        let runtime = Runtime::start(config, wire.clone(), orphan).unwrap();
        wire.plug(id, runtime.handle().clone());
        member.runtime = Some(runtime);
    }

    /// Starts the group on a member.
    pub async fn begin(&mut self, id: u64, start: Start) {
        let config = (self.config)(id);
        let member = self.member_mut(id);
        let ledger = Box::new(Ledger::new(member.book.clone()));
        member.handle().create(GROUP, config, start, ledger).await.unwrap();
    }

    /// Ends a member at once. Nothing is flushed, so what its state machine had only in memory is lost.
    pub fn kill(&mut self, id: u64) {
        self.wire.unplug(id);
        let member = self.member_mut(id);
        drop(member.runtime.take());
        member.book = Book::open(member.dir.path().join("book"));
    }

    /// Starts a killed member again.
    pub async fn restart(&mut self, id: u64) {
        self.up(id);
        self.begin(id, Start::Restart).await;
    }

    pub fn member(&self, id: u64) -> &Member {
        self.members.iter().find(|m| m.id == id).unwrap()
    }

    fn member_mut(&mut self, id: u64) -> &mut Member {
        self.members.iter_mut().find(|m| m.id == id).unwrap()
    }

    pub fn handle(&self, id: u64) -> Handle {
        self.member(id).handle().clone()
    }

    pub fn status(&self, id: u64) -> GroupStatus {
        self.member(id).status()
    }

    /// Waits until one of these members leads and has applied an entry of its term.
    pub async fn leader_among(&self, ids: &[u64]) -> u64 {
        eventually("a leader", || {
            ids.iter().copied().find(|id| {
                let s = self.status(*id);
                s.role == Role::Leader && s.applied_term == s.term
            })
        })
        .await
    }

    pub async fn leader(&self) -> u64 {
        let up: Vec<u64> = self.members.iter().filter(|m| m.runtime.is_some()).map(|m| m.id).collect();
        self.leader_among(&up).await
    }

    /// Proposes to the current leader, and repeats that until the record is applied.
    pub async fn write(&self, data: &str) -> Applied {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let leader = self.leader().await;
            match self.handle(leader).propose(GROUP, None, Bytes::from(data.to_owned())).await {
                Ok(applied) => return applied,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    /// Changes the membership through the current leader.
    pub async fn change(&self, change: ConfChangeV2) -> Result<Applied, ProposeError> {
        let leader = self.leader().await;
        self.handle(leader).propose_conf_change(GROUP, None, change).await
    }

    /// Waits until the state machine of a member has exactly these records.
    pub async fn holds(&self, id: u64, expected: &[&str]) {
        eventually(&format!("{id} holds {expected:?}"), || {
            (self.member(id).book.records() == expected).then_some(())
        })
        .await;
    }
}

impl Drop for Cluster {
    /// A test may have failed while a book was stalled. Its runtime could not end then.
    fn drop(&mut self) {
        for member in &self.members {
            member.book.release();
        }
    }
}

impl Member {
    pub fn handle(&self) -> &Handle {
        self.runtime.as_ref().unwrap().handle()
    }

    pub fn status(&self) -> GroupStatus {
        let status = self.runtime.as_ref().and_then(|r| r.handle().status(GROUP));
        status.map(|s| s.borrow().clone()).unwrap_or_default()
    }

    /// The term in which this member holds a lease now.
    pub fn leased(&self) -> Option<u64> {
        self.handle().lease(GROUP)?.check(BootTime::now())
    }
}

pub async fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
