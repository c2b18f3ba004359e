"""Runs the tutorial in one shell, as a reader would. `test_getting_started.py` prepares the arguments.

Only the two ports differ from the page. The block that builds Coreline is replaced by CORELINE_BIN.
"""

import argparse
import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness.nodes import BINARY, reserve_ports
from system.getting_started.page import Command, difference, parse

TOP = Path(__file__).resolve().parents[4]
PAGE = TOP / "src/docs/getting-started.md"
TIMEOUT_S = 600


def reuse_installation(command: Command, work: Path, jars: Path, venv: Path) -> None:
    """Provides what an install block would download, and fails if the page names another version than the one that is tested."""
    if command.mark == "install: java":
        (work / "lib").mkdir()
        names = [f"{name}-{version}.jar" for name, version in re.findall(r"[\w.]+:([\w-]+):([\d.]+)", command.text)]
        missing = [name for name in names if not (jars / name).exists()]
        for name in names:
            (work / "lib" / name).symlink_to(jars / name)
    elif command.mark == "install: python":
        (work / "venv").symlink_to(venv)
        installed = subprocess.check_output([venv / "bin/python", "-m", "pip", "freeze"], text=True).replace("_", "-").split()
        names = re.findall(r"\S+==\S+", command.text)
        missing = [name for name in names if name not in installed]
    elif command.mark == "install: go":
        for name in ("go.mod", "go.sum"):
            shutil.copy(TOP / "src/testing/clients/go" / name, work)
        names = re.findall(r"\S+@\S+", command.text)
        missing = [name for name in names if name.replace("@", " ") + "\n" not in (work / "go.mod").read_text()]
    else:
        sys.exit(f"{PAGE.name}:{command.line}: unknown mark {command.mark!r}; see page.py")
    if missing or not names:
        sys.exit(f"{PAGE.name}:{command.line}: expected the client versions of the other tests, found {missing or 'none'}")


def output_of(command: Command, work: Path) -> Path:
    return work / f"line-{command.line}.out"


def run(commands: list[Command], work: Path, environment: dict[str, str]) -> str | None:
    """Runs the commands up to the first that fails, and returns why the shell ended early, if it did."""
    script = "".join(f"{{\n{command.text}}} > {shlex.quote(str(output_of(command, work)))} 2>&1\n" for command in commands)
    # A process group of its own, so that no broker outlives a failed or interrupted run.
    shell = subprocess.Popen(["bash", "-euo", "pipefail", "-c", script], cwd=work, env=environment, stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        code = shell.wait(TIMEOUT_S)
        return f"exit code {code}" if code else None
    except subprocess.TimeoutExpired:
        return f"the tutorial did not finish within {TIMEOUT_S} s"
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def problems(commands: list[Command], work: Path, failure: str | None) -> list[str]:
    started = [command for command in commands if output_of(command, work).exists()]
    found = []
    for command in started:
        output = output_of(command, work).read_text()
        if failure and command is started[-1]:
            found.append(f"{PAGE.name}:{command.line}: the command failed ({failure}):\n{command.text}{output}")
        elif command.expected is not None and (diff := difference(command.expected, output)):
            found.append(f"{PAGE.name}:{command.line}: the output differs:\n{command.text}{diff}")
    if len(started) < len(commands):
        found.append(f"{len(commands) - len(started)} of {len(commands)} blocks were not run")
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("work", type=Path, help="a directory that does not exist yet")
    parser.add_argument("--reuse", nargs=2, type=Path, metavar=("JARS", "VENV"), help="use these instead of running the install blocks")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

    ports = {"9092": reserve_ports(), "8081": reserve_ports()}
    tutorial = parse(re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), PAGE.read_text()))
    work = arguments.work.resolve()
    (work / "bin").mkdir(parents=True)
    (work / "bin/coreline").symlink_to(Path(BINARY).resolve(strict=True))
    for name, text in tutorial.files.items():
        (work / name).write_text(text)

    commands = []
    for command in tutorial.commands:
        if command.mark == "build":
            continue
        if command.mark and arguments.reuse:
            reuse_installation(command, work, *(path.resolve() for path in arguments.reuse))
        else:
            commands.append(command)
    compared = sum(command.expected is not None for command in commands)
    if not compared:
        sys.exit(f"{PAGE.name}: found no command with output")

    environment = {name: value for name, value in os.environ.items() if not name.startswith("CORELINE_")}
    environment |= {"PATH": f"{work / 'bin'}:{os.environ['PATH']}", "CORELINE_BOOTSTRAP_SERVER": f"127.0.0.1:{ports['9092']}"}
    if found := problems(commands, work, run(commands, work, environment)):
        sys.exit("\n\n".join([*found, f"The files of this run, including broker.log, are in {work}"]))
    shutil.rmtree(work)
    print(f"getting started: {len(commands)} blocks ran, and {compared} outputs match the page")


if __name__ == "__main__":
    main()
