"""Upgrades while a pod is down, broken revisions, an outage of all pods, and an upgrade from the released chart."""

from pathlib import Path

from system.kubernetes.checks import TOP, check, check_refused, eventually, run
from system.kubernetes.kubelet import CORE, MISSING_IMAGE
from system.kubernetes.load import Load
from system.kubernetes.release import CHART, NAME, SERVICE, STATEFUL_SET, Release

RELEASED_COMMIT = "b1b18319"
REFUSAL = "is not replaced while"


def check_rollout_waits(release: Release, down: str, **changes: object) -> None:
    """Begins an upgrade while a pod is down."""

    def refusals() -> int:
        # After 25 events of one object, Kubernetes records only 1 in 5 minutes.
        return (release.runtime.logs / "kube-controller-manager").read_text().count(REFUSAL)

    def has_event() -> bool:
        return any(REFUSAL in event["message"] for event in release.api.items(f"{CORE}/events?fieldSelector=reason%3DFailedDelete"))

    release.take_down(down)
    before, refused = release.kubelet.nodes(), refusals()
    release.upgrade("helm begins an upgrade", waits=False, **changes)
    eventually("the StatefulSet controller has acted", lambda: refusals() > refused or release.kubelet.nodes() != before)
    check("no second pod is stopped", release.kubelet.nodes() == before)
    eventually("an event says why", has_event)


def rollout(home: Path, program: Path) -> None:
    release = Release(home, program, {})
    release.install()
    load, faults, first, last = Load({"bootstrap.servers": f"{SERVICE}:9092"}), release.kubelet.faults, f"{NAME}-0", f"{NAME}-2"
    check_rollout_waits(release, first, image="coreline:2")
    faults.down.clear()
    release.wait_for_pods("the rollout goes on when the pod is back")

    before = release.kubelet.nodes()
    release.upgrade("helm applies an image that does not exist", waits=False, image=MISSING_IMAGE)
    eventually("the last pod has it", lambda: (pod := release.kubelet.nodes().get(last)) and pod.image == MISSING_IMAGE)
    eventually("the others are not ready", lambda: not any(pod.is_ready for pod in release.kubelet.nodes().values()))
    check("helm rolls back", *release.helm("rollback", NAME))
    check("only that pod was replaced", [name for name, pod in before.items() if release.kubelet.nodes()[name] is not pod] == [last])

    release.take_down(last)
    release.upgrade("helm applies a fix for the last pod, which keeps crashing", waits=False, image="coreline:3")
    eventually("that pod is replaced", lambda: (pod := release.kubelet.nodes().get(last)) and pod.image == "coreline:3")
    faults.down.clear()
    release.wait_for_pods("the others follow")
    load.finish()

    check_rollout_waits(release, first, image="coreline:4")
    for name in (first, f"{NAME}-1", last):
        release.api.delete(f"{CORE}/pods/{name}")
    eventually("kubectl may delete all pods", lambda: [pod.image for pod in release.kubelet.nodes().values()] == ["coreline:4"] * 3)
    faults.down.clear()
    release.wait_for_pods("the cluster comes back")
    release.status()

    check_rollout_waits(release, first, image="coreline:5")
    release.upgrade("helm stops the cluster during a rollout that waits", stopped=True)
    eventually("no pod is left", lambda: not release.api.items(f"{CORE}/pods"))
    faults.down.clear()
    check("helm uninstalls it", *release.helm("uninstall", NAME))
    release.upgrade("helm installs it again", stopped=False)
    check_rollout_waits(release, first, image="coreline:6")


def released(home: Path, program: Path) -> None:
    release = Release(home, program, {})
    # The chart has links to files in scripts.
    run("git", "-C", TOP, "archive", f"--output={home}/chart.tar", RELEASED_COMMIT, CHART.relative_to(TOP), "scripts")
    run("tar", "-xf", home / "chart.tar", "-C", home)
    release.chart = home / CHART.relative_to(TOP)
    release.install()
    release.chart = CHART
    load, before = Load({"bootstrap.servers": f"{SERVICE}:9092"}), release.kubelet.nodes()
    release.take_down(f"{NAME}-0")
    check_refused("the first upgrade needs all pods", release.try_upgrade(image="coreline:2"), f"{NAME}-0 is not ready")
    release.kubelet.faults.down.clear()
    release.wait_for_pods("the pod is back")

    template = release.api.call("GET", STATEFUL_SET)["spec"]["template"]
    # With this flag, the values that the new chart adds have no defaults.
    check("helm upgrades the chart", *release.helm("upgrade", NAME, CHART, "--reuse-values"))
    check("that restarts no pod", release.api.call("GET", STATEFUL_SET)["spec"]["template"] == template and release.kubelet.nodes() == before)
    check_rollout_waits(release, f"{NAME}-0", image="coreline:2")
    release.kubelet.faults.down.clear()
    release.wait_for_pods("the rollout goes on when the pod is back")
    check("helm rolls back to the released chart", *release.helm("rollback", NAME, 1))
    load.finish()
