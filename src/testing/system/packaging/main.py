"""Does with the packages what their users do: installs, uses, upgrades and removes them.

    main.py DIRECTORY HOME STEP…     steps: deb rpm image minimal compose testcontainers tarball cargo

DIRECTORY has what scripts/package has made, HOME is an empty directory. To be run in namespaces of its own: scripts/package test
"""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from system.packaging import compose, modules, smoke
from system.packaging.engine import Engine
from system.packaging.places import PATIENCE, Place, as_nobody, check, container, run, this_machine
from system.packaging.service import UNIT, Service

# What systemd-analyze says of a service without any protection is 96.
EXPOSURE_MAX = 25
LOGIN = """\
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="app" password="secret";
ssl.truststore.type=PEM
ssl.truststore.location={certificate}
"""
IMAGE = "coreline-[0-9]*.oci.tar"
MANUAL = "usr/share/doc/coreline/manual/index.html"

# What people set in a container of Kafka: two listeners for clients, one for controllers, and the data in a directory of their own.
OF_KAFKA = {
    "CLUSTER_ID": "a-known-cluster",
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENERS": "CONTROLLER://:29093,HOST://:9092,PLAINTEXT://:19092",
    "KAFKA_ADVERTISED_LISTENERS": "HOST://localhost:9092,PLAINTEXT://broker:19092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@broker:29093",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    "KAFKA_HEAP_OPTS": "-Xmx1g",
}


def first_steps(place: Place) -> None:
    """What the README does with a node."""
    place.run("coreline", "topic", "create", "orders", "--partitions", "3")
    place.run("coreline", "produce", "orders", "--key-separator", ":", input='order-1:{"total": 12}\n')
    read_again(place)


def look_around(place: Place, log: Path) -> None:
    """The first command of the README."""
    demo = place.start(["coreline", "demo"], log)
    told = ""
    while not told.endswith("Press Ctrl-C to stop it.\n") and (line := demo.stdout.readline()):
        told += line
    check("the first command of the README opens a shop", "http://" in told, told + log.read_text())
    demo.send_signal(signal.SIGINT)
    check("Ctrl-C ends it", demo.wait(PATIENCE) == 0, demo.returncode)


def read_again(place: Place) -> None:
    records = place.run("coreline", "consume", "orders", "--exit", "--format", "json")
    check("the record of the first steps can be read", "order-1" in records and "total" in records, records)


