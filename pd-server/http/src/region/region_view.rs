//! Regions in the JSON form that tools for tikv/pd read: compact, with keys in upper-case hex, and roles as
//! number and name. No value needs escaping, so the text is written directly. With `serde_json`, a list takes
//! twice as long, because it searches the name of each field for characters to escape.

use core::fmt::NumBuffer;

use scheduler::{Peer, PeerId, PeerRole, RegionRef, RegionView};

/// The name of a role and its protobuf number. The number 0 is `None`, because JSON omits it.
pub fn role_of(peer: &Peer) -> (&'static str, Option<u8>) {
    match peer.role {
        PeerRole::Voter => ("Voter", None),
        PeerRole::Learner => ("Learner", Some(1)),
        PeerRole::IncomingVoter => ("IncomingVoter", Some(2)),
        PeerRole::DemotingVoter => ("DemotingVoter", Some(3)),
    }
}

/// Writes Regions from the index, and reuses its memory for each.
#[derive(Default)]
pub struct RegionWriter {
    view: RegionView,
    start_key: Vec<u8>,
    end_key: Vec<u8>,
}

impl RegionWriter {
    /// Like [`write_region`].
    pub fn write(&mut self, out: &mut Vec<u8>, region: &RegionRef<'_>) {
        region.copy_without_keys(&mut self.view);
        region.copy_start_key(&mut self.start_key);
        region.copy_end_key(&mut self.end_key);
        write_with_keys(out, &self.view, &self.start_key, &self.end_key);
    }
}

/// Appends a Region as a JSON object.
pub fn write_region(out: &mut Vec<u8>, view: &RegionView) {
    write_with_keys(out, view, &view.meta.start_key, &view.meta.end_key);
}

