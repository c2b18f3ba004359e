#!/usr/bin/env python3
"""Sends the requests of share groups one by one, and prints what must be the same on every broker.

    share_probe.py HOST:PORT JARS [coreline]      JARS: the directory with the jars of Kafka's clients

With `coreline`, it also checks what Coreline does better than Kafka. That prints nothing, and fails if it does not hold.
The broker needs group.share.min.record.lock.duration.ms=1000. Each scenario has a topic and a group of its own, and all run
at the same time.
"""

import base64
import gzip
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from system.conformance.kafka_messages import Protocol
from system.conformance.raw_probe import Connection, Reader, record, varint
from system.conformance.raw_probe import batch as any_batch

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
PATIENCE_S = 90


def eventually(what, ask, is_right=bool):
    end = time.monotonic() + PATIENCE_S
    while not is_right(got := ask()):
        assert time.monotonic() < end, f"waited {PATIENCE_S} s for {what}: {got}"
        time.sleep(0.05)
    return got


def batch(values, time_ms=None, **fields):
    """Returns a batch that is new by default: retention would delete an old one."""
    return any_batch(values, time_ms=time_ms or int(time.time() * 1000), **fields)


def call(connection, api, version, **values):
    got = connection.ask(PROTOCOL.request(api, version, values))
    assert isinstance(got, Reader), f"{api}: {got}"
    return PROTOCOL.response(api, version, got)


def once(address, api, version, **values):
    with Connection(address) as connection:
        return call(connection, api, version, **values)


def read_records(data):
    """Returns key, value and headers of each record in uncompressed batches."""
    found, at = [], 0

    def number():
        nonlocal at
        value = shift = 0
        while True:
            value, shift, at = value | (data[at] & 0x7F) << shift, shift + 7, at + 1
            if data[at - 1] < 0x80:
                return value >> 1 ^ -(value & 1)

    def field():
        nonlocal at
        size = number()
        at += max(size, 0)
        return None if size < 0 else data[at - size : at].decode()

    while at < len(data):
        count = int.from_bytes(data[at + 57 : at + 61], "big")
        at += 61
        for _ in range(count):
            number()
            at += 1
            number(), number()
            found.append((field(), field(), [(field(), field()) for _ in range(number())]))
    return found


