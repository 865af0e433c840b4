//! Labels of a store: how changes are checked, and how many labels are allowed.
//!
//! The same limits apply to stores that register and to people. All data of a store is one record, which is
//! written as a whole with each change. A record that is too large could not be written any longer, not even
//! as a tombstone.

use pd_records::config::label;
use proto::metapb::StoreLabel;
use scheduler::is_tiflash_label;

use crate::stores::refusal::StoreRefusal;

/// Most labels per store. Usually a store has about five.
pub const LABELS_MAX: usize = 64;
/// Most bytes in the keys and values of all labels of a store.
pub const LABELS_BYTES_MAX: usize = 16 << 10;
/// The labels with which a program names its own kind, for example a write node or a compute node of TiFlash.
const KIND_LABELS: [&str; 3] = ["engine", "engine_role", "exclusive"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelChange {
    /// Add these labels. A label replaces one with the same key, and an empty value deletes it.
    Merge(Vec<StoreLabel>),
    /// Replace all labels. `engine` stays unless it is among the new ones, because a TiFlash store would
    /// count as TiKV without it.
    Replace(Vec<StoreLabel>),
    Delete(String),
}

/// The labels of store `id` after a change.
pub(crate) fn changed(
    id: u64,
    labels: &[StoreLabel],
    change: &LabelChange,
) -> Result<Vec<StoreLabel>, StoreRefusal> {
    match change {
        LabelChange::Merge(given) => merged(id, labels, given),
        LabelChange::Replace(given) => {
            let engine: Vec<_> = labels.iter().filter(|label| label.key == "engine").cloned().collect();
            merged(id, &engine, given)
        }
        LabelChange::Delete(key) => {
            let left: Vec<_> =
                labels.iter().filter(|label| !label.key.eq_ignore_ascii_case(key)).cloned().collect();
            if left.len() == labels.len() {
                return Err(StoreRefusal::NoLabel { id, key: key.clone() });
            }
            Ok(left)
        }
    }
}

/// Adds labels to those of store `id`. A new value replaces the old one of the same key, without regard to
/// case. An empty value deletes the label. A store that already has too many labels cannot get more.
pub(crate) fn merged(
    id: u64,
    labels: &[StoreLabel],
    given: &[StoreLabel],
) -> Result<Vec<StoreLabel>, StoreRefusal> {
    check_given(id, given)?;
    let mut merged = labels.to_vec();
    for label in given {
        match merged.iter_mut().find(|known| known.key.eq_ignore_ascii_case(&label.key)) {
            Some(known) => known.value.clone_from(&label.value),
            None => merged.push(label.clone()),
        }
    }
    merged.retain(|label| !label.value.is_empty());
    let (count, bytes) = (merged.len(), size(&merged));
    if count > LABELS_MAX.max(labels.len()) || bytes > LABELS_BYTES_MAX.max(size(labels)) {
        return Err(StoreRefusal::TooManyLabels { id, count, bytes });
    }
    Ok(merged)
}

/// Checks the form of each label. The number is checked first, because the labels are then compared one by
/// one.
pub(crate) fn check_given(id: u64, given: &[StoreLabel]) -> Result<(), StoreRefusal> {
    if given.len() > LABELS_MAX {
        return Err(StoreRefusal::TooManyLabels { id, count: given.len(), bytes: size(given) });
    }
    let bad = |text| StoreRefusal::BadLabel { id, text };
    given.iter().try_for_each(|given| {
        label::check_key(&given.key).and_then(|()| label::check_value(&given.value)).map_err(bad)
    })
}

pub(crate) fn is_tiflash(labels: &[StoreLabel]) -> bool {
    labels.iter().any(|label| is_tiflash_label(&label.key, &label.value))
}

/// Checks that a store has each wanted label and no other.
pub(crate) fn check_strict(labels: &[StoreLabel], wanted: &[String]) -> Result<(), StoreRefusal> {
    let same = |label: &StoreLabel, key: &String| label.key.eq_ignore_ascii_case(key);
    if let Some(key) = wanted.iter().find(|key| !labels.iter().any(|label| same(label, key))) {
        return Err(StoreRefusal::LabelMissing(key.clone()));
    }
    let is_known = |label: &&StoreLabel| {
        // The kind of a store says nothing about its location, so these labels are always allowed.
        KIND_LABELS.contains(&label.key.as_str()) || wanted.iter().any(|key| same(label, key))
    };
    match labels.iter().find(|label| !is_known(label)) {
        Some(label) => Err(StoreRefusal::LabelUnknown(label.key.clone())),
        None => Ok(()),
    }
}

fn size(labels: &[StoreLabel]) -> usize {
    labels.iter().map(|label| label.key.len() + label.value.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(from: usize, to: usize, value: &str) -> Vec<StoreLabel> {
        (from..to).map(|n| StoreLabel { key: format!("k{n}"), value: value.to_owned() }).collect()
    }

    #[test]
    fn labels_are_bounded_in_number_and_bytes_however_they_come() {
        let full = merged(7, &labels(0, 40, "v"), &labels(40, 64, "v")).unwrap();
        assert_eq!(full.len(), LABELS_MAX);
        let refused = merged(7, &full, &labels(64, 65, "v")).unwrap_err();
        assert_eq!(refused, StoreRefusal::TooManyLabels { id: 7, count: 65, bytes: 185 + 65 });
        let reported = "store 7 would have 65 labels with 250 bytes in total, but at most 64 labels and 16384 bytes are \
                        allowed; delete some first";
        assert_eq!(refused.to_string(), reported);
        let large = "v".repeat(512);
        assert!(merged(7, &[], &labels(0, 31, &large)).is_ok());
        assert!(merged(7, &[], &labels(0, 32, &large)).is_err());
        assert!(changed(7, &full, &LabelChange::Replace(labels(0, 65, "v"))).is_err());
        assert_eq!(changed(7, &full, &LabelChange::Replace(labels(0, 2, "w"))).unwrap(), labels(0, 2, "w"));
    }

    #[test]
    fn strict_matching_accepts_the_labels_that_tiflash_sets_by_itself() {
        let label = |(key, value): (&str, &str)| StoreLabel { key: key.to_owned(), value: value.to_owned() };
        let given =
            [("zone", "z1"), ("engine", "tiflash"), ("engine_role", "write"), ("rack", "r1")].map(label);
        let wanted = ["zone".to_owned()];
        assert_eq!(check_strict(&given[..3], &wanted), Ok(()));
        assert_eq!(check_strict(&given, &wanted), Err(StoreRefusal::LabelUnknown("rack".to_owned())));
        let compute = [("zone", "z1"), ("engine", "tiflash_compute"), ("exclusive", "no-data")].map(label);
        assert_eq!(check_strict(&compute, &wanted), Ok(()));
    }

    /// Such a record can come from a time without this limit.
    #[test]
    fn labels_that_are_too_many_may_become_fewer() {
        let many = labels(0, 100, "v");
        let fewer = merged(7, &many, &labels(0, 10, "")).unwrap();
        assert_eq!(fewer.len(), 90);
        assert!(merged(7, &many, &labels(0, 10, "v")).is_ok(), "none more");
        assert!(merged(7, &many, &labels(99, 101, "v")).is_err());
        assert_eq!(changed(7, &many, &LabelChange::Delete("K5".to_owned())).unwrap().len(), 99);
    }

    #[test]
    fn a_label_of_another_form_is_named() {
        for label in [("", "v"), ("a b", "v"), ("zone", "<z>")] {
            let given = [StoreLabel { key: label.0.to_owned(), value: label.1.to_owned() }];
            let refused = merged(7, &[], &given).unwrap_err();
            assert!(matches!(refused, StoreRefusal::BadLabel { id: 7, .. }), "{refused}");
            assert!(refused.to_string().starts_with("a label of store 7: "), "{refused}");
        }
    }
}
