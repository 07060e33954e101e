# promtool's tests of docs/deploy/prometheus-alerts.yaml. Series have a sample a minute. Each test has a series that fires, and one just short of it.
rule_files:
  - ../../../docs/deploy/prometheus-alerts.yaml
tests:
  - name: one node is down, beside a real etcd that is down too
    interval: 1m
    input_series:
      - {series: 'up{job="kiloraft",instance="n1"}', values: '1x30'}
      - {series: 'up{job="kiloraft",instance="n2"}', values: '1x30'}
      - {series: 'up{job="kiloraft",instance="n3"}', values: '1 1 0x28'}
      - {series: 'up{job="etcd",instance="e1"}', values: '0x30'}
      - {series: 'etcd_server_has_leader{job="etcd",instance="e2"}', values: '0x30'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n1"}', values: '1x30'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n2"}', values: '1x30'}
      - {series: 'kiloraft_shards_under_replicated{job="kiloraft",instance="n1"}', values: '0 0 5x28'}
      - {series: 'kiloraft_shards_under_replicated{job="kiloraft",instance="n2"}', values: '0 0 4x28'}
      - {series: 'up{job="kiloraft-single",instance="n9"}', values: '1x30'}
      - {series: 'etcd_server_has_leader{job="kiloraft-single",instance="n9"}', values: '1x30'}
      - {series: 'kiloraft_shards_under_replicated{job="kiloraft-single",instance="n9"}', values: '9x30'}
    alert_rule_test:
      - {alertname: KiloraftNodeIsDown, eval_time: 3m}
      - alertname: KiloraftNodeIsDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n3}
            exp_annotations:
              summary: 'Prometheus cannot scrape n3.'
              runbook: docs/operating/alerts.md#kiloraftnodeisdown
      - {alertname: KiloraftClusterIsUnavailable, eval_time: 20m}
      - {alertname: KiloraftIsNotScraped, eval_time: 20m}
      - {alertname: KiloraftShardsAreUnderReplicated, eval_time: 16m}
      - alertname: KiloraftShardsAreUnderReplicated
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: '9 shards in kiloraft have too few responsive voters.'
              runbook: docs/operating/alerts.md#kiloraftshardsareunderreplicated

  - name: one zone holds majorities
    interval: 1m
    input_series:
      - {series: 'kiloraft_shards_badly_spread{job="kiloraft",instance="n1"}', values: '2x40'}
      - {series: 'kiloraft_shards_badly_spread{job="kiloraft-mended",instance="n2"}', values: '9x10 0x30'}
    alert_rule_test:
      - {alertname: KiloraftShardsAreBadlySpread, eval_time: 29m}
      - alertname: KiloraftShardsAreBadlySpread
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: '2 shards in kiloraft depend on a single zone or region, although a safer layout is possible.'
              runbook: docs/operating/alerts.md#kiloraftshardsarebadlyspread

  - name: a pin stays unmet while placement moves to another node
    interval: 1m
    input_series:
      - {series: 'kiloraft_pins_unmet{job="kiloraft",instance="n1"}', values: '2x8 0x20'}
      - {series: 'kiloraft_pins_unmet{job="kiloraft",instance="n2"}', values: '0x9 2x19'}
      - {series: 'kiloraft_pins_unmet{job="kiloraft-restarted",instance="n3"}', values: '1x5 0x23'}
    alert_rule_test:
      - {alertname: KiloraftPinIsNotMet, eval_time: 14m}
      - alertname: KiloraftPinIsNotMet
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: '2 pins in kiloraft are not met.'
              runbook: docs/operating/alerts.md#kiloraftpinisnotmet

  - name: the majority is lost, then the last node
    interval: 1m
    input_series:
      - {series: 'up{job="kiloraft",instance="n1"}', values: '1x5 0x15'}
      - {series: 'up{job="kiloraft",instance="n2"}', values: '1 0x20'}
      - {series: 'up{job="kiloraft",instance="n3"}', values: '1 0x20'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n1"}', values: '1 0x4 stale'}
      - {series: 'kiloraft_replicas_leaderless{job="kiloraft",instance="n1"}', values: '0 9x4 stale'}
    alert_rule_test:
      - {alertname: KiloraftClusterIsUnavailable, eval_time: 1m}
      - alertname: KiloraftClusterIsUnavailable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft}
            exp_annotations:
              summary: 'Every node in kiloraft is either unreachable or unable to reach the meta shard leader.'
              runbook: docs/operating/alerts.md#kiloraftclusterisunavailable
      - {alertname: KiloraftNodeIsCutOff, eval_time: 4m}
      - {alertname: KiloraftShardsHaveNoLeader, eval_time: 4m}
      - alertname: KiloraftClusterIsUnavailable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft}
            exp_annotations:
              summary: 'Every node in kiloraft is either unreachable or unable to reach the meta shard leader.'
              runbook: docs/operating/alerts.md#kiloraftclusterisunavailable

  - name: a node is cut off, and later shards lose their leaders
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n1"}', values: '1x40'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n2"}', values: '0x40'}
      - {series: 'kiloraft_replicas_leaderless{job="kiloraft",instance="n1"}', values: '0x9 2x30'}
      - {series: 'kiloraft_replicas_leaderless{job="kiloraft",instance="n2"}', values: '9x40'}
      - {series: 'kiloraft_shards{job="kiloraft",instance="n1"}', values: '10x40'}
      - {series: 'kiloraft_shards{job="kiloraft",instance="n2"}', values: '10x40'}
      - {series: 'kiloraft_elections_total{job="kiloraft",instance="n1"}', values: '0+1x40'}
      - {series: 'kiloraft_elections_total{job="kiloraft",instance="n2"}', values: '0+100x40'}
    alert_rule_test:
      - {alertname: KiloraftNodeIsCutOff, eval_time: 1m}
      - alertname: KiloraftNodeIsCutOff
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n2}
            exp_annotations:
              summary: 'n2 cannot reach the meta shard, although other nodes can.'
              runbook: docs/operating/alerts.md#kiloraftnodeiscutoff
      - {alertname: KiloraftShardsHaveNoLeader, eval_time: 10m}
      - alertname: KiloraftShardsHaveNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft}
            exp_annotations:
              summary: 'At least 2 shards in kiloraft have no leader.'
              runbook: docs/operating/alerts.md#kiloraftshardshavenoleader
      - {alertname: KiloraftElectionsAreFrequent, eval_time: 40m}

  - name: elections and restarts
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n1"}', values: '1x40'}
      - {series: 'kiloraft_shards{job="kiloraft",instance="n1"}', values: '10x40'}
      - {series: 'kiloraft_elections_total{job="kiloraft",instance="n1"}', values: '0+4x40'}
      - {series: 'process_start_time_seconds{job="kiloraft",instance="n1"}', values: '0 0 100 100 200 300x40'}
      - {series: 'process_start_time_seconds{job="kiloraft",instance="n2"}', values: '0 100 200x40'}
    alert_rule_test:
      - {alertname: KiloraftElectionsAreFrequent, eval_time: 20m}
      - alertname: KiloraftElectionsAreFrequent
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'n1 has started 6 elections per replica in 15 minutes.'
              runbook: docs/operating/alerts.md#kiloraftelectionsarefrequent
      - alertname: KiloraftNodeRestartsOften
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'n1 has started 3 times in 30 minutes.'
              runbook: docs/operating/alerts.md#kiloraftnoderestartsoften
      - {alertname: KiloraftNodeRestartsOften, eval_time: 40m}

  - name: the job has another name
    interval: 1m
    input_series:
      - {series: 'up{job="store",instance="n1"}', values: '1x10'}
    alert_rule_test:
      - {alertname: KiloraftIsNotScraped, eval_time: 4m}
      - alertname: KiloraftIsNotScraped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 'Prometheus has no targets in any job whose name starts with "kiloraft".'
              runbook: docs/operating/alerts.md#kiloraftisnotscraped

  - name: requests fail, and writes are slow
    interval: 1m
    input_series:
      - {series: 'kiloraft_request_duration_seconds_count{job="kiloraft",instance="n1",kind="read"}', values: '0+600x20'}
      - {series: 'kiloraft_request_duration_seconds_count{job="kiloraft",instance="n1",kind="write"}', values: '0+400x20'}
      - {series: 'kiloraft_request_errors_total{job="kiloraft",instance="n1"}', values: '0+20x20'}
      - {series: 'kiloraft_request_duration_seconds_count{job="kiloraft-2",instance="n9",kind="read"}', values: '0+1000x20'}
      - {series: 'kiloraft_request_errors_total{job="kiloraft-2",instance="n9"}', values: '0+9x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="read",le="0.5"}', values: '0+595x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="read",le="1"}', values: '0+600x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="read",le="+Inf"}', values: '0+600x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="write",le="0.5"}', values: '0+392x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="write",le="1"}', values: '0+400x20'}
      - {series: 'kiloraft_request_duration_seconds_bucket{job="kiloraft",instance="n1",kind="write",le="+Inf"}', values: '0+400x20'}
    alert_rule_test:
      - {alertname: KiloraftRequestsFail, eval_time: 10m}
      - alertname: KiloraftRequestsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: '2% of requests to kiloraft are failing.'
              runbook: docs/operating/alerts.md#kiloraftrequestsfail
      - alertname: KiloraftRequestsAreSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1, kind: write}
            exp_annotations:
              summary: 'The p99 latency of write requests on n1 is 750ms.'
              runbook: docs/operating/alerts.md#kiloraftrequestsareslow

  - name: lists are slow although their pages are not
    interval: 1m
    input_series:
      - {series: 'grpc_server_handling_seconds_bucket{job="kube-etcd",instance="n1",grpc_service="etcdserverpb.KV",grpc_method="Range",le="0.5"}', values: '0+392x20'}
      - {series: 'grpc_server_handling_seconds_bucket{job="kube-etcd",instance="n1",grpc_service="etcdserverpb.KV",grpc_method="Range",le="1"}', values: '0+400x20'}
      - {series: 'grpc_server_handling_seconds_bucket{job="kube-etcd",instance="n1",grpc_service="etcdserverpb.KV",grpc_method="Range",le="+Inf"}', values: '0+400x20'}
    alert_rule_test:
      - alertname: KiloraftRequestsAreSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kube-etcd, instance: n1, grpc_service: etcdserverpb.KV, grpc_method: Range}
            exp_annotations:
              summary: 'The p99 latency of Range requests on n1 is 750ms.'
              runbook: docs/operating/alerts.md#kiloraftrequestsareslow

  - name: keys and watches wait
    interval: 1m
    input_series:
      - {series: 'kiloraft_oldest_part_seconds{job="kiloraft",instance="n1"}', values: '0+60x5'}
      - {series: 'kiloraft_oldest_part_seconds{job="kiloraft",instance="n2"}', values: '29x5'}
      - {series: 'kiloraft_watches_held_back_seconds{job="kiloraft",instance="n1"}', values: '0+60x5'}
      - {series: 'kiloraft_watches_held_back_seconds{job="kiloraft",instance="n2"}', values: '0 40 0 40 0 40'}
    alert_rule_test:
      - alertname: KiloraftTransactionBlocksKeys
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'An unresolved transaction has been blocking keys on n1 for 2m 0s.'
              runbook: docs/operating/alerts.md#kilorafttransactionblockskeys
      - alertname: KiloraftWatchesAreHeldBack
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'A shard on n1 has been stalling watches for 3m 0s.'
              runbook: docs/operating/alerts.md#kiloraftwatchesareheldback

  - name: replicas are damaged
    interval: 1m
    input_series:
      - {series: 'kiloraft_replicas_different{job="kiloraft",instance="n1"}', values: '0 2x5'}
      - {series: 'kiloraft_replicas_different{job="kiloraft",instance="n2"}', values: '0x6'}
      - {series: 'kiloraft_replicas_stopped{job="kiloraft",instance="n1"}', values: '0 3x5'}
      - {series: 'kiloraft_replicas_stopped{job="kiloraft",instance="n2"}', values: '0x6'}
    alert_rule_test:
      - alertname: KiloraftReplicasDiffer
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft, instance: n1}
            exp_annotations:
              summary: '2 replicas on n1 differ from their leaders.'
              runbook: docs/operating/alerts.md#kiloraftreplicasdiffer
      - alertname: KiloraftReplicasHaveStopped
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft, instance: n1}
            exp_annotations:
              summary: '3 replicas on n1 have stopped because of an error.'
              runbook: docs/operating/alerts.md#kiloraftreplicashavestopped

  - name: the backup stands still after five minutes; one node is cut off, and another cluster has no backup
    interval: 1m
    input_series:
      - {series: 'kiloraft_backup_configured{job="kiloraft",instance="n1"}', values: '1x10'}
      - {series: 'kiloraft_backup_restorable_timestamp_seconds{job="kiloraft",instance="n1"}', values: '0+60x5 300x5'}
      - {series: 'kiloraft_backup_configured{job="kiloraft",instance="n2"}', values: '1x10'}
      - {series: 'kiloraft_backup_restorable_timestamp_seconds{job="kiloraft",instance="n2"}', values: '0x10'}
      - {series: 'kiloraft_backup_configured{job="kiloraft-2",instance="n9"}', values: '0x10'}
      - {series: 'kiloraft_backup_restorable_timestamp_seconds{job="kiloraft-2",instance="n9"}', values: '0x10'}
    alert_rule_test:
      - {alertname: KiloraftBackupIsOld, eval_time: 7m}
      - alertname: KiloraftBackupIsOld
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: 'The continuous backup of kiloraft has no restore point within the last minute.'
              runbook: docs/operating/alerts.md#kiloraftbackupisold

  - name: a promotion stands still after five minutes; one node is cut off
    interval: 1m
    input_series:
      - {series: 'kiloraft_standby_lag_seconds{job="kiloraft",instance="n1"}', values: '1x5 60+60x5'}
      - {series: 'kiloraft_standby_promoting{job="kiloraft",instance="n1"}', values: '0x5 1x5'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n1"}', values: '1x10'}
      - {series: 'kiloraft_standby_lag_seconds{job="kiloraft",instance="n2"}', values: '0+60x10'}
      - {series: 'kiloraft_standby_promoting{job="kiloraft",instance="n2"}', values: '1x10'}
      - {series: 'etcd_server_has_leader{job="kiloraft",instance="n2"}', values: '0x10'}
    alert_rule_test:
      - {alertname: KiloraftStandbyIsBehind, eval_time: 7m}
      - {alertname: KiloraftPromotionIsUnfinished, eval_time: 7m}
      - alertname: KiloraftStandbyIsBehind
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: 'The standby kiloraft is 3m 0s behind its source.'
              runbook: docs/operating/alerts.md#kiloraftstandbyisbehind
      - alertname: KiloraftPromotionIsUnfinished
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft}
            exp_annotations:
              summary: 'kiloraft is not accepting writes because a standby promotion has not completed.'
              runbook: docs/operating/alerts.md#kiloraftpromotionisunfinished

  - name: a disk is low on space, then full
    interval: 1m
    input_series:
      - {series: 'kiloraft_disk_pressure{job="kiloraft",instance="n1"}', values: '50x9 100x10'}
      - {series: 'kiloraft_available_bytes{job="kiloraft",instance="n1"}', values: '2147483648x20'}
      - {series: 'kiloraft_disk_pressure{job="kiloraft",instance="n2"}', values: '0x20'}
      - {series: 'kiloraft_available_bytes{job="kiloraft",instance="n2"}', values: '2147483648x20'}
    alert_rule_test:
      - alertname: KiloraftDiskIsLowOnSpace
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'The disk on n1 has only 2GiB free.'
              runbook: docs/operating/alerts.md#kiloraftdiskislowonspace
      - {alertname: KiloraftDiskIsFull, eval_time: 9m}
      - {alertname: KiloraftDiskIsLowOnSpace, eval_time: 11m}
      - alertname: KiloraftDiskIsFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'The disk on n1 is full. Affected shards are continuing without this node or rejecting new keys.'
              runbook: docs/operating/alerts.md#kiloraftdiskisfull

  - name: disks fill; one slowly, and one is still nearly empty
    interval: 1m
    input_series:
      - {series: 'kiloraft_capacity_bytes{job="kiloraft",instance="n1"}', values: '1000x60'}
      - {series: 'kiloraft_capacity_bytes{job="kiloraft",instance="n2"}', values: '1000x60'}
      - {series: 'kiloraft_capacity_bytes{job="kiloraft",instance="n3"}', values: '1000x60'}
      - {series: 'kiloraft_available_bytes{job="kiloraft",instance="n1"}', values: '300-1x60'}
      - {series: 'kiloraft_available_bytes{job="kiloraft",instance="n2"}', values: '300-0.5x60'}
      - {series: 'kiloraft_available_bytes{job="kiloraft",instance="n3"}', values: '900-5x60'}
    alert_rule_test:
      - {alertname: KiloraftDiskFillsUp, eval_time: 25m}
      - alertname: KiloraftDiskFillsUp
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'Based on the last hour of growth, the disk on n1 will be full within 6 hours.'
              runbook: docs/operating/alerts.md#kiloraftdiskfillsup

  - name: a node is overloaded, and another one only for a moment
    interval: 1m
    input_series:
      - {series: 'kiloraft_overload_seconds{job="kiloraft",instance="n1"}', values: '0 10 70 130 190 0'}
      - {series: 'kiloraft_overload_seconds{job="kiloraft",instance="n2"}', values: '0 0 0 0 20 0'}
    alert_rule_test:
      - alertname: KiloraftNodeIsOverloaded
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'n1 is overloaded, and is delaying or rejecting requests.'
              runbook: docs/operating/alerts.md#kiloraftnodeisoverloaded
      - {alertname: KiloraftNodeIsOverloaded, eval_time: 6m}

  - name: a disk hangs, and its node ends
    interval: 1m
    input_series:
      - {series: 'kiloraft_disk_stall_seconds{job="kiloraft",instance="n1"}', values: '0 0 12 stale'}
      - {series: 'kiloraft_disk_stall_seconds{job="kiloraft",instance="n2"}', values: '0x20'}
    alert_rule_test:
      - alertname: KiloraftDiskHangs
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'The disk on n1 stalled for at least 12s.'
              runbook: docs/operating/alerts.md#kiloraftdiskhangs
      - {alertname: KiloraftDiskHangs, eval_time: 13m}

  - name: a disk is slow, one is just fast enough, and one is idle
    interval: 1m
    input_series:
      - {series: 'kiloraft_wal_syncs_total{job="kiloraft",instance="n1"}', values: '0+100x20'}
      - {series: 'kiloraft_wal_sync_seconds_total{job="kiloraft",instance="n1"}', values: '0+8x20'}
      - {series: 'kiloraft_wal_syncs_total{job="kiloraft",instance="n2"}', values: '0+100x20'}
      - {series: 'kiloraft_wal_sync_seconds_total{job="kiloraft",instance="n2"}', values: '0+4x20'}
      - {series: 'kiloraft_wal_syncs_total{job="kiloraft",instance="n3"}', values: '5x20'}
      - {series: 'kiloraft_wal_sync_seconds_total{job="kiloraft",instance="n3"}', values: '9x20'}
      - {series: 'kiloraft_l0_sublevels{job="kiloraft",instance="n1"}', values: '25x20'}
      - {series: 'kiloraft_l0_sublevels{job="kiloraft",instance="n2"}', values: '19x20'}
    alert_rule_test:
      - alertname: KiloraftDiskIsSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'The average WAL sync latency on n1 is 80ms.'
              runbook: docs/operating/alerts.md#kiloraftdiskisslow
      - alertname: KiloraftCompactionIsBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'Storage engine compaction on n1 is falling behind (25 L0 sublevels).'
              runbook: docs/operating/alerts.md#kiloraftcompactionisbehind

  - name: a quota fills while the leader of the meta shard changes
    interval: 1m
    input_series:
      - {series: 'kiloraft_quota_used{job="kiloraft",instance="n1",prefix="a/",resource="keys"}', values: '90x9 stale'}
      - {series: 'kiloraft_quota_limit{job="kiloraft",instance="n1",prefix="a/",resource="keys"}', values: '100x9 stale'}
      - {series: 'kiloraft_quota_used{job="kiloraft",instance="n2",prefix="a/",resource="keys"}', values: '_x10 90x9 100x5'}
      - {series: 'kiloraft_quota_limit{job="kiloraft",instance="n2",prefix="a/",resource="keys"}', values: '_x10 100x15'}
      - {series: 'kiloraft_quota_used{job="kiloraft",instance="n1",prefix="b/",resource="bytes"}', values: '79x25'}
      - {series: 'kiloraft_quota_limit{job="kiloraft",instance="n1",prefix="b/",resource="bytes"}', values: '100x25'}
    alert_rule_test:
      - alertname: KiloraftQuotaIsNearlyFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: info, job: kiloraft, prefix: a/, resource: keys}
            exp_annotations:
              summary: 'Prefix a/ is using 90% of its quota for keys.'
              runbook: docs/operating/alerts.md#kiloraftquotaisnearlyfull
      - {alertname: KiloraftQuotaIsFull, eval_time: 19m}
      - {alertname: KiloraftQuotaIsNearlyFull, eval_time: 21m}
      - alertname: KiloraftQuotaIsFull
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, prefix: a/, resource: keys}
            exp_annotations:
              summary: 'Prefix a/ has reached its quota for keys and is rejecting new keys.'
              runbook: docs/operating/alerts.md#kiloraftquotaisfull

  - name: rates refuse; one only for a moment
    interval: 1m
    input_series:
      - {series: 'kiloraft_limit_rate_refused_total{job="kiloraft",instance="n1",prefix="a/"}', values: '0+60x15'}
      - {series: 'kiloraft_limit_rate_refused_total{job="kiloraft",instance="n2",prefix="a/"}', values: '0+120x15'}
      - {series: 'kiloraft_limit_rate_refused_total{job="kiloraft",instance="n1",user="bob"}', values: '0+300x15'}
      - {series: 'kiloraft_limit_rate_refused_total{job="kiloraft",instance="n1",prefix="b/"}', values: '0x5 500x10'}
    alert_rule_test:
      - alertname: KiloraftRateIsExceeded
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: info, job: kiloraft, prefix: a/}
            exp_annotations:
              summary: 'The rate limit on prefix a/ is rejecting 3 requests per second.'
              runbook: docs/operating/alerts.md#kiloraftrateisexceeded
          - exp_labels: {severity: info, job: kiloraft, user: bob}
            exp_annotations:
              summary: 'The rate limit on user bob is rejecting 5 requests per second.'
              runbook: docs/operating/alerts.md#kiloraftrateisexceeded

  - name: certificates have 10, 2 and 31 days left
    interval: 1m
    input_series:
      - {series: 'kiloraft_certificate_expiry_seconds{job="kiloraft",instance="n1"}', values: '864000'}
      - {series: 'kiloraft_certificate_expiry_seconds{job="kiloraft",instance="n2"}', values: '2678400'}
      - {series: 'kiloraft_etcd_certificate_expiry_seconds{job="kiloraft",instance="n2"}', values: '172800'}
      - {series: 'kiloraft_certificate_expiry_seconds{job="kiloraft",instance="n3"}', values: '2678400'}
      # A fresh certificate that lasts a day, and one of which four hours are left.
      - {series: 'kiloraft_certificate_expiry_seconds{job="kiloraft",instance="n4"}', values: '86400'}
      - {series: 'kiloraft_certificate_warning_seconds{job="kiloraft",instance="n4"}', values: '64800'}
      - {series: 'kiloraft_certificate_critical_seconds{job="kiloraft",instance="n4"}', values: '77760'}
      - {series: 'kiloraft_certificate_expiry_seconds{job="kiloraft",instance="n5"}', values: '14400'}
      - {series: 'kiloraft_certificate_warning_seconds{job="kiloraft",instance="n5"}', values: '-7200'}
      - {series: 'kiloraft_certificate_critical_seconds{job="kiloraft",instance="n5"}', values: '5760'}
    alert_rule_test:
      - alertname: KiloraftCertificateExpiresSoon
        eval_time: 0m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'A certificate on n1 expires in 10d 0h 0m 0s.'
              runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon
          - exp_labels: {severity: warning, job: kiloraft, instance: n2}
            exp_annotations:
              summary: 'A certificate on n2 expires in 2d 0h 0m 0s.'
              runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon
          - exp_labels: {severity: warning, job: kiloraft, instance: n5}
            exp_annotations:
              summary: 'A certificate on n5 expires in 4h 0m 0s.'
              runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon
          - exp_labels: {severity: critical, job: kiloraft, instance: n2}
            exp_annotations:
              summary: 'A certificate on n2 expires in 2d 0h 0m 0s.'
              runbook: docs/operating/alerts.md#kiloraftcertificateexpiressoon

  - name: an upgrade has left a node behind
    interval: 1m
    input_series:
      - {series: 'kiloraft_cluster_version_newest{job="kiloraft",instance="n1"}', values: '7x360'}
      - {series: 'kiloraft_cluster_version_newest{job="kiloraft",instance="n2"}', values: '6x360'}
      - {series: 'kiloraft_cluster_version_newest{job="kiloraft-2",instance="n9"}', values: '6x360'}
    alert_rule_test:
      - {alertname: KiloraftUpgradeIsUnfinished, eval_time: 5h}
      - alertname: KiloraftUpgradeIsUnfinished
        eval_time: 6h
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft}
            exp_annotations:
              summary: 'The nodes in kiloraft have been running different releases for 6 hours.'
              runbook: docs/operating/alerts.md#kiloraftupgradeisunfinished

  - name: file descriptors and the audit log
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="kiloraft",instance="n1"}', values: '900x20'}
      - {series: 'process_max_fds{job="kiloraft",instance="n1"}', values: '1000x20'}
      - {series: 'process_open_fds{job="kiloraft",instance="n2"}', values: '790x20'}
      - {series: 'process_max_fds{job="kiloraft",instance="n2"}', values: '1000x20'}
      - {series: 'kiloraft_audit_events_lost_total{job="kiloraft",instance="n1"}', values: '0 0 4x18'}
      - {series: 'kiloraft_audit_events_lost_total{job="kiloraft",instance="n2"}', values: '7x20'}
    alert_rule_test:
      - alertname: KiloraftFileDescriptorsRunOut
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'n1 is using 90% of its file descriptor limit.'
              runbook: docs/operating/alerts.md#kiloraftfiledescriptorsrunout
      - alertname: KiloraftAuditEventsAreLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: kiloraft, instance: n1}
            exp_annotations:
              summary: 'n1 could not write events to its audit log.'
              runbook: docs/operating/alerts.md#kiloraftauditeventsarelost
      - {alertname: KiloraftAuditEventsAreLost, eval_time: 20m}
