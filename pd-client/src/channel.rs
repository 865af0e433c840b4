//! One connection per address. It is opened at its first use and kept alive.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use proto::keyspacepb::keyspace_client::KeyspaceClient;
use proto::pdpb::pd_client::PdClient;
use tls::Tls;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

use crate::endpoint::Address;
use crate::{Credentials, Options};

/// A channel that adds the credentials to each call. All of a member's gRPC services share it.
pub(crate) type Connection = InterceptedService<Channel, Credentials>;
pub(crate) type Stub = PdClient<Connection>;

/// Interval between pings on a connection without traffic. PD's servers permit no shorter interval than 5 s.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// If a ping has no response for this long, the connection is closed, and every call on it fails.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Most bytes in a response. A scan of all Regions of a large cluster is long. PD has the same limit for
/// requests.
const RESPONSE_BYTES_MAX: usize = 160 << 20;

/// The open connections of one client, one per address. Discovery limits the number of addresses.
#[derive(Debug)]
pub(crate) struct Channels {
    open: Mutex<BTreeMap<Address, Channel>>,
    connect_timeout: Duration,
    tls: Tls,
    credentials: Credentials,
}

impl Channels {
    pub fn new(options: &Options, tls: Tls, credentials: Credentials) -> Channels {
        let connect_timeout = options.connect_timeout;
        Channels { open: Mutex::new(BTreeMap::new()), connect_timeout, tls, credentials }
    }

    /// How the connections are protected.
    pub fn tls(&self) -> &Tls {
        &self.tls
    }

    /// The connection to `address`. It is opened at its first use.
    pub fn connection(&self, address: &Address) -> Connection {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = open.entry(address.clone()).or_insert_with(|| self.dial(address)).clone();
        InterceptedService::new(channel, self.credentials.clone())
    }

    pub fn stub(&self, address: &Address) -> Stub {
        pd_stub(self.connection(address))
    }

    /// Forgets the connection, so that the next use opens a new one. The connection to a stopped process
    /// stays open, but nothing responds on it.
    pub fn drop(&self, address: &Address) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(address);
    }

    /// Forgets the connections to all but `wanted`.
    pub fn keep_only(&self, wanted: &[Address]) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|address, _| wanted.contains(address));
    }

    fn dial(&self, address: &Address) -> Channel {
        let endpoint = self.tls.endpoint(address.as_str());
        let endpoint = endpoint
            .expect("an Address has been parsed as a URI before")
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        self.tls.lazy_channel(&endpoint)
    }
}

pub(crate) fn pd_stub(connection: Connection) -> Stub {
    PdClient::new(connection).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

pub(crate) fn keyspace_stub(connection: Connection) -> KeyspaceClient<Connection> {
    KeyspaceClient::new(connection).max_decoding_message_size(RESPONSE_BYTES_MAX)
}
