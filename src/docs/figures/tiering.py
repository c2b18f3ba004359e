"""Writes tiering.svg next to this file, for tiered-storage.md: one log, whose older part is only in the object store."""

from drawing import DISK, OTHER, REMOTE, WRITE, arrow, box, cells, panel, save, span, step


def figure() -> list[str]:
    return [
        box(20, 14, 880, 42, "Producers and consumers see one log, from offset 0"),
        panel(20, 104, 880, 112, "Leader"),
        box(197, 138, 160, 36, "Download cache"),
        cells(520, 138, 120, ["400–499", "500–599", "600–, active"], DISK),
        span(520, 874, 188, "On disk: local.retention.ms"),
        arrow("M277 138V57", OTHER),
        step(267, 85, "Fetch old records", OTHER, "end"),
        arrow("M637 104V57", OTHER),
        step(627, 85, "Fetch recent records", OTHER, "end"),
        arrow("M817 56V137", WRITE),
        step(807, 85, "Produce", WRITE, "end"),
        panel(20, 260, 748, 80, "Object store"),
        cells(40, 294, 120, [f"{first}–{first + 99}" for first in range(0, 600, 100)], REMOTE),
        arrow("M277 260V175", OTHER),
        step(267, 243, "Download on demand", OTHER, "end"),
        arrow("M697 216V293", OTHER, dashed=True),
        step(687, 243, "Upload closed segments", OTHER, "end"),
        span(40, 874, 354, "The whole log: retention.ms"),
    ]


if __name__ == "__main__":
    save("tiering", "A partition with tiered storage", 384, figure())
