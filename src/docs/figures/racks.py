"""Writes racks.svg next to this file, for racks.md: the cluster of "Three sites", after the loss of one."""

from drawing import DISK, FAILED, MEMORY, MUTED, OTHER, PANEL, WRITE, arrow, box, panel, save, span, step, text


def rack(x: int, title: str, role: str, is_lost: bool = False) -> list[str]:
    return [
        panel(x, 108, 250, 160, title, FAILED if is_lost else PANEL),
        box(x + 16, 144, 218, 52, "Broker", f"orders-0: {role}", FAILED if is_lost else DISK),
        box(x + 16, 216, 218, 36, "Controller", fill=FAILED if is_lost else MEMORY),
    ]


def figure() -> list[str]:
    return [
        box(36, 14, 218, 42, "Producer, acks=all"),
        *rack(20, "Rack a", "leader"),
        *rack(345, "Rack b", "in sync"),
        *rack(650, "Rack c: lost", "out of sync", is_lost=True),
        arrow("M125 56V143", WRITE),
        step(115, 86, "1 Write", WRITE, "end"),
        arrow("M254 170H360", WRITE),
        step(307, 161, "2 Copy", WRITE),
        arrow("M185 144V57", WRITE),
        step(195, 86, "3 Acknowledge, while at least 2 racks are in sync (min.insync.racks=2)", WRITE, "start"),
        arrow("M254 234H360", MUTED),
        step(307, 225, "Raft", MUTED),
        span(20, 595, 284, "2 racks and 2 of 3 controllers remain", OTHER),
        text(307, 320, "Writes continue, and no acknowledged record is lost"),
    ]


if __name__ == "__main__":
    save("racks", "Three racks, of which one is lost", 330, figure())
