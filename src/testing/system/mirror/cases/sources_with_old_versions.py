"""A source with the API versions of Redpanda or of Event Hubs can be mirrored, and what it cannot tell is named and never deleted.

The source is Kafka behind a proxy. It begins with Redpanda's versions, is downgraded to those of Event Hubs while a mirror runs,
and is upgraded again. A second cluster then mirrors it with the versions of Event Hubs only. With --control, the first mirror sees
all of Kafka's versions throughout, and the rest is left out.
"""

# tests: rotating jvm

import json
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from system.mirror.narrow_source import EVENT_HUBS, FETCH, KAFKA, METADATA, REDPANDA, SASL_AUTHENTICATE, NarrowSource
from harness.nodes import BINARY, attempt, run, until, wait_for
from harness.cases.three_nodes import CONTROL, QUIET, finish
from harness.cases.two_clusters import AUTH, has, pair

first, second = pair(*AUTH)
FEW = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "auto.create.topics.enable=false"]
source = NarrowSource(first.home, KAFKA if CONTROL else REDPANDA, *AUTH, "super.users=User:ANONYMOUS;User:mirror", *FEW)
THERE, FROM = {**QUIET, "bootstrap.servers": source.direct}, ("--from", source.address, "--source-config", source.config)
wrong = []


def expect(what, holds, seen=""):
    if not holds:
        wrong.append(f"{what} ({seen})")


def mirror(cluster, *words):
    """Returns whether a command has succeeded, and what it has printed."""
    done = attempt(BINARY, "mirror", *words, "--bootstrap-server", cluster.address(1))
    return done.returncode == 0, done.stdout + done.stderr


def says(cluster, words, succeeds, *texts, seconds=0):
    def matches():
        says.last = mirror(cluster, *words)
        return says.last[0] == succeeds and all(text in says.last[1] for text in texts)

    expect(f"{words[0]} {'succeeds' if succeeds else 'fails'} with {texts}", wait_for(matches, seconds, 0.5), says.last[1])


def there(*words):
    return run(BINARY, *words, "--bootstrap-server", source.direct)


def create(topic, **config):
    admin.create_topics([NewTopic(topic, 1, 1, config={key.replace("_", "."): value for key, value in config.items()})])[topic].result()


def produce(topic, count):
    producer = Producer({**THERE, "transactional.id": "shop"})
    producer.init_transactions(60), producer.begin_transaction()
    for number in range(count):
        producer.produce(topic, key=str(number), value=f"{topic} {count}")
    producer.commit_transaction(60)


def committed(settings, topic="orders", offset=None):
    consumer = Consumer({**settings, "group.id": "billing", "enable.auto.commit": False})

    def has_coordinator():
        try:
            return consumer.committed([TopicPartition(topic, 0)], timeout=30)
        except KafkaException as error:
            # A new Kafka names the coordinator before that has its partition, and librdkafka does not retry.
            if error.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise

    until("the group has a coordinator", has_coordinator)
    if offset is not None:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
    found = consumer.committed([TopicPartition(topic, 0)], timeout=30)[0].offset
    consumer.close()
    return found


def setting(cluster, topic, key):
    client, resource = AdminClient(cluster.client()), ConfigResource("topic", topic)
    return client.describe_configs([resource])[resource].result()[key].value


def verify(cluster):
    says(cluster, ("verify", "m", "--topic", "orders", "--source-config", source.config), True, "same")


def through_downgrade_and_upgrade():
    right = ("--allow-principal", "User:shop", "--operation", "Write", "--topic", "orders")
    there("acl", "add", *right)
    run("kafka-configs", "--alter", "--user", "shop", "--add-config", "producer_byte_rate=1234567", "--bootstrap-server", source.direct)

    def has_rights():
        return has(first) and "1234567" in run("kafka-configs", "--describe", "--entity-type", "users", "--bootstrap-server", first.address(1))

    says(first, ("plan", *FROM), True, "ACLs to copy: 1, quotas: 1", *([] if CONTROL else ["no topic ids", "Not checked: SCRAM users"]))
    says(first, ("create", "m", *FROM), True)
    verify(first)
    expect("the group is copied", wait_for(lambda: committed(first.client()) == 5, 30))
    expect("the ACL and the quota are copied", has_rights())
    if not CONTROL:
        source.become(EVENT_HUBS)
        produce("orders", 20), verify(first)
        says(first, ("describe", "m"), True, "does not support DescribeAcls", "topic settings are not copied", seconds=40)
        expect("the ACL and the quota outlast their APIs", has_rights())
        expect("the settings outlast their API", setting(first, "orders", "retention.ms") == "987654321")
        source.become(REDPANDA)
    there("acl", "remove", *right), produce("orders", 30)
    says(first, ("promote", "m"), True, "Promoted topics: 1")
    expect("the revoked ACL is removed", not has(first))
    says(first, ("delete", "m"), True)


def from_the_lowest_versions():
    source.become({**EVENT_HUBS, FETCH: 5, METADATA: 4})
    says(second, ("plan", *FROM), False, "expected one of 6 to 11", "at least the protocol of Kafka 1.0")
    source.become({**EVENT_HUBS, SASL_AUTHENTICATE: 0})
    remedies = ("--no-acls", "--no-quotas")
    says(second, ("plan", *FROM), True, *remedies, "topic settings are not copied", "does not support DescribeLogDirs", "zstd")
    source.become(EVENT_HUBS)
    create("packed", compression_type="zstd"), create("again"), produce("packed", 1), produce("again", 10), committed(THERE, "again", 7)
    says(second, ("create", "m", *FROM), False, *remedies)
    says(second, ("create", "m", *FROM, *remedies), True, "topic settings are not copied")
    verify(second)
    expect("unknown retention deletes nothing", setting(second, "orders", "retention.ms") == "-1")
    # Unlike older brokers, Kafka 4.4 sends zstd in any version.
    says(second, ("verify", "m", "--topic", "packed", "--source-config", source.config), True, "same")
    expect("the group is copied", wait_for(lambda: committed(second.client(), "again") == 7, 30))
    admin.delete_topics(["again"])["again"].result(), create("again")
    source.hides_groups = True
    committed(THERE, offset=9)
    expect("a group that is not listed is followed", wait_for(lambda: committed(second.client()) == 9, 30), committed(second.client()))
    committed(THERE, "again", 9), committed(THERE, offset=10)
    expect("it is still followed", wait_for(lambda: committed(second.client()) == 10, 30), committed(second.client()))
    expect("an offset in the new topic is not copied", committed(second.client(), "again") == 7)
    produce("again", 40)

    def has_stopped():
        return any(topic["state"] == "stopped" for topic in json.loads(mirror(second, "describe", "m", "--json")[1])["topics"])

    expect("a topic that was created again stops", wait_for(has_stopped, 60))
    expect("it keeps its records", second.readable("again") == 10)
    expect("it keeps its group offset", committed(second.client(), "again") == 7)
    source.hides_groups = False
    succeeded, said = mirror(second, "promote", "m", "--topic", "orders")
    expect("the promotion knows that the group has no members", succeeded and "still have members" not in said, said)


with first, second, source:
    first.begin(), second.begin()
    admin = AdminClient(THERE)
    create("orders", retention_ms="987654321"), produce("orders", 10), committed(THERE, offset=5)
    through_downgrade_and_upgrade()
    if not CONTROL:
        from_the_lowest_versions()
    expect("only offered versions are sent", not source.refused, source.refused)
finish(not wrong, "; ".join(wrong) or f"Fetch was used in the versions {sorted(version for key, version in source.served if key == FETCH)}")
