//! Writes the files of a member that has just received a Raft snapshot.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use prost::Message;
use proto::pdpb::Member;
use serde_json::{Map, Value, json};

use crate::bolt::{self, Bucket};
use crate::wal::{self, Voters};
use crate::{
    APPLIED_INDEX, COMPACTED, Contents, DATABASE, KEYS, LEASES, LeaseRecord, Log, META, SNAP, WAL, exists,
    read,
};

/// The buckets with etcd's users and roles.
const KEPT: [&[u8]; 3] = [b"auth", b"authRoles", b"authUsers"];

#[derive(Clone, PartialEq, Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "vec", tag = "2")]
    snapshot: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    /// The tree of etcd's version 2 store, which has the members.
    #[prost(string, tag = "1")]
    tree: String,
    #[prost(message, optional, tag = "2")]
    position: Option<Position>,
}

#[derive(Clone, PartialEq, Message)]
struct Position {
    #[prost(message, optional, tag = "1")]
    voters: Option<Voters>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

/// Replaces the files of a member. Its history starts at the revision of `contents`, and its users and roles
/// stay.
///
/// The log is removed first and written last, so a directory with a log is complete. An interrupted call can
/// be repeated, but etcd must not start in between, which a [seal](crate::seal) ensures.
pub fn write(data_dir: &Path, log: &Log, members: &[Member], contents: &Contents) -> io::Result<()> {
    let (snap, wal) = (data_dir.join(SNAP), data_dir.join(WAL));
    let mut buckets = buckets(log, members, contents);
    if exists(data_dir) {
        let old = read::open(data_dir)?;
        for name in KEPT {
            let bucket = buckets.entry(name).or_default();
            old.each(name, &mut |key, value| {
                bucket.insert(key.to_vec(), value.to_vec());
                Ok(())
            })?;
        }
    }
    disk::create_directory(&snap).and_then(|()| disk::create_directory(&wal))?;
    wal::files(&wal)?.into_iter().try_for_each(|(.., file)| fs::remove_file(file))?;
    disk::sync_directory(&wal)?;
    for entry in fs::read_dir(&snap)? {
        let path = entry?.path();
        if path.is_file() && path != data_dir.join(DATABASE) {
            fs::remove_file(path)?;
        }
    }
    disk::replace(&data_dir.join(DATABASE), &bolt::encode(&buckets))?;
    let voters = Voters { ids: members.iter().map(|member| member.member_id).collect() };
    let position = Position { voters: Some(voters.clone()), index: log.index, term: log.term };
    let snapshot = Snapshot { tree: tree(members).to_string(), position: Some(position) }.encode_to_vec();
    let file = SnapshotFile { checksum: crc32c::crc32c(&snapshot), snapshot }.encode_to_vec();
    disk::replace(&snap.join(format!("{:016x}-{:016x}.snap", log.term, log.index)), &file)?;
    disk::replace(&wal.join(format!("{0:016x}-{0:016x}.wal", 0)), &wal::encode(log, &voters))
}

fn buckets(log: &Log, members: &[Member], contents: &Contents) -> BTreeMap<&'static [u8], Bucket> {
    // The second number only has to tell the writes of one revision apart.
    let revision =
        |main: i64, sub: usize| [&main.to_be_bytes()[..], b"_", &(sub as u64).to_be_bytes()].concat();
    let records = contents.records.values().enumerate();
    let records = records.map(|(sub, record)| (revision(record.mod_revision, sub), record.encode_to_vec()));
    let leases = contents.leases.iter();
    let leases =
        leases.map(|(&id, &ttl_s)| (id.to_be_bytes().to_vec(), LeaseRecord { id, ttl_s }.encode_to_vec()));
    let meta = [
        (APPLIED_INDEX.to_vec(), log.index.to_be_bytes().to_vec()),
        (b"term".to_vec(), log.term.to_be_bytes().to_vec()),
        (COMPACTED.to_vec(), revision(contents.revision, 0)),
        (b"scheduledCompactRev".to_vec(), revision(contents.revision, 0)),
    ];
    let members = members.iter().map(|Member { member_id, name, peer_urls, client_urls, .. }| {
        let record = json!({"id": member_id, "peerURLs": peer_urls, "name": name, "clientURLs": client_urls});
        (format!("{member_id:x}").into_bytes(), record.to_string().into_bytes())
    });
    [
        (KEYS, records.collect()),
        (LEASES, leases.collect()),
        (META, meta.into()),
        (b"members", members.collect()),
    ]
    .into()
}

fn tree(members: &[Member]) -> Value {
    let member = |Member { member_id, name, peer_urls, client_urls, .. }: &Member| {
        let path = format!("/0/members/{member_id:x}");
        let file =
            |name: &str, value: Value| json!({"Path": format!("{path}/{name}"), "Value": value.to_string()});
        let files = json!({
            "attributes": file("attributes", json!({"name": name, "clientURLs": client_urls})),
            "raftAttributes": file("raftAttributes", json!({"peerURLs": peer_urls})),
        });
        (format!("{member_id:x}"), json!({"Path": path, "Children": files}))
    };
    let members =
        json!({"Path": "/0/members", "Children": members.iter().map(member).collect::<Map<_, _>>()});
    let children =
        json!({"0": {"Path": "/0", "Children": {"members": members}}, "1": {"Path": "/1", "Children": {}}});
    json!({"Root": {"Path": "/", "Children": children}, "CurrentVersion": 2})
}
