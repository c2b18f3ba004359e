#!/usr/bin/env python3
"""Sends valid and invalid requests that create, grow, describe and delete topics, and those that a single node without
security mostly refuses. Prints each answer on one line.

    admin_probe.py HOST:PORT [messages]      with `messages`, also prints error messages

Run it against Kafka and against a fresh Coreline, and compare the lines: without `messages` they must be the same.
The output does not depend on ids, times and ports. The program leaves out known errors of Kafka 4.2: it accepts a
collision of names within one request, it creates too many new partitions although it answers with an error, and it
answers DescribeTopicPartitions of the empty name with an unknown error. In a cluster, HOST:PORT must be node 1.
"""
import os
import struct
import sys
import time

from system.conformance.raw_probe import (Connection, array, carray, cdata, cstring, header, i8, i16, i32, i64, outcome, string)

NO_ID = bytes(16)
MESSAGES = False
BROKERS = set()  # the ids of all brokers


def shown(message):
    return message if MESSAGES else "…"


def node(id_):
    """Hides which broker it is: in a cluster, that differs from run to run."""
    return "a broker" if id_ in BROKERS else id_


def ask(address, request, read):
    with Connection(address) as connection:
        return outcome(connection.ask(request), read)


# ---- CreateTopics ----

def new(name, partitions=1, factor=1, assignments=(), configs=()):
    return name, partitions, factor, assignments, configs


def create_topics(version, topics, validate=False):
    flexible = version >= 5
    each, text, end = (carray, cstring, b"\0") if flexible else (array, string, b"")

    def topic(t):
        name, partitions, factor, assignments, configs = t
        body = text(name) + i32(partitions) + i16(factor)
        body += each([i32(p) + each([i32(b) for b in brokers]) + end for p, brokers in assignments])
        return body + each([text(k) + text(v) + end for k, v in configs]) + end
    return header(19, version, flexible) + each([topic(t) for t in topics]) + i32(30000) + i8(int(validate)) + end


def created(version):
    def read(r):
        flexible = version >= 5
        if flexible:
            r.tags()
        r.i32()
        each, text = (r.carray, r.cstring) if flexible else (r.array, r.string)

        def config():
            got = r.cstring(), r.cstring(), r.i8(), r.i8(), r.i8()
            r.tags()
            return got

        def topic():
            name = text()
            id_ = f", id {'zero' if r.take(16) == NO_ID else 'set'}" if version >= 7 else ""
            got = f"{name!r}: error {r.i16()}{id_}, {shown(text())}"
            if flexible:
                got += f", {r.i32()} partitions, factor {r.i16()}"
                configs = r.carray(config)
                own = sorted(c for c in configs or [] if c[3] == 1)
                got += f", configs {configs if configs is None else 'set'}, own {own}, tags {[t for t, _ in r.tags()]}"
            return got
        return sorted(each(topic))
    return read


# ---- DeleteTopics ----

def delete_topics(version, topics):
    """topics: [(name, id)]"""
    if version >= 6:
        body = carray([cstring(n) + i + b"\0" for n, i in topics])
    else:
        body = (carray if version >= 4 else array)([(cstring if version >= 4 else string)(n) for n, _ in topics])
    return header(20, version, version >= 4) + body + i32(30000) + (b"\0" if version >= 4 else b"")


def deleted(version):
    def read(r):
        flexible = version >= 4
        if flexible:
            r.tags()
        r.i32()

        def topic():
            name = r.cstring() if flexible else r.string()
            got = f"{name!r}"
            if version >= 6:
                got += f", id {'zero' if r.take(16) == NO_ID else 'set'}"
            got += f": error {r.i16()}"
            if version >= 5:
                got += f", {shown(r.cstring())}"
            if flexible:
                r.tags()
            return got
        return sorted(r.carray(topic) if flexible else r.array(topic))
    return read


# ---- CreatePartitions ----

def create_partitions(version, topics, validate=False):
    """topics: [(name, count, assignments or None)]"""
    flexible = version >= 2
    each, text, end = (carray, cstring, b"\0") if flexible else (array, string, b"")

    def topic(t):
        name, count, assignments = t
        lists = None if assignments is None else [each([i32(b) for b in a]) + end for a in assignments]
        return text(name) + i32(count) + each(lists) + end
    return header(37, version, flexible) + each([topic(t) for t in topics]) + i32(30000) + i8(int(validate)) + end


