"""Prints how late a timer of 1 ms is, as the p99 in milliseconds: ticker.py WARMUP SECONDS.

With the highest real-time priority of the benchmark, only the kernel and a virtual machine's host can delay it. Like the load
generator, it counts every tick that was due during a pause.
"""

import statistics
import sys
import time

TICKS_PER_S = 1000

warmup, seconds = map(float, sys.argv[1:])
began, late = time.monotonic() + warmup, []
for tick in range(int(seconds * TICKS_PER_S)):
    due = began + tick / TICKS_PER_S
    time.sleep(max(0, due - time.monotonic()))
    late.append(time.monotonic() - due)
print(1000 * statistics.quantiles(late, n=100)[-1])
