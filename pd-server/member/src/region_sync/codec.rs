//! Encodes Regions for the file and for other members. `docs/internals/regions.md` describes the format.

use bytes::Bytes;
use prost::encoding::decode_varint;
use scheduler::{
    Peer, PeerId, PeerRole, RegionEpoch, RegionId, RegionMeta, RegionRef, RegionReport, StoreId,
};

/// Numbers before the keys of a record.
const NUMBERS: usize = 6;

/// The data is something else than records of Regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the records of the Regions are damaged")]
pub struct Damaged;

/// Writes one record after the other. It reads each Region in place and reuses its own memory, because a
/// member encodes all its Regions again and again while stores report them to an empty PD.
#[derive(Debug, Default)]
pub struct Encoder {
    records: Vec<u8>,
    /// The keys of the last record. The next Region usually starts at `end`.
    start: Vec<u8>,
    end: Vec<u8>,
}

impl Encoder {
    pub fn push(&mut self, region: &RegionRef<'_>) {
        let Encoder { records, start, end } = self;
        let epoch = region.epoch();
        let (term, size_kib, keys) = region.term_size_keys();
        for number in [region.id().0, epoch.version, epoch.conf_ver, term, size_kib, keys] {
            write_number(records, number);
        }
        region.copy_start_key(start);
        write_key(records, start, end);
        region.copy_end_key(end);
        write_key(records, end, start);
        let (count, leader) = (region.peers().len(), region.leader().id);
        write_number(records, count as u64);
        let leader = region.peers().position(|peer| peer.id == leader);
        write_number(records, leader.unwrap_or(count) as u64);
        for peer in region.peers() {
            write_number(records, peer.id.0);
            write_number(records, peer.store.0);
            write_number(records, role_number(peer.role) << 1 | u64::from(peer.is_witness));
        }
    }

    pub fn records(&self) -> &[u8] {
        &self.records
    }

    pub fn into_records(self) -> Vec<u8> {
        self.records
    }

    /// Starts again, as a new encoder would.
    pub fn clear(&mut self) {
        self.records.clear();
        self.end.clear();
    }
}

fn write_number(records: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        records.push(number as u8 | 0x80);
        number >>= 7;
    }
    records.push(number as u8);
}

/// Writes a key as its difference from another one.
fn write_key(records: &mut Vec<u8>, key: &[u8], other: &[u8]) {
    // Most Regions start where the last one ends, and equal keys are compared faster as a whole.
    let shared =
        if key == other { key.len() } else { key.iter().zip(other).take_while(|(a, b)| a == b).count() };
    write_number(records, shared as u64);
    write_number(records, (key.len() - shared) as u64);
    records.extend_from_slice(&key[shared..]);
}

/// Decodes records, and calls `each` for every Region.
///
/// # Errors
/// The bytes are not what [`Encoder`] writes. `each` was called for the Regions before the damage.
pub fn decode(mut bytes: &[u8], mut each: impl FnMut(&RegionReport)) -> Result<(), Damaged> {
    let mut report = RegionReport::default();
    while !bytes.is_empty() {
        let bytes = &mut bytes;
        let mut numbers = [0; NUMBERS];
        for number in &mut numbers {
            *number = read_number(bytes)?;
        }
        let [id, version, conf_ver, term, size_kib, keys] = numbers;
        let last_end = std::mem::take(&mut report.meta.end_key);
        let start_key = read_key(bytes, &last_end)?.unwrap_or(last_end);
        let end_key = read_key(bytes, &start_key)?.unwrap_or_else(|| start_key.clone());
        let (count, leader) = (read_number(bytes)?, read_number(bytes)?);
        let mut peers = std::mem::take(&mut report.meta.peers);
        peers.clear();
        for _ in 0..count {
            let (id, store, role) =
                (PeerId(read_number(bytes)?), StoreId(read_number(bytes)?), read_number(bytes)?);
            peers.push(Peer { id, store, role: role_of(role >> 1)?, is_witness: role & 1 == 1 });
        }
        report.leader =
            usize::try_from(leader).ok().and_then(|leader| peers.get(leader)).copied().unwrap_or_default();
        let epoch = RegionEpoch { conf_ver, version };
        report.meta = RegionMeta { id: RegionId(id), start_key, end_key, epoch, peers };
        (report.term, report.size_bytes, report.keys) = (term, size_kib.saturating_mul(1024), keys);
        each(&report);
    }
    Ok(())
}

