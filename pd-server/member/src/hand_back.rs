//! This group's part of a hand-back: it stops for good. One record does that, after which the state machine rejects every write
//! and no member leads. `pd-ctl hand-back` then takes a snapshot to the tikv/pd.

use std::sync::Arc;

use api::{HandBack, HandBackRequest, HandedBack, NamedMember};
use bytes::Bytes;
use pd_client::old_group::Permit;
use pd_kv::keys::Keys;
use pd_kv::state::{Compare, KeyRange, Kv, KvError, Op, Phase, StagedWrites, Txn, Writer};
use pd_kv::takeover::{in_parts, is_of_tikv_pd, with_scheduler_args};
use pd_records::keyspaces::{KeyMode, Keyspace};
use pd_records::region_labels::LabelRuleRecord;
use prost::Message;
use proto::metapb::{NodeState, Store};
use tracing::warn;

use crate::Member;
use crate::pd::Pd;

/// What this member knows about a hand-back. `None` if it has no cluster yet.
pub async fn state(pd: &Arc<Pd>) -> Result<Option<HandBack>, KvError> {
    let Some(cluster_id) = pd.kv.cluster_id() else { return Ok(None) };
    let (keys, own) = (Keys::new(cluster_id), Arc::clone(pd));
    let read = move |kv: &Kv| {
        let handed_back = match kv.phase() {
            Phase::HandedBack(record) if own.leadership.state().has_retired => {
                Some(HandedBack::clone(&record))
            }
            Phase::HandedBack(_) | Phase::Serving | Phase::OldEtcdServes => None,
        };
        Ok(Some(HandBack {
            cluster_id: cluster_id.to_string(),
            member: named(own.members.own()),
            others: own.members.list().iter().filter(|it| it.id != own.members.own().id).map(named).collect(),
            has_old_group: has_old_group(&own, &keys)?,
            obstacles: obstacles(&own, &keys)?,
            warnings: warnings(kv, &keys)?,
            handed_back,
        }))
    };
    pd.kv.off_thread(read).await
}

/// Only this member's own old data can be seen from here.
fn has_old_group(pd: &Pd, keys: &Keys) -> Result<bool, KvError> {
    let Some(permit) = pd.kv.get(&keys.switch_permit())?.and_then(|record| Permit::decode(record.value).ok())
    else {
        return Ok(false);
    };
    let is_old = |name: &String| permit.members.iter().any(|old| old.name == *name);
    let has_lost_data = is_old(&pd.config.name) && !pd.config.data_dir.parent().is_some_and(is_of_tikv_pd);
    let replaced = pd.members.list().iter().filter(|member| is_old(&member.name)).count();
    Ok(!has_lost_data && replaced > permit.members.len() / 2)
}

fn obstacles(pd: &Pd, keys: &Keys) -> Result<Vec<String>, KvError> {
    let mut obstacles = Vec::from_iter(pd.shadow.as_ref().map(|_| "this server is only a shadow".to_owned()));
    let handshakes = pd.members.directory().handshakes();
    for Member { name, .. } in pd.members.list().into_iter().filter(|member| member.id != pd.members.own().id)
    {
        if !handshakes.get(&name).is_some_and(|met| met.identity.knows_hand_back) {
            obstacles.push(format!(
                "member {name} may be too old to stop with the others; start, upgrade or delete it"
            ));
        }
    }
    let stores = pd.kv.range(&KeyRange::between(keys.stores(), keys.stores_end()), 0, None)?.kvs;
    for store in stores.into_iter().filter_map(|record| Store::decode(record.value).ok()) {
        // tikv/pd does not wait for the reports of Regions before it concludes that such a store is empty.
        if store.node_state() == NodeState::Removing && !store.physically_destroyed {
            let id = store.id;
            obstacles.push(format!(
                "store {id} is being drained; wait for that, or run `pd-ctl store cancel-delete {id}`"
            ));
        }
    }
    Ok(obstacles)
}