def grown(version):
    def read(r):
        flexible = version >= 2
        if flexible:
            r.tags()
        r.i32()
        text = r.cstring if flexible else r.string

        def topic():
            got = f"{text()!r}: error {r.i16()}, {shown(text())}"
            if flexible:
                r.tags()
            return got
        return sorted(r.carray(topic) if flexible else r.array(topic))
    return read


# ---- DescribeCluster, DescribeTopicPartitions, DescribeLogDirs ----

def describe_cluster(version, kind=1):
    body = i8(0) + (i8(kind) if version >= 1 else b"") + (i8(0) if version >= 2 else b"")
    return header(60, version, True) + body + b"\0"


def cluster(version):
    def read(r):
        r.tags(), r.i32()
        got = f"error {r.i16()}, {shown(r.cstring())}"
        if version >= 1:
            got += f", endpoints {r.i8()}"
        got += f", cluster {'set' if r.cstring() else None}, controller {node(r.i32())}"

        def broker():
            found = r.i32(), r.cstring(), 'port' if r.i32() else None, r.cstring()
            if version >= 2:
                found += (f"fenced {r.i8()}",)
            r.tags()
            return found
        brokers = sorted(r.carray(broker) or [])
        return f"{got}, brokers {brokers}, operations {r.i32()}"
    return read


def broker_ids(r):
    r.tags(), r.i32(), r.i16(), r.cstring(), r.cstring(), r.i32()
    return r.carray(lambda: tagged(r, r.i32, r.cstring, r.i32, r.cstring)[0])


def describe_partitions(topics, limit=2000, cursor=None):
    body = carray([cstring(t) + b"\0" for t in topics]) + i32(limit)
    body += i8(-1) if cursor is None else i8(1) + cstring(cursor[0]) + i32(cursor[1]) + b"\0"
    return header(75, 0, True) + body + b"\0"


def partitions(r):
    r.tags(), r.i32()

    def partition():
        got = [r.i16(), r.i32(), node(r.i32()), r.i32()] + [r.carray(lambda: node(r.i32())) for _ in range(5)]
        r.tags()
        return got

    def topic():
        error, name, id_, internal = r.i16(), r.cstring(), r.take(16), r.i8()
        parts, operations = r.carray(partition), r.i32()
        r.tags()
        first = parts[0] if parts else None
        indexes = [p[1] for p in parts]
        return (f"{name!r}: error {error}, id {'zero' if id_ == NO_ID else 'set'}, internal {internal}, {indexes}, "
                f"first {first}, operations {operations}")
    topics = r.carray(topic)
    cursor = None
    if r.i8() >= 0:
        cursor = r.cstring(), r.i32()
        r.tags()
    return f"{topics}, next {cursor}"


def describe_log_dirs(version, topics):
    """topics: None or [(name, partitions)]"""
    flexible = version >= 2
    each, text, end = (carray, cstring, b"\0") if flexible else (array, string, b"")
    body = each(None if topics is None else [text(n) + each([i32(p) for p in ps]) + end for n, ps in topics])
    return header(35, version, flexible) + body + end


def log_dirs(version):
    def read(r):
        flexible = version >= 2
        if flexible:
            r.tags()
        r.i32()
        error = f"error {r.i16()}, " if version >= 3 else ""
        each, text = (r.carray, r.cstring) if flexible else (r.array, r.string)

        def partition():
            got = r.i32(), r.i64(), r.i64(), r.i8()
            if flexible:
                r.tags()
            return got

        def topic():
            got = text(), sorted(each(partition))
            if flexible:
                r.tags()
            return got

        def directory():
            got = f"error {r.i16()}, path {text()[:1]}, {sorted(each(topic))}"
            if version >= 4:
                got += f", total {'set' if r.i64() > 0 else -1}, usable {'set' if r.i64() > 0 else -1}"
            if flexible:
                r.tags()
            return got
        return error + str(each(directory))
    return read


# ---- AlterConfigs, IncrementalAlterConfigs, DescribeConfigs ----

TOPIC, BROKER = 2, 4
SET, DELETE, APPEND, SUBTRACT = range(4)


def alter_configs(resources):
    """Builds the older request, AlterConfigs. resources: [(type, name, [(key, value)])]"""
    each = [i8(kind) + string(name) + array([string(k) + string(v) for k, v in configs]) for kind, name, configs in resources]
    return header(33, 1) + array(each) + i8(0)


