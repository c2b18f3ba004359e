"""The commands of the programs that print what a user of a broker observes."""

from collections.abc import Callable

from harness import clients, tools
from harness.clients import KAFKA, go, jars, node
from harness.nodes import reserve_ports
from system.conformance.brokers import HERE, Broker, Brokers

PACKAGES = {**dict.fromkeys(["kcat", "group-tools", "group-links", "cluster", "replicas", "quorum"], "kcat=kcat"), "oauth": "openssl=openssl"}


def _java(program: str, *options: str) -> list[str]:
    return clients.java(program, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", *options)


def command(name: str, brokers: Brokers, broker: Broker) -> list[object]:
    """Installs what a program needs, and returns its command for one of the brokers."""
    if name in PACKAGES:
        tools.apt(PACKAGES[name])
    at, links, work = broker.address, brokers.links, brokers.home / f"{name}.{broker.name}"
    work.mkdir()
    other = brokers.theirs if broker is brokers.ours else brokers.ours
    with_tools = ["env", f"LINKS_ALWAYS={links}", KAFKA, "with-tools"]
    with_links = ["env", f"LINKS={links}", *with_tools]
    # Functions, so that only the chosen program is installed.
    commands: dict[str, Callable[[], list[object]]] = {
        "admin": lambda: [HERE / "admin_probe.py", at],
        "cluster": lambda: [*with_tools, HERE / "cluster.py", at, broker.script],
        "compaction": lambda: [HERE / "compaction.py", at, broker.data, links],
        "confluent": lambda: [HERE / "confluent.py", at],
        "connect": lambda: ["env", f"CLASSPATH={jars()}/*", HERE / "connect.py", at, other.address, reserve_ports(), work],
        "group-java": lambda: [*_java("Groups"), at],
        "group-js": lambda: [*node("groups.js"), at, broker.name],
        "group-links": lambda: [*with_links, HERE / "groups.sh", at],
        "group-python": lambda: [HERE / "kafka_python.py", at],
        "group-raw": lambda: [HERE / "group_probe.py", at],
        "group-sarama": lambda: [go("sarama"), at, "groups"],
        "group-tools": lambda: [*with_tools, HERE / "groups.sh", at],
        "groups": lambda: [HERE / "groups.py", at],
        "java": lambda: [*_java("Conformance"), at],
        "kafkajs": lambda: [*node("kafkajs.js"), at, broker.name],
        "kcat": lambda: [HERE / "kcat.sh", at],
        "links": lambda: [*with_links, HERE / "tools.sh", at],
        "log": lambda: [HERE / "log.py", at],
        "membership": lambda: [HERE / "membership_probe.py", at, jars()],
        "moves": lambda: [HERE / "moves.py", at],
        "newest": lambda: [HERE / "newest_probe.py", at, jars()],
        "oauth": lambda: [HERE / "oauth.py", at, broker.script, work],
        "quorum": lambda: [*with_tools, HERE / "quorum.py", at, broker.script],
        "raw": lambda: [HERE / "raw_probe.py", at],
        "replicas": lambda: [*with_tools, HERE / "replicas.py", at, broker.script],
        "rights": lambda: [HERE / "rights.py", at, jars()],
        "sarama": lambda: [go("sarama"), at],
        "share-go": lambda: [go("franz"), at],
        "share-java": lambda: [*_java("Shares"), at],
        "share-links": lambda: [*with_tools, HERE / "share_tool.py", at, jars(), links],
        "share-python": lambda: [HERE / "shares.py", at],
        "share-raw": lambda: [HERE / "share_probe.py", at, jars(), broker.name],
        "share-tools": lambda: [*with_tools, HERE / "shares.sh", at],
        "streams": lambda: [*clients.java("Streams"), "compare", at, work],
        "streams-group": lambda: [*_java("Streams", "-Dstreams.prefix=tg-"), "migrate", at, work],
        "streams-tool": lambda: [*with_tools, HERE / "streams_tool.py", at, jars(), links / "kafka-streams-groups"],
        "tools": lambda: [*with_tools, HERE / "tools.sh", at],
        "transactions": lambda: [*_java("Transactions"), at],
        "transactions-copier": lambda: [*with_tools, HERE / "copier.sh", at],
        "transactions-js": lambda: [*node("transactions.js"), at, broker.name],
        "transactions-links": lambda: [*with_links, HERE / "transactions.sh", at],
        "transactions-python": lambda: [HERE / "transactions.py", at],
        "transactions-sarama": lambda: [go("sarama"), at, "transactions"],
        "transactions-tools": lambda: [*with_tools, HERE / "transactions.sh", at],
    }
    return commands[name]()
