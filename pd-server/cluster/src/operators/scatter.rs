//! Splits and scatters Regions for clients that wait until it is done, such as TiDB for a new table.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use scheduler::{OperatorRequest, Refusal, RegionId, SplitPolicy};
use tokio::time::{Instant, sleep};

use crate::regions::keyspaces::missing_borders;
use crate::{CallError, Cluster};

/// Most repetitions of a scatter, and the pauses before them. Each pause is twice as long as the one before.
const RETRIES_MAX: u64 = 30;
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Longest wait until the stores have split their Regions, and the time between two looks.
const SPLIT_WITHIN: Duration = Duration::from_secs(60);
const SPLIT_POLL: Duration = Duration::from_millis(100);
/// Most keys that are looked up without a pause, because the same threads give out timestamps.
const KEYS_LOOKED_UP: usize = 4_096;
/// Most keys in one operator, and their bytes. Further keys follow once the stores have split at these.
const KEYS_AT_ONCE: usize = 1_024;
const KEY_BYTES_AT_ONCE: usize = 64 << 10;

/// The result of a request to scatter Regions.
#[derive(Debug)]
pub struct Scattered {
    /// Number of Regions in the request.
    pub requested: usize,
    /// The Regions that stay where they are, each with the reason.
    pub failed: Vec<(RegionId, Refusal)>,
}

impl Scattered {
    /// Percentage of the Regions whose operators have started or are queued, or that are in the right place
    /// already.
    pub fn finished_percentage(&self) -> u64 {
        percentage(self.requested.saturating_sub(self.failed.len()), self.requested)
    }
}

/// `part` of `all` in percent, rounded down. 100 if there is nothing to do.
pub fn percentage(part: usize, all: usize) -> u64 {
    (part as u64 * 100).checked_div(all as u64).unwrap_or(100)
}

impl Cluster {
    /// Starts operators that spread the Regions of a group over the stores. Regions that are rejected are
    /// tried again up to `retries` times. Regions with data queue for the store limits unless `skips_limits`
    /// is set. The error is `BadRequest` if the name of the group is too long.
    pub async fn scatter(
        &self,
        regions: Vec<RegionId>,
        group: &str,
        retries: u64,
        skips_limits: bool,
    ) -> Result<Scattered, CallError> {
        let requested = regions.len();
        let mut left = regions;
        let mut retries = retries.min(RETRIES_MAX);
        let mut pause = PAUSE_MIN;
        loop {
            let mut failed: Vec<(RegionId, Refusal)> = Vec::new();
            for region in left {
                let request = OperatorRequest::Scatter { region, group: group.to_owned(), skips_limits };
                request.check()?;
                let refusal = match self.add_operator(request).await {
                    Ok(_) => None,
                    Err(CallError::Planner(refusal)) => Some(refusal),
                    Err(error) => return Err(error),
                };
                let refusal = refusal.filter(|refusal| {
                    !matches!(refusal, Refusal::NothingToDo(_) | Refusal::ScatterQueued(_))
                });
                failed.extend(refusal.map(|refusal| (region, refusal)));
            }
            if failed.is_empty() || retries == 0 {
                return Ok(Scattered { requested, failed });
            }
            retries -= 1;
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
            left = failed.into_iter().map(|(region, _)| region).collect();
        }
    }

    /// Splits Regions at these keys, and waits until the stores have done so. Returns the Regions that start
    /// at one of the keys. They are fewer than the keys if the time was too short. Rejected immediately while
    /// scheduling is halted, and if a key is too long.
    pub async fn split_at(&self, keys: &BTreeSet<Bytes>) -> Result<Vec<RegionId>, CallError> {
        if self.halted() {
            return Err(CallError::Planner(Refusal::Halted));
        }
        if let Some(long) = keys.iter().find(|key| key.len() > KEY_BYTES_AT_ONCE) {
            let text = format!(
                "split_keys: a key has {} bytes, at most {KEY_BYTES_AT_ONCE} are allowed",
                long.len()
            );
            return Err(Refusal::BadRequest(text.into()).into());
        }
        let until = Instant::now() + SPLIT_WITHIN;
        let keys: Vec<&Bytes> = keys.iter().collect();
        let mut regions = Vec::new();
        for some in keys.chunks(KEYS_LOOKED_UP) {
            self.split_at_some(some, until).await?;
            regions.extend(some.iter().filter_map(|key| self.starts_at(key)));
            tokio::task::yield_now().await;
        }
        Ok(regions)
    }

    fn starts_at(&self, key: &Bytes) -> Option<RegionId> {
        let region = self.regions().get(key).filter(|region| region.meta.start_key == *key);
        region.map(|region| region.meta.id)
    }

    /// Splits Regions at these keys until all are done or the time is over.
    async fn split_at_some(&self, keys: &[&Bytes], until: Instant) -> Result<(), CallError> {
        loop {
            let missing = missing_borders(self, keys.iter().copied());
            if missing.is_empty() || Instant::now() >= until {
                return Ok(());
            }
            for (region, keys) in missing {
                let keys = first_keys(keys);
                let split = OperatorRequest::Split { region, policy: SplitPolicy::UseKey, keys };
                match self.add_operator(split).await {
                    // A refusal can be temporary. The Region may have an operator, or may not be known yet.
                    Ok(_) | Err(CallError::Planner(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            sleep(SPLIT_POLL).await;
        }
    }
}

/// The first keys, as many as one operator may have.
fn first_keys(keys: Vec<Bytes>) -> Vec<Bytes> {
    let mut bytes = 0;
    let fits = |key: &Bytes| {
        bytes += key.len();
        bytes <= KEY_BYTES_AT_ONCE
    };
    keys.into_iter().take(KEYS_AT_ONCE).take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::{Bytes, KEY_BYTES_AT_ONCE, KEYS_AT_ONCE, first_keys, percentage};

    #[test]
    fn a_percentage_is_100_only_when_all_is_done() {
        assert_eq!(
            [percentage(0, 1), percentage(199, 200), percentage(7, 7), percentage(0, 0)],
            [0, 99, 100, 100]
        );
    }

    #[test]
    fn an_operator_has_a_limited_number_of_keys() {
        assert_eq!(first_keys(vec![Bytes::from_static(b"k"); KEYS_AT_ONCE + 1]).len(), KEYS_AT_ONCE);
        let long = Bytes::from(vec![0; KEY_BYTES_AT_ONCE / 2]);
        assert_eq!(first_keys(vec![long; 3]).len(), 2);
    }
}
