//! Unplanned failures of stores in runs with holds. One store fails at a time, so that only a stop can cost a
//! Region its majority.

use std::time::Duration;

use clap::ValueEnum;
use sim_os::{Crash, Host};

use crate::chance::{millis, one_of};
use crate::invariants::stops::Stops;
use crate::node::{Kind, Node};
use crate::world::{Phase, World};
use crate::{faults, report};

/// The time for connections to be replaced and for replicas to catch up, which still counts as part of the
/// failure.
const RECOVERY: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StoreFailure {
    Killed,
    PoweredOff,
    CutOff,
    /// Its own packets still arrive.
    CutOffInbound,
    /// It still reaches PD.
    CutFromStores,
    Frozen,
    OutOfSpace,
}

/// Lets stores fail until the calm begins, and returns when the last one is back.
pub async fn strike(world: &World, stops: &Stops) {
    loop {
        world.endure(millis(500, 15_000)).await;
        let next = one_of(&world.plan.store_failures).zip(one_of(world.nodes(Kind::Store)));
        let Some((failure, store)) = next.filter(|_| world.phase() == Phase::Faults) else { return };
        let (name, length) =
            (format!("store {}", faults::name(failure)), failure.hidden_for() + millis(4_000, 25_000));
        report::fault(&name, format_args!("{} for {length:?}", store.name));
        stops.set_failure(Some(sim_os::now() + failure.hidden_for()));
        failure.strike(world, store, length).await;
        report::note("HEALED", format_args!("{name}: {}", store.name));
        world.endure(RECOVERY).await;
        stops.set_failure(None);
    }
}

impl StoreFailure {
    /// How long PD may be unable to know of it.
    fn hidden_for(self) -> Duration {
        Duration::from_secs(match self {
            // PD connects to each store before it grants a hold.
            Self::Killed | Self::PoweredOff | Self::CutOff | Self::CutOffInbound => 0,
            // Leaders call a peer down after 5 s, and report that with their next heartbeat.
            Self::CutFromStores => 9,
            // The kernel still accepts connections, so only 20 s without a heartbeat show it.
            Self::Frozen => 21,
            // The next heartbeat reports it.
            Self::OutOfSpace => 3,
        })
    }

    async fn strike(self, world: &World, store: &'static Node, length: Duration) {
        let host = store.host;
        match self {
            Self::Killed | Self::PoweredOff => {
                let _down =
                    store.keep_down(Some(if self == Self::Killed { Crash::Kill } else { Crash::PowerCut }));
                world.endure(length).await;
            }
            Self::CutOff | Self::CutOffInbound | Self::CutFromStores => {
                let members = world.nodes(Kind::Member).into_iter().filter(|_| self != Self::CutFromStores);
                let others = members
                    .chain(world.nodes(Kind::Store))
                    .map(|node| node.host)
                    .filter(|other| *other != host);
                let both = others.flat_map(|other| [(other, host), (host, other)]);
                let links: Vec<(Host, Host)> =
                    both.filter(|(_, to)| self != Self::CutOffInbound || *to == host).collect();
                links.iter().for_each(|(from, to)| from.change_link(*to, |link| link.blocks += 1));
                world.endure(length).await;
                links.iter().for_each(|(from, to)| from.change_link(*to, |link| link.blocks -= 1));
            }
            Self::Frozen => {
                if host.is_running() {
                    host.pause();
                }
                world.endure(length).await;
                host.resume();
            }
            Self::OutOfSpace => {
                host.fill_disk(Some(0));
                world.endure(length).await;
                host.fill_disk(None);
            }
        }
    }
}
