"""The colours and shapes that the figures share. To draw a figure again, run its script with `python3 -B`."""

from pathlib import Path

WIDTH = 920
INK, MUTED, LINE = "#1f2328", "#57606a", "#8c959f"
# The steps that a producer waits for, and all others.
WRITE, OTHER = "#bc4c00", "#0b62c4"
MEMORY, DISK, REMOTE, PANEL, FAILED = "#ffffff", "#fff4d6", "#ddeeff", "#f3f5f7", "#ffe3e0"


def text(x: int, y: int, words: str, size: int = 13, colour: str = MUTED, anchor: str = "middle", weight: str = "normal") -> str:
    return f'<text x="{x}" y="{y}" font-size="{size}" fill="{colour}" text-anchor="{anchor}" font-weight="{weight}">{words}</text>'


def rectangle(x: int, y: int, width: int, height: int, fill: str, stroke: str = LINE) -> str:
    return f'<rect x="{x}" y="{y}" width="{width}" height="{height}" rx="6" fill="{fill}" stroke="{stroke}"/>'


def box(x: int, y: int, width: int, height: int, title: str, note: str = "", fill: str = MEMORY) -> str:
    centre, middle = x + width // 2, y + height // 2
    label = text(centre, middle - 3 if note else middle + 5, title, 14, INK, weight="bold")
    return rectangle(x, y, width, height, fill) + label + (text(centre, middle + 15, note) if note else "")


def arrow(path: str, colour: str, dashed: bool = False) -> str:
    dashes = ' stroke-dasharray="5 4"' if dashed else ""
    return f'<path d="{path}" fill="none" stroke="{colour}" stroke-width="2"{dashes} marker-end="url(#head-{colour[1:]})"/>'


def arrowhead(colour: str) -> str:
    shape = f'<path d="M0 0L10 5L0 10z" fill="{colour}"/>'
    return f'<marker id="head-{colour[1:]}" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="5" markerHeight="5" orient="auto">{shape}</marker>'


def step(x: int, y: int, words: str, colour: str, anchor: str = "middle") -> str:
    return text(x, y, words, 13, colour, anchor, "bold")


def panel(x: int, y: int, width: int, height: int, title: str, fill: str = PANEL) -> str:
    return rectangle(x, y, width, height, fill) + text(x + 14, y + 22, title, 14, INK, "start", "bold")


def cells(x: int, y: int, pitch: int, labels: list[str], fill: str) -> str:
    """Returns a row of boxes that are 36 high, and 6 narrower than their pitch."""
    return "".join(box(x + index * pitch, y, pitch - 6, 36, label, fill=fill) for index, label in enumerate(labels))


def span(left: int, right: int, y: int, words: str, colour: str = MUTED) -> str:
    """Returns a bracket for what is above it, with a label below."""
    return f'<path d="M{left} {y - 6}V{y}H{right}V{y - 6}" fill="none" stroke="{colour}" stroke-width="2"/>' + step((left + right) // 2, y + 18, words, colour)


def save(name: str, title: str, height: int, parts: list[str]) -> None:
    """Writes NAME.svg next to this file."""
    heads = [arrowhead(colour) for colour in (WRITE, OTHER, MUTED) if any(f"#head-{colour[1:]}" in part for part in parts)]
    start = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}"'
        ' font-family="Helvetica, Arial, DejaVu Sans, sans-serif" role="img">',
        f"<title>{title}</title>",
        f"<defs>{''.join(heads)}</defs>",
        # An opaque background keeps the figure legible on dark pages.
        rectangle(0, 0, WIDTH, height, "#ffffff", "none"),
    ]
    Path(__file__).with_name(f"{name}.svg").write_text("\n".join([*start, *parts, "</svg>\n"]))
