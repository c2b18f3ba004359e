"""ACLs on a real node: a user may do only what an ACL allows and none denies."""

import pytest

from harness.nodes import SMALL_MEMORY, Failure, Node, until

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"

pytestmark = pytest.mark.settings(
    "listeners=SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=PLAIN",
    f'listener.name.sasl_plaintext.plain.sasl.jaas.config={MODULE} user_admin="example" user_alice="example" user_bob="example";',
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin",
)


def user(node, name):
    """Returns a function that runs commands as this user."""
    file = node.config.with_name(f"{name}.properties")
    file.write_text(f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username="{name}" password="example";\n')
    return lambda command, input="": node.run(*command.split(), "--command-config", file, input=input)


def denied():
    return pytest.raises(Failure, match="TOPIC_AUTHORIZATION_FAILED")


def test_an_acl_allows_only_its_user_topic_and_operation(node):
    admin, alice, bob = (user(node, name) for name in ("admin", "alice", "bob"))
    admin("topic create orders")
    admin("topic create orders-old")
    admin("acl add --allow-principal User:alice --operation Write --topic orders")
    alice("produce orders", input="allowed\n")
    with denied():
        bob("produce orders", input="another user\n")
    with denied():
        alice("produce orders-old", input="another topic\n")
    with denied():
        alice("consume orders --exit")
    assert admin("consume orders --exit") == "allowed\n"


def test_a_denial_takes_precedence_until_it_is_removed(node):
    admin, alice = user(node, "admin"), user(node, "alice")
    admin("topic create orders")
    admin("acl add --allow-principal User:alice --operation All --topic ord --resource-pattern-type prefixed")
    admin("acl add --deny-principal User:alice --operation Write --topic orders")
    with denied():
        alice("produce orders", input="denied\n")
    admin("acl remove --deny-principal User:alice --operation Write --topic orders")
    alice("produce orders", input="allowed\n")
    assert alice("consume orders --exit") == "allowed\n"


def test_an_acl_that_would_not_do_what_it_says_is_refused(node, home):
    admin = user(node, "admin")
    for flags, advice in [
        ("--deny-principal User:bob --topic pii-*", "the prefix pii-"),
        ("--allow-principal user:bob --topic orders", "write User:bob"),
        ("--allow-principal User:bob --consumer --topic pii- --group billing --resource-pattern-type prefixed", "begins with billing"),
    ]:
        with pytest.raises(Failure, match=advice):
            admin(f"acl add {flags}")
    (home / "acls.yaml").write_text("acls: [{deny: 'User:bob', operations: Read, topic: 'pii-*'}]")
    with pytest.raises(Failure, match="the prefix pii-"):
        admin(f"apply {home / 'acls.yaml'}")
    assert admin("acl list --json").strip() == "[]"


def test_a_default_is_not_lowered_over_topics_that_the_user_cannot_see(node, home):
    admin, alice = user(node, "admin"), user(node, "alice")
    admin("produce salaries", input="1\n")
    admin("acl add --allow-principal User:alice --operation All --topic * --cluster")
    alice("setting set log.retention.ms=6d")
    admin("acl add --deny-principal User:alice --operation All --topic sal --resource-pattern-type prefixed")
    (home / "settings.yaml").write_text("settings: {log.retention.ms: 30}")
    for command in "setting set log.retention.ms=30", f"apply {home / 'settings.yaml'}":
        with pytest.raises(Failure, match="topics that you may not describe"):
            alice(command)
    alice("setting set log.retention.ms=5d --accept-loss")


@pytest.mark.rotating
def test_checks_that_a_user_may_not_make_do_not_pass(node, home, request):
    admin, alice = user(node, "admin"), user(node, "alice")
    admin("acl add --allow-principal User:alice --operation All --topic * --cluster")
    admin("acl add --deny-principal User:alice --operation Describe --cluster")
    with pytest.raises(Failure, match="cannot be checked"):
        alice("acl add --deny-principal Group:interns --operation Read --topic orders")

    source = Node(home, "source", SMALL_MEMORY)
    request.addfinalizer(source.end)
    source.start().run("topic", "create", "copied")
    admin(f"mirror create old --from {source.address}")
    until("the topic is mirrored", lambda: "copied" in admin("topic list"))
    admin("topic create own")
    file = home / "topics.yaml"
    file.write_text("topics: {own: {config: {segment.ms: 1d}}}")
    alice(f"apply {file}")
    file.write_text("topics: {copied: {config: {segment.ms: 1d}}}")
    with pytest.raises(Failure, match="its mirror copies"):
        alice(f"apply {file}")
