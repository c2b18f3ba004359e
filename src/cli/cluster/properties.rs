//! The texts of the properties files that `coreline cluster init` writes. No I/O.

use super::plan::{COPIES, Node, Plan, is_loopback};
use crate::table::joined;
use coreline_config::founding::{self, FOLDER, can_be_stored, with_folder};
use coreline_config::{
    BrokerConfig, Endpoint, Unused, VariableSource, backup, is_password, is_value_used, keys, parse_properties, racks,
    replace_variables, tiering, topic_key, topic_protection_and_trash, unused_settings,
};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::keyring;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The common name in the certificates of all nodes. With one principal for all, a new node needs no change on the others.
pub(super) const NODE_NAME: &str = "coreline-node";
pub(super) const ADMINISTRATOR: &str = "admin";
pub(super) const SERVER: &str = "server.properties";
pub(super) const SECRETS: &str = "secrets.properties";
pub(super) const KEY_STORE: &str = "node.pem";
pub(super) const TRUST_STORE: &str = "ca.pem";
/// Each node would otherwise plan with all the memory of its machine.
const SHARED_MEMORY: [&str; 3] = ["coreline.cache.bytes", "coreline.unflushed.bytes", "queued.max.request.bytes"];
const SHARED_MEMORY_BYTES: usize = 64 << 20;
const SUPER_USERS: &str = "super.users";

type Settings = Vec<(String, String)>;

fn settings<const N: usize>(pairs: [(&str, &str); N]) -> Settings {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Returns the settings that differ between the nodes.
fn of_node(plan: &Plan, node: &Node) -> Settings {
    // Behind NAT, the address that others use is none of the machine's own.
    let all = if node.host.contains(':') { "::" } else { "0.0.0.0" };
    let bound = |port| Endpoint { host: if is_loopback(&node.host) { &node.host } else { all }.to_owned(), port };
    let mut listeners = vec![("CLIENTS", node.ports.clients), ("BROKERS", node.ports.brokers)];
    listeners.extend(node.is_voter.then_some(("CONTROLLER", node.ports.controllers)));
    let list = |at: &dyn Fn(u16) -> Endpoint| {
        joined(listeners.iter().map(|(name, port)| format!("{name}://{}", at(*port))), ",")
    };
    let data = match &plan.data_dir {
        None => format!("{FOLDER}/data"),
        Some(shared) if plan.has_neighbours(node) => format!("{shared}/{}", node.folder()),
        Some(own) => own.clone(),
    };
    let mut own = settings([
        ("node.id", &node.id.to_string()),
        ("process.roles", if node.is_voter { "broker,controller" } else { "broker" }),
        ("log.dirs", &data),
        ("listeners", &list(&bound)),
        ("advertised.listeners", &list(&|port| node.at(port))),
        ("coreline.metrics.listener", &bound(node.ports.metrics).to_string()),
    ]);
    own.extend(node.rack.clone().map(|rack| ("broker.rack".to_owned(), rack)));
    own
}

fn of_quorum(plan: &Plan) -> Settings {
    let voters = plan.voters().map(|voter| format!("{}@{}", voter.id, voter.at(voter.ports.controllers)));
    settings([
        ("controller.quorum.voters", &joined(voters, ",")),
        ("controller.listener.names", "CONTROLLER"),
        ("inter.broker.listener.name", "BROKERS"),
    ])
}

fn super_users() -> String {
    format!("User:{ADMINISTRATOR};User:CN={NODE_NAME}")
}

fn of_security(plan: &Plan) -> Settings {
    settings([
        ("listener.security.protocol.map", "CLIENTS:SASL_SSL,BROKERS:SSL,CONTROLLER:SSL"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &format!("{FOLDER}/{KEY_STORE}")),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &format!("{FOLDER}/{TRUST_STORE}")),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        (SUPER_USERS, &super_users()),
        // Not in the folder: the value must be the same on all nodes.
        ("coreline.mirror.allowed.paths", "/etc/coreline/mirrors"),
        ("config.providers", "file"),
        ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
        (keyring::KEY, &plan.encryption_key),
    ])
}

/// Returns true if the nodes must get the credentials of the object store from their environment.
pub(super) fn uses_instance_credentials(plan: &Plan) -> bool {
    let credentials = [
        keys::REMOTE_STORAGE_ACCESS_KEY_ID.name,
        keys::REMOTE_STORAGE_CREDENTIALS_FILE.name,
        keys::REMOTE_STORAGE_SERVICE_ACCOUNT_FILE.name,
        keys::REMOTE_STORAGE_INSTANCE_CREDENTIALS.name,
    ];
    plan.backup.as_ref().is_some_and(|url| !url.starts_with("file://"))
        && credentials.iter().all(|key| !plan.settings.contains_key(*key))
}

/// Returns the settings that protect the records.
fn of_cluster(plan: &Plan) -> Settings {
    let mut all = settings([
        ("default.replication.factor", &COPIES.to_string()),
        ("min.insync.replicas", "2"),
        ("coreline.cluster.balance", "on"),
        (topic_protection_and_trash::TRASH_MS, "86400000"),
    ]);
    // With 2 racks, it would stop writes when either is lost. The voters tell, because they never change.
    if plan.voters().filter_map(|voter| voter.rack.as_ref()).gather::<BTreeSet<&String>>().len() == COPIES {
        all.extend(settings([(racks::MIN_RACKS, "2")]));
    }
    if let Some(url) = &plan.backup {
        all.extend(settings([(tiering::URL, url), (backup::INTERVAL, "60000")]));
    }
    if uses_instance_credentials(plan) {
        all.extend(settings([(keys::REMOTE_STORAGE_INSTANCE_CREDENTIALS.name, "true")]));
    }
    all
}

