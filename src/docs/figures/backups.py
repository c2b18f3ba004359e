"""Writes backups.svg next to this file, for restore.md: the points to which a cluster can be restored, and what a disaster loses."""

from drawing import DISK, FAILED, OTHER, REMOTE, WRITE, arrow, box, cells, panel, save, span, step, text


def figure() -> list[str]:
    return [
        box(20, 14, 750, 52, "Cluster", "topics, committed offsets and metadata", DISK),
        box(776, 14, 124, 52, "All disks lost", "12:04:50", FAILED),
        panel(20, 130, 700, 86, "Object store"),
        text(34, 174, "keeps backups for", anchor="start"),
        text(34, 191, "a day by default", anchor="start"),
        cells(190, 156, 105, [f"12:0{minute}" for minute in range(5)], REMOTE),
        *(arrow(f"M{240 + minute * 105} 66V155", OTHER, dashed=True) for minute in range(5)),
        step(228, 94, "Each backup uploads", OTHER, "end"),
        step(228, 111, "what is new", OTHER, "end"),
        span(668, 770, 80, "Lost writes", WRITE),
        arrow("M345 192V271", OTHER),
        step(335, 249, "coreline restore --at TIME", OTHER, "end"),
        box(225, 272, 240, 52, "New cluster as of 12:01", "before a mistake", DISK),
        text(502, 303, "or"),
        arrow("M660 192V271", OTHER),
        step(650, 249, "coreline restore", OTHER, "end"),
        box(540, 272, 240, 52, "New cluster as of 12:04", "the last complete backup", DISK),
    ]


if __name__ == "__main__":
    save("backups", "Backups, and a restore to a point in time", 340, figure())
