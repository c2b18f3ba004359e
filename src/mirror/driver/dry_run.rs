//! Describes what a mirror would copy and what it would leave out, without changing anything.

use super::Mirrors;
use super::commands::SUBMIT_TIMEOUT_MS;
use super::source_client::{EARLIEST, Source};
use super::source_error::{check, is_unsupported};
use super::topic_and_settings_sync::{TOPICS_AT_ONCE, notes};
use crate::fetch_session::Key;
use crate::first_few;
use crate::source_response_parsing::Cluster;
use crate::states::States;
use crate::topic_selection::{Selection, Surveyor, complete, missing_permissions, set_local_retention};
use coreline_cluster::controller::commands::SourceTopic;
use coreline_cluster::controller::default_replicas::replication_factor;
use coreline_cluster::controller::mirrors::{Extras, Link};
use coreline_cluster::controller::{Command, Outcome};
use coreline_cluster::settings::cluster_values;
use coreline_config::keys;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::batch::{self, BatchError};
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use coreline_formats::{Error, failure};
use coreline_io::Monotonic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeUserScramCredentialsRequest, FetchRequest, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The rate that the estimate assumes without a throttle, in bytes per second.
const ASSUMED_RATE: u64 = 100 << 20;
const MIB: f64 = (1 << 20) as f64;
/// How long the formats of partitions are checked, how many in one fetch, and with how many bytes of each.
const FORMATS_WITHIN: Duration = Duration::from_secs(60);
const FORMATS_AT_ONCE: usize = 32;
const FORMAT_BYTES: i32 = 32 << 10;

impl Mirrors {
    pub(super) async fn plan(
        &self,
        link: &Link,
        source: &Source,
        cluster: &Cluster,
        selection: &Selection,
    ) -> Result<Vec<String>, Error> {
        // No link has the empty name, so each topic is either new or in conflict.
        let survey = Surveyor::default().survey(&self.shard.image(), "", selection, cluster);
        let names: Vec<&str> = survey.changed.iter().map(|topic| topic.name.as_str()).collect();
        let partitions: i64 = survey.changed.iter().map(|topic| i64::from(topic.partitions)).sum();
        let mut lines = vec![
            format!("Source: cluster {}, brokers: {}", cluster.id, cluster.brokers.len()),
            format!("Topics to mirror: {}, partitions: {partitions}", names.len()),
        ];
        let rate = if link.throttle > 0 { link.throttle } else { ASSUMED_RATE };
        lines.push(match size(source, cluster, &names.iter().copied().gather()).await? {
            Ok(bytes) => format!(
                "First copy: {:.1} MiB for each replica, about {} s at {:.1} MiB/s",
                bytes as f64 / MIB,
                bytes.div_ceil(rate),
                rate as f64 / MIB
            ),
            Err(why) => format!("First copy: the size is unknown {why}"),
        });
        let readable = Extras {
            acls: link.extras.acls && source.lacks(ApiKey::DescribeAcls).is_none(),
            quotas: link.extras.quotas && source.lacks(ApiKey::DescribeClientQuotas).is_none(),
            ..link.extras
        };
        match source.security(readable).await {
            Ok(security) => {
                let (acls, quotas) =
                    (security.acls.map_or(0, |acls| acls.len()), security.quotas.map_or(0, |all| all.len()));
                lines.push(format!("ACLs to copy: {acls}, quotas: {quotas}"));
            }
            Err(why) => lines.push(format!("ACLs and quotas cannot be copied: {why}")),
        }
        let mut unsupported: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for some in names.chunks(TOPICS_AT_ONCE) {
            for (name, settings) in source.settings(some).await? {
                for setting in settings.map(|settings| settings.unsupported).unwrap_or_default() {
                    unsupported.entry(setting).or_default().push(name.clone());
                }
            }
        }
        lines.extend(
            missing_permissions(link, selection, cluster)
                .iter()
                .map(|missing| format!("Missing permission: {missing}")),
        );
        lines.extend(source.cannot_copy(link.extras).iter().map(|what| format!("Cannot be copied: {what}")));
        lines.extend(source.note_on_settings().map(|note| format!("Left out: {note}")));
        lines.extend(source.notes_on_versions());
        let image = self.shard.image();
        let left_out = notes(&States::new(&image, link)?, &survey.conflicts, &unsupported);
        lines.extend(left_out.iter().map(|note| format!("Left out: {note}")));
        let refused = self.uncreatable(link, source, &survey.changed).await?;
        lines.extend(refused.iter().map(|why| format!("Cannot be created: {why}")));
        lines.extend(self.old_formats(source, cluster, &names).await);
        lines.extend(scram_users(source).await);
        lines.push(
            "Never copied: SCRAM passwords, delegation tokens, broker settings, and what share groups have \
             acknowledged beyond their start offsets"
                .to_owned(),
        );
        Ok(lines)
    }

