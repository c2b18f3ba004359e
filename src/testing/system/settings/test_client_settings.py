"""What commands do with the settings of a client."""

from harness.nodes import BINARY, attempt


def test_a_registry_does_not_open_a_secured_cluster_by_mistake(home, binary):
    file = home / "client.properties"
    file.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b\n")
    # The refusal comes before the address is bound.
    done = attempt(BINARY, "registry", "--listener", "192.0.2.1:8081", "--command-config", file)
    assert done.returncode == 1 and "--accept-exposure" in done.stderr, done
