"""Every HTTP route must treat the member of a role, and of a group in a bearer token, like a user who has the same ACLs itself.

The routes of the REST proxy come from its OpenAPI document, and the console's actions from its source. A route at which rights make
no difference must be listed here.
"""

# tests: long=4 jvm
# It asks each route as many users, which takes minutes.

import re
from functools import partial

from system.security.group_members import SOURCE, Table, rights, secured
from harness.cases.three_nodes import finish
from harness.nodes.commands import until

NAME, GONE = f"{rights.PREFIX}there", f"{rights.PREFIX}gone"
PERMISSIONS = [
    *(("Topic", operation) for operation in ("Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs")),
    *(("Group", operation) for operation in ("Read", "Delete", "Describe")),
    *(("Cluster", operation) for operation in ("Alter", "Describe", "DescribeConfigs", "AlterConfigs")),
    *(("TransactionalId", operation) for operation in ("Write", "Describe")),
]
REGISTRY = """GET /subjects, GET /schemas/ids/1, GET /schemas/ids/1/schema, GET /schemas/ids/1/subjects, GET /schemas/guids/GUID, POST /subjects/S,
    GET /subjects/S/versions, POST /subjects/S/versions, GET /subjects/S/versions/1, GET /subjects/S/versions/1/schema, GET /subjects/S/metadata,
    GET /subjects/S/versions/1/referencedby, DELETE /subjects/S/versions/9, DELETE /subjects/rt-gone-value, POST /compatibility/subjects/S/versions,
    POST /compatibility/subjects/S/versions/1, GET /config/S, PUT /config/S, DELETE /config/rt-gone-value, GET /mode/S, PUT /mode/S,
    DELETE /mode/rt-gone-value, POST /subjects/shared/versions, GET /subjects/shared/versions/1, GET /schemas, GET /schemas/ids/1/versions,
    GET /schemas/guids/GUID/ids, GET /config, PUT /config, DELETE /config, GET /mode, PUT /mode, DELETE /mode, DELETE /contexts/.gone, GET /metrics"""
PAGES = """, nodes, nodes/1, nodes/1/settings, clients, client-metrics, balancing, mirrors, security, security/roles, security/acls, security/quotas,
    security/check, topics, topics/N, topics/N/records, groups, groups/one?group=N, groups/reset?group=N, transactions, transactions/one?id=N,
    transactions/hanging, latency, load, schemas, schemas/subject?subject=N-value"""
# These name only brokers and the cluster, as Metadata does for everybody. The two pages leave out what a user may not see, and here they
# have no finding that names a topic.
RIGHTS_DO_NOT_MATTER = {"GET /brokers", "GET /openapi.json", "GET /v3/clusters", "GET /v3/clusters/{cluster_id}", "console/", "console/transactions/hanging"}
PARTITION = {"topic": NAME, "partition": 0}
SCHEMA = {"schema": '"string"'}
PROXY_BODIES = {
    "/topics/{topic}": {"records": [{"value": 1}]},
    "/partitions/{partition}": {"records": [{"value": 1}]},
    "/records": {},
    "/records:batch": {"entries": [{"id": "a"}]},
    "/consumers/{group}": {"name": "i", "format": "json"},
    "/subscription": {"topics": [NAME]},
    "/assignments": {"partitions": [PARTITION]},
    "/offsets": {"offsets": [{**PARTITION, "offset": 0}], "partitions": [PARTITION]},
    "/positions": {"offsets": [{**PARTITION, "offset": 0}]},
    "/beginning": {"partitions": [PARTITION]},
    "/end": {"partitions": [PARTITION]},
    "/topics": {"topic_name": NAME},
    "/configs:alter": {"data": [{"name": "retention.ms", "value": "86400000"}]},
    "/configs/{config}": {"value": "86400000"},
}


def permissions_of(title):
    """Returns the permissions to try one by one. Consumers and subjects are slow to set up, and need only a few."""
    if " /consumers" in title:
        return [("Topic", "Read"), ("Group", "Read")]
    if re.search(" /(subjects|schemas|compatibility|config|mode|contexts)", title):
        return [("Topic", operation) for operation in ("Read", "Write", "Delete", "AlterConfigs")]
    return PERMISSIONS


def seen(response):
    """Returns the status, and whether the response names what the users' ACLs are about."""
    if "event-stream" in response.headers.get("Content-Type", ""):
        return response.status_code, True
    return response.status_code, NAME in response.text, "Authorization" in response.text.title()


