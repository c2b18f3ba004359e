"""A leader that is sure of its leadership does not let Java's producer retry a true gap in its sequence numbers.

Expected: the record after the gap fails with OutOfOrderSequenceException within 30 s. With --control, there is no gap.
"""

# tests: rotating jvm

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.clients import java
from harness.nodes import run

with Cluster() as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    outcome = run(*java("SequenceGap"), cluster.servers, "orders", "0" if CONTROL else "5").strip()
finish(outcome == ("written" if CONTROL else "OutOfOrderSequenceException"), f"the second record: {outcome}")
