"""A single sign-on that is rejected after a valid ID token must be in the audit log with its user. With --control it is accepted."""

# tests: rotating jvm

from system.security.audit_events import find, validate
from system.security.group_members import secured
from system.security.identity_provider import Provider
from harness.cases.three_nodes import CONTROL, finish

provider = Provider()

with secured("coreline.http.oidc.user.claim=email", "coreline.audit.enable=true") as cluster:
    console = f"http://{cluster.address(1, 4)}"
    cluster.configure(*provider.settings(console))
    cluster.begin(120)
    provider.log_in(console, {"sub": "eve", "email": "eve@example.org", "email_verified": CONTROL})
    events = find(cluster.servers, "login", None, "OpenID Connect", seconds=60)
    validate(events)
    found = [(event["status"], event["user"]["name"]) for event in events]
    finish(found == [("Success" if CONTROL else "Failure", "oidc:eve@example.org")], f"the logins are {found}")
