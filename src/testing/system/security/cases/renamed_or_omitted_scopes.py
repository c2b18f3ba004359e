"""A provider that renames the granted scopes, or omits them, must not lock its users out. A user who removes a scope must still gain nothing.

The console names users by `email`. With --control the provider repeats the scopes.
"""

# tests: quick

import json

from harness.cases.three_nodes import CONTROL
from system.security.guarded_topics import DENIED, DENIED_STAFF, NO_GROUP, NOTHING, STAFF, GuardedTopics
from system.security.identity_provider import Provider

provider = Provider()


def reads(name, edits=None, **claims):
    return node.in_console(provider.log_in(node.console, {"sub": name, "email": f"{name}@example.org", "email_verified": True, **claims}, **edits or {}))


def as_google(scopes):
    return [f"https://www.googleapis.com/auth/userinfo.{scope}" if scope == "email" else scope for scope in scopes]


# Whether it tells scopes, how it names them, and whether that confirms them. Otherwise, any user could be a contractor.
PROVIDERS = {
    "renamed": (True, as_google, True),
    "omitted": (False, list, False),
    "only those of an API": (True, lambda _: ["api://kafka/read"], False),
}

with GuardedTopics("coreline.http.oidc.user.claim=email") as node:
    node.cluster.configure(*provider.settings(node.console))
    node.open()
    for kind, how in PROVIDERS.items():
        provider.tells_scope, provider.rename_scopes, confirms = (True, list, True) if CONTROL else how
        node.expect(f"{kind}, a member of staff", reads("alice", groups=["staff"]), STAFF if confirms else DENIED_STAFF)
        node.expect(f"{kind}, an empty claim", reads("carol", groups=[]), NO_GROUP if confirms else DENIED)
        node.expect(f"{kind}, no claim", reads("carol"), DENIED)
        node.expect(f"{kind}, a contractor", reads("bob", groups=["contractors"]), DENIED)
        for scope in ("openid email", "openid email my/groups"):
            node.expect(f"{kind}, a contractor who asks for {scope}", reads("bob", {"scope": scope}, groups=["contractors"]), DENIED)
        node.expect(f"{kind}, an unverified address", reads("eve", email_verified=False), NOTHING)

    provider.tells_scope = CONTROL
    without_flag = {"scope": "openid groups", "claims": json.dumps({"id_token": {"email": None}})}
    node.expect("an unverified address without its flag", reads("eve", without_flag, email_verified=False), NOTHING)
    node.expect("a verified address", reads("alice", email_verified=True, groups=["staff"]), STAFF if CONTROL else DENIED_STAFF)
    node.finish()
