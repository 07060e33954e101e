# Prometheus' alert rules for Kiloraft. docs/operating/alerts.md has a section for each: what it means, and what to do.
#
# A cluster is a job whose name begins with "kiloraft" (see prometheus.yaml), or kube-prometheus-stack's job "kube-etcd".
# Remove the latter from the rules unless Kiloraft has replaced Kubernetes' own etcd. The chart does that.
# critical: data is not served or is in danger, so wake somebody. warning: look today. info: a tenant has reached its limit.
groups:
  - name: kiloraft-availability
    rules:
      - alert: KiloraftClusterIsUnavailable
        expr: max by (job) (etcd_server_has_leader{job=~"kiloraft.*|kube-etcd"} or 0 * up{job=~"kiloraft.*|kube-etcd"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} answers and reaches a leader of the meta shard."
          runbook: docs/operating/alerts.md#kiloraftclusterisunavailable

      - alert: KiloraftShardsHaveNoLeader
        # No replica of a node that is cut off knows a leader, although the shards may serve.
        expr: max by (job) (kiloraft_replicas_leaderless > 0 and etcd_server_has_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "At least {{ $value }} shards of {{ $labels.job }} have no leader."
          runbook: docs/operating/alerts.md#kiloraftshardshavenoleader

      - alert: KiloraftNodeIsDown
        expr: up{job=~"kiloraft.*|kube-etcd"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          runbook: docs/operating/alerts.md#kiloraftnodeisdown

      - alert: KiloraftNodeIsCutOff
        expr: etcd_server_has_leader{job=~"kiloraft.*|kube-etcd"} == 0 and on (job) etcd_server_has_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach the meta shard, and other nodes do."
          runbook: docs/operating/alerts.md#kiloraftnodeiscutoff

      - alert: KiloraftNodeRestartsOften
        expr: changes(process_start_time_seconds{job=~"kiloraft.*|kube-etcd"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 30 minutes."
          runbook: docs/operating/alerts.md#kiloraftnoderestartsoften

      - alert: KiloraftShardsAreUnderReplicated
        # A cluster of one or two nodes cannot have three voters.
        expr: sum by (job) (kiloraft_shards_under_replicated) > 0 and count by (job) (max_over_time(up[1d])) >= 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have too few voters that answer."
          runbook: docs/operating/alerts.md#kiloraftshardsareunderreplicated

      - alert: KiloraftShardsAreBadlySpread
        expr: sum by (job) (kiloraft_shards_badly_spread) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} needlessly depend on one zone or region."
          runbook: docs/operating/alerts.md#kiloraftshardsarebadlyspread

      - alert: KiloraftElectionsAreFrequent
        expr: increase(kiloraft_elections_total[15m]) / (kiloraft_shards > 0) > 3 and etcd_server_has_leader == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has called {{ $value | printf "%.0f" }} elections for each of its replicas in 15 minutes.'
          runbook: docs/operating/alerts.md#kiloraftelectionsarefrequent

      - alert: KiloraftIsNotScraped
        expr: absent(up{job=~"kiloraft.*|kube-etcd"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus has no target in a job whose name begins with "kiloraft".'
          runbook: docs/operating/alerts.md#kiloraftisnotscraped

  - name: kiloraft-requests
    rules:
      - alert: KiloraftRequestsFail
        expr: |
          sum by (job) (rate(kiloraft_request_errors_total[5m]))
            / sum by (job) (rate(kiloraft_request_duration_seconds_count[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail."
          runbook: docs/operating/alerts.md#kiloraftrequestsfail

      - alert: KiloraftRequestsAreSlow
        expr: >-
          histogram_quantile(0.99, rate(kiloraft_request_duration_seconds_bucket[5m])) > 0.5
          or histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{job=~"kiloraft.*|kube-etcd",
          grpc_method=~"Range|Put|Txn"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1 % of {{ $labels.kind }}{{ $labels.grpc_method }}s on {{ $labels.instance }} take more than {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftrequestsareslow

      - alert: KiloraftTransactionBlocksKeys
        expr: kiloraft_oldest_part_seconds > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction without an outcome has blocked keys on {{ $labels.instance }} for {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kilorafttransactionblockskeys

      - alert: KiloraftWatchesAreHeldBack
        expr: kiloraft_watches_held_back_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A shard on {{ $labels.instance }} has held back watches for {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftwatchesareheldback

  - name: kiloraft-data
    rules:
      - alert: KiloraftReplicasDiffer
        expr: kiloraft_replicas_different > 0 or clamp_max(ceil(increase(kiloraft_checks_different_total[1h])), 1) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} differ from their leaders."
          runbook: docs/operating/alerts.md#kiloraftreplicasdiffer

      - alert: KiloraftReplicasHaveStopped
        expr: kiloraft_replicas_stopped > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have stopped because of an error."
          runbook: docs/operating/alerts.md#kiloraftreplicashavestopped

      - alert: KiloraftBackupIsOld
        expr: abs(time() - max by (job) (kiloraft_backup_restorable_timestamp_seconds)) > 60 and max by (job) (kiloraft_backup_configured) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.job }} cannot restore the writes of the last minute."
          runbook: docs/operating/alerts.md#kiloraftbackupisold

      - alert: KiloraftStandbyIsBehind
        # A node that is cut off has an old record.
        expr: max by (job) (kiloraft_standby_lag_seconds > 60 and etcd_server_has_leader == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.job }} is {{ $value | humanizeDuration }} behind its source."
          runbook: docs/operating/alerts.md#kiloraftstandbyisbehind

      - alert: KiloraftPromotionIsUnfinished
        expr: max by (job) (kiloraft_standby_promoting == 1 and etcd_server_has_leader == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} takes no writes, because the promotion of a standby has not ended."
          runbook: docs/operating/alerts.md#kiloraftpromotionisunfinished

  - name: kiloraft-disks
    rules:
      - alert: KiloraftDiskIsFull
        expr: kiloraft_disk_pressure >= 100
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and its shards go on without it or refuse new keys."
          runbook: docs/operating/alerts.md#kiloraftdiskisfull

      - alert: KiloraftDiskIsLowOnSpace
        expr: kiloraft_available_bytes and 0 < kiloraft_disk_pressure < 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free."
          runbook: docs/operating/alerts.md#kiloraftdiskislowonspace

      - alert: KiloraftDiskFillsUp
        # The first load of an empty disk would look the same.
        expr: predict_linear(kiloraft_available_bytes[1h], 6 * 3600) < 0 and kiloraft_available_bytes < 0.4 * kiloraft_capacity_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At the rate of the last hour, the disk of {{ $labels.instance }} is full within 6 hours."
          runbook: docs/operating/alerts.md#kiloraftdiskfillsup

      - alert: KiloraftDiskHangs
        # The node ends after 30 seconds, so one sample must be enough.
        expr: max_over_time(kiloraft_disk_stall_seconds[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has hung for at least {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftdiskhangs

      - alert: KiloraftDiskIsSlow
        expr: rate(kiloraft_wal_sync_seconds_total[5m]) / rate(kiloraft_wal_syncs_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A sync of the WAL of {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftdiskisslow

      - alert: KiloraftCompactionIsBehind
        expr: kiloraft_l0_sublevels >= 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "L0 of the store of {{ $labels.instance }} has {{ $value }} sublevels."
          runbook: docs/operating/alerts.md#kiloraftcompactionisbehind

  - name: kiloraft-limits
    rules:
      - alert: KiloraftQuotaIsFull
        # The meta shard's leader exports quotas. Without its instance, an alert outlasts a change of the leader.
        expr: max by (job, prefix, resource) (kiloraft_quota_used / kiloraft_quota_limit) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The prefix {{ $labels.prefix }} has reached its quota of {{ $labels.resource }}, and refuses new keys."
          runbook: docs/operating/alerts.md#kiloraftquotaisfull

      - alert: KiloraftQuotaIsNearlyFull
        expr: 0.8 <= max by (job, prefix, resource) (kiloraft_quota_used / kiloraft_quota_limit) < 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The prefix {{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }}."
          runbook: docs/operating/alerts.md#kiloraftquotaisnearlyfull

      - alert: KiloraftRateIsExceeded
        expr: sum by (job, prefix, user) (rate(kiloraft_limit_rate_refused_total[2m])) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: >-
            The rate limit of {{ with $labels.user }}the user {{ . }}{{ else }}the prefix {{ $labels.prefix }}{{ end }}
            refuses {{ $value | humanize }} requests a second.
          runbook: docs/operating/alerts.md#kiloraftrateisexceeded

  - name: kiloraft-maintenance
    rules:
      - alert: KiloraftCertificateExpiresSoon
        expr: kiloraft_certificate_expiry_seconds - time() < 30 * 86400 or kiloraft_etcd_certificate_expiry_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
          runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon

      - alert: KiloraftCertificateExpiresSoon
        expr: kiloraft_certificate_expiry_seconds - time() < 3 * 86400 or kiloraft_etcd_certificate_expiry_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
          runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon

      - alert: KiloraftUpgradeIsUnfinished
        expr: max by (job) (kiloraft_cluster_version_newest) > min by (job) (kiloraft_cluster_version_newest)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} have run different releases for 6 hours."
          runbook: docs/operating/alerts.md#kiloraftupgradeisunfinished

      - alert: KiloraftFileDescriptorsRunOut
        expr: process_open_fds{job=~"kiloraft.*|kube-etcd"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook: docs/operating/alerts.md#kiloraftfiledescriptorsrunout

      - alert: KiloraftAuditEventsAreLost
        expr: increase(kiloraft_audit_events_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write events to its audit log."
          runbook: docs/operating/alerts.md#kiloraftauditeventsarelost
