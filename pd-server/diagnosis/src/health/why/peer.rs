//! One replica of a Region: its state as one word, and its problem as a sentence.

use api::{Reason, Subject, WhyPeer};
use input::number_text::duration;
use scheduler::{PeerFit, PeerState, RegionFit, StoreProblem, Time};

use super::{Replacement, place, silence};

const fn word(state: PeerState) -> &'static str {
    match state {
        PeerState::Healthy => "healthy",
        PeerState::Offline => "offline",
        PeerState::Pending => "pending",
        PeerState::StoreLost(StoreProblem::Disconnected) => "disconnected",
        PeerState::StoreLost(StoreProblem::Down | StoreProblem::Gone | StoreProblem::Unregistered)
        | PeerState::Down => "down",
    }
}

/// The problem of a replica and its duration. `usual` applies unless its store is being removed or is held.
pub(super) fn line(of: &PeerFit, now: Time, usual: &Replacement) -> Option<Reason> {
    // A replica that leaves anyway is replaced without a pause.
    let at_once = Replacement::untimed("it is replaced as soon as possible");
    let held = Replacement::untimed("it is kept until the hold of its store ends");
    let Replacement { text: replaced, after_s: limit } = match usual.after_s {
        Some(_) if of.health.store.is_offline => &at_once,
        Some(_) if of.health.store.is_held => &held,
        Some(_) | None => usual,
    };

    let on = format!("the replica on store {}", of.peer.store);
    let lost_s = lost_s(of, now);
    let text = match of.health.state() {
        PeerState::Healthy => return None,
        PeerState::StoreLost(StoreProblem::Gone) => format!("{on} counts as lost: its store was removed"),
        PeerState::StoreLost(StoreProblem::Unregistered) => format!(
            "{on} counts as lost: PD does not know its store; if the store is alive, restart its process, which then \
             registers it"
        ),
        PeerState::StoreLost(StoreProblem::Disconnected | StoreProblem::Down) => format!(
            "{on} counts as lost: its store has sent no heartbeat for {}; {replaced}",
            silence(&of.health.store, now)
        ),
        PeerState::Down => {
            let missed = duration(lost_s.unwrap_or(0).saturating_mul(1_000));
            format!("{on} has not responded to its leader for {missed}; {replaced}")
        }
        PeerState::Pending => format!("{on} is so far behind that it needs a snapshot"),
        PeerState::Offline => format!("{on} will be moved: its store is being removed"),
    };

    let subject = Some(Subject::Store(of.peer.store.0));
    Some(Reason {
        text,
        number: lost_s,
        limit: limit.filter(|_| lost_s.is_some()),
        subject,
        ..Reason::default()
    })
}

pub(super) fn why(of: &PeerFit, fit: &RegionFit, now: Time) -> WhyPeer {
    WhyPeer {
        id: of.peer.id.0,
        store: of.peer.store.0,
        role: format!("{:?}", of.peer.role),
        state: word(of.health.state()).to_owned(),
        down_s: lost_s(of, now),
        place: place::word(of.place).to_owned(),
        fit: place::explain(of, fit),
    }
}

/// For how many seconds a replica is lost: the silence of its store, or else the time that its leader
/// reports.
fn lost_s(of: &PeerFit, now: Time) -> Option<u64> {
    match of.health.state() {
        PeerState::StoreLost(_) => Some(now.ms_since(of.health.store.silent_since) / 1_000),
        PeerState::Down | PeerState::Pending | PeerState::Offline | PeerState::Healthy => of.health.down_s,
    }
}
