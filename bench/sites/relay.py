"""Carries IP packets between TUN devices, with a delay between sites. It needs no netem, and TCP sees the true round trip.

Each line on standard input is a JSON list of routes, which replace the earlier ones: [sender's descriptor, last byte of the receiver's
address, receiver's descriptor, delay in seconds]. A packet without a route is dropped. The relay ends with its standard input.
"""

import json
import os
import select
import sys
import time
from collections import deque
from contextlib import suppress

PACKET_BYTES_MAX = 1 << 16
# In an IPv4 header.
LAST_BYTE_OF_RECEIVER = 19
# So many packets are read from one device before the others have their turn.
BURST = 8


def main(devices: list[int]) -> None:
    routes: dict[tuple[int, int], tuple[int, float]] = {}
    # All delayed routes have the same delay, so the first packet is due first.
    delayed: deque[tuple[float, int, bytes]] = deque()
    for device in devices:
        os.set_blocking(device, False)
    while True:
        while delayed and delayed[0][0] <= time.monotonic():
            os.write(*delayed.popleft()[1:])
        timeout = max(0, delayed[0][0] - time.monotonic()) if delayed else None
        for source in select.select([sys.stdin.fileno(), *devices], [], [], timeout)[0]:
            if source == sys.stdin.fileno():
                if not (line := sys.stdin.readline()):
                    return
                routes = {(sender, host): (receiver, delay) for sender, host, receiver, delay in json.loads(line)}
                print("applied", flush=True)
                continue
            with suppress(BlockingIOError):
                for _ in range(BURST):
                    packet = os.read(source, PACKET_BYTES_MAX)
                    route = routes.get((source, packet[LAST_BYTE_OF_RECEIVER])) if packet[0] >> 4 == 4 else None
                    if route and route[1]:
                        delayed.append((time.monotonic() + route[1], route[0], packet))
                    elif route:
                        os.write(route[0], packet)


if __name__ == "__main__":
    main([int(word) for word in sys.argv[1:]])
