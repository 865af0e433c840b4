//! The file in which a member keeps its Regions, compared with two simple formats: protobuf messages in one file, and a
//! redb database with one key per Region. All three hold the same data.

// Included by path. With a dependency on `pd-server`, each change of the server would compile all tests again.
#[allow(dead_code, reason = "a member uses the rest")]
#[path = "../../../pd-server/member/src/region_sync/codec.rs"]
mod codec;
#[allow(dead_code, reason = "a member uses the rest")]
#[path = "../../../pd-server/member/src/region_sync/file.rs"]
mod file;

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use disk::{Batch, Check, Map};
use prost::Message;
use proto::metapb;
use proto::pdpb::RegionHeartbeatRequest;
use scheduler::{Peer, RegionEpoch, RegionId, RegionIndex, RegionLoader, RegionReader, RegionRef, Time};

use self::codec::{Encoder, decode};
use self::file::RegionFile;
use super::BenchPlan;
use super::regions::{ClusterSize, report};
use super::report::{Figure, FigureTarget as Goal};

/// Names and units of the values that [`Format::measure`] returns.
const FIGURES: [(&str, &str); 4] = [
    ("region_file_write_s", "s"),
    ("region_file_load_s", "s"),
    ("region_file_bytes", "bytes per Region"),
    ("region_file_change_bytes", "bytes written per change"),
];
/// Regions that are written again, as if they had changed. They lie far apart.
const CHANGES: usize = 1_000;
const NOW: Time = Time(1);
const BATCH: usize = 100_000;
const MESSAGES: &str = "messages";

struct Format {
    name: &'static str,
    /// Writes these Regions to a directory. The first call has all of them, and the next one those that have changed.
    write: fn(&Path, &RegionReader, &[RegionId]) -> Result<()>,
    /// Reads all Regions. The argument is their number.
    load: fn(&Path, usize) -> Result<RegionIndex>,
}

/// Members use the first one.
const FORMATS: [Format; 3] = [
    Format { name: "file of a member", write: write_file, load: load_file },
    Format { name: "protobuf messages", write: write_messages, load: load_messages },
    Format { name: "redb, a key per Region", write: write_keys, load: load_keys },
];

/// The target of each figure is the better value of the other formats.
pub fn figures(plan: &BenchPlan) -> Result<Vec<Figure>> {
    if !FIGURES.iter().any(|(name, _)| plan.wants(name)) {
        return Ok(Vec::new());
    }
    println!("region_file: {} Regions in {} formats", plan.regions(), FORMATS.len());
    let cluster = ClusterSize { regions: plan.regions(), stores: 10, empty_stores: 0 };
    let ids: Vec<RegionId> = (0..plan.regions()).map(|i| RegionId(cluster.id(i))).collect();
    let mut loader = RegionLoader::new(NOW, ids.len());
    for i in 0..plan.regions() {
        loader.push(&report(cluster.heartbeat(None, i, 0, 0)))?;
    }
    let index = loader.finish();
    let measured = FORMATS.iter().map(|format| format.measure(&index.reader(), &ids));
    let values = measured.collect::<Result<Vec<[f64; 4]>>>()?;
    let figure = |(nth, (name, unit)): (usize, (&'static str, &'static str))| {
        let best = values[1..].iter().map(|of_format| of_format[nth]).fold(f64::INFINITY, f64::min);
        Figure { name, value: values[0][nth], unit, target: Goal::AtMost(best) }
    };
    Ok(FIGURES.into_iter().enumerate().map(figure).collect())
}

impl Format {
    fn measure(&self, known: &RegionReader, ids: &[RegionId]) -> Result<[f64; 4]> {
        let changed: Vec<RegionId> =
            ids.iter().step_by(ids.len().div_ceil(CHANGES).max(1)).copied().collect();
        let folder = tempfile::tempdir()?;
        let began = Instant::now();
        (self.write)(folder.path(), known, ids)?;
        let write_s = began.elapsed().as_secs_f64();
        let mut bytes = 0;
        for entry in fs::read_dir(folder.path())? {
            bytes += entry?.metadata()?.len();
        }
        let before = written_bytes()?;
        (self.write)(folder.path(), known, &changed)?;
        let change_bytes = (written_bytes()? - before) as f64 / changed.len() as f64;
        let began = Instant::now();
        let loaded = (self.load)(folder.path(), ids.len())?.reader().len();
        let load_s = began.elapsed().as_secs_f64();
        ensure!(loaded == ids.len(), "{}: {loaded} Regions of {} came back", self.name, ids.len());
        let bytes = bytes as f64 / loaded as f64;
        print!("  {:<24} written in {write_s:.2} s, read in {load_s:.2} s, ", self.name);
        println!("{bytes:.0} bytes per Region, {change_bytes:.0} bytes written per change");
        Ok([write_s, load_s, bytes, change_bytes])
    }
}

