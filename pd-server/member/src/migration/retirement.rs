//! What a group that stops for good leaves to tikv/pd.

use bytes::Bytes;
use etcd_files::Contents;
use formats::{HandedBack, NamedMember};
use pd_client::old_group::{RETURNED, is_for_tikv_pd};
use pd_kv::keys;
use pd_kv::state::{KeyRange, KeyValue, Kv, KvError, Writer};
use proto::pdpb;
use serde::Serialize;
use tracing::warn;

use super::Switch;
use crate::{Member, Members};

/// The members and the contents of the old etcd after a hand-back in place. They are the same on every
/// member, because the state no longer changes. Reads the disk.
pub(super) fn etcd_state(kv: &Kv, members: &Members) -> Result<(Vec<pdpb::Member>, Contents), KvError> {
    let Switch { keys, cluster_id, permit, .. } = Switch::read(kv)?;
    let (revision, mut contents) = (kv.revision(), Contents::default());
    let returned = KeyValue {
        key: [&keys.root(), RETURNED.as_bytes()].concat().into(),
        value: keys::encode_decimal(revision.0),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    };
    contents.revision = revision.0.cast_signed();
    contents.records.insert(returned.key.clone(), returned.into());
    for record in kv.range(&KeyRange::prefix(""), 0, None)?.kvs {
        if let Some(lease) = keys.lease_id(&record.key) {
            contents.leases.insert(lease, keys::decode_decimal(&record.value).unwrap_or(0).cast_signed());
        } else if is_for_tikv_pd(cluster_id, &record.key) {
            contents.records.insert(record.key.clone(), record.into());
        }
    }
    let mut old_members = permit.unwrap_or_default().members;
    for member in members.list() {
        // URLs may have changed since the switch.
        if let Some(old) = old_members.iter_mut().find(|old| old.name == member.name) {
            (old.peer_urls, old.client_urls) = (member.peer_urls, member.client_urls);
        }
    }
    Ok((old_members, contents))
}

/// Stops this group for good, because its fence is gone and tikv/pd may lead again.
pub(super) async fn abandon(writer: &Writer, members: &Members, switch: &Switch) -> Result<(), KvError> {
    let successor = |old: &pdpb::Member| NamedMember {
        name: old.name.clone(),
        id: old.member_id.to_string(),
        client_urls: old.client_urls.clone(),
    };
    let to = switch.old.members.iter().map(successor).collect();
    let record = HandedBack {
        leader: named(members.own()),
        to,
        keeps_etcd: true,
        abandoned: true,
        ..HandedBack::default()
    };
    writer.put(switch.keys.handed_back(), to_json(&record)?).await?;
    warn!("the fence in tikv/pd is gone, so this group has stopped for good");
    Ok(())
}

pub(crate) fn named(member: &Member) -> NamedMember {
    NamedMember {
        name: member.name.clone(),
        id: member.id.0.to_string(),
        client_urls: member.client_urls.clone(),
    }
}

pub(crate) fn to_json(record: &impl Serialize) -> Result<Bytes, KvError> {
    serde_json::to_vec(record).map(Bytes::from).map_err(|error| KvError::Storage(error.to_string()))
}
