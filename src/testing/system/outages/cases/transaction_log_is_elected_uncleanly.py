"""The cluster's default for unclean elections must not apply to __transaction_state. Kafka turns them off on that topic.

A cluster has unclean.leader.election.enable=true for its logs, and false for the topic payments, whose brokers never stop.
The brokers of the transaction log are shut down gracefully, one after the other, and start in the same order. An
application ends meanwhile, with an open transaction.

Expected: the transaction is aborted after its timeout of 10 s, and later records can be read.
With --control, __transaction_state is given Kafka's setting.
"""

# tests: rotating
from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for

SETTINGS = ["coreline.cores=1", "coreline.journal.bytes=16777216", "unclean.leader.election.enable=true", "transaction.state.log.num.partitions=1"]
STATE = "__transaction_state"


def is_in_sync():
    return [isr for _, isr in cluster.partitions(STATE, 1)] == [[3, 4, 5]]


with Cluster(*SETTINGS, count=5) as cluster:
    cluster.begin()
    server = f"--bootstrap-server=127.0.0.1:{cluster.port(1)}"
    cluster.create("payments", [[1, 2]], unclean_leader_election_enable="false")
    application = Producer(cluster.client(1, transactional_id="billing", transaction_timeout_ms=10000))
    application.init_transactions(30)
    run(BINARY, "reassignment", "start", f"{STATE}-0=3,4,5", server)
    if CONTROL:
        run(BINARY, "topic", "alter", STATE, "--config", "unclean.leader.election.enable=false", server)
    assert wait_for(is_in_sync, 60)
    cluster.stop(5)
    application.begin_transaction()
    application.produce("payments", b"open")
    assert application.flush(10) == 0
    cluster.stop(4)
    cluster.stop(3)
    for node in 5, 4, 3:
        cluster.start(node)
    assert wait_for(is_in_sync, 60)
    assert cluster.produce("payments", [0] * 20, 100) == 20
    count = wait_for(lambda: cluster.readable("payments", 5), 45) or 0
finish(count == 20, f"{count} of 20 later records can be read with read_committed")
