//! What a node says of its settings: its part in the cluster, what has no effect, and what may surprise.

use super::broker::RACK_AWARE;
use super::listeners::{Endpoint, Listener};
use super::racks::MIN_RACKS_CAP;
use super::typed_key::Key;
use super::value::items;
use super::{BrokerConfig, keys};
use coreline_security::settings::{ClientSecurity, TokenCheck};
use coreline_security::{Mechanism, Principal};
use std::path::Path;

/// Settings that ask for several replicas.
const REPLICA_KEYS: [Key<i64>; 5] = [
    keys::DEFAULT_REPLICATION_FACTOR,
    keys::MIN_INSYNC_REPLICAS,
    keys::OFFSETS_TOPIC_REPLICATION_FACTOR,
    keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    keys::TRANSACTION_STATE_LOG_MIN_ISR,
];
/// Settings that have no effect in a file, as in Kafka.
const THROTTLE_KEYS: [&str; 2] =
    [keys::LEADER_REPLICATION_THROTTLED_RATE.name, keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name];
/// Directories that systems empty: at boot, or of files that nobody has used for some days.
const EMPTIED_DIRECTORIES: [&str; 2] = ["/tmp", "/var/tmp"];

impl BrokerConfig {
    /// Returns the node's part in its cluster, in a sentence.
    pub fn part_in_cluster(&self) -> String {
        let quorum = &self.quorum;
        let roles = match (quorum.is_broker, quorum.is_controller) {
            (true, false) => "a broker",
            (false, _) => "a controller",
            (true, true) => "broker and controller",
        };
        let listener = quorum.listener.as_ref();
        let address = listener.map(|listener| self.advertised_at(listener, listener.address.port));
        let is = format!("node {} is {roles}", self.node_id);
        match (quorum.needs_others(), address) {
            (false, None) => format!("{is} of a single-node cluster"),
            (false, Some(address)) => format!("{is}; other nodes can join it at {address}"),
            (true, None) => format!("{is} of a cluster with the controllers {}", self.named_controllers()),
            (true, Some(address)) => {
                let controllers = self.named_controllers();
                format!("{is} of a cluster with the controllers {controllers}; other nodes reach it at {address}")
            }
        }
    }

    /// Returns the controllers that the settings name.
    fn named_controllers(&self) -> String {
        let voters = self.quorum.voters.iter().map(|voter| format!("{}@{}", voter.node, voter.address));
        // As in Kafka, the other setting says only where to look if this one is there.
        let servers = self.quorum.servers.iter().filter(|_| self.quorum.voters.is_empty());
        voters.chain(servers.map(Endpoint::to_string)).collect::<Vec<_>>().join(", ")
    }

