//! Turns the history of PD's records into events about members, stores and the configuration.

use std::collections::BTreeSet;

use api::{Event, EventKind, Hold};
use input::number_text::duration;
use pd_cluster::{HOLDS_RECORD, LeaderSession, changed_store_fields, decode_holds, labels_text, store_names};
use pd_kv::keys::{CLUSTER_ID, Keys};
use pd_kv::state::{self, KeyRange, Kv, KvError, Revision, readable_name, record_changes};
use pd_limits::cut;
use prost::Message;
use proto::{metapb, pdpb};

use super::dr_state;
use crate::health::mutes;

/// One round reads at most this many parts of the history, and stops after a part with this many changes.
const PARTS_MAX: usize = 64;
const CHANGES_MAX: usize = 100;
const PART_BYTES_MAX: usize = 1 << 20;
const SCHEDULERS: &str = "schedulers-v2";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Record {
    Store,
    Member,
    Rule,
    Holds,
    Mutes,
    DrState,
    /// Described field by field, as in the audit log.
    Fields(EventKind),
}

impl Record {
    /// `None` for a record whose changes are no events. `name` is its path below the root of the cluster.
    fn of(name: &str) -> Option<Record> {
        Some(match name.split('/').collect::<Vec<_>>()[..] {
            ["raft", "s", _] => Record::Store,
            ["member", _] => Record::Member,
            ["rules" | "rule_group" | "region_label", ..] => Record::Rule,
            ["health", HOLDS_RECORD] => Record::Holds,
            ["health", "mutes"] => Record::Mutes,
            ["replication_mode", "dr-auto-sync"] => Record::DrState,
            ["member", _, "leader_priority" | "program_version"] => Record::Fields(EventKind::Member),
            ["config" | "service_middleware"]
            | ["config", "record"]
            | ["scheduler_config", _]
            | ["schedule", "store_weight", ..] => Record::Fields(EventKind::Config),
            _ => return None,
        })
    }
}

/// What the history after a revision shows.
#[derive(Default)]
pub struct Changes {
    pub events: Vec<Event>,
    /// A text for each changed rule.
    pub rules: Vec<String>,
}

/// The changes after a revision, and the revision up to which they reach.
pub async fn since(session: &LeaderSession, after: Revision) -> Result<(Changes, Revision), KvError> {
    let (kv, root) = (session.kv(), session.keys.root());
    let newest = kv.revision();
    // A recovery or a switch copies the records of another group, which are no changes. It ends with this key.
    let copied = kv.off_thread(|kv| kv.get(CLUSTER_ID)).await?.map_or(after, |found| found.mod_revision);
    let after = after.max(copied);
    let mut watch =
        kv.watch(KeyRange::prefix(root.clone()), Some(after.min(newest).max(kv.compacted()).next()))?;
    let mut changes = Vec::new();
    for _ in 0..PARTS_MAX {
        if watch.next_revision() > newest || changes.len() >= CHANGES_MAX {
            break;
        }
        for change in watch.read_batch(PART_BYTES_MAX).await?.into_iter().flat_map(|batch| batch.events) {
            let name = String::from_utf8_lossy(&change.kv.key[root.len()..]).into_owned();
            changes.extend(Record::of(&name).map(|record| (record, name, change)));
        }
    }
    let (reached, keys) = (Revision(watch.next_revision().0 - 1), session.keys.clone());
    if changes.is_empty() {
        return Ok((Changes::default(), reached));
    }
    let now_ms = session.now_ms();
    Ok((kv.off_thread(move |kv| describe(kv, &keys, changes, now_ms)).await?, reached))
}

