# promtool test rules src/testing/system/monitoring/alerts.yml: each rule of scripts/prometheus-alerts.yml fires when it should, and only then.
rule_files: [../../../../scripts/prometheus-alerts.yml]
evaluation_interval: 1m

tests:
  - name: everything is wrong
    interval: 1m
    input_series:
      - {series: 'up{job="coreline", instance="a"}', values: '0x420'}
      - {series: 'coreline_names_withheld{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="coreline", instance="a"}', values: '0x420'}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="coreline", instance="a"}', values: '2x420'}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'kafka_server_replicamanager_offlinereplicacount{job="coreline", instance="a", shard="0"}', values: '1x420'}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="coreline", instance="a"}', values: '0x415 1x5'}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="coreline", instance="a", shard="0"}', values: '1x420'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="coreline", instance="a", shard="0"}', values: '3x420'}
      - {series: 'coreline_min_insync_racks_cap{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="stopped_core"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="hung_disk"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="offline_disk"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="fenced"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="no_provider_keys"}', values: '1x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="slow_disk"}', values: '1x420'}
      - {series: 'coreline_disk_full{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'coreline_disk_size_bytes{job="coreline", instance="a"}', values: '1000000x420'}
      - {series: 'coreline_disk_free_bytes{job="coreline", instance="a"}', values: '500000-1000x420'}
      - {series: 'coreline_disk_full_in_seconds{job="coreline", instance="a", directory="/data"}', values: '3600x420'}
      - {series: 'coreline_topic_log_bytes{job="coreline", instance="a", topic="orders"}', values: '0+1024x420'}
      - {series: 'coreline_flush_seconds_bucket{job="coreline", instance="a", shard="0", le="0.05"}', values: '0x420'}
      - {series: 'coreline_flush_seconds_bucket{job="coreline", instance="a", shard="0", le="0.1"}', values: '0+60x420'}
      - {series: 'coreline_flush_seconds_bucket{job="coreline", instance="a", shard="0", le="+Inf"}', values: '0+60x420'}
      - {series: 'coreline_request_recent_seconds{job="coreline", instance="a", request="Produce", stage="all", quantile="0.99"}', values: '0.3x420'}
      - {series: 'coreline_stalls_total{job="coreline", instance="a", shard="0"}', values: '0+1x420'}
      - {series: 'coreline_core_cpu_seconds_total{job="coreline", instance="a", shard="0"}', values: '0+59x420'}
      - {series: 'coreline_group_lag{job="coreline", instance="a", group="g", topic="t"}', values: '10000+10x420'}
      - {series: 'coreline_group_retention_used_ratio{job="coreline", instance="a", group="g", topic="t"}', values: '0.8x420'}
      - {series: 'coreline_group_expired_records_total{job="coreline", instance="a", group="g", topic="t"}', values: '0x410 3x10'}
      - {series: 'coreline_group_expired_records_total{job="coreline", instance="a", group="new", topic="t"}', values: '_x410 3x10'}
      - {series: 'coreline_group_expired_records_total{job="coreline", instance="a", group="old", topic="t"}', values: '3x420'}
      - {series: 'coreline_share_group_backlog_records{job="coreline", instance="a", group="q", topic="t"}', values: '10000+10x420'}
      - {series: 'coreline_share_group_oldest_record_age_seconds{job="coreline", instance="a", group="q", topic="t"}', values: '0+60x420'}
      - {series: 'coreline_share_group_unmeasured_partitions{job="coreline", instance="a", group="q", topic="t"}', values: '1x420'}
      - {series: 'coreline_share_records_total{job="coreline", instance="a", event="dropped"}', values: '0x410 3x10'}
      - {series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="coreline", instance="a", shard="0"}', values: '1x420'}
      - {series: 'coreline_mirror_lag_seconds{job="coreline", instance="a", mirror="m", topic="t"}', values: '0+60x420'}
      - {series: 'coreline_mirror_partitions{job="coreline", instance="a", mirror="m", state="stopped"}', values: '1x420'}
      - {series: 'coreline_mirror_partitions{job="coreline", instance="a", mirror="m", state="written_at_source"}', values: '1x420'}
      - {series: 'kafka_server_brokertopicmetrics_remotecopylagbytes{job="coreline", instance="a", topic="t"}', values: '0+1000x420'}
      - {series: 'coreline_backup_age_seconds{job="coreline", instance="a", shard="0"}', values: '0+60x420'}
      - {series: 'coreline_backup_interval_seconds{job="coreline", instance="a", shard="0"}', values: '3600x420'}
      - {series: 'coreline_certificate_expiry_timestamp_seconds{job="coreline", instance="a", listener="ssl"}', values: '2592000x420'}
      - {series: 'coreline_balancer_moves{job="coreline", instance="a", shard="0", state="blocked"}', values: '3x420'}
      - {series: 'coreline_balancer_brokers{job="coreline", instance="a", shard="0", mode="unstable"}', values: '1x420'}
      - {series: 'coreline_balancer_brokers{job="coreline", instance="a", shard="0", mode="maintenance"}', values: '1x420'}
      - {series: 'coreline_stuck_jobs{job="coreline", instance="a", kind="tiering"}', values: '2x420'}
      - {series: 'coreline_uncleanable_partition{job="coreline", instance="a", topic="t", partition="0"}', values: '1x420'}
      - {series: 'coreline_objective_state{job="coreline", instance="a", state="unreachable"}', values: '1x420'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {labels: '{alertname="CorelineDown"}', value: 1}
          - {labels: '{alertname="CorelineNoActiveController"}', value: 1}
          - {labels: '{alertname="CorelineFencedBrokers"}', value: 1}
          - {labels: '{alertname="CorelineOfflinePartitions"}', value: 1}
          - {labels: '{alertname="CorelineOfflineReplicas"}', value: 1}
          - {labels: '{alertname="CorelineUncleanElection"}', value: 1}
          - {labels: '{alertname="CorelineUnderMinIsr"}', value: 1}
          - {labels: '{alertname="CorelineRacksLowered"}', value: 1}
          - {labels: '{alertname="CorelineUnderReplicated"}', value: 1}
          - {labels: '{alertname="CorelineStoppedCore"}', value: 1}
          - {labels: '{alertname="CorelineHungDisk"}', value: 1}
          - {labels: '{alertname="CorelineOfflineDisk"}', value: 1}
          - {labels: '{alertname="CorelineCutOff"}', value: 1}
          - {labels: '{alertname="CorelineNoProviderKeys"}', value: 1}
          - {labels: '{alertname="CorelineSlowDisk"}', value: 1}
          - {labels: '{alertname="CorelineDiskFull"}', value: 1}
          - {labels: '{alertname="CorelineDiskFillsUp"}', value: 1}
          - {labels: '{alertname="CorelineSlowCommits"}', value: 1}
          - {labels: '{alertname="CorelineSlowRequests"}', value: 1}
          - {labels: '{alertname="CorelineStalls"}', value: 1}
          - {labels: '{alertname="CorelineBusyCore"}', value: 1}
          - {labels: '{alertname="CorelineGroupFallsBehind"}', value: 1}
          - {labels: '{alertname="CorelineUnreadRecordsExpireSoon"}', value: 1}
          - {labels: '{alertname="CorelineUnreadRecordsExpired"}', value: 2}
          - {labels: '{alertname="CorelineShareGroupFallsBehind"}', value: 1}
          - {labels: '{alertname="CorelineShareGroupOldRecord"}', value: 1}
          - {labels: '{alertname="CorelineShareGroupUnmeasured"}', value: 1}
          - {labels: '{alertname="CorelineShareGroupDropsRecords"}', value: 1}
          - {labels: '{alertname="CorelineLateTransactions"}', value: 1}
          - {labels: '{alertname="CorelineMirrorFallsBehind"}', value: 1}
          - {labels: '{alertname="CorelineMirrorStopped"}', value: 1}
          - {labels: '{alertname="CorelineWritesAfterPromotion"}', value: 1}
          - {labels: '{alertname="CorelineUploadsFallBehind"}', value: 1}
          - {labels: '{alertname="CorelineBackupTooOld"}', value: 1}
          - {labels: '{alertname="CorelineCertificateExpires"}', value: 1}
          - {labels: '{alertname="CorelineMetricsWithheld"}', value: 1}
          - {labels: '{alertname="CorelineMovesBlocked"}', value: 1}
          - {labels: '{alertname="CorelineBrokerKeepsRestarting"}', value: 1}
          - {labels: '{alertname="CorelineLongMaintenance"}', value: 1}
          - {labels: '{alertname="CorelineStuckJob"}', value: 1}
          - {labels: '{alertname="CorelineNotCompacted"}', value: 1}
          - {labels: '{alertname="CorelineObjectiveUnreachable"}', value: 1}
    alert_rule_test:
      - alertname: CorelineDiskFillsUp
        eval_time: 7h
        exp_alerts:
          - exp_labels: {severity: warning, job: coreline, instance: a}
            exp_annotations:
              summary: The disk of a will be full within a day
              description: 78.12kiB are still free, enough for 1h 0m 0s. orders has grown by 60kiB in the last hour.
              manual: troubleshooting.md#the-disk-is-full

  - name: a healthy cluster of two, in which one node restarts
    interval: 1m
    input_series:
      - {series: 'up{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'up{job="coreline", instance="b"}', values: '1x400 0 1x19'}
      - {series: 'coreline_names_withheld{job="coreline", instance="a"}', values: '0x420'}
      - {series: 'coreline_certificate_expiry_timestamp_seconds{job="coreline", instance="a", listener="ssl"}', values: '2678400x420'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="coreline", instance="a"}', values: '1x420'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="coreline", instance="b"}', values: '0x420'}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="coreline", instance="a"}', values: '0x400 1 0x19'}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="coreline", instance="a", shard="0"}', values: '0x400 9x3 0x16'}
      - {series: 'coreline_min_insync_racks_cap{job="coreline", instance="a"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="stopped_core"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="hung_disk"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="offline_disk"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="fenced"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="no_provider_keys"}', values: '0x420'}
      - {series: 'coreline_node_problem{job="coreline", instance="a", cause="slow_disk"}', values: '0x420'}
      - {series: 'coreline_disk_full{job="coreline", instance="a"}', values: '0x420'}
      - {series: 'coreline_disk_size_bytes{job="coreline", instance="a"}', values: '1000000x420'}
      - {series: 'coreline_disk_free_bytes{job="coreline", instance="a"}', values: '900000-1000x420'}
      - {series: 'coreline_flush_seconds_bucket{job="coreline", instance="a", shard="0", le="0.05"}', values: '0+60x420'}
      - {series: 'coreline_flush_seconds_bucket{job="coreline", instance="a", shard="0", le="+Inf"}', values: '0+60x420'}
      - {series: 'coreline_request_recent_seconds{job="coreline", instance="a", request="Produce", stage="all", quantile="0.99"}', values: '0.01x420'}
      - {series: 'coreline_stalls_total{job="coreline", instance="a", shard="0"}', values: '5x420'}
      - {series: 'coreline_core_cpu_seconds_total{job="coreline", instance="a", shard="0"}', values: '0+30x420'}
      - {series: 'coreline_group_lag{job="coreline", instance="a", group="g", topic="t"}', values: '20000-10x420'}
      - {series: 'coreline_group_retention_used_ratio{job="coreline", instance="a", group="g", topic="t"}', values: '0.7x400 1x3 0.1x16'}
      - {series: 'coreline_group_expired_records_total{job="coreline", instance="a", group="g", topic="t"}', values: '0x420'}
      - {series: 'coreline_share_group_backlog_records{job="coreline", instance="a", group="q", topic="t"}', values: '20000-10x420'}
      - {series: 'coreline_share_group_oldest_record_age_seconds{job="coreline", instance="a", group="q", topic="t"}', values: '20x400 1900x2 20x17'}
      - {series: 'coreline_share_group_unmeasured_partitions{job="coreline", instance="a", group="q", topic="t"}', values: '0x400 1x3 0x16'}
      - {series: 'coreline_share_records_total{job="coreline", instance="a", event="dropped"}', values: '3x420'}
      - {series: 'coreline_mirror_lag_seconds{job="coreline", instance="a", mirror="m", topic="t"}', values: '0x400 90x3 0x16'}
      - {series: 'coreline_mirror_partitions{job="coreline", instance="a", mirror="m", state="fetching"}', values: '9x420'}
      - {series: 'coreline_mirror_partitions{job="coreline", instance="a", mirror="m", state="written_at_source"}', values: '0x420'}
      - {series: 'kafka_server_brokertopicmetrics_remotecopylagbytes{job="coreline", instance="a", topic="t"}', values: '0x340 900000-10000x79'}
      - {series: 'coreline_backup_age_seconds{job="coreline", instance="a", shard="0"}', values: '60x400 1700000000 60x19'}
      - {series: 'coreline_backup_age_seconds{job="coreline-daily", instance="c", shard="0"}', values: '0+60x420'}
      - {series: 'coreline_backup_interval_seconds{job="coreline-daily", instance="c", shard="0"}', values: '86400x420'}
      - {series: 'coreline_balancer_moves{job="coreline", instance="a", shard="0", state="in_progress"}', values: '32x420'}
      - {series: 'coreline_balancer_moves{job="coreline", instance="a", shard="0", state="blocked"}', values: '0x400 4x3 0x16'}
      - {series: 'coreline_balancer_obstacles{job="coreline", instance="a", shard="0"}', values: '0x400 1x3 0x16'}
      - {series: 'coreline_balancer_brokers{job="coreline", instance="a", shard="0", mode="unstable"}', values: '0x420'}
      - {series: 'coreline_balancer_brokers{job="coreline", instance="a", shard="0", mode="maintenance"}', values: '0x380 1x30 0x9'}
      - {series: 'coreline_stuck_jobs{job="coreline", instance="a", kind="replication"}', values: '0x400 1x2 0x17'}
      - {series: 'coreline_objective_state{job="coreline", instance="a", state="throttling"}', values: '1x420'}
      - {series: 'coreline_objective_state{job="coreline", instance="a", state="unreachable"}', values: '0x420'}
    promql_expr_test:
      - expr: sum_over_time(ALERTS{alertstate="firing"}[7h])
        eval_time: 7h
        exp_samples: []

  - name: a repair has no broker to use, and another broker takes the balancer over
    interval: 1m
    input_series:
      - {series: 'coreline_balancer_obstacles{job="coreline", instance="a", shard="0"}', values: '1x10 stale'}
      - {series: 'coreline_balancer_obstacles{job="coreline", instance="b", shard="1"}', values: '_x11 1x9'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="CorelineMovesBlocked"}', value: 1}

  - name: the coordinator of a share group with a backlog moves
    interval: 1m
    input_series:
      - {series: 'coreline_share_group_backlog_records{job="coreline", instance="a", group="q", topic="t"}', values: '20000+10x40 stale'}
      - {series: 'coreline_share_group_backlog_records{job="coreline", instance="b", group="q", topic="t"}', values: '_x41 20410+10x5'}
      - {series: 'coreline_share_group_oldest_record_age_seconds{job="coreline", instance="a", group="q", topic="t"}', values: '0+60x40 stale'}
      - {series: 'coreline_share_group_oldest_record_age_seconds{job="coreline", instance="b", group="q", topic="t"}', values: '_x41 2460+60x5'}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 42m
        exp_samples:
          - {labels: '{alertname="CorelineShareGroupFallsBehind", group="q"}', value: 1}
          - {labels: '{alertname="CorelineShareGroupOldRecord", group="q"}', value: 1}

  - name: of two clusters, one has no active controller
    interval: 1m
    input_series:
      - {series: 'up{job="coreline-east", instance="a"}', values: '0x10'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="coreline-east", instance="b"}', values: '0x10'}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="coreline-west", instance="c"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="CorelineDown", job="coreline-east"}', value: 1}
          - {labels: '{alertname="CorelineNoActiveController", job="coreline-east"}', value: 1}
