//! The machines on which the operator works, and a diary of what was done to them.

use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use pd_client::old_group::{Holder, OldGroup, members_at};
use testkit::cluster::{Process, Start, binaries, http, ports};
use tests::switch::Sites;
use tokio::time::{sleep, timeout};

/// After this time, a service manager kills a process that it has asked to stop.
const STOP_MAX: Duration = Duration::from_secs(3);
/// The operator is too impatient to wait longer for a step.
const PATIENCE: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    TikvPd,
    Ours,
}

/// How the operator stops a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Graceful,
    Kill,
}

/// The state of the last command.
#[derive(Default)]
pub struct CommandOutput {
    pub text: String,
    pub is_running: bool,
}

/// The last start of a member.
#[derive(Clone, Copy)]
struct LastStart {
    program: Program,
    /// The length of the member's log before that start.
    log_offset: usize,
}

/// The URLs of another machine, on which copies and new members run.
struct SpareUrls {
    client: String,
    peer: String,
}

pub struct Group {
    sites: Sites,
    pub cluster_id: u64,
    started: Vec<LastStart>,
    /// The member whose directory was wiped. A second one could take the majority with it.
    pub wiped: Option<usize>,
    spare: SpareUrls,
    /// The last command. A hand-back keeps running while it waits for a restart.
    command: Option<Process>,
    commands: usize,
}

impl Group {
    pub async fn start(members: usize) -> Result<Group> {
        let sites = Sites::start(members, 0, Some(crate::switch::tikv_pd()?)).await?;
        sites.bootstrap().await?;
        let cluster_id = OldGroup::connect(&sites.url(0)).await?.cluster_id();

        let [client, peer] = [ports::free()?, ports::free()?].map(|port| format!("http://127.0.0.1:{port}"));
        Ok(Group {
            sites,
            cluster_id,
            started: vec![LastStart { program: Program::TikvPd, log_offset: 0 }; members],
            wiped: None,
            spare: SpareUrls { client, peer },
            command: None,
            commands: 0,
        })
    }

    pub fn len(&self) -> usize {
        self.started.len()
    }

    pub fn url(&self, index: usize) -> String {
        self.sites.url(index)
    }

    /// The client URLs of the members, and then that of the copies.
    pub fn all_urls(&self) -> Vec<String> {
        self.sites.cluster.endpoints().into_iter().chain([self.spare.client.clone()]).collect()
    }

    pub fn name(&self, index: usize) -> String {
        self.sites.cluster.members()[index].name().to_owned()
    }

    pub fn program(&self, index: usize) -> Program {
        self.started[index].program
    }

    pub fn runs(&mut self, index: usize) -> bool {
        self.sites.process(index).is_running()
    }

    /// What a member has logged since its start, if it has exited by itself.
    pub fn log_before_exit(&mut self, index: usize) -> Option<String> {
        let process = self.sites.process(index);
        process.premature_end()?;
        Some(process.log_text().ok()?.get(self.started[index].log_offset..)?.to_owned())
    }

    pub fn directory(&self) -> PathBuf {
        self.sites.cluster.directory().to_owned()
    }

    pub fn diary(&self) -> PathBuf {
        self.directory().join("diary")
    }

    pub fn note(&self, text: &str) {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis()
            % 3_600_000;
        let diary = std::fs::File::options().create(true).append(true).open(self.diary());
        // The time is in minutes and seconds, to be compared with the logs.
        let _ = diary.and_then(|mut diary| {
            writeln!(diary, "{:02}:{:02}.{:03} {text}", now / 60_000, now / 1_000 % 60, now % 1_000)
        });
    }

    /// Stops these members together.
    pub fn stop(&mut self, members: &[usize], how: Stop) -> Result<()> {
        let kills = how == Stop::Kill;
        let running: Vec<usize> = members.iter().copied().filter(|index| self.runs(*index)).collect();
        for index in &running {
            self.note(&format!("{} {}", if kills { "kill" } else { "stop" }, self.name(*index)));
            let process = self.sites.process(*index);
            // All are paused before the first is killed, so that they fail together.
            if kills { process.pause()? } else { process.request_stop()? }
        }

        let deadline = Instant::now() + if kills { Duration::ZERO } else { STOP_MAX };
        for index in running {
            let process = self.sites.process(index);
            if process.wait_end(deadline.saturating_duration_since(Instant::now())).is_err() {
                process.kill()?;
            }
        }
        Ok(())
    }

    pub async fn restart(&mut self, members: &[usize], program: Program, how: Stop) -> Result<()> {
        self.stop(members, how)?;
        let (wiped, intact): (Vec<usize>, _) = members.iter().partition(|index| self.wiped == Some(**index));
        for index in intact.into_iter().chain(wiped) {
            self.start_member(index, program).await?;
        }
        Ok(())
    }

