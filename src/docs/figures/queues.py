"""Writes queues.svg next to this file, for share-groups.md: consumers share one partition, and acknowledge each record."""

from drawing import DISK, MEMORY, OTHER, PANEL, WRITE, arrow, box, panel, save, step

STATES = ["finished", "locked", "finished", "locked", "finished", "locked", "available"]
FILLS = {"finished": PANEL, "locked": DISK, "available": MEMORY}


def consumer(offset: int, name: str, action: str, result: str, note: str) -> list[str]:
    x = 94 + offset * 122
    return [
        arrow(f"M{x} 102V171", OTHER),
        box(x - 80, 172, 160, 44, f"Consumer {name}"),
        arrow(f"M{x} 216V285", WRITE),
        step(x + 10, 255, action, WRITE, "start"),
        box(x - 110, 286, 220, 52, result, note, PANEL if result == "Finished" else MEMORY),
    ]


def figure() -> list[str]:
    return [
        panel(20, 14, 880, 102, "Partition jobs-0, as the share group sees it"),
        *(box(37 + offset * 122, 50, 114, 52, str(offset), state, FILLS[state]) for offset, state in enumerate(STATES)),
        *consumer(1, "A", "Accept", "Finished", "not delivered again"),
        *consumer(3, "B", "Release, or the lock expires", "Delivered again", "up to the delivery limit"),
        *consumer(5, "C", "Reject", "Finished", "with a dead letter, if enabled"),
        step(226, 147, "One consumer holds a record", OTHER, "start"),
    ]


if __name__ == "__main__":
    save("queues", "A share group consumes a partition as a queue", 354, figure())
