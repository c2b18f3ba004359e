#!/usr/bin/env python3
"""Leaves a share group in the middle of its work on Kafka, and checks that it continues there after an import.

import_share.py fill|go-on HOST:PORT JARS
"""

import sys

from system.conformance import share_probe as probe
from system.conformance.kafka_messages import Protocol

NAME = "sp-imported"


def fill() -> None:
    group = probe.Group("imported")
    group.topic.fill(6)
    member = probe.Member(group)
    member.take(6)
    for acknowledgement in [(0, 1, probe.ACCEPT), (2, 2, probe.RELEASE), (3, 3, probe.ACCEPT), (4, 4, probe.RELEASE), (5, 5, probe.REJECT)]:
        assert member.ack(acknowledgement) == (0, 0)
    member.leave()
    group.topic.fill(2)
    group.reaches(2, 4)


def go_on() -> None:
    # The constructors would create the topic.
    group, topic = probe.Group.__new__(probe.Group), probe.Topic.__new__(probe.Topic)
    found = probe.once(probe.ADDRESS, "Metadata", 12, Topics=[{"Name": NAME}])["Topics"][0]
    topic.name, topic.id, topic.leader = NAME, found["TopicId"], probe.ADDRESS
    group.name, group.topic, group.coordinator = NAME, topic, probe.coordinator(NAME)
    group.reaches(2, 4)
    taken = probe.Member(group).take(4)
    assert taken == "2#2 4#2 6 7", taken


if __name__ == "__main__":
    probe.ADDRESS, probe.PROTOCOL, probe.IS_CORELINE = sys.argv[2], Protocol(sys.argv[3]), sys.argv[1] == "go-on"
    {"fill": fill, "go-on": go_on}[sys.argv[1]]()
