"""A mirror must not open protected topics to everyone without a word.

The source allows `salaries` to one user only. The new cluster was started as the migration page says, so it has no authorizer.
Either an outsider cannot read the copy, or `plan`, `create` or `describe` says that the ACLs have no effect here.
With --control, the new cluster has an authorizer.
"""

import os
import re
import subprocess
import time
from confluent_kafka import Consumer, TopicPartition
from three_nodes import BINARY, CONTROL, Cluster, finish, run

PORT = int(os.environ.pop("PORT", 22300))
ONE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]
old, new = Cluster(PORT, *ONE, count=1), Cluster(PORT + 5, *ONE, count=1)
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
GUARDED = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
listeners = f"PLAINTEXT://127.0.0.1:{PORT + 5},CONTROLLER://127.0.0.1:{PORT + 6},APPS://127.0.0.1:{PORT + 8}"
old.settings[1] += GUARDED
new.settings[1] += [
    f"listeners={listeners}",
    f"advertised.listeners={listeners}",
    "sasl.enabled.mechanisms=PLAIN",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
    'listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_outsider="secret";',
    *(GUARDED if CONTROL else []),
]

with old, new:
    old.begin(), new.begin()
    old.create("salaries", [[1]]), old.produce("salaries", [0] * 5, 10)
    run(BINARY, "acl", "add", "--allow-principal", "User:payroll", "--operation", "Read", "--topic", "salaries", "--bootstrap-server", f"127.0.0.1:{PORT}")
    said = ""
    for words in ["plan", "--from", f"127.0.0.1:{PORT}"], ["create", "move", "--from", f"127.0.0.1:{PORT}"], ["describe", "move"]:
        said += subprocess.run(
            [BINARY, "mirror", *words, "--bootstrap-server", f"127.0.0.1:{PORT + 5}"], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60
        ).stdout
        time.sleep(2)
    outsider = Consumer(
        {
            **new.client(
                group_id="unused",
                enable_auto_commit=False,
                security_protocol="SASL_PLAINTEXT",
                sasl_mechanism="PLAIN",
                sasl_username="outsider",
                sasl_password="secret",
            ),
            "bootstrap.servers": f"127.0.0.1:{PORT + 8}",
        }
    )
    outsider.assign([TopicPartition("salaries", 0, 0)])
    count = sum(not record.error() for record in outsider.consume(5, 15))
    outsider.close()
is_told = bool(re.search("authorizer|enforce|no effect", said, re.I))
finish(count == 0 or is_told, f"an outsider read {count} of 5 records; about ACLs the commands said {re.findall('.*ACL.*', said)}")
