//! Tests connections on which clients send nothing.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::timeout;

use crate::server::{Server, TIMEOUT};

/// More connections than the server accepts. It accepts as many as half of its limit for file descriptors.
/// The connections come from two client addresses, because one address gets at most three quarters of that.
const SILENT: u8 = 110;
const LIMITS: &str = "ulimit -n 200";

#[tokio::test]
async fn silent_connections_do_not_lock_others_out() {
    let server = Server::within(LIMITS);
    let mut pd = server.connect().await;
    let mut silent = Vec::new();
    for at in 0..SILENT {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from(([127, 0, 0, 2 + at / 2 % 2], 0))).unwrap();
        let mut connection = socket.connect(server.client.parse().unwrap()).await.unwrap();
        if at % 2 == 0 {
            connection.write_all(b"P").await.unwrap();
        }
        silent.push(connection);
    }
    // This connection is behind all the silent ones in the queue.
    let (status, _) = timeout(TIMEOUT, server.http("GET", "/pd/api/v1/version")).await.unwrap();
    assert_eq!(status, 200);
    let read = timeout(TIMEOUT, silent[0].read(&mut [0; 1])).await.expect("it stays open");
    assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    // A client that has already sent a request can be silent for longer.
    let request = proto::pdpb::GetMembersRequest::default();
    let members = pd.client.get_members(request).await.unwrap().into_inner().members;
    assert_eq!(members.len(), 1);
}
