"""Runs clients against three nodes while links and nodes fail, and has `checker` judge what they saw. See test_random_faults.py.

    random_faults.py SECONDS DIRECTORY

Must run as root, in a network namespace and a mount namespace of its own. Environment: CORELINE_BIN, SEED, NETEM, SHARDS, RATE.

A round has 120 s of overlapping faults of links, processes and hardware. Then one file of each of 7 kinds is damaged,
each once all replicas are in sync and equal again. Four rounds cover all 28 combinations of file and damage. One node
is never damaged, because it holds the topic with a single replica.

Producers get a new epoch after a slow transaction, so that a delayed duplicate of a commit cannot end the next one. If
a record is duplicated, `coreline log dump` shows the producer epochs of both copies: a higher epoch means that the
client received `OUT_OF_ORDER_SEQUENCE_NUMBER`.
"""
import faulthandler
import json
import os
import re
import signal
import sys
import time
from collections import Counter
from dataclasses import asdict
from pathlib import Path
from random import Random

from harness.checkers.admin import EXISTS, create_topic, quorum_leader, told
from harness.checkers.checker import History, Outcome, check
from harness.checkers.clients import (
    LEADERS, PLAIN, SINGLE, TOPICS, TRANSACTIONAL, Client, LastWriter, PlainWriter, QuorumWatcher, Reader,
    TopicMaker, TransactionalWriter, finish,
)
from harness.faults.faults import NODES, Fault, LinkFault, intact_node, rounds
from harness.faults.faulty_nodes import FaultyNodes
from harness.faults.network import Network
from harness.nodes import wait_for
from harness.checkers.progress import SETTLE_S, Output, run_and_exit, why_not_whole
from harness.faults.repair import NotRepaired, Repairs

SECONDS, HOME = int(sys.argv[1]), Path(sys.argv[2])
SEED = os.environ["SEED"]
NETEM = os.environ["NETEM"] != "0"
RATE = int(os.environ["RATE"])
# Each round of faults is quicker, and so are all steps after the last one. If not, the test ends and prints where it was.
STEP_S = 2400
PRINTED_MAX = 40

say = Output(HOME / "output")


def is_whole(nodes: FaultyNodes) -> bool:
    nodes.look()
    return why_not_whole() is None


def inject(faults: list[Fault], network: Network, nodes: FaultyNodes) -> None:
    """Lets the faults begin and end at their times."""
    events = [(fault.begins, True, fault) for fault in faults] + [(fault.ends, False, fault) for fault in faults]
    start = time.monotonic()
    for at, begins, fault in sorted(events, key=lambda event: event[0]):
        while time.monotonic() < start + at:
            nodes.look()
            time.sleep(0.05)
        say(fault.words if begins else f"  over: {fault.words}")
        if isinstance(fault.what, LinkFault):
            (network.begin if begins else network.end)(fault.what)
        else:
            (nodes.begin if begins else nodes.end)(fault.what)


def run_rounds(network: Network, nodes: FaultyNodes, repairs: Repairs) -> list[str]:
    """Runs all faults and prints how many there were. Returns why it had to stop early, if it did."""
    began, kinds, problems = time.monotonic(), Counter[str](), []
    try:
        for each in rounds(SEED, SECONDS, NETEM):
            # The time that repairs take is not planned.
            if time.monotonic() - began >= SECONDS:
                break
            faulthandler.dump_traceback_later(STEP_S, exit=True)
            nodes.reset_inodes()
            repairs.prepare(each.files)
            inject(each.faults, network, nodes)
            kinds.update(fault.kind for fault in each.faults)
            nodes.spawn(*NODES)
            if not wait_for(lambda: is_whole(nodes), SETTLE_S):
                raise NotRepaired(f"the cluster is not whole {SETTLE_S} s after the last fault: {why_not_whole()}")
            nodes.reset_inodes(for_repairs=True)
            for fault in each.files:
                repairs.run(fault)
    except NotRepaired as error:
        say(f"no more faults: {error}")
        problems.append(str(error))
    faulthandler.dump_traceback_later(STEP_S, exit=True)
    say(f"all faults are over after {time.monotonic() - began:.0f} s")
    for title, counts in (("faults", kinds), ("damaged files", repairs.done), ("operator actions", repairs.actions)):
        say(f"{counts.total()} {title}: {', '.join(f'{kind} {number}' for kind, number in sorted(counts.items())) or 'none'}")
    return problems


