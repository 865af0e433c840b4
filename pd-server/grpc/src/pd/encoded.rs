//! Responses with long lists, which are written directly in protobuf's format. Building prost's messages
//! first would cost several allocations for each item, and prost computes the length of a nested message
//! again on each level.

use std::marker::PhantomData;

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{DecodeContext, WireType, message, skip_field};
use prost::{DecodeError, Message};
use proto::methods::{Method, Streamed};
use proto::{ResponseWithHeader, metapb, pdpb as wire};
use scheduler::{Peer, PeerId, RegionRef};

use super::conversions::peer_to_wire;

/// The field number of the header in each of PD's responses.
const HEADER: u32 = 1;

/// A response of type `A` whose fields after the header are already encoded.
#[derive(Default)]
pub struct Encoded<A> {
    header: Option<wire::ResponseHeader>,
    parts: Vec<Bytes>,
    message: PhantomData<A>,
}

impl<A> Encoded<A> {
    /// The method with this type in place of its response.
    pub fn method<Q>(method: &Method<Q, A>) -> Method<Q, Self> {
        Method::new(method.path)
    }

    /// The same for a stream of responses.
    pub fn stream_method<Q>(method: &Method<Q, Streamed<A>>) -> Method<Q, Streamed<Self>> {
        Method::new(method.path)
    }

    pub fn of_parts(parts: impl IntoIterator<Item = impl Into<Bytes>>) -> Self {
        Self { header: None, parts: parts.into_iter().map(Into::into).collect(), message: PhantomData }
    }
}

impl<A: Message> From<A> for Encoded<A> {
    fn from(response: A) -> Self {
        Self::of_parts([response.encode_to_vec()])
    }
}

impl<A: Default> ResponseWithHeader for Encoded<A> {
    fn header_mut(&mut self) -> &mut Option<wire::ResponseHeader> {
        &mut self.header
    }
}

impl<A: Message> Message for Encoded<A> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        if let Some(header) = &self.header {
            message::encode(HEADER, header, buf);
        }
        self.parts.iter().for_each(|part| buf.put_slice(part));
    }

    fn encoded_len(&self) -> usize {
        let header = self.header.as_ref().map_or(0, |header| message::encoded_len(HEADER, header));
        header + self.parts.iter().map(Bytes::len).sum::<usize>()
    }

    /// A server never decodes its own responses.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buf, context)
    }

    fn clear(&mut self) {
        (self.header, self.parts) = (None, Vec::new());
    }
}

/// One Region at a time, in the forms that responses contain. The memory is reused for the next one.
#[derive(Default)]
pub struct RegionEncoder {
    /// A `metapb.Region`.
    meta: Vec<u8>,
    /// Where the leader's `metapb.Peer` is in `meta`.
    leader: Option<std::ops::Range<usize>>,
    /// The down and pending peers, as fields of `pdpb.Region`.
    unhealthy_peers: Vec<u8>,
    key: Vec<u8>,
}

impl RegionEncoder {
    pub fn read(&mut self, region: &RegionRef<'_>) {
        let (meta, epoch, leader) = (&mut self.meta, region.epoch(), region.leader().id);
        meta.clear();
        put_number(meta, 1, region.id().0);
        region.copy_start_key(&mut self.key);
        put_key(meta, 2, &self.key);
        region.copy_end_key(&mut self.key);
        put_key(meta, 3, &self.key);
        put_short_message(meta, 4, |out| {
            put_number(out, 1, epoch.conf_ver);
            put_number(out, 2, epoch.version);
        });
        self.leader = None;
        for peer in region.peers() {
            let written = put_peer(meta, 5, &peer);
            if peer.id == leader && leader != PeerId(0) {
                self.leader = Some(written);
            }
        }
        self.unhealthy_peers.clear();
        if region.is_unhealthy()
            && let Some((down, pending)) = region.unhealthy_peers()
        {
            let peer = |id: PeerId| region.peers().find(|peer| peer.id == id);
            for (peer, seconds) in down.iter().filter_map(|down| Some((peer(down.peer)?, down.seconds))) {
                put_short_message(&mut self.unhealthy_peers, 3, |out| {
                    put_peer(out, 1, &peer);
                    put_number(out, 2, seconds);
                });
            }
            for peer in pending.into_iter().filter_map(peer) {
                put_peer(&mut self.unhealthy_peers, 4, &peer);
            }
        }
    }

    /// Appends a field of type `metapb.Region`.
    pub fn put_meta(&self, out: &mut Vec<u8>, field: u8) {
        put_bytes(out, field, &self.meta);
    }

    /// Appends a field of type `metapb.Peer`, which is empty if the leader is unknown.
    pub fn put_leader(&self, out: &mut Vec<u8>, field: u8) {
        put_bytes(out, field, self.leader());
    }

    /// Appends a field of type `pdpb.Region`. Every Region in the index has a leader.
    pub fn put_region(&self, out: &mut Vec<u8>, field: u8, buckets: Option<&metapb::Buckets>) {
        let field_len = |bytes: &[u8]| 1 + prost::length_delimiter_len(bytes.len()) + bytes.len();
        let buckets_len = buckets.map_or(0, |buckets| message::encoded_len(5, buckets));
        let len = field_len(&self.meta) + field_len(self.leader()) + self.unhealthy_peers.len() + buckets_len;
        put_length(out, field, len);
        self.put_meta(out, 1);
        self.put_leader(out, 2);
        out.extend_from_slice(&self.unhealthy_peers);
        if let Some(buckets) = buckets {
            message::encode(5, buckets, out);
        }
    }

