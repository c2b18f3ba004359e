"""A node for the tests of identity providers, whose topics show which groups it has found for a user.

All users may read `news`. All may read `orders`, except the group `contractors`. Only the group `staff` may read `salaries`.
Commands use a listener without authentication, as a super user.
"""

import time
from pathlib import Path
from typing import Self

import requests
from confluent_kafka import Producer

from harness.cases.three_nodes import ONE, QUIET, Cluster, finish
from harness.nodes import wait_for

TOPICS = ("news", "orders", "salaries")
# What a user reads. One whose groups are unknown reads as much as a contractor, and one who is not logged in reads nothing.
STAFF, NO_GROUP, DENIED, NOTHING = "news orders salaries", "news orders", "news", ""
# A member of staff who may be in further groups.
DENIED_STAFF = "news salaries"


class GuardedTopics:
    def __init__(self, *settings: str, home: Path | None = None) -> None:
        authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        self.cluster = Cluster(*ONE, authorizer, "super.users=User:ANONYMOUS", *settings, count=1, home=home)
        self.console = f"http://{self.cluster.address(1, 4)}"
        self.cluster.configure(f"coreline.http.listener={self.console}")
        self.wrong: list[str] = []
        self.checks = 0

    def __enter__(self) -> Self:
        self.cluster.__enter__()
        return self

    def __exit__(self, *how: object) -> None:
        self.cluster.__exit__(*how)

    def accept_tokens(self, keys: str, issuer: str, audience: str = "kafka") -> None:
        """Adds a listener with OAUTHBEARER."""
        self.cluster.configure(
            f"listeners=PLAINTEXT://{self.cluster.address(1)},CONTROLLER://{self.cluster.address(1, 1)},APPS://{self.cluster.address(1, 3)}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            f"sasl.oauthbearer.jwks.endpoint.url={keys}",
            f"sasl.oauthbearer.expected.issuer={issuer}",
            f"sasl.oauthbearer.expected.audience={audience}",
        )

    def open(self, claim: str = "groups") -> None:
        self.cluster.begin(60)
        self.use_claim(claim)
        self.cluster.run("acl", "add", "--allow-principal", "User:*", "--operation", "Read", "--topic", "news", "--topic", "orders")
        self.cluster.run("acl", "add", "--deny-principal", "Group:contractors", "--operation", "All", "--topic", "orders")
        self.cluster.run("acl", "add", "--allow-principal", "Group:staff", "--operation", "Read", "--topic", "salaries")
        for topic in TOPICS:
            self.cluster.create(topic, [[1]])
            self.cluster.run("produce", topic, input="confidential\n")

    def use_claim(self, claim: str) -> None:
        self.cluster.run("setting", "set", f"coreline.acl.groups.claim={claim}", "coreline.acl.groups.enable=true")

    def in_console(self, browser: requests.Session) -> str:
        """Returns the topics whose records a browser is shown."""
        return " ".join(topic for topic in TOPICS if "confidential" in browser.get(f"{self.console}/console/topics/{topic}/records", timeout=60).text)

    def by_http(self, token: str) -> str:
        """Returns the topics whose records the sender of an access token is shown."""
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"Bearer {token}"
            return self.in_console(session)

    def by_kafka(self, token: str) -> str:
        """Returns the topics that a Kafka client with an access token finds."""
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 600)}
        client = Producer({**QUIET, "bootstrap.servers": self.cluster.address(1, 3), **login})
        # This runs the callback.
        client.poll(0)
        return " ".join(sorted(client.list_topics(timeout=30).topics))

    def warnings(self, *words: str) -> int:
        return sum(all(word in line for word in (" WARN ", *words)) for line in self.cluster[1].output().splitlines())

    def expect(self, what: str, found: object, expected: object) -> None:
        self.checks += 1
        if found != expected:
            self.wrong.append(f"{what}: {found!r} instead of {expected!r}")

    def expect_warning(self, *words: str) -> None:
        self.expect(f"warnings with {words}", wait_for(lambda: self.warnings(*words), 5), 1)

    def finish(self) -> None:
        finish(not self.wrong, "\n".join(self.wrong) or f"{self.checks} checks have passed")