def newer(package: Path, machine: Place) -> Path:
    """Packs the same files with a higher version, in the machine."""
    tree = machine.root / "srv/newer"
    run("dpkg-deb", "-R", package, tree)
    control = tree / "DEBIAN/control"
    control.write_text(control.read_text().replace("\nArchitecture: ", "+newer\nArchitecture: "))
    run("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, f"{tree}.deb")
    return Path("/srv/newer.deb")


def one(directory: Path, pattern: str) -> Path:
    found = list(directory.glob(pattern))
    check(f"there is one {pattern}", len(found) == 1, found)
    return found[0]


def test_deb(directory: Path, home: Path) -> None:
    coreline, tools = one(directory, "coreline_*.deb"), one(directory, "coreline-kafka-tools_*.deb")
    # Without the time limit of `run`, which lintian exceeds on a busy machine.
    subprocess.run(["lintian", "--fail-on", "error,warning", coreline, tools], check=True)
    print("ok lintian has no objections")
    machine = this_machine(home)
    service, user = Service(machine), as_nobody(machine, "/srv/user")
    for package in (coreline, tools):
        shutil.copy(package, machine.root / "srv")

    def apt(*arguments: object) -> None:
        machine.run("apt-get", "--yes", "--quiet", *arguments)

    apt("install", f"/srv/{coreline.name}", f"/srv/{tools.name}")
    machine.run("systemd-analyze", "verify", f"/{UNIT}", "/usr/lib/systemd/system/coreline-tune.service")
    machine.run("systemd-analyze", "security", "--offline=true", f"--threshold={EXPOSURE_MAX}", f"/{UNIT}")
    machine.run("coreline", "config", "check", "--config", "/etc/coreline/server.properties")
    asked = service.obey()
    check("the installation starts the service", asked == ["restart"], asked)
    first_steps(user)
    look_around(user, home / "demo.log")
    (machine.root / "bin/kill").unlink(missing_ok=True)
    service.reload()
    topics = user.run("kafka-topics.sh", "--bootstrap-server", "127.0.0.1:9092", "--list")
    check("Kafka's tools are there", "orders" in topics.split(), topics)
    for page in ("coreline", "coreline-topic-create", "kafka-topics.sh"):
        user.run("man", "--where", page)
    check("the manual is installed", (machine.root / MANUAL).is_file())
    user.run("bash", "-c", "source /usr/share/bash-completion/completions/coreline && complete -p coreline")

    settings = machine.root / "etc/coreline/server.properties"
    with settings.open("a") as file:
        file.write("num.partitions=4\n")
    valid = settings.read_text()
    settings.write_text(valid + "coreline.credential.encryption.key=\n")
    upgrade = newer(coreline, machine)
    apt("install", upgrade)
    check("an upgrade leaves a node running that would not start again", service.asked() == [])
    settings.write_text(valid)
    apt("install", "--reinstall", upgrade)
    asked = service.obey()
    check("an upgrade restarts the service", asked == ["restart"], asked)
    check("an upgrade keeps changed settings", settings.read_text().endswith("\nnum.partitions=4\n"))
    user.run("coreline", "topic", "create", "later")
    described = user.run("coreline", "topic", "describe", "later", "--json")
    check("the node uses them", described.count('"leader"') == 4, described)
    read_again(user)

    apt("remove", "coreline")
    asked = service.obey()
    check("removing stops the service", asked == ["stop"], asked)
    check("removing takes the program away", not (machine.root / "usr/bin/coreline").exists())
    check("removing keeps the settings", settings.exists())
    apt("install", f"/srv/{coreline.name}")
    service.obey()
    read_again(user)
    apt("purge", "coreline")
    asked = service.obey()
    check("purging stops the service", asked == ["stop"], asked)
    check("purging deletes the settings", not settings.parent.exists())
    apt("install", f"/srv/{coreline.name}")
    is_enabled = any(machine.root.glob("etc/systemd/system/*.wants/coreline.service"))
    check("kept records wait for their settings, also after a reboot", service.asked() == [] and not is_enabled)
    service.start()
    read_again(user)
    # systemd stops the service at once when it is asked, so before its data are removed.
    service.stop()
    machine.run("debconf-set-selections", input="coreline coreline/purge-data boolean true\n")
    apt("purge", "coreline")
    left = [path for path in ("etc/coreline", "var/lib/coreline") if (machine.root / path).exists()]
    check("a confirmed purge leaves neither settings nor data", left == [], left)
    check("the confirmation counts once", "purge-data" not in machine.run("debconf-show", "coreline"))


def test_rpm(directory: Path, home: Path) -> None:
    """On this machine, whose libraries are not in the database of rpm. So the requirements are only read."""
    coreline, tools = one(directory, "coreline-[0-9]*.rpm"), one(directory, "coreline-kafka-tools-*.rpm")
    machine = this_machine(home)
    service, user = Service(machine), as_nobody(machine, "/srv/user")
    for package in (coreline, tools):
        shutil.copy(package, machine.root / "srv")
    required = machine.run("rpm", "--query", "--requires", "--package", f"/srv/{coreline.name}")
    versions = re.findall(r"GLIBC_([^)]+)", required)
    check("the glibc of RHEL 9 is enough", bool(versions) and all(re.fullmatch(r"2\.(\d|[12]\d|3[0-4])(\.\d)?", one) for one in versions), required)

    def rpm(*arguments: object) -> None:
        machine.run("rpm", "--nodeps", *arguments)

    rpm("--install", "--force-debian", f"/srv/{coreline.name}", f"/srv/{tools.name}")
    check("the installation does not start the service", service.asked() == [])
    service.start()
    first_steps(user)
    check("Kafka's tools are there", "orders" in user.run("kafka-topics.sh", "--bootstrap-server", "127.0.0.1:9092", "--list"))
    check("the manual is installed", (machine.root / MANUAL).is_file())
    settings = machine.root / "etc/coreline/server.properties"
    check("only the node may read the settings", settings.stat().st_mode & 0o777 == 0o640)
    settings.write_text(settings.read_text() + "num.partitions=4\n")
    rpm("--reinstall", "--force-debian", f"/srv/{coreline.name}")
    asked = service.obey()
    check("replacing the package restarts the service", asked == ["restart"], asked)
    check("and keeps changed settings", settings.read_text().endswith("\nnum.partitions=4\n"))
    rpm("--erase", "--force-debian", "coreline", "coreline-kafka-tools")
    check("removing stops the service", service.obey() == ["stop"] and not (machine.root / "usr/bin/coreline").exists())
    rpm("--install", "--force-debian", f"/srv/{coreline.name}")
    service.start()
    read_again(user)
    service.stop()


def test_image(directory: Path, home: Path) -> None:
    place, entrypoint = use_image(one(directory, IMAGE), "coreline:latest", home)
    check("a subcommand comes before a program of its name", "coreline top" in place.run(*entrypoint, "top", "--help"))
    check("--version is not a flag of the node", place.run(*entrypoint, "--version").startswith("coreline "))


def test_minimal(directory: Path, home: Path) -> None:
    place, _ = use_image(one(directory, "coreline-minimal-*.oci.tar"), "coreline:minimal", home)
    check("its only program is Coreline", os.listdir(place.root / "usr/bin") == ["coreline"])


def test_compose(directory: Path, home: Path) -> None:
    compose.test_compose(one(directory, IMAGE), home)


def use_image(archive: Path, tag: str, home: Path) -> tuple[Place, list[str]]:
    """Checks what holds for both images. Returns the container, and the entry point."""
    storage = ["--storage-driver", "vfs", "--root", home / "storage", "--runroot", home / "run"]
    for kind, name in (("oci-archive", f":{tag}"), ("docker-archive", "")):
        run("buildah", *storage, "pull", "--quiet", f"{kind}:{archive}{name}")
        print(f"ok it is a complete {kind}")
    place, image = container(archive, home)
    command = image["Entrypoint"] + image["Cmd"]
    check("the manual is installed", (place.root / MANUAL).is_file())
    for library, package in (("libc.so.6", "libc6"), ("libkrb5.so.3", "libkrb5-3")):
        has_library, has_notice = any(place.root.glob(f"lib/*/{library}")), (place.root / f"usr/share/doc/{package}/copyright").is_file()
        check(f"it has the copyright notice of {package} if it has {library}", has_library == has_notice)
    for is_first in (True, False):
        node = place.start(command, home / "container.log")
        ready = node.stdout.readline()
        check("the container serves", " ready on 0.0.0.0:9092 " in ready, ready + (home / "container.log").read_text())
        if is_first:
            first_steps(place)
        read_again(place)
        topics = place.run("kafka-topics.sh", "--bootstrap-server", "localhost:9092", "--list")
        check("Kafka's tools are there", "orders" in topics.split(), topics)
        place.run(*image["Entrypoint"], "status")
        node.terminate()
        check("SIGTERM stops it", node.wait(PATIENCE) == 0, node.returncode)
    log = home / "variables.log"
    # The variables name a new data directory, which a node does not use while it has data.
    (place.root / "var/lib/coreline/meta.properties").rename(home / "meta.properties")
    node = place.start(command, log, **OF_KAFKA)
    ready = node.stdout.readline()
    expected = " ready on 0.0.0.0:9092 ", " data=/tmp/kraft-combined-logs ", " cluster=a-known-cluster ", "PLAINTEXT://0.0.0.0:19092"
    check("the variables of a container of Kafka are settings", all(part in ready for part in expected), ready + log.read_text())
    place.run("coreline", "topic", "create", "by-variables")
    node.terminate()
    check("SIGTERM stops it", node.wait(PATIENCE) == 0, node.returncode)
    (home / "meta.properties").rename(place.root / "var/lib/coreline/meta.properties")
    with socket.create_server(("127.0.0.1", 0)) as store:
        store.settimeout(PATIENCE)
        settings = {"URL": "s3://bucket", "ENDPOINT": f"https://127.0.0.1:{store.getsockname()[1]}", "ACCESS_KEY_ID": "a", "SECRET_ACCESS_KEY": "b"}
        node = place.start(command, home / "https.log", **{f"KAFKA_CORELINE_REMOTE_STORAGE_{key}": value for key, value in settings.items()})
        with store.accept()[0] as connection:
            check("it has the CA certificates to begin TLS with an object store", connection.recv(1) == b"\x16")
        node.kill()
        node.wait(PATIENCE)
    return place, image["Entrypoint"]


def test_testcontainers(directory: Path, home: Path) -> None:
    """The real modules start the image. When one has returned, its program prints the address, and waits for the end of its input."""
    archive = one(directory, IMAGE)
    engine = Engine(archive, home)
    by_version, as_confluent = engine.tags[-2:]
    java, python, node, go = modules.commands()
    key, certificate, store = home / "key.pem", home / "certificate.pem", home / "store.pfx"
    names = ["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", *names, "-keyout", key, "-out", certificate)
    run("openssl", "pkcs12", "-export", "-inkey", key, "-in", certificate, "-passout", "pass:secret", "-out", store)
    login = home / "login.properties"
    login.write_text(LOGIN.format(certificate=certificate))
    cases = {
        "Java, KafkaContainer": [*java, by_version, "apache"],
        "Java, ConfluentKafkaContainer": [*java, by_version, "confluent"],
        "Python": [*python, by_version, "default"],
        "Python, with_kraft": [*python, as_confluent, "kraft"],
        "Node": [*node, by_version],
        "Node, KRaft": [*node, as_confluent],
        "Node, withSaslSslListener": [*node, as_confluent, store],
        "Go": [*go, by_version],
    }
    # The modules look for an engine in these places, too. They must find only that of the test.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "DOCKER_HOST": engine.address, "TESTCONTAINERS_RYUK_DISABLED": "true"}
    variables |= {"TESTCONTAINERS_CHECKS_DISABLE": "true", "TESTCONTAINERS_HOST_OVERRIDE": "localhost", "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
    for name, command in cases.items():
        with subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as module:
            address = module.stdout.readline().strip()
            check(f"{name}: the module starts the image", address.startswith("localhost:"), address + engine.logs())
            if store in command:
                # Not with kcat: that of Debian 12 sends a nonce for SCRAM that Kafka 4 refuses, too.
                run(engine.latest.place.root / "usr/bin/coreline", "topic", "create", "secret", "--bootstrap-server", address, "--command-config", login)
                print(f"ok {name}: its user logs in")
            else:
                check(f"{name}: a group reads what a producer has written", smoke.read(address, smoke.write(address)))
        check(f"{name}: the module removes the container", module.returncode == 0 and not engine.containers, module.returncode)


def test_tarball(directory: Path, home: Path) -> None:
    smoke.test(one(directory, "coreline-[0-9]*.tar.gz"), home)


def test_cargo(directory: Path, home: Path) -> None:
    program = directory / "cargo/bin/coreline"
    sections = subprocess.check_output(["readelf", "--sections", "--wide", program], text=True)
    is_stripped = ".text" in sections and ".symtab" not in sections and ".debug_info" not in sections
    check(f"the program of {program.stat().st_size / 1e6:.1f} MB has neither symbols nor debug information", is_stripped, sections)
    machine = this_machine(home)
    shutil.copy(program, machine.root / "usr/local/bin")
    user = as_nobody(machine, "/srv/user")
    node = user.start(["coreline", "start"], home / "cargo.log")
    ready = node.stdout.readline()
    check("an ordinary user starts a node anywhere", " data=./data " in ready, ready + (home / "cargo.log").read_text())
    first_steps(user)
    node.terminate()
    check("SIGTERM stops it", node.wait(PATIENCE) == 0, node.returncode)


def main() -> None:
    directory, home, *steps = sys.argv[1:]
    run("ip", "link", "set", "lo", "up")
    for step in steps:
        print(f"-- {step}")
        place = Path(home) / step
        place.mkdir()
        globals()[f"test_{step}"](Path(directory), place)


if __name__ == "__main__":
    main()