def let_all_lead(nodes: FaultyNodes, led: set[int]) -> None:
    """Ends the controller that leads, again and again, until each node has led.

    Who comes after one that was killed is not who comes after one that was stopped, so chance decides which it is.
    """
    chance, end = Random(SEED), time.monotonic() + SETTLE_S
    while time.monotonic() < end:
        leader = wait_for(lambda: quorum_leader(NODES), SETTLE_S)
        if leader is None:
            return
        led.add(leader)
        if led.issuperset(NODES):
            return
        others = [node for node in NODES if node != leader]
        how = chance.choice((signal.SIGKILL, signal.SIGTERM))
        say(f"{how.name} for node {leader}, until each node has led the quorum")
        nodes.interrupt([leader], how)
        wait_for(lambda: quorum_leader(others) in others, 30)
        nodes.spawn(*NODES)
        wait_for(lambda: is_whole(nodes), SETTLE_S)


def time_failovers(nodes: FaultyNodes, writers: list[PlainWriter]) -> None:
    """Kills one node after the other, and prints how long clients could not write to the replicated partitions that it led."""
    for node in NODES:
        others = [other for other in NODES if other != node]
        led = [name for name, state in told(node).items() if re.match(rf"{PLAIN}-\d+$", name) and state.startswith(f"leader {node} ")]
        if not led:
            continue
        was_controller = quorum_leader(NODES) == node
        nodes.interrupt([node], signal.SIGKILL)
        killed = time.monotonic()
        is_written = lambda partition: any(writer.reached.get(partition, 0) > killed for writer in writers)
        written = wait_for(lambda: all(map(is_written, led)), SETTLE_S, pause=0.02)
        after = f"after {time.monotonic() - killed:.1f} s" if written else f"not within {SETTLE_S} s"
        say(f"SIGKILL for node {node}{', the active controller' if was_controller else ''}: clients wrote again to its {len(led)} partitions {after}")
        if not written:
            nodes.problems.append(f"nobody can write to {led} without node {node}: {[told(other) for other in others]}")
        nodes.spawn(*NODES)
        wait_for(lambda: is_whole(nodes), SETTLE_S)


def explain(readers: list[Reader], nodes: FaultyNodes) -> None:
    """Prints which consumers stood still. If a partition could not be read, also the transactions: open ones hold up readers."""
    for reader in readers:
        for note in reader.notes:
            say(note)
    if any(reader.problems for reader in readers):
        say(f"a reader failed; what the nodes tell of transactions:\n{nodes.transactions(TRANSACTIONAL)}")


def begin(nodes: FaultyNodes) -> None:
    """Starts the cluster, and makes the topics of records."""
    nodes.spawn(*NODES)
    if not wait_for(lambda: is_whole(nodes) or nodes.problems, SETTLE_S) or nodes.problems:
        why = nodes.problems or f"all of them run, but do not know each other after {SETTLE_S} s"
        raise RuntimeError(f"the nodes do not become a cluster: {why}")
    for topic, replicas in TOPICS.items():
        leaders = LEADERS if replicas > 1 else [intact_node(SEED)] * len(LEADERS)
        if not wait_for(lambda: create_topic(1, topic, leaders, replicas) in (0, EXISTS), SETTLE_S):
            raise RuntimeError(f"the topic {topic} cannot be made")
    if not wait_for(lambda: is_whole(nodes), SETTLE_S):
        raise RuntimeError(f"the new topics have no leaders within {SETTLE_S} s")


