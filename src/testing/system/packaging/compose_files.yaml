# What Compose files for apache/kafka and confluentinc/cp-kafka do, each under its name. compose.py runs them. Besides `services`:
#   mounted     the files of the project's folder
#   links       the symbolic links in that folder
#   topics      those that `setup` has created, which ends with `exit code` (0)
#   warning     a text in the log of `kafka`
#   pinned      whether the shard of `kafka` is pinned to a core
#   reaps       whether the kernel removes the orphans that `kafka` inherits as process 1
#   replicas    how many replicas of a new topic are in sync in the end (1)
#   later       the file with which the project is started again: it must serve the records of the first
small: &small
  KAFKA_CORELINE_CORES: 1
  KAFKA_CORELINE_JOURNAL_BYTES: 16777216
names: &names
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT,QUORUM:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: QUORUM
usual: &usual
  <<: [*small, *names]
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://:9092,PEERS://:9094,QUORUM://:9093
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,PEERS://kafka:9094
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
member: &member
  <<: [*small, *names]
  CLUSTER_ID: dHZhKWfTREWJEmGpctBP9Q
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@one:9191,2@two:9192,3@three:9193
kafka: &kafka {environment: *usual}
# Brokers of a cluster, whose files say nothing about replicas.
broker: &broker
  <<: [*small, *names]
  CLUSTER_ID: dHZhKWfTREWJEmGpctBP9Q
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_INTER_BROKER_LISTENER_NAME: PEERS
first: &first
  <<: *broker
  KAFKA_NODE_ID: 1
  KAFKA_LISTENERS: PLAINTEXT://:9092,PEERS://:9094,QUORUM://:9093
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092,PEERS://kafka:9094
second: &second
  <<: *broker
  KAFKA_NODE_ID: 2
  KAFKA_LISTENERS: PLAINTEXT://:9192,PEERS://:9194,QUORUM://:9193
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9192,PEERS://two:9194
third: &third
  <<: *broker
  KAFKA_NODE_ID: 3
  KAFKA_LISTENERS: PLAINTEXT://:9292,PEERS://:9294,QUORUM://:9293
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9292,PEERS://three:9294
voters:
  - &one_voter {KAFKA_CONTROLLER_QUORUM_VOTERS: "1@kafka:9093"}
  - &two_voters {KAFKA_CONTROLLER_QUORUM_VOTERS: "1@kafka:9093,2@two:9193"}
  - &three_voters {KAFKA_CONTROLLER_QUORUM_VOTERS: "1@kafka:9093,2@two:9193,3@three:9293"}

