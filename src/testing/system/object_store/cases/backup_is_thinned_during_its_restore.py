"""A backup stays readable for its keep time, also after it was thinned out.

Two rehearsals of consecutive backups begin, and their reads of records are held back. Meanwhile the cluster takes backups until
it has thinned out one of the two, and has merged their chunks.

Expected: both complete. With --control, no read is held back.
"""

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import write
from harness.cases.with_store import cli
from harness.nodes import BINARY, run, until

with Cluster(*ONE, "coreline.backup.interval.ms=100", "coreline.backup.delete.delay.ms=0", count=1) as cluster:
    store, config, resume = CountedStore(cluster), cluster[1].config, threading.Event()
    cluster.begin()
    cluster.create("orders", [[1]])

    def back_up():
        write(cluster, "orders", ["order"])
        return cluster.command(1, "backup", "create")["name"]

    def rehearse(name):
        own = cluster.home / f"{name}.properties"
        own.write_text(re.sub(r"(?m)^log\.dirs=.*", f"log.dirs={cluster.home / name}", config.read_text()))
        return cli("restore", "--config", own, "--rehearse", "--backup", name, "--force", "--execute")

    def kept():
        return {
            each["name"] for each in json.loads(run(BINARY, "backup", "list", "--config", config, "--json"))["backups"] if each["state"] in ("kept", "complete")
        }

    names, held = [back_up() for _ in range(4)][2:], threading.Semaphore(0)
    store.before_read = lambda: (held.release(), CONTROL or resume.wait(90))
    with ThreadPoolExecutor() as pool:
        rehearsals = [pool.submit(rehearse, name) for name in names]
        assert held.acquire(timeout=60)
        last = int(names[-1].split("-")[0]) + 40
        until("a backup is thinned out", lambda: int(back_up().split("-")[0]) > last and not set(names) <= kept(), 80)
        back_up()
        resume.set()
        results = [each.result() for each in rehearsals] + [rehearse(name) for name in names]
    print(*(said for code, said in results if code), sep="\n")
finish(all(code == 0 for code, _ in results), f"the rehearsals and their repetitions exit with {[code for code, _ in results]}")