fn describe(
    kv: &Kv,
    keys: &Keys,
    changes: Vec<(Record, String, state::Event)>,
    now_ms: u64,
) -> Result<Changes, KvError> {
    let (mut events, mut rules) = (Vec::new(), Vec::new());
    for (record, name, change) in changes {
        let after = (change.kind == state::EventKind::Put).then_some(&change.kv.value[..]);
        if record == Record::Rule {
            rules.push(format!(
                "{} was {}",
                readable_name(name),
                if after.is_some() { "set" } else { "deleted" }
            ));
            continue;
        }
        let earlier = Revision(change.kv.mod_revision.0 - 1);
        let before = kv
            .range(&KeyRange::single(change.kv.key.clone()), 0, Some(earlier))?
            .kvs
            .pop()
            .map(|kv| kv.value);
        let before = before.as_deref();
        match record {
            Record::Store => events.extend(store(decoded(before), decoded(after))),
            // The first members come with the group, and after a recovery, that is the survivor.
            Record::Member
                if kv.range(&KeyRange::prefix(keys.members()), 1, Some(earlier))?.kvs.is_empty() => {}
            Record::DrState => {
                events.extend(dr_state::change(before, after).map(|it| event(EventKind::Dr, &it)));
            }
            Record::Member => events.extend(member(decoded(before), decoded(after))),
            Record::Holds => events.extend(held(before, after, now_ms)),
            Record::Mutes => events.extend(muted(before, after)),
            Record::Fields(kind) => {
                events.extend(fields(kind, &with_member_name(kv, keys, name), before, after));
            }
            Record::Rule => {}
        }
    }
    Ok(Changes { events, rules })
}

fn decoded<T: Message + Default>(value: Option<&[u8]>) -> Option<T> {
    T::decode(value?).ok()
}

fn event(kind: EventKind, text: &str) -> Event {
    Event { kind, text: cut(text), ..Event::default() }
}

fn store(before: Option<metapb::Store>, after: Option<metapb::Store>) -> Option<Event> {
    let id = before.as_ref().or(after.as_ref())?.id;
    let text = match (&before, &after) {
        (_, None) => "was deleted".to_owned(),
        (None, Some(new)) if new.labels.is_empty() => format!("joined at {}", new.address),
        (None, Some(new)) => format!("joined at {} with {}", new.address, labels_text(&new.labels)),
        (Some(_), Some(_)) => {
            let words = |(field, old, new): (&str, String, String)| match (field, new.as_str()) {
                ("start_timestamp", _) => Some("restarted".to_owned()),
                ("node_state", "Removing") => Some("is being drained".to_owned()),
                ("node_state", "Removed") => Some("became a tombstone".to_owned()),
                ("node_state", _) => Some("is in service".to_owned()),
                ("address" | "version" | "labels", _) => {
                    Some(format!("changed its {field} from {old:?} to {new:?}"))
                }
                ("physically_destroyed", _) => Some("was declared destroyed".to_owned()),
                _ => None,
            };
            changed_store_fields(before.as_ref(), after.as_ref())
                .into_iter()
                .filter_map(words)
                .collect::<Vec<_>>()
                .join(", and ")
        }
    };
    (!text.is_empty())
        .then(|| Event { stores: vec![id], ..event(EventKind::Store, &format!("store {id} {text}")) })
}

fn member(before: Option<pdpb::Member>, after: Option<pdpb::Member>) -> Option<Event> {
    let urls = |member: &pdpb::Member| [&member.client_urls[..], &member.peer_urls].concat().join(", ");
    let text = match (before, after) {
        (None, Some(new)) => format!("member {} was added at {}", new.name, urls(&new)),
        (Some(old), None) => format!("member {} was removed", old.name),
        (Some(old), Some(new)) if urls(&old) != urls(&new) => {
            format!("member {} is now at {}", new.name, urls(&new))
        }
        _ => return None,
    };
    Some(event(EventKind::Member, &text))
}

fn with_member_name(kv: &Kv, keys: &Keys, name: String) -> String {
    let named = |(id, field): (&str, &str)| {
        let record = kv.get(&keys.member(id.parse().ok()?)).ok()??;
        Some(format!("member {} {field}", decoded::<pdpb::Member>(Some(&record.value))?.name))
    };
    name.strip_prefix("member/").and_then(|rest| rest.split_once('/')).and_then(named).unwrap_or(name)
}

