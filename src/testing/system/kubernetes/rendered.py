"""The chart without Helm's access to the cluster: `helm template`, and a stand-in for a sync of Argo CD."""

import json
import re
from pathlib import Path

from system.kubernetes.checks import check, check_refused, eventually, run
from system.kubernetes.kubelet import CORE, NAMESPACE
from system.kubernetes.load import Load
from system.kubernetes.release import NAME, SERVICE, SMALL, STATEFUL_SET, Release

APPLY = "?fieldManager=sync&force=true"


def path_of(manifest: str) -> str:
    version, kind, name = (re.findall(rf'^{key}: "?([^"\n]+)', manifest, re.MULTILINE)[0] for key in ("apiVersion", "kind", "  name"))
    group = "/api/v1" if version == "v1" else f"/apis/{version}"
    scope = "" if kind.startswith("Validating") else f"/namespaces/{NAMESPACE}"
    return f"{group}{scope}/{re.sub('y$', 'ie', kind.lower())}s/{name}"


class Synced(Release):
    """Runs the hooks before each sync, applies all other objects even if one is refused, and prunes after a success."""

    _applied: frozenset[str] = frozenset()

    def _run_hook(self, manifest: str) -> bool:
        path = path_of(manifest)
        self.api.call("PATCH", path + APPLY, manifest)
        ended = eventually("the hook has ended", lambda: self.api.call("GET", path)["status"].get("conditions"))
        self.api.delete(path)
        return ended[0]["type"] in ("SuccessCriteriaMet", "Complete")

    def try_upgrade(self, waits: bool = True, **changes: object) -> tuple[bool, str]:
        text = run("helm", "template", NAME, self.chart, f"--namespace={NAMESPACE}", "--kube-version=1.34.0", self.values_flag(changes))
        manifests = [manifest for manifest in text.split("---\n") if "\nkind: " in manifest]
        if not all(self._run_hook(manifest) for manifest in manifests if "helm.sh/hook: pre-upgrade" in manifest):
            return False, "a hook has failed"
        objects = {path_of(manifest): manifest for manifest in manifests if "helm.sh/hook" not in manifest}
        outcomes = [self.api.attempt("PATCH", path + APPLY, manifest) for path, manifest in objects.items()]
        self._applied |= set(objects)
        if refusals := [output for succeeded, output in outcomes if not succeeded]:
            return False, "\n".join(refusals)
        for path in self._applied - set(objects):
            self.api.delete(path)
        self._applied = frozenset(objects)
        if waits:
            self.wait_for_pods("the sync is complete")
        return True, ""


def rendered(home: Path, program: Path) -> None:
    elsewhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["node-0"]}]}
    apart = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "database"}}}
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    values = {
        "serviceAccount": {"create": True, "annotations": {"example.test/role": "tiers"}},
        "labels": {"team": "data"},
        "podLabels": {"tier": "1"},
        "env": [{"name": "PARTITIONS", "value": "7"}],
        "config": SMALL | {"num.partitions": "${env:PARTITIONS}"},
        "affinity": {"nodeAffinity": {required: {"nodeSelectorTerms": [elsewhere]}}, "podAntiAffinity": {required: [apart]}},
    }
    release = Synced(home, program, values)
    release.install()
    api, pods = release.api, release.api.items(f"{CORE}/pods?labelSelector=team%3Ddata,tier%3D1")
    check("the pods have the labels and the service account", [pod["spec"]["serviceAccountName"] for pod in pods] == [NAME] * 3)
    check("that has its annotation", api.call("GET", f"{CORE}/serviceaccounts/{NAME}")["metadata"]["annotations"] == {"example.test/role": "tiers"})
    check("the pods avoid a node, and each other", len({pod["spec"]["nodeName"] for pod in pods} - {"node-0"}) == 3)
    check("both rules of anti-affinity apply", len(pods[0]["spec"]["affinity"]["podAntiAffinity"][required]) == 2)
    check("no selector has the labels", "team" not in api.call("GET", STATEFUL_SET)["spec"]["selector"]["matchLabels"])
    release.coreline("topic", "create", "seven")
    check("a setting comes from a variable", len(json.loads(release.coreline("topic", "describe", "seven", "--json"))[0]["partitions"]) == 7)

    load, before, files = Load({"bootstrap.servers": f"{SERVICE}:9092"}), release.kubelet.nodes(), api.call("GET", f"{CORE}/configmaps/{NAME}")["data"]
    for reason, changes in {
        "clusterId cannot be changed": {"clusterId": "A" * 22},
        "controllers cannot be changed after the installation: expected 3, got 1": {"controllers": 1},
        "storage cannot be changed": {"storage": {"volumes": 2}},
        "stopped=true": {"tls": {"secretName": "tls"}},
    }.items():
        check_refused(f"{changes} is refused", release.try_upgrade(**changes), reason)
        check("the pods and their files are unchanged", release.kubelet.nodes() == before and api.call("GET", f"{CORE}/configmaps/{NAME}")["data"] == files)

    release.scale_up(4)
    check_refused("scaling down needs scaling.from", release.try_upgrade(replicas=3), "scaling.from")
    release.values["scaling"] = {"from": 4}
    release.scale_down(3)
    generation = api.call("GET", STATEFUL_SET)["metadata"]["generation"]
    release.upgrade("a further sync succeeds with scaling.from")
    check("it changes nothing", api.call("GET", STATEFUL_SET)["metadata"]["generation"] == generation and release.kubelet.nodes() == before)
    release.scale_up(4)
    release.scale_down(3)
    load.finish()
    release.upgrade("a sync stops the cluster", stopped=True)
    release.upgrade("TLS may be enabled then", tls={"secretName": "tls"})
