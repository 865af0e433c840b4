//! Compares two versions of a map.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// The keys whose values differ, in ascending order, each with its old and its new value. If one map is an
/// edited copy of the other, the time depends only on the number of edits.
pub fn differences<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, new) => (key, None, Some(new)),
        DiffItem::Update { old: (key, old), new: (_, new) } => (key, Some(old), Some(new)),
        DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}
