"""The command that `status` prints for two registries must keep the mirror's exclusion. With --control there is none."""

from system.mirror.registries import clusters, register, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "orders", "private")
    register(old, "orders-value", "There"), register(new, "own-value", "Own")
    new.run("mirror", "create", "old", "--from", old.servers, *([] if CONTROL else ["--exclude-topics", "private"]))
    says(new, 1, "coreline mirror alter old --no-schemas`", "status")
    new.run("mirror", "alter", "old", "--no-schemas"), says(new, 0, "", "status")
    says(new, 0, "Use --no-schemas", "mirror", "alter", "old", "--no-schemas=false", "--exclude-topics", "_.*" if CONTROL else "_.*|private")
    names = new.run("topic", "list").split()
finish(("private" in names) == CONTROL, f"topics here: {names}")
