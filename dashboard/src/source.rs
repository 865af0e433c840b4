//! The interface through which this crate gets its data from the server.

use api::{Health, MemberList, MemberRow, View};
use futures::future::BoxFuture;
use tokio::sync::watch;

/// How much data to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// Health status and figures. This is enough for the time series while no page is open.
    Figures,
    /// Stores and operators too.
    Rows,
}

/// The server's side of the interface. The futures run on the dashboard's own thread. Each must end within
/// about a second, and nothing else in the server may wait for them.
pub trait Source: Send + Sync + 'static {
    fn own(&self) -> MemberRow;

    /// This member's data about the cluster while it leads. `None` if it does not lead, or cannot respond at
    /// the moment.
    fn lead_view(&self, depth: Depth) -> BoxFuture<'static, Option<View>>;

    /// Reads all data, from this member and from others.
    fn read(&self, depth: Depth) -> BoxFuture<'static, SourceView>;

    /// Changes after an event that the page must show immediately, such as a leader change.
    fn urgent_changes(&self) -> watch::Receiver<u64>;
}

/// The result of one read.
#[derive(Clone, Debug)]
pub struct SourceView {
    /// Time of the read, in ms since 1970.
    pub as_of_ms: u64,
    pub member: String,
    /// `None` before the first leader has chosen the cluster ID.
    pub cluster_id: Option<String>,
    /// This member's own health status. It is shown if the leader's is not available.
    pub own_health: Health,
    /// The leader's data, if there is a leader and it responded.
    pub view: Option<View>,
    pub members: MemberList,
}
