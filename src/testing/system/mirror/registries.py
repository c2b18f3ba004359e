"""Single nodes with a schema registry, for the cases of mirrors."""

import json

import requests
from harness.nodes import BINARY, attempt, until, wait_for
from harness.cases.three_nodes import ONE, Cluster, finish


def clusters(count, *settings):
    made = [Cluster(*ONE, *settings, count=1) for _ in range(count)]
    for one, last in zip(made, "AQgw"):
        one.cluster_id = "bmV3LWNsdXN0ZXItMDAwM" + last
        one[1].configure(f"coreline.http.listener=http://{one.address(1, 3)}")
    return made


def ask(cluster, method, path, body=None):
    return requests.request(method, f"http://{cluster.address(1, 3)}/{path}", json=body, timeout=60)


def schema(name):
    return json.dumps({"type": "fixed", "name": name, "size": 1})


def register(cluster, subject, name, **fields):
    answer = ask(cluster, "POST", f"subjects/{subject}/versions", {"schema": schema(name), **fields})
    expect(answer.ok, f"{name} is refused: {answer.text}")
    return answer.json()["id"]


def purge(cluster, subject):
    for query in "", "?permanent=true":
        ask(cluster, "DELETE", f"subjects/{subject}{query}").raise_for_status()


def expect(is_right, otherwise):
    if not is_right:
        finish(False, otherwise)


def resolves(cluster, **ids):
    """Waits until each id has the schema with that name."""

    def names():
        return [json.loads(ask(cluster, "GET", f"schemas/ids/{id}").json().get("schema", "{}")).get("name") for id in ids.values()]

    expect(wait_for(lambda: names() == list(ids), 40), f"{ids} resolve to {names()}")


def says(cluster, code, text, *words):
    """Waits until a command has this exit code, and prints this text."""

    def run():
        done = attempt(BINARY, *words, "--bootstrap-server", cluster.servers)
        return done.returncode, done.stdout + done.stderr

    said = []
    is_right = wait_for(lambda: said.append(run()) or (said[-1][0] == code and text in said[-1][1]), 40, 1)
    expect(is_right, f"{' '.join(words)}: {said[-1]}")


def mirrored(cluster, link, *topics):
    def done():
        states = {topic["name"]: topic["state"] for topic in cluster.command(1, "mirror", "describe", link)["topics"]}
        return all(states.get(topic) == "mirroring" for topic in topics)

    until(f"{topics} are mirrored", done, 60, 0.5)


def topics(cluster, *names):
    for name in names:
        cluster.create(name, [[1]]), cluster.produce(name, [0], 10)