def ask(user, method, path, **more):
    return seen(user.http(method, path, **more))


def ask_proxy(user, method, route):
    names = {"cluster_id": cluster.cluster_id, "topic": GONE if method == "DELETE" and route.endswith("}") and "config" not in route else NAME}
    path = route.format(**names, group=f"{NAME}-members", instance="i", partition=0, config="retention.ms")
    body = {"partitions_count": 1} if method == "PATCH" else next((body for end, body in PROXY_BODIES.items() if route.endswith(end)), None)
    media = "application/json" if "/v3/" in route else "application/vnd.kafka.json.v2+json"
    send = partial(user.http, headers={"Content-Type": media})
    if "{instance}" in route:
        send("POST", f"/consumers/{NAME}-members", json=PROXY_BODIES["/consumers/{group}"])
        if not route.endswith(("/subscription", "/assignments")):
            send("POST", f"/consumers/{NAME}-members/instances/i/assignments", json=PROXY_BODIES["/assignments"])
    answer = seen(send(method, path, json=body, params={"timeout": 0} if route.endswith("{instance}/records") else None))
    if route.startswith("/consumers"):
        send("DELETE", f"/consumers/{NAME}-members/instances/i")
    # Whether a record is there yet depends on the moment.
    return answer[0] if route.endswith("{instance}/records") else answer


def let_traffic_pass(admin):
    """The overview lists a topic among the busiest for one sample after a write. Equal users must not be asked at both sides of its end."""

    def is_listed():
        return NAME in admin.http("GET", "/console/").text

    # The first record may or may not have been sampled yet, so its absence from the page shows nothing.
    until("the overview lists the topic", lambda: ask_proxy(admin, "POST", "/topics/{topic}")[0] == 200 and is_listed(), pause=0.5)
    until("the overview omits the topic", lambda: not is_listed(), seconds=120)


with secured() as cluster:
    cluster.begin()
    table = Table(cluster, PERMISSIONS)
    rights.make_world("there")
    # Some routes are about all schemas, and one subject belongs to no topic.
    for principal in "User:all", "Group:all":
        cluster.run("acl", "add", "--allow-principal", principal, "--topic", "_schemas")
    table.admin.http("POST", f"/subjects/{NAME}-value/versions", json=SCHEMA).raise_for_status()
    guid = table.admin.http("GET", "/schemas/ids/1").json()["guid"]
    table.admin.http("POST", "/subjects/shared/versions", json={"schema": '"int"'}).raise_for_status()
    table.admin.http("POST", "/subjects/shared/versions?force=true", json=SCHEMA).raise_for_status()
    questions = {}
    for line in re.split(r",\s+", REGISTRY):
        method, path = line.replace("/S", f"/{NAME}-value").replace("GUID", guid).split()
        body = {"compatibility": "BACKWARD"} if "/config" in path else {"mode": "READWRITE"} if "/mode" in path else SCHEMA
        questions[line] = partial(ask, method=method, path=path, json=None if method in ("GET", "DELETE") else body)
    for page in re.split(r",\s+", PAGES):
        questions[f"console/{page}"] = partial(ask, method="GET", path=f"/console/{page}".replace("N", NAME).rstrip("/"))
    sources = "".join(path.read_text() for path in (SOURCE / "web/console").rglob("*.rs"))
    for action in re.findall(r'= Action \{\s+name: "([a-z-]+)"', sources):
        path = f"/console/actions/{action}?topic={NAME}&group={NAME}&subject={NAME}-value"
        questions[f"action {action}"] = partial(ask, method="GET", path=path)
    for route, item in table.admin.http("GET", "/openapi.json").json()["paths"].items():
        for method in sorted(item.keys() - {"parameters"}):
            questions[f"{method.upper()} {route}"] = partial(ask_proxy, method=method.upper(), route=route)
    let_traffic_pass(table.admin)
    results = {title: table.compare(title, permissions_of(title), question) for title, question in questions.items()}
wrong, unaffected = [line for lines, _ in results.values() for line in lines], {title for title, (_, matter) in results.items() if not matter}
finish(not wrong and unaffected == RIGHTS_DO_NOT_MATTER, "\n".join([f"{len(results)} routes; rights made no difference for {sorted(unaffected)}", *wrong]))
