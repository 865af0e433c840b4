use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tracing::warn;

use super::LogThrottle;

/// Pause after a failure, for example when no file descriptors are left, so that the loop does not spin.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub struct Accepting {
    failing: LogThrottle,
}

impl Accepting {
    /// Waits for the next connection, without a time limit. `TCP_NODELAY` is set, because otherwise a small
    /// message waits for the acknowledgement of the one before, which costs 40 ms.
    pub async fn next(&mut self, listener: &TcpListener) -> TcpStream {
        loop {
            let accepted = listener.accept().await.and_then(|(stream, _)| {
                stream.set_nodelay(true)?;
                Ok(stream)
            });
            match accepted {
                Ok(stream) => return stream,
                Err(error) if self.failing.is_due() => warn!(%error, "cannot accept connections"),
                Err(_) => {}
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
