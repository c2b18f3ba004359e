"""Tests a cluster of three nodes while some of them are lost or paused: python cluster.py HOST:PORT NODES.

HOST:PORT is the first node; the others listen two and four ports further, each controller one port after its node.
`NODES kill N` ends a node with SIGKILL, `NODES run N` starts it again; `NODES pause N` and `NODES resume N` stop it for a while.
Prints what operators and clients observe, which must be the same on every broker. Prints to standard error how long
changes of the metadata had to wait, which nothing is judged by.
Environment: KAFKA (path of scripts/kafka), LINKS_ALWAYS (a directory with Coreline's links).
"""
import difflib
import json
import os
import re
import subprocess
import sys
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition

from system.conformance.admin_probe import create_topics, created, new
from system.conformance.raw_probe import Connection, outcome

HOST, PORT = sys.argv[1].rsplit(":", 1)
NODES, RUNNER = (1, 2, 3), sys.argv[2]
PATIENCE_S = 180
TOPIC = "cl-a"  # partition 0 is on node 1, partition 1 on node 2, partition 2 on node 3
CLIENT = {"bootstrap.servers": ",".join(f"{HOST}:{int(PORT) + 2 * n}" for n in range(3)), "log_level": 0, "reconnect.backoff.max.ms": 500}


def say(*words):
    print(*words, flush=True)


def took(what, began):
    print(f"time: {what} after {time.monotonic() - began:.1f} s", file=sys.stderr, flush=True)


def eventually(ask, is_right=bool):
    """Repeats a question until the answer is right, or for PATIENCE_S. Returns the last answer."""
    end = time.monotonic() + PATIENCE_S
    while not is_right(got := ask()) and time.monotonic() < end:
        time.sleep(0.1)
    return got


# ---- nodes ----

def address(node):
    return f"{HOST}:{int(PORT) + 2 * (node - 1)}"


def kill(*nodes):
    """Ends nodes at the same time."""
    for process in [subprocess.Popen([RUNNER, "kill", str(node)]) for node in nodes]:
        assert process.wait() == 0


def start(*nodes):
    for node in nodes:
        subprocess.run([RUNNER, "run", str(node)], check=True)


def pause(node):
    subprocess.run([RUNNER, "pause", str(node)], check=True)


def resume(node):
    subprocess.run([RUNNER, "resume", str(node)], check=True)


# ---- what operators see ----

def run_tool(own, name, *arguments):
    """Runs Kafka's tool, or Coreline's own if there is one. Returns its exit code, its output and its errors."""
    link = f"{os.environ['LINKS_ALWAYS']}/kafka-{name}"
    command = [link] if own and os.access(link, os.X_OK) else [os.environ["KAFKA"], "tool", name]
    done = subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=PATIENCE_S)
    return done.returncode, without_ports(done.stdout), without_ports(done.stderr)


def without_ports(text):
    """Replaces the ports of this run."""
    for node in NODES:
        port = int(address(node).rsplit(":", 1)[1])
        text = re.sub(rf"\b{port}\b", f"PORT-{node}", text)
        text = re.sub(rf"\b{port + 1}\b", f"CONTROLLER-PORT-{node}", text)
    return text


def tool(own, name, *arguments):
    """Runs a tool. Returns its output."""
    return run_tool(own, name, *arguments)[1]


def status(node, own=False):
    """Returns what kafka-metadata-quorum tells, by name."""
    told = tool(own, "metadata-quorum", "--bootstrap-server", address(node), "describe", "--status")
    return {name: value.strip() for name, value in (line.split(":", 1) for line in told.splitlines() if ":" in line)}


def quorum_leader(*nodes):
    """Returns the node that leads the quorum, once one of these nodes knows it."""
    def ask():
        return next((int(found["LeaderId"]) for found in map(status, nodes) if "LeaderId" in found), 0)
    return eventually(ask, lambda leader: leader in nodes)


def is_led_by_one():
    leaders = {status(node).get("LeaderId") for node in NODES}
    return len(leaders) == 1 and None not in leaders


def seen_quorum(node, own):
    for name, value in status(node, own).items():
        if name == "CurrentVoters":
            # Static voters have no directory ids in Kafka.
            for voter in sorted(json.loads(value), key=lambda voter: voter["id"]):
                yield f"  voter {voter['id']} {voter.get('endpoints')}"
        else:
            yield f"{name}: {'set' if name == 'ClusterId' and value else re.sub('-?[0-9]+', 'N', value)}"
    rows = [row.split() for row in tool(own, "metadata-quorum", "--bootstrap-server", address(node), "describe", "--replication").splitlines()]
    yield " ".join(rows[0])
    yield f"  nodes {sorted(row[0] for row in rows[1:])}, {sorted(row[-1] for row in rows[1:])}"


