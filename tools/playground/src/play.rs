//! The main part of a run: redraws the table, handles keys, and causes scheduled faults.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use proto::metapb::StoreState;
use testkit::cluster::{Cluster, Member, Process, Store, http};

use super::REPLICAS;
use super::arguments::Arguments;
use super::cluster_view::{View, changes};
use super::finish::{self, Ending};
use super::schedule::{Fault, Schedule};
use super::screen::{Screen, UserAction, UserInput, stopped};
use super::start::Up;
use super::summary::Summary;
use super::table::{Numbers, status_line, table};
use super::zones;

const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of status lines if there is no terminal.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Time after which a member that a person killed is started again.
const BACK_AFTER: Duration = Duration::from_secs(8);
/// Pause before the leader is killed if there is none yet.
const KILL_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Times of the faults that were caused.
#[derive(Debug, Default)]
pub struct Faults {
    pub leader_kills: Vec<Instant>,
    pub store_kills: Vec<Instant>,
}

struct Play<'a> {
    screen: &'a Screen,
    cluster: &'a mut Cluster,
    up: Up,
    schedule: Schedule,
    faults: Faults,
    /// Time and name of a killed leader, until timestamps are available again.
    gone: Option<(Instant, String)>,
    /// Indexes of the stores that were killed with their zone.
    lost_zone: Vec<usize>,
    counted: Counted,
    numbers: Numbers,
    /// The last view whose changes were printed.
    seen: View,
    /// Processes whose end was already printed: the name, and which start it was.
    ended: BTreeSet<(String, u32)>,
}

/// Counters at the last table, to calculate rates.
#[derive(Debug, Clone, Copy)]
struct Counted {
    at: Instant,
    timestamps: u64,
    ids: u64,
    operations: u64,
}

/// Runs until the time is over or the person stops it. Then ends the run and returns its summary.
pub async fn play(
    screen: &Screen,
    arguments: &Arguments,
    mut input: UserInput,
    cluster: &mut Cluster,
    up: Up,
) -> Result<Summary> {
    let start = Instant::now();
    let length = arguments.seconds.map(Duration::from_secs);
    let schedule = match length {
        Some(length) if arguments.chaos => Schedule::chaos(start, length),
        Some(_) | None => Schedule::default(),
    };
    let counted = Counted { at: start, timestamps: 0, ids: 0, operations: 0 };
    let (faults, numbers, seen) = (Faults::default(), Numbers::default(), up.poller.view());
    let mut play = Play {
        screen,
        cluster,
        up,
        schedule,
        faults,
        gone: None,
        lost_zone: Vec::new(),
        counted,
        numbers,
        seen,
        ended: BTreeSet::new(),
    };
    let stop = stopped(input.stops(), 1);
    tokio::pin!(stop);
    let mut tick = tokio::time::interval(REDRAW_INTERVAL);
    let mut status = tokio::time::interval_at((start + STATUS_INTERVAL).into(), STATUS_INTERVAL);
    let by_hand = loop {
        if length.is_some_and(|length| start.elapsed() >= length) {
            break false;
        }
        tokio::select! {
            () = &mut stop => break true,
            action = input.next() => play.carry_out(action).await,
            _ = tick.tick() => {
                play.schedule_due().await;
                play.report_new_leader();
                play.count();
                play.report_stores();
                play.report_ended_processes();
                screen.redraw(table(&play.up.poller.view(), &play.numbers));
            }
            _ = status.tick(), if !screen.is_terminal() => {
                screen.print(&status_line(&play.up.poller.view(), &play.numbers));
            }
        }
    };
    screen.redraw(Vec::new());
    let undone: Vec<Fault> = if by_hand { Vec::new() } else { play.schedule.left().collect() };
    let Play { cluster, up, faults, .. } = play;
    let ending = Ending { by_hand, sabotage: arguments.sabotage, chaos: arguments.chaos, faults, undone };
    finish::judge(screen, cluster, up, ending).await
}

