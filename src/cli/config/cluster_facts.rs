//! What `coreline config check` knows of a node's cluster, which may run an earlier release. It has two sources:
//!
//! | source | needs | tells |
//! | --- | --- | --- |
//! | the metadata in the node's data directory, also while the node runs | to read that directory | all but the files of other brokers |
//! | the brokers | a login that may describe the cluster | all but the id of the encryption key, the trash, and nodes that are down or only controllers |
//!
//! Both only gather facts. The [preview](super::preview) draws every conclusion, so it does not depend on the source.
//! Without the brokers, it asks the [node itself](super::own_node) for what an earlier release has not left in the directory.

use crate::log::data_dir::{META_PROPERTIES, METADATA, names, read_if_there, topics};
use coreline_client::acls::acls_of;
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::settings::{Extra, Kind};
use coreline_client::{Admin, ClusterAccess, check_code, error_reason, mirrors};
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::raft_log::has_log;
use coreline_cluster::controller::required_levels::{self, Blocker, RELEASE};
use coreline_cluster::startup_refusals::{
    Encryption, Protections, RETENTION_FILE, TopicSettings, retention_note, topic_settings,
};
use coreline_config::shared_defaults::BrokerDefaults;
use coreline_config::{
    BrokerConfig, DynamicValues, Source, changes_that_delete_records, tiering, topic_protection_and_trash,
};
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::log::checked_lines::checksum_in_comment;
use coreline_formats::{Error, failure};
use coreline_security::{Acl, keyring};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a broker may take to accept a connection, and to respond.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const TOPICS_PER_REQUEST: usize = 500;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct ClusterFacts {
    pub(super) id: String,
    /// True if the node, or another one, has last run an earlier release.
    pub(super) is_older: bool,
    pub(super) protections: Protections,
    pub(super) acls: Vec<Acl>,
    /// The registered brokers.
    pub(super) brokers: BTreeSet<i32>,
    /// The settings that are stored for all brokers.
    pub(super) stored: BTreeMap<String, String>,
    /// Those for this broker; empty if it is down and its metadata were not read.
    pub(super) stored_for_node: BTreeMap<String, String>,
    /// The [note](retention_note) in the node's directory, of the defaults that it has applied last with this release.
    pub(super) retention_note: Option<Vec<u8>>,
    /// The same for the running node, or why it has not told; `None` if it was not asked, or its directory is up to date.
    pub(super) running_retention: Option<Result<String, Error>>,
    /// True if the cluster was asked, and the node is one of its brokers, but does not run.
    pub(super) is_down: bool,
    /// The topics' own settings: at least the protection, and those that decide which records they keep.
    pub(super) topic_settings: BTreeMap<String, BTreeMap<String, String>>,
    /// Each topic, and whether it is protected from deletion.
    pub(super) topics: BTreeMap<String, bool>,
    /// The names of its mirrors.
    pub(super) mirrors: Vec<String>,
    /// The [required levels](required_levels) that it lacks.
    pub(super) missing_levels: Vec<(String, i16)>,
    /// For each other node whose release is too old for those, what to do.
    pub(super) too_old: Vec<String>,
    /// The settings of the other brokers that run; empty unless they were asked.
    pub(super) others: BTreeMap<i32, BrokerDefaults>,
}

impl ClusterFacts {
    /// Reads the node's own metadata. Returns `None` if it has none, or this user cannot read them.
    ///
    /// # Errors
    /// Startup would refuse its `meta.properties`.
    pub(super) fn read(config: &BrokerConfig) -> Result<Option<Self>, Error> {
        let path = config.data_dir.join(META_PROPERTIES);
        let has_metadata = names(&config.data_dir.join(METADATA)).is_ok_and(|files| has_log(&files));
        let (true, Ok(Some(file))) = (has_metadata, read_if_there(&path)) else { return Ok(None) };
        let found = MetaProperties::parse(&file).map_err(|why| failure!("{}: {why}", path.display()))?;
        let image = topics(&config.data_dir);
        // The file may be that of another machine, which has its data at the same path.
        if found.node_id != config.node_id || image.cluster_id.is_empty() {
            return Ok(None);
        }
        let is_too_old = |blocker: &&Blocker| match blocker {
            Blocker::OldBroker(id) => id.0 != config.node_id,
            Blocker::OldVoter(voter) => voter.node.0 != config.node_id,
            Blocker::SilentVoter(_) => false,
        };
        Ok(Some(Self {
            retention_note: read_if_there(&config.data_dir.join(RETENTION_FILE)).ok().flatten(),
            running_retention: None,
            is_down: false,
            topic_settings: topic_settings(&image).map(|(name, own)| (name.to_owned(), own.clone())).gather(),
            id: found.cluster_id,
            // Earlier releases write the file without it.
            is_older: checksum_in_comment(&file).is_none(),
            protections: Protections::of(&image),
            acls: image.security.acls.iter().cloned().collect(),
            brokers: image.brokers.keys().map(|id| id.0).gather(),
            stored: image.broker_configs.get(&None).cloned().unwrap_or_default(),
            stored_for_node: image.broker_configs.get(&Some(BrokerId(config.node_id))).cloned().unwrap_or_default(),
            topics: image
                .topics()
                .map(|topic| (topic.name.to_string(), topic_protection_and_trash::is_protected(&topic.configs)))
                .gather(),
            mirrors: image.mirrors.links.keys().cloned().collect(),
            missing_levels: required_levels::updates(&image)
                .iter()
                .map(|one| (one.name.to_string(), one.level))
                .collect(),
            too_old: required_levels::blockers(&image).iter().filter(is_too_old).map(ToString::to_string).collect(),
            others: BTreeMap::new(),
        }))
    }

