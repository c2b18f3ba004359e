# Alert rules for Prometheus. Include this file under rule_files in prometheus.yml, and name the scrape job coreline. With several
# clusters, use one job per cluster, such as coreline-east. In a shared job, a healthy cluster would hide the failure of another.
# Where clients must authenticate, the rules about topics and groups need the value of coreline.metrics.token in each scrape:
#
#   scrape_configs:
#     - job_name: coreline
#       authorization: {credentials_file: metrics-token}
#       static_configs: [{targets: ["node1:9644"]}]
#
# The annotation `manual` names the section with the next steps. A node's HTTP listener serves it below /manual/.
groups:
  - name: coreline
    rules:
      - alert: CorelineDown
        expr: up{job=~"coreline.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "The node is down or still starting, or its core 0 has stopped. GET /health/ready reports the cause."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineMetricsWithheld
        expr: coreline_names_withheld == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} withholds the metrics of topics and groups"
          description: "Alerts on them cannot fire. Set coreline.metrics.token on the node, and the same token in the authorization of this scrape job."
          manual: "metrics.md#scrape-a-secured-cluster"

      - alert: CorelineNoActiveController
        expr: max by (job) (kafka_controller_kafkacontroller_activecontrollercount) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "There is no active controller"
          description: "A majority of the controllers is down or unreachable. Topics and settings cannot be changed, and brokers cannot start."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineFencedBrokers
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} brokers are fenced"
          description: "Their partitions are under-replicated, or offline if they have no other replica. coreline status lists the brokers and shows whether their processes still respond."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions are offline"
          description: "Their brokers are down or failed to load them, or they need an unclean leader election. coreline status lists them with the cause and the next step."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineOfflineReplicas
        expr: sum by (instance) (kafka_server_replicamanager_offlinereplicacount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are offline"
          description: "They failed to load. The broker logs each partition and the reason."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineUncleanElection
        expr: sum by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "An unclean leader election may have lost records"
          description: "A replica that was not in sync became leader, as allowed by unclean.leader.election.enable or by an operator. The active controller logs the affected partitions."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions reject writes with acks=all"
          description: "They have fewer in-sync replicas than min.insync.replicas. Start the brokers that are down."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineRacksLowered
        expr: max by (job) (coreline_min_insync_racks_cap) > 0
        labels:
          severity: warning
        annotations:
          summary: "min.insync.racks is lowered to {{ $value }}"
          description: "Writes are acknowledged in fewer racks than configured. When all sites are back and in sync, run coreline rack restore."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "Do not restart another broker until all replicas are in sync. coreline status lists the replicas, and coreline_replica_lag shows their lag."
          manual: "troubleshooting.md#partitions-are-offline-or-under-replicated"

      - alert: CorelineStoppedCore
        expr: coreline_node_problem{cause="stopped_core"} == 1
        labels:
          severity: critical
        annotations:
          summary: "A core of {{ $labels.instance }} has stopped"
          description: "Look for a real-time task or an interrupt storm on its CPU, and restart the node. In a cluster, other replicas take over and the node exits by itself."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineHungDisk
        expr: coreline_node_problem{cause="hung_disk"} == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs"
          description: "A write has not completed. Other replicas take over if there are any. Check the kernel log and the device; a restart does not help."
          manual: "troubleshooting.md#the-disk-is-failing"

      - alert: CorelineOfflineDisk
        expr: coreline_node_problem{cause="offline_disk"} == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "A log directory of {{ $labels.instance }} is offline"
          description: "Its disk has failed or is not mounted. Other replicas take over if there are any. Repair or replace the disk, and restart the node."
          manual: "troubleshooting.md#the-disk-is-failing"

      - alert: CorelineCutOff
        expr: coreline_node_problem{cause="fenced"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is running, but is fenced or cannot reach the controllers"
          description: "The active controller does not accept its heartbeats. Check that a majority of the controllers is running, and that this node can reach their listeners."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineNoProviderKeys
        expr: coreline_node_problem{cause="no_provider_keys"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys (JWKS) from the identity provider"
          description: "OAUTHBEARER clients cannot authenticate to this node. Check that it can reach sasl.oauthbearer.jwks.endpoint.url; its log has the error."
          manual: "troubleshooting.md#clients-cannot-connect"

      - alert: CorelineSlowDisk
        expr: coreline_node_problem{cause="slow_disk"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} stalls repeatedly"
          description: "If the other nodes are faster, this node loses its leaderships and is removed from the ISR. Look for other processes that use the disk, and replace it if it is failing."
          manual: "troubleshooting.md#the-disk-is-failing"

      - alert: CorelineDiskFull
        expr: coreline_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Writes are rejected; reads continue. Delete topics or records, lower their retention, or remove other files from the disk. If it has free space, check its inodes and the quota."
          manual: "troubleshooting.md#the-disk-is-full"

      - alert: CorelineDiskFillsUp
        expr: >-
          (coreline_disk_free_bytes < 0.3 * coreline_disk_size_bytes and predict_linear(coreline_disk_free_bytes[6h], 86400) < 0)
          or (coreline_log_dir_free_bytes < 0.3 * coreline_log_dir_size_bytes and predict_linear(coreline_log_dir_free_bytes[6h], 86400) < 0)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: >-
            {{ $value | humanize1024 }}B are still free
            {{- range printf "min(coreline_disk_full_in_seconds{instance=%q})" $labels.instance | query }}, enough for {{ .Value | humanizeDuration }}{{ end }}.
            {{- range printf "topk(3, delta(coreline_topic_log_bytes{instance=%q}[1h]) > 0)" $labels.instance | query }}
            {{ .Labels.topic }} has grown by {{ .Value | humanize1024 }}B in the last hour.{{ end }}
          manual: "troubleshooting.md#the-disk-is-full"

      - alert: CorelineSlowCommits
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(coreline_flush_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group commits on {{ $labels.instance }} are slow"
          description: "The p99 latency is {{ $value | humanizeDuration }}, and producers wait for each group commit. Check the disk."
          manual: "troubleshooting.md#latency-is-high"

      - alert: CorelineSlowRequests
        expr: coreline_request_recent_seconds{request="Produce", stage="all", quantile="0.99"} > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Produce requests to {{ $labels.instance }} are slow"
          description: "The p99 latency is {{ $value | humanizeDuration }}. coreline latency --slowest 5 shows which stage is slow."
          manual: "troubleshooting.md#latency-is-high"

      - alert: CorelineStalls
        expr: sum by (instance) (increase(coreline_stalls_total[15m])) > 10
        labels:
          severity: warning
        annotations:
          summary: "Long tasks are blocking the cores of {{ $labels.instance }}"
          description: "{{ $value | humanize }} stalls of more than 10 ms in 15 minutes. The log names the task, or reports that other processes are using the CPUs."
          manual: "troubleshooting.md#warnings-in-the-log"

      - alert: CorelineBusyCore
        expr: rate(coreline_core_cpu_seconds_total[5m]) > 0.95
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Core {{ $labels.shard }} of {{ $labels.instance }} is saturated"
          description: "This is expected with coreline.poll=dedicated; in that case, remove this rule. Otherwise check that coreline.balance is not off, add partitions, or add cores."
          manual: "troubleshooting.md#latency-is-high"

      - alert: CorelineGroupFallsBehind
        expr: coreline_group_lag > 10000 and deriv(coreline_group_lag[15m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The consumer lag of group {{ $labels.group }} on topic {{ $labels.topic }} is growing"
          description: "The lag is {{ $value | humanize }} records."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineUnreadRecordsExpireSoon
        expr: max by (job, group, topic) (coreline_group_retention_used_ratio) >= 0.75
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Retention is about to overtake group {{ $labels.group }} on topic {{ $labels.topic }}"
          description: "Its oldest unread record has used {{ $value | humanizePercentage }} of the topic's retention."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineUnreadRecordsExpired
        expr: >-
          increase(coreline_group_expired_records_total[15m]) > 0
          or (coreline_group_expired_records_total > 0 unless coreline_group_expired_records_total offset 15m)
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} has lost records of topic {{ $labels.topic }}"
          description: "Retention or DeleteRecords has deleted about {{ $value | humanize }} records that it had not read."
          manual: "troubleshooting.md#a-group-falls-behind"

      # The node that reports a share group changes with its coordinator, which must not restart these alerts.
      - alert: CorelineShareGroupFallsBehind
        expr: max by (job, group, topic) (coreline_share_group_backlog_records) > 10000 and deriv((max by (job, group, topic) (coreline_share_group_backlog_records))[15m:1m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of share group {{ $labels.group }} on topic {{ $labels.topic }} is growing"
          description: "{{ $value | humanize }} records are not finished. Start more consumers."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineShareGroupOldRecord
        expr: max by (job, group, topic) (coreline_share_group_oldest_record_age_seconds) > 1800
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A record of topic {{ $labels.topic }} waits for share group {{ $labels.group }}"
          description: "It is {{ $value | humanizeDuration }} old. coreline group describe shows its partition, and whether that has consumers."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineShareGroupUnmeasured
        expr: max by (job, group, topic) (coreline_share_group_unmeasured_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of share group {{ $labels.group }} on topic {{ $labels.topic }} is unknown"
          description: "{{ $value }} partitions have no leader, or the group's coordinator cannot reach it. coreline status reports the cause."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineShareGroupDropsRecords
        expr: increase(coreline_share_records_total{event="dropped"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Share groups on {{ $labels.instance }} drop records"
          description: "No consumer has accepted them, and they have no dead letter. The node logs their groups and offsets."
          manual: "troubleshooting.md#warnings-in-the-log"

      - alert: CorelineLateTransactions
        expr: sum by (instance) (kafka_server_replicamanager_partitionswithlatetransactionscount) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Hanging transactions on {{ $labels.instance }}"
          description: "Consumers with isolation.level=read_committed are blocked by them. coreline transaction find-hanging lists them."
          manual: "troubleshooting.md#a-group-falls-behind"

      - alert: CorelineMirrorFallsBehind
        expr: max by (job, mirror) (coreline_mirror_lag_seconds) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} is behind its source"
          description: "This is expected during the first copy and while it is paused. Otherwise coreline mirror describe shows the reason."
          manual: "troubleshooting.md#a-mirror-is-behind-or-has-stopped"

      - alert: CorelineMirrorStopped
        expr: sum by (job, mirror) (coreline_mirror_partitions{state=~"stopped|warning"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "Topics of mirror {{ $labels.mirror }} have stopped, or may differ from their source"
          description: "coreline mirror describe shows the reason."
          manual: "troubleshooting.md#a-mirror-is-behind-or-has-stopped"

      - alert: CorelineWritesAfterPromotion
        expr: sum by (job, mirror) (coreline_mirror_partitions{state="written_at_source"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has records that were not mirrored before the promotion"
          description: "A producer may still write to the old cluster. coreline mirror describe lists the topics."
          manual: "troubleshooting.md#a-mirror-is-behind-or-has-stopped"

      # The lag rises with each closed segment and falls with its upload, so only its minimum shows a trend.
      - alert: CorelineUploadsFallBehind
        expr: min_over_time(kafka_server_brokertopicmetrics_remotecopylagbytes[30m]) > min_over_time(kafka_server_brokertopicmetrics_remotecopylagbytes[30m] offset 30m)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The uploads of topic {{ $labels.topic }} on {{ $labels.instance }} are slower than its producers"
          description: "Records stay on the disk until they are uploaded. Check remote.log.manager.copy.max.bytes.per.second, the network, and whether all cores are saturated. This is expected while a new topic fills its remote.copy.lag.ms."
          manual: "troubleshooting.md#uploads-to-the-object-store-fail"

      # Raise the threshold if coreline.backup.interval.ms is above 5 minutes.
      - alert: CorelineBackupTooOld
        expr: min by (job) (coreline_backup_age_seconds) > 600 unless min by (job) (coreline_backup_age_seconds) < 2 * max by (job) (coreline_backup_interval_seconds)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no recent backup"
          description: "This is expected during the first backup. Otherwise coreline status names the cause."
          manual: "troubleshooting.md#the-last-backup-is-too-old"

      - alert: CorelineCertificateExpires
        expr: min by (job, instance) (coreline_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 30 days"
          description: "After that, clients and other nodes cannot connect. coreline status names the certificate."
          manual: "security.md#renew-or-rotate-a-tls-certificate"

      - alert: CorelineMovesBlocked
        expr: max by (job) (coreline_balancer_obstacles) > 0 or max by (job) (coreline_balancer_moves{state="blocked"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Replicas have to move, but cannot"
          description: "coreline broker list says what each move waits for."
          manual: "troubleshooting.md#background-work-is-stuck"

      - alert: CorelineBrokerKeepsRestarting
        expr: max by (job) (coreline_balancer_brokers{mode="unstable"}) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} brokers keep restarting"
          description: "Their replicas are re-created elsewhere. coreline broker list names them, and their logs have the cause."
          manual: "troubleshooting.md#a-node-is-down"

      - alert: CorelineLongMaintenance
        expr: max by (job) (coreline_balancer_brokers{mode="maintenance"}) > 0
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "A broker has been in maintenance for 6 hours"
          description: "Its replicas are not repaired, and balancing is paused. End it with coreline broker maintenance N off."
          manual: "troubleshooting.md#background-work-is-stuck"

      - alert: CorelineStuckJob
        expr: coreline_stuck_jobs > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} {{ $labels.kind }} jobs on {{ $labels.instance }} do not advance"
          description: "coreline status names the jobs, what they wait for, and the next step."
          manual: "troubleshooting.md#background-work-is-stuck"

      - alert: CorelineNotCompacted
        expr: coreline_uncleanable_partition == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} cannot be compacted"
          description: "The partition keeps growing. The broker logs the reason."
          manual: "troubleshooting.md#warnings-in-the-log"

      - alert: CorelineObjectiveUnreachable
        # A node tries throttling again every minute, so the state is not constant.
        expr: avg_over_time(coreline_objective_state{state="unreachable"}[10m]) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot meet its latency objective"
          description: "Throttling heavy producers does not help. coreline latency shows which stage of a request is slow."
          manual: "troubleshooting.md#latency-is-high"
