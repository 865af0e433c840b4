//! Checks the messages from other stores before they reach Raft.
//!
//! A message is for one peer on one store. A message for a removed peer, or for a store that had this address
//! before, must not create or wake any peer. A peer that came back without its data could vote twice, or lack
//! entries that it had acknowledged.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message as _;
use proto::eraftpb::MessageType;
use proto::metapb::Region;
use proto::raftcore::Envelope;
use raft_core::net::Inbound;
use raft_core::{Handle, Transport};
use tokio::sync::mpsc;
use tracing::{debug, warn};

use crate::address::context;
use crate::lifecycle::Creation;
use crate::region::{Peer, RegionState, Stage, conf_state, epoch_of, inspect, peer_of, same_conf_state};
use crate::{KeyRange, PeerId, RegionId, StoreCore, StoreId};

/// Data that an envelope carries besides its Raft message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EnvelopeContext {
    #[prost(uint64, tag = "1")]
    pub from_store: u64,
    #[prost(uint64, tag = "2")]
    pub to_store: u64,
    /// The Region as the sender has applied it. `None` from a peer without data.
    #[prost(message, optional, tag = "3")]
    pub region: Option<Region>,
    /// Informs the receiving peer that it was removed. The Raft message then has only `from` and `to`.
    #[prost(bool, tag = "4")]
    pub removed: bool,
    /// The sender can merge Regions. A store of an earlier version cannot: it would skip the entries of a
    /// merge, and its Regions would differ from then on.
    #[prost(bool, tag = "5")]
    pub merges: bool,
}

#[derive(Clone)]
pub struct InboundFilter {
    core: Arc<StoreCore>,
    handle: Handle,
    transport: Arc<dyn Transport>,
    creations: mpsc::Sender<Creation>,
}

#[derive(Debug, PartialEq, Eq)]
enum MessageDecision {
    /// The message is for the peer on this store.
    Step,
    Drop(&'static str),
    /// The sender was removed from the Region and should be informed.
    TellRemoved,
    /// The message is for a newer peer that has replaced the one on this store.
    Replaced,
    Create,
}

impl InboundFilter {
    /// Sends peers that should be created to `creations`.
    pub fn new(
        core: Arc<StoreCore>,
        handle: Handle,
        transport: Arc<dyn Transport>,
        creations: mpsc::Sender<Creation>,
    ) -> Self {
        Self { core, handle, transport, creations }
    }
}

impl Inbound for InboundFilter {
    fn envelope(&self, envelope: Envelope) {
        let Ok(context) = EnvelopeContext::decode(envelope.context.clone()) else { return };
        let region = RegionId(envelope.group_id);
        let peer = self.core.regions.get(region);
        if context.removed {
            // This is only a hint. PD decides whether the peer was removed.
            if peer.is_some() {
                self.core.signals.doubtful.add(region);
            }
            return;
        }
        let Some(message) = &envelope.message else { return };
        let (from, to) = (PeerId(message.from), PeerId(message.to));
        match judge(&self.core, peer.as_deref(), &context, message.msg_type(), from, to) {
            MessageDecision::Step => {
                if let Some(peer) = peer {
                    peer.learn(from, StoreId(context.from_store));
                    let region = context.region.as_ref().filter(|_| context.merges);
                    peer.note_applied(from, region.map(epoch_of));
                }
                self.handle.step(envelope);
            }
            MessageDecision::Drop(why) => {
                debug!(store = %self.core.id, %region, %from, %to, why, "message dropped");
            }
            MessageDecision::TellRemoved => {
                if let Some(peer) = peer {
                    peer.learn(from, StoreId(context.from_store));
                    self.notify_removed(&peer, from, StoreId(context.from_store));
                }
            }
            MessageDecision::Replaced => {
                if let Some(peer) = peer {
                    self.core.mark_for_removal(&peer);
                }
            }
            MessageDecision::Create => {
                let Some(declared) = context.region else { return };
                if asks_vote(message.msg_type()) {
                    self.core.early_votes.keep(region, to, envelope.clone());
                    if self.core.regions.get(region).is_some() {
                        // The split was applied in the meantime. Raft may receive this request twice, but it
                        // votes only once.
                        self.handle.step(envelope);
                        return;
                    }
                }
                // If the queue is full, the message is dropped. Leaders send again.
                let message = Box::new(without_entries(envelope));
                let _ = self.creations.try_send(Creation { region: declared, peer: to, message });
            }
        }
    }

