#!/usr/bin/env python3
"""Measures for how long a Streams group with 10,000 tasks holds the core of its coordinator. See scripts/bench/streams.

    streams_speed.py HOST:PORT JARS ROUNDS SUBTOPOLOGIESxMEMBERS…      for a broker with one core

While a request of the group is being served, a second connection sends ApiVersions requests back to back. The longest round
trip is an upper limit of the time for which the core served nobody else. Each figure is the longest round trip of a phase, in
the best of the rounds: the group's work is the same in each round, but interruptions of the machine are not.
"""

import gc
import select
import socket
import struct
import sys
import time
from collections import defaultdict
from typing import Any

from system.conformance import membership_probe as probe
from system.conformance.kafka_messages import Protocol
from system.conformance.raw_probe import Reader

TASKS = 10_000
THREADS_PER_PROCESS = 4
API_VERSIONS = struct.pack(">hhih", 18, 0, 1, -1)


def connect() -> socket.socket:
    host, port = probe.FIRST.rsplit(":", 1)
    connection = socket.create_connection((host, int(port)))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def send(connection: socket.socket, request: bytes) -> None:
    connection.sendall(struct.pack(">i", len(request)) + request)


def receive(connection: socket.socket) -> bytes:
    return connection.recv(struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))[0], socket.MSG_WAITALL)


class Round:
    """The life of one group: its members join, get their tasks, and share those of a member that leaves."""

    def __init__(self, group: str) -> None:
        self.group, self.members, self.bystander = group, connect(), connect()
        self.longest: dict[str, float] = defaultdict(float)
        self.states: dict[int, probe.Message] = {}

    def ping(self, phase: str) -> None:
        begun = time.perf_counter()
        send(self.bystander, API_VERSIONS)
        receive(self.bystander)
        self.longest[phase] = max(self.longest[phase], time.perf_counter() - begun)

    def watch(self, phase: str, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.ping(phase)

    def ask(self, phase: str, api: str, **values: Any) -> probe.Message:
        send(self.members, probe.PROTOCOL.request(api, 1, values))
        self.ping(phase)
        while not select.select([self.members], [], [], 0)[0]:
            self.ping(phase)
        return probe.PROTOCOL.response(api, 1, Reader(receive(self.members)[4:]))  # after the correlation id

    def beat(self, phase: str, member: int, **values: Any) -> None:
        state = self.states.setdefault(member, {"MemberEpoch": 0, **probe.NO_TASKS})
        response = self.ask(phase, "StreamsGroupHeartbeat", GroupId=self.group, MemberId=f"member-{member}", **{**state, **values})
        assert response["ErrorCode"] == 0, probe.error(response)
        state.update({key: response[key] for key in ("MemberEpoch", "EndpointInformationEpoch", *probe.NO_TASKS) if response[key] is not None})

    def describe(self) -> probe.Message:
        return self.ask("describe", "StreamsGroupDescribe", GroupIds=[self.group])["Groups"][0]

    def settle(self) -> None:
        self.watch("assign", 0.5)
        for _ in range(10):
            for member in self.states:
                self.beat("heartbeat", member)
            if self.describe()["GroupState"] == "Stable":
                assert sum(len(probe.tasks(state["ActiveTasks"])) for state in self.states.values()) == TASKS
                return
        raise AssertionError("the group does not become stable")

    def run(self, topology: probe.Message, members: int) -> dict[str, float]:
        # The delay keeps the first members from getting all tasks. Lifting it would not end a delay that has begun.
        delay_ms = 500 + members * (2 + len(topology["Subtopologies"]) // 10)
        probe.configure(self.group, streams_num_standby_replicas=1, streams_initial_rebalance_delay_ms=delay_ms, streams_assignment_interval_ms=0)
        self.watch("idle", 0.3)
        begun = time.monotonic()
        for member in range(members):
            process = f"process-{member // THREADS_PER_PROCESS}"
            self.beat("join", member, RebalanceTimeoutMs=60000, ProcessId=process, UserEndpoint={"Host": process, "Port": 80}, Topology=topology)
        self.watch("assign", begun + delay_ms / 1000 - time.monotonic())
        self.settle()
        for member in reversed(range(members)):
            self.beat("heartbeat", member, MemberEpoch=-1)
            del self.states[member]
            if 0 < member == members - 1:
                self.beat("heartbeat", 0)
                self.settle()
        return self.longest


def measure(subtopologies: int, members: int, rounds: int) -> str:
    names = [f"application-{subtopologies}x{members}-{number}" for number in range(subtopologies)]
    for name in names:
        probe.create(**{f"{name}-input": TASKS // subtopologies})
        probe.create(**{f"{name}-changelog": TASKS // subtopologies})
    parts = [
        {"SubtopologyId": str(at), "SourceTopics": [f"{name}-input"], "StateChangelogTopics": [{"Name": f"{name}-changelog"}]} for at, name in enumerate(names)
    ]
    results = []
    for number in range(rounds):
        group = f"{names[0]}-round-{number}"
        probe.describe(group)  # waits for the coordinator
        gc.collect()
        results.append(Round(group).run({"Epoch": 0, "Subtopologies": parts}, members))
    figures = (f"{phase}_ms={min(result[phase] for result in results) * 1000:.2f}" for phase in results[0])
    return f"tasks={TASKS} subtopologies={subtopologies} members={members} {' '.join(figures)}"


if __name__ == "__main__":
    probe.FIRST, probe.PROTOCOL = sys.argv[1], Protocol(sys.argv[2])
    gc.disable()  # a collection would count as a round trip
    for shape in sys.argv[4:]:
        subtopologies, members = map(int, shape.split("x"))
        print(measure(subtopologies, members, int(sys.argv[3])), flush=True)
