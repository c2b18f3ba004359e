"""The parts of test_kubernetes.py: main.py HOME BINARY PART"""

import json
import ssl
import subprocess
import sys
import time
from http.client import HTTPSConnection
from pathlib import Path

from system.kubernetes.checks import TOP, attempt, check, check_refused, eventually, run
from system.kubernetes.containers import HOST_IP, Container, Runtime, forward
from system.kubernetes.kubelet import CORE, EXTERNAL_NAME, NAMESPACE, get
from system.kubernetes.load import PARTITIONS, TOPIC, Load
from system.kubernetes.platforms import ipv6, openshift
from system.kubernetes.release import CHART, NAME, SERVICE, SMALL, STATEFUL_SET, Release
from system.kubernetes.rendered import rendered
from system.kubernetes.rollouts import released, rollout
from system.kubernetes.scaling import refill, undo
from harness.stores.stores import KEY, PREFIX, S3, SECRET

MONITORING = "monitoring.coreos.com"


def values(home: Path, program: Path) -> None:
    check("helm lint passes", *attempt("helm", "lint", "--strict", CHART, "--set=image=i", "--kube-version=1.35.0"))
    template = ("helm", "template", NAME, CHART, "--kube-version=1.35.0", "--set=image=i")
    for value, reason in {
        "image=": "image",
        "replica=5": "replica",
        "cores=1500m": "cores",
        "controllers=2": "controllers",
        "restore.enabled=true": "requires tieredStorage.url",
        "replicas=2": "expected at least 3",
        "users[0].name=a,users[0].secretName=a": "users requires tls.secretName",
        "external.type=LoadBalancer": "a name for each load balancer",
        r"config.log\.dirs=/d": "log.dirs is determined by the chart",
        r"podLabels.app\.kubernetes\.io/name=a": "app.kubernetes.io/name is determined by the chart",
        "env[0].name=NODE_ID": "NODE_ID is determined by the chart",
        "env[0].name=KAFKA_LOG_DIRS": "use config",
        "affinity.nodeAfinity.a=b": "nodeAfinity",
        "serviceAccount.annotations.a=b": "requires serviceAccount.create",
    }.items():
        check_refused(f"{value} is refused", attempt(*template, f"--set={value}"), reason)
    check("there is no hook by default", "helm.sh/hook" not in run(*template))
    manifests = run(*template, "--set=scaling.from=5")
    check("scaling.from decommissions without access to the cluster", all((f'"decommission","{id}"' in manifests) == (id in (3, 4)) for id in range(6)))
    busy = (*template, "--set=replicas=4,scaling.from=5,tls.secretName=a,users[0].name=a,users[0].secretName=a")
    check("nothing random is rendered", run(*busy) == run(*busy))
    check("a packaged chart has the dashboard", "panels" in packaged(home, "--set=image=i,monitoring.dashboard=true"))


def packaged(home: Path, *flags: str) -> str:
    run("helm", "package", CHART, f"--destination={home}")
    return run("helm", "template", NAME, *home.glob("*.tgz"), "--kube-version=1.35.0", *flags)


def define_monitoring(release: Release) -> None:
    """Defines the kinds of the Prometheus Operator, without their schemas."""
    for kind in ("ServiceMonitor", "PrometheusRule"):
        release.api.define(MONITORING, kind, f"{kind.lower()}s")