class Topic:
    """A topic with one partition."""

    def __init__(self, name, settings=()):
        self.name = name
        configs = [{"Name": key, "Value": value} for key, value in dict(settings).items()]
        wanted = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1, "Configs": configs}
        create = lambda: once(ADDRESS, "CreateTopics", 7, Topics=[wanted], timeoutMs=30000)["Topics"][0]
        self.id = eventually("a new topic", create, lambda made: made["ErrorCode"] == 0)["TopicId"]
        describe = lambda: once(ADDRESS, "Metadata", 12, Topics=[{"Name": name}], AllowAutoTopicCreation=False)
        is_led = lambda got: got["Topics"][0]["TopicId"] == self.id and any(found["LeaderId"] >= 0 for found in got["Topics"][0]["Partitions"][:1])
        found = eventually("a leader", describe, is_led)
        leader = found["Topics"][0]["Partitions"][0]["LeaderId"]
        [self.leader] = [f"{each['Host']}:{each['Port']}" for each in found["Brokers"] if each["NodeId"] == leader]
        eventually("the partition", self.read, lambda got: got["ErrorCode"] == 0)

    def await_unknown(self, address):
        describe = lambda: once(address, "Metadata", 12, Topics=[{"Name": self.name}], AllowAutoTopicCreation=False)["Topics"][0]
        eventually("the deletion", describe, lambda got: got["ErrorCode"] == 3)

    def write(self, records, transaction=None):
        topics = [{"Name": self.name, "PartitionData": [{"Index": 0, "Records": records}]}]
        send = lambda: once(self.leader, "Produce", 12, TransactionalId=transaction, Acks=-1, TimeoutMs=30000, TopicData=topics)
        eventually("a write", send, lambda got: got["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0)

    def fill(self, count, time_ms=None):
        self.write(batch([b"v"] * count, time_ms))

    def read(self):
        topics = [{"Topic": self.name, "Partitions": [{"Partition": 0, "PartitionMaxBytes": 1 << 20}]}]
        return once(self.leader, "Fetch", 12, Topics=topics)["Responses"][0]["Partitions"][0]


def coordinator(key, kind=0):
    find = lambda: once(ADDRESS, "FindCoordinator", 4, KeyType=kind, CoordinatorKeys=[key])["Coordinators"][0]
    found = eventually("a coordinator", find, lambda got: got["ErrorCode"] == 0)
    return f"{found['Host']}:{found['Port']}"


class Group:
    """A share group and its topic. Brokers know the settings by the time that they know the topic."""

    def __init__(self, name, settings=(), topic=None):
        self.name = name = f"sp-{name}"
        self.configured = self.configure({"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "60000", **dict(settings)})
        assert self.configured == 0, self.configured
        self.topic = Topic(name)
        self.topic = topic or self.topic
        self.coordinator = coordinator(name)

    def configure(self, settings):
        configs = [{"Name": key, "ConfigOperation": 0, "Value": value} for key, value in settings.items()]
        resource = {"ResourceType": 32, "ResourceName": self.name, "Configs": configs}
        return once(ADDRESS, "IncrementalAlterConfigs", 1, Resources=[resource])["Responses"][0]["ErrorCode"]

    def ask(self, api, version, **values):
        return once(self.coordinator, api, version, **values)

    def offsets(self, topics=None):
        [group] = self.ask("DescribeShareGroupOffsets", 1, Groups=[{"GroupId": self.name, "Topics": topics}])["Groups"]
        return group["ErrorCode"], [(each["StartOffset"], each["Lag"], each["ErrorCode"]) for topic in group["Topics"] for each in topic["Partitions"]]

    def reaches(self, start, lag):
        """Waits for a lag. The start offset that Kafka stores may be one write behind, so only Coreline's is checked."""
        is_right = lambda got: [each[1] for each in got[1]] == [lag] and (not IS_CORELINE or got[1][0][0] == start)
        eventually(f"start offset {start} and lag {lag} in {self.name}", self.offsets, is_right)
        return f"lag {lag}"

    def alter(self, offset, topic=None, index=0):
        topics = [{"TopicName": topic or self.topic.name, "Partitions": [{"PartitionIndex": index, "StartOffset": offset}]}]
        got = self.ask("AlterShareGroupOffsets", 0, GroupId=self.name, Topics=topics)
        return got["ErrorCode"], [each["ErrorCode"] for topic in got["Responses"] for each in topic["Partitions"]]

    def delete_offsets(self, topic=None):
        got = self.ask("DeleteShareGroupOffsets", 0, GroupId=self.name, Topics=[{"TopicName": topic or self.topic.name}])
        return got["ErrorCode"], [topic["ErrorCode"] for topic in got["Responses"]]

    def delete(self):
        return self.ask("DeleteGroups", 2, GroupsNames=[self.name])["Results"][0]["ErrorCode"]


class Member:
    """A member that has its assignment, and a connection to the leader."""

    def __init__(self, group):
        self.group, self.id = group, base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        self.member_epoch = self.epoch = 0
        self.connection = Connection(group.topic.leader)
        is_assigned = lambda got: any(each["TopicId"] == group.topic.id for each in (got["Assignment"] or {}).get("TopicPartitions", []))
        eventually("an assignment", self.heartbeat, is_assigned)

    def heartbeat(self):
        got = self.group.ask(
            "ShareGroupHeartbeat", 1, GroupId=self.group.name, MemberId=self.id, MemberEpoch=self.member_epoch, SubscribedTopicNames=[self.group.topic.name]
        )
        self.member_epoch = got["MemberEpoch"] if got["ErrorCode"] == 0 else 0
        return got

    def send(self, api, acks=(), epoch=None, topic_id=None, index=0, **values):
        """Returns the error of the request, and the response for the partition."""
        batches = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types} for first, last, *types in acks]
        topics = [{"TopicId": topic_id or self.group.topic.id, "Partitions": [{"PartitionIndex": index, "AcknowledgementBatches": batches}]}]
        epoch = self.epoch if epoch is None else epoch
        got = call(self.connection, api, 2, **{"GroupId": self.group.name, "MemberId": self.id, "ShareSessionEpoch": epoch, "Topics": topics, **values})
        if got["ErrorCode"] == 0:
            self.epoch, self.lock_ms = epoch + 1, got["AcquisitionLockTimeoutMs"]
        partitions = [each for topic in got["Responses"] for each in topic["Partitions"] if each["PartitionIndex"] == index]
        return got["ErrorCode"], partitions[0] if partitions else {}

    def fetch(self, records=500, exact=True, **values):
        return self.send(
            "ShareFetch", **{"MaxWaitMs": 200, "MinBytes": 1, "MaxRecords": records, "BatchSize": records, "ShareAcquireMode": int(exact), **values}
        )

    def poll(self, records=500, exact=True):
        """Returns the offset and the delivery count of each record that one fetch acquires."""
        error, got = self.fetch(records, exact)
        assert error == 0, error
        return [(at, each["DeliveryCount"]) for each in got.get("AcquiredRecords", []) for at in range(each["FirstOffset"], each["LastOffset"] + 1)]

    def take(self, count, exact=True):
        taken = []
        eventually(f"{count} records in {self.group.name}", lambda: taken.extend(self.poll(count - len(taken), exact)) or taken, lambda got: len(got) >= count)
        return " ".join(f"{at}" + (f"#{deliveries}" if deliveries > 1 else "") for at, deliveries in sorted(taken))

    def ack(self, *acks, **values):
        error, got = self.send("ShareAcknowledge", acks, **values)
        return error, got.get("ErrorCode")

    def leave(self):
        if self.epoch > 0:
            self.ack(epoch=-1)
        self.member_epoch = -1
        assert self.heartbeat()["ErrorCode"] == 0


def acknowledgements(say):
    group = Group("acks")
    group.topic.fill(10)
    a, b = Member(group), Member(group)
    say("first", a.take(6), "second", b.take(4), "lock", a.lock_ms, "then", b.poll())
    say("foreign", b.ack((0, 0, ACCEPT)), "partly foreign", a.ack((4, 6, ACCEPT)), "never delivered", b.ack((20, 21, ACCEPT)) != (0, 0))
    say("mixed", a.ack((0, 3, ACCEPT, RELEASE, REJECT, ACCEPT)))
    say(group.reaches(1, 7))
    say("twice", a.ack((3, 3, ACCEPT)), "before the start", a.ack((0, 0, ACCEPT)))
    say("released", b.take(1))
    say("invalid", [a.ack(*acks) for acks in ([(5, 4, ACCEPT)], [(4, 5, 9)], [(4, 4)], [(4, 6, 1, 1)], [(5, 5, 1), (4, 4, 1)], [(4, 4, RENEW)])])
    say("renew", a.ack((4, 5, RENEW), IsRenewAck=True), "while fetching", a.fetch(acks=[(4, 5, RENEW)], IsRenewAck=True)[0])
    error, got = a.fetch(acks=[(4, 5, ACCEPT)])
    say("with a fetch", error, got["AcknowledgeErrorCode"], b.ack((1, 1, ACCEPT), (6, 9, ACCEPT)), group.reaches(10, 0))
    other = Group("acks-other", topic=group.topic)
    say("another group", Member(other).take(10))


def sessions(say):
    group = Group("sessions")
    group.topic.fill(4)
    a, b, c = Member(group), Member(group), Member(group)
    say("no session", a.fetch(epoch=3)[0], a.fetch(epoch=-1)[0], a.ack(epoch=1), a.ack(epoch=0))
    say("opened with acknowledgements", a.fetch(acks=[(0, 0, ACCEPT)])[0], "ids", a.fetch(MemberId="")[0], a.fetch(GroupId=None)[0])
    say("held", a.take(4), "wrong epoch", a.fetch(epoch=a.epoch + 1)[0], a.ack(epoch=a.epoch + 1))

    def released(member, deliveries):
        """Whether Kafka counts the delivery to a session that has ended depends on timing."""
        taken = member.take(3).split()
        assert not IS_CORELINE or all(each.endswith(f"#{deliveries}") for each in taken), taken
        return [each.partition("#")[0] for each in taken]

    say("closed", a.ack((0, 0, ACCEPT), epoch=-1), "released", released(b, 2), "then", a.fetch(epoch=1)[0])
    b.connection.socket.close()
    say("disconnected", released(c, 3))
    say("forgotten", c.fetch(Topics=[], ForgottenTopicsData=[{"TopicId": group.topic.id, "Partitions": [0]}]))
    group.topic.fill(1)
    say("not fetched", c.fetch(Topics=[]), "added again", c.take(1))
    say("no topic", a.fetch(topic_id=bytes(15) + b"\7")[1]["ErrorCode"], "no partition", a.fetch(index=7)[1]["ErrorCode"])


def expiry(say):
    group = Group("expiry", {"share.record.lock.duration.ms": "1000", "share.delivery.count.limit": "2"})
    group.topic.fill(1)
    a, b = Member(group), Member(group)
    say("first", a.take(1), "after expiry", b.take(1), "archived", group.reaches(1, 0), a.poll())


def delivery_limit(say):
    group = Group("limit", {"share.renew.acknowledge.enable": "false"})
    group.topic.fill(1)
    a = Member(group)
    say([(a.take(1), a.ack((0, 0, RENEW), IsRenewAck=True), a.ack((0, 0, RELEASE))) for _ in range(5)], group.reaches(1, 0), a.poll())
    for key, value in [
        ("share.delivery.count.limit", "11"),
        ("share.auto.offset.reset", "by_duration:1h"),
        ("share.isolation.level", "x"),
        ("share.partition.max.record.locks", "4001"),
        ("errors.deadletterqueue.topic.name", "__x"),
    ]:
        say(key, value, group.configure({key: value}))


def acquire_modes(say):
    group = Group("modes", {"share.partition.max.record.locks": "100"})
    compressed = gzip.compress(b"".join(record(number, b"v") for number in range(10)))
    group.topic.write(batch([b"v"] * 10, attributes=1, records=compressed))
    for _ in range(3):
        group.topic.fill(45)
    a = Member(group)
    say("record limit", a.take(3), "batch optimized", a.take(1, exact=False))
    say("up to the lock limit", len(a.take(90).split()), "then", a.poll())
    say("after an acknowledgement", a.ack((0, 9, ACCEPT)), a.take(1))


def resets(say):
    for name, reset in [("latest", "latest"), ("duration", "by_duration:PT1H")]:
        group = Group(name, {"share.auto.offset.reset": reset})
        group.topic.fill(3, time_ms=int(time.time() * 1000) - 7_200_000)
        group.topic.fill(2)
        a = Member(group)
        # A client cannot tell when the broker has chosen the start offset.
        first = eventually("a record", lambda: a.poll() or group.topic.fill(1))[0][0]
        say(reset, "begins at", "the end" if first >= 5 else first)


def deleted_records(say):
    group = Group("deleted")
    group.topic.fill(4)
    group.topic.fill(4)
    a = Member(group)
    say("held", a.take(2))
    topics = [{"Name": group.topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": 4}]}]
    say("deleted", once(group.topic.leader, "DeleteRecords", 2, Topics=topics, TimeoutMs=30000)["Topics"][0]["Partitions"][0]["LowWatermark"])
    say("rest", a.take(4), a.ack((0, 1, ACCEPT)), a.ack((4, 7, ACCEPT)))
    say(group.reaches(8, 0))
    once(ADDRESS, "DeleteTopics", 6, Topics=[{"Name": group.topic.name}], TimeoutMs=30000)
    if not IS_CORELINE:
        # Kafka's group coordinator retries for longer than we wait if it still knows the topic, and its share coordinator does not.
        group.topic.await_unknown(group.coordinator)
    say("topic deleted", eventually("no offsets", group.offsets, lambda got: got == (0, [])))
    group.topic = Topic(group.topic.name)
    group.topic.fill(2)
    say("created again", Member(group).take(2))


def transactions(say):
    group = Group("committed", {"share.isolation.level": "read_committed"})
    address = coordinator(group.name, kind=1)
    succeed = lambda api, version, **values: eventually(
        api, lambda: once(address, api, version, TransactionalId=group.name, **values), lambda got: got["ErrorCode"] == 0
    )
    producer = succeed("InitProducerId", 4, TransactionTimeoutMs=600000)

    def write():
        group.topic.write(batch([b"v"] * 2, attributes=0x10, producer=(producer["ProducerId"], producer["ProducerEpoch"], 0)), group.name)

    def end(commit):
        return succeed("EndTxn", 5, ProducerId=producer["ProducerId"], ProducerEpoch=producer["ProducerEpoch"], Committed=commit)

    for commit in (False, True):
        write()
        producer = end(commit)
    write()
    group.topic.fill(1)
    a = Member(group)

    def take(count):
        """Kafka's ranges may include markers, which clients acknowledge as gaps."""
        taken = []
        eventually("records", lambda: taken.extend(at for at, _ in a.poll() if at not in (2, 5, 9)) or len(taken) >= count)
        return taken

    say("committed", take(2), "while one is open", [at for at, _ in a.poll() if at != 5])
    end(True)
    say("after its commit", take(3))


def offsets(say):
    group = Group("offsets")
    group.topic.fill(6)
    say(
        "no group",
        eventually("a loaded coordinator", group.offsets, lambda got: got[0] not in (14, 15, 16)),
        group.offsets([{"TopicName": group.topic.name, "Partitions": [0]}]),
        group.delete_offsets(),
    )
    a = Member(group)
    say("read", a.take(6), a.ack((0, 5, ACCEPT)), "not empty", group.alter(2), group.delete_offsets(), group.delete())
    a.leave()
    say(
        "unknown",
        group.alter(2, topic="sp-none"),
        group.alter(2, index=5),
        group.delete_offsets("sp-none"),
        group.offsets([{"TopicName": "sp-none", "Partitions": [0]}]),
    )
    say("altered", group.alter(2), group.reaches(2, 4))
    # The expected results are Kafka's. It is not asked, because its leader sometimes keeps the old offsets and delivers nothing.
    for first, change, changed in (
        ((2, group.delete_offsets, ((0, [0]), [])), (0, group.delete, (0, [])), (0, lambda: None, (None, [5]))) if IS_CORELINE else ()
    ):
        a = Member(group)
        assert int(a.take(1).partition("#")[0]) == first and a.ack((first, first, ACCEPT)) == (0, 0)
        a.leave()
        assert (change(), [lag for _, lag, _ in group.offsets()[1]]) == changed


def dead_letters(say):
    for copies in ("false", "true"):
        letters = Topic(f"dlq.sp-{copies}", {"errors.deadletterqueue.group.enable": "true"})
        settings = {"errors.deadletterqueue.topic.name": letters.name, "errors.deadletterqueue.copy.record.enable": copies, "share.delivery.count.limit": "2"}
        group = Group(f"dead-{copies}", settings)
        with_header = [record(at, b"v%d" % at, varint(1) + b"k", varint(1) + varint(3) + b"own" + varint(1) + b"h") for at in range(3)]
        group.topic.write(batch([b"v"] * 3, records=b"".join(with_header)))
        a = Member(group)
        say(a.take(3), a.ack((0, 2, REJECT, ACCEPT, RELEASE)), a.take(1), a.ack((2, 2, RELEASE)), group.reaches(3, 0))
        found = eventually("two letters", lambda: read_records(letters.read()["Records"]), lambda got: len(got) >= 2)
        for key, value, headers in sorted(found, key=lambda letter: dict(letter[2])["__dlq.errors.offset"]):
            say("letter", key, value, sorted(each for each in headers if each[0] not in ("own", "__dlq.errors.coreline.identity")))
            assert not IS_CORELINE or (("own", "h") in headers) == (copies == "true"), headers


def one_slow_record(_):
    group = Group("slow")
    for count in [1] + [500] * 20:
        group.topic.fill(count)
    slow, fast = Member(group), Member(group)
    assert slow.take(1) == "0"
    for first in range(1, 10_001, 500):
        assert fast.take(500).split() == [str(at) for at in range(first, first + 500)]
        assert fast.ack((first, first + 499, ACCEPT)) == (0, 0)
    assert group.offsets() == (0, [(0, 1, 0)])
    assert slow.ack((0, 0, ACCEPT)) == (0, 0) and group.offsets() == (0, [(10_001, 0, 0)])


def backoff(_):
    group = Group("backoff", {"coreline.share.redelivery.backoff.ms": "300"})
    group.topic.fill(1)
    a = Member(group)
    a.take(1)
    for deliveries, delay_s in ((2, 0.3), (3, 0.6)):
        before = time.monotonic()
        a.ack((0, 0, RELEASE))
        # Only a lower bound, which no load can break.
        assert a.take(1) == f"0#{deliveries}" and time.monotonic() - before > delay_s - 0.01


def missing_dead_letter_topic(_):
    group = Group("dead-missing", {"errors.deadletterqueue.topic.name": "dlq.sp-late", "share.partition.max.record.locks": "100"})
    group.topic.fill(100)
    group.topic.fill(1)
    a = Member(group)
    a.take(100)
    assert a.ack((0, 99, REJECT)) == (0, 0) and a.poll() == [] and group.offsets() == (0, [(0, 101, 0)])
    letters = Topic("dlq.sp-late", {"errors.deadletterqueue.group.enable": "true"})
    assert a.take(1) == "100" and len(read_records(letters.read()["Records"])) == 100


def run(scenario):
    lines = []
    scenario(lambda *words: lines.append(" ".join(map(str, (f"{scenario.__name__}:", *words)))))
    return lines


if __name__ == "__main__":
    ADDRESS, PROTOCOL, IS_CORELINE = sys.argv[1], Protocol(sys.argv[2]), sys.argv[3:] == ["coreline"]
    scenarios = [acknowledgements, sessions, expiry, delivery_limit, acquire_modes, resets, deleted_records, transactions, offsets, dead_letters]
    scenarios += [one_slow_record, backoff, missing_dead_letter_topic] if IS_CORELINE else []
    with ThreadPoolExecutor(len(scenarios)) as threads:
        for lines in threads.map(run, scenarios):
            print(*lines, sep="\n", end="\n" if lines else "", flush=True)