fn warnings(kv: &Kv, keys: &Keys) -> Result<Vec<String>, KvError> {
    let mut warnings = Vec::new();
    if kv.get(&keys.users())?.is_some() {
        warnings.push(
            "users, passwords and roles are not handed back, so they will not protect tikv/pd".to_owned(),
        );
    }
    if kv.range(&KeyRange::prefix(keys.global_gc_barriers()), 1, None)?.count > 0 {
        warnings.push(
            "tikv/pd v8.5 ignores global GC barriers; use a newer version or service safe points".to_owned(),
        );
    }
    let config = stored_config(kv, keys)?.unwrap_or(Bytes::from_static(b"{}"));
    for kind in with_scheduler_args(&config).map_err(storage)?.1 {
        warnings.push(format!("a {kind} scheduler cannot be handed back; add it again afterwards"));
    }
    Ok(warnings)
}

fn stored_config(kv: &Kv, keys: &Keys) -> Result<Option<Bytes>, KvError> {
    Ok(kv.get(&keys.config())?.map(|record| record.value))
}

fn storage(error: serde_json::Error) -> KvError {
    KvError::Storage(error.to_string())
}

/// Stops this group for good. Returns false and changes nothing that matters if keyspaces, rules or settings are being changed.
pub async fn retire(pd: &Pd, writer: &Writer, request: HandBackRequest) -> Result<bool, KvError> {
    let keys = Keys::new(pd.cluster_id());
    let mode = KeyMode::of_key_type(&pd.replicated_config.now().pd_server.key_type);
    let read = writer.off_thread({
        let keys = keys.clone();
        move |kv| {
            let last_keyspace = kv.get(&keys.keyspace_alloc_id())?.map(|record| record.value);
            Ok((last_keyspace, keyspace_rules(kv, &keys, mode)?, stored_config(kv, &keys)?))
        }
    });
    let (last_keyspace, rules, config) = read.await?;
    for part in in_parts(rules.iter().map(|(key, rule)| (key, Some(rule)))) {
        writer.run(part).await?;
    }
    let keeps_etcd = writer.phase() == Phase::OldEtcdServes;
    let record =
        HandedBack { leader: named(pd.members.own()), to: request.to, urls: request.urls, keeps_etcd };
    let mut txn = Txn::of(vec![Op::put(keys.handed_back(), to_json(&record)?)]);
    txn = txn.when(Compare::unchanged(keys.keyspace_alloc_id(), last_keyspace));
    txn = txn.when(if keeps_etcd {
        Compare::present(keys.old_etcd())
    } else {
        Compare::absent(keys.old_etcd())
    });
    if let Some(stored) = config {
        let (adapted, _) = with_scheduler_args(&stored).map_err(storage)?;
        txn = txn.when(Compare::value(keys.config(), stored)).then(Op::put(keys.config(), adapted));
    }
    for prefix in [keys.staged_placement_rules(), keys.staged_region_labels()] {
        txn = txn.when(StagedWrites::new(writer.clone(), prefix).is_not_half_applied());
    }
    let has_retired = writer.txn(txn).await?.succeeded;
    if has_retired {
        warn!("the cluster is handed back to tikv/pd, so this group has stopped for good");
    }
    Ok(has_retired)
}

/// The label rules of keyspaces that have none. This PD derives them, but tikv/pd needs their records.
fn keyspace_rules(kv: &Kv, keys: &Keys, mode: KeyMode) -> Result<Vec<(Bytes, Bytes)>, KvError> {
    let mut rules = Vec::new();
    for record in kv.range(&KeyRange::prefix(keys.keyspace_metas()), 0, None)?.kvs {
        let Ok(keyspace) = Keyspace::decode(&record.value) else { continue };
        let rule = LabelRuleRecord::of_keyspace(keyspace.id, mode);
        let key = keys.region_label(&rule.id);
        if kv.get(&key)?.is_none() {
            rules.push((key, to_json(&rule)?));
        }
    }
    Ok(rules)
}

fn to_json(record: &impl serde::Serialize) -> Result<Bytes, KvError> {
    serde_json::to_vec(record).map(Bytes::from).map_err(storage)
}

fn named(member: &Member) -> NamedMember {
    NamedMember {
        name: member.name.clone(),
        id: member.id.0.to_string(),
        client_urls: member.client_urls.clone(),
    }
}
