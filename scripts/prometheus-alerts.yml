# Alert rules for Prometheus. Include this file under rule_files in prometheus.yml, and name the scrape job coreline. Of several
# clusters, each needs a job of its own, such as coreline-east: in a common one, a cluster that works would hide others that do not.
# What each metric means and what to do: src/docs/metrics.md and src/docs/operations.md.
groups:
  - name: coreline
    rules:
      - alert: CorelineDown
        expr: up{job=~"coreline.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The node is down or still starting, or its core 0 has stopped. GET /health/ready gives the cause."

      - alert: CorelineNoActiveController
        expr: max by (job) (kafka_controller_kafkacontroller_activecontrollercount) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node is the active controller"
          description: "Most controllers are down, or do not reach each other. Topics and settings cannot change, and brokers cannot start."

      - alert: CorelineFencedBrokers
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} brokers are fenced"
          description: "Their partitions lack a replica, or cannot be used if there is no other. coreline status names the brokers, and says whether their processes still respond."

      - alert: CorelineOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions cannot be used"
          description: "Their brokers are down or could not load them, or they need an unclean election. coreline status names them, the cause and the next step."

      - alert: CorelineOfflineReplicas
        expr: sum by (instance) (kafka_server_replicamanager_offlinereplicacount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} could not be loaded"
          description: "The log names each partition and the reason."

      - alert: CorelineUncleanElection
        expr: sum by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Records are lost"
          description: "Partitions got a leader that was not in sync, because unclean.leader.election.enable or somebody allows it. The log of the active controller names them."

      - alert: CorelineUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions refuse writes with acks=all"
          description: "They have fewer in-sync replicas than min.insync.replicas. Start the brokers that are down."

      - alert: CorelineUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions lack in-sync replicas"
          description: "Restart no other broker until they have them. coreline status names the replicas, and coreline_replica_lag shows how far they are behind."

      - alert: CorelineStoppedCore
        expr: coreline_node_problem{cause="stopped_core"} == 1
        labels:
          severity: critical
        annotations:
          summary: "A core of {{ $labels.instance }} has stopped"
          description: "Look for a real-time task or an interrupt storm on its processor, and restart the node. In a cluster, other replicas take over and the node exits by itself."

      - alert: CorelineHungDisk
        expr: coreline_node_problem{cause="hung_disk"} == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs"
          description: "A write does not complete. Other replicas take over where there are any. Check the kernel log and the device; a restart does not help."

      - alert: CorelineCutOff
        expr: coreline_node_problem{cause="fenced"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} runs, but is fenced or cut off"
          description: "The active controller does not accept its heartbeats. Check that a majority of the controllers runs, and that this node reaches their listeners."

      - alert: CorelineNoProviderKeys
        expr: coreline_node_problem{cause="no_provider_keys"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys of the identity provider"
          description: "OAUTHBEARER clients cannot authenticate there. Check that the node reaches sasl.oauthbearer.jwks.endpoint.url; its log has the error."

      - alert: CorelineSlowDisk
        expr: coreline_node_problem{cause="slow_disk"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} stalls again and again"
          description: "If the other nodes are faster, this one leads nothing and leaves the ISR. Look for other programs that use the disk, and replace it if it is failing."

      - alert: CorelineDiskFull
        expr: coreline_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Writes are refused, reads go on. Delete topics or records, lower their retention, or remove other files from the disk. If it has free space, check its inodes and the quota."

      - alert: CorelineDiskFillsUp
        expr: coreline_disk_free_bytes < 0.3 * coreline_disk_size_bytes and predict_linear(coreline_disk_free_bytes[6h], 86400) < 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: "{{ $value | humanize1024 }}B are still free."

      - alert: CorelineSlowCommits
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(coreline_flush_seconds_bucket[5m]))) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Group commits of {{ $labels.instance }} are slow"
          description: "One in a hundred takes longer than {{ $value | humanizeDuration }}, and producers wait for it. Look at the disk."

      - alert: CorelineSlowRequests
        expr: coreline_request_recent_seconds{request="Produce", stage="all", quantile="0.99"} > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Produce requests to {{ $labels.instance }} are slow"
          description: "One in a hundred takes longer than {{ $value | humanizeDuration }}. coreline latency --slowest 5 shows in which stage."

      - alert: CorelineStalls
        expr: sum by (instance) (increase(coreline_stalls_total[15m])) > 10
        labels:
          severity: warning
        annotations:
          summary: "Tasks hold the cores of {{ $labels.instance }}"
          description: "{{ $value | humanize }} times in 15 minutes for more than 10 ms each. The log names the task, or says that other programs use the cores."

      - alert: CorelineBusyCore
        expr: rate(coreline_core_cpu_seconds_total[5m]) > 0.95
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Core {{ $labels.shard }} of {{ $labels.instance }} is always busy"
          description: "Expected with coreline.poll=dedicated: remove this rule then. Otherwise spread the load with coreline.balance=on, or add cores."

      - alert: CorelineGroupFallsBehind
        expr: coreline_group_lag > 10000 and deriv(coreline_group_lag[15m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} falls behind in topic {{ $labels.topic }}"
          description: "It has not committed {{ $value | humanize }} records, and their number grows."

      - alert: CorelineLateTransactions
        expr: sum by (instance) (kafka_server_replicamanager_partitionswithlatetransactionscount) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Transactions hang on {{ $labels.instance }}"
          description: "Consumers with isolation.level=read_committed wait for them. coreline transaction find-hanging lists them."

      - alert: CorelineNotCompacted
        expr: coreline_uncleanable_partition == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} cannot be compacted"
          description: "The partition grows. The log has the reason."
