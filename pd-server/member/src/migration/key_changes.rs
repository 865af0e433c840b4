//! The writes that bring this group's copy of the keys of other programs up to the last state of the old
//! etcd.

use std::collections::BTreeMap;

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{KeyValue, Op, Revision};
use proto::memberpb::OldFilesResponse;
use proto::mvccpb;

/// `own` is this group's whole state. `fence` is the revision of the fence in the old etcd, and `old` the
/// last state there.
///
/// A key that has not changed there since the fence keeps what this group has. Its copy is then at least as
/// new, and the first releases let clients write to it.
pub(super) fn changes(keys: &Keys, own: &[KeyValue], fence: i64, old: &OldFilesResponse) -> Vec<Op> {
    let own: BTreeMap<&[u8], &KeyValue> = own.iter().map(|record| (record.key.as_ref(), record)).collect();
    let is_alive = |record: &&mvccpb::KeyValue| record.lease == 0 || old.leases.contains_key(&record.lease);
    let there: BTreeMap<&[u8], _> =
        old.keys.iter().filter(is_alive).map(|record| (record.key.as_ref(), record)).collect();
    // The copy may have raised a transaction safe point, which must not fall.
    let safe_point = |key: &[u8], value: &Bytes| {
        keys::decode_decimal(value).ok().filter(|_| key.ends_with(keys::TXN_SAFE_POINT))
    };
    let is_current = |record: &&&mvccpb::KeyValue| {
        let here = own.get(record.key.as_ref()).map(|here| &here.value);
        let has_changed = record.lease != 0 || record.mod_revision > fence || here == Some(&record.value);
        has_changed
            && here.and_then(|here| safe_point(&record.key, here)) <= safe_point(&record.key, &record.value)
    };
    let mut changes: Vec<Op> = there.values().filter(is_current).map(|record| import(record)).collect();

    // The cluster ID was the last record of the copy. Imported keys have been created at a revision of the
    // old etcd.
    let copied = own.get(keys::CLUSTER_ID).map_or(Revision(0), |record| record.mod_revision);
    let is_written_here = |record: &KeyValue| {
        record.mod_revision > copied && record.create_revision.0 > old.revision.unsigned_abs()
    };
    let is_deleted = |record: &&&KeyValue| match keys.lease_id(&record.key) {
        Some(lease) => !old.leases.contains_key(&lease),
        None if keys::is_own_key(&record.key) || safe_point(&record.key, &record.value).is_some() => false,
        None => old.revision >= fence && !there.contains_key(record.key.as_ref()) && !is_written_here(record),
    };
    changes.extend(own.values().filter(is_deleted).map(|record| Op::delete(record.key.clone())));
    changes.extend(old.leases.iter().map(|(id, ttl_s)| lease(keys, *id, *ttl_s)));
    changes
}

pub(super) fn import(record: &mvccpb::KeyValue) -> Op {
    Op::Import(KeyValue::from(record.clone()))
}

pub(super) fn lease(keys: &Keys, id: i64, ttl_s: i64) -> Op {
    Op::put(keys.lease(id), ttl_s.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FENCE: i64 = 5;
    const COPIED: u64 = 100;

    fn own(key: impl Into<Bytes>, value: &'static str, created: u64, written: u64) -> KeyValue {
        let (create_revision, mod_revision) = (Revision(created), Revision(written));
        KeyValue { key: key.into(), value: value.into(), create_revision, mod_revision, version: 1, lease: 0 }
    }

    fn old(key: impl Into<Bytes>, value: &'static str, mod_revision: i64, lease: i64) -> mvccpb::KeyValue {
        mvccpb::KeyValue {
            key: key.into(),
            value: value.into(),
            mod_revision,
            lease,
            create_revision: 2,
            version: 3,
        }
    }

    fn described(own: &[KeyValue], old: &OldFilesResponse) -> Vec<String> {
        let describe = |op: Op| {
            let kind = match &op {
                Op::Import(record) => format!("import as of {}", record.create_revision.0),
                Op::Put { .. } => "put".to_owned(),
                Op::Delete { .. } | Op::Range { .. } => "delete".to_owned(),
            };
            format!("{kind} {}", op.key().escape_ascii())
        };
        changes(&Keys::new(7), own, FENCE, old).into_iter().map(describe).collect()
    }

    #[test]
    fn the_old_etcd_decides_about_each_key_that_it_has_changed() {
        let own = [
            own("/changed/in/both", "own", COPIED, 101),
            own("/changed/here", "own", COPIED, 101),
            own("/created/here", "own", 101, 101),
            own("/deleted/there", "old", COPIED, COPIED),
            own("/imported/before/a/crash", "old", 2, 102),
            own(Keys::new(7).lease(8), "60", 102, 102),
            own("/pd/7/rules/new", "own", COPIED, COPIED),
            own(keys::CLUSTER_ID, "7", COPIED, COPIED),
            own(keys::TXN_SAFE_POINT, "900", COPIED, COPIED),
            own("/unchanged", "old", COPIED, COPIED),
        ];
        let keys = vec![
            old("/changed/in/both", "old", 6, 0),
            old("/changed/here", "old", 4, 0),
            old("/created/there", "old", 6, 0),
            old("/deleted/here", "old", 4, 0),
            old("/expired", "old", 4, 8),
            old("/leased", "old", 4, 9),
            old(keys::TXN_SAFE_POINT, "800", 6, 0),
            old("/unchanged", "old", 4, 0),
        ];
        let old = OldFilesResponse { revision: 6, keys, leases: [(9, 60)].into(), ..Default::default() };
        let expected = [
            "import as of 2 /changed/in/both",
            "import as of 2 /created/there",
            "import as of 2 /leased",
            "import as of 2 /unchanged",
            "delete /deleted/there",
            "delete /imported/before/a/crash",
            "delete /pd/7/lease/0000000000000008",
            "put /pd/7/lease/0000000000000009",
        ];
        assert_eq!(described(&own, &old), expected);
    }

    #[test]
    fn files_from_before_the_fence_add_only_their_leases() {
        let own = [own("/changed", "new", COPIED, COPIED), own("/created", "new", COPIED, COPIED)];
        let keys =
            vec![old("/changed", "old", 3, 0), old("/deleted", "old", 3, 0), old("/leased", "old", 3, 9)];
        let old = OldFilesResponse { revision: 3, keys, leases: [(9, 60)].into(), ..Default::default() };
        assert_eq!(described(&own, &old), ["import as of 2 /leased", "put /pd/7/lease/0000000000000009"]);
    }
}
