"""What the Helm chart renders for OpenShift, IPv6 and extra volumes. test_kubernetes.py runs whole clusters."""

import json
import subprocess
from pathlib import Path

import pytest
import yaml

from harness import tools
from harness.programs import Programs
from system.kubernetes import restricted
from system.kubernetes.containers import HOST_IP, HOST_IPV6
from system.kubernetes.control_plane import Object
from system.kubernetes.release import CHART, NAME, SMALL
from system.kubernetes.test_kubernetes import HELM, NAMESPACES

OPENSHIFT = f"--api-versions={restricted.GROUP}/v1"
DEFAULT_IDS = {"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 1000}
# With these values, the chart renders every kind of pod, container, listener and Service.
EVERYTHING = {
    "replicas": 4,
    "scaling": {"from": 5},
    "tls": {"secretName": "tls"},
    "users": [{"name": "app", "secretName": "app", "acls": ["--producer --topic orders"]}],
    "tieredStorage": {"url": "s3://bucket/prefix"},
    "restore": {"enabled": True},
    "external": {"type": "NodePort"},
    "console": True,
}


def helm_template(values: Object, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [tools.conda("helm", HELM) / "helm", "template", NAME, CHART, "--namespace=default", "--kube-version=1.35.0", "--values=-", *flags]
    return subprocess.run(command, input=json.dumps({"image": "coreline:test"} | values), capture_output=True, text=True)


def render(values: Object, *flags: str) -> list[Object]:
    done = helm_template(values, *flags)
    assert done.returncode == 0, done.stderr
    return [each for each in yaml.safe_load_all(done.stdout) if each]


def refusal(values: Object) -> str:
    done = helm_template(values)
    assert done.returncode != 0, "the values were accepted"
    return done.stderr


def specs(objects: list[Object], kind: str) -> list[Object]:
    return [each["spec"] for each in objects if each["kind"] == kind]


def all_pods(values: Object, *flags: str) -> list[Object]:
    """Returns the spec of the nodes' pods, and then those of the 3 Jobs."""
    objects = render(EVERYTHING | values, *flags)
    pods = [spec["template"]["spec"] for kind in ("StatefulSet", "Job") for spec in specs(objects, kind)]
    assert len(pods) == 4
    return pods


@pytest.mark.parametrize(("own", "name", "created"), [("", f"{NAME}-metrics", 1), ("mine", "mine", 0)])
def test_nodes_and_prometheus_share_a_token(own: str, name: str, created: int) -> None:
    objects = render(EVERYTHING | {"monitoring": {"serviceMonitor": True, "tokenSecretName": own}})
    entry = {"name": name, "key": "token"}
    assert specs(objects, "ServiceMonitor")[0]["endpoints"][0]["authorization"] == {"credentials": entry}
    node = specs(objects, "StatefulSet")[0]["template"]["spec"]["containers"][0]
    assert {"name": "SCRAPE_TOKEN", "valueFrom": {"secretKeyRef": entry}} in node["env"]
    assert "--override=coreline.metrics.token=${env:SCRAPE_TOKEN}" in node["args"]
    assert [each["metadata"]["name"] for each in objects if each["kind"] == "Secret"] == [name] * created


def test_openshift_admits_all_pods() -> None:
    assert [restricted.violations(pod) for pod in all_pods({}, OPENSHIFT)] == [[]] * 4


@pytest.mark.parametrize(
    ("values", "flags", "expected"),
    [
        pytest.param({}, [], DEFAULT_IDS, id="default"),
        pytest.param({}, [OPENSHIFT], {}, id="openshift"),
        pytest.param({"platformAssignsIds": None}, [OPENSHIFT], {}, id="reused-values"),
        pytest.param({"platformAssignsIds": True}, [], {}, id="assigned"),
        pytest.param({"platformAssignsIds": False}, [OPENSHIFT], DEFAULT_IDS, id="not-assigned"),
        pytest.param({"seccompProfile": {"type": "Unconfined"}}, [OPENSHIFT], DEFAULT_IDS, id="another-constraint"),
        pytest.param({"securityContext": {"fsGroup": 1000700000}}, [OPENSHIFT], {"fsGroup": 1000700000}, id="one-id"),
        pytest.param({"securityContext": {"runAsGroup": 0}}, [], DEFAULT_IDS | {"runAsGroup": 0}, id="group-0"),
        pytest.param({"securityContext": {"supplementalGroups": [5]}}, [], DEFAULT_IDS | {"supplementalGroups": [5]}, id="more-groups"),
    ],
)
def test_ids_of_all_pods(values: Object, flags: list[str], expected: Object) -> None:
    for pod in all_pods(values, *flags):
        context = pod["securityContext"]
        assert {key: context[key] for key in (*DEFAULT_IDS, "supplementalGroups") if key in context} == expected
        assert context["runAsNonRoot"]


def test_secrets_are_readable_by_the_group_and_not_by_others() -> None:
    assert {volume["secret"]["defaultMode"] for pod in all_pods({}, OPENSHIFT) for volume in pod["volumes"] if "secret" in volume} == {0o440}


def test_no_container_needs_a_shell() -> None:
    """Both images pass a subcommand on to `coreline`, and only one has other programs."""
    for container in (container for pod in all_pods({}) for container in restricted.containers(pod)):
        assert container["args"][0] in ("start", "restore", "broker", "user", "acl")
        assert not container.keys() & {"command", "lifecycle"}
        assert all("httpGet" in value for key, value in container.items() if key.endswith("Probe"))


@pytest.mark.parametrize(
    ("families", "host", "policy"),
    [
        pytest.param(None, "", None, id="default"),
        pytest.param(["IPv4"], "", "SingleStack", id="ipv4"),
        pytest.param(["IPv6"], "[::]", "SingleStack", id="ipv6"),
        pytest.param(["IPv4", "IPv6"], "[::]", "RequireDualStack", id="dual-stack"),
    ],
)
def test_ip_families_of_all_listeners_and_services(families: list[str] | None, host: str, policy: str | None) -> None:
    objects = render(EVERYTHING | {"ipFamilies": families})
    assert [(spec.get("ipFamilies"), spec.get("ipFamilyPolicy")) for spec in specs(objects, "Service")] == [(families, policy)] * 7
    (properties,) = (each["data"]["server.properties"] for each in objects if each["kind"] == "ConfigMap")
    assert set(properties.splitlines()) >= {
        f"listeners=CLIENT://{host}:9092,CONTROLLER://{host}:9093,NODES://{host}:9094,EXTERNAL://{host}:9095",
        f"coreline.metrics.listener={host}:9644",
        f"coreline.http.listener=https://{host}:8081",
    }


def test_the_external_host_may_be_an_ipv6_address() -> None:
    external = {"type": "LoadBalancer", "host": "[2001:db8::1{id}]"}
    node = all_pods({"ipFamilies": ["IPv6"], "external": external})[0]
    assert node["containers"][0]["args"][-1].endswith(",EXTERNAL://[2001:db8::1$(NODE_ID)]:9095")
    assert "requires IPv6 in ipFamilies" in refusal({"external": external})


@pytest.mark.root
@pytest.mark.parametrize(
    ("families", "host_ip"),
    [pytest.param(["IPv6"], HOST_IPV6, id="ipv6-alone"), pytest.param(["IPv4", "IPv6"], HOST_IP, id="ipv4-of-dual-stack")],
)
def test_a_pod_is_reachable(programs: Programs, home: Path, binary: Path, families: list[str], host_ip: str) -> None:
    tools.apt("ip=iproute2")
    values = {"replicas": 1, "controllers": 1, "cores": 1, "config": SMALL, "console": True, "external": {"type": "NodePort"}, "ipFamilies": families}
    (home / "manifests.json").write_text(json.dumps(render(values)))
    programs.run(*NAMESPACES, Path(__file__).with_name("one_pod.py"), home, binary.resolve(), host_ip)


def test_extra_volumes_reach_the_node_and_its_restore_but_no_job() -> None:
    volumes = [{"name": "oidc", "secret": {"secretName": "oidc", "defaultMode": 0o440}}, {"name": "audit", "persistentVolumeClaim": {"claimName": "a"}}]
    mounts = [{"name": "oidc", "mountPath": "/etc/oidc", "readOnly": True}, {"name": "audit", "mountPath": "/var/log/audit", "subPathExpr": "$(NODE_ID)"}]
    expected = all_pods({})
    expected[0]["volumes"] += volumes
    for container in restricted.containers(expected[0]):
        container["volumeMounts"] += mounts
    assert all_pods({"extraVolumes": volumes, "extraVolumeMounts": mounts}) == expected


def test_extra_volumes_cannot_replace_those_of_the_chart() -> None:
    for mount in all_pods({})[0]["containers"][0]["volumeMounts"]:
        assert f"name {mount['name']} is reserved" in refusal({"extraVolumes": [{"name": mount["name"], "emptyDir": {}}]})
        values = {"extraVolumes": [{"name": "a", "emptyDir": {}}], "extraVolumeMounts": [{"name": "a", "mountPath": f"{mount['mountPath']}/"}]}
        assert f"path {mount['mountPath']}/ is reserved" in refusal(values)


@pytest.mark.parametrize(
    ("volumes", "mounts", "reason"),
    [
        pytest.param([{"name": "a", "emptyDir": {}}] * 2, [], "listed twice", id="name-twice"),
        pytest.param([{"name": "a", "emptyDir": {}}], [{"name": "a", "mountPath": "/a"}] * 2, "listed twice", id="path-twice"),
        pytest.param([], [{"name": "a", "mountPath": "/a"}], "a is not the name of a volume", id="no-volume"),
        pytest.param([{"name": "a", "emptyDir": {}}], [{"name": "a", "mountPath": "/var/lib/coreline/data-0/a"}], "is reserved", id="in-data"),
        pytest.param([{"name": "a"}], [], "/extraVolumes/0", id="no-source"),
        pytest.param([{"name": "a", "emptyDir": {}}], [{"name": "a", "mountPath": "a"}], "/extraVolumeMounts/0/mountPath", id="relative-path"),
    ],
)
def test_invalid_extra_volumes_are_refused(volumes: list[Object], mounts: list[Object], reason: str) -> None:
    assert reason in refusal({"extraVolumes": volumes, "extraVolumeMounts": mounts})
