"""If the provider does not send the claim for groups, denials must apply, and a warning must name it: at a login, for a Kafka client, and for a bearer token.

The provider calls its claim `roles`, and the cluster expects `groups`. A user with an empty claim causes no warning. With --control the names match.
"""

# tests: quick

from harness.cases.three_nodes import CONTROL
from system.security.guarded_topics import DENIED, NO_GROUP, GuardedTopics
from system.security.identity_provider import Provider

provider = Provider()

with GuardedTopics() as node:
    node.cluster.configure(*provider.settings(node.console))
    node.accept_tokens(f"{provider.url}/keys", provider.url)
    node.open("roles" if CONTROL else "groups")
    ways = {
        "console": lambda name, claims: node.in_console(provider.log_in(node.console, {"sub": name, "id_token": claims})),
        "kafka": lambda name, claims: node.by_kafka(provider.sign({"sub": name, "aud": "kafka", **claims})),
        "bearer": lambda name, claims: node.by_http(provider.sign({"sub": name, "aud": "kafka", **claims})),
    }
    for way, reads in ways.items():
        node.expect(f"{way}, an empty claim", reads(f"carol-{way}", {"groups": [], "roles": []}), NO_GROUP)
        node.expect(f"{way}, a contractor", reads(f"bob-{way}", {"roles": ["contractors"]}), DENIED)
        if not CONTROL:
            node.expect_warning(f"bob-{way}", "no claim groups", "coreline.acl.groups.claim")
    node.expect("warnings about an empty claim", node.warnings("carol-", "claim"), 0)
    node.finish()
