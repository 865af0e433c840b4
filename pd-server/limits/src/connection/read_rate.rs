//! Closes connections to clients that are too slow. A client must read a minimum of the data that waits for
//! it. Otherwise it could keep this data in the server's memory as long as it likes. A client that does not
//! show which protocol it uses loses its connection, too.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::protocol_detection::ProtocolDetection;
use crate::{HEADER_WITHIN, READ_BYTES_MIN, READ_WITHIN};

/// A connection that fails if its client reads too slowly.
pub struct MinReadRate<S> {
    stream: S,
    limit: ReadRateLimit,
    /// `None` once the protocol is known.
    opening: Option<ProtocolDetection>,
    /// Exists while data waits for the client.
    waits: Option<UnreadBytes>,
}

/// The minimum that a client must read.
#[derive(Clone, Copy)]
struct ReadRateLimit {
    within: Duration,
    bytes: usize,
}

struct UnreadBytes {
    until: Pin<Box<Sleep>>,
    /// Number of bytes that the client must still read until then.
    left: usize,
}

impl<S> MinReadRate<S> {
    /// The time since `opened` counts for the limit until the first request. TLS may have taken a part of it.
    pub fn new(stream: S, opened: Instant) -> Self {
        let limit = ReadRateLimit { within: READ_WITHIN, bytes: READ_BYTES_MIN };
        let opening = ProtocolDetection::within(HEADER_WITHIN.saturating_sub(opened.elapsed()));
        Self { stream, limit, opening: Some(opening), waits: None }
    }

    /// Checks the result of writing `len` bytes.
    fn check_write(
        &mut self,
        cx: &mut Context<'_>,
        len: usize,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match written {
            Poll::Ready(Ok(taken)) => {
                let keeps_waiting = taken < len;
                self.waits = self.waits.take().filter(|waits| keeps_waiting && taken < waits.left);
                if let Some(waits) = &mut self.waits {
                    waits.left -= taken;
                }
                Poll::Ready(Ok(taken))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                let ReadRateLimit { within, bytes } = self.limit;
                let waits = self.waits.get_or_insert_with(|| UnreadBytes {
                    until: Box::pin(tokio::time::sleep(within)),
                    left: bytes,
                });
                waits.until.as_mut().poll(cx).map(|()| {
                    let text = format!("the client read less than {bytes} bytes in {within:?}");
                    Err(io::Error::new(io::ErrorKind::TimedOut, text))
                })
            }
        }
    }

    /// Checks the result of a flush or of the end of the stream. With TLS, the last part of the data waits in
    /// the stream, and no write shows that the client does not read it.
    fn check_flush(&mut self, cx: &mut Context<'_>, done: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
        if done.is_pending() {
            return self.check_write(cx, 0, Poll::Pending).map_ok(|_| ());
        }
        self.waits = None;
        done
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MinReadRate<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buf);
        let Some(opening) = &mut this.opening else { return read };
        if read.is_pending() {
            return opening.poll_limit(cx).map(|()| {
                let text = "the client sent no request in time";
                Err(io::Error::new(io::ErrorKind::TimedOut, text))
            });
        }
        if opening.is_over_with(&buf.filled()[before..]) {
            this.opening = None;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MinReadRate<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, buf);
        this.check_write(cx, buf.len(), written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, bufs);
        this.check_write(cx, bufs.iter().map(|buf| buf.len()).sum(), written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let flushed = Pin::new(&mut this.stream).poll_flush(cx);
        this.check_flush(cx, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let ended = Pin::new(&mut this.stream).poll_shutdown(cx);
        this.check_flush(cx, ended)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};

    use super::*;

    /// Number of bytes that the simulated socket accepts before the client reads.
    const SOCKET_BYTES: usize = 1_000;

    #[tokio::test]
    async fn a_client_that_reads_too_slowly_is_disconnected() {
        let (near, mut far) = duplex(SOCKET_BYTES);
        let limit = ReadRateLimit { within: Duration::from_millis(20), bytes: 100 };
        let mut stream = MinReadRate { limit, ..MinReadRate::new(near, Instant::now()) };
        let mut read = [0; 50];
        let (written, _) = tokio::join!(stream.write_all(&[7; 5_000]), far.read_exact(&mut read));
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut, "50 bytes are too few");
    }

