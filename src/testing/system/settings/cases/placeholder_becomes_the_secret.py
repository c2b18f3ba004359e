"""A variable that nothing resolves must not become a password.

The file defines the PLAIN user admin with ${file:…}, and lacks config.providers.

Expected: the node refuses to start, and says what to add. With the provider, only the real password logs in.
With --control, the file has the provider from the beginning.
"""

# tests: quick
from harness.cases.three_nodes import BINARY, CONTROL, ONE, attempt, finish, new_home
from harness.nodes import Node

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
PROVIDER = ["config.providers=file", "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider"]


def logs_in(password):
    client = home / "client.properties"
    client.write_text(f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username="admin" password="{password}";\n')
    return attempt(BINARY, "topic", "list", "--command-config", client, "--bootstrap-server", node.address).returncode == 0


home = new_home()
(home / "secret").write_text("password=example\n")
variable = f"${{file:{home}/secret:password}}"
login = f'listener.name.sasl_plaintext.plain.sasl.jaas.config={MODULE} user_admin="{variable}";'
node = Node(home, "node", *ONE, "coreline.journal.bytes=16777216", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", login)
try:
    if not CONTROL:
        node.spawn()
        assert node.wait() != 0 and "add file to config.providers" in node.output(), node.tail()
    node.configure(*PROVIDER)
    node.start()
    real, literal = logs_in("example"), logs_in(variable)
finally:
    node.end()
finish(real and not literal, f"the real password logs in: {real}; the text of the variable logs in: {literal}")
