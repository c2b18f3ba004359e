"""Tests partitions with three replicas while nodes are killed and come back: python replicas.py HOST:PORT NODES.

Prints what clients and Kafka's tools observe, which must be the same on every broker: who leads after a failure, which
replicas are in sync, elections of preferred leaders, and reassignments. Prints to standard error how long clients could not
write, which nothing is judged by.

The node that is killed is called A, and the others B and C, because the node that leads the quorum differs from run to run.
The partition of each node is the one that it leads at first. Arguments and environment are those of cluster.py.
"""
import json
import os
import re
import subprocess
import tempfile
import threading
import time

from confluent_kafka import Producer

from system.conformance import admin_probe
from system.conformance.cluster import CLIENT, NODES, PATIENCE_S, Traffic, address, eventually, go_on, kill, quorum_leader, run_tool, say, start, took
from system.conformance.raw_probe import Connection, outcome

# Partition 0 is led by node 1, partition 1 by node 2, partition 2 by node 3; each has a replica on every node.
TOPIC = "rp-a"
# The same with min.insync.replicas=3.
STRICT = "rp-strict"
# Two partitions with one replica.
MOVED = "rp-moved"
FILTERS = "under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions", "unavailable-partitions"
KAFKA, OWN = False, True


class Parts:
    """Names nodes by their parts."""

    def __init__(self, killed):
        following = lambda node: node % len(NODES) + 1
        self.a, self.b, self.c = killed, following(killed), following(following(killed))

    def name(self, node):
        return {self.a: "A", self.b: "B", self.c: "C"}.get(int(node), "?") if re.fullmatch(r"\d+", str(node)) else node

    def names(self, nodes):
        """Names the nodes in a list with commas, which may be empty."""
        return ",".join(self.name(node) for node in nodes.split(",") if node)

    def partition(self, index):
        return f"partition of {self.name(int(index) + 1)}"


# ---- what operators see ----

def tool(own, name, *arguments):
    """Runs a tool. Returns its exit code and its lines."""
    code, output, errors = run_tool(own, name, *arguments)
    return code, [line for line in (output or errors).splitlines() if line]


def described(through, topic, *filters, own=KAFKA):
    """Returns what `kafka-topics --describe` tells of partitions: the values by their names."""
    arguments = "--describe", "--bootstrap-server", address(through), "--topic", topic, *(f"--{each}" for each in filters)
    code, lines = tool(own, "topics", *arguments)
    assert code == 0, lines
    rows = [dict(part.split(": ", 1) if ": " in part else (part.rstrip(":"), "") for part in line.strip().split("\t") if part)
            for line in lines if "Partition: " in line]
    return [{name: value.strip() for name, value in row.items()} for row in rows]


def told(parts, through, topic, *filters):
    """Returns the rows of `kafka-topics --describe` with the nodes' names, in the order of these."""
    for row in described(through, topic, *filters):
        # The order of in-sync replicas depends on who was faster.
        values = [f"{name} {','.join(sorted(parts.names(row[name]).split(',')))}".strip() for name in row
                  if name not in ("Topic", "Partition", "Leader", "Replicas")]
        yield f"{parts.partition(row['Partition'])}: leader {parts.name(row['Leader'])}, replicas {parts.names(row['Replicas'])}, {', '.join(values)}"


def show(parts, through, *topics):
    for topic in topics:
        say(topic)
        for line in sorted(told(parts, through, topic)):
            say(" ", line)
        for each in FILTERS:
            say("  only", each, sorted(line.split(":")[0] for line in told(parts, through, topic, each)))
        if described(through, topic, own=OWN) != described(through, topic):
            say("  Coreline's tool tells something else:", described(through, topic, own=OWN))


def in_sync(through, topic):
    """Returns the in-sync replicas of each partition, sorted."""
    asked = ["kcat", "-b", address(through), "-L", "-J", "-t", topic]
    answer = subprocess.run(asked, capture_output=True, text=True, timeout=PATIENCE_S).stdout
    partitions = json.loads(answer)["topics"][0]["partitions"] if answer else []
    return [sorted(replica["id"] for replica in p["isrs"]) for p in sorted(partitions, key=lambda p: p["partition"])]


