"""No client may write, shorten or silence the audit log, not even a super user, and a flood must not displace a change.

A user fails to log in and is denied, first in the same way again and again, and then 10,000 times under different names. The repeats
must be merged, the flood must end as a gap, and all counts must add up. A change in the middle of the flood must be there, and
so must the last one before a shutdown. With --control there is no flood.
"""

import struct

import requests
from system.security.audit_events import TOPIC, USERS, Raw, client, find, read, secure, summary, text, validate
from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish, run, until, wait_for

FLOOD, REPEATS = 0 if CONTROL else 10_000, 200

with Cluster(*ONE, "coreline.cores=2", "coreline.audit.enable=true", count=1) as cluster:
    secure(cluster)
    server, url, wrong = cluster.address(1, 4), f"http://{cluster.address(1, 3)}", []

    def command(line):
        return attempt(BINARY, *line.split(), "--bootstrap-server", server)

    def produce(settings, topic):
        producer, errors = Producer(settings | {"message.timeout.ms": 3000}), []
        for _ in range(3):
            producer.produce(topic, b"{}", on_delivery=lambda error, _: errors.append(error))
            producer.flush(30)
        return errors[-1]

    until("the log exists", lambda: command("audit").returncode == 0)
    for line in (
        f"topic delete {TOPIC} --force",
        f"topic delete-records {TOPIC} --before 1",
        f"topic alter {TOPIC} --config retention.ms=1 --accept-loss",
        f"topic alter {TOPIC} --partitions 2",
        "setting set coreline.audit.enable=false",
        "setting set coreline.audit.retention.ms=1",
    ):
        wrong += [line] * (command(line).returncode == 0)
    wrong += ["a super user writes"] * (not produce(client(server, "admin") | {"client.id": "__admin_client"}, TOPIC))
    wrong += ["a user reads"] * (requests.get(f"{url}/console/audit", auth=("alice", USERS["alice"])).status_code != 403)
    command("setting set ssl.keystore.kye=very-private")
    command("topic create orders --config pasword=very-private")
    assert command("topic create orders").returncode == 0
    assert not produce(client(server, "admin") | {"client.id": "three"}, "orders")
    assert produce(client(server, "alice", "guessed-secret"), "orders")
    assert requests.get(f"{url}/subjects", auth=("mallory", "guessed-secret")).status_code == 401
    for wanted in (
        ("login", "admin", "PLAIN", "authenticated"),
        ("login", "alice", "SASL", "authentication failed"),
        ("login", "alice", "password", "authenticated"),
        ("login", "mallory", "password", "authentication failed"),
        ("denial", "alice", "HTTP", "not authorized", TOPIC),
        ("change", "admin", "DeleteTopics", "topic deleted", TOPIC),
    ):
        wrong += [f"no event {wanted}"] * (not find(server, *wanted))

    alice, delete_group = Raw(server, "alice"), struct.pack(">i", 1) + text("billing")
    for _ in range(REPEATS):
        alice.ask(42, 0, delete_group, "repeated")
    ten_groups = struct.pack(">i", 10) + b"".join(text(f"{number} {'x' * 2000}") for number in range(10))
    for number in range(FLOOD // 10):
        alice.ask(42, 0, ten_groups, f"{number} {'x' * 2000}")
        if number == FLOOD // 20:
            assert command("topic create during").returncode == 0
    wrong += ["the flood has displaced a change"] * (not CONTROL and not find(server, "change", "admin", "CreateTopics", None, "during", seconds=120))

    # A shutdown waits only briefly, so the flood must be written first.
    assert command("topic create after").returncode == 0 and find(server, "change", "admin", "CreateTopics", None, "after", seconds=120)
    assert command("topic delete orders").returncode == 0
    cluster[1].stop()
    cluster.configure("coreline.audit.retention.ms=86400000")
    cluster[1].start()
    wait_for(lambda: len(read(server, "--kind", "node")) == 3, 30)
    events = read(server)
    validate(events)
    denials = [e for e in events if summary(e)[:3] == ("denial", "alice", "DeleteGroups")]
    repeated = [e.get("count", 1) for e in denials if e["actor"]["app_name"] == "repeated"]
    lost = sum(e["count"] for e in events if summary(e)[0] == "gap")
    counted = sum(e.get("count", 1) for e in denials) + lost
    accesses = [e.get("count", 1) for e in events if summary(e)[0] == "access" and e["actor"]["app_name"] == "three"]
    described = run(BINARY, "topic", "describe", TOPIC, "--bootstrap-server", server)
    wrong += [f"{REPEATS} repeats are {repeated}"] * (sum(repeated) != REPEATS or len(repeated) > 10)
    wrong += [f"{counted} denials are counted, {lost} of them as lost"] * (counted != REPEATS + FLOOD or bool(lost) == CONTROL)
    wrong += [f"3 requests of a connection are {accesses} accesses"] * (accesses != [1])
    wrong += ["the last change is missing"] * (not find(server, "change", "admin", "DeleteTopics", None, "orders", seconds=0))
    wrong += ["the shutdown is not marked"] * ([e["message"].split()[1] for e in events if summary(e)[0] == "node"] != ["started", "began", "started"])
    wrong += ["the new retention is not applied"] * ("86400000" not in described)
    wrong += [f"{secret} is in the log" for secret in ("very-private", "guessed-secret", *USERS.values()) if secret in str(events)]
    finish(not wrong, f"{len(events)} valid events, {lost} lost; {len(wrong)} faults {wrong}")
