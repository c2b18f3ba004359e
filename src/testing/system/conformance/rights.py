#!/usr/bin/env python3
"""Asks who may do what: sends each API in its oldest and newest version as users with different rights.

    rights.py HOST:PORT JARS      JARS: the directory with the jars of Kafka's clients, which have the schemas of all APIs

Prints one line for each answer: that of a user without rights, of users with exactly one right if theirs differs from it, of a
user with all rights, and of users who lack only one that the API needs, if theirs differs from that. The lines must be the same
on every broker. Requests are about a topic, a group and a transactional id that exist, and then about others that do not.

What an API needs is in src/security/required_rights.rs. The program ends with an error if the broker has an API that is not there,
or the other way round. Environment: SECURE_PASSWORD (of the super user `admin`) and SECURE_CA, as `secure/prepare.sh` makes them.
"""
import os
import re
import sys
import time
from pathlib import Path

from system.conformance.secure import login
from system.conformance.kafka_messages import NO_ID, Protocol, has
from system.conformance.raw_probe import TIMEOUT_S, Connection, Reader, batch

TABLE = Path(__file__).parents[3] / "security/required_rights.rs"
OPERATIONS = dict(All=2, Read=3, Write=4, Create=5, Delete=6, Alter=7, Describe=8, ClusterAction=9, DescribeConfigs=10, AlterConfigs=11,
                  IdempotentWrite=12, CreateTokens=13, DescribeTokens=14, TwoPhaseCommit=15)
KINDS = dict(Topic=2, Group=3, Cluster=4, TransactionalId=5, DelegationToken=6, User=7)
PREFIX, WILDCARD, DENY, ALLOW = "rt-", "*", 2, 3
# What each kind of resource is named in the ACLs of this program, and how: by a prefix (4), or literally (3).
NAMED = {"Cluster": ("kafka-cluster", 3), "DelegationToken": (WILDCARD, 3), "User": (f"User:{PREFIX}", 4)}
REFUSALS = {29, 30, 31, 53, 65}
PATIENCE_S = 60


# ---- what each API needs ----

def read_table():
    """Returns the rights that each API needs, and the APIs that need none, with the reasons."""
    needed, without = {}, {}
    for line in TABLE.read_text(encoding="utf-8").splitlines():
        if row := re.match(r'\s*needs\("(\w+)"', line):
            rights = re.findall(r"O::(\w+), R::(\w+)", line)
            needed.setdefault(row[1], set()).update((kind, operation) for operation, kind in rights)
        elif row := re.match(r'\s*\("(\w+)", "(.+)"\),', line):
            without[row[1]] = row[2]
    assert len(needed) > 50 and len(without) > 5, f"{TABLE} has another form than this program expects"
    return needed, without


# ---- requests ----

class World:
    """What a request is about."""

    def __init__(self, topic, topic_id, group, transaction):
        self.topic, self.topic_id, self.group, self.transaction = topic, topic_id, group, transaction

    def of(self, entity): return {"topicName": self.topic, "groupId": self.group, "transactionalId": self.transaction}.get(entity)


def fill(fields, version, world, given):
    """Returns a request about a world. `given` has the values of some fields, wherever they are, as functions of the world."""
    return {field.name: value(field, version, world, given) for field in fields
            if has(field.versions, version) and (field.name in given or not has(field.tagged, version))}


def value(field, version, world, given):
    if field.name in given:
        chosen = given[field.name]
        return chosen(world) if callable(chosen) else chosen
    if field.default == "null" and not world.of(field.entity):
        return None
    if field.fields:
        inside = fill(field.fields, version, world, given)
        return [inside] if field.is_list else inside
    one = world.of(field.entity)
    if field.name == "TopicId":
        one = world.topic_id
    elif field.name.lower() == "timeoutms":
        one = 5000
    elif field.default is None and field.entity in ("brokerId", "producerId"):
        one = -1 if field.entity == "brokerId" else 999
    if one is None:
        return [0] if field.is_list and field.kind == "int32" else field.empty(version)
    return [one] if field.is_list else one


