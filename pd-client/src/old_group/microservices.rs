//! What keeps a cluster that uses tikv/pd's microservice mode, or once did, from being taken over.
//!
//! The fence stops only the members, so the services must be gone first. Each keyspace group leaves a bound
//! of its timestamps behind, and a takeover continues above all of them.

use std::collections::BTreeSet;

use futures::future::join_all;
use proto::mvccpb::KeyValue;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetClusterInfoRequest, Member, ServiceMode};
use tokio::time::timeout;

use super::hand_back::number;
use super::{OldGroup, TIMESTAMP_MAX};

/// How far a keyspace group may be ahead of the default one, in seconds. Usually their bounds differ by at
/// most 5 s.
const AHEAD_MAX_S: u64 = 60;
/// With `--all` instead of IDs, v8.5 can report success without having merged anything.
const MERGE: &str = "pd-ctl keyspace-group merge 0";

/// The records of the mode, each with its path below their common prefix.
struct ModeRecords<'a> {
    of_services: Vec<(&'a str, &'a KeyValue)>,
    /// The path is the ID of the keyspace group. The default group's record stays when the cluster leaves the
    /// mode.
    groups: Vec<(&'a str, &'a KeyValue)>,
    /// The default group shares its bound with the members.
    default_bound_ns: Option<u64>,
}

impl OldGroup {
    pub(super) async fn microservice_obstacle(&self, records: &[KeyValue]) -> Option<String> {
        let mode = ModeRecords::of(self.cluster_id, records);
        if mode.of_services.is_empty() && mode.groups.is_empty() {
            return None;
        }
        let asked = join_all(self.members.iter().map(|member| self.is_api_service(member))).await;
        let in_mode = self.members.iter().zip(asked).filter(|(_, is_api_service)| *is_api_service);
        mode.obstacle(&in_mode.map(|(member, _)| member.name.as_str()).collect::<Vec<_>>())
    }

    /// False if the member does not respond.
    async fn is_api_service(&self, member: &Member) -> bool {
        let Some(asked) = OldGroup::at(member, self.cluster_id, &self.tls) else { return false };
        let mut pd = PdClient::new(asked.channel);
        let info = timeout(TIMESTAMP_MAX, pd.get_cluster_info(GetClusterInfoRequest::default())).await;
        let Ok(Ok(info)) = info else { return false };
        info.get_ref().service_modes().any(|mode| mode == ServiceMode::ApiSvcMode)
    }
}

