"""An application moves to another Coreline, its subject is deleted at the source, and it goes back and forth by reversals.

Its subject must stay, the applications that never move must register schemas throughout, and each id must mean the same on both
sides. With --control nothing is deleted, and the application registers nothing.
"""

from system.mirror.registries import ask, clusters, expect, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "moves", "stays")
    ids = {"Moves": register(old, "moves-value", "Moves"), "Record": register(old, "a.Record", "Record")}
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "moves", "stays", "_schemas")
    for turn in "AB":
        new.run("mirror", "promote", "old", "--topic", "moves")
        if not CONTROL:
            ids[f"Away{turn}"] = register(new, f"away-{turn}", f"Away{turn}")
            if turn == "A":
                purge(old, "moves-value"), purge(old, "a.Record")
        ids[f"Stays{turn}"] = register(old, f"stays-{turn}", f"Stays{turn}")
        resolves(new, **ids)
        expect(ask(new, "GET", "subjects/moves-value/versions/latest").ok, "the source has deleted the subject here")
        old.run("mirror", "reverse", "back", "--from", new.servers, "--topics", "moves", "--no-acls", "--no-quotas")
        resolves(old, **{name: id for name, id in ids.items() if name != "Record"})
        ids[f"During{turn}"] = register(old, f"during-{turn}", f"During{turn}")
        old.run("mirror", "promote", "back")
        ids[f"Back{turn}"] = register(old, f"back-{turn}", f"Back{turn}")
        resolves(new, **ids)
        new.run("mirror", "reverse", "old", "--from", old.servers)
    says(old, 0, "", "status"), says(new, 0, "", "status")
finish(True, f"both sides agree on {ids}")
