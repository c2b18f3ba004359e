"""A valid ID token with the user's name must be enough to log in, although the UserInfo endpoint refuses the access token.

AD FS does that for an application's own resource, and Microsoft Entra ID for the scope of one's own API. Neither sends `email_verified`,
so users are named by `upn`.
Groups that the endpoint may have kept back are unknown, so all denials apply. With --control the endpoint returns only `sub`.
"""

# tests: quick

from harness.cases.three_nodes import CONTROL
from system.security.guarded_topics import DENIED, DENIED_STAFF, STAFF, GuardedTopics
from system.security.identity_provider import Provider

provider = Provider()


def log_in(**claims):
    return provider.log_in(node.console, {"sub": "opaque", "id_token": claims})


with GuardedTopics("coreline.http.oidc.user.claim=upn") as node:
    node.cluster.configure(*provider.settings(node.console))
    node.open()
    for status in (401, 403):
        provider.user_info_status = 200 if CONTROL else status
        # AD FS sends a single group as a string.
        node.expect(f"{status}, a member of staff", node.in_console(log_in(upn="alice@example.org", groups="staff")), STAFF if CONTROL else DENIED_STAFF)
        node.expect(f"{status}, a contractor", node.in_console(log_in(upn="bob@example.org", groups=["staff", "contractors"])), DENIED_STAFF)
        node.expect(f"{status}, no groups", node.in_console(log_in(upn=f"carol-{status}@example.org")), DENIED)
        if not CONTROL:
            node.expect_warning(f"carol-{status}", "the denials of all groups apply", f"HTTP status {status}")
        page = log_in(groups="staff").login
        node.expect(f"{status}, no name", (page.status_code, "coreline.http.oidc.user.claim" in page.text), (403, True))
    provider.user_info_status = 503
    node.expect("an outage", log_in(upn="carol@example.org").login.status_code, 503)
    node.finish()