    /// Asks the running cluster of the node with this id.
    ///
    /// # Errors
    /// It does not respond, or withholds something from this user.
    pub(super) fn ask(access: &ClusterAccess, node_id: i32) -> Result<Self, Error> {
        let mut client = access.connect()?;
        let mut nodes = brokers(access, &[])?;
        let registered: BTreeSet<i32> = nodes.iter().map(|node| node.id).gather();
        nodes.retain(|node| !node.is_fenced);
        let told =
            on_each(&mut nodes, |node| Told::ask(node).map_err(|why| why.about(format_args!("broker {}", node.id))));
        let told = told.into_iter().collect::<Result<Vec<Told>, Error>>()?;
        let acls: Vec<Acl> = match Admin::new(&mut client).describe_acls(&BTreeSet::new(), error_reason) {
            Err(why) if why.has_code(ErrorCode::SecurityDisabled) => Vec::new(),
            described => acls_of(&described.map_err(|why| why.about("the ACLs"))?).collect(),
        };
        let stored = describe(&mut client, Kind::Broker, &[""], None)?.into_iter().flat_map(|result| result.configs);
        let stored = stored.filter_map(|one| Some((one.name.to_string(), one.value?.to_string()))).gather();
        let cluster = client.metadata(None)?;
        let (all, mut of_topics) = (Vec::from_iter(cluster.topics.keys().map(String::as_str)), BTreeMap::new());
        let keys = Vec::from_iter(
            changes_that_delete_records::KEYS.into_iter().chain([topic_protection_and_trash::PROTECTION]),
        );
        for some in all.chunks(TOPICS_PER_REQUEST) {
            for result in describe(&mut client, Kind::Topic, some, Some(keys.as_slice()))? {
                of_topics.insert(
                    result.resource_name.to_string(),
                    values_from(Source::Topic, &result).gather::<BTreeMap<String, String>>(),
                );
            }
        }
        let finalized = Admin::new(&mut client).features()?.finalized_features;
        let level_of =
            |name: &str| finalized.iter().find(|one| one.name.as_str() == name).map_or(0, |one| one.max_version_level);
        let missing_levels = required_levels::above(registered.len() <= 1, level_of)
            .map(|(name, level)| (name.to_owned(), level))
            .collect();
        let old = nodes.iter().zip(&told).filter(|(node, told)| node.id != node_id && told.release < release(RELEASE));
        let too_old = old.map(|(node, _)| Blocker::OldBroker(BrokerId(node.id)).to_string()).collect();
        let mirrors = mirrors::describe(&mut client, "").map_err(|why| why.about("the mirrors"))?;
        let own = nodes.iter().zip(&told).find(|(node, _)| node.id == node_id);
        let running = own.map(|(_, own)| note_of(&own.defaults, node_id)).transpose()?;
        let stored_for_node = own.map(|(_, own)| own.stored.clone()).unwrap_or_default();
        let is_down = own.is_none() && registered.contains(&node_id);
        let is_encrypted = !told.is_empty() && told.iter().all(|broker| broker.has_key);
        Ok(Self {
            id: cluster.id.unwrap_or_default(),
            is_older: told.iter().any(|broker| broker.release < release(env!("CARGO_PKG_VERSION"))),
            protections: Protections {
                has_acls: !acls.is_empty(),
                has_store: told.iter().any(|broker| broker.has_store),
                encryption: if is_encrypted { Encryption::On(None) } else { Encryption::Off },
            },
            acls,
            brokers: registered,
            stored,
            stored_for_node,
            retention_note: None,
            running_retention: if is_down { Some(Err(failure!("broker {node_id} is down"))) } else { running.map(Ok) },
            is_down,
            mirrors: mirrors.into_iter().map(|mirror| mirror.name).collect(),
            missing_levels,
            too_old,
            topics: of_topics
                .iter()
                .map(|(name, own)| (name.clone(), topic_protection_and_trash::is_protected(own)))
                .gather(),
            topic_settings: of_topics,
            others: nodes
                .iter()
                .zip(told)
                .filter(|(node, _)| node.id != node_id)
                .map(|(node, told)| (node.id, told.defaults))
                .gather(),
        })
    }

