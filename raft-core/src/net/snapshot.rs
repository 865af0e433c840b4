//! Transfer of a snapshot over the network. The first chunk brings the Raft message. Each chunk has a part of
//! the file, with a checksum.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::Cipher;
use futures::{Stream, StreamExt};
use prost::Message as _;
use proto::raftcore::{Envelope, SnapshotChunk, SnapshotDescriptor};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use super::{GreetError, Handshake, IDENTITY, Inbound, connect_admitted, failure};
use crate::snapshots::SYNC_EVERY_BYTES;

const CHUNK_BYTES: usize = 1 << 20;
/// If the next chunk does not arrive within this time, the transfer ends.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends a snapshot on a connection of its own, so that heartbeats do not wait behind it.
pub(super) async fn send(
    address: &str,
    handshake: &dyn Handshake,
    envelope: Envelope,
    file: std::fs::File,
    cipher: Cipher,
) -> Result<(), GreetError> {
    let unreadable = |e: std::io::Error| GreetError::Unreachable {
        address: address.into(),
        reason: format!("our own file: {e}"),
    };
    let total = match envelope
        .message
        .as_ref()
        .and_then(|message| message.snapshot.as_ref())
        .filter(|_| cipher.is_on())
    {
        // An encrypted file is longer than its content.
        Some(snapshot) => {
            SnapshotDescriptor::decode(snapshot.data.clone()).map_err(|e| unreadable(e.into()))?.bytes
        }
        None => file.metadata().map_err(unreadable)?.len(),
    };
    let mut client = connect_admitted(address, handshake).await?;
    let mut request = Request::new(chunks(envelope, total, cipher.reader(file)));
    request.metadata_mut().insert_bin(IDENTITY, MetadataValue::from_bytes(&handshake.greeting()));
    client.snapshot(request).await.map(|_| ()).map_err(|status| failure(address, &status))
}

/// The chunks of a file. A read error ends them early, which the receiver notices.
fn chunks(
    envelope: Envelope,
    total_bytes: u64,
    file: impl Read + Send + 'static,
) -> impl Stream<Item = SnapshotChunk> + Send {
    let state = (Some(envelope), file, 0);
    futures::stream::unfold(state, move |(mut envelope, mut file, offset)| async move {
        let first = envelope.is_some();
        if !first && offset >= total_bytes {
            return None;
        }
        let mut data = vec![0; CHUNK_BYTES.min(usize::try_from(total_bytes - offset).unwrap_or(CHUNK_BYTES))];
        let read = tokio::task::spawn_blocking(move || file.read_exact(&mut data).map(|()| (data, file)))
            .await
            .ok()?;
        let (data, file) = read
            .inspect_err(|error| tracing::warn!(%error, offset, "a snapshot file cannot be read"))
            .ok()?;
        let crc32 = crc32fast::hash(&data);
        let next = offset + data.len() as u64;
        let chunk =
            SnapshotChunk { envelope: envelope.take(), total_bytes, offset, data: data.into(), crc32 };
        Some((chunk, (envelope, file, next)))
    })
}

/// Receives a snapshot into a file. If that fails, the file is removed.
pub(super) async fn receive(
    chunks: impl Stream<Item = Result<SnapshotChunk, Status>> + Send,
    inbound: &dyn Inbound,
) -> Result<(Envelope, PathBuf), Status> {
    let path = inbound.snapshot_dir().join(format!("{:016x}.part", rand::random::<u64>()));
    let received = receive_into(chunks, &path, inbound).await;
    if received.is_err() {
        let _ = tokio::fs::remove_file(&path).await;
    }
    received.map(|envelope| (envelope, path))
}

