#!/usr/bin/env python3
"""Acts as members of Streams groups and share groups, also as faulty ones. Prints one line for each observation.

    membership_probe.py HOST:PORT JARS      JARS: the directory with the jars of Kafka's clients, which have the schemas of all APIs

The lines must be the same on every broker. Brokers may compute assignments and apply metadata in the background, so epochs and
assignments are printed only when they no longer change.
"""

import re
import sys
import time
from collections.abc import Callable
from typing import Any

from system.conformance.kafka_messages import Protocol
from system.conformance.raw_probe import Connection

Message = dict[str, Any]

PATIENCE_S = 60
# The errors of a coordinator that is not ready.
RETRIABLE = {14, 15, 16}
GROUP = 32
MISSING_SOURCES, MISPARTITIONED, MISSING_INTERNAL, SHUTDOWN, DELAYED, MISSING_TAGS = range(1, 7)
NO_TASKS: Message = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}


def send(address: str, api: str, version: int, **values: Any) -> Message:
    with Connection(address) as connection:
        return PROTOCOL.response(api, version, connection.ask(PROTOCOL.request(api, version, values)))


def eventually(ask: Callable[[], Any], is_done: Callable[[Any], Any] = bool) -> Any:
    deadline = time.monotonic() + PATIENCE_S
    while not is_done(found := ask()):
        assert time.monotonic() < deadline, found
        time.sleep(0.05)
    return found


def codes(found: Any) -> list[int]:
    """Returns all error codes in a response."""
    if isinstance(found, dict):
        return [code for key, each in found.items() for code in ([each] if key == "ErrorCode" else codes(each))]
    return [code for each in found for code in codes(each)] if isinstance(found, list) else []


def ask(group: str, api: str, version: int, **values: Any) -> Message:
    """Sends a request to the coordinator of a group."""

    def once() -> Message:
        found = send(FIRST, "FindCoordinator", 3, Key=group, KeyType=0)
        return found if found["ErrorCode"] else send(f"{found['Host']}:{found['Port']}", api, version, **values)

    return eventually(once, lambda response: not RETRIABLE & set(codes(response)))


def error(response: Message) -> str:
    return f"error {response['ErrorCode']} {response['ErrorMessage']}"


def create(**partitions: int) -> None:
    topics = [{"Name": name.replace("_", "-"), "NumPartitions": count, "ReplicationFactor": 1} for name, count in partitions.items()]
    assert set(codes(send(FIRST, "CreateTopics", 7, Topics=topics, timeoutMs=30000))) == {0}


def configure(group: str, **settings: Any) -> list[int]:
    configs = [{"Name": key.replace("_", "."), "ConfigOperation": 0, "Value": str(value)} for key, value in settings.items()]
    return codes(send(FIRST, "IncrementalAlterConfigs", 1, Resources=[{"ResourceType": GROUP, "ResourceName": group, "Configs": configs}]))


def commit(group: str, member: str, epoch: int, partition: int, version: int = 9) -> list[int]:
    topics = [{"Name": "mp-in", "Partitions": [{"PartitionIndex": partition, "CommittedOffset": 7}]}]
    request = {"GroupId": group, "MemberId": member, "GenerationIdOrMemberEpoch": epoch, "Topics": topics}
    return eventually(lambda: codes(ask(group, "OffsetCommit", version, **request)), lambda found: found != [3])


def listed(group: str) -> list[list[str]]:
    groups = ask(group, "ListGroups", 5)["Groups"]
    return [[each["ProtocolType"], each["GroupType"], each["GroupState"]] for each in groups if each["GroupId"] == group]


def delete(group: str) -> list[int]:
    return codes(ask(group, "DeleteGroups", 2, GroupsNames=[group]))