/// The start key of the first Region in the records of an [`Encoder`].
pub fn first_start_key(mut records: &[u8]) -> Result<Bytes, Damaged> {
    for _ in 0..NUMBERS {
        read_number(&mut records)?;
    }
    Ok(read_key(&mut records, &[])?.unwrap_or_default())
}

fn read_number(bytes: &mut &[u8]) -> Result<u64, Damaged> {
    // Most numbers take one byte.
    if let [number @ ..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        return Ok(u64::from(*number));
    }
    decode_varint(bytes).map_err(|_| Damaged)
}

/// None if the key is the same as `other`.
fn read_key(bytes: &mut &[u8], other: &[u8]) -> Result<Option<Bytes>, Damaged> {
    let mut length = || usize::try_from(read_number(bytes)?).map_err(|_| Damaged);
    let (shared, rest) = (length()?, length()?);
    if (shared, rest) == (other.len(), 0) {
        return Ok(None);
    }
    let shared = other.get(..shared).ok_or(Damaged)?;
    let (rest, left) = bytes.split_at_checked(rest).ok_or(Damaged)?;
    *bytes = left;
    Ok(Some([shared, rest].concat().into()))
}

const ROLES: [PeerRole; 4] =
    [PeerRole::Voter, PeerRole::Learner, PeerRole::IncomingVoter, PeerRole::DemotingVoter];

fn role_number(role: PeerRole) -> u64 {
    ROLES.iter().position(|one| *one == role).unwrap_or(0) as u64
}

fn role_of(number: u64) -> Result<PeerRole, Damaged> {
    usize::try_from(number).ok().and_then(|number| ROLES.get(number)).copied().ok_or(Damaged)
}

#[cfg(test)]
pub(super) mod tests {
    use scheduler::{RegionIndex, RegionView, Time};

    use super::super::file::tests::report;
    use super::*;

    /// A Region of a table, between two keys with numbers.
    pub fn region(id: u64, from: u64, to: u64) -> RegionView {
        let key = |n: u64| if n == 0 { Bytes::new() } else { format!("table/7/{n:08}").into() };
        let roles = [PeerRole::Voter, PeerRole::DemotingVoter, PeerRole::Learner];
        let peer = |n: u64| Peer {
            id: PeerId(id * 10 + n),
            store: StoreId(n + 1),
            role: roles[usize::try_from(n).unwrap()],
            is_witness: n == 1,
        };
        let peers: Vec<Peer> = (0..3).map(peer).collect();
        RegionView {
            leader: peers[0],
            term: 9,
            size_bytes: id << 20,
            keys: id * 1_000,
            meta: RegionMeta {
                id: RegionId(id),
                start_key: key(from),
                end_key: key(to),
                epoch: RegionEpoch { conf_ver: 3, version: id },
                peers,
            },
            ..RegionView::default()
        }
    }

    fn encode(regions: &[RegionView]) -> Vec<u8> {
        let mut encoder = Encoder::default();
        for region in regions {
            // Each Region has its own index, because some of them overlap.
            let mut index = RegionIndex::default();
            index.put(Time(1), &report(region.clone())).unwrap();
            index.reader().region_ref_by_id(region.meta.id, |region| encoder.push(region)).unwrap();
        }
        encoder.into_records()
    }

    #[test]
    fn regions_come_back_as_they_went_in() {
        let regions = [region(1, 0, 5), region(2, 5, 6), region(300, 8, 9), region(4, 9, 0), region(5, 1, 2)];
        let mut found = Vec::new();
        decode(&encode(&regions), |report| found.push(report.clone())).unwrap();
        assert_eq!(found, regions.map(report));
    }

    #[test]
    fn damaged_bytes_are_an_error_and_no_panic() {
        let whole = encode(&[region(1, 0, 5), region(2, 5, 6)]);
        let first = encode(&[region(1, 0, 5)]).len();
        for len in 1..whole.len() {
            // A part that ends within a record is damaged. A part that ends between two records is valid, and
            // has fewer Regions.
            let mut count = 0;
            let decoded = decode(&whole[..len], |_| count += 1);
            assert_eq!(decoded.is_ok(), count == 1 && first == len);
        }
        for at in 0..whole.len() {
            for bits in [0xff, 0x80, 1] {
                let mut other = whole.clone();
                other[at] ^= bits;
                let _ = decode(&other, |_| {});
            }
        }
    }
}
