//! Reads of key ranges, with all of etcd's options.

use std::time::Duration;

use pd_kv::state::{KeyRange, KeyValue, KvError, RangeResult, Revision};
use pd_member::pd::Pd;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use tokio::time::timeout;
use tonic::{Response, Status};

use super::{errors, header};
use crate::dispatch::call::Call;
use crate::dispatch::rpcs::RpcResult;
use crate::ranges::{self, CarriesKeys, FoundRange, RangeQuery, signed};

/// How long a read waits for a revision that this member has not applied yet. The client may know it from
/// another member.
const REVISION_WAIT: Duration = Duration::from_secs(1);

/// How the keys of a response are selected and sorted.
#[derive(Clone, Copy)]
pub struct RangeOptions {
    order: SortOrder,
    target: SortTarget,
    /// First and last revision. 0 means no limit.
    modified: (i64, i64),
    created: (i64, i64),
}

/// Waits for a moment until this member has the revision that a client asks for. If it does not come, the
/// read rejects it.
pub async fn wait_for_revision(pd: &Pd, asked: &RangeRequest) {
    if let Some(revision) = ranges::revision(asked.revision) {
        let mut announced = pd.kv.announced();
        let _ = timeout(REVISION_WAIT, announced.wait_for(|state| state.revision >= revision)).await;
    }
}

/// Reads a range as it was applied here. With `newest`, the response shows nothing of later revisions.
pub async fn read(call: &Call, asked: RangeRequest, newest: Option<Revision>) -> RpcResult<RangeResponse> {
    if asked.key.is_empty() {
        return Err(errors::empty_key());
    }
    let choice = RangeOptions::of(&asked)?;
    let (limit, revision) = (ranges::limit(asked.limit), ranges::revision(asked.revision).or(newest));
    if let Some((asked, newest)) = revision.zip(newest).filter(|(asked, newest)| asked > newest) {
        return Err(errors::of_state(KvError::Future { asked, newest }));
    }
    let range = KeyRange::from_etcd(asked.key, asked.range_end);
    let keys_only = asked.keys_only || asked.count_only;
    let found = if choice.is_everything_in_order() {
        // Counting does not need the keys themselves.
        let limit = if asked.count_only { 1 } else { limit };
        ranges::read::<RangeResponse>(call, RangeQuery { range, limit, revision, keys_only }).await
    } else {
        let choose = move |kvs: &mut Vec<KeyValue>| choice.choose(kvs, limit, keys_only);
        ranges::choose(call, range, revision, move |kv| choice.has(kv), choose).await
    };
    let found: FoundRange = found.map_err(errors::of_read)?;
    let head = RangeResponse {
        header: Some(header(call.pd(), newest.unwrap_or(found.revision))),
        kvs: Vec::new(),
        more: found.more && !asked.count_only,
        count: signed(found.count),
    };
    if asked.count_only {
        return Ok(Response::new(head));
    }
    found.into_response(head)
}

impl RangeOptions {
    pub fn of(asked: &RangeRequest) -> Result<Self, Status> {
        let unknown = |_| Status::invalid_argument("etcdserver: invalid sort option");
        Ok(Self {
            order: SortOrder::try_from(asked.sort_order).map_err(unknown)?,
            target: SortTarget::try_from(asked.sort_target).map_err(unknown)?,
            modified: (asked.min_mod_revision, asked.max_mod_revision),
            created: (asked.min_create_revision, asked.max_create_revision),
        })
    }

    /// Whether all keys are selected, in their natural order.
    pub fn is_everything_in_order(&self) -> bool {
        let has_order = self.target == SortTarget::Key && self.order != SortOrder::Descend;
        has_order && self.modified == (0, 0) && self.created == (0, 0)
    }

    fn has(&self, kv: &KeyValue) -> bool {
        let is_within = |revision: Revision, (first, last): (i64, i64)| {
            let revision = signed(revision.0);
            (first == 0 || revision >= first) && (last == 0 || revision <= last)
        };
        is_within(kv.mod_revision, self.modified) && is_within(kv.create_revision, self.created)
    }

