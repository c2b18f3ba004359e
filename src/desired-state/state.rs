//! What a file declares, or a cluster has.

use coreline_config::backup::RESTORING_FROM;
use coreline_config::{Kind, Rule, broker_key, is_password, parse_value, topic_key};
use coreline_formats::internal_topics::InternalKind;
use coreline_formats::log::schema_ids;
use coreline_formats::{Error, failure};
use coreline_security::Acl;
use coreline_security::acl_binding::ResourceKind;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Values by their keys.
pub type Settings = BTreeMap<String, String>;
/// The members of each role.
pub type Members = BTreeMap<String, BTreeSet<String>>;
/// The quotas of each entity.
pub type Quotas = BTreeMap<QuotaEntity, BTreeMap<QuotaKey, QuotaLimit>>;

/// The sections of a file. One that is `None` is not managed: nothing of its kind is compared or deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The settings that are stored for all brokers, without secrets.
    pub settings: Option<Settings>,
    /// The topics by name, without internal ones.
    pub topics: Option<BTreeMap<String, Topic>>,
    /// The roles.
    pub roles: Option<Members>,
    /// The ACLs.
    pub acls: Option<BTreeSet<Acl>>,
    /// The client quotas.
    pub quotas: Option<Quotas>,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// `None` in a file that accepts any number.
    pub partitions: Option<i32>,
    /// `None` in a file that accepts any number, and in a cluster where the partitions differ in it.
    pub replication_factor: Option<i16>,
    /// Its own settings, without inherited ones.
    pub config: Settings,
}

/// The beginnings of the names that a file claims. The empty one claims everything, also what has no name of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefixes(pub BTreeSet<String>);

impl Prefixes {
    /// Checks a prefix. Patterns are refused, because they would silently claim nothing.
    ///
    /// # Errors
    /// It has a wildcard.
    pub fn check(prefix: &str) -> Result<String, Error> {
        match prefix.split_once('*') {
            Some((before, _)) => Err(failure!("the prefix {prefix:?} is not a pattern: write {before:?}")),
            None => Ok(prefix.to_owned()),
        }
    }

    /// Returns true if a name is claimed.
    pub fn claim(&self, name: &str) -> bool {
        self.0.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Returns true if an ACL is only about resources with claimed names.
    pub fn claim_acl(&self, acl: &Acl) -> bool {
        self.claim(if acl.resource == ResourceKind::Cluster { "" } else { &acl.name })
    }

    /// Returns true if each part of an entity is a claimed user or client id.
    pub fn claim_quota(&self, entity: &QuotaEntity) -> bool {
        let is_claimed = |part: &EntityPart| self.claim(if let EntityPart::Named(name) = part { name } else { "" });
        [&entity.user, &entity.client_id].into_iter().flatten().all(is_claimed)
            && (entity.ip.is_none() || self.claim(""))
    }
}

/// Something that has a line in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// A section, by its name.
    Section(&'static str),
    /// A setting of the cluster.
    Setting(String),
    /// A topic.
    Topic(String),
    /// A topic, and the key of one of its settings.
    TopicSetting(String, String),
    /// A role.
    Role(String),
    /// An ACL.
    Acl(Acl),
    /// The entity of some quotas.
    Quota(QuotaEntity),
}

/// A file that has been read.
#[derive(Clone, Debug, Default)]
pub struct File {
    /// What it declares.
    pub state: State,
    /// Where `--prune` may delete.
    pub prefixes: Prefixes,
    pub(crate) lines: BTreeMap<Item, usize>,
}

impl File {
    /// Returns a problem at the line of an item. A setting that the file lacks has the line of its topic or section.
    pub fn problem(&self, item: &Item, message: impl Into<String>) -> Problem {
        let parent = match item {
            Item::TopicSetting(topic, _) => Item::Topic(topic.clone()),
            Item::Setting(_) => Item::Section("settings"),
            Item::Topic(_) => Item::Section("topics"),
            Item::Role(_) => Item::Section("roles"),
            Item::Quota(_) => Item::Section("quotas"),
            Item::Acl(_) => Item::Section("acls"),
            Item::Section(_) => item.clone(),
        };
        Problem::at(self.lines.get(item).or_else(|| self.lines.get(&parent)).copied().unwrap_or(1), message)
    }
}

/// What is wrong with a line of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// The number of the line, from 1.
    pub line: usize,
    /// What was expected, and what to do.
    pub message: String,
}

impl Problem {
    pub(crate) fn at(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}

/// Returns true for the topics in which Coreline's or Kafka's brokers keep their own state.
pub fn is_of_brokers(topic: &str) -> bool {
    matches!(
        InternalKind::of(topic),
        Some(InternalKind::Coordinator | InternalKind::AuditLog | InternalKind::KafkaTiering)
    )
}

/// Returns true for those topics, and for that of the schema registry.
pub fn is_internal(topic: &str) -> bool {
    is_of_brokers(topic) || topic == schema_ids::TOPIC
}

/// Returns true for the settings of a topic that a reassignment or a restore sets while it runs.
pub fn is_transient(key: &str) -> bool {
    key == RESTORING_FROM || key.ends_with(".replication.throttled.replicas")
}

/// Returns true for a password or a key, and for a URL with credentials.
pub fn is_secret(key: &str, value: &str) -> bool {
    let has_credentials = |rest: &str| {
        let authority = rest.split(['/', ',']).next().unwrap_or_default();
        authority.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
    };
    is_password(key)
        || [".password", ".secret", "sasl.jaas.config"].iter().any(|end| key.ends_with(end))
        || value.split("://").skip(1).any(has_credentials)
}

/// Returns true if two texts are the same value of a setting, such as `0.50` and `0.5`: brokers describe a value in their own way.
pub(crate) fn is_same_value(key: &str, left: &str, right: &str) -> bool {
    let parsed = |text| {
        let kind = topic_key(key).map(|topic| topic.key.kind).or_else(|_| broker_key(key).map(|broker| broker.kind));
        parse_value(key, kind.unwrap_or(Kind::String), Rule::Any, text).ok()
    };
    left == right || parsed(left).is_some_and(|left| Some(left) == parsed(right))
}
