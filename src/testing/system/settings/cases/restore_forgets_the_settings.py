"""A restore and a rehearsal must carry the settings of the cluster along, and must not serve everybody unnoticed.

The file of production has an authorizer, a trash, a long retention of offsets and no automatic topic creation. The new files have only the store.

Expected: the restore refuses until the file says that no authorizer is meant. The new nodes have production's other settings.
With --control, the new files have the authorizer.
"""

# tests: rotating
import json

from harness.cases.three_nodes import BINARY, CONTROL, attempt, finish, new_home, run, until
from harness.nodes import Node

SECURITY = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
CARRIED = {"auto.create.topics.enable": "false", "coreline.topic.trash.ms": "5000", "offsets.retention.minutes": "99999", "coreline.backup.interval.ms": "500"}

home = new_home()
(home / "bucket").mkdir()
common = ["coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", f"coreline.remote.storage.url=file://{home}/bucket"]
nodes = [Node(home, "production", *common, SECURITY, CARRIED)]
try:
    nodes[0].start().run("topic", "create", "salaries")
    until("the topic is in a backup", lambda: "salaries" in attempt(BINARY, "restore", "--config", nodes[0].config).stdout)
    nodes[0].stop()
    for name, flags in ("rehearsal", ["--rehearse"]), ("restored", []):
        nodes.append(node := Node(home, name, *common, SECURITY if CONTROL else {}))
        command = [BINARY, "restore", "--config", str(node.config), "--execute", "--force", *flags]
        if not CONTROL:
            refused = attempt(*command)
            assert refused.returncode == 1 and "would serve all records to every client" in refused.stderr, refused
            node.configure({"authorizer.class.name": ""})
        run(*command)
        found = {row["key"]: row["value"] for row in json.loads(node.start().run("setting", "list", *CARRIED, "--json"))}
        assert found == CARRIED, (name, found)
        node.stop()
finally:
    for node in nodes:
        node.end()
finish(True, "the rehearsal and the restored node have the settings of production")