def seen(node, own=False):
    """Returns what the tools tell through a node."""
    server = ["--bootstrap-server", address(node)]
    lines = list(seen_quorum(node, own))
    described = tool(own, "topics", *server, "--describe", "--topic", TOPIC)
    # A new cluster of Kafka has a setting for all brokers, which is told with each topic.
    described = re.sub(r"TopicId: \S+", "TopicId: ID", re.sub(r"Configs: .*", "Configs: …", described))
    lines += [" ".join(line.split()) for line in described.splitlines()]
    features = tool(own, "features", *server, "describe").splitlines()
    lines += [" ".join(line.split("Epoch")[0].split()) for line in features if re.match("Feature: (group|metadata|transaction)", line)]
    lines.append(re.sub(": .*", ": ID", tool(own, "cluster", "cluster-id", *server).strip()))
    lines += sorted(" ".join(row.split()) for row in tool(own, "cluster", "list-endpoints", *server).splitlines())
    return lines


def differences(lines, expected):
    """Returns "none", or the lines that only one of the lists has."""
    return [line for line in difflib.ndiff(expected, lines) if line[0] in "+-"] or "none"


def cluster_ids():
    return {tool(False, "cluster", "cluster-id", "--bootstrap-server", address(node)) for node in NODES}


def metadata(node, topic=TOPIC):
    """Returns what `kcat -L` tells: the ids of the brokers, and the leader, the replicas and the error of each partition."""
    told = subprocess.run(["kcat", "-b", address(node), "-L", "-J", "-t", topic], capture_output=True, text=True, timeout=PATIENCE_S).stdout
    if not told:
        return [], []
    found = json.loads(told)
    partitions = sorted(found["topics"][0]["partitions"], key=lambda p: p["partition"])
    return (sorted(broker["id"] for broker in found["brokers"]),
            [(p["leader"], [replica["id"] for replica in p["replicas"]], p.get("error")) for p in partitions])


HEALTHY = [1, 2, 3], [(1, [1], None), (2, [2], None), (3, [3], None)]


def is_whole():
    return all(metadata(node) == HEALTHY for node in NODES)


def is_missed(lost, others):
    """Returns true if the other nodes tell their clients that one node is gone, and only that one."""
    leaders = [-1 if node == lost else node for node in NODES]
    told = [metadata(node) for node in others]
    return all(brokers == others and [leader for leader, *_ in partitions] == leaders for brokers, partitions in told)


# ---- what clients see ----

def make(name, through, on):
    """Creates a topic with one partition, as soon as there is a controller. Returns the error code."""
    # After these errors, the topic may be there or not. Kafka sometimes answers -1 while its controllers start; Coreline must not.
    undecided = (7, -1) if RUNNER == os.environ["KAFKA"] else (7,)
    code = late = None
    while code is None or code in undecided:
        late = code
        with Connection(address(through)) as connection:
            connection.socket.settimeout(PATIENCE_S)
            answer = outcome(connection.ask(create_topics(7, [new(name, -1, -1, [(0, [on])])])), created(7))
        assert isinstance(answer, list), answer
        code = int(re.search(r"error (-?\d+)", answer[0])[1])
    return 0 if code == 36 and late in undecided else code


