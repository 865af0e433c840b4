//! Writes the records of etcd into a data directory, as the smallest file of bbolt that can hold them.

use std::path::Path;

use anyhow::Result;
use prost::Message;
use proto::mvccpb::KeyValue;

const PAGE_BYTES: usize = 4_096;

pub fn write<'a>(data: &Path, records: impl Iterator<Item = &'a KeyValue>) -> Result<()> {
    // A revision has a main part, a separator and a second part.
    let revision = |record: &KeyValue| [&record.mod_revision.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let mut versions: Vec<_> = records.map(|record| (revision(record), record.encode_to_vec())).collect();
    versions.sort();
    // A bucket without a root page lies inside its parent.
    let bucket = [vec![0; 16], leaf(&versions, 0)].concat();
    let mut root = leaf(&[(b"key".to_vec(), bucket)], 1);
    root.resize(root.len().next_multiple_of(PAGE_BYTES), 0);
    let overflow = (root.len() / PAGE_BYTES - 1) as u32;
    root[12..16].copy_from_slice(&overflow.to_le_bytes());
    // Magic number, version, page size and flags, then the root page, three unused numbers and the transaction.
    let words = [0xed0c_daed_u32, 2, PAGE_BYTES as u32, 0].map(u32::to_le_bytes).concat();
    let meta = [words, [1_u64, 0, 0, 0, 1].map(u64::to_le_bytes).concat()].concat();
    let fnv = meta
        .iter()
        .fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3));
    let mut file = [vec![0; 16], meta, fnv.to_le_bytes().to_vec()].concat();
    file.resize(PAGE_BYTES, 0);
    std::fs::create_dir_all(data.join("member/snap"))?;
    Ok(std::fs::write(data.join("member/snap/db"), [file, root].concat())?)
}

fn leaf(entries: &[(Vec<u8>, Vec<u8>)], flags: u32) -> Vec<u8> {
    let mut page =
        [&[0; 8][..], &2_u16.to_le_bytes(), &(entries.len() as u16).to_le_bytes(), &[0; 4]].concat();
    let mut content = Vec::new();
    for (index, (key, value)) in entries.iter().enumerate() {
        let distance = (entries.len() - index) * 16 + content.len();
        page.extend(
            [flags, distance as u32, key.len() as u32, value.len() as u32].map(u32::to_le_bytes).concat(),
        );
        content.extend([&key[..], value].concat());
    }
    [page, content].concat()
}