    /// Returns one sentence about everything that was accepted without effect; `None` if there is nothing.
    pub fn unused_notice(&self) -> Option<String> {
        let keys: Vec<&str> = self.unused.iter().map(|unused| unused.key.as_str()).collect();
        let settings = (!keys.is_empty()).then(|| format!("settings without effect: {}", keys.join(", ")));
        let listeners =
            self.closed_listeners.iter().map(|l| format!("the listener {} is not opened: {}", l.key, l.why));
        let parts: Vec<String> = listeners.chain(settings).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Returns a sentence about each setting that may not do what it seems to, and how to mend that.
    pub fn notices(&self) -> Vec<String> {
        let all = [
            self.host_notice(),
            self.controller_host_notice(),
            self.controller_port_notice(),
            if self.quorum.is_alone() { self.one_replica_notice() } else { self.in_sync_notice() },
            self.selector_notice(),
            self.users_notice(),
            self.believed_notice(),
            self.open_keys_notice(),
            self.throttle_notice(),
            self.rack_cap_notice(),
            self.metadata_dir_notice(),
            self.heartbeat_notice(),
            self.cores_notice(),
            self.authorizer_notice(),
            self.http_notice(),
            self.metrics_notice(),
            self.oidc_notice(),
            self.quoted_secrets_notice(),
        ];
        all.into_iter().flatten().collect()
    }

    /// Returns a notice if the system may remove the data, as with the `server.properties` that comes with Kafka.
    pub fn data_dir_notice(&self, is_on_volume: impl Fn(&Path) -> bool) -> Option<String> {
        let (dir, emptied) = std::iter::once(&self.data_dir)
            .chain(self.other_dirs())
            .filter(|dir| !is_on_volume(dir))
            .find_map(|dir| Some((dir, EMPTIED_DIRECTORIES.into_iter().find(|emptied| dir.starts_with(emptied))?)))?;
        Some(format!(
            "the data in {} may be lost, because the system cleans {emptied} at boot or periodically: stop the node, \
             move the directory, and update log.dirs",
            dir.display()
        ))
    }

    /// Names the listeners whose clients are told [`BrokerConfig::host`], because no setting has a host for them.
    fn host_notice(&self) -> Option<String> {
        let is_wildcard = |l: &&Listener| l.with_host().is_wildcard();
        let names: Vec<&str> = self.listeners.iter().filter(is_wildcard).map(|l| l.name.as_str()).collect();
        let first = names.first()?;
        Some(format!(
            "the listener {} is advertised as {}; if clients cannot connect to that address, set \
             advertised.listeners={first}://HOST:PORT",
            names.join(", "),
            self.host
        ))
    }

    /// Returns a notice if other nodes connect to that host, too. Those that find this one in
    /// `controller.quorum.voters` use the address there.
    fn controller_host_notice(&self) -> Option<String> {
        let listener = self.quorum.listener.as_ref().filter(|listener| listener.with_host().is_wildcard())?;
        let is_named = self.quorum.voters.iter().any(|voter| voter.node == self.node_id);
        let (name, host) = (&listener.name, &self.host);
        (self.quorum.needs_others() && !is_named).then(|| {
            format!(
                "this controller is advertised as {host}; if other nodes cannot connect to that address, add \
                 {name}://HOST:PORT to advertised.listeners"
            )
        })
    }

    /// Returns a notice if other nodes would look for this controller at a port on which it does not listen.
    fn controller_port_notice(&self) -> Option<String> {
        let listener = self.quorum.listener.as_ref().filter(|_| self.quorum.needs_others())?;
        let named = &self.quorum.voters.iter().find(|voter| voter.node == self.node_id)?.address;
        let port = listener.address.port;
        let is_known = [0, port, self.advertised_at(listener, port).port].contains(&named.port);
        (port != 0 && !is_known).then(|| {
            format!(
                "controller.quorum.voters lists this controller at {named}, but {} listens on port {port}: correct \
                 one of them",
                listener.name
            )
        })
    }

    fn one_replica_notice(&self) -> Option<String> {
        let asked = REPLICA_KEYS.into_iter().filter(|key| self.explicit(key.name).is_some() && self.get(*key) > 1);
        let asked: Vec<String> = asked.map(|key| format!("{key}={}", self.get(key))).collect();
        (!asked.is_empty()).then(|| {
            format!(
                "this is a single-node cluster with one replica of each partition, so these settings are treated as \
                 1: {}",
                asked.join(", ")
            )
        })
    }

    /// `coreline cluster init` stores the replication factor in the metadata, which are not read yet.
    fn has_stored_factor(&self) -> bool {
        self.explicit(super::founding::CLUSTER_ID).is_some()
    }

    /// Returns a notice if `min.insync.replicas` leaves nothing to spare, or asks for more replicas than topics have.
    fn in_sync_notice(&self) -> Option<String> {
        let (factor, min) = (self.get(keys::DEFAULT_REPLICATION_FACTOR), self.get(keys::MIN_INSYNC_REPLICAS));
        if min == 1 || min < factor || self.has_stored_factor() {
            return None;
        }
        Some(if factor == 1 {
            format!(
                "topics have one replica by default, so min.insync.replicas={min} is treated as 1: increase \
                 default.replication.factor, which is 1"
            )
        } else {
            format!(
                "writes with acks=all will be rejected whenever one broker is down, because min.insync.replicas={min} \
                 is not less than default.replication.factor={factor}: decrease the first or increase the second"
            )
        })
    }

    fn selector_notice(&self) -> Option<String> {
        let class =
            self.explicit(keys::REPLICA_SELECTOR_CLASS.name).filter(|class| !["", RACK_AWARE].contains(class))?;
        Some(format!("replica.selector.class={class} is not supported, so consumers fetch from leaders"))
    }

    /// Names the listeners at which PLAIN has no users. Kafka may find them in a file of Java.
    fn users_notice(&self) -> Option<String> {
        let has_none = |listener: &&Listener| {
            let sasl = listener.security.sasl.as_ref();
            sasl.is_some_and(|sasl| sasl.mechanisms.contains(&Mechanism::Plain) && sasl.plain_users.is_empty())
        };
        let listeners = self.listeners.iter().chain(&self.quorum.listener).filter(has_none);
        let names: Vec<&str> = listeners.map(|listener| listener.name.as_str()).collect();
        let first = names.first()?.to_lowercase();
        Some(format!(
            "no client can authenticate with PLAIN at {}: add the users to \
             listener.name.{first}.plain.sasl.jaas.config, as user_NAME=\"PASSWORD\"; users in sasl.jaas.config \
             without the listener prefix are ignored, and java.security.auth.login.config files are not read",
            names.join(", ")
        ))
    }

    /// Returns the names of the listeners whose way to check access tokens has a weakness.
    fn listeners_with(&self, is_weak: fn(&TokenCheck) -> bool) -> Option<String> {
        let checks = |listener: &&Listener| listener.security.sasl.as_ref()?.access_tokens.as_ref().map(is_weak);
        let weak = self.listeners.iter().chain(&self.quorum.listener).filter(|listener| checks(listener) == Some(true));
        let names: Vec<&str> = weak.map(|listener| listener.name.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Names the listeners at which everybody can say who they are.
    fn believed_notice(&self) -> Option<String> {
        let names = self.listeners_with(|check| matches!(check, TokenCheck::Unsecured(_)))?;
        Some(format!(
            "any client can authenticate at {names} as any user, because unsigned access tokens are accepted, which \
             is for testing only: set sasl.oauthbearer.jwks.endpoint.url"
        ))
    }

    /// Names the listeners whose keys come over a connection that somebody could change.
    fn open_keys_notice(&self) -> Option<String> {
        let is_open = |check: &TokenCheck| match check {
            TokenCheck::Signed { source, .. } => source.address.is_unprotected(),
            TokenCheck::Unsecured(_) => false,
        };
        let names = self.listeners_with(is_open)?;
        Some(format!(
            "an attacker between this node and the identity provider could authenticate at {names} as any user, \
             because sasl.oauthbearer.jwks.endpoint.url uses http instead of https"
        ))
    }

    fn rack_cap_notice(&self) -> Option<String> {
        let is_set = self.explicit(MIN_RACKS_CAP).is_some();
        is_set.then(|| format!("{MIN_RACKS_CAP} takes effect only if it is set dynamically, for all brokers"))
    }

    fn throttle_notice(&self) -> Option<String> {
        let set: Vec<&str> = THROTTLE_KEYS.into_iter().filter(|key| self.explicit(key).is_some()).collect();
        (!set.is_empty()).then(|| {
            let keys = set.join(", ");
            format!("replication throttles take effect only if they are set dynamically, with kafka-configs: {keys}")
        })
    }

    fn heartbeat_notice(&self) -> Option<String> {
        let interval = self.get(keys::BROKER_HEARTBEAT_INTERVAL_MS);
        let session = self.get(keys::BROKER_SESSION_TIMEOUT_MS);
        (interval * 2 > session && !self.quorum.is_alone()).then(|| {
            format!(
                "healthy brokers may be fenced, because broker.heartbeat.interval.ms={interval} is more than half of \
                 broker.session.timeout.ms={session}: decrease the first or increase the second"
            )
        })
    }

    fn cores_notice(&self) -> Option<String> {
        let text = self.explicit(keys::CORES.name).filter(|_| !self.quorum.is_broker)?;
        let is_one = !text.contains('-') && if text.contains(',') { items(text).count() == 1 } else { text == "1" };
        (!is_one).then(|| {
            format!("a controller without the broker role runs on one core, the first of coreline.cores={text}")
        })
    }

    /// Returns a notice if nobody can make the first ACL or, in a cluster, if other nodes may refuse this one. The ACLs that
    /// may allow it are in the metadata, not here.
    fn authorizer_notice(&self) -> Option<String> {
        let rules = self.authorizer().filter(|rules| !rules.allows_without_acl)?;
        if self.quorum.is_alone() {
            return rules.super_users.is_empty().then(|| {
                "all operations, including the creation of ACLs, are denied while there are no ACLs: set \
                 super.users=User:NAME"
                    .to_owned()
            });
        }
        // What the certificate, the access token or the ticket of a node says is not known here.
        let principal = |to: &ClientSecurity| match to {
            ClientSecurity { login: Some(login), .. } if login.user.is_empty() => None,
            ClientSecurity { login: Some(login), .. } => Some(Principal::user(&login.user)),
            ClientSecurity { tls: None, .. } => Some(Principal::anonymous()),
            _ => None,
        };
        let to_brokers = self.quorum.is_broker.then_some(&self.to_brokers);
        let mut known = std::iter::once(&self.to_controllers).chain(to_brokers).filter_map(principal);
        let missing = known.find(|principal| !rules.super_users.contains(principal));
        let who = match missing {
            Some(principal) if principal == Principal::anonymous() => {
                format!("{principal}, the principal of unauthenticated connections,")
            }
            Some(principal) => principal.to_string(),
            None if rules.super_users.is_empty() => {
                "the principal of its certificate, access token or ticket".to_owned()
            }
            None => return None,
        };
        // A new cluster begins without ACLs, once its controllers have reached each other.
        let or = if self.quorum.is_controller { "" } else { ", or grant it ClusterAction on the cluster with an ACL" };
        Some(format!("other nodes may reject this node, because {who} is not in super.users: add it{or}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads settings that stand on one line, separated by blanks.
    fn read(settings: &str) -> BrokerConfig {
        let pairs = settings.split(' ').map(|pair| pair.split_once('=').expect("key=value"));
        let config = BrokerConfig::from_settings(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        config.unwrap_or_else(|errors| panic!("{settings}: {errors:?}"))
    }

    #[test]
    fn one_notice_names_everything_without_effect() {
        let config = read(
            "num.io.threads=8 listeners=PLAINTEXT://a:9092,TLS://:9093 controller.listener.names=TLS \
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,TLS:SSL zookeeper.connect=localhost:2181",
        );
        let expected = "the listener TLS is not opened: it uses SSL, and ssl.keystore.location: expected the file with \
                        the node's certificate; settings without effect: num.io.threads, zookeeper.connect";
        assert_eq!(config.unused_notice().as_deref(), Some(expected));
        assert_eq!((config.notices(), BrokerConfig::default().unused_notice()), (Vec::new(), None));
    }

    #[test]
    fn settings_that_may_surprise_are_explained() {
        let servers = "controller.listener.names=C controller.quorum.bootstrap.servers=a:9093,b:9093 \
                       default.replication.factor=1";
        let member = format!("listeners=PLAINTEXT://h:9092,C://h:9093 {servers}");
        let controller = format!("process.roles=controller listeners=C://h:9093 {servers}");
        let replicas = "default.replication.factor=3 min.insync.replicas=2";
        let table: [(String, &[&str]); 17] = [
            (member.clone(), &[]),
            (
                "listeners=PLAINTEXT://:9092".to_owned(),
                &["the listener PLAINTEXT is advertised as localhost; if clients cannot connect to that address, set \
                 advertised.listeners=PLAINTEXT://HOST:PORT"],
            ),
            (
                format!("process.roles=controller listeners=C://:9093 {servers}"),
                &["this controller is advertised as localhost; if other nodes cannot connect to that address, add \
                     C://HOST:PORT to advertised.listeners"],
            ),
            (format!("process.roles=controller listeners=C://:9093 {servers} controller.quorum.voters=1@h:9093"), &[]),
            (
                format!("{replicas} offsets.topic.replication.factor=1"),
                &["this is a single-node cluster with one replica of each partition, so these settings are treated \
                 as 1: default.replication.factor=3, min.insync.replicas=2"],
            ),
            (format!("{member} {replicas}"), &[]),
            (
                format!("{member} min.insync.replicas=2"),
                &["topics have one replica by default, so min.insync.replicas=2 is treated as 1: increase \
                 default.replication.factor, which is 1"],
            ),
            (
                format!("{member} min.insync.replicas=3 default.replication.factor=3"),
                &["writes with acks=all will be rejected whenever one broker is down, because min.insync.replicas=3 \
                     is not less than default.replication.factor=3: decrease the first or increase the second"],
            ),
            (format!("{member} replica.selector.class={RACK_AWARE}"), &[]),
            (
                format!(
                    "{member} replica.selector.class=com.acme.Nearest follower.replication.throttled.rate=9 \
                     replica.alter.log.dirs.io.max.bytes.per.second=9"
                ),
                &[
                    "replica.selector.class=com.acme.Nearest is not supported, so consumers fetch from leaders",
                    "replication throttles take effect only if they are set dynamically, with kafka-configs: \
                     follower.replication.throttled.rate",
                ],
            ),
            (format!("{member} broker.session.timeout.ms=4000"), &[]),
            (
                format!("{member} broker.session.timeout.ms=3999"),
                &["healthy brokers may be fenced, because broker.heartbeat.interval.ms=2000 is more than half of \
                 broker.session.timeout.ms=3999: decrease the first or increase the second"],
            ),
            ("broker.session.timeout.ms=1".to_owned(), &[]),
            (format!("{controller} coreline.cores=3,"), &[]),
            (format!("{controller} coreline.cores=1"), &[]),
            (
                format!("{controller} coreline.cores=4"),
                &["a controller without the broker role runs on one core, the first of coreline.cores=4"],
            ),
            (format!("{member} coreline.cores=4"), &[]),
        ];
        for (settings, expected) in table {
            assert_eq!(read(&settings).notices(), expected, "{settings}");
        }
        let notices = |voter: &str| read(&format!("{controller} controller.quorum.voters={voter}")).notices();
        let wrong = notices("1@h:9094");
        assert!(wrong.len() == 1 && wrong[0].contains("at h:9094") && wrong[0].contains("port 9093"), "{wrong:?}");
        assert_eq!(notices("1@elsewhere:9093"), [""; 0]);
    }

    #[test]
    fn the_default_replicas_need_no_notice() {
        let member = "listeners=PLAINTEXT://h:9092,C://h:9093 controller.listener.names=C \
                      controller.quorum.voters=1@h:9093,2@b:9093,3@c:9093";
        for (more, expected) in [
            ("min.insync.replicas=3", &["writes with acks=all will be rejected"][..]),
            ("node.id=1", &[]),
            ("min.insync.replicas=2", &[]),
            ("default.replication.factor=1", &[]),
        ] {
            let told = read(&format!("{member} {more}")).notices();
            let fits = told.len() == expected.len() && told.iter().zip(expected).all(|(told, is)| told.starts_with(is));
            assert!(fits, "{more}: {told:?}");
        }
    }

    #[test]
    fn data_that_the_system_may_remove_are_named() {
        assert_eq!(read("log.dirs=/tmp/kafka-logs").data_dir_notice(|_| true), None);
        let notices = |settings: &str| Vec::from_iter(read(settings).data_dir_notice(|_| false));
        let expected = "the data in /tmp/kraft-combined-logs may be lost, because the system cleans /tmp at boot or \
                        periodically: stop the node, move the directory, and update log.dirs";
        assert_eq!(notices("log.dirs=/tmp/kraft-combined-logs"), [expected]);
        let told = notices("log.dir=/var/tmp/kafka");
        assert!(told.len() == 1 && told[0].contains(" cleans /var/tmp at boot "), "{told:?}");
        for fine in ["log.dirs=/tmpfs/kafka", "log.dirs=/var/lib/tmp", "log.dirs=/srv/kafka log.dir=/tmp/kafka"] {
            assert_eq!(notices(fine), [""; 0], "{fine}");
        }
    }

    #[test]
    fn a_listener_without_users_is_named() {
        let notices = |more: &str| read(&format!("listeners=SASL_PLAINTEXT://h:9092 {more}")).notices();
        let (plain, users) = ("sasl.enabled.mechanisms=PLAIN", "sasl.jaas.config=M\trequired\tuser_a=b;");
        let expected = "no client can authenticate with PLAIN at SASL_PLAINTEXT: add the users to \
                        listener.name.sasl_plaintext.plain.sasl.jaas.config, as user_NAME";
        for wrong in [&format!("{plain},SCRAM-SHA-256"), &format!("{plain} {users}")] {
            let told = notices(wrong);
            assert!(told.len() == 1 && told[0].starts_with(expected), "{wrong}: {told:?}");
        }
        for fine in
            ["sasl.enabled.mechanisms=SCRAM-SHA-256", &format!("{plain} listener.name.sasl_plaintext.plain.{users}")]
        {
            assert_eq!(notices(fine), [""; 0], "{fine}");
        }
    }

    #[test]
    fn access_tokens_that_prove_nothing_are_named() {
        let notices = |more: &str| {
            read(&format!("listeners=SASL_PLAINTEXT://h:9092 sasl.enabled.mechanisms=OAUTHBEARER {more} sasl.oauthbearer.expected.issuer=h")).notices()
        };
        let url = "sasl.oauthbearer.jwks.endpoint.url";
        for (settings, expected) in [
            (
                "listener.name.sasl_plaintext.sasl.jaas.config=M\trequired\tunsecuredValidatorScopeClaimName=s;"
                    .to_owned(),
                "unsigned access tokens",
            ),
            (format!("{url}=http://h/keys"), "http instead of https"),
        ] {
            let told = notices(&settings);
            assert!(
                told.len() == 1 && told[0].contains(expected) && told[0].contains(" at SASL_PLAINTEXT "),
                "{told:?}"
            );
        }
        assert_eq!(notices(&format!("{url}=https://h/keys")), [""; 0]);
    }

    #[test]
    fn an_authorizer_that_refuses_nodes_or_everybody_is_explained() {
        let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let servers = "controller.listener.names=C controller.quorum.bootstrap.servers=a:9093,b:9093 \
                       default.replication.factor=1";
        let member = format!("listeners=PLAINTEXT://h:9092,C://h:9093 {servers} {authorizer}");
        let notices = |settings: &str| read(settings).notices();
        let told = notices(&member);
        assert!(told.len() == 1 && told[0].contains("because User:ANONYMOUS, the principal of"), "{told:?}");
        assert!(told[0].ends_with("super.users: add it"), "a new cluster has no ACL: {told:?}");
        for fine in ["super.users=User:admin;User:ANONYMOUS", "allow.everyone.if.no.acl.found=true"] {
            assert_eq!(notices(&format!("{member} {fine}")), [""; 0], "{fine}");
        }
        // A node that is a cluster of its own.
        let expected = "all operations, including the creation of ACLs, are denied while there are no ACLs: set \
             super.users=User:NAME";
        assert_eq!(notices(authorizer), [expected]);
        for fine in ["super.users=User:admin", "allow.everyone.if.no.acl.found=true"] {
            assert_eq!(notices(&format!("{authorizer} {fine}")), [""; 0], "{fine}");
        }
    }

    #[test]
    fn the_part_in_the_cluster_is_told() {
        let names = "controller.listener.names=C";
        let (voters, servers) =
            ("controller.quorum.voters=1@a:9093,2@b:9093", "controller.quorum.bootstrap.servers=a:1");
        let table = [
            ("node.id=7".to_owned(), "node 7 is broker and controller of a single-node cluster"),
            (
                format!("listeners=PLAINTEXT://:1,C://:9093 advertised.listeners=C://c.example.org:0 {names}"),
                "node 1 is broker and controller; other nodes can join it at c.example.org:9093",
            ),
            (
                format!("listeners=PLAINTEXT://:1,C://b:9093 node.id=2 {names} {voters}"),
                "node 2 is broker and controller of a cluster with the controllers 1@a:9093, 2@b:9093; other nodes \
                 reach it at b:9093",
            ),
            (
                format!("process.roles=broker node.id=3 {names} {voters} {servers}"),
                "node 3 is a broker of a cluster with the controllers 1@a:9093, 2@b:9093",
            ),
            (
                format!("process.roles=controller listeners=C://[::1]:9093 {names} {servers}"),
                "node 1 is a controller of a cluster with the controllers a:1; other nodes reach it at [::1]:9093",
            ),
        ];
        for (settings, expected) in table {
            assert_eq!(read(&settings).part_in_cluster(), expected, "{settings}");
        }
    }
}
