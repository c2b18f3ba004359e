"""Asks one certain node for metadata and changes of topics. Kafka's clients would choose the node themselves."""
import re
from collections.abc import Callable, Sequence

from system.conformance.admin_probe import NO_ID, create_topics, created, delete_topics, deleted, describe_quorum, new
from system.conformance.raw_probe import Connection, Reader, metadata12, metadata12_topics

from harness.checkers.checker import BEHIND, NO_LEADER
from harness.faults.faults import NODES
from harness.faults.network import address

EXISTS, UNKNOWN_TOPIC = 36, 3


def _ask[Answer](node: int, request: bytes, read: Callable[[Reader], Answer]) -> Answer | None:
    """Returns what `read` makes of the answer; None if the node cannot be reached, or does not answer within ten seconds."""
    try:
        with Connection(address(node)) as connection:
            answer = connection.ask(request)
    except OSError:
        return None
    return read(answer) if isinstance(answer, Reader) else None


def _error_code(descriptions: list[str]) -> int:
    """Returns the error code in the description of a single topic."""
    found = re.search(r"error (-?\d+)", descriptions[0])
    assert found is not None, descriptions
    return int(found[1])


def create_topic(node: int, name: str, leaders: Sequence[int] = (), replicas: int = 2) -> int | None:
    """Asks for a topic with a partition for each of these leaders; by default the cluster chooses three. Returns the error code.

    Where there are several replicas, two must be in sync to acknowledge records.
    """
    following = {leader: [*NODES[at:], *NODES[:at]][:replicas] for at, leader in enumerate(NODES)}
    assignments = [(partition, following[leader]) for partition, leader in enumerate(leaders)]
    configs = [("min.insync.replicas", str(min(replicas, 2)))]
    topic = new(name, -1, -1, assignments, configs) if assignments else new(name, 3, replicas, (), configs)
    return _ask(node, create_topics(7, [topic]), lambda answer: _error_code(created(7)(answer)))


def delete_topic(node: int, name: str) -> int | None:
    """Returns the error code."""
    return _ask(node, delete_topics(6, [(name, NO_ID)]), lambda answer: _error_code(deleted(6)(answer)))


def quorum_leader(nodes: Sequence[int]) -> int | None:
    """Returns who leads the metadata quorum, as the first of these nodes tells that knows it."""
    for node in nodes:
        leader = _ask(node, describe_quorum(0, "__cluster_metadata", 0), _read_leader)
        if leader is not None:
            return leader
    return None


def _read_leader(answer: Reader) -> int | None:
    answer.tags()
    answer.i16()
    # While nobody leads, there is an error instead of the topic.
    if answer.uvarint() != 2:
        return None
    answer.cstring(), answer.uvarint(), answer.i32(), answer.i16()
    return answer.i32()


def told(node: int) -> dict[str, str]:
    """Returns what a node tells of brokers, topics and partitions, by their names; nothing if it does not answer."""
    return _ask(node, metadata12(None), _read_metadata) or {}


def _read_metadata(answer: Reader) -> dict[str, str]:
    topics = metadata12_topics(Reader(answer.b))
    answer.tags(), answer.i32()
    brokers = answer.carray(lambda: (answer.i32(), answer.cstring(), answer.i32(), answer.cstring(), answer.tags()))
    found = {f"broker {id_}": f"{host}:{port}" for id_, host, port, *_ in brokers}
    found["cluster"] = answer.cstring()
    for error, name, id_, _, partitions, _ in topics:
        found[f"topic {name}"] = f"id {id_.hex()}, {len(partitions)} partitions, error {error}"
        for _, partition, leader, epoch, replicas, in_sync, _ in partitions:
            state = f"leader {leader} in epoch {epoch}, replicas {replicas}, in sync {in_sync}"
            if len(in_sync) < len(replicas):
                state = f"{BEHIND}, {state}"
            found[f"{name}-{partition}"] = NO_LEADER if leader < 0 else state
    return found