files:
  a health check with a shell:
    services:
      kafka: {<<: *kafka, healthcheck: {test: [CMD-SHELL, "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list"]}}
  a health check with nc, and a count of cores:
    services:
      kafka: {<<: *kafka, healthcheck: {test: [CMD, nc, -z, localhost, "9092"]}}
    pinned: false
  a list of cores:
    services:
      kafka: {environment: {<<: *usual, KAFKA_CORELINE_CORES: "0,"}}
    pinned: true
  a job with a shell:
    services:
      kafka: *kafka
      setup: {entrypoint: [/bin/bash, -c, "/bin/kafka-topics --bootstrap-server kafka:9094 --create --topic first && echo done"]}
    topics: [first]
  a tool as the command:
    services:
      kafka: *kafka
      setup: {command: opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9094 --create --topic first}
    topics: [first]
  a subcommand as the command, and flags for the node:
    services:
      kafka: {<<: *kafka, command: --override coreline.huge.code=on}
      setup: {command: topic create first}
    topics: [first]
    warning: coreline.huge.code=on has no effect
  a job that waits with cub:
    services:
      kafka: {environment: {<<: *usual, CLUSTER_ID: dHZhKWfTREWJEmGpctBP9Q}}
      setup: {entrypoint: "cub kafka-ready -b kafka:9094 -s PLAINTEXT 1 20"}
    reaps: true
  cub counts the brokers:
    services:
      kafka: *kafka
      setup: {command: "ub kafka-ready 2 1 --bootstrap-servers=kafka:9094"}
    exit code: 1
  a command that edits the scripts of Confluent's image:
    services:
      kafka:
        environment: {<<: *usual, CLUSTER_ID: dHZhKWfTREWJEmGpctBP9Q}
        user: appuser
        command:
          - bash
          - -c
          - |
            sed -i 's/cub zk-ready/echo ignore zk-ready/' /etc/confluent/docker/ensure
            echo "kafka-storage format --ignore-formatted --cluster-id=$CLUSTER_ID -c /etc/kafka/kafka.properties" \
              "--add-scram 'SCRAM-SHA-256=[name=first,password=secret]'" >> /etc/confluent/docker/ensure
            exec sh /etc/confluent/docker/run
      setup: {command: [sh, -c, 'users=($(coreline user list)); [[ ${users[*]} = *first* ]]']}
  a wrapper around the entry point of apache/kafka:
    services:
      kafka: {<<: *kafka, entrypoint: [sh, -c, "exec /__cacert_entrypoint.sh /etc/kafka/docker/run"]}
  brokers with ZooKeeper:
    services:
      kafka: {environment: {<<: *small, KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: "zookeeper:2181", KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1}}
      # The second broker of such a file must not become another cluster.
      setup: {environment: {<<: *small, KAFKA_BROKER_ID: 2, KAFKA_ZOOKEEPER_CONNECT: "zookeeper:2181", KAFKA_LISTENERS: "PLAINTEXT://:9192"}}
    warning: this node is a cluster of its own
    exit code: 2
  another user:
    services:
      kafka: {<<: *kafka, user: "12345"}
    warning: /var/lib/coreline is not on a named volume
  a folder without settings:
    mounted: {config/log4j.properties: ""}
    services:
      kafka: {<<: *kafka, volumes: ["config:/mnt/shared/config"]}
  a folder with settings:
    mounted: {config/server.properties: "coreline.huge.code=on\n"}
    services:
      kafka: {<<: *kafka, volumes: ["config:/mnt/shared/config"], command: start --config /etc/coreline/server.properties --kafka-variables}
    warning: coreline.huge.code=on has no effect
    reaps: true
  a volume at Kafka's default directory:
    services: &at_default
      kafka: {<<: *kafka, user: root, volumes: ["records:/tmp/kafka-logs"]}
    later: {services: *at_default}
  a volume at /var/lib/kafka:
    services: &at_parent
      kafka: {<<: *kafka, user: "12345", volumes: ["records:/var/lib/kafka"]}
    later: {services: *at_parent}
  a volume at /var/lib/kafka with the link of an earlier image:
    links: {records/data: /var/lib/coreline}
    services: &with_link
      kafka: {environment: {<<: *usual, KAFKA_LOG_DIRS: /var/lib/kafka/data/logs}, user: root, volumes: ["records:/var/lib/kafka"]}
    later: {services: *with_link}
  a volume beside the directory of the settings:
    services: &beside
      kafka: {environment: {<<: *usual, KAFKA_LOG_DIRS: /tmp/kraft-combined-logs}, volumes: ["records:/var/lib/kafka/data"]}
    warning: using the data directory /var/lib/kafka/data instead of /tmp/kraft-combined-logs
    later: {services: *beside}
  a volume beside the directory of the records and the metadata:
    services: &with_metadata
      kafka:
        environment: {<<: *usual, KAFKA_LOG_DIRS: /tmp/kraft-combined-logs, KAFKA_METADATA_LOG_DIR: /tmp/kraft-combined-logs}
        volumes: ["records:/var/lib/kafka/data"]
    later: {services: *with_metadata}
  a command that formats the directory itself:
    mounted: {server.properties: "log.dirs=/tmp/kraft-combined-logs\ncoreline.cores=1\ncoreline.journal.bytes=16777216\n"}
    services: &formats
      kafka:
        volumes: ["records:/var/lib/kafka/data", "server.properties:/etc/kafka/server.properties", "temporary:/tmp"]
        command:
          - sh
          - -c
          - kafka-storage format -g -t dHZhKWfTREWJEmGpctBP9Q -c /etc/kafka/server.properties >&2 && exec kafka-server-start /etc/kafka/server.properties
    later:
      services: *formats
    warning: using the data directory /var/lib/kafka/data
  a file that is mounted later:
    services:
      kafka: {<<: *kafka, volumes: ["records:/var/lib/coreline"]}
    later:
      mounted: {server.properties: "num.partitions=3\n"}
      services:
        kafka: {<<: *kafka, volumes: ["records:/var/lib/coreline", "server.properties:/etc/coreline/server.properties"]}
  controllers and a broker:
    services:
      one: {environment: {<<: *member, KAFKA_NODE_ID: 1, KAFKA_PROCESS_ROLES: controller, KAFKA_LISTENERS: "QUORUM://:9191"}}
      two: {environment: {<<: *member, KAFKA_NODE_ID: 2, KAFKA_PROCESS_ROLES: controller, KAFKA_LISTENERS: "QUORUM://:9192"}}
      three:
        environment: {<<: *member, KAFKA_NODE_ID: 3, KAFKA_PROCESS_ROLES: controller, KAFKA_LISTENERS: "QUORUM://:9193", KAFKA_METADATA_LOG_DIR: /var/lib/kafka/metadata}
        volumes: ["metadata:/var/lib/kafka"]
      kafka: {environment: {<<: *member, KAFKA_NODE_ID: 4, KAFKA_PROCESS_ROLES: broker}}
  2 brokers, of which one is the controller:
    services: &one_controller
      kafka: {environment: {<<: [*first, *one_voter]}, volumes: ["first:/var/lib/kafka/data"]}
      two:
        environment: {<<: [*second, *one_voter], KAFKA_PROCESS_ROLES: broker, KAFKA_LISTENERS: "PLAINTEXT://:9192,PEERS://:9194"}
        volumes: ["second:/var/lib/kafka/data"]
    replicas: 2
    later: {services: *one_controller}
  2 brokers that are both controllers:
    services: &two_controllers
      kafka: {environment: {<<: [*first, *two_voters]}, volumes: ["first:/var/lib/kafka/data"]}
      two: {environment: {<<: [*second, *two_voters]}, volumes: ["second:/var/lib/kafka/data"]}
    replicas: 2
    later: {services: *two_controllers}
  3 brokers:
    services: &three_controllers
      kafka: {environment: {<<: [*first, *three_voters]}, volumes: ["first:/var/lib/kafka/data"]}
      two: {environment: {<<: [*second, *three_voters]}, volumes: ["second:/var/lib/kafka/data"]}
      three: {environment: {<<: [*third, *three_voters]}, volumes: ["third:/var/lib/kafka/data"]}
    replicas: 3
    later: {services: *three_controllers}
