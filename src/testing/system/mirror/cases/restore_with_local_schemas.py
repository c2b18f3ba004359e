"""A mirror with local schemas is restored. All ids resolve, a local deletion stays, and both sides go on. With --control there is no restore."""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups, restore
from harness.cases.with_store import attach_store

old, new = clusters(2)
with old, new:
    attach_store(new), new.configure(*BACKUPS), old.begin(), new.begin()
    ids = {"A": register(old, "a", "A"), "Gone": register(old, "gone", "Gone")}
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "_schemas")
    ids["B"] = register(new, "b", "B")
    purge(new, "gone")
    if not CONTROL:
        after_backups(new, 2), restore(new)
    resolves(new, **ids, C=register(old, "c", "C"), D=register(new, "d", "D"))
    subjects = ask(new, "GET", "subjects").json()
finish(subjects == list("abcd"), f"the subjects are {subjects}")