    /// Names those of some topics that this cluster would refuse to create, each with the reason.
    pub(super) async fn uncreatable(
        &self,
        link: &Link,
        source: &Source,
        topics: &[SourceTopic],
    ) -> Result<Vec<String>, Error> {
        let (image, mut refused) = (self.shard.image(), Vec::new());
        let default = self.shard.config.effective(cluster_values(&image), keys::DEFAULT_REPLICATION_FACTOR);
        let default = i16::try_from(default).ok().filter(|it| *it > 0).unwrap_or_else(|| replication_factor(&image));
        // Only a mirror may create the topics of the registry.
        let new =
            Vec::from_iter(topics.iter().filter(|it| image.topic(&it.name).is_none() && !is_registry_topic(&it.name)));
        for some in new.chunks(TOPICS_AT_ONCE) {
            let mut settings = source.settings(&Vec::from_iter(some.iter().map(|topic| topic.name.as_str()))).await?;
            for topic in some {
                // The missing permission is named elsewhere.
                let Some(Ok(mut settings)) = settings.remove(&topic.name) else { continue };
                set_local_retention(&mut settings.followed, None, link.tiers);
                let mut topic = (*topic).clone();
                complete(&image, &mut topic, settings);
                // One at a time, because a command has a limit on partitions.
                let command =
                    Command::CreateTopics { topics: vec![topic.as_new(&image, link, default)], validate_only: true };
                match self.shard.submit(command, Some(SUBMIT_TIMEOUT_MS)).await.map_err(|error| error.message)? {
                    Outcome::Topics(all) => {
                        let errors = all.into_iter().filter_map(|one| one.result.err());
                        // A running mirror may just have created it.
                        let errors = errors.filter(|error| error.code != ErrorCode::TopicAlreadyExists);
                        refused.extend(errors.map(|error| format!("topic {}: {}", topic.name, error.message)));
                    }
                    other => unreachable!("expected an outcome for each topic, got {other:?}"),
                }
            }
        }
        Ok(refused)
    }

    /// Names the topics with records from before Kafka 0.11. The format of a log never goes back, so its first batch tells.
    async fn old_formats(&self, source: &Source, cluster: &Cluster, names: &[&str]) -> Vec<String> {
        let (mut by_broker, mut unchecked) = (BTreeMap::<i32, Vec<(Key, i32)>>::new(), 0);
        for (name, topic) in names.iter().filter_map(|name| Some((Arc::<str>::from(*name), cluster.topics.get(*name)?)))
        {
            unchecked += topic.leaders.len();
            for (index, leader) in (0..).zip(&topic.leaders) {
                by_broker.entry(leader.broker).or_default().push(((Arc::clone(&name), index), leader.epoch));
            }
        }
        let (until, mut is_old) = (self.shard.runtime.now().plus(FORMATS_WITHIN), BTreeMap::new());
        let mut failure: Option<Error> = None;
        for (broker, partitions) in by_broker {
            failure = self.read_formats(source, (broker, &partitions), until, &mut is_old).await.err().or(failure);
        }
        unchecked -= is_old.len();
        let mut old: Vec<String> =
            is_old.iter().filter(|(_, is_old)| **is_old).map(|(key, _)| key.0.to_string()).collect();
        old.dedup();
        let found = (!old.is_empty()).then(|| {
            format!("Left out: these topics stop at records of a format before Kafka 0.11: {}", first_few(&old, ", "))
        });
        let unchecked = (unchecked > 0).then(|| {
            let why = failure.unwrap_or_else(|| "the source did not return their records".into());
            format!("Not checked: the record format of {unchecked} partitions; {why}")
        });
        found.into_iter().chain(unchecked).collect()
    }