def wait_for_in_sync(through, nodes):
    """Waits until exactly these nodes are in sync in all partitions that have a replica on every node."""
    wanted = [sorted(nodes)] * len(NODES)
    return all(eventually(lambda: in_sync(through, topic), lambda found: found == wanted) == wanted for topic in (TOPIC, STRICT))


# ---- changes ----

def create(through, topic, assignment, *configs):
    code, lines = tool(KAFKA, "topics", "--create", "--bootstrap-server", address(through), "--topic", topic,
                       "--replica-assignment", assignment, *(word for config in configs for word in ("--config", config)))
    say("create", topic, code, lines)


def elect(parts, through, kind, partition, own=KAFKA):
    """Elects the leader of one partition, and prints what the tool says."""
    code, lines = tool(own, "leader-election", "--bootstrap-server", address(through), "--election-type", kind,
                       "--topic", TOPIC, "--partition", str(partition))
    named = [re.sub(rf"{TOPIC}-([0-2])\b", lambda found: parts.partition(found[1]), line) for line in lines]
    # What follows is a stack trace, or the logger's.
    say(f"{kind} election:", code, *named[:1])


def with_names(parts, line):
    """Replaces node ids in what kafka-reassign-partitions prints."""
    in_list = lambda found: found[1] + parts.names(found[2]) + found[3]
    line = re.sub(r'("replicas":\[)([\d,]+)(\])', in_list, line)
    line = re.sub(r"((?:replicas|adding|removing): )([\d,]+)(\.)", in_list, line)
    line = re.sub(r"(Unknown broker id )(\d+)()", in_list, line)
    line = re.sub(r'("log_dirs":\["/)[^"]+', r"\1DIRECTORY", line)
    return re.sub(r"(on brokers? )[\d,]+", r"\1ALL", line)


def reassign(parts, through, action, replicas=None, own=KAFKA, flags=()):
    """Runs kafka-reassign-partitions with the new replicas of some partitions. Returns what it prints."""
    arguments = ["--bootstrap-server", address(through), f"--{action}", *flags]
    if action == "cancel":
        # To remove throttles, it would wait for the node that is down.
        arguments.append("--preserve-throttles")
    if replicas is None:
        code, lines = tool(own, "reassign-partitions", *arguments)
    else:
        partitions = [{"topic": MOVED, "partition": index, "replicas": nodes} for index, nodes in replicas.items()]
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump({"version": 1, "partitions": partitions}, file)
            file.flush()
            code, lines = tool(own, "reassign-partitions", *arguments, "--reassignment-json-file", file.name)
    return [f"exit code {code}", *(with_names(parts, line) for line in lines)]


def show_reassignment(parts, through, action, replicas=None, flags=()):
    """Prints what the tool says, and whether Coreline's own tool says the same; only for what changes nothing."""
    lines = reassign(parts, through, action, replicas, flags=flags)
    say(action)
    for line in lines:
        say(" ", line)
    if action in ("list", "verify"):
        own = reassign(parts, through, action, replicas, own=OWN)
        say("  Coreline's tool:", "the same" if own == lines else own)


def difference(through):
    """Has Kafka's tool compare all replicas, up to their high watermarks. Returns the first difference, or how it ended."""
    jars = subprocess.run([os.environ["KAFKA"], "classpath"], capture_output=True, text=True, check=True).stdout.strip()
    command = ["java", "-Xmx256m", "-cp", jars, "org.apache.kafka.tools.ReplicaVerificationTool", "--broker-list", address(through),
               "--topics-include", TOPIC, "--report-interval-ms", "1000"]
    # It compares again and again, and never ends by itself.
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as running:
        too_long = threading.Timer(PATIENCE_S, running.kill)
        too_long.start()
        found = next((line for line in running.stdout if re.search("max lag is 0 |match|expected", line)), "it has ended")
        too_long.cancel()
        running.kill()
    return re.sub(r"^[\d-]+ [\d:,]+: (max lag is 0) .*", r"\1", found.strip())


# ---- the test ----

