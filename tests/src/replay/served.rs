//! Selects the recorded rows that are replayed: those whose calls this project supports. The other rows are
//! listed with a reason. They are sent as well, and must get the response of an unknown route.

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::record::{self, HttpRow, Row};

/// Beginnings of requests that are not supported yet, with the reason.
const HTTP_LATER: [(&str, &str); 2] = [
    ("GET /pd/api/v2/ms", "there are no services beside this one"),
    ("GET /pd/api/v2/tso/keyspace-groups", "one group of timestamps only"),
];

/// RPCs that are supported and occur in the recording.
const GRPC: [&str; 55] = [
    "keyspacepb.Keyspace/GetAllKeyspaces",
    "keyspacepb.Keyspace/LoadKeyspace",
    "keyspacepb.Keyspace/UpdateKeyspaceState",
    "keyspacepb.Keyspace/WatchKeyspaces",
    "meta_storagepb.MetaStorage/Delete",
    "meta_storagepb.MetaStorage/Get",
    "meta_storagepb.MetaStorage/Put",
    "meta_storagepb.MetaStorage/Watch",
    "pdpb.PD/BatchScanRegions",
    "pdpb.PD/AdvanceGCSafePoint",
    "pdpb.PD/AdvanceTxnSafePoint",
    "pdpb.PD/DeleteGCBarrier",
    "pdpb.PD/GetAllKeyspacesGCStates",
    "pdpb.PD/SetGCBarrier",
    "pdpb.PD/UpdateGCSafePoint",
    "pdpb.PD/UpdateServiceGCSafePoint",
    "pdpb.PD/StoreGlobalConfig",
    "pdpb.PD/LoadGlobalConfig",
    "pdpb.PD/WatchGlobalConfig",
    "pdpb.PD/GetMembers",
    "pdpb.PD/GetMinTS",
    "pdpb.PD/SetExternalTimestamp",
    "pdpb.PD/GetClusterConfig",
    "pdpb.PD/GetClusterInfo",
    "pdpb.PD/Tso",
    "pdpb.PD/Bootstrap",
    "pdpb.PD/IsBootstrapped",
    "pdpb.PD/AllocID",
    "pdpb.PD/GetStore",
    "pdpb.PD/PutClusterConfig",
    "pdpb.PD/PutStore",
    "pdpb.PD/GetAllStores",
    "pdpb.PD/StoreHeartbeat",
    "pdpb.PD/RegionHeartbeat",
    "pdpb.PD/GetRegion",
    "pdpb.PD/GetPrevRegion",
    "pdpb.PD/GetRegionByID",
    "pdpb.PD/ScanRegions",
    "pdpb.PD/AskBatchSplit",
    "pdpb.PD/AskSplit",
    "pdpb.PD/ReportBatchSplit",
    "pdpb.PD/ScatterRegion",
    "pdpb.PD/GetOperator",
    "pdpb.PD/SplitRegions",
    "pdpb.PD/IsSnapshotRecovering",
    "pdpb.PD/GetGCSafePoint",
    "pdpb.PD/ReportMinResolvedTS",
    "pdpb.PD/ReportBuckets",
    "resource_manager.ResourceManager/AcquireTokenBuckets",
    "resource_manager.ResourceManager/AddResourceGroup",
    "resource_manager.ResourceManager/DeleteResourceGroup",
    "resource_manager.ResourceManager/GetResourceGroup",
    "resource_manager.ResourceManager/ListResourceGroups",
    "resource_manager.ResourceManager/ModifyResourceGroup",
    "tsopb.TSO/FindGroupByKeyspaceID",
];

/// Beginnings of command lines that `pd-ctl` does not support yet, with the reason. Commands for operators
/// and schedulers that do not exist yet are sent, and listed as differences.
const PDCTL_LATER: [(&str, &str); 1] = [("keyspace-group", "one group of timestamps only")];

/// Rows of `pdctl.jsonl` that must fail. For most of them, the tool of tikv/pd has exit code 0.
const FAILING: [u32; 40] = [
    17, 18, 45, 58, 77, 79, 94, 98, 99, 106, 107, 109, 116, 124, 125, 129, 147, 155, 159, 161, 162, 164, 167,
    170, 175, 179, 185, 189, 205, 212, 221, 222, 248, 255, 256, 267, 268, 273, 277, 282,
];

