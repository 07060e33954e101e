# Prometheus alerting rules for Kiloraft. docs/operating/alerts.md explains each alert and how to respond.
#
# The rules treat each scrape job whose name starts with "kiloraft" as one cluster (see prometheus.yaml). They also match
# the "kube-etcd" job from kube-prometheus-stack. Remove that job from the rules unless Kiloraft has replaced the etcd
# of your Kubernetes control plane. The Helm chart always removes it.
#
# Severities:
#   critical: Data is unavailable or at risk. Page the on-call operator.
#   warning:  Investigate the same day.
#   info:     A tenant is close to its quota or is being rate limited.
groups:
  - name: kiloraft-availability
    rules:
      - alert: KiloraftClusterIsUnavailable
        expr: max by (job) (etcd_server_has_leader{job=~"kiloraft.*|kube-etcd"} or 0 * up{job=~"kiloraft.*|kube-etcd"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Every node in {{ $labels.job }} is either unreachable or unable to reach the meta shard leader."
          runbook: docs/operating/alerts.md#kiloraftclusterisunavailable

      - alert: KiloraftShardsHaveNoLeader
        # On a partitioned node, every replica is leaderless even if its shard is available.
        expr: max by (job) (kiloraft_replicas_leaderless > 0 and etcd_server_has_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "At least {{ $value }} shards in {{ $labels.job }} have no leader."
          runbook: docs/operating/alerts.md#kiloraftshardshavenoleader

      - alert: KiloraftNodeIsDown
        expr: up{job=~"kiloraft.*|kube-etcd"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/operating/alerts.md#kiloraftnodeisdown

      - alert: KiloraftNodeIsCutOff
        expr: etcd_server_has_leader{job=~"kiloraft.*|kube-etcd"} == 0 and on (job) etcd_server_has_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the meta shard, although other nodes can."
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
          summary: "{{ $value }} shards in {{ $labels.job }} have too few responsive voters."
          runbook: docs/operating/alerts.md#kiloraftshardsareunderreplicated

      - alert: KiloraftShardsAreBadlySpread
        expr: sum by (job) (kiloraft_shards_badly_spread) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards in {{ $labels.job }} depend on a single zone or region, although a safer layout is possible."
          runbook: docs/operating/alerts.md#kiloraftshardsarebadlyspread

      - alert: KiloraftPinIsNotMet
        # Only the meta shard's leader reports the pins, and a new one takes a moment to do so.
        expr: max by (job) (max_over_time(kiloraft_pins_unmet[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} pins in {{ $labels.job }} are not met."
          runbook: docs/operating/alerts.md#kiloraftpinisnotmet

      - alert: KiloraftElectionsAreFrequent
        expr: increase(kiloraft_elections_total[15m]) / (kiloraft_shards > 0) > 3 and etcd_server_has_leader == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has started {{ $value | printf "%.0f" }} elections per replica in 15 minutes.'
          runbook: docs/operating/alerts.md#kiloraftelectionsarefrequent

      - alert: KiloraftIsNotScraped
        expr: absent(up{job=~"kiloraft.*|kube-etcd"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus has no targets in any job whose name starts with "kiloraft".'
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
          summary: "{{ $value | humanizePercentage }} of requests to {{ $labels.job }} are failing."
          runbook: docs/operating/alerts.md#kiloraftrequestsfail

      - alert: KiloraftRequestsAreSlow
        expr: >-
          histogram_quantile(0.99, rate(kiloraft_request_duration_seconds_bucket[5m])) > 0.5
          or histogram_quantile(0.99, rate(grpc_server_handling_seconds_bucket{job=~"kiloraft.*|kube-etcd",
          grpc_method=~"Range|Put|Txn"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of {{ $labels.kind }}{{ $labels.grpc_method }} requests on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftrequestsareslow

      - alert: KiloraftNodeIsOverloaded
        expr: kiloraft_overload_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded, and is delaying or rejecting requests."
          runbook: docs/operating/alerts.md#kiloraftnodeisoverloaded

      - alert: KiloraftTransactionBlocksKeys
        expr: kiloraft_oldest_part_seconds > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An unresolved transaction has been blocking keys on {{ $labels.instance }} for {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kilorafttransactionblockskeys

      - alert: KiloraftWatchesAreHeldBack
        expr: kiloraft_watches_held_back_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A shard on {{ $labels.instance }} has been stalling watches for {{ $value | humanizeDuration }}."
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
          summary: "The continuous backup of {{ $labels.job }} has no restore point within the last minute."
          runbook: docs/operating/alerts.md#kiloraftbackupisold

      - alert: KiloraftStandbyIsBehind
        # A partitioned node computes the lag from stale data.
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
          summary: "{{ $labels.job }} is not accepting writes because a standby promotion has not completed."
          runbook: docs/operating/alerts.md#kiloraftpromotionisunfinished

  - name: kiloraft-disks
    rules:
      - alert: KiloraftDiskIsFull
        expr: kiloraft_disk_pressure >= 100
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk on {{ $labels.instance }} is full. Affected shards are continuing without this node or rejecting new keys."
          runbook: docs/operating/alerts.md#kiloraftdiskisfull

      - alert: KiloraftDiskIsLowOnSpace
        expr: kiloraft_available_bytes and 0 < kiloraft_disk_pressure < 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk on {{ $labels.instance }} has only {{ $value | humanize1024 }}B free."
          runbook: docs/operating/alerts.md#kiloraftdiskislowonspace

      - alert: KiloraftDiskFillsUp
        # The free space condition keeps the initial load of an empty disk from triggering the alert.
        expr: predict_linear(kiloraft_available_bytes[1h], 6 * 3600) < 0 and kiloraft_available_bytes < 0.4 * kiloraft_capacity_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Based on the last hour of growth, the disk on {{ $labels.instance }} will be full within 6 hours."
          runbook: docs/operating/alerts.md#kiloraftdiskfillsup

      - alert: KiloraftDiskHangs
        # The node exits after a 30-second stall, so a single sample must trigger the alert.
        expr: max_over_time(kiloraft_disk_stall_seconds[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk on {{ $labels.instance }} stalled for at least {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftdiskhangs

      - alert: KiloraftDiskIsSlow
        expr: rate(kiloraft_wal_sync_seconds_total[5m]) / rate(kiloraft_wal_syncs_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The average WAL sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftdiskisslow

      - alert: KiloraftCompactionIsBehind
        expr: kiloraft_l0_sublevels >= 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Storage engine compaction on {{ $labels.instance }} is falling behind ({{ $value }} L0 sublevels)."
          runbook: docs/operating/alerts.md#kiloraftcompactionisbehind

  - name: kiloraft-limits
    rules:
      - alert: KiloraftQuotaIsFull
        # The meta shard's leader exports quota metrics. Dropping the instance label keeps the alert firing after a failover.
        expr: max by (job, prefix, resource) (kiloraft_quota_used / kiloraft_quota_limit) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Prefix {{ $labels.prefix }} has reached its quota for {{ $labels.resource }} and is rejecting new keys."
          runbook: docs/operating/alerts.md#kiloraftquotaisfull

      - alert: KiloraftQuotaIsNearlyFull
        expr: 0.8 <= max by (job, prefix, resource) (kiloraft_quota_used / kiloraft_quota_limit) < 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Prefix {{ $labels.prefix }} is using {{ $value | humanizePercentage }} of its quota for {{ $labels.resource }}."
          runbook: docs/operating/alerts.md#kiloraftquotaisnearlyfull

      - alert: KiloraftRateIsExceeded
        expr: sum by (job, prefix, user) (rate(kiloraft_limit_rate_refused_total[2m])) > 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: >-
            The rate limit on {{ with $labels.user }}user {{ . }}{{ else }}prefix {{ $labels.prefix }}{{ end }}
            is rejecting {{ $value | humanize }} requests per second.
          runbook: docs/operating/alerts.md#kiloraftrateisexceeded

  - name: kiloraft-maintenance
    rules:
      - alert: KiloraftCertificateExpiresSoon
        expr: |
          (kiloraft_etcd_certificate_expiry_seconds < kiloraft_certificate_expiry_seconds
            or kiloraft_certificate_expiry_seconds or kiloraft_etcd_certificate_expiry_seconds) - time() < 30 * 86400
          unless kiloraft_certificate_warning_seconds > time()
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon

      - alert: KiloraftCertificateExpiresSoon
        expr: |
          (kiloraft_etcd_certificate_expiry_seconds < kiloraft_certificate_expiry_seconds
            or kiloraft_certificate_expiry_seconds or kiloraft_etcd_certificate_expiry_seconds) - time() < 3 * 86400
          unless kiloraft_certificate_critical_seconds > time()
        labels: {severity: critical}
        annotations:
          summary: "A certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon

      - alert: KiloraftUpgradeIsUnfinished
        expr: max by (job) (kiloraft_cluster_version_newest) > min by (job) (kiloraft_cluster_version_newest)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "The nodes in {{ $labels.job }} have been running different releases for 6 hours."
          runbook: docs/operating/alerts.md#kiloraftupgradeisunfinished

      - alert: KiloraftFileDescriptorsRunOut
        expr: process_open_fds{job=~"kiloraft.*|kube-etcd"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptor limit."
          runbook: docs/operating/alerts.md#kiloraftfiledescriptorsrunout

      - alert: KiloraftAuditEventsAreLost
        expr: increase(kiloraft_audit_events_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write events to its audit log."
          runbook: docs/operating/alerts.md#kiloraftauditeventsarelost
