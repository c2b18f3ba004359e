//! Finds the leader of each mirrored partition at the source, starts a fetcher for each such broker, and checks from time to time
//! that it still is the leader of the same log.

use super::commands::submit;
use super::fetcher::Fetcher;
use super::mirror_on_shard::Running;
use super::partition::{Duty, Partition, Step};
use super::source_client::Listing;
use super::source_error::check;
use crate::next_offset_and_batches::{Fault, check_witness};
use crate::source_response_parsing::{Cluster, Leader};
use crate::topic_selection::CREATED_AGAIN;
use coreline_cluster::controller::commands::MirrorCommand;
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_pacing::backoff::Backoff;
use futures_util::future::{Either, select};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The pause before partitions begin again. It doubles while failures continue.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// How often the leaders at the source are looked up while fetches succeed.
const LEADERS_CHECKED_EVERY: Duration = Duration::from_secs(30);

impl Running {
    /// Submits verdicts, and hands partitions that begin again to the fetcher of their leader at the source.
    pub(super) async fn keep_routing(self: Rc<Self>) {
        let (runtime, mut backoff) = (&self.shard.runtime, Backoff::new(RETRY_MIN, RETRY_MAX));
        loop {
            let has_work = self.has_work.notified();
            if self.verdicts.borrow().is_empty() && self.select(|p| p.awaits(Duty::Copy)).is_empty() {
                if matches!(select(has_work, pin!(runtime.sleep(RETRY_MAX * 2))).await, Either::Right(_)) {
                    backoff.reset();
                }
                continue;
            }
            for verdict in self.verdicts.take().into_values() {
                if let Err(error) = submit(&self.shard, &self.name, verdict).await {
                    self.note_problem(error.message);
                }
            }
            runtime.sleep(backoff.next_pause()).await;
            if let Err(why) = self.route().await {
                self.note_problem(why.into_message());
            }
        }
    }

    /// A broker of the source that is cut off from its controller goes on responding, without errors and without new records.
    pub(super) async fn keep_checking_leaders(self: Rc<Self>) {
        loop {
            let runtime = &self.shard.runtime;
            runtime.sleep(RETRY_MAX).await;
            select(self.witnesses_wanted.notified(), pin!(runtime.sleep(LEADERS_CHECKED_EVERY - RETRY_MAX))).await;
            let routed = self.select(|partition| partition.leader().is_some());
            // That broker may also be the one that is asked for metadata.
            self.source.ask_next();
            // If the source is down, the fetchers report it.
            let Ok(cluster) = self.metadata_of(&routed).await else { continue };
            for partition in &routed {
                let leaders = partition.leader().zip(cluster.leader(&partition.key.0, partition.key.1));
                if leaders.is_some_and(|(known, listed)| listed.succeeds(known)) {
                    self.begin_again(partition);
                }
            }
            let mut silent = BTreeSet::new();
            for partition in &routed {
                let Some(leader) = cluster.leader(&partition.key.0, partition.key.1) else { continue };
                if self.has_id_and_epoch(partition, &cluster, leader) {
                    partition.witness.set(None);
                } else if !silent.contains(&leader.broker) && self.compare_witness(partition, leader).await.is_err() {
                    // The fetchers report it, and the witnesses stay for the next round.
                    silent.insert(leader.broker);
                }
            }
        }
    }

    /// Returns true if records follow a witness, and only a comparison of it can tell that they belong to the same log.
    pub(super) fn awaits_comparison(&self, partition: &Partition) -> bool {
        let lacks_id = || {
            self.shard
                .controller
                .look(|image| image.mirrors.topic(partition.id.topic).is_some_and(|topic| topic.source_id.is_nil()))
        };
        partition.witness.get().is_some_and(|witness| partition.confirmed_end() != Some(witness.next_offset().0))
            && (partition.leader().is_some_and(|leader| leader.epoch < 0) || lacks_id())
    }

    /// Returns true if the source's metadata tell when the log of a partition is replaced or truncated.
    fn has_id_and_epoch(&self, partition: &Partition, cluster: &Cluster, leader: Leader) -> bool {
        let known = self.shard.image().mirrors.topic(partition.id.topic).map(|mirrored| mirrored.source_id);
        let listed = cluster.topics.get(&*partition.key.0).map(|topic| topic.id);
        leader.epoch >= 0 && [known, listed].iter().all(|id| id.is_some_and(|id| !id.is_nil()))
    }

