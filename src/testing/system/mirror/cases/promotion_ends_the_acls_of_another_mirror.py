"""Of 2 running mirrors of a source, only one copies ACLs. Its promotion must be refused, because revocations would end for the other one.

In the right order, both are promoted. A group that has run here since can then still be moved. With --earlier, a third mirror has made
the copies, and was promoted. With --control, only the right order is tried.
"""

# tests: rotating; rotating --earlier

import sys

from system.mirror.move_steps import commit, committed, fill, mirror, must, right
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), fill(old, "salaries"), commit(old, "payroll", salaries=5)
    right(old, "add", "leaver", "Read", "topic", "salaries")
    if "--earlier" in sys.argv:
        fill(old, "first"), must(new, "create", "first", "--from", old.address(1), "--topics", "first")
    must(new, "create", "orders", "--from", old.address(1), "--topics", "orders")
    must(new, "create", "salaries", "--from", old.address(1), "--topics", "salaries", "--no-acls")
    if "--earlier" in sys.argv:
        must(new, "promote", "first")
    found = {}
    for more in [] if CONTROL else [["--dry-run"], []]:
        found[f"promote {more} refuses"] = "'salaries' copies no ACLs" in mirror(new, "promote", "orders", *more).stderr
    must(new, "promote", "salaries"), commit(new, "payroll", salaries=50), must(new, "promote", "salaries", "--group", "payroll")
    must(new, "promote", "orders")
    found["the group keeps its offset"] = committed(new, "payroll", "salaries") == 50
finish(all(found.values()), str(found))
