"""One application moves by a mirror with --topics, and is reversed with the manual's command. Those that stayed must keep their schemas.

With --control the reversal repeats --topics.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "moves", "stays")
    register(old, "moves-value", "Moves")
    new.run("mirror", "create", "old", "--from", old.servers, "--topics", "moves"), mirrored(new, "old", "moves", "_schemas")
    new.run("mirror", "promote", "old")
    stays = register(old, "stays-value", "Stays")
    old.run("mirror", "reverse", "back", "--from", new.servers, "--no-acls", "--no-quotas", *(["--topics", "moves"] if CONTROL else []))
    mirrored(old, "back", "moves")
    old.stop(1), old.start(1)
    resolves(old, Moves=1)
    found = ask(old, "GET", f"schemas/ids/{stays}")
    says(old, 0, "", "status")
finish(found.ok, f"the id {stays} of the application that stayed: {found.status_code} {found.text}; status succeeds")