    /// Sorts the keys and keeps the first `limit` of them. Returns whether there were more.
    fn choose(&self, kvs: &mut Vec<KeyValue>, limit: usize, keys_only: bool) -> bool {
        let ascending = |a: &KeyValue, b: &KeyValue| match self.target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        // Equal ones stay in the order of their keys.
        match self.order {
            SortOrder::Descend => kvs.sort_by(|a, b| ascending(b, a)),
            SortOrder::None | SortOrder::Ascend => kvs.sort_by(ascending),
        }
        let has_more = kvs.len() > limit;
        kvs.truncate(limit);
        if keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        has_more
    }

    /// The response to a read within a transaction, which has returned all keys of the range unless they are
    /// in order.
    pub fn response(&self, asked: &RangeRequest, mut found: RangeResult) -> RangeResponse {
        if !self.is_everything_in_order() {
            found.kvs.retain(|kv| self.has(kv));
            found.more = self.choose(&mut found.kvs, ranges::limit(asked.limit), false);
        }
        if asked.keys_only {
            found.kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        let kvs = if asked.count_only { Vec::new() } else { found.kvs };
        RangeResponse {
            header: None,
            kvs: kvs.into_iter().map(Into::into).collect(),
            more: found.more && !asked.count_only,
            count: signed(found.count),
        }
    }
}

impl CarriesKeys for RangeResponse {
    fn carry(&mut self, kvs: Vec<KeyValue>) {
        self.kvs.extend(kvs.into_iter().map(Into::into));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(key: &'static str, value: &'static str, created: u64, modified: u64, version: u64) -> KeyValue {
        KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: Revision(created),
            mod_revision: Revision(modified),
            version,
            lease: 0,
        }
    }

    /// The keys of a response, and whether there are more.
    fn keys(asked: RangeRequest) -> (String, bool) {
        let choice = RangeOptions::of(&asked).unwrap();
        let all = [kv("a", "3", 1, 9, 5), kv("b", "1", 4, 4, 1), kv("c", "2", 2, 6, 2)];
        let mut kvs: Vec<KeyValue> = all.into_iter().filter(|kv| choice.has(kv)).collect();
        let more = choice.choose(&mut kvs, ranges::limit(asked.limit), asked.keys_only);
        (kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect(), more)
    }

    #[test]
    fn keys_come_in_the_order_that_is_asked_for() {
        let sorted = |target: SortTarget, order: SortOrder, limit| {
            let (sort_target, sort_order) = (target.into(), order.into());
            keys(RangeRequest { sort_target, sort_order, limit, ..Default::default() })
        };
        assert_eq!(sorted(SortTarget::Key, SortOrder::Descend, 0), ("cba".into(), false));
        assert_eq!(sorted(SortTarget::Key, SortOrder::Descend, 1), ("c".into(), true));
        assert_eq!(sorted(SortTarget::Create, SortOrder::Ascend, 2), ("ac".into(), true));
        assert_eq!(sorted(SortTarget::Mod, SortOrder::Descend, 3), ("acb".into(), false));
        assert_eq!(sorted(SortTarget::Version, SortOrder::None, 0), ("bca".into(), false));
        assert_eq!(sorted(SortTarget::Value, SortOrder::Ascend, 0), ("bca".into(), false));
    }

    #[test]
    fn revisions_choose_keys_with_both_ends() {
        let modified = |min_mod_revision, max_mod_revision| {
            keys(RangeRequest { min_mod_revision, max_mod_revision, ..Default::default() }).0
        };
        assert_eq!((modified(6, 0), modified(0, 6), modified(5, 6)), ("ac".into(), "bc".into(), "c".into()));
        let created = |min_create_revision, max_create_revision| {
            keys(RangeRequest { min_create_revision, max_create_revision, ..Default::default() }).0
        };
        assert_eq!((created(2, 0), created(0, 2), created(5, 0)), ("bc".into(), "ac".into(), String::new()));
    }
}