    /// Fetches the witness of a partition again, if it has one, and stops the topic if the source has another batch there.
    async fn compare_witness(&self, partition: &Partition, leader: Leader) -> Result<(), Error> {
        let Some(witness) = partition.witness.get() else { return Ok(()) };
        // As long as nothing follows it, the log here has no wrong records. This keeps idle partitions from costing anything.
        if partition.confirmed_end() == Some(witness.next_offset().0) {
            return Ok(());
        }
        let ((name, index), id) = (&partition.key, partition.id.topic);
        let wanted = FetchPartition::default().with_partition(*index).with_fetch_offset(witness.last_offset().0);
        let topic = FetchTopic::default().with_topic(TopicName(text(name)));
        // The first batch of a response is whole, whatever the limit.
        let topic = topic.with_partitions(vec![wanted.with_partition_max_bytes(1)]);
        let response = self
            .source
            .call(leader.broker, &FetchRequest::default().with_max_bytes(1).with_topics(vec![topic]))
            .await?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first());
        let data = data.ok_or("the source throttles the mirror")?;
        let is_told = matches!(ErrorCode::from(data.error_code), ErrorCode::None | ErrorCode::OffsetOutOfRange);
        if !is_told || partition.witness.get() != Some(witness) {
            return Ok(());
        }
        match check_witness(&witness, data.records.as_deref().unwrap_or_default()) {
            // The witness stays, in case the verdict is lost.
            Err(Fault::Stop(why)) => {
                let why = format!(
                    "partition {index}: {why}; its later records here belong to the new log, so delete the topic here to copy it again"
                );
                // The last batch is the same in both clusters, so only a warning outlasts `resume` and a restart.
                submit(&self.shard, &self.name, MirrorCommand::Warn(id, why.clone()))
                    .await
                    .map_err(|error| error.message)?;
                self.verdicts.borrow_mut().insert(id, MirrorCommand::Stop(id, why.clone()));
                self.retry(partition, why);
            }
            _ => partition.witness.set(None),
        }
        Ok(())
    }

    async fn metadata_of(&self, partitions: &[Rc<Partition>]) -> Result<Cluster, Error> {
        let mut names: Vec<Arc<str>> = partitions.iter().map(|partition| Arc::clone(&partition.key.0)).collect();
        names.dedup();
        if names.is_empty() {
            return Ok(Cluster::default());
        }
        self.source.metadata(Listing::Named(&names)).await
    }

    async fn route(self: &Rc<Self>) -> Result<(), Error> {
        let waiting = self.select(|partition| partition.awaits(Duty::Copy));
        let cluster = self.metadata_of(&waiting).await;
        let cluster =
            cluster.inspect_err(|why| waiting.iter().for_each(|partition| partition.note_failure(why.to_string())))?;
        let (image, mut brokers) = (self.shard.image(), BTreeSet::new());
        for partition in waiting.iter().filter(|partition| partition.awaits(Duty::Copy)) {
            let ((name, index), id) = (&partition.key, partition.id.topic);
            let (Some(topic), Some(mirrored)) = (cluster.topics.get(&**name), image.mirrors.topic(id)) else {
                continue;
            };
            if let Err(why) = check(&format!("the metadata of topic {name}"), topic.error_code) {
                partition.note_failure(why.to_string());
                self.note_problem(why.into_message());
            } else if topic.replaces(mirrored.source_id) {
                self.verdicts.borrow_mut().insert(id, MirrorCommand::Stop(id, CREATED_AGAIN.to_owned()));
            } else if let Some(leader) = cluster.leader(name, *index) {
                partition.step.replace(Step::Routed(leader));
                brokers.insert(leader.broker);
            } else {
                partition.note_failure("it has no leader at the source".to_owned());
            }
        }
        for broker in brokers {
            let is_new = self.fetchers.borrow_mut().insert(broker);
            if is_new {
                self.spawn("mirror fetcher", Box::pin(Fetcher::new(Rc::clone(self), broker).run()));
            }
        }
        Ok(())
    }
}
