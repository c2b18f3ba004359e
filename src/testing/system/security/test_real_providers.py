"""The settings of identity-providers.md, with real identity providers."""

import secrets
from contextlib import suppress

import pytest
import requests

from harness import tools
from harness.nodes import BINARY, reserve_ports, run, until
from system.security.guarded_topics import DENIED, NO_GROUP, STAFF, GuardedTopics
from system.security.identity_provider import Browser
from system.security.keycloak import APPLICATION, Keycloak

ISSUER_OF_KUBERNETES = "https://kubernetes.default.svc.cluster.local"


@pytest.fixture
def guarded(home, binary):
    node = GuardedTopics(home=home)
    yield node
    node.cluster.close()


@pytest.mark.long(minutes=4)
@pytest.mark.jvm
def test_roles_and_the_logout_with_keycloak(guarded, programs, home):
    keycloak = Keycloak(programs, home, guarded.console)
    guarded.cluster.configure(*keycloak.settings(), "coreline.http.oidc.user.claim=email")
    guarded.accept_tokens(keycloak.keys, keycloak.issuer)
    # Keycloak's first responses can take longer than a node waits.
    keycloak.access_token("alice")
    guarded.open()
    for claim in ("realm_access.roles", f"resource_access.{APPLICATION}.roles", "groups"):
        guarded.use_claim(claim)
        # Keycloak omits an empty claim, but gives each user the realm's default roles.
        for name, expected in {"alice": STAFF, "bob": DENIED, "carol": NO_GROUP if claim == "realm_access.roles" else DENIED}.items():
            guarded.expect(f"{claim}, {name} in the console", guarded.in_console(keycloak.log_in(name)), expected)
            guarded.expect(f"{claim}, {name} as a Kafka client", guarded.by_kafka(keycloak.access_token(name)), expected)
    guarded.expect_warning("oidc:carol@example.org", "no claim groups")

    browser = keycloak.log_in("alice")
    assert not keycloak.password_form(browser), "Keycloak has a session"
    browser.post(f"{guarded.console}/console/logout", headers={"Origin": guarded.console}, timeout=60)
    browser.follow(f"{guarded.console}/console/login/end")
    guarded.expect("Keycloak asks for the password after the logout", bool(keycloak.password_form(browser)), True)
    assert not guarded.wrong, "\n".join(guarded.wrong)


def start_api_server(programs, home):
    """Returns the address of an API server of Kubernetes, and a function that creates an object there."""
    programs_of_kubernetes = tools.conda("kube-apiserver", "kubernetes-server=1.34.3", "etcd")
    port, password, key = reserve_ports(3), secrets.token_hex(), home / "accounts.key"
    url, store, peer = f"https://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}", f"http://127.0.0.1:{port + 2}"
    run(BINARY, "tls", "init", home / "tls", "--host", "127.0.0.1")
    run("openssl", "genrsa", "-out", key, 2048)
    (home / "users.csv").write_text(f"{password},admin,1,system:masters\n")
    etcd = {"data-dir": home / "etcd", "listen-client-urls": store, "advertise-client-urls": store, "listen-peer-urls": peer}
    server = {
        "etcd-servers": store,
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "tls-cert-file": home / "tls/127.0.0.1.pem",
        "tls-private-key-file": home / "tls/127.0.0.1.pem",
        "authorization-mode": "RBAC",
        "token-auth-file": home / "users.csv",
        "service-account-issuer": ISSUER_OF_KUBERNETES,
        "service-account-key-file": key,
        "service-account-signing-key-file": key,
    }
    for name, flags in {"etcd": etcd, "kube-apiserver": server}.items():
        with (home / f"{name}.log").open("wb") as log:
            programs.spawn(programs_of_kubernetes / name, *(f"--{flag}={value}" for flag, value in flags.items()), stdout=log, stderr=log)
    admin = Browser()
    admin.verify, admin.headers["Authorization"] = str(home / "tls/ca.pem"), f"Bearer {password}"

    def is_ready():
        with suppress(requests.RequestException):
            return admin.get(f"{url}/readyz", timeout=30).ok

    def create(path, body):
        response = admin.post(url + path, json=body, timeout=60)
        assert response.ok, response.text
        return response.json()

    until("the API server is ready", is_ready, 300, 1)
    return url, create


@pytest.mark.long(minutes=2)
def test_service_accounts_of_kubernetes(guarded, programs, home):
    url, create = start_api_server(programs, home)
    binding = {
        "metadata": {"name": "public-keys"},
        "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
        "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
    }
    create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
    guarded.accept_tokens(f"{url}/openid/v1/jwks", ISSUER_OF_KUBERNETES)
    module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
    guarded.cluster.configure(f'listener.name.apps.oauthbearer.sasl.jaas.config={module} ssl.truststore.type=PEM ssl.truststore.location="{home}/tls/ca.pem";')
    guarded.open("kubernetes.io.namespace")
    for namespace, expected in {"staff": STAFF, "contractors": DENIED}.items():
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        create("/api/v1/namespaces", {"metadata": {"name": namespace}})
        create(accounts, {"metadata": {"name": "app"}})
        token = create(f"{accounts}/app/token", {"spec": {"audiences": ["kafka"]}})["status"]["token"]
        guarded.expect(namespace, guarded.by_kafka(token), expected)
    assert not guarded.wrong, "\n".join(guarded.wrong)
