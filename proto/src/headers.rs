//! Access to the header of every message that has one of `pdpb`'s.

use crate::pdpb::ResponseHeader;

pub trait RequestWithHeader: Send + 'static {
    /// The cluster ID in the header, or 0 without a header.
    fn cluster_id(&self) -> u64;
}

pub trait ResponseWithHeader: Default {
    fn header_mut(&mut self) -> &mut Option<ResponseHeader>;
}

macro_rules! request_with_header {
    ($request:ty) => {
        impl RequestWithHeader for $request {
            fn cluster_id(&self) -> u64 {
                self.header.as_ref().map_or(0, |header| header.cluster_id)
            }
        }
    };
}

macro_rules! response_with_header {
    ($response:ty) => {
        impl ResponseWithHeader for $response {
            fn header_mut(&mut self) -> &mut Option<ResponseHeader> {
                &mut self.header
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/headers.rs"));