def incremental_alter_configs(resources):
    """resources: [(type, name, [(key, operation, value)])]"""
    each = [i8(kind) + string(name) + array([string(k) + i8(op) + string(v) for k, op, v in configs])
            for kind, name, configs in resources]
    return header(44, 0) + array(each) + i8(0)


def altered(r):
    r.i32()

    def resource():
        error, message, kind, name = r.i16(), r.string(), r.i8(), r.string()
        return f"{kind} {name!r}: error {error}, {shown(message)}"
    return r.array(resource)


def describe_config(kind, name, key):
    return header(32, 1) + array([i8(kind) + string(name) + array([string(key)])]) + i8(0)


def described(r):
    r.i32()

    def config():
        found = r.string(), r.string(), r.i8(), r.i8(), r.i8()
        r.array(lambda: (r.string(), r.string(), r.i8()))
        return f"{found[0]}={found[1]}, source {found[3]}"
    return r.array(lambda: (r.i16(), r.string() and "", r.i8() and "", r.string() and "", r.array(config))[4])


# ---- security, replicas and the quorum: what a single node without security answers ----

def flexible(key, version, body): return header(key, version, True) + body + b"\0"


def tagged(r, *fields):
    """Reads the fields of a structure and the tagged fields after them."""
    found = [f() for f in fields]
    r.tags()
    return found


def error_of(r): return lambda: f"error {r.i16()}"
def text_of(r): return lambda: shown(r.cstring())


def error_first(r):
    r.tags()
    return f"error {r.i16()}"


def error_after_the_throttle_time(r):
    r.tags(), r.i32()
    return f"error {r.i16()}"


def errors(more=lambda r: ""):
    """Reads a list of structures that begin with an error and a message. `more` reads the field after them, if there is one."""
    def read(r):
        r.tags(), r.i32()
        return r.carray(lambda: tagged(r, error_of(r), text_of(r), lambda: more(r)))
    return read


def users(r):
    r.tags(), r.i32(), r.i16(), r.cstring()
    return sorted(r.carray(lambda: tagged(r, r.cstring, error_of(r), text_of(r), lambda: r.carray(r.i8))))


def altered_users(r):
    r.tags(), r.i32()
    return sorted(r.carray(lambda: tagged(r, r.cstring, error_of(r), text_of(r))))


def no_entries(r):
    """Reads an error, a message and an empty list."""
    r.tags(), r.i32()
    return f"error {r.i16()}, {shown(r.cstring())}, {r.carray(lambda: None)}"


def entity(r): return r.carray(lambda: tagged(r, r.cstring, r.cstring))


def alter_quota(types, key, value):
    """value: None to remove the quota"""
    entity_ = carray([cstring(t) + cstring("a") + b"\0" for t in types])
    op = cstring(key) + struct.pack(">d", value or 0) + i8(int(value is None)) + b"\0"
    return flexible(49, 1, carray([entity_ + carray([op]) + b"\0"]) + i8(0))


def scram(deletions, upsertions):
    """deletions: [(user, mechanism)]; upsertions: [(user, mechanism, iterations)]"""
    gone = [cstring(u) + i8(m) + b"\0" for u, m in deletions]
    new_ = [cstring(u) + i8(m) + i32(n) + cdata(b"salt") + cdata(b"p" * 32 * m) + b"\0" for u, m, n in upsertions]
    return flexible(51, 0, carray(gone) + carray(new_))


def elect(version, kind, topics):
    """topics: None or [(name, partitions)]"""
    each, text, end = (carray, cstring, b"\0") if version >= 2 else (array, string, b"")
    body = i8(kind) if version >= 1 else b""
    body += each(None if topics is None else [text(n) + each([i32(p) for p in ps]) + end for n, ps in topics])
    return header(43, version, version >= 2) + body + i32(5000) + end


def elected(version):
    def read(r):
        if version >= 2:
            r.tags()
        r.i32()
        got = f"error {r.i16()}, " if version >= 1 else ""
        each, text, tags = (r.carray, r.cstring, r.tags) if version >= 2 else (r.array, r.string, lambda: None)
        partition = lambda: (r.i32(), f"error {r.i16()}", text() and "", tags())[:2]
        topics = each(lambda: (text(), each(partition), tags())[:2])
        # Kafka also names topics without an election.
        return got + str([t for t in topics if t[1]])
    return read


