"""A cluster with an authorizer, and its users with and without groups, for the cases.

Commands use a listener without authentication, as a super user. Other clients authenticate by SCRAM or by unsigned access tokens.
"""

import base64
import json
import socket
import struct
import time

import requests
from harness import clients
from harness.nodes import BINARY, run
from harness.cases.three_nodes import ONE, Cluster
from harness.paths import TOP
from system.conformance import rights
from system.conformance.kafka_messages import Protocol
from system.conformance.rights import login

SOURCE = TOP / "src"
ENABLE = "coreline.acl.groups.enable"
PASSWORD = "secret"
rights.PROTOCOL = Protocol(clients.jars())


def secured(*settings, count=1):
    cluster = Cluster(
        *(ONE + ["transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"] if count == 1 else ONE[2:]),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS;User:admin",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256",
        "listener.name.apps.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "
        'unsecuredValidatorPrincipalClaimName="sub";',
        "delegation.token.secret.key=for-tests",
        "coreline.http.proxy=true",
        *settings,
        count=count,
    )
    for i in cluster.ids:
        listeners = f"PLAINTEXT://{cluster.address(i)},CONTROLLER://{cluster.address(i, 1)},APPS://{cluster.address(i, 3)}"
        cluster[i].configure(f"listeners={listeners}", f"coreline.http.listener={cluster.address(i, 4)}")
    return cluster


class User(rights.User):
    """A user of one node, by Kafka's protocol and by HTTP. Its access token has these claims, and by default an empty one for groups."""

    def __init__(self, cluster, name, node=1, **claims):
        super().__init__(name)
        self.port, self.url, self.claims, self.session = cluster.port(node) + 3, f"http://{cluster.address(node, 4)}", claims, requests.Session()
        self.session.trust_env = False

    def token(self):
        parts = {"alg": "none"}, {"sub": self.name, "exp": int(time.time()) + 3600, "groups": [], **self.claims}
        return "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)

    def open(self):
        self.socket = socket.create_connection(("127.0.0.1", self.port), 30)
        self.authenticate()

    def authenticate(self):
        login.ask(self.socket, 17, 1, struct.pack(">h", 11) + b"OAUTHBEARER")
        if refusal := login.authenticate(self.socket, f"n,,\1auth=Bearer {self.token()}\1\1".encode()):
            raise login.Refused(refusal)

    def http(self, method, path, headers=None, **more):
        headers = {"Authorization": f"Bearer {self.token()}", **(headers or {})}
        with self.session.request(method, self.url + path, headers=headers, timeout=60, allow_redirects=False, stream=True, **more) as response:
            if "event-stream" not in response.headers.get("Content-Type", ""):
                _ = response.content
            return response

    def sees(self, topic):
        """Returns true if the user may describe a topic."""
        return rights.errors(self.answer("Metadata", 4, {"Topics": [{"Name": topic}], "AllowAutoTopicCreation": False})) == {0}


class ScramUser(User):
    def authenticate(self):
        login.log_in(self.socket, self.name, PASSWORD)


class Table:
    """For each permission, the users who have only it and those who lack only it: by their own ACLs, by a role, and by a token's group."""

    def __init__(self, cluster, permissions):
        cluster.run("setting", "set", f"{ENABLE}=true")
        self.admin = rights.ADMIN = User(cluster, "admin")
        self.nobody, self.cluster, self.acls = User(cluster, "nobody", groups=["unknown"]), cluster, []
        everything = [(kind, "All", rights.ALLOW) for kind in rights.KINDS]
        self.all = self.equals("all", everything)
        self.only = {right: self.equals("only.{}.{}".format(*right), [(*right, rights.ALLOW)]) for right in permissions}
        # What a group is denied must win over what its member is allowed.
        self.but = {right: self.equals("but.{}.{}".format(*right), [(*right, rights.DENY)], everything) for right in permissions}
        for acl in self.acls:
            assert rights.errors(self.admin.answer("CreateAcls", 3, {"Creations": [acl]})) == {0}, acl

    def equals(self, name, shared, own=()):
        """Returns three users who must have the same rights."""
        users = [User(self.cluster, name), User(self.cluster, f"{name}.by-role"), User(self.cluster, f"{name}.by-token", groups=["unknown", name])]
        self.cluster.run("role", "add", name, users[1].name)
        self.acls += [{**rights.acl(name, *acl), "Principal": f"{kind}:{name}"} for acl in shared for kind in ("User", "Group")]
        self.acls += [rights.acl(user.name, *acl) for acl in own for user in users]
        return users

    def compare(self, title, permissions, ask):
        """Returns the differences between users who must be equal, and whether rights matter at all."""
        rows = [self.all, *(users[right] for right in permissions for users in (self.only, self.but))]
        answers = [[ask(user) for user in row] for row in rows]
        wrong = [f"{title}, {row[0].name}: {found}" for row, found in zip(rows, answers, strict=True) if len(set(found)) > 1]
        return wrong, len({ask(self.nobody), *(found[0] for found in answers)}) > 1


def create_user(cluster, name):
    run(BINARY, "user", "create", name, "--bootstrap-server", cluster.servers, input=f"{PASSWORD}\n")
