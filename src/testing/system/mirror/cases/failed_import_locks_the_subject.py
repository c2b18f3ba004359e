"""`copy-schemas` of migration.md fails, because a referenced subject is not named. It must say why, and leave no subject in the mode
IMPORT. The next attempt must copy everything, including a schema of 140 kB. With --control, only that attempt is made.
"""

# tests: rotating jq

import json
import re
import subprocess
from pathlib import Path

from system.mirror.registries import ask, clusters, mirrored, register, schema, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
script = re.findall(r"```sh\n(# copy-schemas.*?)```", (Path(__file__).parents[4] / "docs/migration.md").read_text(), re.S)[0]
script = script.replace("coreline-1:8081", new.address(1, 3)).replace("registry:8081", old.address(1, 3))


def copy(*subjects):
    return subprocess.run(["bash", "copy-schemas", *subjects], cwd=new.home, capture_output=True, text=True, timeout=120)


with old, new:
    old.begin(), new.begin(), topics(old, "e")
    (new.home / "coreline.netrc").touch(), (new.home / "copy-schemas").write_text(script)
    ask(old, "PUT", "config", {"compatibility": "NONE"}), register(old, "e-value", "First")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "e", "_schemas")
    register(new, "ref", "Ref")
    reference = {"name": "Ref", "subject": "ref", "version": ask(new, "GET", "subjects/ref/versions").json()[0]}
    large = json.dumps({"type": "record", "name": "R", "doc": "x" * 140_000, "fields": [{"name": "a", "type": "Ref"}]})
    path = f"schemas/ids/{ask(new, 'POST', 'subjects/e-value/versions', {'schema': large, 'references': [reference]}).json()['id']}"
    found = {}
    if not CONTROL:
        failed = copy("e-key", "e-value")
        found["it says why"] = failed.returncode != 0 and "error_code" in failed.stdout
        found["the subject is writable"] = ask(old, "POST", "subjects/e-value/versions", {"schema": schema("Next")}).ok
    found["it is copied"] = copy("ref", "e-value").returncode == 0 and ask(old, "GET", path).json().get("schema") == ask(new, "GET", path).json()["schema"]
finish(all(found.values()), str(found))