def run(network: Network, nodes: FaultyNodes) -> tuple[History, list[str]]:
    """Returns what the clients saw, and what went wrong besides."""
    begin(nodes)
    plain = [PlainWriter(f"plain-{number}", topic, RATE) for number, topic in enumerate((PLAIN, PLAIN, SINGLE))]
    transactional = [TransactionalWriter(f"transactional-{number}", RATE) for number in range(3)]
    maker, watcher, last = TopicMaker("topics"), QuorumWatcher("quorum"), LastWriter("last writer")
    first_readers = [Reader("first reader", topic) for topic in TOPICS]
    last_readers = [Reader("last reader", topic) for topic in TOPICS]
    for client in (*plain, *transactional, maker, watcher, *first_readers):
        client.start()
    repairs = Repairs(nodes, intact_node(SEED), (PLAIN, TRANSACTIONAL, "__transaction_state"), HOME / "copies", say)
    problems = run_rounds(network, nodes, repairs)
    if not problems:
        time_failovers(nodes, plain)
        let_all_lead(nodes, watcher.led)
    say("the clients come to an end")
    finish([*plain, *transactional, maker, watcher])
    finish([last])
    say("everything is read once more")
    finish([*first_readers, *last_readers])
    explain([*first_readers, *last_readers], nodes)
    if not problems:
        wait_for(lambda: is_whole(nodes), SETTLE_S)
        problems += repairs.compare_all()
    history = History(
        writes=[write for writer in (*plain, *transactional, last) for write in writer.writes],
        transactions={name: outcome for writer in transactional for name, outcome in writer.transactions.items()},
        reads=[read for reader in (*first_readers, *last_readers) for read in reader.reads],
        topics={**dict.fromkeys(TOPICS, Outcome.DONE), **maker.topics},
        told={node: told(node) for node in NODES},
        led=watcher.led,
    )
    nodes.interrupt(NODES, signal.SIGTERM)
    clients: list[Client] = [*plain, *transactional, maker, watcher, last, *first_readers, *last_readers]
    return history, [*problems, *nodes.problems, *(problem for client in clients for problem in client.problems)]


def report(history: History, problems: list[str]) -> bool:
    """Prints the result. Returns true if nothing was wrong."""
    outcomes = list(history.transactions.values())
    committed, aborted = outcomes.count(Outcome.DONE), outcomes.count(Outcome.NOT_DONE)
    acknowledged = sum(write.outcome is Outcome.DONE for write in history.writes)
    say(f"{acknowledged} records acknowledged; {committed} transactions committed, {aborted} aborted, "
        f"{len(outcomes) - committed - aborted} with an unknown end; {len(history.topics)} topics")
    wrong = [*problems, *map(str, check(history))]
    if not wrong:
        say("ok: nothing is lost, doubled, torn or out of order")
        return True
    (HOME / "violations").write_text("\n".join(wrong) + "\n")
    (HOME / "history.json").write_text(json.dumps(asdict(history), default=str))
    for line in wrong[:PRINTED_MAX]:
        say(line)
    say(f"FAILED: {len(wrong)} violations, all of them in {HOME}/violations. What the clients saw is in history.json there, "
        "the log of each node in nodeN.log, and its file system in diskN.image")
    return False


def main() -> int:
    """Returns the exit code."""
    again = f"SEED={SEED} FAULT_SECONDS={SECONDS} scripts/test --long {'netem' if NETEM else 'only-cuts'}"
    say(f"{SECONDS} s of faults; the same ones again: {again}")
    network = Network(HOME / "network")
    with FaultyNodes(HOME, os.environ["SHARDS"], network, SECONDS) as nodes:
        return 0 if report(*run(network, nodes)) else 1


if __name__ == "__main__":
    faulthandler.dump_traceback_later(STEP_S, exit=True)
    run_and_exit(main, say, f"{HOME}/node*.log")