def as_other_types(group: str) -> None:
    """Uses a group with the APIs of the other types."""
    join = {"GroupId": group, "SessionTimeoutMs": 30000, "ProtocolType": "consumer", "Protocols": [{"Name": "range"}]}
    consumer = {"GroupId": group, "MemberId": "c", "RebalanceTimeoutMs": 1000, "SubscribedTopicNames": ["mp-in"], "TopicPartitions": []}
    print(group, "JoinGroup:", codes(ask(group, "JoinGroup", 9, **join)))
    print(group, "Heartbeat:", codes(ask(group, "Heartbeat", 4, GroupId=group, MemberId="a", GenerationId=1)))
    print(group, "ConsumerGroupHeartbeat:", error(ask(group, "ConsumerGroupHeartbeat", 1, **consumer)))
    print(group, "ConsumerGroupDescribe:", error(ask(group, "ConsumerGroupDescribe", 1, GroupIds=[group])["Groups"][0]))
    print(group, "DescribeGroups:", error(ask(group, "DescribeGroups", 6, Groups=[group])["Groups"][0]))
    print(group, "DeleteGroups:", delete(group), "ListGroups:", listed(group))


# ---- Streams groups ----


def topology(name: str, sources: tuple[str, ...] = ("mp-in",), epoch: int = 1, **second: Any) -> Message:
    """Returns two subtopologies: the first is stateless and writes to a repartition topic, which the second reads."""
    repartition = {"Name": f"{name}-repartition", "TopicConfigs": [{"Key": "retention.ms", "Value": "-1"}]}
    changelog = {"Name": f"{name}-changelog", "TopicConfigs": [{"Key": "cleanup.policy", "Value": "compact"}]}
    together = [{"SourceTopics": list(range(len(sources)))}]
    first = {"SubtopologyId": "0", "SourceTopics": list(sources), "RepartitionSinkTopics": [repartition["Name"]], "CopartitionGroups": together}
    second = {"SubtopologyId": "1", "RepartitionSourceTopics": [repartition], "StateChangelogTopics": [changelog], **second}
    return {"Epoch": epoch, "Subtopologies": [first, second]}


def tasks(ids: list[Message]) -> list[str]:
    return sorted(f"{each['SubtopologyId']}_{partition}" for each in ids for partition in each["Partitions"])


def describe(group: str, version: int = 1, **values: Any) -> Message:
    return ask(group, "StreamsGroupDescribe", version, GroupIds=[group], **values)["Groups"][0]


class Thread:
    """A member of a Streams group. It revokes tasks at once."""

    def __init__(self, group: str, name: str, **always: Any) -> None:
        self.group, self.name, self.always = group, name, always
        self.epoch, self.owned, self.endpoints = 0, dict(NO_TASKS), []

    def beat(self, version: int = 1, **values: Any) -> Message:
        request = {"GroupId": self.group, "MemberId": self.name, "MemberEpoch": self.epoch, **self.owned, **self.always, **values}
        response = ask(self.group, "StreamsGroupHeartbeat", version, **request)
        if response["ErrorCode"] == 0:
            self.epoch = response["MemberEpoch"]
            self.owned = self.owned if response["ActiveTasks"] is None else {role: response[role] for role in NO_TASKS}
            self.endpoints = response["PartitionsByUserEndpoint"] or self.endpoints
        return response

    def join(self, **values: Any) -> Message:
        self.epoch, self.owned = 0, dict(NO_TASKS)
        return self.beat(**{"RebalanceTimeoutMs": 60000, "ProcessId": self.name, "Topology": topology(self.group), **values})

    def status(self, code: int, containing: str = "") -> str:
        """Waits for a status, and returns its detail."""
        details = lambda: [each["StatusDetail"] for each in self.beat()["Status"] if each["StatusCode"] == code]
        return eventually(details, lambda found: found and containing in found[0])[0]

    def has(self, role: str = "ActiveTasks") -> list[str]:
        return tasks(self.owned[role])


def settle(*threads: Thread, standbys: int = 0) -> None:
    def is_stable() -> bool:
        assert not any(thread.beat()["ErrorCode"] for thread in threads)
        active = [task for thread in threads for task in thread.has()]
        assert len(active) == len(set(active)), active
        is_complete = active and sum(len(thread.has("StandbyTasks")) for thread in threads) == standbys
        return is_complete and describe(threads[0].group)["GroupState"] == "Stable"

    eventually(is_stable)


