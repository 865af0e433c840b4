//! Clients that continuously request timestamps and IDs. At the end, this module checks that timestamps
//! increased across all clients, and that nothing was given out twice.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pd_client::{Client, Options, Timestamp};
use testkit::cluster::{Cluster, TIMEOUT};
use tokio::task::JoinSet;

/// Timestamps or IDs per request of every second client. TiKV requests them in blocks, too.
const BLOCK: u32 = 7;
const PACE: Duration = Duration::from_millis(20);

/// The running clients.
pub struct TimestampClients {
    shared: Arc<ClientState>,
    clients: JoinSet<Result<ReceivedNumbers>>,
}

/// Timestamps and IDs that a client received.
#[derive(Default)]
struct ReceivedNumbers {
    timestamps: Vec<u64>,
    ids: Vec<u64>,
}

#[derive(Default)]
struct ClientState {
    stop: AtomicBool,
    responded: AtomicU64,
    /// The highest timestamp that any client has received.
    highest: AtomicU64,
    /// The longest wait for a timestamp and an ID, in ms.
    longest_ms: AtomicU64,
    pause_ms: AtomicU64,
}

impl TimestampClients {
    /// Starts `count` clients.
    pub async fn start(cluster: &Cluster, count: usize) -> Result<TimestampClients> {
        Self::start_at(&cluster.endpoints(), count).await
    }

    /// Starts `count` clients that know these endpoints.
    pub async fn start_at(endpoints: &[String], count: usize) -> Result<TimestampClients> {
        Self::start_each(endpoints, (0..count).map(|number| number % 2 == 0)).await
    }

    /// Starts two clients that request single IDs, because tikv/pd v8.5 has no blocks.
    pub async fn start_for_tikv_pd(endpoints: &[String]) -> Result<TimestampClients> {
        Self::start_each(endpoints, [false; 2].into_iter()).await
    }

    async fn start_each(
        endpoints: &[String],
        in_blocks: impl Iterator<Item = bool>,
    ) -> Result<TimestampClients> {
        let shared = Arc::new(ClientState::default());
        let mut clients = JoinSet::new();
        for in_blocks in in_blocks {
            let options = Options { call_timeout: TIMEOUT, ..Options::default() };
            let client = Client::connect_with(endpoints, options).await?;
            clients.spawn(take(client, in_blocks, shared.clone()));
        }
        Ok(TimestampClients { shared, clients })
    }

    /// Waits until the clients have received `count` further responses in total. Fails if a client has given
    /// up.
    pub async fn further(&mut self, count: u64) -> Result<()> {
        let goal = self.shared.responded.load(Ordering::Relaxed) + count;
        let deadline = Instant::now() + TIMEOUT;
        while self.shared.responded.load(Ordering::Relaxed) < goal {
            if let Some(gave_up) = self.clients.try_join_next() {
                gave_up??;
            }
            let responded = self.shared.responded.load(Ordering::Relaxed);
            ensure!(Instant::now() < deadline, "{responded} responses, waiting for {goal}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Makes each client pause after each response, which leaves the machine to other programs.
    pub fn slow_down(&self, pause: Duration) {
        self.shared.pause_ms.store(pause.as_millis() as u64, Ordering::Relaxed);
    }

    /// Limits each client to 50 requests per second. That is enough for it to meet every pause of the group,
    /// whereas clients without a limit use a whole core.
    pub fn paced(self) -> Self {
        self.slow_down(PACE);
        self
    }

    /// The longest wait of a client since the last call.
    pub fn take_longest_wait(&self) -> Duration {
        Duration::from_millis(self.shared.longest_ms.swap(0, Ordering::Relaxed))
    }

    /// Stops the clients and checks everything that they received.
    pub async fn judge(mut self) -> Result<()> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut all = ReceivedNumbers::default();
        while let Some(taken) = self.clients.join_next().await {
            let taken = taken??;
            all.timestamps.extend(taken.timestamps);
            all.ids.extend(taken.ids);
        }
        println!("{} timestamps, {} ids", all.timestamps.len(), all.ids.len());
        unique("timestamp", &all.timestamps)?;
        unique("id", &all.ids)
    }
}

/// Requests timestamps and IDs until it is stopped. Each timestamp must be higher than all that any client
/// had received before the request.
async fn take(client: Client, in_blocks: bool, shared: Arc<ClientState>) -> Result<ReceivedNumbers> {
    let mut taken = ReceivedNumbers::default();
    while !shared.stop.load(Ordering::Relaxed) {
        let floor = shared.highest.load(Ordering::SeqCst);
        let asked = Instant::now();
        let range = client.get_timestamps(if in_blocks { BLOCK } else { 1 }).await?;
        let versions: Vec<u64> = range.iter().map(Timestamp::version).collect();
        let (first, last) = (versions[0], versions[versions.len() - 1]);
        ensure!(first > floor, "timestamp {first} was given after {floor} had been served");
        shared.highest.fetch_max(last, Ordering::SeqCst);
        taken.timestamps.extend(versions);
        if in_blocks {
            taken.ids.extend(client.alloc_ids(BLOCK).await?);
        } else {
            match client.alloc_id().await {
                // tikv/pd fails like this if it loses its leadership while it reserves IDs.
                Err(error) if error.to_string().contains("[PD:etcd:") => {}
                id => taken.ids.push(id?),
            }
        }
        shared.longest_ms.fetch_max(asked.elapsed().as_millis() as u64, Ordering::Relaxed);
        shared.responded.fetch_add(1, Ordering::Relaxed);
        if let pause_ms @ 1.. = shared.pause_ms.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    Ok(taken)
}

fn unique(what: &str, values: &[u64]) -> Result<()> {
    let mut seen = HashSet::with_capacity(values.len());
    let twice = values.iter().find(|value| !seen.insert(**value));
    ensure!(twice.is_none(), "{what} {twice:?} was given twice");
    Ok(())
}