/// Bytes that this process has written so far.
fn written_bytes() -> Result<u64> {
    let counters = fs::read_to_string("/proc/self/io")?;
    let written = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
    Ok(written.context("/proc/self/io has no wchar")?.parse()?)
}

fn write_file(folder: &Path, known: &RegionReader, ids: &[RegionId]) -> Result<()> {
    let mut file = RegionFile::new(folder, &disk::Cipher::default());
    let written = if file.read().is_some() { file.append(known, ids) } else { file.write_all(known) };
    Ok(written?)
}

fn load_file(folder: &Path, _: usize) -> Result<RegionIndex> {
    Ok(RegionFile::new(folder, &disk::Cipher::default()).read().context("the file is missing")?.load(NOW))
}

/// Writes protobuf messages to one file, each after its checksum and its length.
fn write_messages(folder: &Path, known: &RegionReader, ids: &[RegionId]) -> Result<()> {
    let mut file = File::options().create(true).append(true).open(folder.join(MESSAGES))?;
    for ids in ids.chunks(BATCH) {
        let mut records = Vec::new();
        known.region_refs_by_id(ids, |region| {
            let record = message(region).encode_length_delimited_to_vec();
            records.extend_from_slice(&crc32fast::hash(&record).to_le_bytes());
            records.extend_from_slice(&record);
        });
        file.write_all(&records)?;
    }
    Ok(file.sync_all()?)
}

fn load_messages(folder: &Path, regions: usize) -> Result<RegionIndex> {
    let mut rest = Bytes::from(fs::read(folder.join(MESSAGES))?);
    let mut loader = RegionLoader::new(NOW, regions);
    while !rest.is_empty() {
        let crc = rest.get_u32_le();
        let len = prost::decode_length_delimiter(&rest[..])?;
        let record = rest.split_to(prost::length_delimiter_len(len) + len);
        ensure!(crc32fast::hash(&record) == crc, "a message is damaged");
        loader.push(&report(RegionHeartbeatRequest::decode_length_delimited(record)?))?;
    }
    Ok(loader.finish())
}

fn message(region: &RegionRef<'_>) -> RegionHeartbeatRequest {
    let peer = |peer: Peer| metapb::Peer { id: peer.id.0, store_id: peer.store.0, ..Default::default() };
    let (term, size_kib, approximate_keys) = region.term_size_keys();
    let RegionEpoch { conf_ver, version } = region.epoch();
    let meta = metapb::Region {
        id: region.id().0,
        start_key: region.start_key(),
        end_key: region.end_key(),
        region_epoch: Some(metapb::RegionEpoch { conf_ver, version }),
        peers: region.peers().map(peer).collect(),
        ..Default::default()
    };
    let (leader, approximate_size) = (Some(peer(region.leader())), size_kib << 10);
    let region = Some(meta);
    RegionHeartbeatRequest { region, leader, term, approximate_size, approximate_keys, ..Default::default() }
}

/// Writes the record of each Region under its ID.
fn write_keys(folder: &Path, known: &RegionReader, ids: &[RegionId]) -> Result<()> {
    let map = open_map(folder)?;
    for ids in ids.chunks(BATCH) {
        let mut batch = Batch::default();
        known.region_refs_by_id(ids, |region| {
            let mut encoder = Encoder::default();
            encoder.push(region);
            batch.put(region.id().0.to_be_bytes(), encoder.into_records().into());
        });
        map.write(batch)?;
    }
    Ok(map.sync()?)
}

fn load_keys(folder: &Path, regions: usize) -> Result<RegionIndex> {
    let mut loader = RegionLoader::new(NOW, regions);
    for entry in open_map(folder)?.view()?.range(&[], &[u8::MAX; 9])? {
        decode(entry?.value(), |region| {
            // The caller counts the Regions, so it notices a refused one.
            let _ = loader.push(region);
        })?;
    }
    Ok(loader.finish())
}

fn open_map(folder: &Path) -> Result<Map> {
    Ok(Map::open(folder, 128 << 20, Check::OnRead, &Arc::default())?)
}
