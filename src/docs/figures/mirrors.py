"""Writes mirrors.svg next to this file, for mirroring.md: a copy with the same offsets, in which applications continue."""

from drawing import DISK, MUTED, OTHER, WRITE, arrow, box, cells, panel, save, step, text


def cluster(x: int, title: str, records: int) -> list[str]:
    return [
        panel(x, 122, 340, 210, title),
        text(x + 16, 170, "Records of orders-0", anchor="start"),
        cells(x + 16, 178, 52, [str(40 + index) for index in range(records)], DISK),
        box(x + 16, 230, 306, 36, "Group billing: offset 42"),
        box(x + 16, 280, 306, 36, "Topic settings, ACLs, quotas"),
    ]


def figure() -> list[str]:
    return [
        *cluster(20, "Source: Kafka or Coreline", 6),
        *cluster(560, "Mirror: read-only until it is promoted", 5),
        *(arrow(f"M344 {y}H575", OTHER) for y in (196, 248, 298)),
        step(460, 187, "1 Copy continuously", OTHER),
        text(460, 215, "with the same offsets"),
        text(460, 240, "every 3 s"),
        text(460, 290, "every 15 s"),
        box(70, 14, 240, 52, "Applications", "before the move"),
        box(610, 14, 240, 52, "Applications", "billing continues at offset 42"),
        arrow("M190 66V121", WRITE),
        arrow("M310 40H609", MUTED, dashed=True),
        step(460, 31, "2 Stop them, and promote", MUTED),
        text(460, 59, "coreline mirror promote"),
        arrow("M730 66V121", WRITE, dashed=True),
        step(740, 99, "3 Restart them here", WRITE, "start"),
    ]


if __name__ == "__main__":
    save("mirrors", "A mirror and its promotion", 346, figure())