    #[tokio::test]
    async fn a_client_that_leaves_the_last_part_unread_is_disconnected() {
        let (near, _far) = duplex(SOCKET_BYTES);
        let limit = ReadRateLimit { within: Duration::from_millis(20), bytes: 100 };
        let mut stream =
            MinReadRate { limit, ..MinReadRate::new(BufWriter::with_capacity(5_000, near), Instant::now()) };
        stream.write_all(&[7; 4_000]).await.unwrap();
        assert_eq!(stream.flush().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn a_client_that_sends_no_request_is_disconnected() {
        for said in ["", "P", "PRI * HTTP/2.0"] {
            let (near, mut far) = duplex(SOCKET_BYTES);
            let opening = Some(ProtocolDetection::within(Duration::from_millis(20)));
            let mut stream = MinReadRate { opening, ..MinReadRate::new(near, Instant::now()) };
            far.write_all(said.as_bytes()).await.unwrap();
            let ended = stream.read_to_end(&mut Vec::new()).await;
            assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut, "{said:?}");
        }
    }

    #[tokio::test]
    async fn a_client_may_be_silent_after_its_protocol_is_known() {
        let (near, mut far) = duplex(SOCKET_BYTES);
        let opening = Some(ProtocolDetection::within(Duration::ZERO));
        let mut stream = MinReadRate { opening, ..MinReadRate::new(near, Instant::now()) };
        far.write_all(b"GET").await.unwrap();
        stream.read_exact(&mut [0; 3]).await.unwrap();
        assert!(stream.opening.is_none() && futures::poll!(std::pin::pin!(stream.read_u8())).is_pending());
    }

    #[tokio::test]
    async fn a_client_that_reads_is_not_disconnected() {
        let (near, mut far) = duplex(SOCKET_BYTES);
        let limit = ReadRateLimit { within: Duration::from_secs(600), bytes: 5_000 };
        let mut stream = MinReadRate { limit, ..MinReadRate::new(near, Instant::now()) };
        assert_eq!(stream.write(&[7; 2_000]).await.unwrap(), SOCKET_BYTES);
        assert!(futures::poll!(std::pin::pin!(stream.write(&[7; 2_000]))).is_pending());
        assert_eq!(stream.waits.as_ref().map(|waits| waits.left), Some(5_000));
        let mut read = [0; 800];
        far.read_exact(&mut read).await.unwrap();
        assert_eq!(stream.write(&[7; 2_000]).await.unwrap(), 800);
        assert_eq!(stream.waits.as_ref().map(|waits| waits.left), Some(4_200), "the time runs on");
        far.read_exact(&mut read).await.unwrap();
        stream.write_all(&[7; 500]).await.unwrap();
        assert!(stream.waits.is_none(), "nothing waits any more: it may stay open for ever");
    }

    #[tokio::test]
    async fn vectored_writes_arrive_in_order() {
        let (near, mut far) = duplex(SOCKET_BYTES);
        let mut stream = MinReadRate::new(near, Instant::now());
        for gathered in [&[IoSlice::new(b"one")][..], &[IoSlice::new(b"and "), IoSlice::new(b"two")]] {
            let len = gathered.iter().map(|buf| buf.len()).sum::<usize>();
            let mut sent = 0;
            let mut left: Vec<IoSlice<'_>> = gathered.to_vec();
            let mut left = left.as_mut_slice();
            while sent < len {
                let taken = stream.write_vectored(left).await.unwrap();
                IoSlice::advance_slices(&mut left, taken);
                sent += taken;
            }
        }
        drop(stream);
        let mut read = String::new();
        far.read_to_string(&mut read).await.unwrap();
        assert_eq!(read, "oneand two");
    }
}