    /// Adds what the node's own metadata tell exactly, if they are those of the same cluster.
    pub(super) fn with(self, own: Option<Self>) -> Self {
        let Some(own) = own.filter(|own| own.id == self.id) else { return self };
        let (asked, read) = (self.protections, own.protections);
        // The metadata of a node that is down may be old.
        let protections = Protections {
            has_acls: asked.has_acls || read.has_acls,
            has_store: asked.has_store || read.has_store,
            encryption: read.encryption,
        };
        let too_old = if own.too_old.is_empty() { self.too_old } else { own.too_old };
        let stored_for_node = if self.is_down { own.stored_for_node } else { self.stored_for_node };
        let retention_note = own.retention_note;
        let running_retention = self.running_retention.filter(|_| own.is_older || retention_note.is_none());
        // Brokers do not list the topics in the trash.
        let topic_settings = own.topic_settings.into_iter().chain(self.topic_settings).gather();
        Self { protections, too_old, stored_for_node, retention_note, running_retention, topic_settings, ..self }
    }

    pub(super) fn each_topic(&self) -> impl Iterator<Item = TopicSettings<'_>> {
        self.topic_settings.iter().map(|(name, own)| (name.as_str(), own))
    }

    pub(super) fn dynamic(&self) -> DynamicValues<'_> {
        DynamicValues { broker: Some(&self.stored_for_node), default: Some(&self.stored) }
    }
}

/// What one broker has told.
struct Told {
    release: Vec<u32>,
    has_store: bool,
    has_key: bool,
    defaults: BrokerDefaults,
    /// The settings that are stored for this broker.
    stored: BTreeMap<String, String>,
}

impl Told {
    fn ask(node: &mut NodeClient) -> Result<Self, Error> {
        let (id, version) = (node.id, node.ask(|admin| admin.describe_node())?.version);
        let client = node.client()?;
        let defaults = Admin::new(client).broker_defaults(id)?;
        let described = describe(client, Kind::Broker, &[&id.to_string()], None)?;
        // A secret has no value.
        let has = |key: &str| {
            let mut all = described.iter().flat_map(|result| &result.configs);
            all.any(|one| {
                one.name.as_str() == key
                    && one.config_source == Source::StaticBroker.wire()
                    && one.value.as_ref().is_none_or(|value| !value.trim().is_empty())
            })
        };
        let stored = described.iter().flat_map(|result| values_from(Source::DynamicBroker, result)).gather();
        Ok(Self {
            release: release(&version),
            has_store: has(tiering::URL),
            has_key: has(keyring::KEY),
            defaults,
            stored,
        })
    }
}

/// Returns the [note](retention_note) that a broker would write which has told these settings.
pub(super) fn note_of(defaults: &BrokerDefaults, node_id: i32) -> Result<String, Error> {
    let running = BrokerConfig::from_settings(defaults.retention_of_file());
    running.map(|running| retention_note(&running)).map_err(|_| failure!("broker {node_id}: its retention is invalid"))
}

fn values_from(source: Source, result: &DescribeConfigsResult) -> impl Iterator<Item = (String, String)> {
    let set = result.configs.iter().filter(move |one| one.config_source == source.wire());
    set.filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())))
}

/// Returns the major and the minor number of a version.
fn release(version: &str) -> Vec<u32> {
    version.split('.').map_while(|part| part.parse().ok()).take(2).collect()
}

fn describe(
    client: &mut Client,
    kind: Kind,
    names: &[&str],
    keys: Option<&[&str]>,
) -> Result<Vec<DescribeConfigsResult>, Error> {
    let mut results = Admin::new(client).describe_configs(kind, names, keys, Extra::Nothing)?;
    // A topic may have been deleted since it was listed.
    results.retain(|result| result.error_code != ErrorCode::UnknownTopicOrPartition.code());
    for result in &results {
        check_code(result.error_code, result.error_message.as_ref()).map_err(|why| why.about("the settings"))?;
    }
    Ok(results)
}