def invalid_heartbeats() -> None:
    group, one = "mp-invalid", [{"SubtopologyId": "0", "Partitions": [0]}]
    cases: dict[str, Message] = {
        "no member id": {"MemberId": ""},
        "an empty instance id": {"InstanceId": ""},
        "an empty rack": {"RackId": ""},
        "no timeout": {"RebalanceTimeoutMs": -1},
        "active tasks": {"ActiveTasks": one},
        "null for standby tasks": {"StandbyTasks": None},
        "warm-up tasks": {"WarmupTasks": one},
        "no topology": {"Topology": None},
        "epoch -3": {"MemberEpoch": -3},
        "epoch -2": {"MemberEpoch": -2},
        "a late topology": {"MemberEpoch": 3},
        "only active tasks": {"MemberEpoch": 3, "StandbyTasks": None},
        "an unknown group": {"MemberEpoch": 3, "Topology": None},
        "a regular expression": {"Topology": topology(group, SourceTopicRegex=["a.*"])},
        "a sized changelog": {"Topology": topology(group, StateChangelogTopics=[{"Name": "c", "Partitions": 2}])},
        "an internal topic": {"Topology": topology(group, ("__consumer_offsets",))},
        "an invalid name": {"Topology": topology(group, ("a b",))},
        "a topic that nobody writes": {"Topology": {"Subtopologies": [{"SubtopologyId": "0", "RepartitionSourceTopics": [{"Name": "r"}]}]}},
    }
    for title, values in cases.items():
        print(f"StreamsGroupHeartbeat with {title}:", error(Thread(group, "a").join(**values)))
    print("StreamsGroupDescribe of an unknown group:", error(describe("mp-none")))


def obstacles() -> None:
    thread = Thread("mp-waits", "a")
    first = thread.join(Topology=topology("mp-waits", ("mp-in", "mp-late")))
    print("first response:", {key: value for key, value in first.items() if key not in ("Status", "EndpointInformationEpoch", "PartitionsByUserEndpoint")})
    print("first statuses:", sorted(each["StatusCode"] for each in first["Status"]), [each for each in first["Status"] if each["StatusCode"] == DELAYED])
    print("missing:", thread.status(MISSING_SOURCES, "topics mp-late "), listed("mp-waits"), describe("mp-waits")["Topology"])
    create(mp_late=3)
    print("not co-partitioned:", thread.status(MISPARTITIONED))
    cases: dict[str, tuple[int, str, Message]] = {
        "fixed": (MISPARTITIONED, "", {"SourceTopics": ["mp-in"], "RepartitionSourceTopics": [{"Name": "mp-fixed-repartition", "Partitions": 5}]}),
        "existing": (MISPARTITIONED, "", {"StateChangelogTopics": [{"Name": "mp-late"}]}),
        "refused": (MISSING_INTERNAL, "missing: mp-refused-log; Creation", {"StateChangelogTopics": [{"Name": "mp-refused-log", "ReplicationFactor": 9}]}),
    }
    cases["fixed"][2]["CopartitionGroups"] = [{"SourceTopics": [0], "RepartitionSourceTopics": [0]}]
    for name, (code, containing, second) in cases.items():
        thread = Thread(f"mp-{name}", "a")
        thread.join(Topology=topology(thread.group, **second))
        print(f"{name}:", re.sub(r" \(.*\)", " (why)", thread.status(code, containing)))


