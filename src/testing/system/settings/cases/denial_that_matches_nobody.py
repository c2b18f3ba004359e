"""`coreline acl add` must not silently add a denial that cannot apply.

The user may read all topics. An operator denies the topic 'pii-*', as a literal name that no topic can have; or denies
user:ANONYMOUS in lower case; or denies Group:contractors, a role of the user, while groups are off.

Expected: all commands are refused, and each names the right form.
With --control, each denial names User:ANONYMOUS and the whole topic: it applies, and there is no warning.
"""

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish

ACLS = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
DENIALS = [
    ("pii-a", "User:ANONYMOUS", "pii-*", "--resource-pattern-type prefixed"),
    ("b", "user:ANONYMOUS", "b", "write User:ANONYMOUS"),
    ("c", "Group:contractors", "c", "coreline.acl.groups.enable=true"),
]

with Cluster(*ONE, *ACLS, count=1) as cluster:
    cluster.begin()
    server, wrong = ("--bootstrap-server", cluster.servers), []
    cluster.run("acl", "add", "--allow-principal", "User:*", "--operation", "All", "--topic", "*")
    cluster.run("role", "add", "contractors", "ANONYMOUS")
    for topic, principal, name, advice in DENIALS:
        cluster.run("produce", topic, input="private\n")
        if CONTROL:
            principal, name = "User:ANONYMOUS", topic
        added = attempt(BINARY, "acl", "add", "--deny-principal", principal, "--operation", "Read", "--topic", name, *server)
        is_read = "private" in attempt(BINARY, "consume", topic, "--exit", *server).stdout
        is_right = not is_read and not added.stderr if CONTROL else is_read and advice in added.stderr
        wrong += [f"{principal} on {name}: {added.stderr}"] * ((added.returncode == 0) != CONTROL or not is_right)
finish(not wrong, f"wrong reactions: {wrong}")
