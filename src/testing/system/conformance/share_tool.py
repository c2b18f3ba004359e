#!/usr/bin/env python3
"""Runs `kafka-share-groups` and `kafka-console-share-consumer`. Prints the output of Kafka's tools, and fails if Coreline's links print
something else.

    share_tool.py HOST:PORT JARS LINKS      JARS: the directory with the jars of Kafka's clients; LINKS: that of scripts/install-links

The lines must be the same on every broker. KAFKA is the path of scripts/kafka.
"""

import difflib
import os
import re
import subprocess
import sys
from collections.abc import Callable

from system.conformance import share_probe as probe
from system.conformance.kafka_messages import Protocol


def observe(name: str, command: Callable[[str], list[str]]) -> list[str]:
    """Returns what the tools print about a new group, with XX for its name."""
    group, out = probe.Group(name), list[str]()
    topic = f"--topic {group.name}"

    def run(tool: str, *lines: str) -> None:
        for line in lines:
            arguments = [*line.split(), *([] if "--list" in line else ["--group", group.name])]
            done = subprocess.run([*command(tool), "--bootstrap-server", probe.ADDRESS, *arguments], capture_output=True, text=True, check=False)
            notes = [each for each in done.stderr.splitlines() if each.startswith(("Share group", "Processed"))]
            found = [
                each.rstrip() for each in done.stdout.splitlines() + notes if each.strip() and not re.match(r"\s+at |\s+\.\.\. |\S+Exception|Caused by", each)
            ]
            if "--list" in line:
                found = [" ".join(each.split()) for each in found if each.startswith((group.name, "GROUP"))]
            if "--verbose" in line:
                found = [re.sub(r"(?<= )\d+ +(?=\S)", lambda number: "N".ljust(len(number[0])), each) for each in found]
            found = [re.sub(r"127\.0\.0\.1:\d+  \(\d+\) *", "COORDINATOR ", each) for each in found]
            out.extend([f"$ {line}", *(re.sub(r"(due to:?| Error:) .*", r"\1 WHY", each) for each in found)])

    def consume(count: int, flags: str = "") -> None:
        shown = "--formatter-property print.offset=true --formatter-property print.delivery=true"
        run("console-share-consumer", f"{topic} --max-messages {count} --timeout-ms 90000 {shown} {flags}".strip())

    group.topic.fill(4)
    member = probe.Member(group)
    member.take(4)
    member.ack((0, 1, probe.ACCEPT))
    group.reaches(2, 2)
    run("share-groups", "--list", "--list --state", "--list --state empty", "--describe --state", "--describe --state --verbose")
    member.heartbeat()
    run("share-groups", "--describe --members", "--describe --members --verbose", "--delete")
    member.leave()
    consume(2, "--release")
    consume(2)
    group.reaches(4, 0)
    run(
        "share-groups",
        "--describe --members",
        "--describe --state",
        f"--reset-offsets {topic} --to-latest --dry-run",
        f"--reset-offsets {topic}:0 --to-offset 1 --execute",
        "--reset-offsets --all-topics --to-current --dry-run --export",
        "--describe",
        "--describe --offsets --verbose",
    )
    consume(3, "--reject")
    group.reaches(4, 0)
    group.topic.fill(1)
    # The value has one byte, so it is no integer.
    as_integer = "--value-deserializer org.apache.kafka.common.serialization.IntegerDeserializer"
    run("console-share-consumer", f"{topic} --max-messages 1 --timeout-ms 90000 --reject-message-on-error {as_integer}")
    group.reaches(5, 0)
    run("share-groups", f"--delete-offsets {topic}", "--describe", "--delete", "--describe")
    return [line.replace(group.name, "XX").replace(member.id, "MEMBER") for line in out]


if __name__ == "__main__":
    probe.ADDRESS, probe.PROTOCOL, probe.IS_CORELINE = sys.argv[1], Protocol(sys.argv[2]), False
    theirs = observe("tool", lambda tool: [os.environ["KAFKA"], "tool", tool])
    print("\n".join(theirs))
    if differences := list(difflib.unified_diff(theirs, observe("link", lambda tool: [f"{sys.argv[3]}/kafka-{tool}"]), "Kafka's tools", "ours", lineterm="")):
        print("\n".join(differences))
        sys.exit("The tools differ.")
