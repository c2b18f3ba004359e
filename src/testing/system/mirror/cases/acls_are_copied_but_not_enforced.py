"""A mirror must not open protected topics to everyone without a word.

The source allows `salaries` to one user only. The new cluster was started as the migration page says, so it has no authorizer.
Either an outsider cannot read the copy, or `plan`, `create` or `describe` says that the ACLs have no effect here.
With --control, the new cluster has an authorizer.
"""

import re
import subprocess
import time
from confluent_kafka import Consumer, TopicPartition
from harness.nodes import BINARY, run
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair()
listeners = f"PLAINTEXT://{new.address(1)},CONTROLLER://{new.address(1, 1)},APPS://{new.address(1, 3)}"
old.configure(*AUTH)
new[1].configure(
    f"listeners={listeners}",
    "sasl.enabled.mechanisms=PLAIN",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
    'listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_outsider="secret";',
    *(AUTH if CONTROL else []),
)

with old, new:
    old.begin(), new.begin()
    old.create("salaries", [[1]]), old.produce("salaries", [0] * 5, 10)
    run(BINARY, "acl", "add", "--allow-principal", "User:payroll", "--operation", "Read", "--topic", "salaries", "--bootstrap-server", old.address(1))
    said = ""
    for words in ["plan", "--from", old.address(1)], ["create", "move", "--from", old.address(1)], ["describe", "move"]:
        said += subprocess.run(
            [BINARY, "mirror", *words, "--bootstrap-server", new.address(1)], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60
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
            "bootstrap.servers": new.address(1, 3),
        }
    )
    outsider.assign([TopicPartition("salaries", 0, 0)])
    count = sum(not record.error() for record in outsider.consume(5, 15))
    outsider.close()
is_told = bool(re.search("authorizer|enforce|no effect", said, re.I))
finish(count == 0 or is_told, f"an outsider read {count} of 5 records; about ACLs the commands said {re.findall('.*ACL.*', said)}")
