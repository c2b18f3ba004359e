//! Applies the cluster's [policies](coreline_config::topic_policies) to commands. The active controller does it, so no API and no
//! node can bypass them.

use super::{Command, CommandError, MirrorCommand, ResourceRef};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::MetadataRecord;
use coreline_config::topic_policies::{self, Policy, Settings, Shape};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::internal_topics::InternalKind;
use std::cell::{OnceCell, RefCell};

/// The most rules in one error, and the most topics that one command names in the log.
const NAMED_MAX: usize = 5;

/// The violations of one command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Violations {
    /// The number of changes that were refused.
    pub refused: u64,
    /// The number of changes that only policies with `mode=warn` have objected to.
    pub warned: u64,
    /// The first of both, for the log.
    pub lines: Vec<String>,
}

/// Checks the changes of one command.
#[derive(Debug, Default)]
pub struct PolicyCheck {
    defaults: Settings,
    /// Read with the first change of a topic.
    policies: OnceCell<Vec<Policy>>,
    found: RefCell<Violations>,
}

/// Returns a topic as it is.
pub(super) fn shape_of(topic: &TopicImage) -> Shape<'_> {
    let replicas = topic.partitions.first().map_or(0, |partition| partition.target().count());
    Shape { name: &topic.name, partitions: topic.partitions.len(), replicas, settings: &topic.configs }
}

impl PolicyCheck {
    /// Prepares the check. `defaults` are those of [`topic_policies::defaults`] and of
    /// [`coreline_config::changes_that_delete_records::defaults_of_file`].
    pub fn new(defaults: Settings) -> Self {
        Self { defaults, ..Self::default() }
    }

    /// Returns the defaults that it was given.
    pub(super) const fn defaults(&self) -> &Settings {
        &self.defaults
    }

    /// Returns true if the check of a command depends on the defaults of topic settings.
    pub const fn needs_defaults(command: &Command) -> bool {
        matches!(
            command,
            Command::CreateTopics { .. }
                | Command::AlterConfigs { .. }
                | Command::UndeleteTopics { .. }
                | Command::Mirror(_, MirrorCommand::FollowTopics { .. })
        )
    }

    /// Returns true for the topics without which the cluster does not work. No policy applies to them.
    pub fn exempts(topic: &str) -> bool {
        matches!(
            InternalKind::of(topic),
            Some(InternalKind::Coordinator | InternalKind::AuditLog | InternalKind::Registry)
        )
    }

    /// Returns what was found.
    pub fn finish(self) -> Violations {
        self.found.into_inner()
    }

    /// Checks a change of a topic. `before` is `None` for a new one.
    pub(super) fn check(
        &self,
        image: &ClusterImage,
        before: Option<Shape<'_>>,
        after: Shape<'_>,
    ) -> Result<(), CommandError> {
        if Self::exempts(after.name) {
            return Ok(());
        }
        let all =
            self.policies.get_or_init(|| image.broker_configs.get(&None).map(topic_policies::read).unwrap_or_default());
        let violated = |only_warns: bool| {
            let of_mode = all.iter().filter(|policy| policy.only_warns == only_warns);
            let sentences = of_mode.flat_map(|policy| policy.violations(before, after, &self.defaults));
            Some(sentences.take(NAMED_MAX).collect::<Vec<_>>().join(" ")).filter(|text| !text.is_empty())
        };
        let mut found = self.found.borrow_mut();
        let (line, result) = if let Some(text) = violated(false) {
            found.refused += 1;
            (format!("refused a change: {text}"), Err(CommandError::new(ErrorCode::PolicyViolation, text)))
        } else if let Some(text) = violated(true) {
            found.warned += 1;
            (format!("allowed a change because of mode=warn: {text}"), Ok(()))
        } else {
            return Ok(());
        };
        if found.lines.len() < NAMED_MAX {
            found.lines.push(line);
        }
        result
    }

    /// Checks that a topic may get this number of partitions.
    pub(super) fn check_partitions(&self, image: &ClusterImage, topic: &str, count: i32) -> Result<(), CommandError> {
        let Some(before) = image.topic(topic).map(|topic| shape_of(topic)) else { return Ok(()) };
        self.check(image, Some(before), Shape { partitions: usize::try_from(count).unwrap_or(0), ..before })
    }

    /// Checks the records that change the settings of a topic. `before` has the name that it has had so far.
    pub(super) fn check_settings(
        &self,
        image: &ClusterImage,
        before: Shape<'_>,
        name: &str,
        records: &[MetadataRecord],
    ) -> Result<(), CommandError> {
        if records.is_empty() && before.name == name {
            return Ok(());
        }
        let mut settings = before.settings.clone();
        for record in records {
            match record {
                MetadataRecord::ConfigChanged { name, value: Some(value), .. } => {
                    settings.insert(name.clone(), value.clone());
                }
                MetadataRecord::ConfigChanged { name, value: None, .. } => drop(settings.remove(name)),
                _ => {}
            }
        }
        self.check(image, Some(before), Shape { name, settings: &settings, ..before })
    }
}

/// Checks the policies among the settings of a resource that change from `before` to `after`.
pub(super) fn check_policies(resource: &ResourceRef, before: &Settings, after: &Settings) -> Result<(), CommandError> {
    let mut keys = before.keys().chain(after.keys());
    let Some(key) = keys.find(|key| topic_policies::is_key(key) && before.get(*key) != after.get(*key)) else {
        return Ok(());
    };
    if *resource != ResourceRef::Broker(None) {
        let message = format!("{key} cannot be set for one broker. Set it as the default of all brokers.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    topic_policies::check_all(after).map_err(|why| CommandError::new(ErrorCode::InvalidConfig, why.into_message()))
}