    fn leader(&self) -> &[u8] {
        self.leader.clone().map_or(&[], |at| &self.meta[at])
    }
}

/// Returns where the content of the field is.
fn put_peer(out: &mut Vec<u8>, field: u8, peer: &Peer) -> std::ops::Range<usize> {
    let peer = peer_to_wire(peer);
    put_short_message(out, field, |out| {
        put_number(out, 1, peer.id);
        put_number(out, 2, peer.store_id);
        put_number(out, 3, peer.role.unsigned_abs().into());
        put_number(out, 4, peer.is_witness.into());
    })
}

/// Appends a message of less than 128 bytes, whose length therefore takes one byte. Returns where its content
/// is.
fn put_short_message(
    out: &mut Vec<u8>,
    field: u8,
    write: impl FnOnce(&mut Vec<u8>),
) -> std::ops::Range<usize> {
    put_length(out, field, 0);
    let start = out.len();
    write(out);
    debug_assert!(out.len() - start < 0x80, "a few numbers are shorter");
    out[start - 1] = (out.len() - start).to_le_bytes()[0];
    start..out.len()
}

/// Protobuf omits an empty key.
fn put_key(out: &mut Vec<u8>, field: u8, key: &[u8]) {
    if !key.is_empty() {
        put_bytes(out, field, key);
    }
}

fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    put_length(out, field, bytes.len());
    out.extend_from_slice(bytes);
}

/// Field numbers are below 16, so that a tag takes one byte.
fn put_length(out: &mut Vec<u8>, field: u8, len: usize) {
    out.push(field << 3 | WireType::LengthDelimited as u8);
    put_varint(out, len as u64);
}

/// Protobuf omits the number 0.
fn put_number(out: &mut Vec<u8>, field: u8, number: u64) {
    if number != 0 {
        out.push(field << 3 | WireType::Varint as u8);
        put_varint(out, number);
    }
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

#[cfg(test)]
mod tests {
    use scheduler::{
        DownPeer, PeerRole, RegionEpoch, RegionId, RegionIndex, RegionMeta, RegionReport, StoreId, Time,
    };

    use super::super::conversions::region_to_wire;
    use super::*;

    /// Region `n` has numbers of `n + 1` bits and keys of `3 * n` bytes, so lengths and varints of all sizes
    /// occur.
    fn report(n: u8) -> RegionReport {
        let roles = [PeerRole::Voter, PeerRole::Learner, PeerRole::IncomingVoter, PeerRole::DemotingVoter];
        let (number, key) = (1_u64 << n, |n: u8| Bytes::from(vec![n; 3 * usize::from(n % 64)]));
        let peer = |(role, nth)| Peer {
            id: PeerId(number + nth),
            store: StoreId(number + nth),
            role,
            is_witness: nth == 2,
        };
        let peers: Vec<Peer> = roles.into_iter().zip(0..=u64::from(n % 4)).map(peer).collect();
        let (leader, epoch) =
            (peers[peers.len() / 2], RegionEpoch { conf_ver: number - 1, version: number + 1 });
        // The second one is no peer of the Region.
        let unhealthy = [number, number + 9].map(PeerId).into_iter();
        RegionReport {
            meta: RegionMeta { id: RegionId(number), start_key: key(n), end_key: key(n + 1), epoch, peers },
            leader,
            down: unhealthy
                .clone()
                .filter(|_| n.is_multiple_of(3))
                .map(|peer| DownPeer { peer, seconds: number - 1 })
                .collect(),
            pending: unhealthy.filter(|_| n.is_multiple_of(5)).collect(),
            ..RegionReport::default()
        }
    }

    #[test]
    fn the_bytes_are_those_that_prost_writes() {
        let mut index = RegionIndex::default();
        (0..64).for_each(|n| index.put(Time(0), &report(n)).unwrap());
        let header = Some(wire::ResponseHeader { cluster_id: 7, error: None });
        let mut expected = wire::ScanRegionsResponse { header: header.clone(), ..Default::default() };
        let (mut encoder, mut parts) = (RegionEncoder::default(), [const { Vec::new() }; 3]);
        for (n, region) in index.reader().scan_refs(b"", b"", usize::MAX).iter().enumerate() {
            let buckets =
                (n % 2 == 1).then(|| metapb::Buckets { keys: vec!["k".into(); n], ..Default::default() });
            encoder.read(&region);
            encoder.put_meta(&mut parts[0], 2);
            encoder.put_leader(&mut parts[1], 3);
            encoder.put_region(&mut parts[2], 4, buckets.as_ref());
            let region = wire::Region { buckets, ..region_to_wire(&region.view()) };
            expected.region_metas.extend(region.region.clone());
            expected.leaders.extend(region.leader);
            expected.regions.push(region);
        }
        assert_eq!(expected.regions.len(), 64);
        let encoded = Encoded::<wire::ScanRegionsResponse> { header, ..Encoded::of_parts(parts) };
        assert_eq!(encoded.encoded_len(), expected.encoded_len());
        assert_eq!(encoded.encode_to_vec(), expected.encode_to_vec());
    }
}