impl Play<'_> {
    fn event(&self, text: &str) {
        self.screen.print(&format!("{} {text}", clock()));
    }

    async fn carry_out(&mut self, action: UserAction) {
        let outcome = match action {
            UserAction::KillLeader => self.kill_leader_by_hand().await,
            UserAction::ToggleZone => self.toggle_zone(),
            UserAction::DrainStore => self.drain_store().await,
            UserAction::AddStore => self.add_store(),
        };
        if let Err(error) = outcome {
            self.event(&format!("{error:#}"));
        }
    }

    async fn schedule_due(&mut self) {
        while let Some(fault) = self.schedule.take_due(Instant::now()) {
            let outcome = match fault {
                Fault::KillLeader => self.kill_leader().await,
                Fault::StartMembers => self.start_members(),
                Fault::KillStore => self.kill_store(),
                Fault::StartStores => self.start_stores(),
            };
            if let Err(error) = outcome {
                self.event(&format!("{error:#}"));
                // There is no leader during an election.
                if fault == Fault::KillLeader {
                    self.schedule.add(Instant::now() + KILL_AGAIN_AFTER, fault);
                }
            }
        }
    }

    async fn kill_leader_by_hand(&mut self) -> Result<()> {
        if self.cluster.members().len() < 3 {
            bail!("PD has only one member, so it is not killed");
        }
        if let Some(down) = self.cluster.members().iter().find(|member| !member.process().is_running()) {
            bail!("{} is still down, so killing another member would leave no majority", down.name());
        }
        self.kill_leader().await?;
        self.schedule.add(Instant::now() + BACK_AFTER, Fault::StartMembers);
        Ok(())
    }

    async fn kill_leader(&mut self) -> Result<()> {
        let leader = self.cluster.pd_leader().await.context("PD has no leader to kill")?;
        let name = self.cluster.members()[leader].name().to_string();
        let now = Instant::now();
        self.cluster.member(leader).kill()?;
        self.event(&format!("{name} killed"));
        self.faults.leader_kills.push(now);
        // A response that was already on its way must not count as the recovery.
        self.gone = Some((Instant::now(), name));
        Ok(())
    }

    /// Prints the new leader once timestamps are available again after a kill.
    fn report_new_leader(&mut self) {
        let Some((killed, name)) = &self.gone else { return };
        let results = self.up.probes.results();
        if results.last_served().is_none_or(|at| at <= *killed) {
            return;
        }
        let window = super::load::Window { from: *killed, to: Instant::now() };
        let gap = results.gaps.longest(window);
        let leader = self.up.client.leader().map(|leader| leader.name).filter(|leader| leader != name);
        let leads = leader.map_or_else(|| "another leads".to_string(), |leader| format!("{leader} leads"));
        self.event(&format!("{leads}, no timestamps for {} ms", gap.as_millis()));
        self.gone = None;
    }

    fn report_stores(&mut self) {
        let now = self.up.poller.view();
        // An old view has no changes.
        if now.stale.is_none() {
            changes(&self.seen, &now).iter().for_each(|line| self.event(line));
            self.seen = now;
        }
    }

    /// Prints which processes have ended although nobody stopped them.
    fn report_ended_processes(&mut self) {
        let members = self.cluster.members().iter().map(Member::process);
        let processes: Vec<&Process> =
            members.chain(self.cluster.stores().iter().map(Store::process)).collect();
        for process in processes {
            if let Some(text) = process.premature_end()
                && self.ended.insert((process.name().to_string(), process.starts()))
            {
                self.event(&text);
            }
        }
    }

    fn start_members(&mut self) -> Result<()> {
        for member in 0..self.cluster.members().len() {
            if !self.cluster.members()[member].process().is_running() {
                self.cluster.member(member).start()?;
                let name = self.cluster.members()[member].name();
                self.event(&format!("{name} started again"));
            }
        }
        Ok(())
    }

    /// Kills the store with the most leaders, because this fault affects the most Regions.
    fn kill_store(&mut self) -> Result<()> {
        let view = self.up.poller.view();
        let running = |address: &str| {
            self.cluster.stores().iter().position(|s| s.address() == address && s.process().is_running())
        };
        let candidates =
            view.stores.iter().filter_map(|(id, seen)| Some((seen.leaders, *id, running(&seen.address)?)));
        let (leaders, id, index) = candidates.max().context("there is no running store to kill")?;
        let now = Instant::now();
        self.cluster.store(index).kill()?;
        self.event(&format!("store {id} killed, which led {leaders} regions"));
        self.faults.store_kills.push(now);
        Ok(())
    }

    fn start_stores(&mut self) -> Result<()> {
        for store in 0..self.cluster.stores().len() {
            if !self.cluster.stores()[store].process().is_running() {
                self.cluster.store(store).start()?;
                let name = self.cluster.stores()[store].name();
                self.event(&format!("{name} started again"));
            }
        }
        Ok(())
    }

    /// Kills all stores of the first zone, or restarts them if they were killed.
    fn toggle_zone(&mut self) -> Result<()> {
        let zone = zones::of_store(0);
        if self.lost_zone.is_empty() {
            for (index, store) in self.cluster.stores_mut().iter_mut().enumerate() {
                if zones::of_store(index) == zone && store.process().is_running() {
                    store.kill()?;
                    self.lost_zone.push(index);
                }
            }
            self.event(&format!("zone {zone} killed"));
        } else {
            while let Some(index) = self.lost_zone.pop() {
                self.cluster.store(index).start()?;
            }
            self.event(&format!("zone {zone} started again"));
        }
        Ok(())
    }

    async fn drain_store(&mut self) -> Result<()> {
        let view = self.up.poller.view();
        let up: Vec<u64> = view
            .stores
            .iter()
            .filter(|(_, s)| s.state == StoreState::Up && s.has_sent_heartbeat)
            .map(|(id, _)| *id)
            .collect();
        if up.len() <= REPLICAS {
            bail!("{} stores are Up, and {REPLICAS} replicas need as many: add a store first (a)", up.len());
        }
        // The last store of a zone would keep its replicas.
        let zone = |id: &u64| {
            let mut stores = self.cluster.stores().iter();
            stores.position(|store| store.address() == view.stores[id].address).map(zones::of_store)
        };
        let shares_zone = |id: &&u64| up.iter().any(|other| other != *id && zone(other) == zone(id));
        let id = up.iter().rfind(shares_zone).context("no zone has two stores: add a store first (a)")?;
        let leader = self.up.client.leader().context("PD has no leader")?;
        http::delete(&format!("{}/pd/api/v1/store/{id}", leader.address)).await?;
        self.event(&format!("store {id} is being drained, so its replicas move to other stores"));
        Ok(())
    }

    fn add_store(&mut self) -> Result<()> {
        let index = self.cluster.prepare_store()?;
        zones::label(self.cluster, index);
        self.cluster.store(index).start()?;
        let store = &self.cluster.stores()[index];
        self.event(&format!("{} started at {}", store.name(), store.address()));
        Ok(())
    }

    /// Updates the values for the next table.
    fn count(&mut self) {
        let (results, shared) = (self.up.probes.results(), self.up.load.shared());
        let now = Counted {
            at: Instant::now(),
            timestamps: results.timestamps.taken(),
            ids: results.ids.taken(),
            operations: shared.operations.load(Ordering::Relaxed),
        };
        let before = std::mem::replace(&mut self.counted, now);
        let seconds = (now.at - before.at).as_secs_f64().max(1e-3);
        let rate = |now: u64, before: u64| ((now - before) as f64 / seconds) as u64;
        self.numbers = Numbers {
            members: self
                .cluster
                .members()
                .iter()
                .map(|member| (member.name().to_string(), member.process().is_running()))
                .collect(),
            replicas: REPLICAS,
            timestamps_per_s: rate(now.timestamps, before.timestamps),
            timestamp_p99: results.p99(),
            ids_per_s: rate(now.ids, before.ids),
            load_per_s: rate(now.operations, before.operations),
            errors: shared.errors.load(Ordering::Relaxed),
            trouble: [shared.last_error(), results.last_error()],
            broken: shared.losses().0 + results.timestamps.fallbacks() + results.ids.duplicates(),
            page: self.up.client.leader().map(|leader| leader.address).unwrap_or_default(),
        };
    }
}

/// The current time of day in UTC.
fn clock() -> String {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() % 86_400;
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