# Fields that are not about the world: {API: {case: {field: value}}}. An API that is missing is asked with the defaults.
# `versions` are those that have the case. `rights`: only refusals are printed, because the other answers depend on the moment,
# or are compared elsewhere.
NO_TOPIC_ID, NO_NAME = {"TopicId": NO_ID}, {"Name": None}
TRANSACTIONAL = batch(attributes=0x10, producer=(999, 0, 0))
MEMBER = {"MemberId": "x", "GenerationId": 1}
CONFIGS = {
    "topic": {"ResourceType": 2, "ResourceName": lambda w: w.topic, "ConfigurationKeys": ["retention.ms"],
              "Configs": [{"Name": "flush.ms", "Value": "1"}]},
    "broker": {"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": ["node.id"],
               "Configs": [{"Name": "log.cleaner.backoff.ms", "Value": "1"}]},
    "group": {"ResourceType": 32, "ResourceName": lambda w: w.group, "ConfigurationKeys": ["consumer.session.timeout.ms"],
              "Configs": [{"Name": "consumer.session.timeout.ms", "Value": "50000"}]},
}
CHECKED_CONFIGS = {case: {**given, "ValidateOnly": True} for case, given in CONFIGS.items()}
SHARE_STATE = {"": {"rights": True}}
SHARE_SESSION = {"MemberId": "A" * 21 + "Q"}
ANY_ACL = {"ResourceTypeFilter": 1, "ResourceNameFilter": None, "PatternTypeFilter": 1, "PrincipalFilter": None, "HostFilter": None,
           "Operation": 1, "PermissionType": 1}