def lose(parts, traffic, what):
    """Kills node A, and waits until clients write to its partition again."""
    kill(parts.a)
    began, sent = time.monotonic(), traffic[parts.a].sent
    say(f"{what} is killed; its partition is written again:", eventually(lambda: traffic[parts.a].acknowledged > sent))
    took(f"clients wrote to the partition of {what}", began)
    say("all partitions go on:", go_on(*traffic.values()), [each.errors for each in traffic.values()])
    say("it leaves the in-sync replicas:", wait_for_in_sync(parts.b, [parts.b, parts.c]))
    took("it had left all in-sync replicas", began)


def come_back(parts, traffic):
    start(parts.a)
    say("it comes back, and gets in sync:", wait_for_in_sync(parts.b, NODES), go_on(*traffic.values()))


def refused_below_the_minimum(parts):
    """Without one of three, nothing is written where three must be in sync."""
    codes = []
    producer = Producer({**CLIENT, "acks": "all", "message.send.max.retries": 0})
    producer.produce(STRICT, "x", partition=parts.b - 1, on_delivery=lambda error, _: codes.append(error and error.name()))
    producer.flush(PATIENCE_S)
    say("a record for three in-sync replicas:", codes)


def reassignments(parts):
    """One waits for node A, which is down, and is cancelled; another one completes."""
    through, waits, completes = parts.b, {0: [parts.b, parts.a]}, {1: [parts.c, parts.b]}
    show_reassignment(parts, through, "list")
    # The tool accepts only brokers that are there.
    say("refused:", *reassign(parts, through, "execute", waits)[:2])
    with Connection(address(through)) as connection:
        request = admin_probe.reassign(1, MOVED, list(waits.items()))
        say("begun by a request:", outcome(connection.ask(request), admin_probe.reassigned(1)))
    show_reassignment(parts, through, "list")
    show_reassignment(parts, through, "verify", waits)
    show_reassignment(parts, through, "cancel", waits)
    show_reassignment(parts, through, "list")
    show_reassignment(parts, through, "execute", completes, ["--throttle", "50000000"])
    eventually(lambda: any("is completed" in line for line in reassign(parts, through, "verify", completes)))
    show_reassignment(parts, through, "verify", completes)
    for row in described(through, MOVED):
        say(f"  partition {row['Partition']}: leader {parts.name(row['Leader'])}, replicas {parts.names(row['Replicas'])}")


def main():
    leader = quorum_leader(*NODES)
    parts = Parts(next(node for node in NODES if node != leader))
    for topic, minimum in [(TOPIC, 2), (STRICT, 3)]:
        create(parts.b, topic, "1:2:3,2:3:1,3:1:2", f"min.insync.replicas={minimum}")
    create(parts.b, MOVED, f"{parts.b},{parts.b}")
    say("all replicas are in sync:", wait_for_in_sync(parts.b, NODES))
    show(parts, parts.b, TOPIC)
    traffic = {node: Traffic(node - 1, TOPIC) for node in NODES}
    say("records flow:", go_on(*traffic.values()))

    lose(parts, traffic, "a broker")
    show(parts, parts.b, TOPIC, STRICT)
    refused_below_the_minimum(parts)
    elect(parts, parts.b, "preferred", parts.a - 1)
    reassignments(parts)
    come_back(parts, traffic)
    show(parts, parts.b, TOPIC)
    for kind in ("preferred", "preferred", "unclean"):
        elect(parts, parts.b, kind, parts.a - 1)
    elect(parts, parts.b, "preferred", parts.a - 1, own=OWN)
    elect(parts, parts.b, "preferred", 9)
    show(parts, parts.b, TOPIC)

    parts = Parts(quorum_leader(*NODES))
    lose(parts, traffic, "the active controller")
    show(parts, parts.b, TOPIC)
    come_back(parts, traffic)
    for each in traffic.values():
        each.stopped.set()
    for each in traffic.values():
        each.join(PATIENCE_S)
        say("a partition in order, each record once:", each.read == list(range(each.sent)), each.errors)
    # The tool cannot log in.
    if os.environ.get("SECURE") != "1":
        say("kafka-replica-verification:", difference(parts.b))


if __name__ == "__main__":
    main()
