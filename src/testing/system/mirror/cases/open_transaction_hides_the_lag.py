"""A standby that lacks acknowledged records must not report that it is 0 seconds behind.

One transaction stays open at the source, as a hanging one does for ever. Ordinary producers go on writing to that partition. 20 s
later the standby must either have their records, or show its delay in `coreline_mirror_lag_seconds` or among the stopped and
warned partitions: the shipped alerts look at nothing else. With --control, the transaction is committed.
"""

import time
from confluent_kafka import Producer
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()

with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]])
    new.command(1, "mirror", "create", "standby", "--from", old.address(1))
    producer = Producer(old.client(transactional_id="stuck", transaction_timeout_ms=600000))
    producer.init_transactions(40), producer.begin_transaction(), producer.produce("orders", b"first"), producer.flush(20)
    if CONTROL:
        producer.commit_transaction(20)
    acknowledged = old.produce("orders", [0] * 200, 10)
    time.sleep(20)
    topic = new.command(1, "mirror", "describe", "standby")["topics"][0]
    seconds = new.metric(1, "coreline_mirror_lag_seconds")
is_shown = seconds >= 10 or topic["state"] == "stopped" or bool(topic["note"])
finish(topic["lag"] == 0 or is_shown, f"{topic['lag']} offsets are missing 20 s after {acknowledged} records were acknowledged; the lag is {seconds} s")