def reassign(version, name, partitions):
    """partitions: [(index, replicas or None)]"""
    each = [i32(p) + carray(None if ids is None else [i32(i) for i in ids]) + b"\0" for p, ids in partitions]
    allowed = i8(1) if version >= 1 else b""
    return flexible(45, version, i32(5000) + allowed + carray([cstring(name) + carray(each) + b"\0"]))


def reassigned(version):
    def read(r):
        r.tags(), r.i32()
        allowed = r.i8() if version >= 1 else None
        error = r.i16()
        r.cstring()
        partitions = lambda: r.carray(lambda: tagged(r, r.i32, error_of(r), text_of(r)))
        return f"error {error}, allowed {allowed}, {r.carray(lambda: tagged(r, r.cstring, partitions))}"
    return read


def describe_quorum(version, name, partition):
    return flexible(55, version, carray([cstring(name) + carray([i32(partition) + b"\0"]) + b"\0"]))


def quorum(version):
    def read(r):
        def replica():
            id_ = r.i32()
            r.take(16 if version >= 2 else 0)
            end = "set" if r.i64() > 0 else None
            times = [r.i64() > 0 for _ in range(2 if version >= 1 else 0)]
            r.tags()
            return node(id_), f"end {end}", times

        def partition():
            got = f"partition {r.i32()}, error {r.i16()}"
            if version >= 2:
                r.cstring()
            state = node(r.i32()), r.i32() > 0, r.i64() > 0
            got += f", leader, epoch and high watermark {state}, voters {r.carray(replica)}, observers {r.carray(replica)}"
            r.tags()
            return got
        r.tags()
        got = f"error {r.i16()}, "
        if version >= 2:
            r.cstring()
        got += str(r.carray(lambda: tagged(r, r.cstring, lambda: r.carray(partition))))
        if version >= 2:
            listener = lambda: len(tagged(r, r.cstring, r.cstring, r.i16))
            got += f", listeners {r.carray(lambda: tagged(r, lambda: node(r.i32()), lambda: len(r.carray(listener))))}"
        return got
    return read


def own_directory(address):
    """Returns the path of the broker's data directory."""
    def read(r):
        r.tags(), r.i32(), r.i16()
        r.uvarint()
        r.i16()
        return r.cstring()
    return ask(address, describe_log_dirs(4, []), read)


def move_to(path, topics):
    """topics: [(name, partitions)]"""
    each = [cstring(n) + carray([i32(p) for p in ps]) + b"\0" for n, ps in topics]
    return flexible(34, 2, carray([cstring(path) + carray(each) + b"\0"]))


def moved_to(r):
    r.tags(), r.i32()
    partitions = lambda: sorted(r.carray(lambda: tagged(r, r.i32, error_of(r))))
    return sorted(r.carray(lambda: tagged(r, r.cstring, partitions)))


def new_token(r):
    r.tags()
    names = f"error {r.i16()}, {[r.cstring() for _ in range(4)]}"
    times, token = [r.i64() for _ in range(3)], r.cstring()
    return f"{names}, times {[time > 0 and 'set' or time for time in times]}, id {token and 'set'!r}"


def old_token(r):
    r.tags()
    return f"error {r.i16()}, expires {r.i64()}"


ANY_ACL = i8(1) + cstring(None) + i8(1) + cstring(None) + cstring(None) + i8(1) + i8(1)
AN_ACL = i8(2) + cstring("one") + i8(3) + cstring("User:a") + cstring("*") + i8(3) + i8(3) + b"\0"


def voter(cluster, id_, directory): return cstring(cluster) + i32(id_) + directory


