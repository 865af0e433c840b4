//! Jobs of `balance-range-scheduler`. Each spreads the Regions of key ranges evenly over the stores, one job
//! after another.

use std::time::Duration;

use scheduler::{SchedulerName, Spread};
use serde::{Deserialize, Serialize};

use super::HexRange;
use crate::config::SchedulerEntry;
use crate::config::value::parse_duration;

/// A job that is over is listed for this long, as in tikv/pd: one week, in ms.
const KEPT_MS: u64 = 7 * 24 * 3_600_000;
/// Maximum number of jobs in the list. Older jobs that are over make way for new ones.
const JOBS_MAX: usize = 32;
/// Maximum number of key ranges of a job. TiDB sends up to one for each partition of a table.
const RANGES_MAX: usize = 8_192;
/// Maximum number of bytes in the name of a job. TiDB joins the names of the schema, the table and the chosen
/// partitions.
const ALIAS_BYTES_MAX: usize = 64 << 10;
/// Jobs that are over also make way if the list has more bytes. It is part of the configuration, whose size
/// is limited.
const KEPT_BYTES_MAX: usize = 512 << 10;

/// Longest time of a job that names none, as in tikv/pd.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The kind of replicas that a job spreads evenly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobRule {
    #[serde(rename = "leader-scatter")]
    Leaders,
    #[serde(rename = "peer-scatter")]
    Peers,
    #[serde(rename = "learner-scatter")]
    Learners,
}

/// The stores on which replicas are spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobEngine {
    Tikv,
    Tiflash,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobStatus {
    Pending,
    Running,
    Finished,
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RangeJob {
    pub job_id: u64,
    pub rule: JobRule,
    pub engine: JobEngine,
    /// Longest time of the job, in ns.
    pub timeout: u64,
    pub ranges: Vec<HexRange>,
    /// The name that the user gave.
    pub alias: String,
    /// When the job began, in ms since 1970, like the other times.
    #[serde(default)]
    pub start: Option<u64>,
    /// When the job was over.
    #[serde(default)]
    pub finish: Option<u64>,
    pub create: u64,
    pub status: JobStatus,
}

/// All jobs, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RangeJobs(pub Vec<RangeJob>);

impl RangeJob {
    /// A new job. An empty `timeout` means the default. The error names the wrong field.
    pub fn new(
        (rule, engine): (&str, &str),
        alias: &str,
        timeout: &str,
        ranges: Vec<HexRange>,
        now_ms: u64,
    ) -> Result<Self, String> {
        let rules = [
            ("leader-scatter", JobRule::Leaders),
            ("peer-scatter", JobRule::Peers),
            ("learner-scatter", JobRule::Learners),
        ];
        let wrong_rule = || format!("rule:{rule} must be leader-scatter, learner-scatter or peer-scatter");
        let engines = [("tikv", JobEngine::Tikv), ("tiflash", JobEngine::Tiflash)];
        let wrong_engine = || format!("engine:{engine} must be tikv or tiflash");
        if alias.is_empty() || alias.len() > ALIAS_BYTES_MAX {
            return Err(format!("alias should have 1 to {ALIAS_BYTES_MAX} bytes"));
        }
        if ranges.is_empty() || ranges.len() > RANGES_MAX {
            return Err(format!("start-key and end-key should name 1 to {RANGES_MAX} ranges"));
        }
        ranges.iter().try_for_each(|range| range.planned().map(|_| ()))?;
        let timeout = match timeout {
            "" => TIMEOUT,
            text => parse_duration(text).map_err(|error| format!("timeout: {error}"))?,
        };
        if timeout.is_zero() {
            return Err("timeout must be positive".to_owned());
        }
        Ok(Self {
            job_id: 0,
            rule: input::choose(rule, &rules).ok_or_else(wrong_rule)?,
            engine: input::choose(engine, &engines).ok_or_else(wrong_engine)?,
            timeout: u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX),
            ranges,
            alias: alias.to_owned(),
            start: None,
            finish: None,
            create: now_ms,
            status: JobStatus::Pending,
        })
    }

    pub fn is_over(&self) -> bool {
        matches!(self.status, JobStatus::Finished | JobStatus::Cancelled)
    }

    /// Size of the stored job.
    fn bytes(&self) -> usize {
        serde_json::to_vec(self).map_or(0, |json| json.len())
    }

    fn end(&mut self, status: JobStatus, now_ms: u64) {
        self.status = status;
        self.start = self.start.or(Some(now_ms));
        self.finish = Some(now_ms);
    }

    fn spread(&self) -> Spread {
        let on_tiflash = self.engine == JobEngine::Tiflash;
        match self.rule {
            JobRule::Leaders => Spread::Leaders,
            JobRule::Peers => Spread::Replicas { on_tiflash },
            JobRule::Learners => Spread::Learners { on_tiflash },
        }
    }
}

