//! Connects a socket with the [`Priority`] of its connection.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::priority::{Priority, is_low_thread};

/// A connection whose writes count for its priority, and whose socket follows its task to other threads.
pub struct PrioritizedStream {
    stream: Stream,
    priority: Priority,
    /// Whether the threads of low priority wait for the events of the socket.
    is_registered_low: bool,
}

impl PrioritizedStream {
    /// Threads of normal priority have accepted `stream`.
    pub fn new(stream: Stream, priority: Priority) -> Self {
        Self { stream, priority, is_registered_low: false }
    }

    /// Returns the stream, after it has registered the socket with the current threads. Otherwise each packet of a busy
    /// client would still wake the threads of timestamps.
    fn here(&mut self) -> Pin<&mut Stream> {
        if self.is_registered_low != is_low_thread() {
            self.is_registered_low = is_low_thread();
            let socket = self.stream.socket();
            // Without a free file descriptor, the former threads go on to report the events.
            if let Ok(copy) =
                socket.as_fd().try_clone_to_owned().and_then(|fd| TcpStream::from_std(fd.into()))
            {
                *socket = copy;
            }
        }
        Pin::new(&mut self.stream)
    }

    fn count(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.priority.count_write(bytes);
        }
        written
    }
}

impl AsyncRead for PrioritizedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().here().poll_read(cx, buf)
    }
}

impl AsyncWrite for PrioritizedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.here().poll_write(cx, buf);
        self.count(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.here().poll_write_vectored(cx, bufs);
        self.count(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().here().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().here().poll_shutdown(cx)
    }
}
