//! Records an operation: the processes run under strace, and clients record what was acknowledged.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use models::disk::{Disk, Fate, NameSyncs};
use testkit::cluster::{Cluster, Setup, TIMEOUT};
use tokio::task::JoinSet;

use super::clients::observe;
use super::image;
use super::ledger::FactLedger;
use super::machine::Machine;
use super::trace::{TimedEvent, Trace};

/// A cluster whose processes are recorded.
#[derive(Debug)]
pub struct ClusterRecorder {
    /// Start its processes with [`ClusterRecorder::start_member`] and [`ClusterRecorder::start_store`].
    pub cluster: Cluster,
    pub ledger: Arc<FactLedger>,
    recorded: Vec<(Machine, Trace)>,
    observers: JoinSet<()>,
}

/// The record of one operation.
#[derive(Debug)]
pub struct Recording {
    /// The processes, with the disk events of each.
    pub machines: Vec<(Machine, Vec<TimedEvent>)>,
    pub ledger: Arc<FactLedger>,
}

impl Recording {
    /// Every file and directory that was synced, named as in [`Plan::ignored`](super::CutPlan).
    #[must_use]
    pub fn synced(&self) -> BTreeSet<String> {
        let events = self.machines.iter().flat_map(|(_, events)| events);
        events.filter_map(|event| event.synced.as_ref()).map(super::trace::Synced::name).collect()
    }
}

impl ClusterRecorder {
    /// Prepares a cluster without starting any process. Its files stay in `directory`.
    pub fn prepare(
        directory: &Path,
        members: usize,
        stores: usize,
        store_toml: &str,
    ) -> Result<ClusterRecorder> {
        let mut setup = Setup::new(members, stores);
        setup.directory = Some(directory.to_path_buf());
        setup.keep = true;
        setup.store_toml.push_str(store_toml);
        let cluster = Cluster::prepare(setup)?;
        let ledger = Arc::new(FactLedger::default());
        let urls = cluster.stores().iter().map(testkit::cluster::Store::status_url).collect();
        let mut observers = JoinSet::new();
        observers.spawn(observe(ledger.clone(), cluster.endpoints(), urls));
        Ok(ClusterRecorder { cluster, ledger, recorded: Vec::new(), observers })
    }

    /// Starts a member and records it.
    pub fn start_member(&mut self, index: usize) -> Result<()> {
        let machine = Machine::of_member(self.cluster.member(index));
        let trace = trace(&machine, self.cluster.member(index).process_mut().start_mut())?;
        self.recorded.push((machine, trace));
        self.cluster.member(index).start()
    }

    /// Starts a store and records it.
    pub fn start_store(&mut self, index: usize) -> Result<()> {
        let machine = Machine::of_store(self.cluster.store(index));
        let trace = trace(&machine, self.cluster.store(index).process_mut().start_mut())?;
        self.recorded.push((machine, trace));
        self.cluster.store(index).start()
    }

    /// Stops all processes in an orderly way, so that their records are complete.
    ///
    /// # Errors
    ///
    /// If a record cannot be interpreted, or does not result in the files that the process left.
    pub async fn finish(mut self) -> Result<Recording> {
        self.observers.shutdown().await;
        let killed = self.cluster.stop(TIMEOUT).await?;
        ensure!(killed.is_empty(), "{killed:?} did not end");
        let mut machines = Vec::new();
        for (machine, trace) in self.recorded {
            let (events, in_doubt) =
                trace.events().await.with_context(|| format!("the record of {}", machine.name))?;
            let mut disk = Disk::new(NameSyncs::Strict);
            events.iter().try_for_each(|event| disk.handle(event.event.clone()))?;
            let (mut recorded, mut left) = (disk.after_cut(&mut Fate::Kept), machine.image()?);
            for image in [&mut recorded, &mut left] {
                image.retain(|path, _| !in_doubt.contains(path));
            }
            image::compare(&recorded, &left)
                .with_context(|| format!("the record of {} (left) and its files (right)", machine.name))?;
            machines.push((machine, events));
        }
        Ok(Recording { machines, ledger: self.ledger })
    }
}

fn trace(machine: &Machine, start: &mut testkit::cluster::Start) -> Result<Trace> {
    let record = machine.start.log.with_extension("strace");
    Ok(Trace::prepare(start, &machine.data, record, machine.image()?))
}
