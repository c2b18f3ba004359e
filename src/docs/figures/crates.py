"""Writes crates.svg next to this file: the layers of "Source layout" in architecture.md. Fails if the manifests contradict them."""

import tomllib
from pathlib import Path

from drawing import DISK, INK, MEMORY, OTHER, arrow, arrowhead, rectangle, text

ROOT = Path(__file__).resolve().parents[3]
WIDTH, ROW, LEFT = 920, 66, 190
# From the top. A crate may depend on the layers below it, and on the crates to its left.
LAYERS = [
    ("Tools", "on threads of their own", ["connection", "http-client", "buckets", "client", "bench", "web", "cli"]),
    ("Broker", "metadata and other APIs", ["controller", "broker"]),
    ("Features", "use the shard", ["mirror", "share-groups", "usage", "balancer", "scrub"]),
    ("Path of a record", "on every core", ["node"]),
    ("Archives", "know no shard", ["tiering", "backup", "audit"]),
    ("Runtime and store", "real or simulated", ["io", "shards", "jobs", "store"]),
    ("Decisions", "without I/O", ["cluster", "coordinators", "monitoring", "registry", "desired-state"]),
    ("Vocabulary", "without I/O", ["pacing", "formats", "security", "config", "rest-messages"]),
]
# A node calls identity providers and collectors of metrics, from helper threads.
UPWARDS = {("node", "http-client"), ("broker", "http-client")}


def dependencies() -> dict[str, set[str]]:
    members = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]
    paths = [path for member in members if "testing" not in member for path in ROOT.glob(f"{member}/Cargo.toml")]
    manifests = {path.parent.name: tomllib.loads(path.read_text()) for path in paths}
    return {crate: {name.removeprefix("coreline-") for name in manifest["dependencies"]} & set(manifests) for crate, manifest in manifests.items()}


def check() -> None:
    order, found = [crate for _, _, crates in reversed(LAYERS) for crate in crates], dependencies()
    assert sorted(order) == sorted(found), f"the figure and the workspace differ in {set(order) ^ set(found)}"
    upwards = {(crate, other) for crate, others in found.items() for other in others if order.index(other) > order.index(crate)}
    assert upwards == UPWARDS, f"these dependencies go upwards: {upwards}"


def layer(y: int, title: str, note: str, crates: list[str]) -> str:
    parts = [rectangle(8, y, WIDTH - 50, ROW - 8, "#f3f5f7"), text(20, y + 25, title, 14, INK, "start", "bold"), text(20, y + 43, note, 12, anchor="start")]
    width = (WIDTH - 46 - LEFT) // len(crates)
    for at, crate in enumerate(crates):
        x = LEFT + at * width
        parts += [
            rectangle(x, y + 11, width - 6, 36, DISK if crate == "node" else MEMORY),
            text(x + width // 2 - 3, y + 34, crate, 11 if len(crate) * 8 > width - 12 else 13, INK, weight="bold"),
        ]
    return "".join(parts)


def figure() -> str:
    height = ROW * len(LAYERS) + 8
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}"'
        ' font-family="Helvetica, Arial, DejaVu Sans, sans-serif" role="img">',
        "<title>The crates in their layers</title>",
        f"<defs>{arrowhead(OTHER)}</defs>",
        rectangle(0, 0, WIDTH, height, "#ffffff", "none"),
        *(layer(8 + at * ROW, *row) for at, row in enumerate(LAYERS)),
        arrow(f"M{WIDTH - 30} 12V{height - 12}", OTHER),
        f'<g transform="translate({WIDTH - 20} {height // 2}) rotate(90)">{text(0, 0, "depends on", 13, OTHER, weight="bold")}</g>',
        "</svg>",
    ]
    return "\n".join(parts) + "\n"


if __name__ == "__main__":
    check()
    Path(__file__).with_name("crates.svg").write_text(figure())
