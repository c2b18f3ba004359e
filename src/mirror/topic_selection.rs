//! Compares the topics of a source with those of its mirror: which to create, to update, or to stop.

use super::copied_topic_settings::Settings;
use super::first_few;
use super::source_response_parsing::{Cluster, Topic, allows};
use coreline_cluster::controller::commands::SourceTopic;
use coreline_cluster::controller::mirrors::schemas::{local_logs, may_continue, own_log};
use coreline_cluster::controller::mirrors::{Link, TopicState};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::tiering;
use coreline_formats::Error;
use coreline_formats::ids::TopicId;
use coreline_formats::log::local_schema_logs::is_local_log;
use coreline_formats::log::schema_ids;
use coreline_formats::pattern::Pattern;
use coreline_formats::protocol::mirror::{PartitionStatus, TopicRow, TopicStatus};
use coreline_security::Acl;
use coreline_security::acl_binding::{Operation, Permission, ResourceKind};
use std::collections::BTreeMap;

/// A topic counts as deleted when this many consecutive listings lack it: one broker's metadata may be behind.
const ABSENCES_MAX: u8 = 3;
/// Why a topic stops whose id has changed.
pub(crate) const CREATED_AGAIN: &str = "the topic was deleted and created again at the source";

/// Names that one pattern matches and another one does not. Without the first, all names.
#[derive(Clone, Debug)]
struct Filter(Option<Pattern>, Option<Pattern>);

impl Filter {
    fn new(what: &str, include: &str, exclude: &str) -> Result<Self, Error> {
        let compile = |text: &str| (!text.is_empty()).then(|| Pattern::new(text)).transpose();
        let explain = |error| format!("expected a regular expression for the {what}: {error}");
        Ok(Self(compile(include).map_err(explain)?, compile(exclude).map_err(explain)?))
    }

    fn has(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|only| only.is_match(name)) && !self.1.as_ref().is_some_and(|not| not.is_match(name))
    }
}

/// Decides which topics, groups and ACLs of a source a link begins to copy.
#[derive(Clone, Debug)]
pub struct Selection {
    topics: Filter,
    groups: Filter,
    principals: Filter,
    has_schemas: bool,
    /// See [`Link::is_partial`].
    pub is_partial: bool,
}

impl Selection {
    /// Compiles the patterns of a link.
    ///
    /// # Errors
    /// One is no regular expression, or too large.
    pub fn of(link: &Link) -> Result<Self, Error> {
        let (pattern, filters) = (Pattern::stored(&link.topics), &link.filters);
        let pattern = pattern.map_err(|error| format!("expected a regular expression for the topics: {error}"))?;
        Ok(Self {
            topics: Filter(Some(pattern), Filter::new("topics", "", &filters.exclude_topics)?.1),
            groups: Filter::new("groups", &filters.groups, &filters.exclude_groups)?,
            principals: Filter::new("principals of ACLs", &filters.acls, &filters.exclude_acls)?,
            has_schemas: link.extras.schemas,
            is_partial: link.is_partial(),
        })
    }

    /// Returns true if a topic is selected. Those that begin with `__` belong to the brokers of one cluster.
    pub fn has_topic(&self, name: &str) -> bool {
        if schema_ids::is_registry_topic(name) {
            self.has_schemas
        } else {
            !name.starts_with("__") && self.topics.has(name)
        }
    }

    /// Returns true if the exclusion matches `_schemas`, which is copied all the same: patterns such as `_.*` are meant for other topics.
    pub(crate) fn overrules_exclusion(&self) -> bool {
        self.has_schemas && self.topics.1.as_ref().is_some_and(|not| not.is_match(schema_ids::TOPIC))
    }

    /// Returns true if a group is selected.
    pub(crate) fn has_group(&self, id: &str) -> bool {
        self.groups.has(id)
    }

    /// Returns true if an ACL is selected. One that denies always is, because a user could gain a permission without it.
    pub(crate) fn has_acl(&self, acl: &Acl) -> bool {
        acl.permission == Permission::Deny || self.principals.has(&acl.principal.to_string())
    }

    /// Returns the selected topics.
    pub fn topics<'a>(&self, source: &'a Cluster) -> impl Iterator<Item = (&'a String, &'a Topic)> {
        source.topics.iter().filter(|(name, topic)| self.has_topic(name) && can_be_copied(name, topic))
    }
}

/// At a source other than Coreline, any client could have created a topic with the name of a local log of schemas.
fn can_be_copied(name: &str, topic: &Topic) -> bool {
    !topic.leaders.is_empty() && (!is_local_log(name) || topic.is_internal)
}

/// Returns true if another mirror copies the same topic of the registry. A local log is the same through any source.
fn is_copied_by_another(image: &ClusterImage, local: &TopicImage, source_cluster_id: &str) -> bool {
    let link = image.mirrors.read_only(local.id).and_then(|mirrored| image.mirrors.links.get(&mirrored.link));
    link.is_some_and(|link| link.source_cluster_id == source_cluster_id || is_local_log(&local.name))
}

