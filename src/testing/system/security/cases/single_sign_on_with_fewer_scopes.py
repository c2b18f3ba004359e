"""A user who asks the identity provider for fewer claims must gain nothing in the console.

The request to the provider is an address in the user's browser. Without the scope `groups`, the member of a denied group looks like a user
without groups. Without the scope `email`, an address comes without the flag that calls it unverified. With --control no address is edited.
"""

# tests: rotating jvm

import json

from system.security.group_members import ENABLE, secured
from system.security.identity_provider import Provider
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish

provider = Provider()
ONLY_EMAIL = json.dumps({"id_token": {"email": None}})


def status(name, edits=None, topic="salaries", **claims):
    account = {"sub": name, "email": f"{name}@example.org", "email_verified": True, **claims}
    account = {claim: value for claim, value in account.items() if value is not None}
    browser = provider.log_in(console, account, **({} if CONTROL else edits or {}))
    return browser.get(f"{console}/topics/{topic}/partitions", timeout=60).status_code


with secured("coreline.http.oidc.user.claim=email") as cluster:
    console = f"http://{cluster.address(1, 4)}"
    cluster.configure(*provider.settings(console))
    cluster.begin(120)
    cluster.run("setting", "set", f"{ENABLE}=true")
    for topic in ("salaries", "news"):
        cluster.create(topic, [[1]])
    cluster.run("acl", "add", "--allow-principal", "User:*", "--operation", "Read", "--topic", "*")
    cluster.run("acl", "add", "--deny-principal", "Group:contractors", "--operation", "All", "--topic", "salaries")
    until("the denial applies", lambda: status("bob", groups=["contractors"]) == 403, 60)
    found = {
        "another group": (status("alice", groups=["staff"]), 200),
        "no group": (status("carol", groups=[]), 200),
        "no claim": (status("carol"), 403),
        "a provider without the flag": (status("carol", email_verified=None), 401),
        "denied, without groups": (status("bob", {"scope": "openid email"}, groups=["contractors"]), 403),
        "the same on another topic": (status("bob", {"scope": "openid email"}, "news", groups=["contractors"]), 200),
        "unverified, without email": (status("eve", {"scope": "openid groups", "claims": ONLY_EMAIL}, email_verified=False, groups=["staff"]), 401),
        "unverified, all in the ID token": (
            status("eve", {"claims": json.dumps({"id_token": {"email": None, "groups": None}})}, email_verified=False, groups=["staff"]),
            401,
        ),
    }
    provider.tells_scope = False
    found["untold scopes, another group"] = status("alice", groups=["staff"]), 403
    found["untold scopes, denied"] = status("bob", {"scope": "openid email"}, groups=["contractors"]), 403
    wrong = [f"{name}: status {got} instead of {expected}" for name, (got, expected) in found.items() if got != expected]
    finish(not wrong, "; ".join(wrong) or f"{len(found)} logins have the permissions of their accounts")
