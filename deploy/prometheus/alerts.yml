# Most alerts come from the health checks, which name one cause each. Each `runbook` is a path in the pd-rs source tree.
groups:
  - name: pd-group
    rules:
      - alert: PdNoLeader
        expr: sum(etcd_server_is_leader{job="pd"}) == 0 or absent(etcd_server_is_leader{job="pd"})
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: PD has no leader, so there are no timestamps and no scheduling
          description: Elections take less than a second. Check that a majority of the members runs, and that they reach each other.
          runbook: docs/health.md#no_leader
      - alert: PdMemberMissing
        expr: up{job="pd"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: PD {{ $labels.instance }} does not respond
          description: Start it again, or replace it (docs/members.md).
          runbook: docs/health.md#member_unreachable
      # count(up) is the number of members. A majority is floor(count / 2) + 1.
      - alert: PdMajorityAtStake
        expr: >-
          sum(up{job="pd"}) == floor(count(up{job="pd"}) / 2) + 1
          and sum(up{job="pd"}) < count(up{job="pd"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: PD loses its majority if one more member fails
          description: '{{ $value }} members respond, which is just a majority.'
          runbook: docs/health.md#member_unreachable
      - alert: PdMajorityLost
        expr: sum(up{job="pd"}) < floor(count(up{job="pd"}) / 2) + 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: PD has lost its majority and cannot elect a leader
          description: 'Only {{ $value }} of the members can be scraped. Start the others with their own data directories, or check their connection to Prometheus.'
          runbook: docs/health.md#no_leader
      - alert: PdLeadMoves
        expr: sum(changes(etcd_server_is_leader{job="pd"}[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The PD leader changed more than twice within 15 min
          description: Check the disks (etcd_disk_wal_fsync_duration_seconds) and the network between the members.
          runbook: docs/health.md#timestamps_paused
      - alert: PdLeaseLapsed
        expr: increase(pd_raft_lease_lapses_total{job="pd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The lease of the leader {{ $labels.instance }} expired
          description: PD gave out no timestamps meanwhile. Check the disk of this member, and its connection to the others.
          runbook: docs/health.md#timestamps_paused
      # A quantile is exact only at the bounds of the buckets. So these thresholds are such bounds: 0.128 s and 0.064 s.
      - alert: PdLogSyncSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="pd"}[5m]))) > 0.128
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Syncs of the Raft log of {{ $labels.instance }} take more than 128 ms
          description: Every write waits for such a sync. Give the log a disk of its own.
          runbook: docs/health.md#member_lagging
      - alert: PdTimestampsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(pd_server_handle_tso_duration_seconds_bucket{job="pd"}[5m]))) > 0.064
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Timestamps of {{ $labels.instance }} take more than 64 ms
          description: Check its CPU usage and its lease (pd_raft_lease_age_seconds).
          runbook: docs/health.md#timestamps_paused
      - alert: PdApplyLag
        expr: pd_raft_apply_lag_entries{job="pd"} > 1000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: PD {{ $labels.instance }} has {{ $value }} committed entries that it has not applied
          description: Check its disk.
          runbook: docs/health.md#member_lagging
      - alert: PdQueueFills
        expr: pd_queue_waiting{job="pd"} / pd_queue_limit{job="pd"} > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The queue {{ $labels.queue }} of {{ $labels.instance }} is nearly full
          description: When it is full, PD refuses requests or stores have to wait. Check the CPU usage of this member.
          runbook: docs/limits.md#rate-limit-a-call-or-route
      - alert: PdBackupOld
        expr: pd_backup_age_seconds{job="pd"} > 2 * pd_backup_interval_seconds{job="pd"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: PD {{ $labels.instance }} has missed two scheduled snapshots
          description: A restore would lose everything since its last one. `pd-ctl status` names the cause.
          runbook: docs/health.md#backup_failing
      - alert: PdPlannerDies
        expr: increase(pd_planner_deaths_total{job="pd"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The planner of {{ $labels.instance }} panicked
          description: A new planner learns the cluster again from heartbeats. Repeated panics stop all scheduling. Please report this bug with the log.
          runbook: docs/on-call.md#report-a-bug
      - alert: PdPagePanics
        expr: increase(pd_dashboard_panics_total{job="pd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A request of the web page of {{ $labels.instance }} panicked
          description: Only that request failed. Please report this bug with the log.
          runbook: docs/on-call.md#report-a-bug
  # keep_firing_for (Prometheus 2.42): for up to 60 s, a new leader has not received all reports, so a check may be gone for
  # that long and come again.
  - name: pd-health
    rules:
      - alert: PdAtRisk
        expr: max by (code) (pd_health_check{job="pd", severity="at-risk"}) > 0
        for: 30s
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.code }}: data is at risk'
          description: '`pd-ctl status` names the cause. Do not remove the stores that it names.'
          runbook: 'docs/health.md#{{ $labels.code | toLower }}'
      - alert: PdDown
        expr: max by (code) (pd_health_check{job="pd", severity="down"}) > 0
        for: 30s
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.code }}: a part of the service is down'
          description: '`pd-ctl status` names the cause.'
          runbook: 'docs/health.md#{{ $labels.code | toLower }}'
      - alert: PdDegraded
        expr: max by (code) (pd_health_check{job="pd", severity="degraded"}) > 0
        for: 5m
        keep_firing_for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.code }}: {{ $value }}'
          description: '`pd-ctl status` names the cause and what to do.'
          runbook: 'docs/health.md#{{ $labels.code | toLower }}'
      - alert: PdBlocked
        expr: max by (code) (pd_health_check{job="pd", severity="blocked"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.code }}: PD cannot do a necessary change'
          description: '`pd-ctl status` names the reason. `pd-ctl why store ID` has the details.'
          runbook: 'docs/health.md#{{ $labels.code | toLower }}'
      - alert: PdAttention
        expr: max by (code) (pd_health_check{job="pd", severity="attention", code!="STORE_MAINTENANCE"}) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.code }}: {{ $value }}'
          description: '`pd-ctl status` names the cause and what to do.'
          runbook: 'docs/health.md#{{ $labels.code | toLower }}'
