//! The start of a connection. HTTP/2 starts with a fixed preface. Until the received bytes show whether the
//! client uses HTTP/1 or HTTP/2, the timeouts of neither apply. Without the limit here, a client that sends
//! nothing, or too little, could keep its connection forever.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Sleep;

/// The first bytes of an HTTP/2 connection.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Exists until the protocol is known.
pub struct ProtocolDetection {
    until: Pin<Box<Sleep>>,
    /// Number of bytes of the preface that have arrived.
    matched: usize,
}

impl ProtocolDetection {
    pub fn within(limit: Duration) -> Self {
        Self { until: Box::pin(tokio::time::sleep(limit)), matched: 0 }
    }

    /// Checks the bytes that have arrived. Returns true once the protocol is known.
    pub fn is_over_with(&mut self, arrived: &[u8]) -> bool {
        let awaited = &PREFACE[self.matched..];
        self.matched += arrived.len().min(awaited.len());
        self.matched == PREFACE.len() || !awaited.starts_with(arrived)
    }

    /// Ready when the time is over.
    pub fn poll_limit(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.until.as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin() -> ProtocolDetection {
        ProtocolDetection::within(Duration::from_secs(60))
    }

    #[tokio::test]
    async fn detection_ends_once_the_protocol_is_known() {
        let bytes_needed = |text: &[u8]| {
            let mut opening = begin();
            text.iter().position(|byte| opening.is_over_with(&[*byte])).map(|at| at + 1)
        };
        assert_eq!(bytes_needed(b"GET / HTTP/1.1\r\n"), Some(1));
        assert_eq!(bytes_needed(b"POST / HTTP/1.1\r\n"), Some(2));
        assert_eq!(bytes_needed(PREFACE), Some(PREFACE.len()));
        assert_eq!(bytes_needed(&PREFACE[..PREFACE.len() - 1]), None);
        assert!(begin().is_over_with(&[PREFACE, b"and its first frame"].concat()));
        assert!(!begin().is_over_with(b""));
    }
}
