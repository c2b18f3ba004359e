"""Each API and each HTTP route that changes something must leave one audit event with its user, in valid OCSF.

The APIs are those that src/audit/testdata/apis.txt lists as changes, and the routes of the REST proxy are those of its OpenAPI
description. One without a step here fails the program. The console has no way of its own to change anything: it must send its
requests in the name of its user. With --control only a topic is created.
"""

import re
import struct
from pathlib import Path

import requests
from system.security.audit_events import USERS, Raw, client, find, read, secure, summary, text, validate
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import Node
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish, run, until, wait_for
from harness.cases.with_store import attach_store

SOURCE = Path(__file__).parents[4]
ADMIN = ("admin", USERS["admin"])
# They read, and only these may act in the name of the node. The first is the registry, which records its changes itself.
AS_NODE = {"app.rs", "console/transactions/hanging.rs", "sampler.rs"}
ONE_ITEM = struct.pack(">i", 1)

with Cluster("coreline.audit.enable=true", "coreline.journal.preallocate=off", "coreline.topic.trash.ms=600000", initial_controllers=True) as cluster:
    attach_store(cluster)
    cluster.configure("coreline.backup.interval.ms=3600000")
    properties = secure(cluster)
    server, url, wrong, covered = cluster.address(1, 4), f"http://{cluster.address(1, 3)}", [], set()
    until("the log exists", lambda: attempt(BINARY, "audit", "--bootstrap-server", server).returncode == 0)

    def command(line, input=""):
        words = line.split() if line.startswith("kafka-") else [BINARY, *line.split()]
        words += ["--command-config", properties] * line.startswith("kafka-")
        return run(*words, "--bootstrap-server", server, input=input)

    def step(api, message, name, act, kind="change", count=1):
        """Runs a command or a function, and looks for its new events."""
        known = {event["metadata"]["uid"] for event in read(server)}
        result = command(act) if isinstance(act, str) else act()
        wanted = (kind, "admin", api, message, name)

        def new():
            return [e for e in read(server) if e["metadata"]["uid"] not in known and all(w in (None, s) for w, s in zip(wanted, summary(e)))]

        found = wait_for(new, 15)
        wrong.extend([f"{api} {message}: {len(found)} events"] * (not found or count not in (None, len(found))))
        covered.add(api)
        return result

    step("CreateTopics", "topic created", "orders", "topic create orders --partitions 1")
    if CONTROL:
        finish(not wrong, str(wrong))
    run(BINARY, "produce", "orders", "--key-separator", ":", "--bootstrap-server", server, input="".join(f"{key}:1\n" for key in range(10)))
    leader = cluster.partitions("orders", 1)[0][0]
    raw = Raw(cluster.address(leader, 4), "admin")
    step("Metadata", "topic created", "implicit", lambda: raw.ask(3, 4, ONE_ITEM + text("implicit") + b"\1"))
    step("DeleteTopics", "topic deleted", "implicit", "topic delete implicit")
    step("ManageTrash", "topic purged", "implicit", "topic purge implicit")
    step("IncrementalAlterConfigs", "settings changed", "orders", "topic alter orders --config retention.ms=100000000")
    step("IncrementalAlterConfigs", "log levels changed", "2", "log-level coreline.io=info --broker 2")
    legacy = ONE_ITEM + b"\2" + text("orders") + ONE_ITEM + text("cleanup.policy") + text("compact,delete") + b"\0"
    step("AlterConfigs", "settings changed", "orders", lambda: raw.ask(33, 1, legacy))
    step("UpdateFeatures", "feature level changed", "transaction.version", "feature downgrade transaction.version=1")
    acl = "--allow-principal User:alice --operation Read --topic orders"
    step("CreateAcls", "ACL created", "TOPIC LITERAL orders", f"acl add {acl}")
    step("DeleteAcls", "ACL deleted", "TOPIC LITERAL orders", f"acl remove {acl}")
    step("AlterClientQuotas", "quota changed", "user alice", "quota set --user alice producer_byte_rate=10MiB")
    step("AlterUserScramCredentials", "credential changed", "user bob", lambda: command("user create bob --mechanism SCRAM-SHA-256", input="bob-secret\n"))
    step("DescribeConnections", "connections closed", "User:bob", "user disconnect bob", count=None)
    step("AlterRoles", "role changed", "staff", "role add staff bob")
    token = step("CreateDelegationToken", "token created", None, "kafka-delegation-tokens --create --max-life-time-period -1")
    hmac = re.search(r"\S{86}==", token)[0]
    step("RenewDelegationToken", "token expiry changed", None, f"kafka-delegation-tokens --renew --renew-time-period -1 --hmac {hmac}")
    step("ExpireDelegationToken", "token removed", None, f"kafka-delegation-tokens --expire --expiry-time-period -1 --hmac {hmac}")
    step("CompactTopic", "compaction started", "orders", lambda: raw.ask(32001, 0, text("orders") + struct.pack(">i?", 0, True)))
    step("BackupCall", "backup requested", "", "backup create")
    step("MovePartition", "partition moved", "orders", lambda: raw.ask(32003, 0, text("orders") + struct.pack(">ii", 0, 1)))
    to_dir = ONE_ITEM + text(str(cluster[leader].data)) + ONE_ITEM + text("orders") + ONE_ITEM + bytes(4)
    step("AlterReplicaLogDirs", "replica moved", "orders", lambda: raw.ask(34, 1, to_dir))
    step("DeleteRecords", "records deleted", "orders", "topic delete-records orders --before 5")

    consumer = Consumer(client(server, "admin") | {"group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 6)], asynchronous=False)
    outsider = consumer.consumer_group_metadata()
    consumer.close()
    assert find(server, "change", "admin", "OffsetCommit")
    step("OffsetCommit", "offsets reset", "billing", "group reset billing --all-topics --to-latest --execute")
    step("OffsetDelete", "offsets deleted", "billing", "group delete-offsets billing --topic orders")
    command("group reset billing --topic orders --to-latest --execute")
    step("DeleteGroups", "group deleted", "billing", "group delete billing")
    step("AlterShareGroupOffsets", "offsets reset", "workers", "kafka-share-groups --reset-offsets --group workers --topic orders --to-earliest --execute")
    step("ShareFetch", "topic read", "orders", "consume orders --share workers --max-messages 1", kind="access", count=None)
    step("DeleteShareGroupOffsets", "offsets deleted", "workers", "kafka-share-groups --delete-offsets --group workers --topic orders")
    step("DiscardUnreadable", "unreadable records discarded", "billing", lambda: raw.ask(32035, 0, b"\0" + text("billing") + b"\0"))
    step("RedriveRecords", "dead letters redriven", "workers", lambda: raw.ask(32027, 0, text("workers") + text("orders") + bytes(57)))

    producer = Producer(client(server, "admin") | {"transactional.id": "payments"})
    producer.init_transactions(60)
    producer.begin_transaction()
    step("TxnOffsetCommit", "offsets reset", "billing", lambda: producer.send_offsets_to_transaction([TopicPartition("orders", 0, 5)], outsider, 60))
    producer.commit_transaction(60)
    offsets = []
    for is_first in True, False:
        producer.begin_transaction()
        producer.produce("orders", b"1", key=b"1", on_delivery=lambda _, record: offsets.append(record.offset()))
        producer.flush(60)
        if is_first:
            producer.commit_transaction(60)
    start = offsets[1]
    step("WriteTxnMarkers", "transaction ended", "orders", f"transaction abort --topic orders --partition 0 --start-offset {start}")
    wrong += ["the markers of a coordinator are audited"] * (len(find(server, None, None, "WriteTxnMarkers")) != 1)
    step("InitProducerId", "transaction aborted", "payments", "transaction abort payments")

    others = [i for i in cluster.ids if i != leader]
    step("AlterPartitionReassignments", "partitions reassigned", "orders", f"reassignment start orders-0={others[0]},{others[1]},{leader}")
    step("ElectLeaders", "leaders elected", "orders", "kafka-leader-election --election-type preferred --topic orders --partition 0")
    step("CreatePartitions", "partitions added", "orders", "topic alter orders --partitions 2")
    step("AlterBalance", "balancer", None, "broker maintenance 3 on", count=None)
    command("broker maintenance 3 off")
    step("RemoveRaftVoter", "voter removed", "3", "quorum remove 3 --allow-two-voters")
    add = [BINARY, "quorum", "add", "--config", cluster[3].config, "--bootstrap-server", server]
    step("AddRaftVoter", "voter added", "3", lambda: until("node 3 has caught up", lambda: attempt(*add).returncode == 0), count=None)
    source = Node(cluster.home, "source", *ONE).start()
    step("AlterMirror", "mirror changed", "old", f"mirror create old --from {source.address}", count=None)
    step("AlterMirror", "mirror changed", "old", "mirror delete old", count=None)
    source.kill()

    def http(method, path, body=None, content_type="application/json"):
        def send():
            response = requests.request(method, url + path, json=body, auth=ADMIN, headers={"Content-Type": content_type})
            assert response.ok, (method, path, response.text)

        return send

    step("SchemaRegistry", "schema registered", "orders-value", http("POST", "/subjects/orders-value/versions", {"schema": '"string"'}))
    step("SchemaRegistry", "schema settings changed", "orders-value", http("PUT", "/config/orders-value", {"compatibility": "NONE"}))
    step("SchemaRegistry", "schema settings changed", "", http("PUT", "/mode", {"mode": "READWRITE"}))
    step("SchemaRegistry", "schema deleted", "orders-value", http("DELETE", "/subjects/orders-value/versions/latest"))
    wrong += ["a change of the registry is audited twice"] * bool(find(server, "change", None, "Produce", seconds=0))
    step("Produce", "schema settings changed", "", "schema level FULL")

    # Broker 2 leads, so that the HTTP side of broker 1 forwards the records.
    cluster.create("remote", [[2]], min_insync_replicas=1)
    topics, v2, value = f"/v3/clusters/{cluster.cluster_id}/topics", "application/vnd.kafka.json.v2+json", {"value": {"type": "STRING", "data": "1"}}
    changed, written = ("IncrementalAlterConfigs", "settings changed", "rest"), ("Produce", "topic written")
    step("CreateTopics", "topic created", "rest", http("POST", topics, {"topic_name": "rest", "partitions_count": 1}))
    step("CreatePartitions", "partitions added", "rest", http("PATCH", f"{topics}/rest", {"partitions_count": 2}))
    step(*changed, http("POST", f"{topics}/rest/configs:alter", {"data": [{"name": "retention.ms", "value": "1000000"}]}))
    step(*changed, http("PUT", f"{topics}/rest/configs/retention.ms", {"value": "2000000"}))
    step(*changed, http("DELETE", f"{topics}/rest/configs/retention.ms"))
    step(*written, "remote", http("POST", "/topics/remote", {"records": [{"value": 1}]}, v2), kind="access")
    for name, path, body, content_type in [
        ("a", "/topics/a/partitions/0", {"records": [{"value": 1}]}, v2),
        ("b", f"{topics}/b/records", value, "application/json"),
        ("c", f"{topics}/c/records:batch", {"entries": [{"id": "1", **value}]}, "application/json"),
    ]:
        cluster.create(name, [[1, 2, 3]])
        step(*written, name, http("POST", path, body, content_type), kind="access")
    http("POST", "/consumers/web", {"name": "one"})()
    offsets = {"offsets": [{"topic": "remote", "partition": 0, "offset": 0}]}
    step("OffsetCommit", "offsets reset", "web", http("POST", "/consumers/web/instances/one/offsets", offsets))
    step("DeleteTopics", "topic deleted", "rest", http("DELETE", f"{topics}/rest"))
    topic = "/v3/clusters/{cluster_id}/topics/{topic}"
    routes = {"post /topics/{topic}", "post /topics/{topic}/partitions/{partition}", "post /v3/clusters/{cluster_id}/topics", f"patch {topic}"}
    routes |= {f"delete {topic}", f"post {topic}/records", f"post {topic}/records:batch", f"post {topic}/configs:alter"}
    routes |= {f"put {topic}/configs/{{config}}", f"delete {topic}/configs/{{config}}", "post /consumers/{group}/instances/{instance}/offsets"}
    for path, item in requests.get(f"{url}/openapi.json", auth=ADMIN).json()["paths"].items():
        # The other routes of consumers change only the instance in the proxy's memory.
        is_of_instance = re.fullmatch(r"/consumers/{group}(/instances/{instance}(/subscription|/assignments|/positions.*)?)?", path)
        wrong += [f"{m} {path} has no step" for m in set(item) - {"get", "parameters"} if f"{m} {path}" not in routes and not is_of_instance]

    def console():
        requests.post(f"{url}/console/actions/delete-topic", data={"topic": "a", "confirm": "a", "step": "apply"}, auth=ADMIN).raise_for_status()

    step("DeleteTopics", "topic deleted", "a", console)
    as_node = {str(file.relative_to(SOURCE / "web")) for file in (SOURCE / "web").rglob("*.rs") if "Asker::Node" in file.read_text()}
    wrong += [f"{file} acts in the name of the node" for file in as_node - AS_NODE]
    page = requests.get(f"{url}/console/audit?resource=billing", auth=ADMIN).text
    wrong += ["the console does not find the deletion"] * ("group deleted" not in page or "topic created" in page)

    cluster[3].stop()
    unregister = ["kafka-cluster", "unregister", "--id", "3", "--bootstrap-server", server, "--command-config", properties]
    step("UnregisterBroker", "broker unregistered", "3", lambda: until("it is removed", lambda: attempt(*unregister).returncode == 0), count=None)
    rows = (SOURCE / "audit/testdata/apis.txt").read_text().splitlines()
    wrong += [f"{api} has no step" for row in rows if row.startswith("change: ") for api in row.split()[1:] if api not in covered]

    events = read(server)
    validate(events)
    wrong += [f"{secret} is in the log" for secret in ("admin-secret", "bob-secret", "token-secret", hmac) if secret in str(events)]
    finish(not wrong, f"{len(events)} valid events; {len(wrong)} faults {wrong}")
