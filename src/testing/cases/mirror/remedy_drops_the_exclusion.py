"""The command that `status` prints for two registries must keep the mirror's exclusion. With --control there is none."""

from registries import clusters, register, says, topics
from three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "orders", "private")
    register(old, "orders-value", "There"), register(new, "own-value", "Own")
    new.run("mirror", "create", "old", "--from", old.servers, *([] if CONTROL else ["--exclude-topics", "private"]))
    remedy = "_schemas" if CONTROL else "'private|_schemas'"
    says(new, 1, f"coreline mirror alter old --exclude-topics {remedy}`", "status")
    new.run("mirror", "alter", "old", "--exclude-topics", remedy.strip("'")), says(new, 0, "", "status")
    names = new.run("topic", "list").split()
finish(("private" in names) == CONTROL, f"topics here: {names}")
