"""With `coreline.max.cores=4`, a request with a record for each of 64 partitions needs at most 4 group commits on a node with 64 cores.

This holds on 1 node, and on each of 3 with 3 replicas. A topic of 8 partitions gets the setting under load, and loses it again.

Expected: no write fails while partitions move; `status` and `top` recommend the setting until it is made, and `status` exits with 0;
`partition move` refuses a fifth core; without the setting, the topic uses all cores again. With --control, the nodes have 16 cores.
"""

# tests: long=4 alone
# Its 192 shards take all processors.

import json
import re
from harness.nodes import BINARY, attempt, http_get, until
from harness.cases.three_nodes import CONTROL, Cluster, finish
from system.cluster.wide_requests import WideProducer

CORES, PARTITIONS, LIMIT, REQUESTS = 16 if CONTROL else 64, 64, 4, 20


def cores(topic, node):
    return [row["core"] for row in cluster.command(node, "partition", "describe", "--topic", topic)["partitions"]]


def commits(producer):
    """Returns the most group commits of a node for a request."""

    def counts():
        pages = [http_get(cluster.address(node, 2), "/metrics") for node in cluster.ids]
        return [sum(map(float, re.findall(r"^coreline_group_commits_total\S* (\S+)$", page, re.M))) for page in pages]

    producer.send()
    before = counts()
    for _ in range(REQUESTS):
        producer.send()
    return max(after - first for first, after in zip(before, counts())) / REQUESTS / len(producer.requests)


def create(topic, partitions, leaders, **settings):
    replicas = [[1 + (partition % leaders + n) % count for n in range(count)] for partition in range(partitions)]
    cluster.create(topic, replicas, **settings)
    until(f"all brokers know {topic}", lambda: all(len(cluster.partitions(topic, node)) == partitions for node in cluster.ids))
    producer = WideProducer(cluster, topic)
    until(f"all replicas of {topic} are ready", lambda: producer.errors.clear() or producer.send() or not producer.errors)
    return producer


def advice(command):
    done = attempt(BINARY, command, "--json", "--bootstrap-server", cluster.servers)
    assert done.returncode == 0, done
    return {row["topic"]: row["recommended_max_cores"] for row in json.loads(done.stdout)["core_advice"]}


def under_load(producer, what, ask):
    until(what, lambda: [producer.send() for _ in range(10)] and ask())


def uses(number):
    return all(len(set(cores("small", node))) == number for node in cluster.ids)


problems, figures = [], []
for count in (1, 3):
    settings = [f"default.replication.factor={count}", f"min.insync.replicas={min(count, 2)}", f"coreline.test.shards={CORES}", "coreline.cores=all"]
    settings += ["coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", "coreline.balance.interval.ms=1000"]
    # So many threads on few CPUs look like a stall.
    with Cluster(*settings, "coreline.stall.threshold.ms=60000", count=count) as cluster:
        cluster.begin(120)
        found = {"new": commits(create("new", PARTITIONS, 1, coreline_max_cores=LIMIT))}
        if count > 1:
            found["new, with leaders on all nodes"] = commits(create("shared", PARTITIONS, count, coreline_max_cores=LIMIT))
        small = create("small", 8, 1)
        cluster.run("topic", "alter", "small", "--config", f"coreline.max.cores={LIMIT}")
        under_load(small, "the topic is narrow", lambda: uses(LIMIT))
        found["narrowed"] = commits(small)
        unused = min(set(range(CORES)) - set(cores("small", 1)))
        moved = attempt(BINARY, "partition", "move", "--topic", "small", "--partition", 0, "--to-core", unused, "--bootstrap-server", cluster.address(1))
        are_alike = all(cores("small", node) == cores("small", 1) for node in cluster.ids)
        are_apart = not set(cores("small", 1)) & set(cores("new", 1))
        cluster.run("topic", "alter", "small", "--delete-config", "coreline.max.cores")
        under_load(small, "the topic is wide again", lambda: uses(8))
        wide = create("wide", PARTITIONS, 1)
        without = commits(wide)
        under_load(wide, "status and top recommend the setting", lambda: "wide" in advice("status") and "wide" in advice("top"))
        cluster.run("topic", "alter", "wide", "--config", f"coreline.max.cores={LIMIT}")
        until("the advice ends", lambda: advice("status").get("wide", LIMIT) >= LIMIT)
        checks = {
            "too many group commits, or none": all(0 < value <= LIMIT for value in found.values()),
            "the topic was narrow without the setting": without > LIMIT,
            "brokers have chosen different cores": are_alike,
            "narrow topics share a core": are_apart,
            f"writes have failed: {small.errors[:10]}": not small.errors,
            f"the move to a fifth core: {moved.stderr}": moved.returncode != 0 and "coreline.max.cores=4" in moved.stderr,
        }
        problems += [f"{count} nodes: {problem}" for problem, is_right in checks.items() if not is_right]
        figures.append(f"{count} nodes: {without:.1f} without the setting, " + ", ".join(f"{value:.1f} {name}" for name, value in found.items()))
finish(not problems, "; ".join(["group commits for a request", *figures, *problems]))
