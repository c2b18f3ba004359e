"""A team moves its topics out of a shared cluster. What its mirror selects and cannot copy must be named by `plan` and `create`, and
must fail `status`, `verify` and `promote` until a filter leaves it out.

The mirror may not describe another team's group, and one of the topics has a name that is in use here. With --control, the filters
are there from the beginning.
"""

from system.mirror.move_steps import commit, committed, fill, login, mirror, must, right, with_logins
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
GROUP, TOPIC = "which may read its topics: others.clicks", "with their names: team.logs"
FILTERS = ["--groups", "team.*", "--exclude-topics", "team.logs"]


def table():
    return {(row["kind"], row["state"]): row["names"] for row in new.command(1, "mirror", "describe", "m")["states"]}


with with_logins(old), new:
    old.begin(90), new.begin(90), fill(old, "team.logs"), fill(new, "team.logs")
    for name in "team.orders", "others.clicks":
        fill(old, name), commit(old, name, **{name: 5})
    old.run("acl", "add", "--allow-principal", "User:mirror", "--operation", "Describe", "--cluster")
    for kind in "topic", "group":
        right(old, "add", "mirror", "All", kind, "team.", "--resource-pattern-type", "prefixed")
    config = ["--source-config", str(login(old, "mirror"))]
    flags = ["--from", old.address(1, 3), *config, "--topics", "team.*", "--no-quotas", "--no-acls", *FILTERS * CONTROL]
    found = {}
    for words in ["plan"], ["create", "m"]:
        said = must(new, *words, *flags)
        found[f"{words[0]} names both"] = said.count(GROUP) == said.count(TOPIC) == (not CONTROL)
    if not CONTROL:
        for text, remedy in (TOPIC, FILTERS[2:]), (GROUP, FILTERS[:2]):
            says(new, 1, text, "status"), says(new, 1, text, "mirror", "verify", "m", *config)
            found[f"promote names {text}"] = all(text in mirror(new, "promote", "m", *more).stderr for more in (["--dry-run"], []))
            found[f"describe names {text}"] = any(text.split()[-1] in names for (_, state), names in table().items() if state == "undecided")
            must(new, "alter", "m", *remedy)
    says(new, 0, "", "status"), says(new, 0, "", "mirror", "verify", "m", *config)
    expected = {
        ("topic", "following"): ["team.orders"],
        ("topic", "excluded"): ["team.logs"],
        ("group", "following"): ["team.orders"],
        ("group", "excluded"): ["others.clicks"],
    }
    until("the table is complete", lambda: table() == expected, 60)
    print(must(new, "describe", "m"))
    must(new, "promote", "m")
    found["the team has moved"] = committed(new, "team.orders", "team.orders") == 5 and table()["topic", "moved"] == ["team.orders"]
finish(all(found.values()), str(found))