fn fields(kind: EventKind, name: &str, before: Option<&[u8]>, after: Option<&[u8]>) -> Option<Event> {
    // These come and go with their member.
    if kind == EventKind::Member && (after.is_none() || before.is_none() && name.ends_with("program_version"))
    {
        return None;
    }
    let shown = |value: &str| if value.is_empty() { "nothing".to_owned() } else { value.to_owned() };
    let changes =
        record_changes(name, before, after).into_iter().filter(|change| change.before != change.after);
    // The rest of this record only says who has changed a setting.
    let changes = changes
        .filter(|change| name != "config/record" || change.name.starts_with("config/record.temporary"));
    // Each scheduler also has its own record with its settings.
    let changes = changes.filter(|change| !change.name.ends_with(SCHEDULERS));
    let [old, new] = [before, after].map(schedulers);
    let added = new.difference(&old).map(|name| format!("scheduler {name} was added"));
    let removed = old.difference(&new).map(|name| format!("scheduler {name} was removed"));
    let texts: Vec<String> = changes
        .map(|it| format!("{}: {} -> {}", it.name, shown(&it.before), shown(&it.after)))
        .chain(added)
        .chain(removed)
        .collect();
    (!texts.is_empty()).then(|| event(kind, &texts.join("; ")))
}

/// The schedulers that are on, if the record is the configuration.
fn schedulers(record: Option<&[u8]>) -> BTreeSet<String> {
    let config: serde_json::Value =
        record.and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default();
    let all = config["schedule"][SCHEDULERS].as_array().into_iter().flatten();
    all.filter(|it| it["disable"] != true).filter_map(|it| it["type"].as_str().map(str::to_owned)).collect()
}

fn held(before: Option<&[u8]>, after: Option<&[u8]>, now_ms: u64) -> Vec<Event> {
    let [before, after] = [before, after].map(|value| value.map(decode_holds).unwrap_or_default());
    let of_stores =
        |stores: &[u64], text: String| Event { stores: stores.to_vec(), ..event(EventKind::Config, &text) };
    let named = |hold: &Hold, stores: &[u64]| match hold.selector.contains('=') && hold.stores == stores {
        true => format!("{} ({})", hold.selector, store_names(stores)),
        false => store_names(stores),
    };
    // A hold keeps its start when some of its stores are released.
    let continues = |old: &Hold, new: &Hold| {
        (&old.by, old.since_ms) == (&new.by, new.since_ms)
            && new.stores.iter().all(|id| old.stores.contains(id))
    };
    let began = after.iter().filter(|new| !before.iter().any(|old| continues(old, new))).map(|hold| {
        let (stores, time) =
            (named(hold, &hold.stores), duration(hold.until_ms.saturating_sub(hold.since_ms)));
        of_stores(&hold.stores, format!("{} put {stores} on hold for {time}", hold.by))
    });
    let ended = before.iter().filter_map(|old| {
        let is_renewal = |new: &Hold| (&new.by, &new.stores) == (&old.by, &old.stores);
        let is_kept = |id: &u64| {
            after.iter().any(|new| (continues(old, new) || is_renewal(new)) && new.stores.contains(id))
        };
        let freed: Vec<u64> = old.stores.iter().copied().filter(|id| !is_kept(id)).collect();
        let how = if old.until_ms <= now_ms { "expired" } else { "was ended" };
        (!freed.is_empty())
            .then(|| of_stores(&freed, format!("{}'s hold of {} {how}", old.by, named(old, &freed))))
    });
    ended.chain(began).collect()
}

fn muted(before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<Event> {
    let [before, after] = [before, after].map(|value| value.map(mutes::decode).unwrap_or_default());
    let new = after.iter().filter(|mute| !before.contains(mute));
    let text = |mute: &api::Mute| {
        format!(
            "{} muted {} for {}",
            mute.by,
            mute.code,
            duration(mute.until_ms.saturating_sub(mute.since_ms))
        )
    };
    new.map(|mute| event(EventKind::Config, &text(mute))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_holder_of_a_store_gets_an_event_that_names_the_store_once() {
        let hold =
            |by: &str, until_ms| Hold { stores: vec![1], by: by.to_owned(), until_ms, ..Hold::default() };
        let before = serde_json::to_vec(&[hold("alice", 200), hold("bob", 50)]).unwrap();
        let texts: Vec<_> =
            held(Some(&before), Some(b"[]"), 100).into_iter().map(|event| event.text).collect();
        assert_eq!(texts, ["alice's hold of store 1 was ended", "bob's hold of store 1 expired"]);
    }
}
