//! The service labels of tikv/pd, which names each route after its handler. Its manual sets rate limits by these names.

/// Each label with its method and its path below `/pd/api/v1/`. Labels are omitted if one route here stands for several of
/// tikv/pd, such as `regions/check/{kind}`, because a limit would apply to all of them.
const LABELS: &[(&str, &str, &str)] = &[
    ("AbortFailedStoresRemoval", "POST", "admin/unsafe/remove-failed-stores/abort"),
    ("AccelerateRegionsScheduleInRange", "POST", "regions/accelerate-schedule"),
    ("AccelerateRegionsScheduleInRanges", "POST", "regions/accelerate-schedule/batch"),
    ("BatchRules", "POST", "config/rules/batch"),
    ("CheckRegionPlacementRule", "GET", "config/rules/region/{region}/detail"),
    ("CheckRegionsReplicated", "GET", "regions/replicated"),
    ("CreateOperator", "POST", "operators"),
    ("CreateScheduler", "POST", "schedulers"),
    ("DeleteGCSafePoint", "DELETE", "gc/safepoint/{service_id}"),
    ("DeleteGroupConfig", "DELETE", "config/rule_group/{id}"),
    ("DeleteMemberByID", "DELETE", "members/id/{id}"),
    ("DeleteMemberByName", "DELETE", "members/name/{name}"),
    ("DeleteOperatorByRegion", "DELETE", "operators/{region_id}"),
    ("DeleteOperators", "DELETE", "operators"),
    ("DeletePlacementRuleByGroup", "DELETE", "config/placement-rule/{group}"),
    ("DeleteRegionLabelRule", "DELETE", "config/region-label/rule/{id}"),
    ("DeleteRuleByGroup", "DELETE", "config/rule/{group}/{id}"),
    ("DeleteScheduler", "DELETE", "schedulers/{name}"),
    ("DeleteStore", "DELETE", "store/{id}"),
    ("DeleteStoreLabel", "DELETE", "store/{id}/label"),
    ("GetAllGroupConfigs", "GET", "config/rule_groups"),
    ("GetAllRegionLabelRules", "GET", "config/region-label/rules"),
    ("GetAllRules", "GET", "config/rules"),
    ("GetAllStores", "GET", "stores"),
    ("GetAllStoresLimit", "GET", "stores/limit"),
    ("GetCheckerStatus", "GET", "checker/{name}"),
    ("GetCluster", "GET", "cluster"),
    ("GetClusterStatus", "GET", "cluster/status"),
    ("GetClusterVersion", "GET", "config/cluster-version"),
    ("GetConfig", "GET", "config"),
    ("GetDefaultConfig", "GET", "config/default"),
    ("GetFailedStoresRemovalStatus", "GET", "admin/unsafe/remove-failed-stores/show"),
    ("GetGCSafePoint", "GET", "gc/safepoint"),
    ("GetGroupConfig", "GET", "config/rule_group/{id}"),
    ("GetHealthStatus", "GET", "health"),
    ("GetHistoryHotRegions", "GET", "hotspot/regions/history"),
    ("GetHotBuckets", "GET", "hotspot/buckets"),
    ("GetHotReadRegions", "GET", "hotspot/regions/read"),
    ("GetHotStores", "GET", "hotspot/stores"),
    ("GetHotWriteRegions", "GET", "hotspot/regions/write"),
    ("GetKeysHistogram", "GET", "regions/check/hist-keys"),
    ("GetKeyspaceRegions", "GET", "regions/keyspace/id/{id}"),
    ("GetLabelPropertyConfig", "GET", "config/label-property"),
    ("GetLabels", "GET", "labels"),
    ("GetLeader", "GET", "leader"),
    ("GetMembers", "GET", "members"),
    ("GetMinResolvedTS", "GET", "min-resolved-ts"),
    ("GetOperatorRecords", "GET", "operators/records"),
    ("GetOperators", "GET", "operators"),
    ("GetOperatorsByRegion", "GET", "operators/{region_id}"),
    ("GetPDServerConfig", "GET", "config/pd-server"),
    ("GetPDStatus", "GET", "status"),
    ("GetPlacementRuleByGroup", "GET", "config/placement-rule/{group}"),
    ("GetPlacementRules", "GET", "config/placement-rule"),
    ("GetRangeHoles", "GET", "regions/range-holes"),
    ("GetRegion", "GET", "region/key/{key}"),
    ("GetRegionByID", "GET", "region/id/{id}"),
    ("GetRegionCount", "GET", "regions/count"),
    ("GetRegionLabelByKey", "GET", "region/id/{id}/label/{key}"),
    ("GetRegionLabelRuleByID", "GET", "config/region-label/rule/{id}"),
    ("GetRegionLabelRulesByIDs", "GET", "config/region-label/rules/ids"),
    ("GetRegionLabels", "GET", "region/id/{id}/labels"),
    ("GetRegionSiblings", "GET", "regions/sibling/{id}"),
    ("GetRegionStatus", "GET", "stats/region"),
    ("GetRegions", "GET", "regions"),
    ("GetReplicationConfig", "GET", "config/replicate"),
    ("GetReplicationModeConfig", "GET", "config/replication-mode"),
    ("GetReplicationModeStatus", "GET", "replication_mode/status"),
    ("GetRuleByGroup", "GET", "config/rules/group/{group}"),
    ("GetRuleByGroupAndID", "GET", "config/rule/{group}/{id}"),
    ("GetRulesByKey", "GET", "config/rules/key/{key}"),
    ("GetRulesByRegion", "GET", "config/rules/region/{region}"),
    ("GetScheduleConfig", "GET", "config/schedule"),
    ("GetSchedulers", "GET", "schedulers"),
    ("GetSizeHistogram", "GET", "regions/check/hist-size"),
    ("GetStore", "GET", "store/{id}"),
    ("GetStoreMinResolvedTS", "GET", "min-resolved-ts/{store_id}"),
    ("GetStoreRegions", "GET", "regions/store/{id}"),
    ("GetStoresByLabel", "GET", "labels/stores"),
    ("GetStoresByState", "GET", "stores/check"),
    ("GetStoresProgress", "GET", "stores/progress"),
    ("GetVersion", "GET", "version"),
    ("PatchRegionLabelRules", "PATCH", "config/region-label/rules"),
    ("PauseOrResumeChecker", "POST", "checker/{name}"),
    ("PauseOrResumeScheduler", "POST", "schedulers/{name}"),
    ("Ping", "GET", "ping"),
    ("RemoveFailedStores", "POST", "admin/unsafe/remove-failed-stores"),
    ("RemoveTombStone", "DELETE", "stores/remove-tombstone"),
    ("ResetTS", "POST", "admin/reset-ts"),
    ("ResignLeader", "POST", "leader/resign"),
    ("ScanRegions", "GET", "regions/key"),
    ("ScatterRegions", "POST", "regions/scatter"),
    ("SetAllRules", "POST", "config/rules"),
    ("SetAllStoresLimit", "POST", "stores/limit"),
    ("SetClusterVersion", "POST", "config/cluster-version"),
    ("SetConfig", "POST", "config"),
    ("SetGroupConfig", "POST", "config/rule_group"),
    ("SetLabelPropertyConfig", "POST", "config/label-property"),
    ("SetLogLevel", "POST", "admin/log"),
    ("SetMemberPropertyByName", "POST", "members/name/{name}"),
    ("SetPlacementRuleByGroup", "POST", "config/placement-rule/{group}"),
    ("SetPlacementRules", "POST", "config/placement-rule"),
    ("SetRegionLabelRule", "POST", "config/region-label/rule"),
    ("SetReplicationConfig", "POST", "config/replicate"),
    ("SetReplicationModeConfig", "POST", "config/replication-mode"),
    ("SetRule", "POST", "config/rule"),
    ("SetScheduleConfig", "POST", "config/schedule"),
    ("SetStoreLabel", "POST", "store/{id}/label"),
    ("SetStoreLimit", "POST", "store/{id}/limit"),
    ("SetStoreState", "POST", "store/{id}/state"),
    ("SetStoreWeight", "POST", "store/{id}/weight"),
    ("SplitRegions", "POST", "regions/split"),
    ("TransferLeader", "POST", "leader/transfer/{name}"),
    ("getDiagnosticResult", "GET", "schedulers/diagnostic/{name}"),
    ("recoverAllocID", "POST", "admin/base-alloc-id"),
];

/// The name of the route with this label, such as `GET /pd/api/v1/stores`.
pub fn route(label: &str) -> Option<String> {
    let (_, method, path) = LABELS.iter().find(|(known, ..)| *known == label)?;
    Some(format!("{method} /pd/api/v1/{path}"))
}

#[cfg(test)]
mod tests {
    use pd_records::service_middleware::LimitTarget;

    use super::{LABELS, route};

    #[test]
    fn each_label_names_a_route_that_can_have_a_limit() {
        for (label, ..) in LABELS {
            let name = route(label).unwrap();
            let (method, path) = name.split_once(' ').unwrap();
            assert_eq!(LimitTarget::route(method, path), Some(LimitTarget::Route(name.clone())));
        }
    }
}
