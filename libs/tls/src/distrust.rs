//! Finds open connections whose certificate would not be accepted any more. TLS itself checks a certificate
//! only when a connection is opened.

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use rustls::pki_types::UnixTime;
use tokio::time::sleep;

use crate::{Stream, Tls};

/// Pause between two checks of a connection. Each connection has its own pause, so that not all clients
/// connect again at the same time.
const PAUSE: Duration = Duration::from_secs(10);

impl Tls {
    /// Waits until the certificate files have changed so that this process no longer accepts the client.
    /// Without such a change, it waits for ever. It does not matter if the client's certificate expires
    /// meanwhile.
    pub fn distrust(&self, stream: &Stream) -> impl Future<Output = ()> + Send + use<> {
        let (tls, chain, opened) = (self.clone(), stream.peer_chain(), UnixTime::now());
        async move {
            if chain.is_empty() {
                return pending().await;
            }
            let mut checked = Weak::new();
            loop {
                sleep(PAUSE).await;
                let Some(configs) = tls.configs() else { continue };
                let newest = Arc::downgrade(&configs);
                if !newest.ptr_eq(&checked) {
                    if !configs.accepts(&chain, opened) {
                        return;
                    }
                    checked = newest;
                }
            }
        }
    }
}