    /// Notes for the partitions of one leader whether their first batch has an old format.
    async fn read_formats(
        &self,
        source: &Source,
        (broker, partitions): (i32, &[(Key, i32)]),
        until: Monotonic,
        is_old: &mut BTreeMap<Key, bool>,
    ) -> Result<(), Error> {
        let mut starts = source.offsets(broker, partitions, EARLIEST).await?;
        // Of the batches above the size limit, a response has only the first one. The others are requested again.
        while let Some(first) = starts.keys().next().cloned() {
            if self.shard.runtime.now() >= until {
                return Err(failure!("the check was ended after {} s", FORMATS_WITHIN.as_secs()));
            }
            let topics = starts.iter().take(FORMATS_AT_ONCE).map(|((name, index), start)| {
                let partition = FetchPartition::default().with_partition(*index).with_fetch_offset(*start);
                let partitions = vec![partition.with_partition_max_bytes(FORMAT_BYTES)];
                FetchTopic::default().with_topic(TopicName(text(name))).with_partitions(partitions)
            });
            let request = FetchRequest::default().with_max_bytes(FORMAT_BYTES * FORMATS_AT_ONCE as i32);
            for topic in source.call(broker, &request.with_topics(topics.collect())).await?.responses {
                for data in topic.partitions.iter().filter(|data| data.error_code == 0) {
                    let key = (topic.topic.as_str().into(), data.partition_index);
                    let records = data.records.as_deref().unwrap_or_default();
                    if starts.get(&key).is_some_and(|start| !records.is_empty() || data.high_watermark <= *start) {
                        starts.remove(&key);
                        is_old.insert(key, matches!(batch::parse_header(records), Err(BatchError::Magic(0 | 1))));
                    }
                }
            }
            starts.remove(&first);
        }
        Ok(())
    }
}

/// Names the users whose passwords must be set here.
async fn scram_users(source: &Source) -> Option<String> {
    let listed = source.call_any(&DescribeUserScramCredentialsRequest::default().with_users(None)).await;
    let listed =
        listed.and_then(|found| check("DescribeUserScramCredentials", found.error_code).map(|()| found.results));
    let users: Vec<String> = match listed {
        Ok(users) => users.iter().map(|user| user.user.to_string()).collect(),
        Err(why) => return Some(format!("Not checked: SCRAM users; {why}")),
    };
    (!users.is_empty()).then(|| {
        format!(
            "Left out: the SCRAM passwords of these users, which `coreline user` can set: {}",
            first_few(&users, ", ")
        )
    })
}

/// Returns the size of the leaders' logs of some topics, or why the source does not tell it.
async fn size(source: &Source, cluster: &Cluster, names: &BTreeSet<&str>) -> Result<Result<u64, Error>, Error> {
    let mut bytes = 0u64;
    for broker in cluster.brokers.keys() {
        let dirs = match source.try_call(*broker, &DescribeLogDirsRequest::default().with_topics(None)).await {
            Err(missing) if is_unsupported(&missing) => return Ok(Err(failure!("because {missing}"))),
            response => response?.results,
        };
        if dirs.is_empty() {
            return Ok(Err("without DESCRIBE on the source cluster".into()));
        }
        for topic in dirs.iter().flat_map(|dir| &dir.topics).filter(|topic| names.contains(topic.name.as_str())) {
            let leads = |index| cluster.leader(&topic.name, index).is_some_and(|leader| leader.broker == *broker);
            for log in topic.partitions.iter().filter(|log| !log.is_future_key && leads(log.partition_index)) {
                bytes = bytes.saturating_add(u64::try_from(log.partition_size).unwrap_or(0));
            }
        }
    }
    Ok(Ok(bytes))
}
