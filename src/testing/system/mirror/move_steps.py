"""Steps that the programs about moves of applications share."""

from confluent_kafka import Consumer, TopicPartition
from harness.nodes import BINARY, attempt, until


def fill(cluster, topic, count=100):
    cluster.create(topic, [[1]]), cluster.run("produce", topic, input="x\n" * count)


def commit(cluster, group, **offsets):
    consumer = Consumer(cluster.client(group_id=group, enable_auto_commit=False))
    consumer.committed([TopicPartition(topic, 0) for topic in offsets], timeout=30)
    consumer.commit(offsets=[TopicPartition(topic, 0, at) for topic, at in offsets.items()], asynchronous=False)
    consumer.close()


def committed(cluster, group, topic):
    consumer = Consumer(cluster.client(group_id=group, enable_auto_commit=False))
    found = consumer.committed([TopicPartition(topic, 0)], timeout=30)[0].offset
    consumer.close()
    return found


def mirror(cluster, *words):
    return attempt(BINARY, "mirror", *words, "--bootstrap-server", cluster.address(1))


def must(cluster, *words):
    """Runs a mirror command that has to succeed, and returns its output."""
    done = mirror(cluster, *words)
    assert done.returncode == 0, (words, done.stderr)
    return done.stdout


def right(cluster, verb, user, operation, kind, name, *more, how="allow"):
    cluster.run("acl", verb, f"--{how}-principal", f"User:{user}", "--operation", operation, f"--{kind}", name, *more)


def holds(cluster, user, name):
    return any(f"User:{user}" in line and name in line.split() for line in cluster.run("acl", "list").splitlines())


def await_round(old, new, mark="mark"):
    """Returns once the mirror has copied the ACLs as they are now."""
    right(old, "add", mark, "Describe", "topic", "unrelated")
    until("ACLs are copied", lambda: holds(new, mark, "unrelated"), 40)


def with_logins(cluster):
    cluster.configure(
        f"listeners=PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},APPS://{cluster.address(1, 3)}",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
        "listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
        'user_shop="secret" user_intern="secret" user_mirror="secret";',
    )
    return cluster


def login(cluster, user):
    file = cluster.home / f"{user}.properties"
    file.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{user}" password="secret";\n'
    )
    return file


def reads(cluster, user, topic):
    """Returns how many records a user gets."""
    done = attempt(
        BINARY,
        "consume",
        topic,
        "--partition",
        "0",
        "--offset",
        "0",
        "--exit",
        "--bootstrap-server",
        cluster.address(1, 3),
        "--command-config",
        login(cluster, user),
    )
    return done.stdout.count("x")
