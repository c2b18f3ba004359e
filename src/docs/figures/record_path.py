"""Writes record-path.svg next to this file: two shards, and the steps of "The path of a record" in architecture.md."""

from drawing import DISK, MEMORY, OTHER, WRITE, arrow, box, panel, rectangle, save, step, text

HEIGHT = 446


def shard(y: int, height: int, number: int) -> str:
    return panel(170, y, 730, height, f"Shard {number}: one thread on core {number}")


def figure() -> list[str]:
    return [
        shard(16, 262, 0),
        box(2, 86, 92, 60, "Producer"),
        box(2, 196, 92, 60, "Consumer"),
        box(190, 86, 120, 170, "Connections", "and handlers"),
        box(430, 86, 150, 170, "Partitions", "newest batches"),
        box(720, 86, 160, 60, "Journal", "write-ahead log", DISK),
        box(720, 196, 160, 60, "Segment files", "Kafka's format", DISK),
        arrow("M94 116H189", WRITE),
        step(132, 107, "1 Receive", WRITE),
        arrow("M310 116H429", WRITE),
        step(370, 107, "3 Append", WRITE),
        arrow("M580 116H719", WRITE),
        step(650, 107, "4 Group commit", WRITE),
        text(650, 135, "1 write, 1 fsync"),
        arrow("M800 86V62H48V85", WRITE),
        step(640, 54, "Acknowledge after the fsync", WRITE),
        arrow("M580 212H719", OTHER, dashed=True),
        step(650, 203, "5 Flush, later", OTHER),
        arrow("M720 240H581", OTHER),
        text(650, 259, "older records"),
        arrow("M430 226H311", OTHER),
        step(370, 217, "6 Fetch", OTHER),
        arrow("M190 226H95", OTHER),
        shard(330, 100, 1),
        box(190, 368, 120, 46, "Connections"),
        box(430, 368, 150, 46, "Partitions"),
        box(720, 342, 160, 34, "Journal", fill=DISK),
        box(720, 384, 160, 34, "Segment files", fill=DISK),
        arrow("M310 391H429", WRITE),
        arrow("M580 381H650V359H719", WRITE),
        arrow("M580 401H719", OTHER, dashed=True),
        arrow("M250 256V304H505V367", WRITE),
        step(518, 300, "2 Route to the shard that owns the partition", WRITE, "start"),
        text(518, 317, "through a bounded queue", anchor="start"),
        rectangle(14, 372, 18, 18, MEMORY) + text(40, 386, "in memory", anchor="start"),
        rectangle(14, 398, 18, 18, DISK) + text(40, 412, "on disk", anchor="start"),
    ]


if __name__ == "__main__":
    save("record-path", "Shards and the path of a record", HEIGHT, figure())