    pub async fn start_stopped(&mut self) -> Result<()> {
        for index in 0..self.len() {
            if !self.runs(index) {
                self.start_member(index, self.program(index)).await?;
            }
        }
        Ok(())
    }

    async fn start_member(&mut self, index: usize, program: Program) -> Result<()> {
        // A tikv/pd that has forgotten its votes endangers even a group of tikv/pd, unless another member
        // rejects it.
        let is_forgetful = program == Program::TikvPd && self.wiped == Some(index);
        if is_forgetful && !self.rejects_wiped_tikv_pd().await {
            return Ok(());
        }

        self.note(&format!("start {} as {program:?}", self.name(index)));
        let log_offset = self.sites.process(index).log_text()?.len();
        self.started[index] = LastStart { program, log_offset };
        match program {
            Program::TikvPd => self.sites.start_old(index)?,
            Program::Ours => self.sites.start_ours(index)?,
        }

        if is_forgetful {
            self.sites.process(index).wait_end(4 * PATIENCE)?;
        }
        Ok(())
    }

    /// Whether one of our members tells a starting tikv/pd about its group, and goes on doing so because no
    /// command runs.
    async fn rejects_wiped_tikv_pd(&self) -> bool {
        if self.command_runs() {
            return false;
        }

        let members = self.sites.cluster.members().iter().zip(&self.started);
        for (member, _) in members.filter(|(_, start)| start.program == Program::Ours) {
            let listed = timeout(PATIENCE, http::get(&format!("{}/members", member.peer_url()))).await;
            if listed.is_ok_and(|listed| listed.is_ok()) {
                return true;
            }
        }
        false
    }

    /// Starts `pd-ctl`, and kills the one before it.
    pub fn ctl(&mut self, line: &str) -> Result<&mut Process> {
        self.commands += 1;
        self.note(&format!("command {}: pd-ctl {line}", self.commands));

        let directory = self.directory();
        let arguments = line.split(' ').map(str::to_owned).collect();
        let log = directory.join(format!("command-{}.log", self.commands));
        let command = self.command.insert(Process::new(
            "pd-ctl",
            Start { program: binaries::pd_ctl()?, arguments, log, directory },
        ));
        command.start()?;
        Ok(command)
    }

    pub fn command_runs(&self) -> bool {
        self.command.as_ref().is_some_and(Process::is_running)
    }

    pub fn output(&self) -> CommandOutput {
        let Some(command) = &self.command else { return CommandOutput::default() };
        // In this order, the text of a command that has exited is complete.
        let is_running = command.is_running();
        CommandOutput { text: command.log_text().unwrap_or_default(), is_running }
    }

    /// Takes the group one step further in the switch, or in the hand-back that follows it.
    pub async fn next_step_of_the_manual(&mut self) -> Result<()> {
        let output = self.output();
        let all: Vec<usize> = (0..self.len()).collect();
        if output.is_running && output.text.contains("Now restart all members") {
            self.restart(&all, Program::TikvPd, Stop::Graceful).await?;
            return self.wait(async |group| !group.command_runs()).await;
        }

        self.start_stopped().await?;
        if all.iter().all(|index| self.program(*index) == Program::TikvPd) {
            self.allow_switch().await?;
        }

        let next = all
            .into_iter()
            .find(|index| self.program(*index) == Program::TikvPd && self.wiped != Some(*index));
        match next {
            Some(index) => self.replace_member(index).await,
            None => self.begin_hand_back().await,
        }
    }

    /// Repeats `pd-ctl adopt --allow` until it succeeds.
    async fn allow_switch(&mut self) -> Result<()> {
        let intact = usize::from(self.wiped == Some(0));
        let allow = format!("adopt --allow {}", self.url(intact));
        self.wait(async |group| {
            let output = group.output();
            !output.is_running
                && (output.text.contains("The switch is allowed") || group.ctl(&allow).is_err())
        })
        .await?;
        self.command = None;
        Ok(())
    }

    /// Restarts a member with our server, and waits until it responds or exits.
    async fn replace_member(&mut self, index: usize) -> Result<()> {
        self.restart(&[index], Program::Ours, Stop::Graceful).await?;
        let ping = format!("{}/pd/ping", self.url(index));
        self.wait(async |group| !group.runs(index) || http::get(&ping).await.is_ok()).await
    }

    /// Starts a hand-back, and waits until it prints something or exits.
    async fn begin_hand_back(&mut self) -> Result<()> {
        self.ctl(&format!("-u {} hand-back --in-place", self.sites.cluster.endpoints().join(",")))?;
        self.wait(async |group| {
            let output = group.output();
            !output.text.is_empty() || !output.is_running
        })
        .await
    }

    async fn wait(&mut self, mut is_done: impl AsyncFnMut(&mut Group) -> bool) -> Result<()> {
        let waited = async {
            while !is_done(self).await {
                sleep(PAUSE).await;
            }
        };
        // The operator goes on either way.
        let _ = timeout(PATIENCE, waited).await;
        Ok(())
    }

