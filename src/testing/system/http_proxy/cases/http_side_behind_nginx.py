"""The console and event streams must work behind nginx with the configuration of the manual. Needs nginx on PATH, or in NGINX.

The node is published under /kafka/ and a domain name, and nginx keeps its default buffering. Links, redirects, live updates and
a consumer's base_uri must stay under that path, a record must reach an open stream in 10 seconds, and the log must have the
client's address, not the one that the client claims. With --control the node is published under /, and nginx's buffering is off.
"""

# tests: rotating nginx

import contextlib
import json
import os
import re
import subprocess
import threading
from urllib.parse import urljoin
import requests
from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

PREFIX, NAME = "" if CONTROL else "/kafka", "kafka.example.org"
# nginx connects from this address, and the client from 127.0.0.1.
PROXY = "127.0.0.2"
SETTINGS = ["proxy=true", "console.actions=on", f"trusted.proxies={PROXY}", f"allowed.hosts={NAME}"]
with Cluster(*ONE, *(f"coreline.http.{line}" for line in SETTINGS), count=1) as cluster, contextlib.ExitStack() as stack:
    node, front, home, events = cluster.address(1, 3), cluster.address(1, 4), cluster.home, {}
    cluster[1].configure(f"coreline.http.listener={node}")
    cluster.begin()
    cluster.create("orders", [[1]])
    folders = "".join(f"{kind}_temp_path {home}/tmp; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (home / "nginx.conf").write_text(f"""daemon off; master_process off; pid {home}/pid; events {{}} http {{ access_log off; {folders}
        server {{ listen {front}; location {PREFIX}/ {{ proxy_pass http://{node}/; proxy_bind {PROXY}; proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-Prefix "{PREFIX}"; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        {"proxy_buffering off;" * CONTROL} }} }} }}""")
    nginx = stack.enter_context(subprocess.Popen([os.environ.get("NGINX", "nginx"), "-e", "stderr", "-c", home / "nginx.conf"], stderr=subprocess.DEVNULL))
    stack.callback(nginx.terminate)
    until("nginx serves", lambda: (home / "pid").exists())
    base = f"http://{front}{PREFIX}/"

    def follow(path, accept):
        with contextlib.suppress(requests.RequestException):
            for line in requests.get(base + path, headers={"Accept": accept}, stream=True).iter_lines(chunk_size=1):
                if line.startswith(b"data:"):
                    return events.update({path: json.loads(line[5:])})

    for path in ("topics/orders/events?from=earliest", "console/topics"):
        threading.Thread(target=follow, args=(path, "text/event-stream"), daemon=True).start()
    cluster.produce("orders", [0], 10)
    wait_for(lambda: len(events) == 2, 10)

    pages = [requests.get(base + path, headers={"Accept": "text/html"}).text for path in ("", "console/topics/orders", "console/actions/create-topic")]
    links = re.findall(r'(?:href|src|action)="(?!data:)([^"]+)"', "".join([*pages, events.get("console/topics", "")]))
    links.append(requests.post(base + "consumers/billing", json={}).json()["base_uri"])
    links.append(requests.get(base + "v3/clusters").json()["metadata"]["self"])
    form, claimed = {"topic": "new", "step": "apply"}, {"X-Forwarded-For": "192.0.2.7"}
    links.append(requests.post(base + "console/actions/create-topic", data=form, headers=claimed, allow_redirects=False).headers["Location"])
    outside = sum(not urljoin(base, link).startswith(base) for link in links)
    by_name = [requests.get(base + "console/topics", headers={"Host": name}).status_code for name in (NAME, "other.example.org")]
    clients = re.findall(r"console action .*client=([\d.]+)", cluster[1].output())
    finish(
        (outside, len(events), by_name, clients) == (0, 2, [200, 421], ["127.0.0.1"]),
        f"{outside} of {len(links)} links leave the published path, {len(events)} of 2 streams had an event, "
        f"the allowed name and another one got {by_name}, and the log names {clients}",
    )