    fn snapshot(&self, envelope: Envelope, file: PathBuf) {
        // The check reads the whole file, which may take a while.
        let inbound_filter = self.clone();
        tokio::task::spawn_blocking(move || inbound_filter.take_snapshot(envelope, file));
    }

    fn snapshot_dir(&self) -> PathBuf {
        self.handle.snapshot_dir()
    }

    fn disk_full(&self) -> bool {
        self.handle.disk_full()
    }
}

impl InboundFilter {
    fn take_snapshot(&self, envelope: Envelope, file: PathBuf) {
        match self.judge_snapshot(&envelope, &file) {
            Ok(()) => self.handle.step_snapshot(envelope, file),
            Err(why) => {
                warn!(store = %self.core.id, region = envelope.group_id, why, "snapshot refused");
                if let Err(error) = std::fs::remove_file(&file) {
                    warn!(file = %file.display(), %error, "cannot remove the file of a rejected snapshot");
                }
            }
        }
    }

    fn judge_snapshot(&self, envelope: &Envelope, file: &Path) -> Result<(), String> {
        let context = EnvelopeContext::decode(envelope.context.clone()).map_err(|error| error.to_string())?;
        let message = envelope.message.as_ref().ok_or("no message")?;
        let (from, to) = (PeerId(message.from), PeerId(message.to));
        let peer = self.core.regions.get(RegionId(envelope.group_id));
        let decision = judge(&self.core, peer.as_deref(), &context, message.msg_type(), from, to);
        let (MessageDecision::Step, Some(peer)) = (&decision, peer) else {
            return Err(format!("{decision:?}"));
        };
        let summary = inspect(file).map_err(|error| error.to_string())?;
        let metadata =
            message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.clone()).unwrap_or_default();
        if (summary.region.id, summary.index, summary.term)
            != (envelope.group_id, metadata.index, metadata.term)
            || !same_conf_state(&conf_state(&summary.region), &metadata.conf_state.unwrap_or_default())
        {
            return Err("file and message differ".into());
        }
        hold_range(&self.core, &peer, &summary.region)?;
        peer.learn(from, StoreId(context.from_store));
        Ok(())
    }

    fn notify_removed(&self, peer: &Peer, from: PeerId, store: StoreId) {
        let context = context(&self.core, peer, store, true);
        let message =
            proto::eraftpb::Message { to: from.0, from: peer.id().0, ..proto::eraftpb::Message::default() };
        self.transport.send(Envelope {
            group_id: peer.region_id().0,
            message: Some(message),
            context,
            ..Envelope::default()
        });
    }
}

