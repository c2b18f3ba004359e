#!/usr/bin/env python3
"""Tests hanging transactions: open transactions in partitions that no coordinator will end.

    hanging.py HOST:PORT NAME begin       write batches to the topic NAME-hang while the broker does not verify transactions
    hanging.py HOST:PORT NAME verified    wait until the broker refuses such a batch
    hanging.py HOST:PORT NAME read        print how far readers of committed records get

All partitions of the topic are on the broker at HOST:PORT.

`begin` writes to these partitions:
    0   a batch of a producer without a transactional id
    1   a batch of a transactional id that has no transaction
    2   a batch of a transaction to which only partition 3 was added
    3   a batch of that transaction
    4   no transactional batch
"""
import re
import sys
import time

from system.conformance.raw_probe import Connection, Reader, array, batch, fetch, fetch_answer, header, i8, i16, i32, i64, produce, produce_answer, string

ADDRESS, NAME, WHAT = sys.argv[1:4]
TOPIC, PATIENCE_S = f"{NAME}-hang", 60
RETRY = {14, 15, 16, 51}  # the coordinator is loading, not available yet, elsewhere, or busy


def ask(request, read, address=ADDRESS):
    with Connection(address) as connection:
        answer = connection.ask(request)
    assert isinstance(answer, Reader), answer
    return read(answer)


def eventually(ask, is_right):
    """Repeats a request until the answer is right, or for PATIENCE_S. Returns the last answer."""
    end = time.monotonic() + PATIENCE_S
    while not is_right(got := ask()) and time.monotonic() < end:
        time.sleep(0.05)
    return got


def find(id):
    """Returns the address of the coordinator of a transactional id."""
    read = lambda r: (r.i32(), r.i16(), r.string(), r.i32(), r.string(), r.i32())[1:]
    got = eventually(lambda: ask(header(10, 1) + string(id) + i8(1), read), lambda got: got[0] == 0)
    assert got[0] == 0, id
    return f"{got[3]}:{got[4]}"


def producer(id):
    """Initialises a producer and returns its id and epoch."""
    read = lambda r: (r.i32(), r.i16(), r.i64(), r.i16())[1:]
    address = find(id) if id else ADDRESS
    got = eventually(lambda: ask(header(22, 1) + string(id) + i32(600_000), read, address), lambda got: got[0] not in RETRY)
    assert got[0] == 0, got
    return got[1:]


def add(id, who, partition):
    body = string(id) + i64(who[0]) + i16(who[1]) + array([string(TOPIC) + array([i32(partition)])])
    read = lambda r: (r.i32(), r.array(lambda: (r.string(), r.array(lambda: (r.i32(), r.i16())))))[1]
    wanted = [(TOPIC, [(partition, 0)])]
    assert eventually(lambda: ask(header(24, 1) + body, read, find(id)), lambda got: got == wanted) == wanted


def end(id, who):
    read = lambda r: (r.i32(), r.i16())[1]
    request = header(26, 1) + string(id) + i64(who[0]) + i16(who[1]) + i8(1)
    code = eventually(lambda: ask(request, read, find(id)), lambda code: code not in RETRY)
    print("end", code)


def write(partition, value, id=None, who=None):
    now = int(time.time() * 1000)
    records = batch([value], attributes=0x10, producer=(*who, 0), time_ms=now) if who else batch([value], time_ms=now)
    answer = ask(produce(8, [(TOPIC, [(partition, records)])], acks=-1, transactional=id), produce_answer(8))
    # Remove the message after the error code, because each broker words it differently.
    return re.sub(", record errors.*", "", answer[0][0])


def taken(answer):
    return "error 0" in answer


def begin():
    stranger, idle, other = f"{NAME}-stranger", f"{NAME}-idle", f"{NAME}-other"
    for id in (stranger, idle, other):
        find(id)
    each = [(0, stranger, producer(None)), (1, idle, producer(idle)), (2, other, producer(other))]
    add(other, each[2][2], 3)
    for partition, id, who in each:
        # The changed setting may not have reached the partition's broker yet.
        print(eventually(lambda: write(partition, b"hangs", id, who), taken))
    print(write(3, b"held", other, each[2][2]))
    end(other, each[2][2])
    ended = eventually(read_of([3]), lambda answer: "stable 2" in answer)
    assert "stable 2" in ended, ended
    for partition in range(5):
        print(write(partition, b"behind"))


def verified():
    who = producer(None)
    print(eventually(lambda: write(4, b"refused", f"{NAME}-stranger", who), lambda answer: not taken(answer)))


def read_of(partitions):
    request = fetch(4, [(TOPIC, [(partition, 0, -1) for partition in partitions])], isolation=1)
    return lambda: ask(request, fetch_answer(4))


def read():
    # Read one partition at a time: with several, each broker chooses its own order.
    for partition in range(5):
        print(read_of([partition])())


{"begin": begin, "verified": verified, "read": read}[WHAT]()
