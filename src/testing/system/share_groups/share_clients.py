"""The share consumer of the cases: that of librdkafka, or with --java that of Java behind the same methods.

All of Java's consumers run in one JVM, which is killed when this process ends.
"""

import base64
import itertools
import queue
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import confluent_kafka
from harness import clients
from harness.nodes import Failure

JAVA = "--java" in sys.argv
# The settings of librdkafka that Java has under another name, or not at all.
JAVA_NAMES = {"socket.timeout.ms": "request.timeout.ms", "topic.metadata.refresh.interval.ms": "metadata.max.age.ms", "log_level": None}


def start_java(program: str, *arguments: str) -> subprocess.Popen[str]:
    """Runs a program of `clients/java` until the calling thread ends."""
    command = ["setpriv", "--pdeathsig", "KILL", *clients.java(program, "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"), *arguments]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)


class Jvm:
    """Passes calls of any thread to ShareConsumers.java."""

    def __init__(self) -> None:
        self._process, self._lock = start_java("ShareConsumers"), threading.Lock()
        self._responses: dict[int, queue.SimpleQueue[list[str]]] = {}
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            number, *words = line.split()
            self._responses[int(number)].put(words)
        for waiting in list(self._responses.values()):
            waiting.put(["error", "the JVM has ended"])

    def call(self, number: int, *words: object) -> list[str]:
        with self._lock:
            responses = self._responses.setdefault(number, queue.SimpleQueue())
            print(number, *words, file=self._process.stdin, flush=True)
        outcome, *result = responses.get()
        if outcome != "ok":
            raise Failure(f"{words[0]}: {' '.join(result)}")
        return result


@dataclass(frozen=True)
class JavaRecord:
    """A record with its index in the last poll."""

    index: int
    fields: Sequence[str]

    def topic(self) -> str:
        return self.fields[0]

    def partition(self) -> int:
        return int(self.fields[1])

    def offset(self) -> int:
        return int(self.fields[2])

    def value(self) -> bytes:
        return base64.b64decode(self.fields[3])


class JavaShareConsumer:
    _numbers = itertools.count()

    def __init__(self, settings: Mapping[str, object]) -> None:
        self._number = next(self._numbers)
        self._call("new", *(f"{name}={value}" for key, value in settings.items() if (name := JAVA_NAMES.get(key, key))))

    def _call(self, *words: object) -> list[str]:
        assert _jvm, "the program needs --java"
        return _jvm.call(self._number, *words)

    def subscribe(self, topics: Sequence[str]) -> None:
        self._call("subscribe", *topics)

    def poll(self, seconds: float) -> list[JavaRecord]:
        return [JavaRecord(index, word.split(",")) for index, word in enumerate(self._call("poll", int(seconds * 1000)))]

    def acknowledge(self, record: JavaRecord, kind: confluent_kafka.AcknowledgeType) -> None:
        self._call("acknowledge", record.index, kind.name)

    def commit_sync(self) -> dict[int, str]:
        """Returns only the errors."""
        return dict(enumerate(self._call("commit")))

    def close(self) -> None:
        self._call("close")


# Started here, because the thread that imports this module lives as long as the process.
_jvm = Jvm() if JAVA else None
ShareConsumer = JavaShareConsumer if JAVA else confluent_kafka.ShareConsumer
