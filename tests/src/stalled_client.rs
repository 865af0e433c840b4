//! A client that stops reading. Its connection stays open with large flow-control windows, and nobody reads
//! from the socket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use anyhow::Result;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};

/// Large enough that flow control never stops the server from sending.
const WINDOW_BYTES: u32 = 1 << 30;

/// Switch that stops a connection from reading, for ever.
#[derive(Clone, Default)]
pub struct ReadSwitch(Arc<AtomicBool>);

impl ReadSwitch {
    /// Stops all reading.
    pub fn close(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Opens a connection that reads until its [`ReadSwitch`] is closed.
pub async fn connect(url: &str) -> Result<(Channel, ReadSwitch)> {
    let reads = ReadSwitch::default();
    let given = reads.clone();
    let connector = tower::service_fn(move |uri: Uri| {
        let reads = given.clone();
        async move {
            let address = uri.authority().map(ToString::to_string).unwrap_or_default();
            Ok::<_, io::Error>(TokioIo::new(StallableStream {
                stream: TcpStream::connect(address).await?,
                reads,
            }))
        }
    });
    let endpoint = Endpoint::from_shared(url.to_owned())?
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    Ok((endpoint.connect_with_connector(connector).await?, reads))
}

struct StallableStream {
    stream: TcpStream,
    reads: ReadSwitch,
}

impl AsyncRead for StallableStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // No waker is needed, because this connection never reads again.
        if this.reads.0.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        Pin::new(&mut this.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for StallableStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