def two_processes() -> None:
    group = "mp-app"
    print("settings:", configure(group, streams_num_standby_replicas=3), configure(group, streams_assignor_name="other"))
    configure(group, streams_num_standby_replicas=1, streams_initial_rebalance_delay_ms=0, streams_assignment_interval_ms=0)
    print("offsets of a classic group:", commit(group, "", -1, 0), listed(group))
    a, b = Thread(group, "a"), Thread(group, "b")
    a.join(UserEndpoint={"Host": "a", "Port": 40000}, RackId="r", ClientTags=[{"Key": "zone", "Value": "1"}])
    settle(a)
    early = a.epoch
    print("alone:", a.has(), a.has("StandbyTasks"), listed(group))
    [fetched] = ask(group, "OffsetFetch", 9, Groups=[{"GroupId": group, "MemberId": "a", "MemberEpoch": a.epoch, "Topics": None}])["Groups"]
    print("offsets after the migration:", [(topic["Name"], [each["CommittedOffset"] for each in topic["Partitions"]]) for topic in fetched["Topics"]])
    for version in (0, 1):
        found = describe(group, version, IncludeTopologyDescription=True)
        for member in found["Members"]:
            member.update(MemberEpoch="any", Assignment=tasks(member["Assignment"]["ActiveTasks"]), TargetAssignment="any")
        print(f"StreamsGroupDescribe {version}:", {**found, "GroupEpoch": "any", "AssignmentEpoch": "any"})
        response = a.beat(version)
        print(f"StreamsGroupHeartbeat {version}:", {key: value for key, value in response.items() if "Lag" in key or "Interval" in key or key == "Status"})
    resource = {"ResourceType": 2, "ResourceName": "mp-app-changelog", "ConfigurationKeys": ["cleanup.policy"]}
    [result] = eventually(lambda: send(FIRST, "DescribeConfigs", 4, Resources=[resource])["Results"], lambda found: codes(found) == [0])
    print("the changelog:", [each["Value"] for each in result["Configs"]])

    print("another topology:", error(b.join(Topology=topology(group, ("mp-late",)))), error(b.join(Topology=topology(group, epoch=2))))
    print("an older topology:", [each for each in b.join(Topology=topology(group, epoch=0))["Status"] if each["StatusCode"] != DELAYED])
    b.join(UserEndpoint={"Host": "b", "Port": 2})
    settle(a, b, standbys=4)
    stateful = [sorted(task for task in each.has() + each.has("StandbyTasks") if task[0] == "1") for each in (a, b)]
    print("together:", [len(each.has()) for each in (a, b)], stateful)
    a.beat(EndpointInformationEpoch=-5)
    for each, thread in zip(sorted(a.endpoints, key=lambda each: each["UserEndpoint"]["Host"]), (a, b), strict=True):
        named = lambda topics: sorted(f"{int(topic['Topic'] != 'mp-in')}_{partition}" for topic in topics for partition in topic["Partitions"])
        print(
            "endpoint:", each["UserEndpoint"], named(each["ActivePartitions"]) == thread.has(), named(each["StandbyPartitions"]) == thread.has("StandbyTasks")
        )

    kept = [[0] if f"0_{partition}" in a.has() else [113] for partition in range(4)]
    print("commits with an earlier epoch are accepted for kept tasks:", [commit(group, "a", early, partition) for partition in range(4)] == kept)
    print("commits:", commit(group, "a", a.epoch, 0), commit(group, "a", a.epoch + 1, 0), commit(group, "x", 1, 0), commit(group, "", -1, 0))
    print("a commit of version 8:", commit(group, "a", a.epoch, 0, 8))
    topics = [{"Name": "mp-in", "Partitions": [{"PartitionIndex": 0}]}]
    print("OffsetDelete:", codes(ask(group, "OffsetDelete", 0, GroupId=group, Topics=topics)))
    print("a later epoch:", re.sub(r"\(\d+\)", "(N)", error(a.beat(MemberEpoch=99))))
    print("an unknown member:", error(a.beat(MemberId="x")))
    print("an unknown subtopology:", error(a.beat(ActiveTasks=[{"SubtopologyId": "7", "Partitions": [0]}])))
    print("an unknown task:", error(a.beat(ActiveTasks=[{"SubtopologyId": "0", "Partitions": [4]}])))
    as_other_types(group)
    print("as a share group:", error(share(group, "a", 0, ["mp-in"])))

    configure(group, streams_rack_aware_assignment_tags="zone")
    print("without a tag:", b.status(MISSING_TAGS), [each for each in b.beat(0)["Status"] if each["StatusCode"] != DELAYED])
    left = b.beat(MemberEpoch=-1, ShutdownApplication=True)
    print("leaving:", left["ErrorCode"], left["MemberEpoch"], left["Status"], a.status(SHUTDOWN))
    a.beat(MemberEpoch=-1)
    print("empty:", listed(group), commit(group, "", -1, 0), [each for each in a.join()["Status"] if each["StatusCode"] == SHUTDOWN])
    a.beat(MemberEpoch=-1)
    print("deleted:", delete(group), listed(group))


