//! The file in which etcd stores its state: B+ trees of pages (bbolt).

mod read;
mod write;

pub(crate) use self::read::Database;
pub(crate) use self::write::{Bucket, encode};

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;
const HEADER_BYTES: usize = 16;
/// Size of each entry at the start of a page, in bytes.
const ENTRY_BYTES: usize = 16;
const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
/// Marks an entry of a leaf that is a bucket.
const BUCKET: u32 = 0x01;

/// The checksum of a meta page: FNV-1a.
fn checksum(meta: &[u8]) -> u64 {
    meta.iter()
        .fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}
