"""The topics, groups and users of the test, and the ACLs that let each user do its work and no more."""

from harness.checkers.clients import LEADERS, PLAIN, TRANSACTIONAL
from system.all_features.deployment import Deployment

PARTITIONS = range(len(LEADERS))
TIERED, TRIMMED, COMPACTED_TRANSACTIONS, TABLE, JOBS, DEAD_LETTERS, UNCLEAN = "tiered", "trimmed", "compacted", "table", "jobs", "dlq.jobs", "unclean"
STREAMS_PREFIX = "ts-"
WORKERS = "workers"
# Consumer groups, with their protocols.
GROUPS = {"readers": "consumer", "classic-readers": "classic"}
APPLICATION, INTRUDER, MIRROR = "application", "intruder", "mirror"
USERS = [APPLICATION, INTRUDER, MIRROR]
DELETE_RETENTION_S = 10

TIERING = ["remote.storage.enable=true", "local.retention.ms=30000", "segment.ms=20000"]
COMPACTION = ["cleanup.policy=compact", "segment.ms=5000", f"delete.retention.ms={DELETE_RETENTION_S * 1000}", "min.cleanable.dirty.ratio=0.01"]
SETTINGS = {
    PLAIN: [],
    TIERED: TIERING,
    TRIMMED: TIERING,
    TRANSACTIONAL: TIERING,
    COMPACTED_TRANSACTIONS: COMPACTION,
    TABLE: COMPACTION,
    JOBS: [],
    DEAD_LETTERS: ["errors.deadletterqueue.group.enable=true"],
    UNCLEAN: ["unclean.leader.election.enable=true", "min.insync.replicas=1"],
}
# Each has unique values, so that the checker of test_random_faults.py can judge it.
LEDGERS = [PLAIN, TIERED, TRIMMED, TRANSACTIONAL, COMPACTED_TRANSACTIONS]
# No topic with a short delete.retention.ms: a mirror that is further behind than that may miss tombstones.
MIRRORED_LEDGERS = [PLAIN, TIERED, TRANSACTIONAL]
# Without its dead-letter topic, the share group could not work on the standby cluster, and `coreline status` says so.
MIRRORED = [*MIRRORED_LEDGERS, JOBS, DEAD_LETTERS, f"{STREAMS_PREFIX}app-counts-changelog"]


def create(deployment: Deployment) -> None:
    for topic, settings in SETTINGS.items():
        size = ["--partitions", len(PARTITIONS), "--replication-factor", 2 if topic == UNCLEAN else 3]
        deployment.do("topic", "create", topic, *size, *(f"--config={setting}" for setting in settings))
    queue = f"share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name={DEAD_LETTERS},errors.deadletterqueue.copy.record.enable=true"
    deployment.do("kafka-configs", "--alter", "--entity-type", "groups", "--entity-name", WORKERS, "--add-config", queue)

    def allow(user: str, *words: str) -> None:
        deployment.do("acl", "add", "--allow-principal", f"User:{user}", *words)

    groups = [f"--group={group}" for group in (*GROUPS, WORKERS, "unused")]
    allow(APPLICATION, "--operation=Read", "--operation=Write", *(f"--topic={topic}" for topic in SETTINGS))
    allow(APPLICATION, "--operation=Read", *groups)
    allow(APPLICATION, "--operation=Write", "--transactional-id=transactional-", "--resource-pattern-type=prefixed")
    allow(APPLICATION, *(f"--{kind}={STREAMS_PREFIX}" for kind in ("topic", "group", "transactional-id")), "--resource-pattern-type=prefixed")
    # Without metadata, its client would not even send the requests that must be refused.
    allow(INTRUDER, "--operation=Describe", f"--topic={PLAIN}")
    allow(MIRROR, "--operation=Read", "--operation=DescribeConfigs", *(f"--topic={topic}" for topic in MIRRORED))
    allow(MIRROR, "--operation=Describe", "--operation=DescribeConfigs", "--group=*")
    allow(MIRROR, "--operation=Describe", "--operation=DescribeConfigs", "--cluster")
    source = ["--from", deployment.sasl_servers(), "--source-config", deployment.credentials(MIRROR)]
    deployment.await_success(lambda: deployment.on_standby("mirror", "create", MIRROR, *source, "--topics", "|".join(MIRRORED)))