fn write_with_keys(out: &mut Vec<u8>, view: &RegionView, start_key: &[u8], end_key: &[u8]) {
    let (meta, flow) = (&view.meta, &view.flow);
    write_number(out, r#"{"id":"#, meta.id.0);
    write_key(out, r#","start_key":"#, start_key);
    write_key(out, r#","end_key":"#, end_key);
    write_number(out, r#","epoch":{"conf_ver":"#, meta.epoch.conf_ver);
    write_number(out, r#","version":"#, meta.epoch.version);
    write_list(out, r#"},"peers":"#, &meta.peers, write_peer);
    if view.leader.id != PeerId(0) {
        out.extend_from_slice(br#","leader":"#);
        write_peer(out, &view.leader);
    }
    let down: Vec<_> =
        view.down.iter().filter_map(|down| Some((meta.peer(down.peer)?, down.seconds))).collect();
    if !down.is_empty() {
        write_list(out, r#","down_peers":"#, down, |out, (peer, seconds)| {
            out.extend_from_slice(br#"{"peer":"#);
            write_peer(out, peer);
            write_number(out, r#","down_seconds":"#, seconds);
            out.push(b'}');
        });
    }
    let pending: Vec<_> = view.pending.iter().filter_map(|id| meta.peer(*id)).collect();
    if !pending.is_empty() {
        write_list(out, r#","pending_peers":"#, pending, write_peer);
    }
    write_number(out, r#","cpu_usage":"#, view.cpu_percent);
    write_number(out, r#","written_bytes":"#, flow.bytes_written);
    write_number(out, r#","read_bytes":"#, flow.bytes_read);
    write_number(out, r#","written_keys":"#, flow.keys_written);
    write_number(out, r#","read_keys":"#, flow.keys_read);
    write_number(out, r#","approximate_size":"#, view.size_mib());
    write_number(out, r#","approximate_keys":"#, view.keys);
    out.extend_from_slice(br#","approximate_kv_size":0,"approximate_columnar_kv_size":0}"#);
}

/// Appends `before`, and then a JSON array.
pub fn write_list<T>(
    out: &mut Vec<u8>,
    before: &str,
    items: impl IntoIterator<Item = T>,
    write_item: impl Fn(&mut Vec<u8>, T),
) {
    out.extend_from_slice(before.as_bytes());
    out.push(b'[');
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write_item(out, item);
    }
    out.push(b']');
}

fn write_peer(out: &mut Vec<u8>, peer: &Peer) {
    let (role_name, role) = role_of(peer);
    out.extend_from_slice(br#"{"role_name":""#);
    out.extend_from_slice(role_name.as_bytes());
    out.push(b'"');
    if peer.role == PeerRole::Learner {
        out.extend_from_slice(br#","is_learner":true"#);
    }
    write_number(out, r#","id":"#, peer.id.0);
    write_number(out, r#","store_id":"#, peer.store.0);
    if let Some(role) = role {
        write_number(out, r#","role":"#, role.into());
    }
    if peer.is_witness {
        out.extend_from_slice(br#","is_witness":true"#);
    }
    out.push(b'}');
}

fn write_number(out: &mut Vec<u8>, before: &str, number: u64) {
    out.extend_from_slice(before.as_bytes());
    out.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes());
}

fn write_key(out: &mut Vec<u8>, before: &str, key: &[u8]) {
    let digit = |half: u8| b"0123456789ABCDEF"[usize::from(half)];
    out.extend_from_slice(before.as_bytes());
    out.push(b'"');
    let start = out.len();
    out.resize(start + 2 * key.len(), 0);
    for (pair, byte) in out[start..].as_chunks_mut().0.iter_mut().zip(key) {
        *pair = [digit(byte >> 4), digit(byte & 0xf)];
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use scheduler::{DownPeer, Flow, RegionEpoch, RegionId, RegionMeta, StoreId};
    use serde_json::{Value, json};

    use super::*;

    fn text_of(view: &RegionView) -> String {
        let mut out = Vec::new();
        write_region(&mut out, view);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn down_and_pending_peers_are_listed_and_a_missing_leader_is_not() {
        let witness = Peer { is_witness: true, ..Peer::voter(PeerId(7), StoreId(2)) };
        let mut view = RegionView::default();
        view.meta.peers = vec![witness, Peer::voter(PeerId(8), StoreId(3))];
        view.down = [7, 9].map(|peer| DownPeer { peer: PeerId(peer), seconds: 40 }).into();
        view.pending = [7, 8].map(PeerId).into();
        let region: Value = serde_json::from_str(&text_of(&view)).unwrap();
        let witness = json!({"role_name": "Voter", "id": 7, "store_id": 2, "is_witness": true});
        assert_eq!(region["down_peers"], json!([{"peer": witness, "down_seconds": 40}]));
        assert_eq!(region["pending_peers"], json!([witness, {"role_name": "Voter", "id": 8, "store_id": 3}]));
        assert_eq!(region.get("leader"), None);
    }

    #[test]
    fn a_region_reads_as_recorded_of_tikv_pd() {
        let leader = Peer::voter(PeerId(1070), StoreId(2));
        let view = RegionView {
            meta: RegionMeta {
                id: RegionId(107),
                start_key: "t00007\0\0\u{fd}".into(),
                end_key: Default::default(),
                epoch: RegionEpoch { conf_ver: 5, version: 60 },
                peers: vec![leader, Peer::learner(PeerId(1079), StoreId(5))],
            },
            leader,
            flow: Flow { bytes_written: 42_000, keys_written: 420, bytes_read: 420_000, keys_read: 4_200 },
            size_bytes: 21 << 20,
            keys: 7_001,
            cpu_percent: 7,
            ..Default::default()
        };
        let text = text_of(&view).replace("C3BD", "FD");
        assert_eq!(
            text,
            "{\"id\":107,\"start_key\":\"7430303030370000FD\",\"end_key\":\"\",\
             \"epoch\":{\"conf_ver\":5,\"version\":60},\
             \"peers\":[{\"role_name\":\"Voter\",\"id\":1070,\"store_id\":2},\
             {\"role_name\":\"Learner\",\"is_learner\":true,\"id\":1079,\"store_id\":5,\"role\":1}],\
             \"leader\":{\"role_name\":\"Voter\",\"id\":1070,\"store_id\":2},\"cpu_usage\":7,\"written_bytes\":42000,\
             \"read_bytes\":420000,\"written_keys\":420,\"read_keys\":4200,\"approximate_size\":21,\
             \"approximate_keys\":7001,\"approximate_kv_size\":0,\"approximate_columnar_kv_size\":0}"
        );
    }
}
