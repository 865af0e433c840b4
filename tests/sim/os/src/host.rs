//! A machine with an address, clocks and a disk, which runs one process at a time. Its methods are the
//! faults.

use std::net::Ipv4Addr;
use std::time::Duration;

use rand::RngExt;

use crate::clock::Clock;
use crate::disk::{DiskFaults, Storage};
use crate::kernel::{self, Event, Kernel};
use crate::network::Link;
use crate::threads;

const MAIN_STACK_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The operating system closes the sockets and keeps the files.
    Kill,
    /// Peers notice nothing, and unsynced data is at stake.
    PowerCut,
}

/// How a process has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    Returned(Result<(), String>),
    Exited,
    Aborted,
    Crashed(Crash),
}

pub struct Machine {
    pub name: String,
    pub address: Ipv4Addr,
    pub clock: Clock,
    pub storage: Storage,
    pub has_power: bool,
    /// Its lookups of names get no response.
    pub has_silent_dns: bool,
    /// While the process is paused, the turns that its threads have missed.
    pub paused: Option<Vec<Event>>,
    /// `None` while a process runs.
    end: Option<End>,
}

impl Host {
    /// Adds a host whose clocks run fast or slow by `drift_ppm` millionths.
    pub fn new(name: &str, address: Ipv4Addr, drift_ppm: i64) -> Self {
        kernel::with(|kernel| {
            let uptime = Duration::from_secs(kernel.random.random_range(10..1_000_000));
            kernel.machines.push(Machine {
                name: name.to_owned(),
                address,
                clock: Clock::new(drift_ppm, uptime),
                storage: Storage::new(&mut kernel.random),
                has_power: true,
                has_silent_dns: false,
                paused: None,
                end: Some(End::Returned(Ok(()))),
            });
            Self(kernel.machines.len() - 1)
        })
    }

    /// The host of the calling thread, if it is a simulated one.
    pub fn current() -> Option<Self> {
        threads::current().filter(|_| !kernel::is_busy()).map(|_| kernel::with(|kernel| kernel.host()))
    }

    pub fn name(self) -> String {
        self.with(|machine| machine.name.clone())
    }

    pub fn address(self) -> Ipv4Addr {
        self.with(|machine| machine.address)
    }

    /// Starts a process, which ends when `main` returns. After a power cut, the host boots first.
    pub fn start(self, main: impl FnOnce() -> Result<(), String> + Send + 'static) {
        kernel::with(|kernel| {
            let (uptime, machine) = (kernel.micros(2_000_000..=20_000_000), &mut kernel.machines[self.0]);
            assert!(machine.end.take().is_some(), "{} already runs a process", machine.name);
            if !std::mem::replace(&mut machine.has_power, true) {
                machine.clock.reboot(kernel.now, uptime);
            }
        });
        threads::spawn(self, MAIN_STACK_BYTES, move || {
            let end = End::Returned(main());
            kernel::with(|kernel| kernel.end_process(self, end));
        });
    }

    pub fn is_running(self) -> bool {
        self.with(|machine| machine.end.is_none())
    }

    /// How the last process has ended. `None` while it runs.
    pub fn end(self) -> Option<End> {
        self.with(|machine| machine.end.clone())
    }

    pub fn crash(self, crash: Crash) {
        kernel::with(|kernel| kernel.end_process(self, End::Crashed(crash)));
    }

    /// Stops the threads as `SIGSTOP` does. Clocks and the network go on.
    pub fn pause(self) {
        self.with(|machine| machine.paused = machine.paused.take().or(Some(Vec::new())));
    }

    pub fn resume(self) {
        kernel::with(|kernel| {
            for turn in kernel.machines[self.0].paused.take().unwrap_or_default() {
                let latency = kernel.micros(1..=500);
                kernel.schedule(latency, turn);
            }
        });
    }

    /// What the host's monotonic clocks show.
    pub fn uptime(self) -> Duration {
        kernel::with(|kernel| kernel.machines[self.0].clock.monotonic(kernel.now))
    }

    /// Makes the wall clock jump, so that it is wrong by this much.
    pub fn set_wall_clock_error(self, error_ms: i64) {
        self.with(|machine| machine.clock.wall_error_ms = error_ms);
    }

    pub fn set_silent_dns(self, is_silent: bool) {
        self.with(|machine| machine.has_silent_dns = is_silent);
    }

    pub fn change_disk<T>(self, change: impl FnOnce(&mut DiskFaults) -> T) -> T {
        self.with(|machine| change(&mut machine.storage.faults))
    }

    /// Fills the disk with other data until `free_bytes` are left. `None` removes that data.
    pub fn fill_disk(self, free_bytes: Option<u64>) {
        self.with(|machine| machine.storage.fill(free_bytes));
    }

    /// Installs an empty disk. No process may be running.
    pub fn replace_disk(self) {
        kernel::with(|kernel| kernel.machines[self.0].storage = Storage::new(&mut kernel.random));
    }

    /// Changes the way of packets from this host to another.
    pub fn change_link(self, to: Host, change: impl FnOnce(&mut Link)) {
        kernel::with(|kernel| change(kernel.network.links.entry((self, to)).or_default()));
    }

    /// Resets each connection of this host with the given chance.
    pub fn reset_connections(self, chance: f64) {
        kernel::with(|kernel| kernel.reset_connections(self, chance));
    }

    fn with<T>(self, work: impl FnOnce(&mut Machine) -> T) -> T {
        kernel::with(|kernel| work(&mut kernel.machines[self.0]))
    }
}

impl Kernel {
    pub fn machine(&mut self) -> &mut Machine {
        let host = self.host();
        &mut self.machines[host.0]
    }

    /// If the calling thread belongs to the process, it must wait next.
    pub fn end_process(&mut self, host: Host, end: End) {
        self.end_threads(host);
        self.close_all(host);
        let machine = &mut self.machines[host.0];
        machine.paused = None;
        if end == End::Crashed(Crash::PowerCut) {
            machine.has_power = false;
            machine.storage.cut_power(&mut self.random);
            self.network.drop_packets_from(host);
        }
        machine.end.get_or_insert(end);
    }
}

/// Ends the process of the calling thread.
pub fn end_own_process(end: End) -> ! {
    kernel::with(|kernel| kernel.end_process(kernel.host(), end));
    loop {
        threads::wait(None);
    }
}
