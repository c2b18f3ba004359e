#!/usr/bin/env python3
"""Sends the API versions that Kafka 4.3 and 4.4 have added, and the settings of client metrics. Prints one line for each response.

    newest_probe.py HOST:PORT JARS      JARS: the directory with the jars of Kafka's clients, which have the schemas of all APIs

The lines must be the same on every broker. In a cluster, HOST:PORT must be node 1.
"""

import os
import sys
import time

from system.conformance.kafka_messages import Protocol
from system.conformance.raw_probe import Connection

PATIENCE_S = 60
# The errors of a coordinator that is not ready, and CONCURRENT_TRANSACTIONS.
RETRIABLE = {14, 15, 16, 51}
CLIENT_METRICS = 16


class Broker:
    def __init__(self, address):
        self.address = address

    def ask(self, api, version, **values):
        with Connection(self.address) as connection:
            reader = connection.ask(PROTOCOL.request(api, version, values))
        return PROTOCOL.response(api, version, reader)


def eventually(ask, is_done):
    deadline = time.monotonic() + PATIENCE_S
    while not is_done(response := ask()):
        assert time.monotonic() < deadline, response
        time.sleep(0.05)
    return response


def coordinator(key, kind):
    found = eventually(lambda: FIRST.ask("FindCoordinator", 3, Key=key, KeyType=kind), lambda r: r["ErrorCode"] == 0)
    return Broker(f"{found['Host']}:{found['Port']}")


def expected_node():
    cluster = FIRST.ask("Metadata", 12, Topics=[])["ClusterId"]
    cases = {
        "neither": (None, -1),
        "both": (cluster, 1),
        "another node": (cluster, 7),
        "another cluster": ("another", 1),
        "only the cluster": (cluster, -1),
        "only the node": (None, 1),
    }
    for title, (cluster_id, node) in cases.items():
        response = FIRST.ask("ApiVersions", 5, ClientSoftwareName="probe", ClientSoftwareVersion="1", ClusterId=cluster_id, NodeId=node)
        print(f"ApiVersions 5 names {title}: error {response['ErrorCode']}, lists APIs: {bool(response['ApiKeys'])}")


def log_dirs():
    for result in FIRST.ask("DescribeLogDirs", 5, Topics=[])["Results"]:
        print(f"DescribeLogDirs 5: error {result['ErrorCode']}, cordoned: {result['IsCordoned']}, has a size: {result['TotalBytes'] > 0}")


def codes(response):
    return [partition["ErrorCode"] for topic in response["Topics"] for partition in topic["Partitions"]]


def offsets_in_a_transaction():
    FIRST.ask("CreateTopics", 7, Topics=[{"Name": "nw-t", "NumPartitions": 2, "ReplicationFactor": 1}], timeoutMs=30000)
    groups, transactions = coordinator("nw-g", 0), coordinator("nw-x", 1)
    topic = eventually(lambda: groups.ask("Metadata", 12, Topics=[{"Name": "nw-t"}])["Topics"][0], lambda t: t["ErrorCode"] == 0)["TopicId"]
    init = {"TransactionalId": "nw-x", "TransactionTimeoutMs": 60000}
    producer = eventually(lambda: transactions.ask("InitProducerId", 5, **init), lambda r: r["ErrorCode"] not in RETRIABLE)
    ids = {"TransactionalId": "nw-x", "ProducerId": producer["ProducerId"], "ProducerEpoch": producer["ProducerEpoch"]}

    def commit(title, topics, version=6, **member):
        asked = [{"Name": "nw-t", "TopicId": each, "Partitions": [{"PartitionIndex": p, "CommittedOffset": 40 + p} for p in ps]} for each, ps in topics]
        ask = lambda: groups.ask("TxnOffsetCommit", version, GroupId="nw-g", Topics=asked, **ids, **member)
        response = eventually(ask, lambda r: not RETRIABLE & set(codes(r)))
        names = lambda t: "known" if t.get("TopicId", topic) == topic else t["TopicId"].hex()
        results = sorted((names(t), p["PartitionIndex"], p["ErrorCode"]) for t in response["Topics"] for p in t["Partitions"])
        print(f"TxnOffsetCommit {version} {title}: {results}")

    for version in (5, 6):
        commit("of a member of no group", [(topic, [0])], version, GenerationIdOrMemberEpoch=3, MemberId="m")
    commit("with unknown ids and partitions", [(topic, [0, 5]), (b"\1" * 16, [0]), (bytes(16), [1])])
    join = {"GroupId": "nw-g", "MemberId": "N" * 22, "RebalanceTimeoutMs": 30000, "SubscribedTopicNames": ["nw-t"], "TopicPartitions": []}
    epoch = groups.ask("ConsumerGroupHeartbeat", 1, **join)["MemberEpoch"]
    for version in (5, 6):
        commit("with another epoch", [(topic, [1])], version, GenerationIdOrMemberEpoch=epoch + 5, MemberId="N" * 22)
    commit("of an unknown member", [(topic, [1])], GenerationIdOrMemberEpoch=epoch, MemberId="other")
    commit("of a member", [(topic, [1])], GenerationIdOrMemberEpoch=epoch, MemberId="N" * 22)
    print("EndTxn:", eventually(lambda: transactions.ask("EndTxn", 5, Committed=True, **ids), lambda r: r["ErrorCode"] not in RETRIABLE)["ErrorCode"])
    fetch = {"Groups": [{"GroupId": "nw-g", "Topics": [{"Name": "nw-t", "PartitionIndexes": [0, 1]}]}], "RequireStable": True}
    fetched = eventually(lambda: groups.ask("OffsetFetch", 9, **fetch)["Groups"][0], lambda group: not any(codes(group)))
    print("committed:", [partition["CommittedOffset"] for partition in fetched["Topics"][0]["Partitions"]])
    print("DeleteGroups 3 with a member:", groups.ask("DeleteGroups", 3, GroupsNames=["nw-g"])["Results"])
    groups.ask("ConsumerGroupHeartbeat", 1, GroupId="nw-g", MemberId="N" * 22, MemberEpoch=-1)
    for title in ("without members", "again"):
        print(f"DeleteGroups 3 {title}:", groups.ask("DeleteGroups", 3, GroupsNames=["nw-g"])["Results"])