def single_node(address):
    some_id = bytes(15) + b"\7"
    here = own_directory(address)
    exact = lambda type_, match=0, name="a": cstring(type_) + i8(match) + cstring(name) + b"\0"
    quota_filter = lambda *parts: flexible(48, 1, carray(parts) + i8(0))
    host, port = address.rsplit(":", 1)
    controller = cstring("CONTROLLER") + cstring(host) + struct.pack(">H", int(port)) + b"\0"
    add = lambda cluster, id_, directory: cstring(cluster) + i32(1000) + i32(id_) + directory + carray([controller]) + i8(1)
    # Controllers with a listener accept a change of the voters, Kafka's only if the quorum was made for it: nothing to compare.
    has_controller_listener = len(BROKERS) > 1 or "SECURE_USER" in os.environ
    voters = [] if has_controller_listener else [
        ("a new voter", flexible(80, 1, add(None, 2, some_id)), error_after_the_throttle_time),
        ("a new voter without a directory", flexible(80, 1, add(None, 2, NO_ID)), error_after_the_throttle_time),
        ("no voter any more", flexible(81, 0, voter(None, 2, some_id)), error_after_the_throttle_time),
    ]
    return [
        ("SASL handshake", header(17, 1) + string("PLAIN"), lambda r: (f"error {r.i16()}", r.array(r.string))),
        ("SASL handshake version 0", header(17, 0) + string("PLAIN"), lambda r: (f"error {r.i16()}", r.array(r.string))),
        ("SASL authentication", flexible(36, 2, cdata(b"\0a\0b")), error_first),
        ("ACLs", flexible(29, 3, ANY_ACL), error_after_the_throttle_time),
        ("ACLs of an unknown kind", flexible(29, 3, i8(0) + ANY_ACL[1:]), error_after_the_throttle_time),
        ("new ACLs", flexible(30, 3, carray([AN_ACL, AN_ACL])), errors()),
        ("new ACLs of an unknown kind", flexible(30, 3, carray([i8(0) + AN_ACL[1:]])), errors()),
        ("no such ACL any more", flexible(31, 3, carray([AN_ACL])), errors(lambda r: r.carray(lambda: None))),
        ("a new token", flexible(38, 3, cstring(None) * 2 + carray([]) + i64(-1)), new_token),
        ("a renewed token", flexible(39, 2, cdata(b"x") + i64(1)), old_token),
        ("an expired token", flexible(40, 2, cdata(b"x") + i64(1)), old_token),
        ("tokens", flexible(41, 3, carray(None)), error_first),
        # Kafka 4.2 drops the connection of those who may not ask for them.
        *([] if "SECURE_USER" in os.environ else [("all credentials", flexible(50, 0, carray(None)), users)]),
        ("credentials", flexible(50, 0, carray([cstring(u) + b"\0" for u in "abb"])), users),
        ("deleted credentials", scram([("a", 1), ("a", 2), ("b", 9)], [("a", 1, 4096)]), altered_users),
        ("invalid credentials", scram([], [("", 1, 4096), ("a", 9, 4096), ("b", 1, 4095), ("c", 2, 16385)]), altered_users),
        ("credentials twice", scram([], [("a", 1, 4096), ("a", 2, 4096)]), altered_users),
        ("all quotas", quota_filter(), no_entries),
        ("quotas of a client", quota_filter(exact("user"), exact("client-id", 1, None)), no_entries),
        ("quotas without a name", quota_filter(exact("user", 0, None)), no_entries),
        ("quotas of a type twice", quota_filter(exact("user"), exact("user")), no_entries),
        ("quotas of a user's address", quota_filter(exact("user"), exact("ip")), no_entries),
        ("quotas of a group", quota_filter(exact("group")), no_entries),
        ("a quota removed", alter_quota(["user"], "consumer_byte_rate", None), errors(entity)),
        ("an unknown quota", alter_quota(["user"], "no_such_rate", 1.0), errors(entity)),
        ("a quota of 0", alter_quota(["user"], "consumer_byte_rate", 0.0), errors(entity)),
        ("a quota of a group", alter_quota(["group"], "consumer_byte_rate", None), errors(entity)),
        ("a quota of nobody", alter_quota([], "consumer_byte_rate", None), errors(entity)),
        ("elect all", elect(0, 0, None), elected(0)),
        ("elect all, unclean", elect(2, 1, None), elected(2)),
        ("elect some", elect(1, 0, [("one", [0, 99]), ("nowhere", [0])]), elected(1)),
        ("elect some, unclean", elect(2, 1, [("one", [0, 99]), ("nowhere", [0])]), elected(2)),
        ("elect in an unknown way", elect(2, 7, [("one", [0])]), elected(2)),
        ("reassign", reassign(1, "one", [(0, [1]), (1, []), (2, [9]), (0, [1, 1]), (99, [1])]), reassigned(1)),
        ("reassign version 0", reassign(0, "one", [(0, [1]), (1, [1, 9])]), reassigned(0)),
        ("reassign what is not there", reassign(1, "nowhere", [(0, [1])]), reassigned(1)),
        ("cancel a reassignment", reassign(1, "one", [(0, None)]), reassigned(1)),
        ("reassignments", flexible(46, 0, i32(5000) + carray(None)), no_entries),
        ("move to the same directory", move_to(here, [("one", [0]), ("nowhere", [0])]), moved_to),
        ("move to an unknown directory", move_to("/no/such/place", [("one", [0])]), moved_to),
        *[(f"quorum version {v}", describe_quorum(v, "__cluster_metadata", 0), quorum(v)) for v in range(3)],
        ("quorum of a topic", describe_quorum(2, "one", 0), quorum(2)),
        ("unregister an unknown broker", flexible(64, 0, i32(9)), error_after_the_throttle_time),
        ("a new voter of another cluster", flexible(80, 1, add("another", 2, some_id)), error_after_the_throttle_time),
        ("no voter of another cluster", flexible(81, 0, voter("another", 2, some_id)), error_after_the_throttle_time),
        *voters,
    ]


