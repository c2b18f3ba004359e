"""The reversal of one application brings back all its offsets, and leaves those of groups that stayed.

`billing` reads the mirrored orders, and writes invoices. `audit` stays, and finishes the invoices after their move. `unnamed` is
started at the new cluster without a move. With --control, `audit` finishes them before the move.
"""

from system.mirror.move_steps import commit, committed, fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(), new.begin(), fill(old, "orders"), fill(old, "invoices")
    commit(old, "billing", orders=10), commit(old, "audit", orders=10, invoices=100 if CONTROL else 10), commit(old, "unnamed", invoices=10)
    flags = ["--group", "billing", "--topic", "invoices"]
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", *flags)
    new.run("produce", "invoices", input="x\n" * 50), commit(new, "billing", orders=100), commit(new, "unnamed", invoices=150)
    commit(old, "audit", invoices=100)
    must(old, "reverse", "back", "--from", new.address(1)), must(old, "promote", "back", *flags)
    found = {
        "the input of the application": committed(old, "billing", "orders") == 100,
        "the group that stayed": committed(old, "audit", "invoices") == 100,
        "the group that ran there": committed(old, "unnamed", "invoices") == 150,
    }
finish(all(found.values()), str(found))