impl<'a> ModeRecords<'a> {
    fn of(cluster_id: u64, records: &'a [KeyValue]) -> Self {
        let below = |prefix: String| {
            let with_path = |record: &'a KeyValue| {
                Some((std::str::from_utf8(record.key.strip_prefix(prefix.as_bytes())?).ok()?, record))
            };
            records.iter().filter_map(with_path).collect::<Vec<_>>()
        };
        let bound = format!("/pd/{cluster_id}/timestamp");
        Self {
            of_services: below(format!("/ms/{cluster_id}/")),
            groups: below(format!("/pd/{cluster_id}/tso/keyspace_groups/membership/")),
            default_bound_ns: records.iter().find(|it| it.key == bound).and_then(|it| number(&it.value)),
        }
    }

    /// `api_members` are the names of the members that run as the API service.
    fn obstacle(&self, api_members: &[&str]) -> Option<String> {
        self.unfinished_group().or_else(|| self.group_far_ahead()).or_else(|| self.steps(api_members))
    }

    fn unfinished_group(&self) -> Option<String> {
        let (id, _) = self.groups.iter().find(|(_, record)| {
            let json = String::from_utf8_lossy(&record.value);
            json.contains(r#""split-state":{"#) || json.contains(r#""merge-state":{"#)
        })?;
        let id: u32 = id.parse().ok()?;
        // The service of v8.5.7 fails at this last step if it has several backend endpoints.
        Some(format!(
            "keyspace group {id} is being split or merged, so the bound of its timestamps may be missing. Let the tso service \
             finish that. If it logs `failed to finish the merge`, run tikv/pd's `pd-ctl keyspace-group finish-merge {id}`"
        ))
    }

    fn group_far_ahead(&self) -> Option<String> {
        self.of_services.iter().find_map(|(path, record)| {
            let (id, _) = path.strip_prefix("tso/")?.strip_suffix("/timestamp")?.split_once('/')?;
            let id: u32 = id.parse().ok()?;
            let ahead_s = number(&record.value)?.saturating_sub(self.default_bound_ns?) / 1_000_000_000;
            (ahead_s > AHEAD_MAX_S).then(|| {
                format!(
                    "keyspace group {id} cannot be merged safely, because its timestamps are {ahead_s} s ahead of the default \
                     group's. All keyspaces would jump there for good, and their locks and old versions would expire early. To \
                     accept that, run tikv/pd's `{MERGE} {id}` in microservice mode"
                )
            })
        })
    }

    /// The steps that are left. Their order matters: a leader outside the mode allocates timestamps itself,
    /// beside any tso service that still runs, and from the default group's bound only.
    fn steps(&self, api_members: &[&str]) -> Option<String> {
        let running = self.of_services.iter().filter(|(_, record)| record.lease != 0);
        let services: BTreeSet<&str> = running.filter_map(|(path, _)| path.split('/').next()).collect();
        let mut steps = Vec::new();
        if self.groups.len() > 1 && !api_members.is_empty() {
            steps.push(format!(
                "merge the keyspace groups with tikv/pd's `{MERGE} ID...`, which needs the tso service"
            ));
        }
        if !services.is_empty() {
            steps.push(format!("stop the separate services ({})", Vec::from_iter(services).join(", ")));
        }
        if !api_members.is_empty() {
            steps.push(format!(
                "restart {} without `services api` and PD_SERVICE_MODE; timestamps pause until such a member leads",
                api_members.join(", ")
            ));
        }
        let numbered: Vec<String> = steps.iter().zip(1..).map(|(step, n)| format!("({n}) {step}")).collect();
        (!steps.is_empty()).then(|| format!("it must leave microservice mode first: {}", numbered.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn record(key: &str, value: impl Into<Bytes>, lease: i64) -> KeyValue {
        KeyValue { key: key.to_owned().into(), value: value.into(), lease, ..KeyValue::default() }
    }

    fn bound(key: &str, seconds: u64) -> KeyValue {
        record(key, (seconds * 1_000_000_000).to_be_bytes().to_vec(), 0)
    }

    fn group(id: u32, state: &str) -> KeyValue {
        let key = format!("/pd/7/tso/keyspace_groups/membership/{id:05}");
        record(&key, format!(r#"{{"id":{id},{state}"members":[]}}"#), 0)
    }

    fn obstacle(records: &[KeyValue], api_members: &[&str]) -> String {
        ModeRecords::of(7, records).obstacle(api_members).unwrap_or_default()
    }

    #[test]
    fn only_the_steps_that_are_left_are_named() {
        let records = [
            group(1, ""),
            record("/ms/7/scheduling/primary", "a", 9),
            record("/ms/7/tso/registry/http://a", "{}", 9),
            record("/ms/7/tso/00000/primary", "a", 9),
            group(0, ""),
        ];
        for (done, steps) in [
            (0, &["(1) merge", "(2) stop the separate services (scheduling, tso)", "(3) restart a, b "][..]),
            (1, &["(1) stop", "(2) restart"]),
            (4, &["(1) restart"]),
        ] {
            let said = obstacle(&records[done..], &["a", "b"]);
            assert!(steps.iter().all(|step| said.contains(step)), "{said}");
        }
        assert!(obstacle(&records[2..], &[]).ends_with("(1) stop the separate services (tso)"));
        assert_eq!(obstacle(&records[4..], &[]), "");
    }

    #[test]
    fn a_keyspace_group_is_merged_unless_it_is_far_ahead_or_changing() {
        let with = |seconds, state| {
            let bounds = [bound("/pd/7/timestamp", 100), bound("/ms/7/tso/00012/gta/timestamp", seconds)];
            obstacle(&[bounds, [group(0, ""), group(12, state)]].concat(), &[])
        };
        assert_eq!([with(1, ""), with(160, "")], ["", ""]);
        assert!(with(161, "").contains("group 12 cannot be merged safely, because its timestamps are 61 s"));
        for state in [r#""split-state":{"split-source":0},"#, r#""merge-state":{"merge-list":[3]},"#] {
            assert!(with(100, state).contains("group 12 is being split or merged"), "{state}");
        }
    }
}