CASES = {
    "Produce": {"": {"Acks": 1, "TransactionalId": None, "Records": batch()},
                "in a transaction": {"Acks": 1, "Records": TRANSACTIONAL, "rights": True}},
    "Fetch": {"": {"MaxWaitMs": 0, "ForgottenTopicsData": [], "PartitionMaxBytes": 1 << 20}},
    "ListOffsets": {"": {"Timestamp": -1}},
    "Metadata": {
        "": {**NO_TOPIC_ID, "AllowAutoTopicCreation": False, "IncludeClusterAuthorizedOperations": True,
             "IncludeTopicAuthorizedOperations": True, "versions": "4+"},
        "by id": {**NO_NAME, "AllowAutoTopicCreation": False, "versions": "12+"},
        "of all": {"Topics": None, "versions": "1+"},
        "that creates": {**NO_TOPIC_ID, "AllowAutoTopicCreation": True, "rights": True},
    },
    "OffsetCommit": {"": {"CommittedOffset": 1}},
    "OffsetFetch": {"": {}, "of all topics": {"Topics": None, "versions": "2+"}},
    "FindCoordinator": {
        "of a group": {"KeyType": 0, "Key": lambda w: w.group, "CoordinatorKeys": lambda w: [w.group]},
        "of a transaction": {"KeyType": 1, "Key": lambda w: w.transaction, "CoordinatorKeys": lambda w: [w.transaction], "versions": "1+"},
    },
    # A session timeout of 0 is refused, so nobody joins.
    "JoinGroup": {"": {"ProtocolType": "consumer", "Protocols": [{"Name": "range", "Metadata": b""}], "SessionTimeoutMs": 0}},
    "Heartbeat": {"": MEMBER},
    "LeaveGroup": {"": MEMBER},
    "SyncGroup": {"": {**MEMBER, "ProtocolType": "consumer", "ProtocolName": "range", "Assignments": []}},
    "DescribeGroups": {"": {"IncludeAuthorizedOperations": True}},
    "CreateTopics": {"": {"NumPartitions": 1, "ReplicationFactor": 1, "Assignments": [], "Configs": [], "validateOnly": True}},
    "DeleteTopics": {"": NO_TOPIC_ID, "by id": {**NO_NAME, "versions": "6+"}},
    "InitProducerId": {"": {"TransactionTimeoutMs": 60000}, "without a transaction": {"TransactionalId": None}},
    "AddPartitionsToTxn": {"": {"rights": True}},
    "AddOffsetsToTxn": {"": {"rights": True}},
    "EndTxn": {"": {"rights": True}},
    # A partition that is not there gets no marker.
    "WriteTxnMarkers": {"": {"PartitionIndexes": [99], "rights": True}},
    "TxnOffsetCommit": {"": {"rights": True}},
    "DescribeAcls": {"": ANY_ACL},
    "CreateAcls": {"": {"ResourceType": 2, "ResourceName": f"{PREFIX}acl", "Principal": f"User:{PREFIX}nobody", "Host": "*", "Operation": 3,
                        "PermissionType": 3}},
    "DeleteAcls": {"": {**ANY_ACL, "ResourceNameFilter": f"{PREFIX}nothing"}},
    "DescribeConfigs": CONFIGS,
    "AlterConfigs": CHECKED_CONFIGS,
    "IncrementalAlterConfigs": CHECKED_CONFIGS,
    "AlterReplicaLogDirs": {"": {"Path": "/no/such/place"}},
    "CreatePartitions": {"": {"Count": 2, "Assignments": None, "ValidateOnly": True}},
    "CreateDelegationToken": {
        "": {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "Renewers": [], "MaxLifetimeMs": -1},
        "for another": {"OwnerPrincipalType": "User", "OwnerPrincipalName": f"{PREFIX}owner", "Renewers": [], "MaxLifetimeMs": -1,
                        "versions": "3+"},
    },
    "RenewDelegationToken": {"": {"Hmac": b"x"}},
    "ExpireDelegationToken": {"": {"Hmac": b"x"}},
    "DescribeDelegationToken": {"": {"Owners": None},
                                "of another": {"Owners": [{"PrincipalType": "User", "PrincipalName": f"{PREFIX}owner"}]}},
    "ElectLeaders": {"": {"rights": True}},
    "DescribeClientQuotas": {"": {"EntityType": "user", "Match": f"{PREFIX}nobody"}},
    "AlterClientQuotas": {"": {"EntityType": "user", "EntityName": f"{PREFIX}nobody", "Key": "producer_byte_rate", "Value": 1e9,
                               "ValidateOnly": True}},
    "DescribeUserScramCredentials": {"": {"Name": f"{PREFIX}nobody"}, "of all": {"Users": None}},
    "AlterUserScramCredentials": {"": {"Name": f"{PREFIX}nobody", "Mechanism": 1, "Upsertions": []}},
    "DescribeQuorum": {"": {"TopicName": "__cluster_metadata"}},
    "UpdateFeatures": {"": {"Feature": "group.version", "MaxVersionLevel": 1, "ValidateOnly": True}},
    "DescribeCluster": {"": {"IncludeClusterAuthorizedOperations": True}},
    # Nobody joins: only a first heartbeat may have a topology.
    "StreamsGroupHeartbeat": {"": {"MemberId": "x", "MemberEpoch": 5, "Topology": lambda w: {"Subtopologies": [{"SourceTopics": [w.topic]}]}}},
    "StreamsGroupDescribe": {"": {"IncludeAuthorizedOperations": True}},
    "UnregisterController": {"": {"ControllerId": 1}},
    "UnregisterBroker": {"": {"BrokerId": 9}},
    "ListTransactions": {"": {"ProducerIdFilters": []}},
    "ConsumerGroupHeartbeat": {"": {"MemberId": "x", "MemberEpoch": 5, "rights": True}},
    "ConsumerGroupDescribe": {"": {"IncludeAuthorizedOperations": True}},
    # Nobody joins: the group has another type, or the member is unknown.
    "ShareGroupHeartbeat": {"": {"MemberId": "x", "MemberEpoch": 5, "SubscribedTopicNames": lambda w: [w.topic], "rights": True}},
    "ShareGroupDescribe": {"": {"IncludeAuthorizedOperations": True}},
    "ShareFetch": {"": {**SHARE_SESSION, "AcknowledgementBatches": [], "ForgottenTopicsData": [], "rights": True}},
    "ShareAcknowledge": {"": {**SHARE_SESSION, "ShareSessionEpoch": 1, "AcknowledgeTypes": [1], "rights": True}},
    "DescribeShareGroupOffsets": {"": {}, "of all topics": {"Topics": None}},
    "ListConfigResources": {"": {"ResourceTypes": [4]}},
    "DescribeTopicPartitions": {"": {}, "of all": {"Topics": []}},
    # Another cluster's: nobody joins or leaves.
    "AddRaftVoter": {"": {"ClusterId": "another", "VoterId": 2, "Name": "CONTROLLER", "Host": "localhost", "Port": 1}},
    "RemoveRaftVoter": {"": {"ClusterId": "another", "VoterId": 2}},
    "InitializeShareGroupState": SHARE_STATE,
    "ReadShareGroupState": SHARE_STATE,
    "WriteShareGroupState": SHARE_STATE,
    "DeleteShareGroupState": SHARE_STATE,
    "ReadShareGroupStateSummary": SHARE_STATE,
}
# Versions between the oldest and the newest that ask for other rights.
MORE_VERSIONS = {"AddPartitionsToTxn": [3], "Metadata": [4, 10], "OffsetFetch": [7]}