# ---- the probes ----

ALTERATIONS = [
    ("append to an unset list", [(TOPIC, "one", [("cleanup.policy", APPEND, "compact")])]),
    ("append what is there", [(TOPIC, "one", [("cleanup.policy", APPEND, "compact,delete")])]),
    ("subtract", [(TOPIC, "one", [("cleanup.policy", SUBTRACT, "delete")])]),
    ("take back", [(TOPIC, "one", [("cleanup.policy", DELETE, None)])]),
    ("subtract from an unset list", [(TOPIC, "one", [("cleanup.policy", SUBTRACT, "delete")])]),
    ("append to no list", [(TOPIC, "one", [("segment.ms", APPEND, "5")])]),
    ("append to an unset list of all brokers", [(BROKER, "", [("log.cleanup.policy", APPEND, "compact")])]),
    ("take back of all brokers", [(BROKER, "", [("log.cleanup.policy", DELETE, None)])]),
    ("append to an unset list of a broker", [(BROKER, "1", [("log.cleanup.policy", APPEND, "compact")])]),
    ("take back of a broker", [(BROKER, "1", [("log.cleanup.policy", DELETE, None)])]),
    ("lags that contradict", [(TOPIC, "one", [("min.compaction.lag.ms", SET, "9"), ("max.compaction.lag.ms", SET, "8")])]),
    ("a resource twice", [(TOPIC, "one", [("flush.ms", SET, "1")]), (TOPIC, "two", []), (TOPIC, "one", [])]),
    ("a key twice", [(TOPIC, "one", [("flush.ms", SET, "1"), ("flush.ms", DELETE, None)])]),
    ("null", [(TOPIC, "one", [("flush.ms", SET, None)])]),
    ("null beside an unknown key", [(TOPIC, "one", [("no.such", SET, "1"), ("flush.ms", SET, None)])]),
    ("unknown topic", [(TOPIC, "nowhere", [("flush.ms", SET, "1")])]),
    ("unknown topic and a wrong value", [(TOPIC, "nowhere", [("flush.ms", SET, "x")])]),
    ("empty topic", [(TOPIC, "", [("flush.ms", SET, "1")])]),
    ("invalid topic", [(TOPIC, "a b", [("flush.ms", SET, "1")])]),
    ("another broker", [(BROKER, "9", [("log.flush.interval.ms", SET, "1")])]),
    ("no broker", [(BROKER, "x", [("log.flush.interval.ms", SET, "1")])]),
    ("no such kind", [(77, "x", [])]),
]

