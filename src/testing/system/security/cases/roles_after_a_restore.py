"""A restore must bring back the roles and the setting that enables them. Otherwise the members of a denied role would gain access."""

# tests: quick

from harness.cases.three_nodes import finish
from harness.cases.two_clusters import AUTH
from harness.cases.with_backups import BACKUPS, after_backups, restore, write
from harness.cases.with_store import cli, single

with single(*BACKUPS, *AUTH) as cluster:
    cluster.begin()
    cluster.create("salaries", [[1]])
    write(cluster, "salaries", ["a"])
    cluster.run("setting", "set", "coreline.acl.groups.enable=true")
    cluster.run("role", "add", "interns", "eve")
    after_backups(cluster)
    restore(cluster)
    # The command says so if roles have no effect.
    _, listed = cli("role", "list", "--bootstrap-server", cluster.servers)
finish(listed.split() == ["ROLE", "USER", "interns", "eve"], f"the restored cluster lists {listed.split()}")
