"""A topic that comes back under another name must not be open to others without a word, and a restore must name missing permissions.

A user may read the prefix `hr.`, except `hr.salaries`.

Expected: `restore` and `undelete` refuse, print a command that keeps the denial, and say nothing once it has run. The restore of a
user who lacks permissions names them, and creates nothing. With --control, the denial is a prefix that covers the new names.
"""

import re
import shlex

from confluent_kafka import Consumer, TopicPartition
from harness.nodes.ports import reserve_ports
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import cli, single

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
TRASH = ["coreline.topic.trash.ms=3600000", "coreline.topic.trash.min.free.percent=0"]

with single(*BACKUPS, *AUTH, *TRASH, "sasl.enabled.mechanisms=PLAIN") as cluster:
    apps, login = f"127.0.0.1:{reserve_ports()}", cluster.home / "guest"
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},APPS://{apps}"
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT"
    cluster.configure(f"listeners={listeners}", f"advertised.listeners={listeners}", protocols)
    cluster.configure(f'listener.name.apps.plain.sasl.jaas.config={MODULE} user_guest="secret";')
    login.write_text(f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username="guest" password="secret";')
    guest, admin = ["--bootstrap-server", apps, "--command-config", str(login)], ["--bootstrap-server", cluster.servers]
    cluster.begin()
    cluster.create("hr.salaries", [[1]])
    cluster.run("produce", "hr.salaries", input="secret\n")
    group = Consumer(cluster.client(group_id="payroll"))
    group.committed([TopicPartition("hr.salaries", 0)], timeout=60)
    group.commit(offsets=[TopicPartition("hr.salaries", 0, 1)], asynchronous=False)
    group.close()

    def allow(operation: str, *resource: str) -> None:
        cluster.run("acl", "add", "--allow-principal", "User:guest", "--operation", operation, *resource)

    prefixed = ["--resource-pattern-type", "prefixed"]
    allow("Read", "--topic", "hr.", *prefixed)
    for operation in "Read", "DescribeConfigs":
        cluster.run("acl", "add", "--deny-principal", "User:guest", "--operation", operation, "--topic", "hr.salaries", *prefixed * CONTROL)
    after_backups(cluster)
    restore = ["restore", "--config", str(cluster[1].config), "--topic", "hr.salaries", "--as"]

    def refusal() -> str:
        code, text = cli(*restore, "hr.copy", "--execute", *guest)
        assert code != 0 and "hr.copy" not in cluster.run("topic", "list"), text
        return text

    assert "ALTER on the cluster; CREATE on topic hr.copy; DESCRIBE_CONFIGS on topic hr.copy; ALTER_CONFIGS" in refusal()
    allow("Alter", "--cluster")
    allow("All", "--topic", "hr.copy")
    assert "missing: READ on group payroll" in refusal()
    assert cli(*restore, "hr.copy", "--execute", "--no-groups", "--force", *guest)[0] == 0

    cluster.run("topic", "delete", "hr.salaries")
    undelete = ["topic", "undelete", "hr.salaries", "--as", "hr.salaries-old"]
    for first, second in ([*restore, "hr.salaries-restored"], ["--execute"]), (undelete + ["--dry-run"] * CONTROL, []):
        code, text = cli(*first, *second * (not CONTROL), *admin)
        assert (code == 0) == CONTROL, text
        commands = re.findall("coreline (acl add .*)", text)
        assert len(commands) == (0 if CONTROL else 2), commands
        for command in commands:
            cluster.run(*shlex.split(command))
        code, text = cli(*(first + second if second else undelete), *admin)
        assert code == 0 and "ACL" not in text, text
    opened = [name for name in ("hr.salaries-restored", "hr.salaries-old") if "secret" in cli("consume", name, "--exit", *guest)[1]]
finish(not opened, f"the denied user reads {opened}")