CREATIONS = [
    # On the node that gets the requests: it tells what is in its directory.
    ("one", 7, [new("one", -1, -1, [(0, [1])])]),
    ("again", 7, [new("one")]),
    ("version 2", 2, [new("v2", 2)]),
    ("version 4 defaults", 4, [new("v4", -1, -1)]),
    ("version 5", 5, [new("v5")]),
    ("two and a bad one", 7, [new("two", 2), new("a b"), new("three", 3)]),
    ("twice in a request", 7, [new("twice"), new("twice"), new("once")]),
    ("no topics", 7, []),
    ("empty name", 7, [new("")]),
    ("dot", 7, [new(".")]),
    ("dots", 7, [new("..")]),
    ("long name", 7, [new("n" * 250)]),
    ("longest name", 7, [new("n" * 249)]),
    ("characters", 7, [new("a/b"), new("a:b"), new("ü")]),
    ("a dot", 7, [new("x.y")]),
    ("collision", 7, [new("x_y")]),
    ("collision in a request", 7, [new("p.q")]),
    ("no partitions", 7, [new("t", 0)]),
    ("negative partitions", 7, [new("t", -2)]),
    ("no factor", 7, [new("t", 1, 0)]),
    ("negative factor", 7, [new("t", 1, -2)]),
    ("factor 9", 7, [new("t", 1, 9)]),
    ("too many partitions", 7, [new("t", 10001)]),
    ("too many partitions in two", 7, [new("t", 6000), new("u", 6000)]),
    ("assignment", 7, [new("assigned", -1, -1, [(0, [1]), (1, [1])])]),
    ("assignment out of order", 7, [new("disorder", -1, -1, [(1, [1]), (0, [1])])]),
    ("assignment and partitions", 7, [new("t", 2, -1, [(0, [1]), (1, [1])])]),
    ("assignment and factor", 7, [new("t", -1, 1, [(0, [1])])]),
    ("assignment with a gap", 7, [new("t", -1, -1, [(0, [1]), (2, [1])])]),
    ("assignment from 1", 7, [new("t", -1, -1, [(1, [1])])]),
    ("assignment twice", 7, [new("t", -1, -1, [(0, [1]), (0, [1])])]),
    ("assignment to nobody", 7, [new("t", -1, -1, [(0, [])])]),
    ("assignment to a stranger", 7, [new("t", -1, -1, [(0, [9])])]),
    ("assignment to one broker twice", 7, [new("t", -1, -1, [(0, [1, 1])])]),
    ("assignment of two sizes", 7, [new("t", -1, -1, [(0, [1]), (1, [1, 9])])]),
    ("config", 7, [new("configured", configs=[("segment.bytes", "2097152"), ("min.insync.replicas", "1")])]),
    ("unknown config", 7, [new("t", configs=[("segment.byte", "1")])]),
    ("invalid config", 7, [new("t", configs=[("segment.bytes", "x")])]),
    ("config out of range", 7, [new("t", configs=[("segment.bytes", "-1")])]),
    ("lags that contradict", 7, [new("t", configs=[("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")])]),
    ("null config of a topic that is there", 7, [new("one", configs=[("segment.bytes", None)])]),
    ("null config", 7, [new("t", configs=[("segment.bytes", None)])]),
    ("config twice", 7, [new("config2", configs=[("segment.bytes", "2097152"), ("segment.bytes", "3145728")])]),
]