/// What one listing of the source's topics calls for.
#[derive(Debug, Default)]
pub struct Survey {
    /// Topics to create or to extend. Their settings are still missing.
    pub changed: Vec<SourceTopic>,
    /// The other topics that are mirrored. Their settings may have changed.
    pub unchanged: Vec<SourceTopic>,
    /// Topics to stop, and why.
    pub stopped: Vec<(TopicId, String)>,
    /// Selected topics whose names are in use here.
    pub conflicts: Vec<String>,
}

/// Remembers for how long topics have been missing at the source, and where their first copies end.
#[derive(Debug, Default)]
pub(crate) struct Surveyor {
    absences: BTreeMap<TopicId, u8>,
    first_ends: BTreeMap<TopicId, Vec<i64>>,
}

impl Surveyor {
    /// Compares a listing of all topics with the metadata here.
    pub(crate) fn survey(
        &mut self,
        image: &ClusterImage,
        link: &str,
        selection: &Selection,
        source: &Cluster,
    ) -> Survey {
        let mut survey = Survey::default();
        // The empty name stands for a link that does not exist yet.
        let cluster_id = image.mirrors.links.get(link).map_or(&source.id, |link| &link.source_cluster_id);
        let moved = image.mirrors.moved(cluster_id);
        let own_log = own_log(image).map(|log| log.to_string());
        // A filter decides only about new topics: one that is mirrored must not fall behind its source in silence.
        let is_followed = |name: &str| match image.topic(name).and_then(|local| image.mirrors.read_only(local.id)) {
            Some(mirrored) if mirrored.link == link => true,
            _ if own_log.as_deref() == Some(name) => false,
            _ => selection.has_topic(name) && !moved.has(ResourceKind::Topic, name),
        };
        for (name, topic) in
            source.topics.iter().filter(|(name, topic)| can_be_copied(name, topic) && is_followed(name))
        {
            let partitions = i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX);
            let mut found = SourceTopic {
                name: name.clone(),
                id: topic.id,
                partitions,
                replicas: topic.replicas,
                ..Default::default()
            };
            let Some(local) = image.topic(name) else {
                survey.changed.push(found);
                continue;
            };
            match image.mirrors.topic(local.id).filter(|mirrored| mirrored.link == link) {
                _ if may_continue(image, local, (cluster_id, topic.id)) => survey.changed.push(found),
                None if schema_ids::is_registry_topic(name) && is_copied_by_another(image, local, cluster_id) => {}
                None => survey.conflicts.push(name.clone()),
                Some(mirrored) if mirrored.state != TopicState::Mirroring => {}
                Some(mirrored) if topic.replaces(mirrored.source_id) => {
                    survey.stopped.push((local.id, CREATED_AGAIN.to_owned()))
                }
                Some(mirrored) => {
                    // The source may have got its ids by an upgrade.
                    found.id = mirrored.source_id;
                    let has_grown = topic.leaders.len() > local.partitions.len();
                    if has_grown { &mut survey.changed } else { &mut survey.unchanged }.push(found);
                }
            }
        }
        let before = std::mem::take(&mut self.absences);
        for (id, mirrored) in image.mirrors.topics_of(link) {
            let is_absent = image.topic_by_id(id).is_some_and(|local| !source.topics.contains_key(&*local.name));
            if is_absent && mirrored.state == TopicState::Mirroring {
                let absences = before.get(&id).map_or(1, |absences| absences.saturating_add(1));
                self.absences.insert(id, absences);
                if absences >= ABSENCES_MAX {
                    let why = "the topic was deleted at the source, or the mirror may no longer describe it";
                    survey.stopped.push((id, why.to_owned()));
                }
            }
        }
        survey
    }

    /// Returns the topics whose first copy is complete: each partition has no lag, or all that the source had when this was
    /// first called. A source with overlapping transactions is always ahead.
    pub(crate) fn caught_up(&mut self, image: &ClusterImage, rows: &[TopicRow]) -> Vec<TopicId> {
        let (mut before, mut done) = (std::mem::take(&mut self.first_ends), Vec::new());
        for row in rows.iter().filter(|row| row.state == TopicStatus::Copying) {
            let Some(id) = image.topic(&row.name).map(|topic| topic.id) else { continue };
            let mut ends = before.remove(&id).unwrap_or_default();
            ends.resize(row.partitions.len(), -1);
            let mut is_done = true;
            for (partition, first) in row.partitions.iter().zip(&mut ends) {
                *first = if *first < 0 { partition.source_end } else { *first };
                let has_all = partition.lag_ms == 0 || (0..=partition.end).contains(first);
                is_done &= partition.state == PartitionStatus::Fetching && has_all;
            }
            done.extend(is_done.then_some(id));
            self.first_ends.insert(id, ends);
        }
        done
    }
}

