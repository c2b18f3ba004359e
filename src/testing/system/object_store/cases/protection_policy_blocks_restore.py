"""A policy that demands deletion protection must not make its topics impossible to restore.

Expected: the topic is restored with its records and its protection. With --control, the policy only warns.
"""

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups, delete_before
from harness.cases.with_store import cli, single

with single(*BACKUPS) as cluster:
    cluster.begin()
    cluster.create("prod.orders", [[1]])
    cluster.produce("prod.orders", [0] * 5, 10)
    # The restore must set the log start of a protected topic.
    delete_before(cluster, "prod.orders", 2)
    cluster.run("topic", "alter", "prod.orders", "--config", "coreline.deletion.protection=true")
    rules = ["prefixes=prod.", "coreline.deletion.protection=true", f"mode={'warn' if CONTROL else 'enforce'}"]
    cluster.run("setting", "set", *(f"coreline.policy.prod.{rule}" for rule in rules))
    after_backups(cluster)
    cluster.run("restore", "--config", cluster[1].config, "--topic", "prod.orders", "--as", "prod.orders-old", "--execute")
    records, (_, deletion) = cluster.readable("prod.orders-old"), cli("topic", "delete", "prod.orders-old", "--bootstrap-server", cluster.servers)
finish(records == 3 and "is protected" in deletion, f"{records} of 3 records are restored; a deletion says: {deletion}")
