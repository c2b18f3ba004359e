"""A promotion that the operator has interrupted while it was waiting must not take place later.

`promote` waits, because a producer still writes at the source. The operator presses Ctrl-C, and sees that the topic is still
mirrored. Ten seconds later the producer pauses for a few seconds, and goes on. The mirror must have all its records: a
promotion cannot be undone. With --control, the command ends by its own --timeout.
"""

import signal
import subprocess
import time
from confluent_kafka import Producer
from harness.nodes import BINARY
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()


def write(seconds):
    for _ in range(seconds * 20):
        producer.produce("orders", b"order", partition=0)
        time.sleep(0.05)


def state():
    return new.command(1, "mirror", "describe", "move")["topics"][0]["state"]


with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]])
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    producer = Producer(old.client(linger_ms=0))
    write(4)
    command = subprocess.Popen(
        [BINARY, "mirror", "promote", "move", "--timeout", "2" if CONTROL else "60", "--bootstrap-server", new.address(1)],
        stderr=subprocess.DEVNULL,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    )
    write(5)
    command.send_signal(signal.SIGINT), command.wait(10)
    write(10)
    assert state() in ("copying", "mirroring"), "the source was quiet too early"
    time.sleep(5)
    write(3), producer.flush(10), time.sleep(3)
    there, here, now = old.readable("orders"), new.readable("orders"), state()
finish(here == there, f"the topic is {now}, and has {here} of the source's {there} records")
