"""A mirror copies the ACLs of a role, but not its members. A user whom the source denies a topic must not get it by a move, without a word.

The mirror must be refused until the denied role has its members here. A member that is added at the source later must make `coreline status`
fail, and stop the promotion.
"""

from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
ENABLE = "setting", "set", "coreline.acl.groups.enable=true"


def refusal(*words):
    """Returns the output of a command that fails here, and nothing if it succeeds."""
    done = attempt(BINARY, *words, "--bootstrap-server", new.servers, seconds=90)
    return done.stdout + done.stderr if done.returncode else ""


with old, new:
    old.begin(), new.begin()
    old.create("salaries", [[1]]), old.produce("salaries", [0] * 5, 10)
    old.run("acl", "add", "--allow-principal", "User:*", "--deny-principal", "Group:interns", "--operation", "Read", "--topic", "salaries", "--accept-exposure")
    create, steps = ("mirror", "create", "move", "--from", old.servers), {}
    steps["a denial without effect is no obstacle"] = not refusal("mirror", "plan", "--from", old.servers)
    old.run(*ENABLE), old.run("role", "add", "interns", "eve")
    steps["refused while groups are disabled"] = "groups are disabled here" in refusal(*create)
    new.run(*ENABLE)
    steps["refused without the member"] = "eve in interns" in refusal(*create)
    new.run("role", "add", "interns", "eve"), new.run(*create)
    old.run("role", "add", "interns", "max")
    steps["status names a new member"] = wait_for(lambda: "max in interns" in refusal("status"), 100, 1)
    steps["the promotion is refused"] = "max in interns" in refusal("mirror", "promote", "move")
    steps["so is that of a topic"] = "max in interns" in refusal("mirror", "promote", "move", "--topic", "salaries", "--timeout", "10s")
    new.run("role", "add", "interns", "max")
    steps["the remedy works"] = not refusal("mirror", "promote", "move") and "Group:interns" in new.run("acl", "list")
finish(all(steps.values()), f"failed steps: {[step for step, holds in steps.items() if not holds]}")
