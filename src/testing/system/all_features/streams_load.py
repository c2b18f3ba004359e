"""Runs StreamsLoad.java, and notes what it reports."""

import subprocess

from harness.checkers.clients import Client
from system.all_features.deployment import RACKS, Deployment
from system.all_features.topics import APPLICATION, STREAMS_PREFIX

JVM = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true"]
PROPERTIES = [f"-Dstreams.prefix={STREAMS_PREFIX}", "-Dstreams.protocol=streams", "-Dstreams.replicas=3"]


class StreamsLoad(Client):
    """The JVM finds its classes through CLASSPATH."""

    def __init__(self, deployment: Deployment) -> None:
        super().__init__("streams")
        self.results = self.comparisons = 0
        self._log = deployment.home / "streams.log"
        servers = [",".join(map(deployment.main.address, RACKS)), deployment.sasl_servers()]
        files = [str(deployment.credentials(APPLICATION)), str(deployment.home / "streams")]
        # RocksDB unpacks its library, and leaves it behind when the JVM is killed.
        command = ["java", *JVM, *PROPERTIES, f"-Djava.io.tmpdir={deployment.home}", "StreamsLoad", *servers, *files]
        with open(self._log, "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def compare(self) -> None:
        """Ends the load, and asks for a comparison of the output with the model. `comparisons` counts it when it is complete."""
        print("compare", file=self.process.stdin, flush=True)

    def work(self) -> None:
        for line in self.process.stdout or ():
            word, _, rest = line.strip().partition(" ")
            if word == "results":
                self.results = int(rest)
            elif word == "checked":
                self.comparisons += 1
            else:
                self.complain(line[:500])
        self.complain(f"the JVM ended with exit code {self.process.wait()}: see {self._log}")
