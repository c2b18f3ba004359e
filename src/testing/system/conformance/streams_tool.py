#!/usr/bin/env python3
"""Runs `kafka-streams-groups` on a group with a member, and then on the empty group. Prints the output of Kafka's tool, and fails if
Coreline's link prints something else.

    streams_tool.py HOST:PORT JARS LINK      JARS: the directory with the jars of Kafka's clients

The lines must be the same on every broker. KAFKA is the path of scripts/kafka.
"""

import difflib
import os
import re
import subprocess
import sys
import time

from system.conformance import membership_probe as probe
from system.conformance.kafka_messages import Protocol
from system.conformance.raw_probe import batch


def tool(command: list[str], line: str, group: str) -> list[str]:
    """Returns the output of a tool, without the reasons of errors, epochs and the coordinator."""
    done = subprocess.run([*command, "--bootstrap-server", probe.FIRST, *line.split()], capture_output=True, text=True, check=False)
    lines = [each.rstrip() for each in done.stdout.splitlines() if each.strip() and not re.match(r"\s+at |WARN|\S+Exception|Caused by", each)]
    if "--list" in line:
        lines = [" ".join(each.split()) for each in lines if each.startswith((group, "GROUP"))]
    if "--verbose" in line and ("--members" in line or "--state" in line):
        lines = [re.sub(r"(?<= )\d+(?= )", "N", " ".join(each.split())) for each in lines]
    lines = [re.sub(r"127\.0\.0\.1:\d+ \(\d+\) *", "COORDINATOR ", each) for each in lines]
    return sorted(re.sub(r"(due to:?| Error:) .*", r"\1 WHY", each) for each in lines)


def topics(group: str) -> list[str]:
    return sorted(each["Name"] for each in probe.send(probe.FIRST, "Metadata", 12, Topics=None)["Topics"] if each["Name"].startswith(group))


def produce(name: str) -> list[int]:
    metadata = probe.send(probe.FIRST, "Metadata", 12, Topics=[{"Name": name}])
    leaders = [each["LeaderId"] for topic in metadata["Topics"] for each in topic["Partitions"] if each["PartitionIndex"] == 0]
    # With an old timestamp, retention would delete the records during the test.
    data = [{"Name": name, "PartitionData": [{"Index": 0, "Records": batch(time_ms=int(time.time() * 1000))}]}]
    brokers = [f"{each['Host']}:{each['Port']}" for each in metadata["Brokers"] if each["NodeId"] in leaders]
    return [code for broker in brokers for code in probe.codes(probe.send(broker, "Produce", 9, Acks=-1, TimeoutMs=30000, TopicData=data))]


def observe(name: str, command: list[str]) -> list[str]:
    """Returns what a tool prints about a new group, with XX for its name."""
    group, source, out = f"{name}-app", f"{name}-in", []
    # Kafka's tool deletes only internal topics with such names.
    changelog = f"{group}-counts-changelog"
    member = probe.Thread(group, "member")

    def run(*lines: str) -> None:
        for line in lines:
            if member.epoch > 0:
                member.beat()
            out.append(f"$ {line}")
            out.extend(tool(command, line if "--list" in line else f"{line} --group {group}", group))

    def join() -> None:
        member.join(Topology=probe.topology(group, (source,), StateChangelogTopics=[{"Name": changelog}]), ProcessId="process")
        # The coordinator may not know yet that the changelog was deleted.
        probe.eventually(lambda: member.beat() and changelog in topics(group))
        probe.settle(member)

    probe.create(**{source: 2})
    for _ in range(3):
        probe.eventually(lambda: produce(source), lambda codes: codes == [0])
    probe.configure(group, streams_initial_rebalance_delay_ms=0, streams_assignment_interval_ms=0)
    join()
    offsets = [{"Name": source, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}, {"PartitionIndex": 1}]}]
    probe.ask(group, "OffsetCommit", 9, GroupId=group, MemberId=member.name, GenerationIdOrMemberEpoch=member.epoch, Topics=offsets)
    run("--list", "--list --state", "--list --state empty")
    run(*(f"--describe {section} {verbose}" for section in ("", "--members", "--state") for verbose in ("", "--verbose")))
    run("--delete", "--reset-offsets --all-input-topics --to-earliest --execute", f"--delete-offsets --input-topic {source}")
    member.beat(MemberEpoch=-1)
    run(
        "--describe --state",
        f"--reset-offsets --input-topic {source} --to-latest --dry-run",
        f"--reset-offsets --input-topic {source}:0 --shift-by 1 --execute --delete-internal-topic {changelog}",
        "--reset-offsets --all-input-topics --to-current --dry-run --export",
        f"--delete-offsets --input-topic {source}:0",
        "--delete-offsets --all-input-topics",
    )
    out.append(f"internal topics: {probe.eventually(lambda: topics(group), lambda found: changelog not in found)}")
    join()
    member.beat(MemberEpoch=-1)
    run("--delete --delete-all-internal-topics")
    probe.eventually(lambda: topics(group), lambda found: not found)
    run("--describe", "--delete")
    return [line.replace(f"{name}-", "XX-") for line in out]


if __name__ == "__main__":
    probe.FIRST, probe.PROTOCOL = sys.argv[1], Protocol(sys.argv[2])
    theirs = observe("st", [os.environ["KAFKA"], "tool", "streams-groups"])
    print("\n".join(theirs))
    if differences := list(difflib.unified_diff(theirs, observe("sl", [sys.argv[3]]), "Kafka's tool", "our tool", lineterm="")):
        print("\n".join(differences))
        sys.exit("The tools differ.")