/// Rows of `pdctl.jsonl` that print a help text. Only the usage line and the flags are compared.
const HELPS: [u32; 4] = [116, 159, 222, 283];

/// A row of `pdctl.jsonl`: a command line and its output.
#[derive(Debug, Clone, Deserialize)]
pub struct PdCtlRow {
    /// Number of the row.
    pub n: u32,
    /// The arguments of `pd-ctl`.
    pub ask: String,
    /// The output.
    pub body: String,
    /// False if the output differs from run to run in more than times and IDs.
    pub stable: bool,
}

impl PdCtlRow {
    /// Whether the exit code must not be 0.
    #[must_use]
    pub fn fails(&self) -> bool {
        FAILING.contains(&self.n)
    }

    #[must_use]
    pub fn shows_help(&self) -> bool {
        HELPS.contains(&self.n)
    }

    /// Whether the command is not supported yet.
    #[must_use]
    pub fn is_left_out(&self) -> bool {
        PDCTL_LATER.iter().any(|(begins, _)| self.ask.starts_with(begins))
    }
}

impl HttpRow {
    /// Whether the route is not supported yet.
    #[must_use]
    pub fn is_left_out(&self) -> bool {
        let (_, path, _) = self.parts();
        HTTP_LATER.iter().any(|(begins, _)| self.ask.starts_with(begins) || path.starts_with(begins))
    }
}

impl Row {
    /// Whether the RPC is not supported.
    #[must_use]
    pub fn is_left_out(&self) -> bool {
        !GRPC.contains(&self.rpc.as_str())
    }
}

/// Whether this is the response for an unknown route. It has a text of tikv/pd, or below `/pd/api/v2` an
/// error of this project.
#[must_use]
pub fn leads_nowhere(status: u16, body: &[u8]) -> bool {
    let ours = || serde_json::from_slice::<Value>(body).ok();
    let is_reported = || {
        ours().is_some_and(|error| {
            error["message"].as_str().is_some_and(|text| text.contains("there is no route"))
        })
    };
    let is_of_tikv_pd = body == b"404 page not found\n" || body == br#""not support microservice""#;
    status == 405 || status == 404 && (is_of_tikv_pd || is_reported())
}

/// Returns the rows of `http.jsonl` whose route is supported.
///
/// # Errors
///
/// If the recording cannot be read, or has no row for an entry of `HTTP_LATER`.
pub fn http() -> Result<Vec<HttpRow>> {
    let rows = record::http_rows()?;
    ensure!(rows.is_sorted_by_key(|row| row.n), "the record is out of order");
    for (begins, _) in HTTP_LATER {
        let fits = |row: &HttpRow| row.ask.starts_with(begins) || row.parts().1.starts_with(begins);
        ensure!(rows.iter().any(fits), "no row asks for {begins}");
    }
    Ok(rows.into_iter().filter(|row| !row.is_left_out()).collect())
}

/// Returns the rows of `grpc.jsonl` whose RPC is supported.
pub fn grpc() -> Result<Vec<Row>> {
    let rows: Vec<Row> = record::grpc_rows()?.into_iter().filter(|row| !row.is_left_out()).collect();
    ensure!(rows.is_sorted_by_key(|row| row.n), "the record is out of order");
    Ok(rows)
}

/// Returns all rows of `pdctl.jsonl`.
///
/// # Errors
///
/// If the recording cannot be read, or has no row for an entry of `PDCTL_LATER`.
pub fn pdctl_rows() -> Result<Vec<PdCtlRow>> {
    let rows: Vec<PdCtlRow> = record::lines("pdctl.jsonl")?;
    ensure!(rows.is_sorted_by_key(|row| row.n), "the record is out of order");
    for (begins, _) in PDCTL_LATER {
        ensure!(rows.iter().any(|row| row.ask.starts_with(begins)), "no row types {begins}");
    }
    Ok(rows)
}

/// Returns the rows of `pdctl.jsonl` whose command is supported.
pub fn pdctl() -> Result<Vec<PdCtlRow>> {
    Ok(pdctl_rows()?.into_iter().filter(|row| !row.is_left_out()).collect())
}