async fn receive_into(
    chunks: impl Stream<Item = Result<SnapshotChunk, Status>> + Send,
    path: &Path,
    inbound: &dyn Inbound,
) -> Result<Envelope, Status> {
    let io = |e: std::io::Error| Status::internal(format!("{}: {e}", path.display()));
    let mut chunks = std::pin::pin!(chunks);
    let mut file = File::create_new(path).await.map_err(io)?;
    let (mut envelope, mut total, mut received) = (None, 0, 0);
    loop {
        let next = tokio::time::timeout(CHUNK_TIMEOUT, chunks.next()).await;
        let Some(chunk) = next.map_err(|_| Status::deadline_exceeded("the next chunk did not come"))? else {
            break;
        };
        let chunk = chunk?;
        if inbound.disk_full() {
            return Err(Status::resource_exhausted("the disk is full"));
        }
        if envelope.is_none() {
            envelope = chunk.envelope;
            total = chunk.total_bytes;
        }
        if envelope.as_ref().is_none_or(|e| e.message.is_none()) {
            return Err(Status::invalid_argument("the first chunk holds no message"));
        }
        if chunk.offset != received || received + chunk.data.len() as u64 > total {
            return Err(Status::data_loss(format!(
                "chunk at {} of {total} where {received} was due",
                chunk.offset
            )));
        }
        if crc32fast::hash(&chunk.data) != chunk.crc32 {
            return Err(Status::data_loss(format!("the chunk at {received} does not match its checksum")));
        }
        file.write_all(&inbound.cipher().frames(&chunk.data)).await.map_err(io)?;
        received += chunk.data.len() as u64;
        if received % SYNC_EVERY_BYTES < chunk.data.len() as u64 {
            file.flush().await.map_err(io)?;
            file.sync_data().await.map_err(io)?;
        }
    }
    // The whole file is checked against the snapshot's descriptor and synced before raft-rs gets the message.
    file.flush().await.map_err(io)?;
    match envelope {
        Some(envelope) if received == total => Ok(envelope),
        Some(_) => Err(Status::data_loss(format!("{received} of {total} bytes came"))),
        None => Err(Status::invalid_argument("no chunk came")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::eraftpb::Message;

    fn envelope() -> Envelope {
        Envelope { group_id: 3, message: Some(Message::default()), ..Envelope::default() }
    }

    async fn sent(bytes: &[u8], dir: &Path) -> Vec<SnapshotChunk> {
        let path = dir.join("made");
        std::fs::write(&path, bytes).unwrap();
        let file = std::fs::File::open(path).unwrap();
        chunks(envelope(), bytes.len() as u64, file).collect().await
    }

    struct Disk {
        dir: PathBuf,
        full: bool,
    }

    impl Inbound for Disk {
        fn envelope(&self, _envelope: Envelope) {}

        fn snapshot(&self, _envelope: Envelope, _file: PathBuf) {}

        fn snapshot_dir(&self) -> PathBuf {
            self.dir.clone()
        }

        fn disk_full(&self) -> bool {
            self.full
        }
    }

    async fn take(chunks: Vec<SnapshotChunk>, dir: &Path) -> Result<(Envelope, PathBuf), Status> {
        take_on(Disk { dir: dir.into(), full: false }, chunks).await
    }

    async fn take_on(disk: Disk, chunks: Vec<SnapshotChunk>) -> Result<(Envelope, PathBuf), Status> {
        receive(futures::stream::iter(chunks.into_iter().map(Ok)), &disk).await
    }

    #[tokio::test]
    async fn a_full_disk_takes_no_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let chunks = sent(&[7; 10], dir.path()).await;
        std::fs::remove_file(dir.path().join("made")).unwrap();
        let refused = take_on(Disk { dir: dir.path().into(), full: true }, chunks).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn files_of_every_size_arrive() {
        for size in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 17] {
            let dir = tempfile::tempdir().unwrap();
            let bytes: Vec<u8> = (0..size).map(|n| (n % 251) as u8).collect();
            let (got, file) = take(sent(&bytes, dir.path()).await, dir.path()).await.unwrap();
            assert_eq!(got, envelope());
            assert_eq!(std::fs::read(file).unwrap(), bytes);
        }
    }

    #[tokio::test]
    async fn a_damaged_file_is_refused_and_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let good = sent(&vec![7; 3 * CHUNK_BYTES], dir.path()).await;
        std::fs::remove_file(dir.path().join("made")).unwrap();
        let mut flipped = good.clone();
        flipped[1].data = vec![8; CHUNK_BYTES].into();
        let mut headless = good.clone();
        headless[0].envelope = None;
        let without = |at: usize| {
            let mut chunks = good.clone();
            chunks.remove(at);
            chunks
        };
        for (bad, word) in [
            (flipped, "checksum"),
            (without(1), "was due"),
            (without(2), "bytes came"),
            (headless, "no message"),
            (Vec::new(), "no chunk"),
        ] {
            let refused = take(bad, dir.path()).await.unwrap_err();
            assert!(refused.message().contains(word), "{refused}");
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        }
    }
}
