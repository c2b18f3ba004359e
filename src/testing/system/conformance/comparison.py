"""Runs a program against both brokers, and compares what it prints. `NAME.BROKER.out` and `.err` in the test's directory keep that."""

import difflib
import re

from harness.nodes import Failure
from system.conformance.brokers import HERE, Broker, Brokers
from system.conformance.observers import command

# These choose the leaders themselves, and wait for nodes to start and to be fenced.
WITH_OWN_NODES = ("cluster", "replicas", "quorum", "rights", "oauth")
# A script with our tools, and the same script with Kafka's, which must have run before.
ORIGINALS = {"links": "tools", "group-links": "group-tools", "transactions-links": "transactions-tools"}


def _on_any_node(text: str, first_port: int, count: int) -> str:
    """Which node of a cluster leads what differs from run to run."""
    ports = "|".join(str(first_port + 2 * n) for n in range(count))
    for pattern, replacement in {
        rf"127\.0\.0\.1:({ports})\b": "BROKER",
        rf" ({ports}) ": " PORT ",
        r"BROKER \(\d+\)": "BROKER (N)",
        r"(Leader|LeaderId|Replicas|Isr|MaxFollowerLag|MaxFollowerLagTimeMs):( *)-?\d+": r"\1:\2N",
        r"(?m)^\d+ -?\d+ (Leader|Follower)$": r"N N \1",
        r"Local controller \d+": "Local controller N",
    }.items():
        text = re.sub(pattern, replacement, text)
    return text


def _without_known_differences(text: str) -> str:
    """Some probes differ on purpose. The sentence beside a code, and the log's start beside an error, are each broker's own."""
    known = [line.split("\t")[0] + ":" for line in (HERE / "raw_differences.txt").read_text().splitlines() if not line.startswith("#")]
    lines = []
    for line in re.sub("message (None|set)", "message any", text).split("\n"):
        if re.search(r": error [1-9]|error [1-9]\d*,", line):
            line = re.sub(r"start -?\d+, record", "start any, record", line)
        if not any(probe in line for probe in known):
            lines.append(line)
    return "\n".join(lines)


def _observed(name: str, brokers: Brokers, broker: Broker) -> str:
    text = (brokers.home / f"{name}.{broker.name}.out").read_bytes().decode(errors="backslashreplace")
    if brokers.count > 1 and name not in WITH_OWN_NODES:
        text = _on_any_node(text, broker.port, brokers.count)
    if name == "raw":
        text = _without_known_differences(text)
    if brokers.is_secure:
        # The tool lists ACLs in any order.
        text = re.sub(r"(?m)^(Current ACLs for resource) .*", r"\1 …", text)
    return text


def _run(name: str, brokers: Brokers) -> list[str]:
    """Runs against both at once, because a program mostly waits. Returns the lines that report its failures."""
    running, problems = {}, []
    for broker in brokers.ours, brokers.theirs:
        with (brokers.home / f"{name}.{broker.name}.out").open("wb") as out, (brokers.home / f"{name}.{broker.name}.err").open("wb") as err:
            running[broker.name] = brokers.programs.spawn(*command(name, brokers, broker), stdout=out, stderr=err)
    for against, process in running.items():
        code = process.wait(900 if name in WITH_OWN_NODES else 300)
        logged = (brokers.home / f"{name}.{against}.err").read_text(errors="replace").splitlines()
        print("".join(f"{against}: {line}\n" for line in logged if line.startswith("time: ")), end="")
        if code:
            problems += [f"exit code {code} against {against}:", *logged[-10:]]
        if (name, against) == ("streams", "coreline"):
            problems += [f"logged against coreline: {line}" for line in logged if " ERROR " in line][:3]
    return problems


def compare(name: str, brokers: Brokers) -> None:
    problems = _run(name, brokers)
    ours, theirs = (_observed(name, brokers, broker).split("\n") for broker in (brokers.ours, brokers.theirs))
    problems += difflib.unified_diff(theirs, ours, "against Kafka", "against Coreline", lineterm="")
    if name in ORIGINALS:
        original = _observed(ORIGINALS[name], brokers, brokers.theirs)
        if name == "group-links":
            # Only Kafka's tools run the part after this line.
            original = re.split(r"(?m)^---$", original)[0]
        problems += difflib.unified_diff(original.split("\n"), theirs, "Kafka's tools", "our tools", lineterm="")
    if not any(ours):
        problems.append("it printed nothing")
    if problems:
        raise Failure("\n".join([f"{name}:", *problems]))
    print(f"{name}: {len(ours) - 1} observations, the same on both")
