"""Runs a benchmark, and writes its results into the manual. See scripts/bench/report."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from dataclasses import asdict
from pathlib import Path
from typing import Any

from bench.report import single_node
from bench.report import stalled_node
from bench.report import three_nodes
from bench.report.conditions import BUILDS, Conditions, CpuTimes, describe_machine, file_system_of, output_of
from bench.report.latency_figure import figure
from bench.report.markdown import has_block, with_block

TOP = Path(__file__).resolve().parents[2]
RESULTS = TOP / "target/bench"
MANUAL, FIGURE = "src/docs/performance.md", "src/docs/figures/latency.svg"
# Not in the manual: 3 JVMs that share a core mostly measure their wait for it.
THREE_NODES = "target/bench/three-nodes.md"
# The script that measures each part, its arguments, and its file of results.
PARTS = {
    "three-nodes": ("cluster", ["--headline"], "cluster.json"),
    "single-node": ("kafka", ["--only", "headline"], "results.json"),
    "stalls": ("cluster", ["--only", "stalls"], "cluster.json"),
}
CLUSTER_OPTIONS = ("runs", "rate", "own-records")
# Enough for the workloads at full speed, at 1.3 GB/s.
FREE_BYTES_MIN = 40 * 10**9


def read_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench/report")
    parser.add_argument("part", choices=list(PARTS))
    action = parser.add_mutually_exclusive_group(required=True)
    action.add_argument("--build", choices=list(BUILDS), help="measure; states how CORELINE_BIN was built")
    action.add_argument("--render", action="store_true", help="write the results of the last run again")
    parser.add_argument("--quick", action="store_true", help="a short run that leaves the manual unchanged")
    parser.add_argument("--with-kafka", action="store_true", help="stalls: also measure Kafka")
    parser.add_argument("--runs", type=int, help="three-nodes: the number of runs, of which the tables show the medians")
    parser.add_argument("--rate", type=int, help="three-nodes: records per second")
    parser.add_argument("--own-records", dest="own-records", type=int, help="three-nodes: the records of each load of coreline bench")
    arguments = parser.parse_args()
    for name in CLUSTER_OPTIONS:
        value = getattr(arguments, name)
        if value is not None and (arguments.part != "three-nodes" or value < 1):
            parser.error(f"--{name} expects the part three-nodes and a positive number, but got {arguments.part} and {value}")
    return arguments


def prepare_environment(with_kafka: bool) -> Path:
    """Sets the variables for the benchmark scripts, and returns the directory for the data of all brokers."""
    binary = shutil.which(os.environ.get("CORELINE_BIN", ""))
    if binary is None:
        raise ValueError("cannot find the binary to measure: set CORELINE_BIN to its path")
    data = Path(os.environ.get("CORELINE_TEST_DIR", TOP / "target/test-data")).resolve()
    data.mkdir(parents=True, exist_ok=True)
    if with_kafka:
        os.environ["KAFKA_JARS"] = str(Path(output_of(TOP / "scripts/kafka", "classpath")).parent.resolve())
    # Both brokers must use the same disk, and Kafka must run with its own JVM options and heap size.
    os.environ.update(CORELINE_BIN=os.path.abspath(binary), CORELINE_TEST_DIR=str(data), KAFKA_HOME_DIR=str(data / "bench-report-kafka"))
    os.environ["SYSTEMS"] = "coreline kafka" if with_kafka else "coreline"
    for name in ("KAFKA_QUICK", "KAFKA_HEAP", "RUN_WITH"):
        os.environ.pop(name, None)
    return data


def measure(arguments: argparse.Namespace, saved: Path) -> None:
    """Writes everything that `render` needs to `saved`. Whatever can fail early does so before the benchmark starts."""
    is_single = arguments.part == "single-node"
    with_kafka = arguments.part != "stalls" or arguments.with_kafka
    if arguments.part != "three-nodes" and not has_block((TOP / MANUAL).read_text(), arguments.part):
        raise ValueError(f"cannot find the markers of the block {arguments.part} in {MANUAL}")
    data = prepare_environment(with_kafka)
    free_bytes = shutil.disk_usage(data).free
    if is_single and not arguments.quick and free_bytes < FREE_BYTES_MIN:
        raise ValueError(f"not enough free space in {data}: {free_bytes // 10**9} GB, but {FREE_BYTES_MIN // 10**9} GB are needed")
    version = output_of(os.environ["CORELINE_BIN"], "--version").split()[1]
    kafka = output_of(TOP / "scripts/kafka", "version") if with_kafka else None
    java = output_of("java", "--version").splitlines()[0] if with_kafka else None
    run: dict[str, Any] = {}
    if arguments.part == "three-nodes":
        run["file_systems"] = {three_nodes.ON_DISK: file_system_of(data), three_nodes.IN_MEMORY: file_system_of(Path(os.environ.get("MEMORY_DIR", "/dev/shm")))}
    machine, date, before = describe_machine(data), time.strftime("%Y-%m-%d"), CpuTimes.read()

    script, options, name = PARTS[arguments.part]
    more = [word for option in CLUSTER_OPTIONS if getattr(arguments, option) for word in (f"--{option}", str(getattr(arguments, option)))]
    # The results of a benchmark that has failed are kept, too, but do not replace those of a complete one.
    raw, kept = RESULTS / name, saved.with_suffix(".incomplete.json")
    raw.unlink(missing_ok=True)
    try:
        subprocess.run([str(TOP / "scripts/bench" / script), *(["--quick"] if arguments.quick else []), *options, *more], check=True)
        kept = saved
    finally:
        if raw.exists():
            run["conditions"] = asdict(Conditions(date, version, arguments.build, kafka, java, machine, CpuTimes.read().steal_percent_since(before)))
            if is_single:
                run.update(results=[json.loads(line) for line in raw.read_text().splitlines()], notes=(RESULTS / "notes.md").read_text())
            else:
                run["results"] = json.loads(raw.read_text())
            kept.parent.mkdir(parents=True, exist_ok=True)
            kept.write_text(json.dumps(run))
            print(f"kept the results in {kept}")


def render(part: str, run: dict[str, Any], top: Path) -> dict[str, str]:
    """Returns the new text of each file by its path. Pages are read below `top` if they are there already."""

    def page(path: str) -> str:
        return (top / path if (top / path).exists() else TOP / path).read_text()

    conditions = Conditions(**run["conditions"])
    if part == "stalls":
        return {MANUAL: with_block(page(MANUAL), part, stalled_node.section(conditions, run["results"]))}
    if part == "three-nodes":
        cluster = three_nodes.Results(conditions, run["results"], run["file_systems"])
        return {THREE_NODES: cluster.section() + "\n"}
    results = single_node.Results(conditions, run["results"])
    return {MANUAL: with_block(page(MANUAL), part, results.section(run["notes"])), FIGURE: figure(results.panels(), conditions.caption())}


def main() -> None:
    arguments = read_arguments()
    top = RESULTS / "preview" if arguments.quick else TOP
    saved = RESULTS / ("preview" if arguments.quick else "report") / f"{arguments.part}.json"
    try:
        if not arguments.render:
            measure(arguments, saved)
        for path, text in render(arguments.part, json.loads(saved.read_text()), top).items():
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_text(text)
            print(f"wrote {top / path}")
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        sys.exit(f"scripts/bench/report: {error}")


if __name__ == "__main__":
    main()
