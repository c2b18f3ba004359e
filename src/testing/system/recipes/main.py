"""Runs one recipe of src/docs/recipes.md, for test_recipes.py: main.py NAME WORK_DIRECTORY JAR_DIRECTORY.

The page follows the conventions of getting_started/page.py, and only its ports are replaced. A recipe is a section whose heading begins
with its name. It has 2 commands: the setup, whose last line starts the application with `&`, and a query with its output.
"""

import os
import re
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

from coreline import Cluster
from harness.nodes import BINARY, Failure, attempt, reserve_ports, run, wait_for
from harness.nodes.commands import PATIENCE_S
from system.getting_started.page import Tutorial, difference, parse
from system.recipes.servers import Catalog, postgres
from harness.stores.stores import KEY, SECRET

PAGE = Path(__file__).resolve().parents[3] / "docs/recipes.md"
# Maven has the jars of Connect, but not its scripts.
CONNECT = '#!/bin/sh\nexec java -cp "$CONNECT_CLASSPATH" org.apache.kafka.connect.cli.ConnectStandalone "$@"\n'

# For each recipe: a command to run after the broker's crash, and the lines that it must add to the query's output.
AFTER_CRASH = {
    "iceberg": (
        """seq -f '{"id":%g,"item":"salt"}' 3 1000 | cat -n | coreline produce orders --key-separator $'\\t'""",
        [f"{number} salt" for number in range(3, 1001)],
    ),
    "debezium": (
        """psql -c "INSERT INTO orders VALUES (2, 'rice'); UPDATE orders SET item = 'salt' WHERE id = 2; DELETE FROM orders WHERE id = 1" """,
        [
            '{"id":2,"item":"rice","__deleted":"false","__op":"c"}',
            '{"id":2,"item":"salt","__deleted":"false","__op":"u"}',
            '{"id":1,"item":null,"__deleted":"true","__op":"d"}',
        ],
    ),
    "spring": ("seq 100 | coreline produce orders", [f"invoice for {number}" for number in range(1, 101)]),
    "flink": ("printf 'tea\\n%.0s' {3..1000} | coreline produce orders", [f'{{"item":"tea","sold":{number}}}' for number in range(3, 1001)]),
}


def read_recipe(name: str, ports: dict[int, int]) -> Tutorial:
    text = re.sub(r"(?:(?<=127\.0\.0\.1:)|(?<=port=))\d+", lambda port: str(ports.get(int(port[0]), 0)), PAGE.read_text())
    _, *parts = re.split(r"^## (\w+)", text, flags=re.MULTILINE)
    sections = {heading.lower(): body for heading, body in zip(parts[::2], parts[1::2])}
    connect = sections.pop("kafka")
    if sections.keys() != AFTER_CRASH.keys():
        raise Failure(f"the page has the recipes {list(sections)}, but the test has {list(AFTER_CRASH)}")
    return parse(connect + sections[name])


def prepare(work: Path, jars: Path) -> None:
    """Enters a directory that has the page's jars and commands."""
    for directory in ("bin", "plugins", "tmp"):
        (work / directory).mkdir(parents=True)
    os.chdir(work)
    Path("lib").symlink_to(jars)
    Path("plugins/connector").symlink_to(jars)
    Path("bin/coreline").symlink_to(BINARY)
    Path("bin/connect-standalone.sh").write_text(CONNECT)
    Path("bin/connect-standalone.sh").chmod(0o755)
    # The developer's own settings must not lead a client to a real account or database.
    for name in list(os.environ):
        if name.startswith(("AWS_", "PG", "PYICEBERG_", "SPRING_", "CORELINE_COMMAND_CONFIG")):
            del os.environ[name]
    os.environ.update(HOME=str(work), PATH=f"{work}/bin:{os.environ['PATH']}", CORELINE_BIN=BINARY, no_proxy="127.0.0.1")
    os.environ["JAVA_TOOL_OPTIONS"] = f'-Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "-Djava.io.tmpdir={work}/tmp"'


def start_servers(name: str, stack: ExitStack) -> dict[int, int]:
    """Starts what the recipe needs beside the broker, and maps the page's ports to the real ones."""
    if name == "iceberg":
        os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_REGION="us-east-1", AWS_EC2_METADATA_DISABLED="true")
        store = stack.enter_context(closing(Catalog(Path.cwd())))
        return {8181: store.catalog_port, 8333: store.port}
    if name == "debezium":
        password = "example-password"
        port = stack.enter_context(postgres(Path.cwd() / "postgres.log", password))
        os.environ.update(PGHOST="127.0.0.1", PGPORT=str(port), PGUSER="postgres", PGPASSWORD=password)
        return {5432: port}
    return {}


def start_application(setup: str, stack: ExitStack) -> subprocess.Popen[bytes]:
    *commands, last = setup.splitlines()
    shell("\n".join(commands))
    with open("application.log", "w") as log:
        command = ["setpriv", "--pdeathsig", "KILL", "bash", "-c", f"exec {last.removesuffix('&')}"]
        application = stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
    stack.callback(application.kill)
    return application


def shell(script: str) -> None:
    run("bash", "-euo", "pipefail", "-c", script)


def await_output(query: str, expected: str, application: subprocess.Popen[bytes]) -> None:
    """Repeats the query until it prints as many lines as expected, which must be the expected ones."""
    result: subprocess.CompletedProcess[str]

    def is_complete() -> bool:
        nonlocal result
        if application.poll() is not None:
            raise Failure(f"the application has exited with code {application.returncode}")
        result = attempt("bash", "-c", query)
        return result.returncode == 0 and len(result.stdout.splitlines()) >= len(expected.splitlines())

    if not wait_for(is_complete, PATIENCE_S, pause=1) or result.stdout != expected:
        raise Failure(f"unexpected output of {query}{difference(expected, result.stdout)[:2000]}\n{result.stderr[-2000:]}")


def check(name: str) -> None:
    with Cluster() as broker, ExitStack() as stack:
        os.environ["CORELINE_BOOTSTRAP_SERVER"] = broker.bootstrap_servers
        recipe = read_recipe(name, {9092: int(broker.bootstrap_servers.rpartition(":")[2]), 8083: reserve_ports(), **start_servers(name, stack)})
        for file, text in recipe.files.items():
            Path(file).write_text(text)
        setup, query = recipe.commands
        if not query.expected:
            raise Failure(f"the page shows no output of {query.text}")
        application = start_application(setup.text, stack)
        await_output(query.text, query.expected, application)

        broker.kill(1)
        broker.start(1)
        command, lines = AFTER_CRASH[name]
        shell(command)
        await_output(query.text, query.expected + "".join(f"{line}\n" for line in lines), application)


def main() -> None:
    name, work, jars = sys.argv[1:]
    began = time.monotonic()
    prepare(Path(work), Path(jars))
    try:
        check(name)
    except Failure as failure:
        sys.exit(f"{name}: {failure}\nThe files and logs are in {work}")
    print(f"{name}: the output is exact, before and after a crash of the broker ({time.monotonic() - began:.0f} s)")


if __name__ == "__main__":
    main()