def subscriptions():
    def change(title, name, *changes):
        configs = [{"Name": key, "ConfigOperation": operation, "Value": value} for key, operation, value in changes]
        response = FIRST.ask("IncrementalAlterConfigs", 1, Resources=[{"ResourceType": CLIENT_METRICS, "ResourceName": name, "Configs": configs}])
        print(f"subscription {title}: error {response['Responses'][0]['ErrorCode']}")

    def describe(name):
        result = FIRST.ask("DescribeConfigs", 4, Resources=[{"ResourceType": CLIENT_METRICS, "ResourceName": name, "ConfigurationKeys": None}])["Results"][0]
        return result["ErrorCode"], sorted((c["Name"], c["Value"], c["ConfigSource"], c["ConfigType"]) for c in result["Configs"])

    print("no subscription:", describe("nw-s"))
    print("no name:", describe(""))
    change("without a name", "", ("interval.ms", 0, "1000"))
    for title, key, value in [
        ("unknown key", "what", "1"),
        ("no number", "interval.ms", "x"),
        ("too often", "interval.ms", "99"),
        ("too seldom", "interval.ms", "3600001"),
        ("unknown selector", "match", "what=1"),
        ("no pattern", "match", "client_id"),
        ("invalid pattern", "match", "client_id=("),
    ]:
        change(title, "nw-s", (key, 0, value))
    change("set", "nw-s", ("metrics", 0, "org.apache.kafka.producer."), ("interval.ms", 0, "2000"), ("match", 0, "client_id=nw-nobody.*"))
    change("changed", "nw-s", ("metrics", 0, "org.apache.kafka.producer.,org.apache.kafka.consumer."))
    print("a subscription:", eventually(lambda: describe("nw-s"), lambda found: "consumer" in str(found)))
    for version in (0, 1):
        print(f"listed in version {version}:", FIRST.ask("ListConfigResources", version, ResourceTypes=[CLIENT_METRICS])["ConfigResources"])
    change("deleted", "nw-s", *[(key, 1, None) for key in ("metrics", "interval.ms", "match")])
    print("a deleted subscription:", eventually(lambda: describe("nw-s"), lambda found: "consumer" not in str(found)))


def main():
    expected_node()
    log_dirs()
    offsets_in_a_transaction()
    # In a cluster, Kafka unregisters a voter unless it is the active controller.
    if os.environ.get("CLUSTER", "1") == "1":
        print("UnregisterController of a voter:", FIRST.ask("UnregisterController", 0, ControllerId=1)["ErrorCode"])
    subscriptions()


if __name__ == "__main__":
    FIRST, PROTOCOL = Broker(sys.argv[1]), Protocol(sys.argv[2])
    main()
