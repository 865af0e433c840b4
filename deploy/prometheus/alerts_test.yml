# promtool test rules deploy/prometheus/alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 15s

tests:
  # A healthy group: nothing fires.
  - interval: 15s
    input_series:
      - {series: 'up{job="pd", instance="a"}', values: '1+0x60'}
      - {series: 'up{job="pd", instance="b"}', values: '1+0x60'}
      - {series: 'up{job="pd", instance="c"}', values: '1+0x60'}
      - {series: 'etcd_server_is_leader{job="pd", instance="a"}', values: '1+0x60'}
      - {series: 'etcd_server_is_leader{job="pd", instance="b"}', values: '0+0x60'}
      - {series: 'etcd_server_is_leader{job="pd", instance="c"}', values: '0+0x60'}
      - {series: 'pd_health_check{job="pd", instance="a", code="STORE_DOWN", severity="degraded"}', values: '0+0x60'}
      - {series: 'pd_queue_waiting{job="pd", instance="a", queue="raft"}', values: '10+0x60'}
      - {series: 'pd_queue_limit{job="pd", instance="a", queue="raft"}', values: '8192+0x60'}
      - {series: 'pd_raft_lease_lapses_total{job="pd", instance="a"}', values: '3+0x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: PdNoLeader, exp_alerts: []}
      - {eval_time: 10m, alertname: PdMemberMissing, exp_alerts: []}
      - {eval_time: 10m, alertname: PdMajorityAtStake, exp_alerts: []}
      - {eval_time: 10m, alertname: PdLeadMoves, exp_alerts: []}
      - {eval_time: 10m, alertname: PdLeaseLapsed, exp_alerts: []}
      - {eval_time: 10m, alertname: PdQueueFills, exp_alerts: []}
      - {eval_time: 10m, alertname: PdDegraded, exp_alerts: []}

  # The leader is gone, and no member takes over. The remaining members are just a majority.
  - interval: 15s
    input_series:
      - {series: 'up{job="pd", instance="a"}', values: '1+0x4 0+0x60'}
      - {series: 'up{job="pd", instance="b"}', values: '1+0x64'}
      - {series: 'up{job="pd", instance="c"}', values: '1+0x64'}
      - {series: 'etcd_server_is_leader{job="pd", instance="a"}', values: '1+0x4 stale'}
      - {series: 'etcd_server_is_leader{job="pd", instance="b"}', values: '0+0x64'}
      - {series: 'etcd_server_is_leader{job="pd", instance="c"}', values: '0+0x64'}
    alert_rule_test:
      - {eval_time: 1m, alertname: PdNoLeader, exp_alerts: []}
      - eval_time: 5m
        alertname: PdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: PD has no leader, so there are no timestamps and no scheduling
              description: Elections take less than a second. Check that a majority of the members runs, and that they reach each other.
              runbook: docs/health.md#no_leader
      - eval_time: 5m
        alertname: PdMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: pd, instance: a}
            exp_annotations:
              summary: PD a does not respond
              description: Start it again, or replace it (docs/members.md).
              runbook: docs/health.md#member_unreachable
      - eval_time: 5m
        alertname: PdMajorityAtStake
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: PD loses its majority if one more member fails
              description: 2 members respond, which is just a majority.
              runbook: docs/health.md#member_unreachable
      - {eval_time: 5m, alertname: PdMajorityLost, exp_alerts: []}

  # One of three members is left. Only the alert for a lost majority fires.
  - interval: 15s
    input_series:
      - {series: 'up{job="pd", instance="a"}', values: '1+0x4 0+0x60'}
      - {series: 'up{job="pd", instance="b"}', values: '1+0x4 0+0x60'}
      - {series: 'up{job="pd", instance="c"}', values: '1+0x64'}
    alert_rule_test:
      - {eval_time: 1m, alertname: PdMajorityLost, exp_alerts: []}
      - {eval_time: 5m, alertname: PdMajorityAtStake, exp_alerts: []}
      - eval_time: 5m
        alertname: PdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: PD has lost its majority and cannot elect a leader
              description: 'Only 1 of the members can be scraped. Start the others with their own data directories, or check their connection to Prometheus.'
              runbook: docs/health.md#no_leader

  # Everything lies just below the limits (65 ms to 128 ms; 33 ms to 64 ms): nothing fires.
  - interval: 15s
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="0.064"}', values: '0+0x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="0.128"}', values: '0+10x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="+Inf"}', values: '0+10x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="0.032"}', values: '0+0x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="0.064"}', values: '0+10x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 14m, alertname: PdLogSyncSlow, exp_alerts: []}
      - {eval_time: 14m, alertname: PdTimestampsSlow, exp_alerts: []}

  # For a minute, a new leader has not received all reports. The alert for `at-risk` keeps firing meanwhile.
  - interval: 15s
    input_series:
      - {series: 'pd_health_check{job="pd", instance="a", code="REGION_NO_QUORUM", severity="at-risk"}', values: '3+0x20 0x3 3+0x20 0x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname="PdAtRisk"})
        eval_time: 5m45s
        exp_samples:
          - {labels: '{alertname="PdAtRisk"}', value: 1}
    alert_rule_test:
      - {eval_time: 20m, alertname: PdAtRisk, exp_alerts: []}

  # Nothing is scraped at all.
  - interval: 15s
    input_series: []
    alert_rule_test:
      - eval_time: 5m
        alertname: PdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: pd}
            exp_annotations:
              summary: PD has no leader, so there are no timestamps and no scheduling
              description: Elections take less than a second. Check that a majority of the members runs, and that they reach each other.
              runbook: docs/health.md#no_leader

  # A slow disk, frequent changes of the leader, a full queue, slow timestamps, a planner that dies, a page that panics.
  - interval: 15s
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="0.128"}', values: '0+0x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="0.256"}', values: '0+10x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="pd", instance="a", le="+Inf"}', values: '0+10x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="0.064"}', values: '0+0x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="0.128"}', values: '0+10x60'}
      - {series: 'pd_server_handle_tso_duration_seconds_bucket{job="pd", instance="a", le="+Inf"}', values: '0+10x60'}
      - {series: 'etcd_server_is_leader{job="pd", instance="a"}', values: '1 0 1 0 1 0 1+0x54'}
      - {series: 'pd_raft_lease_lapses_total{job="pd", instance="a"}', values: '0+0x50 1+0x10'}
      - {series: 'pd_raft_apply_lag_entries{job="pd", instance="a"}', values: '5000+0x60'}
      - {series: 'pd_queue_waiting{job="pd", instance="a", queue="raft"}', values: '8000+0x60'}
      - {series: 'pd_queue_limit{job="pd", instance="a", queue="raft"}', values: '8192+0x60'}
      - {series: 'pd_planner_deaths_total{job="pd", instance="a"}', values: '0+0x50 1+0x10'}
      - {series: 'pd_dashboard_panics_total{job="pd", instance="a"}', values: '0+0x50 2+0x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="PdLogSyncSlow"}', value: 1}
          - {labels: '{alertname="PdTimestampsSlow"}', value: 1}
          - {labels: '{alertname="PdLeadMoves"}', value: 1}
          - {labels: '{alertname="PdLeaseLapsed"}', value: 1}
          - {labels: '{alertname="PdApplyLag"}', value: 1}
          - {labels: '{alertname="PdQueueFills"}', value: 1}
          - {labels: '{alertname="PdPlannerDies"}', value: 1}
          - {labels: '{alertname="PdPagePanics"}', value: 1}

  # Alerts on health checks: `at-risk` fires after two scrapes, the others after a while.
  - interval: 15s
    input_series:
      - {series: 'pd_health_check{job="pd", instance="a", code="REGION_LAST_REPLICA", severity="at-risk"}', values: '0+0x3 7+0x300'}
      - {series: 'pd_health_check{job="pd", instance="b", code="REGION_LAST_REPLICA", severity="at-risk"}', values: '0+0x303'}
      - {series: 'pd_health_check{job="pd", instance="a", code="KEYS_UNROUTABLE", severity="down"}', values: '0+0x3 1+0x300'}
      - {series: 'pd_health_check{job="pd", instance="a", code="STORE_DOWN", severity="degraded"}', values: '0+0x3 1+0x300'}
      - {series: 'pd_health_check{job="pd", instance="a", code="DRAIN_BLOCKED", severity="blocked"}', values: '0+0x3 1+0x300'}
      - {series: 'pd_health_check{job="pd", instance="a", code="CLOCK_AHEAD", severity="attention"}', values: '0+0x3 1+0x300'}
      # Maintenance fires nothing, however long it takes.
      - {series: 'pd_health_check{job="pd", instance="a", code="STORE_MAINTENANCE", severity="attention"}', values: '1+0x303'}
    alert_rule_test:
      - {eval_time: 1m, alertname: PdAtRisk, exp_alerts: []}
      - eval_time: 2m
        alertname: PdAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, code: REGION_LAST_REPLICA}
            exp_annotations:
              summary: 'REGION_LAST_REPLICA: data is at risk'
              description: '`pd-ctl status` names the cause. Do not remove the stores that it names.'
              runbook: docs/health.md#region_last_replica
      - {eval_time: 1m, alertname: PdDown, exp_alerts: []}
      - {eval_time: 4m, alertname: PdDegraded, exp_alerts: []}
      - {eval_time: 10m, alertname: PdBlocked, exp_alerts: []}
      - {eval_time: 30m, alertname: PdAttention, exp_alerts: []}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing", alertname!="PdNoLeader"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="PdAtRisk", severity="critical"}', value: 1}
          - {labels: '{alertname="PdDown", severity="critical"}', value: 1}
          - {labels: '{alertname="PdDegraded", severity="warning"}', value: 1}
          - {labels: '{alertname="PdBlocked", severity="warning"}', value: 1}
          - {labels: '{alertname="PdAttention", severity="info"}', value: 1}
  - interval: 1m
    input_series:
      - {series: 'pd_backup_age_seconds{job="pd", instance="a"}', values: '0+60x200'}
      - {series: 'pd_backup_interval_seconds{job="pd", instance="a"}', values: '3600+0x200'}
      - {series: 'pd_backup_age_seconds{job="pd", instance="without-backups"}', values: '0+0x200'}
      - {series: 'pd_backup_interval_seconds{job="pd", instance="without-backups"}', values: '0+0x200'}
    alert_rule_test:
      - {eval_time: 2h, alertname: PdBackupOld, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing", alertname="PdBackupOld"})
        eval_time: 130m
        exp_samples:
          - {labels: '{instance="a"}', value: 1}
