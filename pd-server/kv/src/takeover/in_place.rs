//! The records that matter when the members of a tikv/pd are replaced in place.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use pd_client::old_group::Permit;
use prost::Message;
use proto::mvccpb;

use super::{BUCKET, REVISION_BYTES, open_database};
use crate::keys::{self, Keys};
use crate::state::{KeyRange, KeyValue, Revision};

/// Finds the permit in the data directory of a stopped tikv/pd member.
pub fn read_permit(data_dir: &Path) -> io::Result<Option<Permit>> {
    let mut permit = None;
    open_database(data_dir)?.each(BUCKET, &mut |revision, record| {
        // The versions of all keys come in the order in which they were written.
        if let Ok(record) = mvccpb::KeyValue::decode(record)
            && record.key.starts_with(b"/pd/")
            && record.key.ends_with(Permit::PATH.as_bytes())
        {
            let is_own = |found: &Permit| Keys::new(found.cluster_id).switch_permit() == record.key;
            permit = Permit::decode(record.value.clone())
                .ok()
                .filter(is_own)
                .filter(|_| revision.len() == REVISION_BYTES);
        }
        ControlFlow::Continue(())
    })?;
    Ok(permit)
}

/// What clients have changed in the old etcd since its records were copied. A key without a value is deleted.
///
/// `own` is this group's state, whose copy ended at `copied`. `old` is the last state of the old etcd, which was fenced at
/// `fenced`. A key that has changed here too keeps its value.
pub fn late_changes(
    (own, copied): (&[KeyValue], Revision),
    (old, fenced): (&[mvccpb::KeyValue], i64),
) -> BTreeMap<Bytes, Option<Bytes>> {
    let is_of_clients =
        |key: &Bytes| keys::own_in(key, KeyRange::single(key.clone()).end.as_deref()).is_none();
    let old = old.iter().filter(|record| record.lease == 0 && is_of_clients(&record.key));
    let old: BTreeMap<_, _> = old.map(|record| (&record.key, record)).collect();
    let written = old.values().filter(|record| record.mod_revision > fenced);
    let mut changes: BTreeMap<_, _> =
        written.map(|record| (record.key.clone(), Some(record.value.clone()))).collect();
    for record in own.iter().filter(|record| is_of_clients(&record.key)) {
        if record.mod_revision > copied {
            changes.remove(&record.key);
        // The copy itself may have created a transaction safe point.
        } else if !old.contains_key(&record.key) && !record.key.ends_with(keys::TXN_SAFE_POINT) {
            changes.insert(record.key.clone(), None);
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_clients_changed_in_the_old_etcd_is_copied_again() {
        let own = |key: &'static [u8], revision| KeyValue {
            key: key.into(),
            value: "own".into(),
            create_revision: Revision(100),
            mod_revision: Revision(revision),
            version: 1,
            lease: 0,
        };
        let old = |key: &'static str, mod_revision, lease| mvccpb::KeyValue {
            key: key.into(),
            value: "old".into(),
            mod_revision,
            lease,
            ..Default::default()
        };
        let own = [
            own(b"/changed/in/both", 101),
            own(b"/changed/there", 100),
            own(b"/created/here", 101),
            own(b"/deleted/there", 100),
            own(b"/pd/7/rules/new", 100),
            own(keys::TXN_SAFE_POINT, 100),
            own(b"/unchanged", 100),
        ];
        let old = [
            old("/changed/in/both", 6, 0),
            old("/changed/there", 6, 0),
            old("/created/there", 6, 0),
            old("/deleted/here", 4, 0),
            old("/leased", 6, 9),
            old("/pd/7/timestamp", 6, 0),
            old("/unchanged", 4, 0),
        ];
        let expected =
            [("/changed/there", Some("old")), ("/created/there", Some("old")), ("/deleted/there", None)];
        let expected = expected.map(|(key, value)| (Bytes::from(key), value.map(Bytes::from)));
        assert_eq!(late_changes((&own, Revision(100)), (&old, 5)), expected.into());
    }
}
