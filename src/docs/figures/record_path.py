"""Writes record-path.svg next to this file: two shards, and the steps of "The path of a record" in architecture.md."""

from pathlib import Path

WIDTH, HEIGHT = 920, 446
INK, MUTED, LINE = "#1f2328", "#57606a", "#8c959f"
# The steps that a producer waits for, and all others.
WRITE, OTHER = "#bc4c00", "#0b62c4"
MEMORY, DISK = "#ffffff", "#fff4d6"


def text(x: int, y: int, words: str, size: int = 13, colour: str = MUTED, anchor: str = "middle", weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" font-size="{size}" fill="{colour}" text-anchor="{anchor}" font-weight="{weight}">{words}</text>'


def rectangle(x: int, y: int, width: int, height: int, fill: str, stroke: str = LINE) -> str:
    return f'<rect x="{x}" y="{y}" width="{width}" height="{height}" rx="6" fill="{fill}" stroke="{stroke}"/>'


def box(x: int, y: int, width: int, height: int, title: str, note: str = "", fill: str = MEMORY) -> str:
    centre, middle = x + width // 2, y + height // 2
    label = text(centre, middle - 3 if note else middle + 5, title, 14, INK, weight="bold")
    return rectangle(x, y, width, height, fill) + label + (text(centre, middle + 15, note) if note else "")


def shard(y: int, height: int, number: int) -> str:
    return rectangle(170, y, 730, height, "#f3f5f7") + text(184, y + 22, f"Shard {number}: one thread on core {number}", 14, INK, "start", "bold")


def arrow(path: str, colour: str, dashed: bool = False) -> str:
    dashes = ' stroke-dasharray="5 4"' if dashed else ""
    return f'<path d="{path}" fill="none" stroke="{colour}" stroke-width="2"{dashes} marker-end="url(#head-{colour[1:]})"/>'


def arrowhead(colour: str) -> str:
    shape = f'<path d="M0 0L10 5L0 10z" fill="{colour}"/>'
    return f'<marker id="head-{colour[1:]}" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="5" markerHeight="5" orient="auto">{shape}</marker>'


def step(x: int, y: int, words: str, colour: str, anchor: str = "middle") -> str:
    return text(x, y, words, 13, colour, anchor, "bold")


def figure() -> str:
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" height="{HEIGHT}"'
        ' font-family="Helvetica, Arial, DejaVu Sans, sans-serif" role="img">',
        "<title>Shards and the path of a record</title>",
        f"<defs>{arrowhead(WRITE)}{arrowhead(OTHER)}</defs>",
        # An opaque background keeps the figure legible on dark pages.
        rectangle(0, 0, WIDTH, HEIGHT, "#ffffff", "none"),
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
        "</svg>",
    ]
    return "\n".join(parts) + "\n"


if __name__ == "__main__":
    Path(__file__).with_name("record-path.svg").write_text(figure())
