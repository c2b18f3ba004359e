"""Draws latency by percentile as SVG. Both axes are logarithmic, and all panels share the latency axis."""

import math
from html import escape
from typing import NamedTuple

WIDTH, HEIGHT = 920, 420
LEFT, RIGHT, TOP, BOTTOM, GAP = 76, 890, 78, 352, 56
FONT = 'font-family="Helvetica, Arial, DejaVu Sans, sans-serif" font-size="14"'
INK, MUTED, GRID = "#1f2328", "#57606a", "#d8dee4"
# The colour and the dashes of each curve of a panel. The dashes keep curves apart for readers who cannot tell the colours.
STYLES = [("#bc4c00", "none"), ("#0b62c4", "8 4"), ("#57606a", "2 4")]
PERCENTILES = (50, 90, 99, 99.9, 99.99)


class Curve(NamedTuple):
    name: str
    # (percent, milliseconds), in ascending order.
    points: list[tuple[float, float]]


class Panel(NamedTuple):
    title: str
    curves: list[Curve]


class Axes(NamedTuple):
    left: float
    right: float
    last_percent: float
    # The latency axis runs from 10^low to 10^high milliseconds.
    low: int
    high: int

    def x(self, percent: float) -> float:
        return self.left + (self.right - self.left) * math.log(50 / (100 - percent)) / math.log(50 / (100 - self.last_percent))

    def y(self, ms: float) -> float:
        return BOTTOM - (BOTTOM - TOP) * (math.log10(ms) - self.low) / (self.high - self.low)


def text(x: float, y: float, words: str, anchor: str = "middle", colour: str = MUTED, weight: str = "normal") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" fill="{colour}" text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>'


def duration(ms: float) -> str:
    return f"{ms:g} ms" if ms < 1000 else f"{ms / 1000:g} s"


def line(points: list[tuple[float, float]], colour: str = GRID, dashes: str = "none", width: float = 1) -> str:
    path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    return f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="{width}" stroke-dasharray="{dashes}" stroke-linejoin="round"/>'


def draw_panel(panel: Panel, axes: Axes) -> list[str]:
    parts = [text((axes.left + axes.right) / 2, TOP - 12, panel.title, colour=INK, weight="bold")]
    for power in range(axes.low, axes.high + 1):
        parts.append(line([(axes.left, axes.y(10**power)), (axes.right, axes.y(10**power))]))
        parts += [line([(axes.left, axes.y(step * 10**power)), (axes.left + 5, axes.y(step * 10**power))]) for step in range(2, 10) if power < axes.high]
    for percent in (percent for percent in PERCENTILES if percent <= axes.last_percent):
        parts += [line([(axes.x(percent), TOP), (axes.x(percent), BOTTOM)]), text(axes.x(percent), BOTTOM + 20, f"p{percent:g}")]
    for curve, (colour, dashes) in zip(panel.curves, STYLES):
        parts.append(line([(axes.x(percent), axes.y(ms)) for percent, ms in curve.points if percent <= axes.last_percent], colour, dashes, 2.5))
    return parts


def last_percentile(panel: Panel) -> float:
    """Returns the highest labelled percentile that all curves reach."""
    reached = min(curve.points[-1][0] for curve in panel.curves)
    return max(percent for percent in PERCENTILES if percent <= reached)


def figure(panels: list[Panel], caption: str) -> str:
    shown = [ms for panel in panels for curve in panel.curves for percent, ms in curve.points if percent <= last_percentile(panel)]
    low, high = math.floor(math.log10(min(shown))), math.floor(math.log10(max(shown))) + 1
    width = (RIGHT - LEFT - GAP * (len(panels) - 1)) / len(panels)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" height="{HEIGHT}" {FONT} role="img">',
        "<title>Produce latency by percentile</title>",
        # An opaque background keeps the figure legible on dark pages.
        f'<rect width="{WIDTH}" height="{HEIGHT}" rx="6" fill="#ffffff"/>',
    ]
    for index, (curve, (colour, dashes)) in enumerate(zip(panels[0].curves, STYLES)):
        x = LEFT + 70 + 240 * index
        parts += [line([(x, 24), (x + 36, 24)], colour, dashes, 2.5), text(x + 44, 29, curve.name, "start", INK)]
    for index, panel in enumerate(panels):
        left = LEFT + index * (width + GAP)
        axes = Axes(left, left + width, last_percentile(panel), low, high)
        parts += draw_panel(panel, axes)
        if index == 0:
            parts += [text(LEFT - 8, axes.y(10**power) + 5, duration(10**power), "end") for power in range(low, high + 1)]
    parts.append(text(WIDTH / 2, HEIGHT - 16, f"Produce latency of 1 KiB records; lower is better. {caption}."))
    return "\n".join([*parts, "</svg>"]) + "\n"