# ---- answers ----

def shown(found):
    """Returns what an answer tells of rights and of what exists: error codes, operations, names of this program, and whether there
    is anything else. Ids, numbers and texts differ from broker to broker."""
    if isinstance(found, dict):
        parts = {key: part for key, each in found.items() if (part := shown_field(key, each))}
        return ", ".join(f"{key} {part}" for key, part in parts.items())
    return ""


def shown_field(key, found):
    if key == "ReplicaDirectoryId":  # only known of controllers that were not in controller.quorum.voters
        return ""
    if isinstance(found, list):
        inside = sorted({shown(each) if isinstance(each, dict) else shown_field(key, each) for each in found} - {""})
        return f"[{'; '.join(inside)}]" if inside else "some" if found else ""
    if isinstance(found, dict):
        return shown(found) and f"({shown(found)})"
    if isinstance(found, str):
        return found if found.startswith((PREFIX, f"User:{PREFIX}")) else ""
    if isinstance(found, bytes):
        return "set" if found.strip(b"\0") else ""
    if isinstance(found, int) and (key.endswith("ErrorCode") or key.endswith("AuthorizedOperations")):
        return str(found) if found not in (0, -(1 << 31)) else ""
    return ""


def errors(found):
    """Returns all error codes in an answer."""
    if isinstance(found, list):
        return set().union(*map(errors, found))
    if isinstance(found, dict):
        own = {each for key, each in found.items() if key.endswith("ErrorCode")}
        return own.union(*map(errors, found.values()))
    return set()


class User(Connection):
    """The connection of a user, who asks one question after another."""

    def __init__(self, name):
        self.name = name
        self.socket = None

    def open(self):
        host, port = ADDRESS.rsplit(":", 1)
        self.socket = login.connect((host, int(port)), TIMEOUT_S, self.name, PASSWORD, os.environ["SECURE_CA"])

    def answer(self, api, version, values):
        """Returns the response as a dictionary, or what happened instead."""
        if self.socket is None:
            self.open()
        got = self.ask(PROTOCOL.request(api, version, values))
        if isinstance(got, Reader):
            return PROTOCOL.response(api, version, got)
        self.socket.close()
        self.socket = None
        return got or "connection closed"


# ---- the users, and what they use ----

def eventually(what, ask, is_right):
    end = time.monotonic() + PATIENCE_S
    while not is_right(got := ask()):
        if time.monotonic() > end:
            sys.exit(f"waited {PATIENCE_S} s for {what}: {got}")
        time.sleep(0.05)
    return got


def acl(user, kind, operation, permission=ALLOW):
    name, pattern = NAMED.get(kind, (PREFIX, 4))
    return {"ResourceType": KINDS[kind], "ResourceName": name, "ResourcePatternType": pattern, "Principal": f"User:{user}", "Host": "*",
            "Operation": OPERATIONS[operation], "PermissionType": permission}


def make_users(rights):
    """Creates the users `nobody`, `all`, and two for each right: `KIND.OPERATION` has only it, `but.KIND.OPERATION` lacks only it."""
    everything = lambda user: [acl(user, kind, "All") for kind in KINDS]
    acls = everything("all")
    users = ["nobody", "all"]
    for kind, operation in rights:
        one, but = f"{kind}.{operation}", f"but.{kind}.{operation}"
        acls += [acl(one, kind, operation), *everything(but), acl(but, kind, operation, DENY)]
        users += [one, but]
    salt = b"rights"
    credential = {"Mechanism": 1, "Iterations": 4096, "Salt": salt, "SaltedPassword": login.salted(PASSWORD, salt, 4096)}
    made = ADMIN.answer("AlterUserScramCredentials", 0, {"Upsertions": [{"Name": user, **credential} for user in users]})
    assert errors(made) == {0}, made
    made = ADMIN.answer("CreateAcls", 3, {"Creations": acls})["Results"]
    for each, result in zip(acls, made, strict=True):
        if result["ErrorCode"]:
            print(f"new ACL {each['Principal']} {each['ResourceType']} {each['Operation']}: error {result['ErrorCode']}")
    connections = {user: User(user) for user in users}
    eventually("the last user", lambda: can_log_in(connections[users[-1]]), lambda can: can)
    ops = {"IncludeClusterAuthorizedOperations": True}
    eventually("the ACLs", lambda: connections["all"].answer("DescribeCluster", 0, ops)["ClusterAuthorizedOperations"], lambda got: got > 0)
    return connections


