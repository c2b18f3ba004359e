"""Scaling that does not go as planned."""

import json
from pathlib import Path

from system.kubernetes.checks import check, eventually
from system.kubernetes.load import Load
from system.kubernetes.release import NAME, SERVICE, Release


def undo(home: Path, program: Path) -> None:
    release = Release(home, program, {})
    release.install()
    load = Load({"bootstrap.servers": f"{SERVICE}:9092"})
    release.kubelet.faults.down.add(f"{NAME}-4")
    release.upgrade("helm adds 2 pods, of which one never starts", waits=False, replicas=5)
    eventually("the other one has replicas", lambda: release.replicas()[3] > 0)
    release.scale_down(3)
    release.kubelet.faults.down.clear()
    release.scale_up(5)
    release.scale_down(3)
    check("a rollback adds the brokers again", *release.helm("rollback", NAME))
    check("they are registered", len(release.status()["brokers"]) == 5)
    load.finish()


def refill(home: Path, program: Path) -> None:
    release = Release(home, program, {})
    release.install()
    release.scale_up(5)

    def leaders() -> list[int]:
        return [partition["leader"] for partition in json.loads(release.coreline("topic", "describe", "single", "--json"))[0]["partitions"]]

    def join_again() -> None:
        # Below format level 1, the restart alone has this effect.
        release.coreline("broker", "recommission", 4)
        release.kubelet.nodes()[f"{NAME}-4"].kill()
        eventually("broker 4 has joined again", lambda: 4 in [broker["id"] for broker in release.status()["brokers"]])
        release.coreline("topic", "create", "single", "--partitions", 12, "--replication-factor", 1)
        check("it has the only replica of a partition", 4 in leaders(), leaders())

    # Broker 4 is done then.
    release.kubelet.faults.before_step["wait-3"] = join_again
    release.scale_down(3)
    check("no partition went with its pod", set(leaders()) <= {0, 1, 2}, leaders())
