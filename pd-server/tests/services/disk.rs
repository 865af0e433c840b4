//! Tests a disk on which writes fail, although it has space left.

use proto::meta_storagepb::PutRequest;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;

use crate::server::Server;

/// No file can be larger than 64 MiB (blocks of 512 bytes). A write beyond that fails, and does not kill the
/// process.
const LIMITS: &str = "trap '' XFSZ; ulimit -f 131072";
const VALUE_BYTES: usize = 1 << 20;
/// Several times the size limit of a file, in writes of 1 MiB.
const WRITES_MAX: u32 = 300;

#[tokio::test]
async fn a_member_that_cannot_write_ends_as_a_program_that_failed() {
    let mut server = Server::within(LIMITS);
    server.connect().await;
    let mut meta = MetaStorageClient::connect(server.url()).await.unwrap();
    let mut taken = 0;
    loop {
        let put =
            PutRequest { key: "/a".into(), value: vec![b'v'; VALUE_BYTES].into(), ..Default::default() };
        if meta.put(put).await.is_err() {
            break;
        }
        taken += 1;
        assert!(taken < WRITES_MAX, "the disk is never full");
    }
    assert!(taken > 0);
    assert_eq!(server.wait_for_end(), Some(1), "after {taken} writes");
}
