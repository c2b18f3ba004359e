"""Turns the results of `scripts/bench/cluster --only stalls` into a table."""

from typing import Any

from bench.report.conditions import Conditions
from bench.report.markdown import number, table

FAULTS = {
    "pause": "Its process is paused for {:g} s",
    "hang": "Its disk hangs for {:g} s",
    "stutter": "Its disk hangs for 400 ms of each second, for {:g} s",
}
MEASURES = {"slowest_s": ("slowest record", "s"), "settled_p99_ms": ("p99 after 5 s", "ms")}


def section(conditions: Conditions, figures: list[dict[str, Any]]) -> str:
    """Returns the block of the manual."""
    values = {(figure["system"], figure["name"]): figure["values"] for figure in figures}
    systems = {"coreline": "Coreline", **({"kafka": f"Kafka {conditions.kafka_version}"} if conditions.kafka_version else {})}
    columns = [(system, key) for key in MEASURES for system in systems]
    titles = [f"{systems[system]}: {MEASURES[key][0]}" for system, key in columns]
    rows = [
        [
            fault.format(values["coreline", name]["fault_s"]),
            role,
            *(f"{number(values[system, name][f'{role}_{key}'])} {MEASURES[key][1]}" for system, key in columns),
        ]
        for name, fault in FAULTS.items()
        for role in ("follower", "leader")
    ]
    command = "scripts/bench/report stalls" + (" --with-kafka" if conditions.kafka_version else "")
    return table(["fault of the node", "its role", *titles], rows, text_columns=2) + "\n\n" + "\n".join(conditions.lines(command))