def static_member() -> None:
    group = "mp-static"
    configure(group, streams_initial_rebalance_delay_ms=0, streams_assignment_interval_ms=0)
    old, new = Thread(group, "old", InstanceId="i"), Thread(group, "new", InstanceId="i")
    old.join(ProcessId="p")
    settle(old)
    print("an instance id in use:", error(new.join(ProcessId="p")))
    print("leaving for a while:", old.beat(MemberEpoch=-2)["MemberEpoch"], listed(group))
    print("back:", error(new.join(ProcessId="p")), new.has())
    print("the old member:", error(old.beat(MemberEpoch=2)), error(old.beat(MemberEpoch=2, InstanceId="other")))
    new.beat(MemberEpoch=-1)
    join = {"GroupId": group, "SessionTimeoutMs": 30000, "ProtocolType": "consumer", "Protocols": [{"Name": "range"}]}
    print("back to a classic group:", codes(ask(group, "JoinGroup", 9, **join)))


# ---- share groups ----


def share(group: str, member: str, epoch: int, topics: list[str] | None = None, **values: Any) -> Message:
    return ask(group, "ShareGroupHeartbeat", 1, GroupId=group, MemberId=member, MemberEpoch=epoch, SubscribedTopicNames=topics, **values)


def share_group() -> None:
    group = "mp-share"
    for title, values in {"no topics": ("a", 0, []), "epoch -2": ("a", -2), "an unknown group": ("a", 3)}.items():
        print(f"ShareGroupHeartbeat with {title}:", error(share(group, *values)))
    print("ShareGroupHeartbeat with no member id:", share(group, "", 0, ["t"])["ErrorCode"])
    epochs = {member: share(group, member, 0, ["mp-in"], RackId="r")["MemberEpoch"] for member in "abcdef"}

    def described() -> Message:
        responses = {member: share(group, member, epoch) for member, epoch in epochs.items()}
        epochs.update({member: response["MemberEpoch"] for member, response in responses.items()})
        return ask(group, "ShareGroupDescribe", 1, GroupIds=[group])["Groups"][0]

    def partitions(member: Message) -> list[int]:
        return [partition for topic in member["Assignment"]["TopicPartitions"] for partition in topic["Partitions"]]

    found = eventually(described, lambda found: all(each["MemberEpoch"] == found["GroupEpoch"] and partitions(each) for each in found["Members"]))
    members = sorted(found["Members"], key=lambda member: member["MemberId"])
    print("share group:", found["GroupState"], found["AssignorName"], {**members[0], "MemberEpoch": "any", "Assignment": "any"})
    print("its partitions:", sorted({partition for member in members for partition in partitions(member)}))
    print("its heartbeat interval:", share(group, "a", epochs["a"])["HeartbeatIntervalMs"])
    print("a later epoch:", re.sub(r"\(\d+\)", "(N)", error(share(group, "a", 99))), error(share(group, "x", 1)))
    as_other_types(group)
    print("as a Streams group:", error(Thread(group, "a").join()), error(describe(group)))
    print("OffsetCommit:", commit(group, "", -1, 0), "OffsetDelete:", codes(ask(group, "OffsetDelete", 0, GroupId=group)))
    print("leaving:", [share(group, member, -1)["MemberEpoch"] for member in epochs], listed(group))
    print("deleted:", delete(group), listed(group), error(ask(group, "ShareGroupDescribe", 1, GroupIds=[group])["Groups"][0]))


if __name__ == "__main__":
    FIRST, PROTOCOL = sys.argv[1], Protocol(sys.argv[2])
    create(mp_in=4)
    # This waits until the coordinator knows the topic.
    commit("mp-invalid-other", "", -1, 0)
    for part in (invalid_heartbeats, obstacles, two_processes, static_member, share_group):
        part()
