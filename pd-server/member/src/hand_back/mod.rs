//! This group's part of a hand-back: it stops for good. One record does that, after which the state machine
//! rejects every write and no member leads. In place, each member then writes the state into the files of its
//! tikv/pd. To any other tikv/pd, `pd-ctl hand-back` takes a snapshot.

mod checks;
mod conversions;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use formats::{EtcdLog, HandBack, HandBackRequest, HandedBack, NamedMember};
use futures::future::join_all;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, Kv, KvError, Op, Phase, StagedWrites, Txn, Writer, in_parts};
use proto::memberpb::OldFilesRequest;
use tonic::Code;
use tracing::warn;

use crate::Member;
use crate::migration::Switch;
use crate::migration::retirement::{named, to_json};
use crate::pd::Pd;

/// The files that a hand-back writes continue this many terms and entries after the newest log of a replaced
/// member. Members that were not replaced can be a little further, and must still get a snapshot.
const LOG_GAP: u64 = 1_000_000;

/// Why a group has not stopped.
#[derive(Debug, thiserror::Error)]
pub enum RetireError {
    #[error("{0}")]
    NotPossible(String),
    #[error("keyspaces, rules or settings are being changed; try again")]
    Contended,
    #[error(transparent)]
    State(#[from] KvError),
}

/// What this member knows about a hand-back. `None` if it has no cluster yet.
pub async fn state(pd: &Arc<Pd>) -> Result<Option<HandBack>, KvError> {
    let Some(cluster_id) = pd.kv.cluster_id() else { return Ok(None) };
    let (keys, own) = (Keys::new(cluster_id), Arc::clone(pd));
    let has_returned_files = match &pd.migration.files {
        Some(files) => files.is_returned().await,
        None => true,
    };
    let read = move |kv: &Kv| {
        let switch = Switch::read(kv)?;
        let old_members = switch.permit.as_ref().map_or(&switch.old.members, |permit| &permit.members);
        let handed_back = match kv.phase() {
            Phase::HandedBack(record) if own.leadership.state().has_retired && has_returned_files => {
                Some(HandedBack::clone(&record))
            }
            Phase::HandedBack(_) | Phase::Serving | Phase::OldEtcdServes => None,
        };
        Ok(Some(HandBack {
            cluster_id: cluster_id.to_string(),
            member: named(own.members.own()),
            others: own.members.list().iter().filter(|it| it.id != own.members.own().id).map(named).collect(),
            has_old_group: has_old_group(&own, &switch),
            keeps_etcd: switch.stage.old_etcd_has_keys(),
            is_sealed: own.migration.is_sealed(),
            old_urls: old_members.iter().filter_map(|member| member.client_urls.first().cloned()).collect(),
            obstacles: checks::obstacles(&own, &keys)?,
            warnings: checks::warnings(kv, &keys)?,
            handed_back,
        }))
    };
    pd.kv.off_thread(read).await
}

/// Only this member's own old data can be seen from here.
fn has_old_group(pd: &Pd, switch: &Switch) -> bool {
    let Some(permit) = switch.permit.as_ref().filter(|_| !switch.stage.old_etcd_has_keys()) else {
        return false;
    };
    let is_old = |name: &String| permit.members.iter().any(|old| old.name == *name);
    let has_lost_data = is_old(&pd.config.name)
        && !pd.migration.files.as_ref().is_some_and(|files| etcd_files::exists(&files.path));
    let replaced = pd.members.list().iter().filter(|member| is_old(&member.name)).count();
    !has_lost_data && replaced > permit.members.len() / 2
}

/// Stops this group for good. An error changes nothing that matters.
pub async fn retire(pd: &Pd, writer: &Writer, request: HandBackRequest) -> Result<(), RetireError> {
    let switch = pd.migration.switch().await?;
    let (keys, keeps_etcd) = (switch.keys.clone(), switch.stage.old_etcd_has_keys());
    let is_old = |to: &NamedMember| switch.old.members.iter().any(|old| old.member_id.to_string() == to.id);
    let is_replaced =
        |to: &NamedMember| pd.members.own().client_urls.iter().any(|url| to.client_urls.contains(url));
    if keeps_etcd && !request.to.iter().any(is_old) {
        let text = "the etcd of the old group still owns the keys of other programs, so only that group can get the cluster";
        return Err(RetireError::NotPossible(text.to_owned()));
    }
    if !keeps_etcd && switch.permit.is_some() && request.to.iter().any(is_replaced) {
        return Err(RetireError::NotPossible(
            "most members of that tikv/pd are replaced, so use --in-place".to_owned(),
        ));
    }
    let etcd_log = if request.to.is_empty() { next_etcd_log(pd, &switch).await? } else { None };
    let read = writer.off_thread({
        let (keys, replicated) = (keys.clone(), pd.replicated_config.clone());
        move |kv| {
            let value = |key: Bytes| kv.get(&key).map(|record| record.map(|record| record.value));
            let (last_keyspace, stored, config) =
                (value(keys.keyspace_alloc_id())?, value(keys.config())?, replicated.now());
            let of_config = stored.as_ref().map(|stored| conversions::of_config(kv, &keys, &config, stored));
            let mut last = Txn::of(of_config.transpose()?.unwrap_or_default());
            last.compares = vec![
                Compare::unchanged(keys.keyspace_alloc_id(), last_keyspace),
                Compare::unchanged(keys.config(), stored),
            ];
            Ok((conversions::of_records(kv, &keys, &config)?, last))
        }
    });
    let (conversions, mut txn) = read.await?;
    let unchanged = conversions.iter().map(|(op, before)| (op.key().clone(), before.clone()));
    let mut unchanged: BTreeMap<_, _> = unchanged.collect();
    for part in in_parts(conversions.into_iter().map(|(op, _)| op)) {
        let compares =
            part.iter().map(|op| Compare::unchanged(op.key().clone(), unchanged.remove(op.key()).flatten()));
        if !writer.long_txn(Txn { compares: compares.collect(), ..Txn::of(part) }).await?.succeeded {
            return Err(RetireError::Contended);
        }
    }
    let HandBackRequest { to, urls, .. } = request;
    let (leader, priorities) = (named(pd.members.own()), pd.migration.priorities(&switch));
    let record = HandedBack { leader, to, urls, keeps_etcd, etcd_log, abandoned: false, priorities };
    txn = txn.then(Op::put(keys.handed_back(), to_json(&record)?));
    txn = txn.when(if keeps_etcd {
        Compare::present(keys.old_etcd())
    } else {
        Compare::absent(keys.old_etcd())
    });
    for prefix in [keys.staged_placement_rules(), keys.staged_region_labels()] {
        txn = txn.when(StagedWrites::new(writer.clone(), prefix).is_not_half_applied());
    }
    if !writer.txn(txn).await?.succeeded {
        return Err(RetireError::Contended);
    }
    warn!("the switch back to tikv/pd has begun, so this group has stopped for good");
    Ok(())
}

/// Where the old etcd continues after a hand-back in place. `None` if a member is too old to write its files,
/// so that `pd-ctl` has to deliver the records after the restart.
async fn next_etcd_log(pd: &Pd, switch: &Switch) -> Result<Option<EtcdLog>, RetireError> {
    let not_in_place =
        || RetireError::NotPossible("this group has not replaced a tikv/pd in place".to_owned());
    let permit = switch.permit.as_ref().ok_or_else(not_in_place)?;
    let request = OldFilesRequest { cluster_id: switch.cluster_id, ..OldFilesRequest::default() };
    let replaced =
        pd.members.list().into_iter().filter(|it| permit.members.iter().any(|old| old.name == it.name));
    let ask =
        async |it: Member| (pd.migration.ask_for_files(&it.name, &it.peer_urls, request).await, it.name);
    let mut next = EtcdLog::default();
    for (files, name) in join_all(replaced.map(ask)).await {
        let files = match files {
            Ok(files) => files,
            Err(status) if status.code() == Code::Unimplemented => return Ok(None),
            Err(status) => {
                return Err(RetireError::NotPossible(format!(
                    "the old data of member {name} cannot be read: {}",
                    status.message()
                )));
            }
        };
        next.cluster_id = files.etcd_cluster_id.to_string();
        next.term = next.term.max(files.term.saturating_add(LOG_GAP));
        next.index = next.index.max(files.index.saturating_add(LOG_GAP));
    }
    if next.cluster_id.is_empty() { Err(not_in_place()) } else { Ok(Some(next)) }
}