def check_monitoring(release: Release) -> None:
    api, group = release.api, f"/apis/{MONITORING}/v1/namespaces/{NAMESPACE}"
    monitor = api.call("GET", f"{group}/servicemonitors/{NAME}")["spec"]
    selector = ",".join(f"{key}%3D{value}" for key, value in monitor["selector"]["matchLabels"].items())
    slices = api.items(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices?labelSelector={selector}")
    ports = [(one, port["port"]) for one in slices for port in one["ports"] if port["name"] == monitor["endpoints"][0]["port"]]
    pages = [get(f"http://{endpoint['addresses'][0]}:{port}/metrics") or "" for one, port in ports for endpoint in one["endpoints"]]
    check("the ServiceMonitor selects the metrics of each node once", len(pages) == 3 and all("kafka_server" in page for page in pages), len(pages))
    check("each node uses both volumes", all("data-0" in page and "data-1" in page for page in pages))
    rules = api.call("GET", f"{group}/prometheusrules/{NAME}")["spec"]["groups"][0]["rules"]
    check("the PrometheusRule has all alerts", len(rules) == (TOP / "scripts/prometheus-alerts.yml").read_text().count("- alert:"))
    dashboard = api.call("GET", f"{CORE}/configmaps/{NAME}-dashboard")["data"]["coreline.json"]
    check("the dashboard is unchanged", dashboard == (TOP / "scripts/grafana-dashboard.json").read_text())


def wait_for_replacement(release: Release, name: str, old: object) -> None:
    eventually(f"{name} is replaced and ready", lambda: (pod := release.kubelet.nodes().get(name)) and pod is not old and pod.is_ready)


def drain(release: Release) -> None:
    def evict(name: str) -> tuple[bool, str]:
        return release.api.attempt("POST", f"{CORE}/pods/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})

    old = release.kubelet.nodes()[f"{NAME}-1"]
    eventually("one pod may be evicted", lambda: evict(f"{NAME}-1")[0])
    check_refused("a second one may not", evict(f"{NAME}-2"), "disruption budget")
    wait_for_replacement(release, f"{NAME}-1", old)


def lose_volumes(release: Release, volumes: int) -> None:
    name = f"{NAME}-0"
    old = release.kubelet.nodes()[name]
    for path in (*(f"persistentvolumeclaims/data-{volume}-{name}" for volume in range(volumes)), f"pods/{name}"):
        release.api.delete(f"{CORE}/{path}")
    wait_for_replacement(release, name, old)
    check("it has new volumes", release.kubelet.nodes()[name].container.mounts["/var/lib/coreline/data-0"] != old.container.mounts["/var/lib/coreline/data-0"])
    check("it has its replicas again", release.replicas()[0] == PARTITIONS, release.replicas())
    voters = release.coreline("quorum", "describe")
    # As in Kafka, the lost directory is listed as an observer for 5 more minutes.
    rows = [row for row in voters.splitlines() if row.startswith("voter ")]
    check("it is a voter again", len(rows) == 3 and not any("unreachable" in row for row in rows), voters)


def refuse_unsafe_changes(release: Release) -> None:
    before = release.kubelet.nodes()
    for path in (f"{STATEFUL_SET}/scale", STATEFUL_SET):
        check_refused("kubectl cannot remove a broker", release.api.attempt("PATCH", path, {"spec": {"replicas": 4}}), "use helm upgrade")
    check_refused("a rollback cannot remove brokers", release.helm("rollback", NAME), "without decommissioning them")
    # Helm has lost track of this revision's Job, so the manual has the operator delete it.
    jobs = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs"
    (join,) = release.api.items(jobs)
    release.api.delete(f"{jobs}/{join['metadata']['name']}")
    check_refused("the cluster id cannot change", release.try_upgrade(clusterId="A" * 22), "clusterId cannot be changed")
    check_refused("TLS cannot be enabled pod by pod", release.try_upgrade(tls={"secretName": "tls"}), "stopped=true")
    release.coreline("topic", "create", "wide", "--replication-factor", 5)
    check_refused("scaling below a replication factor is refused", release.try_upgrade(replicas=3), f"{NAME}-decommission")
    log = "".join(path.read_text() for path in release.runtime.logs.glob(f"{NAME}-decommission-*"))
    check("the Job's log names the topic", "wide" in log, log)
    check("all brokers keep running", release.kubelet.nodes() == before and len(release.status()["brokers"]) == 5)
    release.coreline("topic", "delete", "wide")


def plain(home: Path, program: Path) -> None:
    monitoring = {"serviceMonitor": True, "alerts": True, "dashboard": True}
    release = Release(home, program, {"storage": {"volumes": 2}, "external": {"type": "NodePort"}, "monitoring": monitoring, "console": True})
    define_monitoring(release)
    release.install()
    cluster = release.status()["cluster_id"]
    check("the pods qualify for exclusive cores", all(pod["status"]["qosClass"] == "Guaranteed" for pod in release.api.items(f"{CORE}/pods")))
    check("the schema registry responds", get(f"http://{SERVICE}:8081/subjects") == "[]")
    check_monitoring(release)
    load = Load({"bootstrap.servers": f"{HOST_IP}:31090,{HOST_IP}:31091"})
    release.rolling_upgrade()
    drain(release)
    release.scale_up(5)
    refuse_unsafe_changes(release)
    release.scale_down(3)
    lose_volumes(release, volumes=2)
    # On the volumes that the decommissioned broker has left.
    release.scale_up(4)
    load.finish()

    release.upgrade("helm stops the cluster", stopped=True)
    eventually("no pod is left", lambda: not release.api.items(f"{CORE}/pods"))
    check("helm uninstalls it", *release.helm("uninstall", NAME))
    release.upgrade("helm installs it again", stopped=False)
    check("the cluster id is the same", release.status()["cluster_id"] == cluster)
    records = run(program, "consume", TOPIC, "--exit", "--bootstrap-server", f"{SERVICE}:9092").split()
    check("all records are there", sorted(map(int, records)) == list(range(load.sent)), len(records))


def secure(home: Path, program: Path) -> None:
    external = {"type": "LoadBalancer", "host": "kafka-{id}.example.test", "annotations": {EXTERNAL_NAME: "kafka-{id}.example.test"}}
    alice = {"name": "alice", "secretName": "alice", "acls": [f"--producer --topic {TOPIC}", f"--consumer --topic {TOPIC} --group *"]}
    admin = {"name": "admin", "secretName": "admin", "secretKey": "word", "superUser": True}
    release = Release(home, program, {"tls": {"secretName": "tls"}, "users": [alice, admin], "external": external, "console": True})

    def as_user(user: str, password: str, *words: str) -> tuple[bool, str]:
        login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";'
        file.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n{trust}")
        return attempt(program, *words, "--bootstrap-server", f"{SERVICE}:9092", "--command-config", file)

    authority, file = release.tls_secret(), home / "client.properties"
    trust = f"ssl.truststore.type=PEM\nssl.truststore.location={authority}\n"
    password = 'a,b=c] "$(NODE_ID)'
    release.secret("alice", {"password": password})
    release.secret("admin", {"word": "first\n"})
    release.install()
    check("a super user may create topics", *as_user("admin", "first", "topic", "create", "by-admin"))
    check_refused("a wrong password is refused", as_user("admin", "wrong", "topic", "list"), "check username and password")
    file.write_text(f"security.protocol=SSL\n{trust}")
    for port in (9093, 9094):
        outcome = attempt(
            program, "topic", "list", "--bootstrap-server", f"{NAME}-0.{NAME}-nodes.{NAMESPACE}.svc.cluster.local:{port}", "--command-config", file
        )
        check_refused(f"port {port} requires a certificate", outcome, "certificate")
    console = HTTPSConnection(SERVICE, 8081, context=ssl.create_default_context(cafile=authority))
    console.request("GET", "/subjects")
    check("the schema registry requires HTTPS and a user", console.getresponse().status == 401)

    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "alice", "sasl.password": password}
    load = Load({"bootstrap.servers": "kafka-0.example.test:9095,kafka-1.example.test:9095", "ssl.ca.location": str(authority)} | login)
    release.secret("admin", {"word": "second"})
    release.secret("bob", {"password": "bobs"})
    release.rolling_upgrade(tls={"secretName": "tls", "combinedKey": "tls-combined.pem"}, users=[alice, admin, {"name": "bob", "secretName": "bob"}])
    check("the upgrade has changed a password", as_user("admin", "second", "topic", "list")[0] and not as_user("admin", "first", "topic", "list")[0])
    check_refused("a new user without ACLs may do nothing", as_user("bob", "bobs", "topic", "create", "by-bob"), "AUTHORIZATION_FAILED")
    release.scale_up(4)
    release.scale_down(3)
    load.finish()


def single(home: Path, program: Path) -> None:
    release = Release(home, program, {"replicas": 1, "controllers": 1, "racksFromZones": False, "shareNodes": True})
    release.upgrade("helm installs 1 node")
    release.coreline("topic", "create", TOPIC, "--partitions", PARTITIONS)
    load = Load({"bootstrap.servers": f"{SERVICE}:9092"})
    release.scale_up(2)
    load.finish()


def install_with_store(home: Path, program: Path, settings: dict[str, int]) -> tuple[Release, S3]:
    config = SMALL | {f"{PREFIX}endpoint": f"http://{HOST_IP}:9000"} | settings
    release = Release(home, program, {"config": config, "tieredStorage": {"url": "s3://tiers/chart", "secretName": "bucket"}})
    store = S3(home)
    forward((HOST_IP, 9000), lambda: ("127.0.0.1", store.port))
    release.secret("bucket", {"accessKeyId": KEY, "secretAccessKey": SECRET})
    release.install()
    return release, store


def tiered(home: Path, program: Path) -> None:
    release, store = install_with_store(home, program, {"remote.log.manager.task.interval.ms": 500, "log.retention.check.interval.ms": 500})
    # Under continuous writes, the active segment never becomes old enough for local retention.
    release.coreline("topic", "alter", TOPIC, "--config=remote.storage.enable=true", "--config=local.retention.ms=1000", "--config=segment.ms=2000")
    load = Load({"bootstrap.servers": f"{SERVICE}:9092"})
    offsets = release.command(f"--topic={TOPIC}", "--time=earliest-local", f"--bootstrap-server={SERVICE}:9092", program="kafka-get-offsets.sh")
    eventually("the first records have left the volumes", lambda: all(int(row.split(":")[2]) > 0 for row in run(*offsets).split()))
    load.finish()
    records = run(program, "consume", TOPIC, "--exit", "--bootstrap-server", f"{SERVICE}:9092").split()
    check("they are read from the bucket", sorted(map(int, records)) == list(range(load.sent)), len(records))
    store.close()


def drill(home: Path, program: Path) -> None:
    trash = {"coreline.topic.trash.ms": 3_600_000, "coreline.topic.trash.min.free.percent": 0}
    release, store = install_with_store(home, program, trash | {"coreline.backup.interval.ms": 2000})
    config, server = "/etc/coreline/server.properties", f"{SERVICE}:9092"

    def values_of(topic: str) -> list[str]:
        return sorted(run(program, "consume", topic, "--exit", "--bootstrap-server", server).split())

    def is_backed_up(records: int) -> bool:
        exists, plan = attempt(*release.command("restore", "--config", config, f"--topic={TOPIC}", "--as=unused", "--json"))
        return exists and sum(int(partition["log_end_offset"]) for partition in json.loads(plan)["partitions"]) >= records

    load = Load({"bootstrap.servers": server})
    load.finish()
    good = values_of(TOPIC)
    eventually("a backup has the good records", lambda: is_backed_up(len(good)))
    # Older backups are thinned out, so several must have them.
    good_until = int(time.time()) + 20
    eventually("10 intervals have passed", lambda: time.time() > good_until)
    subprocess.run([program, "produce", TOPIC, "--bootstrap-server", server], input=b"bad\n" * 10, check=True)
    eventually("a backup has the bad records", lambda: is_backed_up(len(good) + 10))
    at = time.strftime("--at=%Y-%m-%dT%H:%M:%SZ", time.gmtime(good_until))
    release.coreline("restore", "--config", config, f"--topic={TOPIC}", "--as=good", at, "--execute")
    check("the topic is restored without the bad records", values_of("good") == good)

    release.coreline("topic", "delete", TOPIC)
    release.coreline("topic", "undelete", TOPIC)
    check("the deleted topic is back", values_of(TOPIC) == good + ["bad"] * 10)

    cluster = release.status()["cluster_id"]
    release.upgrade("helm stops the cluster", stopped=True)
    eventually("no pod is left", lambda: not release.api.items(f"{CORE}/pods"))
    release.api.call("DELETE", f"{CORE}/persistentvolumeclaims")
    eventually("no volume is left", lambda: not release.api.items(f"{CORE}/persistentvolumeclaims"))
    release.upgrade("helm restores the cluster", stopped=False, restore={"enabled": True, "flags": [at]})
    check("it has its id, and the good records", release.status()["cluster_id"] == cluster and values_of(TOPIC) == good)
    check("the pods qualify for exclusive cores", all(pod["status"]["qosClass"] == "Guaranteed" for pod in release.api.items(f"{CORE}/pods")))
    drain(release)
    release.upgrade("helm disables the restore", restore={"enabled": False})
    lose_volumes(release, volumes=1)
    check("the records are still there", values_of(TOPIC) == good)
    store.close()


def compose(home: Path, program: Path) -> None:
    runtime = Runtime(home, program)
    services = json.loads(run("docker-compose", "--file", TOP / "src/packaging/compose.yaml", "config", "--format=json"))["services"]
    containers = {}
    for name, service in services.items():
        mounts = {volume["target"]: runtime.volume(volume["source"]) for volume in service["volumes"]}
        containers[name] = Container(runtime.sandbox(name), service.get("command") or [], service["environment"], mounts)
        for port in service["ports"]:
            forward((port["host_ip"], int(port["published"])), lambda target=(containers[name].sandbox.ip, port["target"]): target)
    runtime.set_names({name: container.sandbox.ip for name, container in containers.items()})

    def wait_until_healthy(name: str) -> None:
        kind, *words = services[name]["healthcheck"]["test"]
        eventually(f"{name} is healthy", lambda: kind == "CMD" and attempt(*runtime.command(containers[name], words))[0])

    processes = {name: runtime.start(container) for name, container in containers.items()}
    for name in services:
        wait_until_healthy(name)
    run(program, "topic", "create", TOPIC, "--partitions", PARTITIONS, "--bootstrap-server", "localhost:19092")
    check("the console responds", get("http://localhost:8081/console/"))
    load = Load({"bootstrap.servers": "localhost:19092", "broker.address.family": "v4"})
    for name, container in containers.items():
        processes[name].terminate()
        check(f"SIGTERM stops {name}", processes[name].wait() == 0)
        processes[name] = runtime.start(container)
        wait_until_healthy(name)
        eventually("all replicas are in sync", lambda: attempt(*runtime.command(container, ["coreline", "status"]))[0])
    load.finish()


if __name__ == "__main__":
    home, program, part = sys.argv[1:]
    print(f"== {part}")
    parts = (values, plain, secure, single, rollout, released, undo, refill, rendered, tiered, drill, openshift, ipv6, compose)
    {function.__name__: function for function in parts}[part](Path(home), Path(program))
