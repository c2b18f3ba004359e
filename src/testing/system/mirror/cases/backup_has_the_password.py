"""Without an encryption key, a backup must not have the password of a mirror.

The restored cluster names the mirror, and can promote it by force without the password. With --control, it gets the password again.
"""

import json
import shutil

from system.mirror.move_steps import fill, login, must, with_logins
from system.mirror.registries import says
from harness.nodes import BINARY, run, until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.two_clusters import pair
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import attach_store

old, new = pair()
new.configure(*BACKUPS)
# The metadata has a secret as a list of numbers.
PASSWORD = ",".join(map(str, b'password="secret"')).encode()


def has_password(folder):
    return any(PASSWORD in path.read_bytes() for path in folder.rglob("*") if path.is_file())


with with_logins(old), new, Cluster(*ONE, count=1) as restored:
    store, source = attach_store(new), ["--from", old.address(1, 3), "--source-config", login(old, "mirror")]
    old.begin(90), new.begin(90), fill(old, "orders"), must(new, "create", "m", *source)
    until("the topic is copied", lambda: new.readable("orders") == 100, 60)
    after_backups(new, 2), new.kill(1)
    found = {"the search works": has_password(new[1].data / "__cluster_metadata-0"), "the backup lacks it": not has_password(store)}
    shutil.copytree(store, restored.home / "store")
    restored.configure({"coreline.remote.storage.url": f"file://{restored.home}/store"})
    plan = json.loads(run(BINARY, "restore", "--config", restored[1].config, "--execute", "--force", "--json"))
    found["the plan names it"] = plan["credentials_to_set_again"] == ["the source credentials of mirror m"]
    restored.start(1)
    says(restored, 1, "the backup has left out the credentials", "status")
    if CONTROL:
        must(restored, "alter", "m", *source), must(restored, "promote", "m")
    else:
        must(restored, "promote", "m", "--force")
    restored.run("produce", "orders", input="x\n")
    found["it has all records"] = restored.readable("orders") == 101
finish(all(found.values()), str(found))
