//! What a run measures, and with which server.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::cluster::{Cluster, Setup};
use testkit::real::Programs;

use super::Dimensions;

const REGIONS: u64 = 1_000_000;
/// The default size for comparisons with tikv/pd, which needs minutes to load more Regions.
pub const COMPARED_REGIONS: u64 = 200_000;
/// These figures take long or need root, so `only` must name them by their beginning.
const ON_REQUEST: [&str; 2] = ["large", "bad_day"];

#[derive(Clone, Debug)]
pub struct BenchPlan {
    /// Without it, a load has its own default or `usual_regions`.
    pub(super) regions: Option<u64>,
    pub(super) usual_regions: u64,
    pub(super) dimensions: Dimensions,
    /// Duration of each measurement that runs for a fixed time.
    pub(super) length: Duration,
    /// Measure only figures whose name contains one of these texts. Empty means all.
    pub(super) only: Vec<String>,
    /// Leave out figures whose name contains one of these texts.
    pub(super) without: Vec<&'static str>,
    /// TiKV and TiDB, for the figures that need them.
    pub(super) real: Option<Programs>,
    /// The server to measure. By default, it is the `pd-server` next to this program.
    pub(super) server: Option<PathBuf>,
    pub(super) is_tikv_pd: bool,
}

impl BenchPlan {
    pub fn new(regions: Option<u64>, length: Duration, only: Vec<String>, real: Option<Programs>) -> Self {
        BenchPlan {
            regions,
            usual_regions: REGIONS,
            dimensions: Dimensions::default(),
            length,
            only,
            without: Vec::new(),
            real,
            server: None,
            is_tikv_pd: false,
        }
    }

    #[must_use]
    pub fn with_dimensions(self, dimensions: Dimensions) -> Self {
        BenchPlan { dimensions, ..self }
    }

    pub(super) fn regions(&self) -> u64 {
        self.regions.unwrap_or(self.usual_regions)
    }

    pub(super) fn wants(&self, figure: &str) -> bool {
        let mut matches = self.only.iter().filter(|only| figure.contains(only.as_str()));
        let is_selected = if let Some(start) = ON_REQUEST.iter().find(|start| figure.starts_with(**start)) {
            matches.any(|only| only.starts_with(start))
        } else {
            self.only.is_empty() || matches.next().is_some()
        };
        is_selected && !self.without.iter().any(|text| figure.contains(text))
    }

    pub(super) fn wants_any(&self, figures: &[&str]) -> bool {
        figures.iter().any(|figure| self.wants(figure))
    }

    /// The large cluster measures all its figures in one run.
    pub(super) fn wants_large(&self) -> bool {
        self.only.iter().any(|only| only.starts_with("large") && self.wants(&format!("{only}_")))
    }

    /// Gives up a load that the other server of a comparison does not finish, so that the run continues.
    pub(super) fn in_time<T>(
        &self,
        load: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let limit = Duration::from_secs(90 + self.regions() / 10_000) + 10 * self.length;
        let limit = if self.server.is_some() { limit } else { Duration::MAX };
        let load = Box::pin(load);
        async move {
            tokio::time::timeout(limit, load)
                .await
                .ok()
                .with_context(|| format!("not finished in {limit:?}"))?
        }
    }

    /// Defines a group that runs the server under test, without starting it.
    pub(super) fn prepare(&self, setup: Setup) -> Result<Cluster> {
        let mut cluster = Cluster::prepare(self.configure(setup))?;
        self.use_server(&mut cluster);
        Ok(cluster)
    }

    pub(super) fn configure(&self, mut setup: Setup) -> Setup {
        if self.is_tikv_pd {
            // Older versions send telemetry by default.
            setup.pd_toml.push_str("\n[dashboard]\nenable-telemetry = false\n");
        }
        setup
    }

    /// Makes the members run the server under test from their next start on.
    pub(super) fn use_server(&self, cluster: &mut Cluster) {
        if let Some(program) = &self.server {
            for member in 0..cluster.members().len() {
                cluster.member(member).process_mut().start_mut().program.clone_from(program);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_cluster_runs_only_on_request() {
        let plan = |only: &[&str]| {
            BenchPlan::new(None, Duration::ZERO, only.iter().map(ToString::to_string).collect(), None)
        };
        assert!(plan(&[]).wants("failover_tso_ms") && plan(&["tso"]).wants("failover_tso_ms"));
        assert!(!plan(&[]).wants("large_tso_p99_ms") && !plan(&["tso"]).wants("large_tso_p99_ms"));
        assert!(plan(&["large"]).wants("large_tso_p99_ms") && !plan(&["large"]).wants("failover_tso_ms"));
        assert!(plan(&["large"]).wants_large() && plan(&["large_tso"]).wants_large());
        assert!(!plan(&[]).wants_large() && !plan(&["tso"]).wants_large());
        assert!(!BenchPlan { without: vec!["large_"], ..plan(&["large"]) }.wants_large());
    }
}