/// Decides for which peer a message is, and whether its sender still belongs to the Region.
fn judge(
    core: &StoreCore,
    peer: Option<&Peer>,
    context: &EnvelopeContext,
    kind: MessageType,
    from: PeerId,
    to: PeerId,
) -> MessageDecision {
    if context.to_store != core.id.0 {
        return MessageDecision::Drop("it is for a store that had this address before");
    }
    let names =
        |region: &Region, id: PeerId| peer_of(region, id).is_some_and(|peer| peer.store_id == core.id.0);
    let Some(peer) = peer else {
        let named = context.region.as_ref().is_some_and(|region| names(region, to));
        return match (creates(kind), named) {
            (true, true) => MessageDecision::Create,
            (true, false) => MessageDecision::Drop("the sender's region does not name the peer"),
            (false, _) => MessageDecision::Drop("no such peer here"),
        };
    };
    if to == peer.id() {
        let ours = peer.region();
        let older = context
            .region
            .as_ref()
            .is_some_and(|theirs| epoch_of(theirs).conf_ver < epoch_of(&ours).conf_ver);
        return if asks_vote(kind) && older && peer.generation().is_some() && peer_of(&ours, from).is_none() {
            MessageDecision::TellRemoved
        } else {
            MessageDecision::Step
        };
    }
    if to < peer.id() {
        return MessageDecision::Drop("it is for an earlier peer");
    }
    let replaced = context.region.as_ref().is_some_and(|region| {
        epoch_of(region).conf_ver > epoch_of(&peer.region()).conf_ver
            && peer_of(region, peer.id()).is_none()
            && names(region, to)
    });
    if replaced {
        MessageDecision::Replaced
    } else {
        MessageDecision::Drop("it is for a later peer that its sender cannot prove")
    }
}

fn asks_vote(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

/// Removes the entries from an append. It then only asks whether the log before them is there.
fn without_entries(mut envelope: Envelope) -> Envelope {
    if let Some(message) = &mut envelope.message {
        message.entries.clear();
    }
    envelope
}

/// Whether a message of this kind may create its receiver. Leaders and candidates begin with these kinds.
fn creates(kind: MessageType) -> bool {
    matches!(
        kind,
        MessageType::MsgAppend
            | MessageType::MsgHeartbeat
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
    )
}

/// Makes sure that a peer holds the range of a snapshot before Raft receives the snapshot. The record of an
/// empty peer says so, too. Once Raft has accepted a snapshot, it is installed in any case, even after a
/// restart. The leader sends a refused snapshot again later.
///
/// If the Region took over a neighbour that a peer with data has missed, the neighbour's peer here keeps its
/// keys until the installation. Until then, another leader may still send the log instead, and the merge in
/// it needs them.
///
/// The range of an empty peer only grows here. An earlier snapshot from before a split may still be waiting
/// for Raft or for its installation, and it needs the larger range. The installation frees the keys outside
/// the installed Region. So a snapshot that Raft drops blocks other Regions only until the next one is
/// installed, and that one finds its range held.
fn hold_range(core: &StoreCore, peer: &Peer, snapshot: &Region) -> Result<(), String> {
    let (range, region) = (KeyRange::of(snapshot), peer.region_id());
    let stage = peer.stage();
    let known = peer.region();
    match *stage {
        Stage::Dying => return Err("the peer is being removed".into()),
        _ if KeyRange::of(&known).covers(&range) => return Ok(()),
        Stage::Normal | Stage::Applying | Stage::Merging | Stage::Empty => {}
    }
    // A range only grows by a merge, which raises the version. Otherwise, a larger range is older.
    if *stage != Stage::Empty && epoch_of(snapshot).version <= epoch_of(&known).version {
        return Err("it is older than the peer's data".into());
    }
    let held = match core.regions.extend(region, &range) {
        Ok(held) => held,
        Err(other) => {
            let merged = core.merging_into(other.0, region).map_err(|error| error.to_string())?;
            if merged.is_some() && *stage != Stage::Empty {
                return Ok(());
            }
            // A new peer never gets that part of the log. The next snapshot finds the range free.
            if let Some(merged) = &merged {
                core.mark_for_removal(merged);
            }
            return Err(other.to_string());
        }
    };
    if *stage != Stage::Empty {
        return Ok(());
    }
    let region = Region { start_key: held.start, end_key: held.end, ..known.as_ref().clone() };
    let state = RegionState::empty(region.clone(), peer.id());
    core.states.put_synced(&state).map_err(|error| error.to_string())?;
    peer.set_region(Arc::new(region));
    Ok(())
}

#[cfg(test)]
mod tests;
