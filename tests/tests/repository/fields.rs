//! Requires a decision for every field of the gRPC calls that PD serves.
//!
//! `tests/data/fields.tsv` lists the fields of each message in requests and responses. PD reads or sets them,
//! unless they have a leading `-`. Those must appear in `docs/fields.md`, which explains why that is safe.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

const DECISIONS: &str = include_str!("../../data/fields.tsv");

#[test]
fn every_field_is_used_or_explained() -> Result<()> {
    let read = |path: &str| std::fs::read_to_string(crate::root().join(path));
    let (served, page) = (read("pd-server/grpc/policies.tsv")?, read("docs/fields.md")?);
    let (mut decided, mut unused) = (BTreeSet::new(), BTreeSet::new());
    for row in DECISIONS.lines() {
        let [direction, message, fields] = row.split('\t').collect::<Vec<_>>()[..] else { continue };
        for field in fields.split(' ') {
            let name = field.trim_start_matches('-');
            decided.insert(format!("{direction} {message}.{name}"));
            if name != field {
                ensure!(page.contains(&format!("`{name}`")), "docs/fields.md lacks {message}.{name}");
                unused.insert(format!("{direction} {message}.{name}"));
            }
        }
    }

    let mut pending = Vec::new();
    for service in DescriptorPool::decode(proto::DESCRIPTORS)?.services() {
        for method in service.methods() {
            if served.contains(&format!("/{}/{}\t", service.full_name(), method.name())) {
                pending.extend([("request", method.input()), ("response", method.output())]);
            }
        }
    }
    let mut found = BTreeSet::new();
    while let Some((direction, message)) = pending.pop() {
        for field in message.fields() {
            let name = format!("{direction} {}", field.full_name());
            if !unused.contains(&name) && !found.contains(&name) {
                pending.extend(nested(&field).map(|inner| (direction, inner)));
            }
            found.insert(name);
        }
    }
    ensure!(
        found == decided,
        "tests/data/fields.tsv lacks {:?}\nand lists fields that no served call has: {:?}",
        found.difference(&decided).collect::<Vec<_>>(),
        decided.difference(&found).collect::<Vec<_>>()
    );
    Ok(())
}

/// The message that a field holds. For a map, this is the type of its values.
fn nested(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let Kind::Message(message) = field.kind() else { return None };
    if message.is_map_entry() { nested(&message.map_entry_value_field()) } else { Some(message) }
}
