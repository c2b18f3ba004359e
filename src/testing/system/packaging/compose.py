"""Runs the Compose files in compose_files.yaml with the image, without a container engine.

A container is the unpacked image as the root of processes, with the user, the mounts and the commands of its service. All share the
network of the test's namespace, in which the name of each service stands for 127.0.0.1.
"""

import json
import os
import secrets
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from harness.nodes import until
from system.packaging.places import PATIENCE, check, container, run, users

Service = dict[str, Any]
FILES = yaml.safe_load(Path(__file__).with_name("compose_files.yaml").read_text())["files"]
SERVER = "--bootstrap-server", "localhost:9092"


def words(command: str | list[str]) -> list[str]:
    return shlex.split(command) if isinstance(command, str) else command


class Container:
    def __init__(self, archive: Path, project: Path, service: Service, hosts: list[str]) -> None:
        home = project / secrets.token_hex(4)
        home.mkdir()
        self.place, image = container(archive, home)
        self.log, root = home / "log", self.place.root
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost {' '.join(hosts)}\n")
        self.place.environment |= {name: str(value) for name, value in service.get("environment", {}).items()}
        if user := service.get("user"):
            self.place.user, self.place.group = users(root).get(user) or (int(user), 0)
        anonymous = {path: f"{secrets.token_hex(32)}/_data" for path in image["Volumes"]}
        mounts = anonymous | {target: source for source, target in (volume.split(":") for volume in service.get("volumes", []))}
        for target, source in sorted(mounts.items()):
            inside, outside = root / target.lstrip("/"), project / source
            if inside.is_symlink():
                inside = root / inside.readlink().relative_to("/")
            if not outside.exists():
                # A new volume gets the contents and the owner of the image's directory.
                inside.mkdir(parents=True, exist_ok=True)
                outside.parent.mkdir(exist_ok=True)
                run("cp", "-a", inside, outside)
            inside.touch()
            run("mount", "--bind", outside, inside)
        command = service.get("command", [] if "entrypoint" in service else image["Cmd"])
        self.process = self.place.start(words(service.get("entrypoint", image["Entrypoint"])) + words(command), self.log)
        self.test = service.get("healthcheck", {}).get("test")

    def is_healthy(self) -> bool:
        assert self.process.poll() is None, f"exit code {self.process.returncode}\n{self.log.read_text()}"
        kind, *command = self.test
        shell = ["/bin/sh", "-c"] if kind == "CMD-SHELL" else []
        return subprocess.run(shell + command, preexec_fn=self.place.enter, env=self.place.environment, capture_output=True).returncode == 0

    def await_ready(self) -> None:
        if self.test:
            until("the container is healthy", self.is_healthy, PATIENCE)
        ready = self.process.stdout.readline() if self.process.stdout else ""
        assert " ready on " in ready, ready + self.log.read_text()


@contextmanager
def up(archive: Path, project: Path, file: dict[str, Any]) -> Iterator[Container]:
    """Starts the nodes, runs the service `setup` to its end, and yields the service `kafka`. Leaving it is `docker compose down`."""
    for name, text in file.get("mounted", {}).items():
        (project / name).parent.mkdir(exist_ok=True)
        (project / name).write_text(text)
    for name, target in file.get("links", {}).items():
        (project / name).parent.mkdir()
        (project / name).symlink_to(target)
    services = file["services"]
    nodes = {name: Container(archive, project, service, list(services)) for name, service in services.items() if name != "setup"}
    for node in nodes.values():
        node.await_ready()
    if "setup" in services:
        job = Container(archive, project, services["setup"], list(services))
        assert job.process.wait(PATIENCE) == file.get("exit code", 0), job.log.read_text()
    yield nodes["kafka"]
    for node in reversed(nodes.values()):
        node.process.terminate()
        assert node.process.wait(PATIENCE) == 0, node.log.read_text()


def cores_of_shard(node: Container) -> set[int]:
    threads = Path(f"/proc/{node.process.pid}/task").iterdir()
    return os.sched_getaffinity(min(int(one.name) for one in threads if (one / "comm").read_text().startswith("coreline-shard")))


def ignores_children(node: Container) -> bool:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{node.process.pid}/status").read_text().splitlines())
    return bool(int(status["SigIgn"], 16) >> (signal.SIGCHLD - 1) & 1)


def in_sync_replicas(node: Container) -> set[int]:
    (topic,) = json.loads(node.place.run("coreline", "topic", "describe", "orders", "--json"))
    return {len(partition["isr"]) for partition in topic["partitions"]}


def test_compose(archive: Path, home: Path) -> None:
    for number, (name, file) in enumerate(FILES.items()):
        project = home / str(number)
        project.mkdir()
        with up(archive, project, file) as kafka:
            kafka.place.run("coreline", "topic", "create", "orders")
            kafka.place.run("coreline", "produce", "orders", "--acks", "all", input="first\n")
            until(f"{name}: the topic has its replicas", lambda: in_sync_replicas(kafka) == {file.get("replicas", 1)}, PATIENCE)
            if "replicas" in file:
                # A group needs an internal topic, whose replication factor these files do not set.
                read = kafka.place.run("coreline", "consume", "orders", "--group", "readers", "--offset", "beginning", "-n", "1")
                check(f"{name}: a group reads", read == "first\n", read)
            topics = kafka.place.run("kafka-topics", *SERVER, "--list").split()
            check(name, set(file.get("topics", [])) <= set(topics) and file.get("warning", "") in kafka.log.read_text(), kafka.log.read_text())
            if "pinned" in file:
                check(f"{name}: pinning", (cores_of_shard(kafka) != os.sched_getaffinity(0)) == file["pinned"])
            if "reaps" in file:
                check(f"{name}: orphans leave no zombies", ignores_children(kafka) == file["reaps"])
        if later := file.get("later"):
            with up(archive, project, later) as kafka:
                check(f"{name}: a new container has the records", kafka.place.run("coreline", "consume", "orders", "--exit") == "first\n")
