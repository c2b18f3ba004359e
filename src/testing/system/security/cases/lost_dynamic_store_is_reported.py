"""The file of a dynamic key store is gone when the broker restarts, so it shows the certificate of its configuration file again.

`coreline status` must say so and fail, without any client at that listener, and pass when the file is back. With --control, it stays.
"""

from harness.nodes import BINARY, attempt, run, until, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish


def report() -> list[str]:
    return [line.strip() for line in attempt(BINARY, "status", "--bootstrap-server", cluster.servers).stdout.splitlines() if "is stuck" in line]


with Cluster(*ONE, "ssl.keystore.type=PEM", count=1) as cluster:
    old, new, away = (cluster.home / name for name in ("old/127.0.0.1.pem", "new/127.0.0.1.pem", "away.pem"))
    for store in old, new:
        run(BINARY, "tls", "init", store.parent, "--host", "127.0.0.1")
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SSL://{cluster.address(1, 3)}"
    cluster.configure({"listeners": listeners, "ssl.keystore.location": old})
    cluster.begin(90)
    cluster.run("setting", "set", f"listener.name.ssl.ssl.keystore.location={new}", "--broker", 1)
    cluster.stop(1)
    CONTROL or new.rename(away)
    cluster.start(1)
    found = wait_for(report, 5 if CONTROL else 30, pause=1)
    if CONTROL:
        finish(not found, f"the status says {found}")
    is_reported = len(found) == 1 and "stores of listener ssl" in found[0] and f"{new} cannot be read" in found[0] and not cluster.is_healthy()
    away.rename(new)
    until("the status passes again", cluster.is_healthy, 60, pause=1)
    finish(is_reported, f"the status has said {found}")