/// Returns a line that is read as this key and value.
fn line(key: &str, value: &str) -> String {
    format!("{key}={}\n", value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r"))
}

/// The properties files in the folder of a node.
pub(super) struct NodeFiles {
    pub(super) server: String,
    pub(super) secrets: String,
}

impl NodeFiles {
    /// # Errors
    /// A node would not start with these settings.
    pub(super) fn new(plan: &Plan, node: &Node) -> Result<Self, Error> {
        let (own, quorum) = (of_node(plan, node), of_quorum(plan));
        let is_fixed = |key: &&String| {
            own.iter().chain(&quorum).any(|(fixed, _)| fixed == *key)
                || ["broker.id", "broker.rack", "log.dir", tiering::URL].contains(&key.as_str())
                || key.starts_with("coreline.founding.")
        };
        if let Some(key) = plan.settings.keys().find(is_fixed) {
            return Err(failure!("--set {key}: this follows from --nodes, --racks, --data-dir and --backup; omit it"));
        }
        let given = Vec::from_iter(plan.settings.clone());
        if let Some(Unused { key, why }) = unused_settings(&given).iter().find(|unused| topic_key(&unused.key).is_ok())
        {
            return Err(failure!("--set {key} would have no effect: {why}"));
        }
        let mut more = plan.settings.clone();
        // Without the nodes and the administrator among them, the cluster would never form.
        more.entry(SUPER_USERS.to_owned()).and_modify(|users| *users = format!("{};{users}", super_users()));
        let mut overridden = |all: Settings| -> Settings {
            all.into_iter().map(|(key, value)| (key.clone(), more.remove(&key).unwrap_or(value))).collect()
        };
        let memory = SHARED_MEMORY.iter().filter(|_| plan.has_neighbours(node));
        let memory = overridden(memory.map(|key| ((*key).to_owned(), SHARED_MEMORY_BYTES.to_string())).collect());
        let (security, cluster) = (overridden(of_security(plan)), overridden(of_cluster(plan)));
        let is_stored = |key: &str| {
            can_be_stored(key) && key != tiering::URL && key != keys::REMOTE_STORAGE_INSTANCE_CREDENTIALS.name
        };
        let (stored, mut shared): (Settings, Settings) = cluster.into_iter().partition(|(key, _)| is_stored(key));
        shared.extend(more);
        let stored = joined(stored.iter().map(|(key, value)| format!("{key}={value}")), ",");
        let first = settings([
            (founding::CLUSTER_ID, &plan.cluster_id),
            (founding::USERS, &plan.users),
            (founding::SETTINGS, &stored),
        ]);
        let files = Self::of_sections(
            node,
            [
                ("This node. The metrics have no TLS: open their port only to your monitoring.", own),
                ("It shares the memory of its machine with other nodes.", memory),
                ("The controllers, and the listeners through which nodes reach each other.", quorum),
                (
                    "Clients authenticate with SCRAM, and need ACLs. Nodes authenticate with their certificates.",
                    security,
                ),
                ("Keep these the same on all nodes.", shared),
                (
                    "Read once, when the voters found the cluster. Afterwards, use `coreline setting` and `coreline user`.",
                    if node.is_voter { first } else { Vec::new() },
                ),
            ],
        );
        files.check().map(|()| files)
    }

    fn of_sections(node: &Node, sections: [(&str, Settings); 6]) -> Self {
        let mut server = format!(
            "# Node {}. Start it with: coreline start --config {SERVER}\n# {FOLDER} is the folder of this file.\n",
            node.id
        );
        let mut secrets =
            format!("# The secrets of {SERVER}. Only the user of the node should be able to read them.\n");
        for (comment, settings) in sections.iter().filter(|(_, settings)| !settings.is_empty()) {
            server += &format!("\n# {comment}\n");
            for (key, value) in settings {
                if is_password(key) && !value.contains("${") {
                    secrets += &line(key, value);
                    server += &line(key, &format!("${{file:{FOLDER}/{SECRETS}:{key}}}"));
                } else {
                    server += &line(key, value);
                }
            }
        }
        Self { server, secrets }
    }

    /// Reads the files as a node does.
    fn check(&self) -> Result<(), Error> {
        let found = parse_properties(&self.server).map_err(|error| error.to_string())?;
        let file = Path::new("/").join(SERVER);
        let mut values: BTreeMap<_, _> = found.into_iter().map(|one| (one.key, with_folder(one.value, &file))).gather();
        let config =
            replace_variables(&mut values, self, is_value_used).and_then(|()| BrokerConfig::from_settings(values));
        let config = config.map_err(|errors| joined(errors, "; "))?;
        config.founding_settings()?;
        config.check_backups()
    }
}

impl VariableSource for NodeFiles {
    fn environment(&self, _name: &str) -> Option<String> {
        None
    }

    fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
        Ok(path.ends_with(SECRETS).then(|| self.secrets.clone().into_bytes()))
    }
}

/// Returns `admin.properties`. It contains the CA's certificate, so that it works wherever it is copied.
pub(super) fn of_administrator(plan: &Plan, password: &str, authority: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let all = settings([
        ("bootstrap.servers", &joined(plan.nodes.iter().map(|node| node.at(node.ports.clients)), ",")),
        ("security.protocol", "SASL_SSL"),
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.jaas.config", &format!("{module} required username=\"{ADMINISTRATOR}\" password=\"{password}\";")),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", authority.trim()),
    ]);
    let head =
        format!("# The administrator of cluster {}. Name this file in CORELINE_COMMAND_CONFIG.\n", plan.cluster_id);
    all.iter().fold(head, |text, (key, value)| text + &line(key, value))
}