impl RangeJobs {
    /// Reads the jobs from the list of schedulers.
    pub fn read(entries: &[SchedulerEntry]) -> Result<Self, String> {
        let kind = SchedulerName::BalanceRange.kind();
        let entry = entries.iter().find(|entry| entry.kind == kind && !entry.disable);
        let Some(entry) = entry.filter(|entry| !entry.args_payload.is_empty()) else {
            return Ok(Self::default());
        };
        let jobs: Self = serde_json::from_str(&entry.args_payload)
            .map_err(|error| format!("args-payload of {kind}: {error}"))?;
        jobs.0.iter().flat_map(|job| &job.ranges).try_for_each(|range| range.planned().map(|_| ()))?;
        Ok(jobs)
    }

    /// Writes the jobs to the list of schedulers.
    pub fn put_into(&self, entries: &mut Vec<SchedulerEntry>) {
        let kind = SchedulerName::BalanceRange.kind();
        entries.retain(|entry| entry.kind != kind);
        if let Ok(args_payload) = serde_json::to_string(self) {
            entries.push(SchedulerEntry { kind: kind.to_owned(), args: None, disable: false, args_payload });
        }
    }

    /// Adds a job with the next ID. The error says why it cannot be added.
    pub fn add(&mut self, mut job: RangeJob) -> Result<(), String> {
        if self.0.iter().any(|known| !known.is_over() && known.alias == job.alias) {
            return Err(format!("job already exists: alias {}", job.alias));
        }
        job.job_id = self.0.iter().map(|job| job.job_id).max().unwrap_or(0).saturating_add(1);
        let now_ms = job.create;
        self.0.retain(|job| job.finish.is_none_or(|at| now_ms.saturating_sub(at) < KEPT_MS));
        while (self.0.len() >= JOBS_MAX
            || self.0.iter().chain([&job]).map(RangeJob::bytes).sum::<usize>() > KEPT_BYTES_MAX)
            && let Some(oldest) = self.0.iter().position(RangeJob::is_over)
        {
            self.0.remove(oldest);
        }
        if self.0.len() >= JOBS_MAX {
            return Err(format!("{JOBS_MAX} jobs wait or run, which is the limit"));
        }
        self.0.push(job);
        Ok(())
    }

    /// Cancels a job. The error says why it cannot be cancelled.
    pub fn cancel(&mut self, id: u64, now_ms: u64) -> Result<(), String> {
        let job = self.0.iter_mut().find(|job| job.job_id == id);
        let job = job.ok_or_else(|| format!("the config does not exist: job-id {id}"))?;
        if job.is_over() {
            return Err(format!("the job {id} has been completed and cannot be cancelled"));
        }
        job.end(JobStatus::Cancelled, now_ms);
        Ok(())
    }

    /// Records that a job has begun or is over.
    pub fn advance(&mut self, id: u64, is_over: bool, now_ms: u64) {
        let Some(job) = self.0.iter_mut().find(|job| job.job_id == id && !job.is_over()) else { return };
        if is_over {
            job.end(JobStatus::Finished, now_ms);
        } else if job.status == JobStatus::Pending {
            (job.status, job.start) = (JobStatus::Running, Some(now_ms));
        }
    }

