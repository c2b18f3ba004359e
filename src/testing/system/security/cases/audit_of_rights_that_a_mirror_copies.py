"""The audit log must tell who has got or lost which permission, also if a mirror has copied it, and where a mirror copies from.

Otherwise whoever controls a source gives rights here without a trace. With --control an administrator adds and removes the ACL here.
"""

from system.security.audit_events import find, read, validate
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, has, pair

source, target = pair(*AUTH, "coreline.audit.enable=true")
with source, target:
    source.begin(90)
    target.begin(90)
    source.create("orders", [[1]])
    changed = target if CONTROL else source
    acl(changed, "add", "mallory")
    target.run("mirror", "create", "old", "--from", source.servers)
    until("the ACL is here", lambda: has(target, "mallory"))
    acl(changed, "remove", "mallory")
    other_address = source.servers.replace("127.0.0.1", "localhost")
    target.run("mirror", "alter", "old", "--from", other_address)
    target.run("mirror", "promote", "old")
    assert not has(target, "mallory")
    target.create("last", [[1]])
    assert find(target.servers, "change", None, None, "topic created", "last", seconds=60)
    events = read(target.servers, "--kind", "change")
    validate(events)
    texts = [f"{event['message']} {event['resources'][0].get('name')} {event['unmapped'].get('details')}" for event in events]
    wanted = [("created", "User:mallory", "orders"), ("deleted", "User:mallory", "orders")]
    wanted += [] if CONTROL else [("created", source.servers), ("changed", other_address), ("promoted", "orders")]
    missing = [words for words in wanted if not any(all(word in text for word in words) for text in texts)]
    finish(not missing, f"no event has {missing}: {texts}" if missing else "the events name the ACL")
