"""What a group is denied must hold on every node and path, from the moment at which groups are enabled.

Everybody may read the topic, except the group `interns`. Its members are a SCRAM user with that role, and users with that group in their
access token: on open connections, after re-authentication, behind a delegation token, by HTTP through a node that forwards the request,
and after a restart.
"""

# tests: quick jvm

import base64
import time

from system.security.group_members import ENABLE, ScramUser, User, create_user, login, rights, secured
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import finish

wrong = []


def expect(what, ask, expected):
    """Waits, because a node learns of a change a moment after the controller."""
    if not wait_for(lambda: ask() == expected, 15):
        wrong.append(f"{what}: {ask()}, expected {expected}")


class Delegate(User):
    """A client with a delegation token."""

    def __init__(self, cluster, created):
        super().__init__(cluster, created["TokenId"], node=2)
        self.password = base64.b64encode(created["Hmac"]).decode()

    def authenticate(self):
        login.log_in(self.socket, self.name, self.password, b",tokenauth=true")


def is_let_in(user):
    try:
        user.open()
        return True
    except login.Refused:
        return False


with secured(count=3) as cluster:
    cluster.begin()
    cluster.create("salaries", [[2]])
    create_user(cluster, "eve")
    cluster.run("acl", "add", "--allow-principal", "User:*", "--operation", "Read", "--topic", "salaries")
    cluster.run("acl", "add", "--deny-principal", "Group:interns", "--topic", "salaries", "--accept-exposure")
    cluster.run("role", "add", "interns", "eve")
    expect("the SCRAM user is known", lambda: all(is_let_in(ScramUser(cluster, "eve", i)) for i in cluster.ids), True)
    by_role = [ScramUser(cluster, "eve", i) for i in cluster.ids]
    by_token = [User(cluster, "max", i, groups=["interns"]) for i in cluster.ids]
    other, unreadable = User(cluster, "max", groups=["staff"]), User(cluster, "max", groups=None, hasgroups=True)

    def see(users):
        return [user.sees("salaries") for user in users]

    expect("by default", lambda: see(by_role + by_token), [True] * 6)
    expect("an unreadable claim by default", lambda: is_let_in(unreadable), True)
    wanted = {"OwnerPrincipalType": None, "OwnerPrincipalName": None, "Renewers": [], "MaxLifetimeMs": -1}
    delegates = [Delegate(cluster, user.answer("CreateDelegationToken", 3, wanted)) for user in (by_role[0], by_token[0], other)]
    expect("delegation tokens are known", lambda: all(map(is_let_in, delegates)), True)

    cluster.run("acl", "add", "--allow-principal", "User:tuner", "--operation", "AlterConfigs", "--cluster")
    setting = {"Resources": [{"ResourceType": 4, "ResourceName": "", "Configs": [{"Name": ENABLE, "Value": "true"}]}]}
    tuner = User(cluster, "tuner")
    expect("replacing the defaults", lambda: rights.errors(tuner.answer("AlterConfigs", 2, {"Resources": [{"ResourceType": 4, "ResourceName": ""}]})), {0})
    expect("enabling without Alter", lambda: rights.errors(tuner.answer("IncrementalAlterConfigs", 1, setting)), {31})
    one_broker = attempt(BINARY, "setting", "set", f"{ENABLE}=true", "--broker", 1, "--bootstrap-server", cluster.servers).stderr
    expect("enabling on one broker", lambda: "only for all brokers" in one_broker, True)

    cluster.run("setting", "set", f"{ENABLE}=true")
    assert rights.errors(tuner.answer("AlterConfigs", 2, {"Resources": [{"ResourceType": 4, "ResourceName": ""}]})) == {0}
    expect("open connections", lambda: see([*by_role, *by_token, other]), [False] * 6 + [True])
    expect("delegation tokens", lambda: see(delegates), [False, False, True])
    expect("an unreadable claim", lambda: (is_let_in(unreadable), unreadable.http("GET", "/topics").status_code), (False, 401))
    for groups, sees in (["staff"], True), (["interns"], False):
        time.sleep(1.1)  # As in Kafka, a connection may authenticate again only once a second.
        by_token[0].claims = {"groups": groups}
        by_token[0].authenticate()
        expect(f"after re-authentication with {groups}", lambda: by_token[0].sees("salaries"), sees)

    # Node 1 forwards these requests to the leader, which must decide by the groups that only node 1 has seen.
    cluster.run("acl", "add", "--allow-principal", "Group:staff", "--operation", "Write", "--topic", "salaries")
    both, record = User(cluster, "max", groups=["staff", "interns"]), {"records": [{"value": 1}]}

    def produces(user):
        response = user.http("POST", "/topics/salaries", headers={"Content-Type": "application/vnd.kafka.json.v2+json"}, json=record)
        return response.status_code == 200 and response.json()["offsets"][0]["error_code"] is None

    expect("forwarded requests", lambda: [produces(user) for user in (other, both, User(cluster, "max"))], [True, False, False])

    cluster.run("setting", "set", "coreline.acl.groups.claim=realm_access.roles")
    expect("a nested claim", lambda: see(User(cluster, "max", i, realm_access={"roles": ["interns"]}) for i in cluster.ids), [False] * 3)
    expect("groups from the former claim", lambda: see([other, delegates[2]]), [False] * 2)
    cluster.run("setting", "reset", "coreline.acl.groups.claim")
    expect("the same claim again", lambda: see([other, delegates[2]]), [True] * 2)
    cluster.run("role", "remove", "interns", "User:eve")
    expect("leaving the role", lambda: see([*by_role, delegates[0]]), [True] * 4)
    cluster.run("role", "add", "Group:interns", "eve")
    cluster.stop(*cluster.ids)
    cluster.start(*cluster.ids)
    expect("after a restart", lambda: [is_let_in(user) and not user.sees("salaries") for user in by_role + delegates[:2]], [True] * 5)
    expect("the list", lambda: cluster.command(1, "role", "list"), [{"name": "interns", "users": ["eve"]}])
    cluster.run("role", "delete", "interns")
    expect("a deleted role", lambda: see(by_role), [True] * 3)
    logged = sum(cluster[i].output().count("role changed") for i in cluster.ids)
    expect("log lines", lambda: logged > 0, True)
finish(not wrong, "; ".join(wrong) or "the group was denied on every path")
