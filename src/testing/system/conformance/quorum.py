"""Tests a metadata quorum whose voters change (KIP-853): python quorum.py HOST:PORT NODES.

Formats three nodes itself. The first one begins as the only voter, the others follow without a vote; then they get votes, lose
them, and come back with empty disks. Prints what kafka-metadata-quorum tells, which must be the same on every broker. Ends with
an error if Coreline's own tool tells something else than Kafka's.
Arguments and environment are those of cluster.py. `NODES home N` prints the directory of a node, `NODES tool storage …` runs the
tool that formats it.
"""
import json
import re
import shutil
import subprocess
import time
from pathlib import Path

from system.conformance.cluster import NODES, RUNNER, address, eventually, kill, make, metadata, run_tool, say, start, took

DIRECTORIES = {}  # the id of each node's data directory
TOPICS = {}  # the node of each topic
# A replica in the output of `describe`, and in messages.
REPLICA = r'\{"id": .*?\}|ReplicaKey\(.*?\)'


# ---- nodes ----

def runner(*arguments):
    """Has the script that runs the nodes do something. Returns what it prints."""
    return subprocess.run([RUNNER, *map(str, arguments)], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


CLUSTER = runner("tool", "storage", "random-uuid")


def controller(node):
    host, port = address(node).rsplit(":", 1)
    return f"{host}:{int(port) + 1}"


def settings_of(node):
    """Returns the path of a node's settings."""
    return Path(runner("home", node), "server.properties")


def prepare(node, flag, *settings):
    """Formats an empty directory for a node. Prints what the tool says."""
    file = settings_of(node)
    data = file.parent / "data"
    shutil.rmtree(data, ignore_errors=True)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("\n".join([
        "process.roles=broker,controller", f"node.id={node}", f"log.dirs={data}",
        f"listeners=PLAINTEXT://{address(node)},CONTROLLER://{controller(node)}", f"advertised.listeners=PLAINTEXT://{address(node)}",
        "controller.listener.names=CONTROLLER", f"controller.quorum.bootstrap.servers={','.join(map(controller, NODES))}",
        "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=1000", *settings, ""]))
    told = runner("tool", "storage", "format", "--cluster-id", CLUSTER, "--config", file, flag).splitlines()
    say(f"format {flag}:", *[line.replace(str(data), "DATA") for line in told if line.startswith("Formatting")])
    DIRECTORIES[node] = re.search("^directory.id=(.+)$", (data / "meta.properties").read_text(), re.M)[1]


def serve(*nodes):
    """Waits until each of these nodes tells its clients of all of them, and of no other."""
    def brokers(node):
        told = subprocess.run(["kcat", "-b", address(node), "-L", "-J"], capture_output=True, text=True).stdout
        return sorted(broker["id"] for broker in json.loads(told)["brokers"]) if told else []
    say("brokers:", eventually(lambda: [brokers(node) for node in nodes], lambda told: told == [list(nodes)] * len(nodes)))


def make_topic(through, on):
    name = f"q-{len(TOPICS)}"
    TOPICS[name] = on
    say("a topic can be made:", make(name, through, on))


# ---- what operators see ----

def named(text):
    """Replaces ids by names, and sorts each list of replicas: Kafka has them in any order."""
    for name, id_ in [("CLUSTER", CLUSTER), *((f"DIRECTORY-{node}", id_) for node, id_ in DIRECTORIES.items())]:
        text = text.replace(id_, name)
    in_order = lambda found: f"[{', '.join(sorted(re.findall(REPLICA, found[0])))}]"
    return re.sub(rf"\[(?:{REPLICA})(?:, (?:{REPLICA}))*\]", in_order, text)


def run(own, *arguments):
    """Runs kafka-metadata-quorum. Returns its exit code, and its lines without what differs from run to run."""
    code, output, errors = run_tool(own, "metadata-quorum", *arguments)
    # What Kafka's clients log begins with the name of a thread.
    return code, [line for line in named(output or errors).splitlines() if line and not line.startswith("[")]


def describe(own, *arguments):
    code, lines = run(own, *arguments)
    return lines if code == 0 else []


def described(own, *server):
    """Returns what the tool tells of the replicas, and then of the quorum. A leader remembers observers for minutes after
    they are gone; these are left out."""
    rows = [row.split() for row in describe(own, *server, "describe", "--replication")[1:]]
    replicas = sorted(f"{row[0]} {row[1]} {'Observer' if row[-1] == 'Observer' else 'Voter'}" for row in rows
                      if row[-1] != "Observer" or row[1].startswith("DIRECTORY-"))
    lines = []
    for line in describe(own, *server, "describe", "--status"):
        if line.startswith("CurrentObservers:"):
            there = [replica for replica in re.findall(REPLICA, line) if "DIRECTORY-" in replica]
            line = f"{line.split('[')[0]}[{', '.join(there)}]"
        lines.append(re.sub("-?[0-9]+$", "N", line))
    return replicas, lines


def show(voters, observers=()):
    """Prints the state of the quorum, once it has these voters and observers. Both tools must tell the same of it, through
    brokers and controllers."""
    expected = sorted([f"{node} DIRECTORY-{node} Voter" for node in voters] + [f"{node} DIRECTORY-{node} Observer" for node in observers])
    through = max([*voters, *observers])
    servers = ("--bootstrap-server", address(through)), ("--bootstrap-controller", controller(through))
    first = eventually(lambda: described(False, *servers[0]), lambda told: told[0] == expected and len(told[1]) == 8)
    for line in first[0] + first[1]:
        say(" ", line)
    for own, server in [(False, servers[1]), (True, servers[0]), (True, servers[1])]:
        told = eventually(lambda: described(own, *server), lambda told: told == first)
        assert told == first, f"{'Coreline' if own else 'Kafka'}'s tool with {server[0]}: {told}, expected {first}"


def refused(what, *arguments):
    """Prints why the tool does not do something. Both tools must say the same; Kafka's also names the error."""
    code, lines = run(False, *arguments)
    say(f"{what}: exit code {code},", lines[0])
    own = run(True, *arguments)
    expected = code, re.sub(r"^[\w.]+Exception: ", "", lines[0])
    assert (own[0], own[1][0]) == expected, f"Coreline's tool: {own}, expected {expected}"


def change(own, *arguments):
    """Changes the voters. Prints what the tool would do; what it has done must sound the same."""
    planned = run(own, *arguments, "--dry-run")[1][0]
    say(planned)
    code, lines = run(own, *arguments)
    if code != 0:
        # The leader was not ready, or slow. What it was too slow to answer is made all the same, and then refused.
        is_made = lambda told: told[0] == 0 or "set of voters" in told[1][0]
        code, lines = eventually(lambda: run(own, *arguments), is_made)
    done = planned.replace("DRY RUN of adding", "Added").replace("DRY RUN of removing", "Removed")
    assert lines[0] == done or "set of voters" in lines[0], f"{lines}, expected {done}"


def add(node, *server):
    return *server, "--command-config", str(settings_of(node)), "add-controller"


def remove(node, directory, *server):
    return *server, "remove-controller", f"--controller-id={node}", "--controller-directory-id", directory


# ---- the test ----

def one_voter():
    server = "--bootstrap-server", address(1)
    prepare(1, "--standalone")
    start(1)
    serve(1)
    show([1])
    # Says that voters can change.
    features = run_tool(False, "features", *server, "describe")[1].splitlines()
    say(*[" ".join(line.split("Epoch")[0].split()) for line in features if "kraft.version" in line])
    make_topic(1, 1)
    refused("the last voter", *remove(1, DIRECTORIES[1], *server))
    refused("an unknown node", *remove(9, DIRECTORIES[1], *server))
    refused("no node", *remove(-1, DIRECTORIES[1], *server))
    refused("no directory", *remove(1, "A" * 22, *server))
    refused("a part of an id", *remove(1, "JEXY6aqzQY-32P5TStza", *server))
    refused("an id of another kind", *remove(1, "2445d8e9-aab3-418f-b7d8-fe534adcda16", *server))
    refused("no settings", *server, "add-controller")


def observers_get_votes():
    server = "--bootstrap-server", address(1)
    prepare(2, "--no-initial-controllers")
    prepare(3, "--no-initial-controllers")
    # Each broker has its own words for this.
    say("a controller that does not run:", run(False, *add(2, *server))[1][0].split(":")[0])
    start(2, 3)
    serve(1, 2, 3)
    show([1], [2, 3])
    make_topic(3, 2)
    refused("an observer", *remove(2, DIRECTORIES[2], *server))
    change(False, *add(2, *server))
    change(True, *add(3, "--bootstrap-controller", controller(2)))
    show([1, 2, 3])
    make_topic(2, 1)
    refused("a voter", *add(2, *server))
    refused("the directory of another node", *remove(3, DIRECTORIES[2], *server))


def a_voter_leaves_and_returns():
    change(False, *remove(3, DIRECTORIES[3], "--bootstrap-controller", controller(1)))
    show([1, 2], [3])
    make_topic(3, 2)
    change(True, *add(3, "--bootstrap-server", address(3)))
    show([1, 2, 3])
    change(True, *remove(3, DIRECTORIES[3], "--bootstrap-server", address(2)))
    show([1, 2], [3])
    for role in ["an observer", "a voter"]:
        say(f"node 3 is {role}, and loses its disk")
        kill(3)
        prepare(3, "--no-initial-controllers", "controller.quorum.auto.join.enable=true")
        began = time.monotonic()
        start(3)
        serve(1, 2, 3)
        show([1, 2, 3])
        took(f"{role} with an empty disk had a vote", began)
    make_topic(1, 3)


def main():
    one_voter()
    observers_get_votes()
    a_voter_leaves_and_returns()
    knows = lambda node: all(metadata(node, name)[1] == [(on, [on], None)] for name, on in TOPICS.items())
    say("all nodes know all topics:", eventually(lambda: all(map(knows, NODES))))


main()