def can_log_in(user):
    try:
        user.open()
        return True
    except login.Refused:
        return False


def make_topic(name):
    """Creates a topic unless it exists. Returns its id if it is new."""
    topic = {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}
    made = ADMIN.answer("CreateTopics", 7, {"Topics": [topic], "timeoutMs": 30000})["Topics"][0]
    assert made["ErrorCode"] in (0, 36), made
    return made["TopicId"] if made["ErrorCode"] == 0 else None


def commit(group, topic):
    """Commits an offset, which creates the group."""
    partition = {"PartitionIndex": 0, "CommittedOffset": 1}
    offsets = {"GroupId": group, "Topics": [{"Name": topic, "Partitions": [partition]}]}
    eventually("the offset of a group", lambda: errors(ADMIN.answer("OffsetCommit", 8, offsets)), lambda got: got == {0})


def make_world(name):
    """Creates a topic with a record, a group with an offset, and a transactional id."""
    name = f"{PREFIX}{name}"
    world = World(name, make_topic(name), name, name)
    # Retention would delete a record with the default timestamp, on Kafka 30 s after its start.
    data = {"Name": world.topic, "PartitionData": [{"Index": 0, "Records": batch(time_ms=int(time.time() * 1000))}]}
    produce = lambda: errors(ADMIN.answer("Produce", 9, {"Acks": 1, "TimeoutMs": 5000, "TopicData": [data]}))
    eventually("a record", produce, lambda got: got == {0})
    for kind, key in ((0, world.group), (1, world.transaction)):
        find = lambda: errors(ADMIN.answer("FindCoordinator", 4, {"KeyType": kind, "CoordinatorKeys": [key]}))
        eventually("a coordinator", find, lambda got: got == {0})
    commit(world.group, world.topic)
    begin = {"TransactionalId": world.transaction, "TransactionTimeoutMs": 60000}
    eventually("a producer id", lambda: errors(ADMIN.answer("InitProducerId", 4, begin)), lambda got: got == {0})
    return world


class Victim(World):
    """A topic and a group that are there again before each question, because the answer may be their end."""

    def __init__(self, world):
        super().__init__(f"{PREFIX}victim", NO_ID, f"{PREFIX}victim", world.transaction)
        self.lasting = world

    def renew(self):
        self.topic_id = make_topic(self.topic) or self.topic_id
        commit(self.group, self.lasting.topic)


class Spared(Victim):
    """A group that is there again, with the offset of a topic that stays."""

    def __init__(self, world):
        super().__init__(world)
        self.topic, self.topic_id = world.topic, world.topic_id

    def renew(self): commit(self.group, self.topic)


class Queue(Spared):
    """An empty share group that has a start offset before each question. A group of another type would be refused first."""

    def __init__(self, world):
        super().__init__(world)
        self.group = f"{PREFIX}queue"

    def renew(self):
        offsets = {"GroupId": self.group, "Topics": [{"TopicName": self.topic, "Partitions": [{"PartitionIndex": 0, "StartOffset": 0}]}]}
        eventually("the offset of a share group", lambda: errors(ADMIN.answer("AlterShareGroupOffsets", 0, offsets)), lambda got: got == {0})


def wait_for_tokens():
    """Kafka's broker computes the credentials of each new token before it knows the next one."""
    made = ADMIN.answer("CreateDelegationToken", 3, CASES["CreateDelegationToken"][""])["TokenId"]
    listed = lambda: [token["TokenId"] for token in ADMIN.answer("DescribeDelegationToken", 3, {"Owners": None})["Tokens"]]
    eventually("the newest token", listed, lambda tokens: made in tokens)


# ---- the questions ----

