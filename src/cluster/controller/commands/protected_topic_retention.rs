//! Refuses changes of settings that shorten the life of a protected topic's records, whether of the topic or of a default that it
//! inherits. Nothing is counted: a topic that is empty now has records later.

use super::CommandError;
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::{ConfigResource, MetadataRecord};
use coreline_config::Source;
use coreline_config::changes_that_delete_records::{Changes, Sources, decides};
use coreline_config::topic_policies::Settings;
use coreline_config::topic_protection_and_trash::{is_protected, protected_message};
use coreline_formats::error_code::ErrorCode;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Checks the changes of one command, one resource after the other.
pub(super) struct Protection<'a> {
    /// With the earlier changes that matter: a topic may begin to inherit a default that the same command lowers.
    image: Cow<'a, ClusterImage>,
    /// The defaults in the file of the node that has received the request.
    of_file: &'a Settings,
}

impl<'a> Protection<'a> {
    pub(super) const fn new(image: &'a ClusterImage, of_file: &'a Settings) -> Self {
        Self { image: Cow::Borrowed(image), of_file }
    }

    /// Checks the records that change the settings of one resource.
    pub(super) fn admit(&mut self, records: &[MetadataRecord]) -> Result<(), CommandError> {
        let (mut changed, mut changes) = (None, Changes::new());
        for record in records {
            if let MetadataRecord::ConfigChanged { resource, name, value } = record
                && decides(name)
            {
                changed = Some(resource);
                changes.insert(name.clone(), value.clone());
            }
        }
        let image = &*self.image;
        let (source, mut topics): (Source, Vec<&TopicImage>) = match changed {
            Some(ConfigResource::Topic(id)) => {
                (Source::Topic, image.topic_by_id(*id).into_iter().map(|topic| &**topic).collect())
            }
            Some(ConfigResource::Broker(id)) => {
                let source = if id.is_some() { Source::DynamicBroker } else { Source::DynamicDefaultBroker };
                (source, image.topics().map(|topic| &**topic).collect())
            }
            _ => return Ok(()),
        };
        topics.retain(|topic| is_protected(&topic.configs));
        if topics.is_empty() {
            return Ok(());
        }
        // Any broker may come to lead a partition, and then applies its own values.
        let brokers: Vec<Option<&Settings>> = match changed {
            Some(ConfigResource::Broker(id @ Some(_))) => vec![image.broker_configs.get(id)],
            _ => image.broker_configs.iter().map(|(id, own)| id.map(|_| own)).chain([None]).collect(),
        };
        // Topics mostly have the same few settings.
        let mut seen = BTreeSet::new();
        for topic in topics {
            let own = Sources::default().with(Source::Topic, Some(&topic.configs));
            if seen.insert(own.clone()) && brokers.iter().any(|broker| self.shortens(&own, *broker, (source, &changes)))
            {
                let keys = Vec::from_iter(changes.keys().map(String::as_str)).join(", ");
                let message =
                    format!("This change of {keys} would delete records sooner. {}", protected_message(&topic.name));
                return Err(CommandError::new(ErrorCode::PolicyViolation, message));
            }
        }
        records.iter().for_each(|record| self.image.to_mut().apply(record));
        Ok(())
    }

    fn shortens(&self, own: &Sources, of_broker: Option<&Settings>, (source, changes): (Source, &Changes)) -> bool {
        let before = own
            .clone()
            .with(Source::DynamicBroker, of_broker)
            .with(Source::DynamicDefaultBroker, self.image.broker_configs.get(&None))
            .with(Source::StaticBroker, Some(self.of_file));
        before.tightened(&before.changed(source, changes)).is_some()
    }
}
