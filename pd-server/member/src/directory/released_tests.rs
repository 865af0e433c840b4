//! Members of this version and of version 0.2 must accept each other's handshakes.
//!
//! `released-handshakes.json` was recorded from a group of that version, which `pd-1` to `pd-3` began and
//! `pd-4` joined. It has the `member.json` of `pd-1`, the handshakes of three members, and the notice that
//! `pd-1` gave `pd-3` after its removal.

use std::sync::Arc;

use bytes::Bytes;
use pd_kv::data_dir::DataDir;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Machine, testing};
use pd_records::config::{Config, Flags};
use raft_core::{Committed, StateMachine};
use serde_json::Value;
use tempfile::TempDir;

use super::identity::MemberIdentity;
use super::member_directory::MemberDirectory;
use super::member_records;
use crate::MemberId;

fn recorded(name: &str) -> Value {
    serde_json::from_str::<Value>(include_str!("released-handshakes.json")).unwrap()[name].take()
}

fn recorded_bytes(name: &str) -> Vec<u8> {
    hex::decode(recorded(name).as_str().unwrap()).unwrap()
}

/// `pd-1` with this version, as it was before `pd-4` joined. It opens no sockets.
fn upgraded_member() -> (MemberDirectory, Machine, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("member.json"), recorded("member.json").to_string()).unwrap();
    let initial = "pd-1=http://127.0.0.1:20841,pd-2=http://127.0.0.1:20843,pd-3=http://127.0.0.1:20845";
    let flags = Flags {
        name: Some("pd-1".into()),
        client_urls: Some("http://127.0.0.1:20840".into()),
        peer_urls: Some("http://127.0.0.1:20841".into()),
        initial_cluster: Some(initial.into()),
        ..Flags::default()
    };
    let data_dir = Arc::new(DataDir::open(dir.path(), "pd-1").unwrap());
    let (mut machine, view) = Machine::open(data_dir.state(), &Arc::default()).unwrap();
    let cluster_id = MemberIdentity::parse(&recorded_bytes("pd-1")).unwrap().cluster_id;
    let data = testing::puts(1, [(Bytes::from(keys::CLUSTER_ID), keys::encode_be(cluster_id))]);
    machine.apply(vec![Committed::Normal { index: 1, term: 1, data }]).unwrap();
    (MemberDirectory::new(&Config::load(&flags).unwrap(), data_dir, view, Arc::default()), machine, dir)
}

#[test]
fn handshakes_of_the_released_version_are_accepted() {
    let (directory, _machine, _dir) = upgraded_member();
    for (name, address) in [("pd-2", "127.0.0.1:20843"), ("pd-4", "127.0.0.1:20847")] {
        assert_eq!(directory.handle_handshake(&recorded_bytes(name), None), Ok(()), "{name}");
        let id = directory.handshakes()[name].identity.member_id;
        assert_eq!(directory.address(id).as_deref(), Some(address));
    }
}

#[test]
fn a_member_of_the_released_version_prevents_staged_writes_until_it_is_upgraded() {
    let (directory, _machine, _dir) = upgraded_member();
    let directory = Arc::new(directory);
    let members = crate::Members::new(Arc::clone(&directory));
    let released = MemberIdentity::parse(&recorded_bytes("pd-2")).unwrap();
    let has_staged_writes = directory.identity().has_staged_writes;
    let upgraded = MemberIdentity { has_staged_writes, ..released.clone() };
    // The last handshake is that after a rollback.
    for (identity, older) in [(&released, Some("pd-2")), (&upgraded, None), (&released, Some("pd-2"))] {
        assert_eq!(directory.handle_handshake(&identity.to_bytes(), None), Ok(()));
        assert_eq!(members.without_staged_writes().as_deref(), older);
    }
}

#[test]
fn the_released_version_gets_the_bytes_that_it_would_send_itself() {
    let (directory, mut machine, _dir) = upgraded_member();
    let released = recorded_bytes("pd-1");
    // The time and the description of the program differ between any two members.
    let handshake = || {
        let MemberIdentity { wall_ms, binary_version, program_version, deploy_path, .. } =
            MemberIdentity::parse(&released).unwrap();
        // The released version skips these fields, because it does not know them.
        let own = MemberIdentity {
            has_staged_writes: false,
            knows_hand_back: false,
            knows_import: false,
            low_space: None,
            ..directory.identity()
        };
        MemberIdentity { wall_ms, binary_version, program_version, deploy_path, ..own }.to_bytes()
    };
    assert_eq!(handshake(), released);

    let notice = MemberIdentity::parse(&recorded_bytes("notice")).unwrap();
    let removed = directory.members()[&MemberId(notice.removed_id)].clone();
    let data = testing::txn(1, member_records::remove(&Keys::new(notice.cluster_id), &removed));
    machine.apply(vec![Committed::Normal { index: 2, term: 1, data }]).unwrap();
    directory.reload();
    assert_eq!(directory.identity().removal_notice(removed.id).to_bytes(), recorded_bytes("notice"));
    // Field 19 with a length of 8 bytes follows, which the released version skips because it does not know
    // it.
    assert_eq!(handshake(), [&released[..], &[0x9a, 0x01, 8], &removed.id.0.to_le_bytes()].concat());
}