class Traffic(threading.Thread):
    """Writes 0, 1, 2 … to a partition, and reads them, until it is told to stop and has read all."""

    def __init__(self, partition, topic=TOPIC):
        super().__init__(daemon=True)
        self.topic, self.partition, self.sent, self.acknowledged, self.read, self.errors = topic, partition, 0, 0, [], set()
        self.stopped = threading.Event()
        self.producer = Producer({**CLIENT, "enable.idempotence": True, "linger.ms": 0, "message.timeout.ms": 900_000})
        self.consumer = Consumer({**CLIENT, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"})
        self.consumer.assign([TopicPartition(topic, partition, 0)])
        self.start()

    def delivered(self, error, _message):
        if error:
            self.errors.add(error.name())
        else:
            self.acknowledged += 1

    def run(self):
        while not self.stopped.is_set() or len(self.read) < self.sent:
            if not self.stopped.is_set():
                self.producer.produce(self.topic, str(self.sent), partition=self.partition, on_delivery=self.delivered)
                self.sent += 1
                time.sleep(0.005)  # limits the load
            self.producer.poll(0)
            message = self.consumer.poll(0.01)
            if message is not None and message.error():
                self.errors.add(message.error().name())
            elif message is not None:
                self.read.append(int(message.value()))
        self.consumer.close()


def go_on(*traffic):
    """Waits until each has written and read 200 more records."""
    goals = [(t, t.acknowledged + 200, len(t.read) + 200) for t in traffic]
    return eventually(lambda: all(t.acknowledged >= written and len(t.read) >= read for t, written, read in goals))


# ---- the test ----

def healthy():
    say("made through the second node:", outcome_of_first_topics())
    say("all nodes tell it:", eventually(is_whole))
    first = seen(1)
    for line in first:
        say(line)
    say("differences through the others:", [differences(seen(node), first) for node in NODES[1:]], "cluster ids:", len(cluster_ids()))
    say("differences of Coreline's tools:", differences(seen(1, own=True), first))
    spread = eventually(lambda: metadata(1, "cl-spread")[1], lambda partitions: len(partitions) == 6)
    say("leaders of six partitions:", sorted(sum(leader == node for leader, *_ in spread) for node in NODES))


def outcome_of_first_topics():
    topics = [new(TOPIC, -1, -1, [(0, [1]), (1, [2]), (2, [3])]), new("cl-spread", 6)]
    with Connection(address(2)) as connection:
        return outcome(connection.ask(create_topics(7, topics)), created(7))


def without_its_leader(traffic):
    """The node that leads the quorum is killed, and comes back."""
    lost = quorum_leader(*NODES)
    others = [node for node in NODES if node != lost]
    kill(lost)
    began = time.monotonic()
    say("leader killed; a topic can be made:", make("cl-after", others[0], others[1]))
    took("a topic could be made without the old leader", began)
    say("partitions of the others go on:", go_on(*[traffic[node] for node in others]), [traffic[node].errors for node in others])
    say("another node leads:", quorum_leader(*others) in others)
    without_leader = lambda: [(on == [lost], error) for leader, on, error in metadata(others[0])[1] if leader == -1]
    say("partitions without a leader:", eventually(without_leader), "brokers:", len(metadata(others[0])[0]))
    took("the lost node was missed", began)
    server = ["--bootstrap-server", address(others[0])]
    endpoints = tool(False, "cluster", "list-endpoints", "--include-fenced-brokers", *server).splitlines()
    say("endpoints:", sorted(row.split()[-2] for row in endpoints[1:]))
    unavailable = tool(False, "topics", "--describe", "--unavailable-partitions", "--topic", "cl-spread", *server).splitlines()
    say("unavailable partitions:", [re.findall("Leader: [a-z]+", line) for line in unavailable])
    began = time.monotonic()
    start(lost)
    say("it comes back with its partition:", eventually(is_whole), go_on(traffic[lost]))
    took("its partition had a leader", began)


def with_a_paused_leader(traffic):
    """The node that leads the quorum is paused for longer than its session, and goes on as if it still led."""
    paused = quorum_leader(*NODES)
    others = [node for node in NODES if node != paused]
    pause(paused)
    began = time.monotonic()
    say("leader paused; a topic can be made:", make("cl-paused", others[0], others[1]))
    took("a topic could be made without the paused leader", began)
    say("partitions of the others go on:", go_on(*[traffic[node] for node in others]), [traffic[node].errors for node in others])
    say("another node leads:", quorum_leader(*others) in others)
    say("the paused node is missed, and no other:", eventually(lambda: is_missed(paused, others)))
    began = time.monotonic()
    resume(paused)
    say("it goes on with its partition:", eventually(is_whole), go_on(traffic[paused]))
    took("the partition of the paused node had a leader", began)
    say("all nodes name one leader:", eventually(is_led_by_one))
    say("it knows the new topic:", eventually(lambda: metadata(paused, "cl-paused")[1] == [(others[1], [others[1]], None)]))


def without_a_majority(traffic):
    """Two of three controllers are gone, and come back."""
    leader = quorum_leader(*NODES)
    left = next(node for node in NODES if node != leader)
    gone = [node for node in NODES if node != left]
    kill(*gone)
    say("two are gone; the partition of the third goes on:", go_on(traffic[left]))
    codes = []
    change = threading.Thread(target=lambda: codes.append(make("cl-late", left, left)), daemon=True)
    change.start()
    say("and while a change waits:", go_on(traffic[left]), change.is_alive(), traffic[left].errors)
    began = time.monotonic()
    start(*gone)
    change.join(PATIENCE_S)
    took("the change was made with two nodes that started", began)
    say("the change is made:", codes)
    say("everything is back:", eventually(is_whole), metadata(left, "cl-late")[1] == [(left, [left], None)], go_on(*traffic.values()))


def without_a_broker():
    """A node is gone for good, and is removed."""
    leader = quorum_leader(*NODES)
    gone = next(node for node in NODES if node != leader)
    kill(gone)
    server = ["--bootstrap-server", address(leader)]
    # Coreline removes only a broker that it misses.
    code, told, _ = eventually(lambda: run_tool(False, "cluster", "unregister", "--id", str(gone), *server), lambda done: done[0] == 0)
    say("a broker is removed:", code, told.strip().replace(str(gone), "N"))
    endpoints = lambda: tool(False, "cluster", "list-endpoints", "--include-fenced-brokers", *server).splitlines()[1:]
    say("brokers that are left:", len(eventually(endpoints, lambda rows: len(rows) == 2)))


def main():
    healthy()
    traffic = {node: Traffic(node - 1) for node in NODES}
    say("records flow:", go_on(*traffic.values()))
    without_its_leader(traffic)
    with_a_paused_leader(traffic)
    without_a_majority(traffic)
    for each in traffic.values():
        each.stopped.set()
    for node, each in traffic.items():
        each.join(PATIENCE_S)
        say("partition of node", node, "in order, each once:", each.read == list(range(each.sent)), each.errors)
    without_a_broker()


if __name__ == "__main__":
    main()
