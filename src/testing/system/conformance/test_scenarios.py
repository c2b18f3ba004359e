"""Real clients in programs that start their own brokers and know what to expect. The header of each program describes it."""

import json

import pytest

from harness import clients, tools
from harness.clients import KAFKA
from harness.nodes import reserve_ports
from harness.paths import TARGET
from system.conformance.brokers import HERE, SHARDS, environment

pytestmark = pytest.mark.jvm


@pytest.mark.rotating
@pytest.mark.parametrize("name", ["import", "listeners", "registry", "telemetry"])
def test_scenario(programs, home, name):
    if name == "listeners":
        tools.apt("kcat=kcat")
    programs.run(HERE / f"{name}.sh", home / "coreline", reserve_ports(4), env=environment(home))


@pytest.mark.rotating
def test_cores_as_brokers(programs, home):
    port = reserve_ports(1 + SHARDS)
    programs.run(KAFKA, "with-tools", HERE / "cores.sh", home / "coreline", port, port + 1, SHARDS, env=environment(home))


@pytest.mark.long(minutes=3)
def test_streams_and_connect_with_the_default_replicas(programs, home, cluster):
    """The comparisons with Kafka set 1 replica. Here -1 leaves the number to 3 nodes that have no setting for it."""
    assert "against the model []" in programs.output(*clients.java("Streams", "-Dstreams.replicas=-1"), "compare", cluster.servers, home)
    env = {"CLASSPATH": clients.jars() / "*", "REPLICAS": -1}
    said = programs.output(HERE / "connect.py", cluster.servers, cluster.servers, reserve_ports(), home, env=env)
    assert "False" not in said and "settings and offsets follow" in said
    replicas = {topic["name"]: len(topic["partitions"][0]["replicas"]) for topic in json.loads(cluster.run("topic", "describe", "--json"))}
    assert {count for name, count in replicas.items() if name.startswith(("ts-app-", "cn-shared", "cn-configs"))} == {3}, replicas


@pytest.mark.long(minutes=12)
def test_kerberos(programs, home, binary):
    """Builds a binary with the feature gssapi, unless the one under test has it."""
    tools.apt("krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit", "python3-confluent-kafka")
    if "libgssapi" not in programs.output("ldd", binary):
        tools.apt("libkrb5-dev", "libclang-dev", "pkg-config")
        # In the usual directory, it would replace the binary that other tests are running.
        programs.run("cargo", "build", "--features", "gssapi", "--bin", "coreline", "--target-dir", TARGET / "gssapi")
        binary = TARGET / "gssapi/debug/coreline"
    # Debian's Python and client, because the client of PyPI has no Kerberos.
    programs.run("/usr/bin/python3", str(HERE / "kerberos.py"), home / "kerberos", reserve_ports(8), env={**environment(home), "CORELINE_BIN": binary})
