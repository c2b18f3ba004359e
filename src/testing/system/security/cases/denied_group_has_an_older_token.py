"""The member of a denied group must not get in with a delegation token from before the upgrade, which has no groups.

A token that a user with a password creates afterwards is known to have none, and is not denied. With --control both are created afterwards.
"""

# tests: rotating jvm

import base64

from system.security.group_members import ENABLE, ScramUser, User, create_user, login, secured
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish

WANTED = {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "Renewers": [], "MaxLifetimeMs": -1}


class Delegate(User):
    def __init__(self, owner):
        created = owner.answer("CreateDelegationToken", 3, WANTED)
        super().__init__(cluster, created["TokenId"])
        self.password = base64.b64encode(created["Hmac"]).decode()

    def authenticate(self):
        login.log_in(self.socket, self.name, self.password, b",tokenauth=true")


with secured() as cluster:
    cluster.format_flags = ["--feature", "coreline.format.version=0"]
    cluster.begin(90)
    cluster.create("salaries", [[1]])
    create_user(cluster, "ada")
    cluster.run("acl", "add", "--allow-principal", "User:*", "--operation", "Read", "--topic", "salaries")
    cluster.run("acl", "add", "--deny-principal", "Group:interns", "--topic", "salaries")
    intern = User(cluster, "max", groups=["interns"])
    older = Delegate(intern)
    cluster.run("feature", "upgrade", "coreline.format.version=1")
    delegates = [Delegate(intern) if CONTROL else older, Delegate(ScramUser(cluster, "ada"))]
    cluster.run("setting", "set", f"{ENABLE}=true")
    until("the group is denied", lambda: not intern.sees("salaries"))
    before = [delegate.sees("salaries") for delegate in delegates]
    cluster.stop(1)
    cluster.start(1)
    after = [delegate.open() or delegate.sees("salaries") for delegate in delegates]
    finish(before == after == [False, True], f"the tokens of the intern and of another user see the topic: {before}, and after a restart {after}")