    /// Runs our server for a moment on a clone of a member's volume, at other URLs.
    pub async fn run_copy(&mut self, index: usize, keeps_name: bool) -> Result<()> {
        // An empty directory would start an unrelated cluster, which etcd's clients cannot tell from theirs.
        if self.wiped == Some(index) {
            return Ok(());
        }

        let copy = self.directory().join("copy");
        let data = self.sites.cluster.members()[index].data().to_owned();
        // Files may vanish while the member runs.
        Command::new("cp").arg("-a").args([&data, &copy]).output()?;

        // A sealed directory belongs to an ordinary member, which may move to other URLs under its name.
        let is_sealed = etcd_files::seal_of(&copy).is_some_and(|note| note.starts_with("sealed-"));
        let name = if keeps_name && !is_sealed { self.name(index) } else { "rehearsal".to_owned() };

        self.note(&format!("run a copy of {} as {name}", self.name(index)));
        let process = self.start_at_spare_urls(&name, "copy", "")?;
        self.wait(async |_| !process.is_running()).await?;
        process.ensure_no_panic()?;
        drop(process);
        Ok(std::fs::remove_dir_all(copy)?)
    }

    /// Starts our server on another machine, where it keeps its data in `data_dir`.
    pub fn start_at_spare_urls(&self, name: &str, data_dir: &str, flags: &str) -> Result<Process> {
        let SpareUrls { client, peer } = &self.spare;
        let line =
            format!("--name {name} --data-dir {data_dir} --client-urls {client} --peer-urls {peer} {flags}");
        let arguments = line.split_whitespace().map(str::to_owned).collect();

        let directory = self.directory();
        let log = directory.join(format!("{data_dir}.log"));
        let mut process =
            Process::new(name, Start { program: binaries::pd_server()?, arguments, log, directory });
        process.start()?;
        Ok(process)
    }

    /// Points a new member at a tikv/pd, with `--join`, or with `--adopt` although a switch has begun. Neither may
    /// change that group.
    pub async fn run_newcomer(&mut self, index: usize, adopts: bool) -> Result<()> {
        let url = self.url(index);
        let tls = tls::Tls::default();
        if self.program(index) != Program::TikvPd || !self.runs(index) {
            return Ok(());
        }

        // A command that still runs could remove the fence.
        let is_idle = !self.command_runs();
        let holder = timeout(STOP_MAX, async { OldGroup::connect(&url).await?.holder().await }).await;
        let flag = match holder {
            Ok(Ok(Holder::NewGroup(_))) if adopts && is_idle => "--adopt",
            Ok(Ok(_)) => "--join",
            // Without a quorum, it may lead the newcomer to a replaced member, whose group it would really join.
            Ok(Err(_)) | Err(_) => return Ok(()),
        };

        self.note(&format!("run a new member with {flag} {url}"));
        let process = self.start_at_spare_urls("newcomer", "newcomer", &format!("{flag} {url}"))?;
        self.wait(async |_| !process.is_running()).await?;
        process.ensure_no_panic()?;
        drop(process);

        let members = members_at(&url, &tls).await;
        ensure!(members.len() <= self.len(), "{flag} has added a member to tikv/pd: {members:?}");
        // A rejected start usually leaves no directory.
        let _ = std::fs::remove_dir_all(self.directory().join("newcomer"));
        Ok(())
    }

    pub fn wipe(&mut self, index: usize) -> Result<()> {
        if *self.wiped.get_or_insert(index) != index {
            return Ok(());
        }
        self.stop(&[index], Stop::Kill)?;
        self.note(&format!("wipe {}", self.name(index)));
        let data = self.sites.cluster.members()[index].data().to_owned();
        std::fs::remove_dir_all(&data)?;
        Ok(std::fs::create_dir(data)?)
    }

    /// The steps of a switch that have taken place, to show how much a run has covered.
    pub fn steps(&self) -> Result<String> {
        let logs = self.sites.cluster.members().iter().map(|member| member.process().log_text());
        let logs = logs.collect::<Result<String>>()?;
        let count = |line: &str| logs.matches(line).count();
        let [copies, moves, stops] =
            ["records of tikv/pd are copied", "have moved from tikv/pd", "has stopped for good\n"].map(count);
        Ok(format!("{copies} takeovers, {moves} moves of keys, {stops} ways back"))
    }

    /// Fails if our server has panicked, and otherwise removes the files.
    pub fn passed(mut self) -> Result<()> {
        self.stop(&(0..self.len()).collect::<Vec<_>>(), Stop::Kill)?;
        for index in 0..self.len() {
            let process = self.sites.process(index);
            ensure!(process.has_stopped()?, "{} still runs", process.name());
        }
        self.sites.cluster.passed()
    }
}