def probes(address):
    def show(name, request, read):
        print(f"{name}: {ask(address, request, read)}")

    BROKERS.update(ask(address, describe_cluster(0), broker_ids))
    for name, version, topics in CREATIONS:
        show(f"create {name}", create_topics(version, topics), created(version))
    show("create only checked", create_topics(7, [new("checked", 2), new("one")], True), created(7))

    for name, version, topics in [
        ("to 3", 3, [("one", 3, [[1], [1]])]),
        ("same", 3, [("one", 3, None)]),
        ("fewer", 3, [("one", 1, None)]),
        ("negative", 3, [("one", -1, None)]),
        ("none", 3, [("one", 0, None)]),
        ("unknown", 3, [("nowhere", 3, None)]),
        ("empty name", 3, [("", 3, None)]),
        ("twice", 3, [("one", 4, None), ("one", 5, None), ("two", 3, None)]),
        ("assigned", 3, [("two", 5, [[1], [1]])]),
        ("assigned too few", 3, [("two", 8, [[1]])]),
        ("assigned too many", 3, [("two", 6, [[1], [1]])]),
        ("assigned to a stranger", 3, [("two", 6, [[9]])]),
        ("assigned to two", 3, [("two", 6, [[1, 9]])]),
        ("assigned to nobody", 3, [("two", 6, [[]])]),
        ("version 0", 0, [("two", 6, None)]),
        ("version 1", 1, [("two", 6, None)]),
        ("version 2", 2, [("two", 7, None)]),
    ]:
        show(f"grow {name}", create_partitions(version, topics), grown(version))
    show("grow only checked", create_partitions(3, [("two", 9, None)], True), grown(3))

    for name, resources in ALTERATIONS:
        one = describe_config(*resources[0][:2], resources[0][2][0][0]) if "list" in name or "take back" in name else None
        before = one and ask(address, one, described)
        show(f"alter {name}", incremental_alter_configs(resources), altered)
        for _ in range(10 if one else 0):
            # Kafka's brokers learn of the change a little later.
            if ask(address, one, described) != before:
                break
            time.sleep(0.1)
        if one:
            show(f"alter {name}, after it", one, described)
    # A request that names a resource twice is not compared: Kafka 4.2 throws an exception while it sends the errors,
    # and never answers.
    for name, resources in [
        ("all", [(TOPIC, "one", [("flush.ms", "1")])]),
        ("a key twice", [(TOPIC, "one", [("flush.ms", "2"), ("flush.ms", "3")])]),
        ("null", [(TOPIC, "one", [("flush.ms", None)])]),
        ("lags that contradict", [(TOPIC, "one", [("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")])]),
        ("unknown topic", [(TOPIC, "nowhere", [])]),
        ("empty topic", [(TOPIC, "", [])]),
    ]:
        show(f"replace {name}", alter_configs(resources), altered)
    show("replace, after it", describe_config(TOPIC, "one", "flush.ms"), described)

    for version in (0, 1, 2):
        show(f"cluster version {version}", describe_cluster(version), cluster(version))
    show("cluster controllers", describe_cluster(1, 2), cluster(1))
    show("cluster kind 7", describe_cluster(1, 7), cluster(1))

    for name, topics, limit, cursor in [
        ("one", ["one"], 2000, None),
        ("unknown", ["nowhere", "one"], 2000, None),
        ("invalid name", ["a b"], 2000, None),
        ("twice", ["one", "one"], 2000, None),
        ("page", ["one", "two"], 2, None),
        ("page border", ["one", "two"], 3, None),
        ("from a cursor", ["one", "two"], 3, ("one", 2)),
        ("cursor between", ["one", "two"], 3, ("p", 2)),
        ("cursor past the end", ["one"], 3, ("one", 9)),
        ("cursor past all", ["one"], 3, ("z", 0)),
        ("cursor at a topic not asked", ["two"], 3, ("one", 1)),
        ("cursor at an unknown topic", ["nowhere", "two"], 3, ("nowhere", 1)),
        ("negative cursor", ["one"], 3, ("one", -1)),
        ("limit 0", ["one"], 0, None),
        ("negative limit", ["one"], -5, None),
        ("all, limit 1", [], 1, None),
    ]:
        show(f"partitions {name}", describe_partitions(topics, limit, cursor), partitions)

    for name, version, topics in [
        ("one", 4, [("one", [0, 2])]),
        ("version 1", 1, [("one", [0])]),
        ("version 2", 2, [("one", [0])]),
        ("version 3", 3, [("one", [0])]),
        ("unknown", 4, [("nowhere", [0]), ("one", [77])]),
        ("nothing", 4, []),
    ]:
        show(f"log dirs {name}", describe_log_dirs(version, topics), log_dirs(version))

    for name, version, topics in [
        ("unknown", 6, [("nowhere", NO_ID)]),
        ("unknown id", 6, [(None, bytes(15) + b"\7")]),
        ("zero id", 6, [(None, NO_ID)]),
        ("name and id", 6, [("one", bytes(15) + b"\7")]),
        ("twice", 6, [("v2", NO_ID), ("v2", NO_ID), ("v4", NO_ID)]),
        ("unknown twice", 6, [("nowhere", NO_ID), ("nowhere", NO_ID)]),
        ("empty name", 6, [("", NO_ID)]),
        ("invalid name", 6, [("a b", NO_ID)]),
        ("none", 6, []),
        ("version 1", 1, [("v5", NO_ID)]),
        ("version 4", 4, [("two", NO_ID), ("nowhere", NO_ID)]),
        ("version 5", 5, [("two", NO_ID), ("three", NO_ID)]),
    ]:
        show(f"delete {name}", delete_topics(version, topics), deleted(version))

    for name, request, read in single_node(address):
        show(name, request, read)


if __name__ == "__main__":
    MESSAGES = "messages" in sys.argv[2:]
    probes(sys.argv[1])