def ask(user, api, version, world, given, only_rights):
    if isinstance(world, Victim):
        world.renew()
    if api == "ShareAcknowledge":
        # Only a request of a session gets as far as its topics.
        user.answer("ShareFetch", version, {"GroupId": world.group, **SHARE_SESSION})
    found = user.answer(api, version, fill(PROTOCOL.requests[api].fields, version, world, given))
    # Kafka fails when it refuses to describe the credentials of all users, and never responds.
    if given.get("Users", "") is None and (isinstance(found, str) or errors(found) & REFUSALS):
        return "refused"
    if isinstance(found, str):
        return found
    if api == "AlterShareGroupOffsets" and errors(found) & REFUSALS:
        # Kafka tells the id of a topic that the client may not read, and so that it exists. Coreline does not.
        found["Responses"] = [{**topic, "TopicId": NO_ID} for topic in found["Responses"]]
    if only_rights and not errors(found) & REFUSALS:
        return "not refused"
    return shown(found) or "nothing"


def questions(api, versions, there):
    """Returns what to ask of an API: a title, the version, the world, the fields, and whether only refusals count."""
    of = {"DeleteTopics": Victim, "DeleteGroups": Victim, "OffsetDelete": Spared}.get(api, lambda world: world)
    of = (Queue if api.endswith("ShareGroupOffsets") else of)(there)
    asked = set()
    for version in sorted({versions[0], *MORE_VERSIONS.get(api, []), versions[1]}):
        gone = f"{PREFIX}no-{api}-{version}"
        for case, given in CASES.get(api, {"": {}}).items():
            if not has(given.get("versions", "0+"), version):
                continue
            given = {**given}
            only_rights = given.pop("rights", False)
            given.pop("versions", None)
            for about, world in (("", of), ("that is not there", World(gone, bytes(15) + b"\7", gone, gone))):
                request = PROTOCOL.request(api, version, fill(PROTOCOL.requests[api].fields, version, world, given))
                # Many requests are about nothing that can be missing, and some cases are the same in old versions.
                if request not in asked:
                    asked.add(request)
                    yield " ".join(filter(None, (api, str(version), case, about))), version, world, given, only_rights


def main():
    needed, without = read_table()
    listed = {each["ApiKey"]: (each["MinVersion"], each["MaxVersion"]) for each in ADMIN.answer("ApiVersions", 0, {})["ApiKeys"]}
    served = {PROTOCOL.names[key] for key in listed}
    unknown, left = served - needed.keys() - without.keys(), (needed.keys() | without.keys()) & PROTOCOL.requests.keys() - served
    # Listed only with a subscription to client metrics.
    left -= {"GetTelemetrySubscriptions", "PushTelemetry"}
    if unknown or left:
        sys.exit(f"{TABLE.name} lacks {sorted(unknown)}, and has {sorted(left)}, which the broker does not serve")
    rights = sorted({right for each in needed.values() for right in each} | {("TransactionalId", "TwoPhaseCommit")})
    users = make_users(rights)
    there = make_world("there")
    for key, versions in sorted(listed.items()):
        api = PROTOCOL.names[key]
        # Those who log in, and those who get no answer, have no rights to compare.
        if "login" in without.get(api, "") or "refused to everybody" in without.get(api, ""):
            continue
        versions = max(versions[0], PROTOCOL.oldest(api)), versions[1]
        if api == "DescribeDelegationToken":
            wait_for_tokens()
        for title, version, world, given, only_rights in questions(api, versions, there):
            answer = lambda user: ask(users[user], api, version, world, given, only_rights)
            nobodys = answer("nobody")
            print(f"{title}, nobody: {nobodys}")
            # Each of those refusals takes a timeout. The request that names a user tries all rights.
            for kind, operation in rights if given.get("Users", "") is not None else sorted(needed[api]):
                if (got := answer(f"{kind}.{operation}")) != nobodys:
                    print(f"{title}, only {operation} on {kind}: {got}")
            alls = answer("all")
            print(f"{title}, all: {alls}")
            for kind, operation in sorted(needed.get(api, ())):
                if (got := answer(f"but.{kind}.{operation}")) != alls:
                    print(f"{title}, all but {operation} on {kind}: {got}", flush=True)


if __name__ == "__main__":
    ADDRESS, PASSWORD = sys.argv[1], os.environ["SECURE_PASSWORD"]
    PROTOCOL = Protocol(sys.argv[2])
    ADMIN = User("admin")
    main()
