//! A load of SQL transfers between accounts, which checks its data while it runs.
//!
//! In the table `accounts`, column `a` is the balance and `b` counts the transfers of an account. Every
//! snapshot must have a total balance of zero, all transfers that were acknowledged before it, and none that
//! were not sent.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{DEADLINE, Sql};
use crate::cluster::{TIMEOUT, eventually};

const ACCOUNTS: u64 = 64;
const REGIONS: u64 = 4;
/// The pauses leave most of a small machine to the cluster.
const TRANSFER_PAUSE: Duration = Duration::from_millis(200);
const AUDIT_PAUSE: Duration = Duration::from_secs(2);

/// The load stops when this is dropped.
#[derive(Debug)]
pub struct Transfers {
    sql: Sql,
    tally: Arc<Mutex<Tally>>,
    tasks: JoinSet<()>,
}

#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Transfers that the table already had at the start.
    earlier: u64,
    acknowledged: u64,
    /// These transfers may or may not have been committed.
    failed: u64,
    /// Failed transfers that an audit has seen. Otherwise they could stand in for lost ones.
    committed_anyway: u64,
    /// Also counts the transfer in flight.
    sent: u64,
    audits: u64,
    /// The longest time between two acknowledged transfers.
    longest_pause: Duration,
    violation: Option<String>,
}

impl Transfers {
    pub async fn create_accounts(sql: Sql) -> Result<()> {
        sql.create_table("accounts", ACCOUNTS).await?;
        sql.split_table("accounts", REGIONS).await
    }

    pub async fn start(sql: Sql) -> Result<Transfers> {
        let tally = Arc::new(Mutex::new(Tally { earlier: totals(sql).await?.1, ..Tally::default() }));
        let mut tasks = JoinSet::new();
        tasks.spawn(transfer(sql, tally.clone()));
        let audited = tally.clone();
        tasks.spawn(async move {
            loop {
                // Reads may fail during a fault. Only wrong data counts, and `audit` records that.
                let _ = timeout(TIMEOUT, audit(sql, &audited)).await;
                sleep(AUDIT_PAUSE).await;
            }
        });
        Ok(Transfers { sql, tally, tasks })
    }

    /// Waits until ten more transfers have been acknowledged.
    pub async fn progress(&self) -> Result<()> {
        let goal = self.tally.lock().acknowledged + 10;
        eventually("ten more transfers", DEADLINE, async || {
            let tally = self.tally.lock();
            ensure!(tally.acknowledged >= goal, "{tally}");
            Ok(())
        })
        .await
    }

    pub fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.tally.lock().longest_pause)
    }

    /// Stops the load once it makes progress, and fails if any snapshot was wrong.
    pub async fn finish(mut self) -> Result<Tally> {
        self.progress().await?;
        self.tasks.shutdown().await;
        eventually("the last audit", DEADLINE, async || audit(self.sql, &self.tally).await).await?;
        let tally = self.tally.lock().clone();
        ensure!(tally.violation.is_none(), "{}", tally.violation.unwrap_or_default());
        Ok(tally)
    }
}

async fn transfer(sql: Sql, tally: Arc<Mutex<Tally>>) {
    let mut last = Instant::now();
    loop {
        let from = rand::random_range(0..ACCOUNTS);
        let to = (from + rand::random_range(1..ACCOUNTS)) % ACCOUNTS;
        let (from, to) = (from * 1000, to * 1000);
        let update = format!(
            "UPDATE accounts SET a = a + IF(id = {from}, -7, 7), b = b + 1 WHERE id IN ({from}, {to})"
        );
        tally.lock().sent += 1;
        if let Ok(Ok(())) = timeout(TIMEOUT, sql.run(&update)).await {
            let mut tally = tally.lock();
            tally.acknowledged += 1;
            tally.longest_pause = tally.longest_pause.max(last.elapsed());
            last = Instant::now();
        } else {
            tally.lock().failed += 1;
        }
        sleep(TRANSFER_PAUSE).await;
    }
}

async fn audit(sql: Sql, tally: &Mutex<Tally>) -> Result<()> {
    let before = tally.lock().acknowledged;
    let (balance, transfers) = totals(sql).await?;
    let mut tally = tally.lock();
    let possible = tally.earlier + tally.committed_anyway + before..=tally.earlier + tally.sent;
    if balance != 0 || !possible.contains(&transfers) {
        let text = format!(
            "a snapshot has a balance of {balance} and {transfers} transfers, not 0 and {possible:?}"
        );
        tally.violation.get_or_insert(text);
    }
    let surplus = transfers.saturating_sub(tally.earlier + tally.sent - tally.failed);
    tally.committed_anyway = tally.committed_anyway.max(surplus);
    tally.audits += 1;
    Ok(())
}

/// Returns the total balance and the number of transfers.
async fn totals(sql: Sql) -> Result<(i64, u64)> {
    sql.one("SELECT CAST(SUM(a) AS SIGNED), SUM(b) DIV 2 FROM accounts").await
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { acknowledged, failed, audits, longest_pause, .. } = self;
        write!(
            f,
            "{acknowledged} transfers, {failed} failed, {audits} audits, longest SQL pause {longest_pause:.1?}"
        )
    }
}
