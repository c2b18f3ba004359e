"""What commands do with the settings of a client."""

import pytest
from confluent_kafka import Producer

from harness.nodes import BINARY, attempt, must


@pytest.mark.rotating
def test_consumers_honour_or_refuse_what_changes_the_result(node, home):
    def with_settings(settings, *words):
        (home / "client.properties").write_text(settings)
        program = [] if words[0].startswith("kafka-") else [BINARY]
        return attempt(*program, *words, "--bootstrap-server", node.address, "--command-config", home / "client.properties")

    def consume(settings, *flags):
        return with_settings(settings, "consume", "orders", "--exit", *flags)

    node.run("produce", "orders", input="first\n")
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "pay"})
    producer.init_transactions(60), producer.begin_transaction()
    producer.produce("orders", b"open")
    assert producer.flush(60) == 0
    done = consume("isolation.level=read_uncommitted")
    assert (must(done), done.stderr) == ("first\n[undecided]\topen\n", "")
    producer.abort_transaction(60)
    assert must(consume("isolation.level=read_uncommitted", "--isolation-level", "read_committed")) == "first\n"
    assert must(consume("auto.offset.reset=latest")) == ""
    assert must(consume("group.id=app\nauto.offset.reset=latest", "--no-group", "--offset", "beginning")) == "first\n"
    for done, expected in [
        (consume("group.id=app"), "--no-group"),
        (consume("isolation.level=read_committed", "--share", "jobs"), "cannot honour"),
        (with_settings("transactional.id=pay", "kafka-console-producer", "--topic", "orders"), "cannot honour"),
        (with_settings("isolation.level=read_committed", "kafka-console-share-consumer", "--topic", "orders"), "cannot honour"),
        (with_settings("exclude.internal.topics=false", "kafka-console-consumer", "--include", ".*"), "never matches internal topics"),
    ]:
        assert done.returncode == 1 and expected in done.stderr, done
    first = ("kafka-console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", 1)
    assert must(with_settings("exclude.internal.topics=false", *first)) == "first\n"
    with_settings("allow.auto.create.topics=false", "kafka-console-consumer", "--topic", "ordres", "--timeout-ms", 200)
    assert "ordres" not in must(with_settings("group.id=app\ntransactional.id=pay", "topic", "list"))