/// Returns true for the topics from which Kafka Streams deletes records as soon as it has processed them: repartition topics,
/// and those of foreign-key joins, whose names are in lower case if the join has a name.
pub(crate) fn is_purged_by_streams(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let parts = ["-subscription-registration-", "-subscription-response-"];
    name.ends_with("-repartition") || name.ends_with("-topic") && parts.iter().any(|part| name.contains(part))
}

/// The limits of a tiered topic on the disks, each with the limit of the whole topic.
pub(crate) const LOCAL_RETENTION: [(&str, &str); 2] =
    [("local.retention.ms", "retention.ms"), ("local.retention.bytes", "retention.bytes")];
/// How long a tiered copy keeps records on the disks if neither cluster says it. Kafka's default is the whole retention.
const LOCAL_RETENTION_MS: i64 = 3_600_000;

/// Replaces the source's local retention in the settings that are `followed` by the one that the copy needs. With `frees_disks`,
/// a tiered copy that has none gets that of the source, or an hour. `here` are the settings of the copy, if it exists.
pub(crate) fn set_local_retention(
    followed: &mut BTreeMap<String, Option<String>>,
    here: Option<&BTreeMap<String, String>>,
    frees_disks: bool,
) {
    let limit = |text: Option<&String>| text?.parse::<i64>().ok().filter(|limit| *limit >= 0);
    let mut limits = LOCAL_RETENTION.map(|(key, _)| limit(followed.remove(key).flatten().as_ref()));
    let is_compacted = matches!(followed.get("cleanup.policy"), Some(Some(policy)) if policy.contains("compact"));
    if !frees_disks || !here.map_or(!is_compacted, tiering::is_enabled) {
        return;
    }
    let is_decision = |key: &String| {
        ["local.retention.", "remote.copy.lag.", "remote.log.copy."].iter().any(|it| key.starts_with(it))
    };
    if let Some(own) = here.filter(|own| own.keys().any(is_decision)) {
        limits = LOCAL_RETENTION.map(|(key, _)| limit(own.get(key)));
    } else if limits == [None, None] {
        limits[0] = Some(LOCAL_RETENTION_MS);
    }
    for ((key, whole), local) in LOCAL_RETENTION.into_iter().zip(limits) {
        let whole = limit(followed.get(whole).and_then(Option::as_ref));
        // A local limit above that of the whole topic is invalid.
        followed.extend(
            local.map(|local| (key.to_owned(), whole.is_none_or(|whole| local <= whole).then(|| local.to_string()))),
        );
    }
}

/// Gives a topic its settings. Returns false if the topic here is mirrored with them, and has all partitions.
pub fn complete(image: &ClusterImage, topic: &mut SourceTopic, settings: Settings) -> bool {
    topic.configs = settings.followed;
    if image.topic(&topic.name).is_none() {
        // If the source does not tell what it keeps, the defaults of this cluster must not delete anything after the promotion.
        for (key, value) in [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")] {
            topic.configs.entry(key.to_owned()).or_insert_with(|| Some(value.to_owned()));
        }
    }
    if schema_ids::is_registry_topic(&topic.name) && local_logs(image).next().is_some() {
        // Records here may have the ids of schemas that the source deletes.
        for key in ["min.compaction.lag.ms", "max.compaction.lag.ms"] {
            topic.configs.insert(key.to_owned(), Some(i64::MAX.to_string()));
        }
    }
    image.topic(&topic.name).is_none_or(|local| {
        image.mirrors.read_only(local.id).is_none()
            || usize::try_from(topic.partitions).is_ok_and(|count| count > local.partitions.len())
            || topic.configs.iter().any(|(key, value)| local.configs.get(key) != value.as_ref())
    })
}

/// Names the permissions at the source that a link needs and lacks.
pub(crate) fn missing_permissions(link: &Link, selection: &Selection, source: &Cluster) -> Vec<String> {
    let mut missing = Vec::new();
    for operation in [Operation::Read, Operation::DescribeConfigs] {
        let denied = selection.topics(source).filter(|(_, topic)| !allows(topic.operations, operation));
        let names: Vec<String> = denied.map(|(name, _)| name.clone()).collect();
        if !names.is_empty() {
            missing.push(format!("{} on the topics {}", operation.name(), first_few(&names, ", ")));
        }
    }
    let on_cluster = [
        (link.extras.groups, Operation::Describe, "to list all groups (or use --no-groups)"),
        (link.extras.acls, Operation::Describe, "to read ACLs (or use --no-acls)"),
        (link.extras.quotas, Operation::DescribeConfigs, "to read quotas (or use --no-quotas)"),
    ];
    for (is_needed, operation, purpose) in on_cluster {
        if is_needed && !allows(source.operations, operation) {
            missing.push(format!("{} on the cluster, {purpose}", operation.name()));
        }
    }
    missing
}
