//! Bootstrap of a cluster. The first store sends its own record and the first Region, which covers the whole
//! key space.

use bytes::Bytes;
use pd_kv::keys::{self, Keys};
use pd_kv::state::{Compare, Op, Txn};
use prost::Message;
use proto::metapb;

/// Why a bootstrap request was rejected. Stores log these texts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadBootstrap {
    #[error("missing store meta for bootstrap {0}")]
    NoStore(u64),
    #[error("invalid zero store id")]
    ZeroStore,
    #[error("missing region meta for bootstrap {0}")]
    NoRegion(u64),
    /// The first Region does not cover the whole key space.
    #[error("invalid first region key range, must all be empty for bootstrap {0}")]
    KeyRange(u64),
    #[error("invalid zero region id")]
    ZeroRegion,
    #[error("invalid first region peer count {found}, must be 1 for bootstrap {cluster_id}")]
    PeerCount {
        /// Number of peers in the request.
        found: usize,
        cluster_id: u64,
    },
    #[error("invalid peer store id {found} != {store} for bootstrap {cluster_id}")]
    PeerStore {
        /// The store that the peer names.
        found: u64,
        store: u64,
        cluster_id: u64,
    },
    #[error("invalid zero peer id")]
    ZeroPeer,
}

/// Checks the two records of a request, and returns them.
pub fn check(
    cluster_id: u64,
    store: Option<metapb::Store>,
    region: Option<metapb::Region>,
) -> Result<(metapb::Store, metapb::Region), BadBootstrap> {
    let store = store.ok_or(BadBootstrap::NoStore(cluster_id))?;
    if store.id == 0 {
        return Err(BadBootstrap::ZeroStore);
    }
    let region = region.ok_or(BadBootstrap::NoRegion(cluster_id))?;
    if !region.start_key.is_empty() || !region.end_key.is_empty() {
        return Err(BadBootstrap::KeyRange(cluster_id));
    }
    if region.id == 0 {
        return Err(BadBootstrap::ZeroRegion);
    }
    let [peer] = region.peers.as_slice() else {
        return Err(BadBootstrap::PeerCount { found: region.peers.len(), cluster_id });
    };
    if peer.store_id != store.id {
        return Err(BadBootstrap::PeerStore { found: peer.store_id, store: store.id, cluster_id });
    }
    if peer.id == 0 {
        return Err(BadBootstrap::ZeroPeer);
    }
    Ok((store, region))
}

/// The transaction that creates the cluster. It changes nothing if a cluster exists.
pub fn transaction(
    keys: &Keys,
    cluster_id: u64,
    max_replicas: u64,
    now_ns: u64,
    store: &metapb::Store,
    region: &metapb::Region,
) -> Txn {
    let cluster =
        metapb::Cluster { id: cluster_id, max_peer_count: u32::try_from(max_replicas).unwrap_or(u32::MAX) };
    Txn::default()
        .when(Compare::absent(keys.cluster()))
        // A tool may change the group's cluster ID concurrently.
        .when(Compare::value(keys::CLUSTER_ID, keys::encode_be(cluster_id)))
        .then(Op::put(keys.cluster(), Bytes::from(cluster.encode_to_vec())))
        .then(Op::put(keys.bootstrap_time(), keys::encode_be(now_ns)))
        .then(Op::put(keys.store(store.id), Bytes::from(store.encode_to_vec())))
        .then(Op::put(keys.region(region.id), Bytes::from(region.encode_to_vec())))
}

#[cfg(test)]
mod tests {
    use proto::metapb;

    use super::{BadBootstrap, check};

    struct Given {
        store: Option<metapb::Store>,
        region: Option<metapb::Region>,
    }

    #[test]
    fn only_a_whole_key_space_on_the_store_itself_will_do() {
        let good = || Given {
            store: Some(metapb::Store { id: 1, ..Default::default() }),
            region: Some(metapb::Region {
                id: 2,
                peers: vec![metapb::Peer { id: 3, store_id: 1, ..Default::default() }],
                ..Default::default()
            }),
        };
        let checked = |given: Given| check(9, given.store, given.region);
        type Change = fn(&mut Given);
        fn region(given: &mut Given) -> &mut metapb::Region {
            given.region.as_mut().unwrap()
        }
        let table: &[(Change, BadBootstrap)] = &[
            (|r| r.store = None, BadBootstrap::NoStore(9)),
            (|r| r.store.as_mut().unwrap().id = 0, BadBootstrap::ZeroStore),
            (|r| r.region = None, BadBootstrap::NoRegion(9)),
            (|r| region(r).start_key = "a".into(), BadBootstrap::KeyRange(9)),
            (|r| region(r).end_key = "a".into(), BadBootstrap::KeyRange(9)),
            (|r| region(r).id = 0, BadBootstrap::ZeroRegion),
            (|r| region(r).peers.clear(), BadBootstrap::PeerCount { found: 0, cluster_id: 9 }),
            (
                |r| region(r).peers[0].store_id = 7,
                BadBootstrap::PeerStore { found: 7, store: 1, cluster_id: 9 },
            ),
            (|r| region(r).peers[0].id = 0, BadBootstrap::ZeroPeer),
        ];
        assert!(checked(good()).is_ok());
        for (change, error) in table {
            let mut given = good();
            change(&mut given);
            assert_eq!(checked(given).as_ref(), Err(error));
        }
    }
}