    /// The ID and the start of the job that runs.
    pub fn running(&self) -> Option<(u64, u64)> {
        let job = self.0.iter().find(|job| !job.is_over())?;
        Some((job.job_id, job.start?))
    }

    /// The jobs that are not over, for the planner.
    pub(super) fn planned(&self) -> Vec<scheduler::RangeJob> {
        let planned = |job: &RangeJob| scheduler::RangeJob {
            id: job.job_id,
            ranges: job.ranges.iter().filter_map(|range| range.planned().ok()).collect(),
            spread: job.spread(),
            timeout_ms: u64::try_from(Duration::from_nanos(job.timeout).as_millis()).unwrap_or(u64::MAX),
        };
        self.0.iter().filter(|job| !job.is_over()).map(planned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(alias: &str, now_ms: u64) -> RangeJob {
        let ranges = vec![HexRange::default()];
        RangeJob::new(("learner-scatter", "tiflash"), alias, "2ms", ranges, now_ms).unwrap()
    }

    #[test]
    fn a_wrong_field_is_named() {
        let new = |rule, engine, alias, timeout, ranges| {
            RangeJob::new((rule, engine), alias, timeout, ranges, 0).unwrap_err()
        };
        let all = || vec![HexRange::default()];
        assert!(new("scatter", "tikv", "a", "", all()).starts_with("rule:scatter must be"));
        assert!(new("peer-scatter", "rocks", "a", "", all()).starts_with("engine:rocks must be"));
        assert!(new("peer-scatter", "tikv", "", "", all()).starts_with("alias"));
        assert!(new("peer-scatter", "tikv", "a", "soon", all()).starts_with("timeout"));
        assert!(new("peer-scatter", "tikv", "a", "", Vec::new()).starts_with("start-key and end-key"));
    }

    #[test]
    fn jobs_run_one_after_another_and_are_listed_for_a_week() {
        let mut jobs = RangeJobs::default();
        jobs.add(job("a", 1)).unwrap();
        jobs.add(job("b", 2)).unwrap();
        assert!(jobs.add(job("a", 3)).unwrap_err().contains("already exists"));
        let mut entries = Vec::new();
        jobs.put_into(&mut entries);
        assert_eq!(RangeJobs::read(&entries), Ok(jobs.clone()));
        jobs.advance(1, false, 5);
        assert_eq!(jobs.running(), Some((1, 5)));
        jobs.advance(1, true, 9);
        assert_eq!(jobs.running(), None);
        assert_eq!(
            (jobs.0[0].start, jobs.0[0].finish, jobs.0[0].status),
            (Some(5), Some(9), JobStatus::Finished)
        );
        let left = jobs.planned();
        assert_eq!((left.len(), left[0].id, left[0].timeout_ms), (1, 2, 2));
        assert_eq!(left[0].spread, Spread::Learners { on_tiflash: true });
        assert!(jobs.cancel(1, 10).unwrap_err().contains("completed"));
        assert!(jobs.cancel(7, 10).unwrap_err().contains("job-id 7"));
        jobs.cancel(2, 10).unwrap();
        jobs.add(job("c", KEPT_MS + 9)).unwrap();
        assert_eq!(jobs.0.iter().map(|job| job.job_id).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn the_list_of_jobs_is_bounded() {
        let mut jobs = RangeJobs::default();
        for n in 0..JOBS_MAX {
            jobs.add(job(&n.to_string(), 1)).unwrap();
        }
        assert!(jobs.add(job("x", 1)).unwrap_err().contains("limit"));
        jobs.advance(3, true, 1);
        jobs.add(job("x", 1)).unwrap();
        assert!(jobs.0.len() == JOBS_MAX && jobs.0.iter().all(|job| job.job_id != 3));
    }
}
