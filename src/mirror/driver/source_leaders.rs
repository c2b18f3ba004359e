//! Finds the leader of each mirrored partition at the source, and starts a fetcher for each such broker.

use super::commands::submit;
use super::fetcher::Fetcher;
use super::mirror_on_shard::Running;
use super::partition::{Duty, Partition, Step};
use super::source_client::Listing;
use super::source_error::{SourceError, check};
use crate::host::MirrorHost;
use crate::source_response_parsing::Cluster;
use crate::topic_selection::CREATED_AGAIN;
use coreline_cluster::controller::commands::MirrorCommand;
use coreline_io::Clock;
use coreline_pacing::backoff::Backoff;
use futures_util::future::{Either, select};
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

impl<H: MirrorHost> Running<H> {
    /// Submits verdicts, and hands partitions that begin again to the fetcher of their leader at the source.
    pub(super) async fn keep_routing(self: Rc<Self>) {
        let (runtime, mut backoff) = (self.host.runtime(), Backoff::new(RETRY_MIN, RETRY_MAX));
        loop {
            let has_work = self.has_work.notified();
            if self.verdicts.borrow().is_empty() && self.select(|p| p.awaits(Duty::Copy)).is_empty() {
                if matches!(select(has_work, pin!(runtime.sleep(RETRY_MAX * 2))).await, Either::Right(_)) {
                    backoff.reset();
                }
                continue;
            }
            for verdict in self.verdicts.take().into_values() {
                if let Err(error) = submit(&*self.host, &self.name, verdict).await {
                    self.note_problem(error.message);
                }
            }
            runtime.sleep(backoff.next_pause()).await;
            if let Err(why) = self.route().await {
                self.note_problem(why);
            }
        }
    }

    /// A broker of the source that is cut off from its controller goes on responding, without errors and without new records.
    pub(super) async fn keep_checking_leaders(self: Rc<Self>) {
        loop {
            self.host.runtime().sleep(LEADERS_CHECKED_EVERY).await;
            let routed = self.select(|partition| partition.leader().is_some());
            // That broker may also be the one that is asked for metadata.
            self.source.ask_next();
            // If the source is down, the fetchers report it.
            let Ok(cluster) = self.metadata_of(&routed).await else { continue };
            for partition in routed {
                let leaders = partition.leader().zip(cluster.leader(&partition.key.0, partition.key.1));
                if leaders.is_some_and(|(known, listed)| listed.epoch > known.epoch) {
                    self.begin_again(&partition);
                }
            }
        }
    }

    async fn metadata_of(&self, partitions: &[Rc<Partition>]) -> Result<Cluster, String> {
        let mut names: Vec<Arc<str>> = partitions.iter().map(|partition| Arc::clone(&partition.key.0)).collect();
        names.dedup();
        if names.is_empty() {
            return Ok(Cluster::default());
        }
        self.source.metadata(Listing::Named(&names)).await
    }

    async fn route(self: &Rc<Self>) -> Result<(), String> {
        let waiting = self.select(|partition| partition.awaits(Duty::Copy));
        let cluster = self.metadata_of(&waiting).await;
        let cluster =
            cluster.inspect_err(|why| waiting.iter().for_each(|partition| partition.note_failure(why.clone())))?;
        let (image, mut brokers) = (self.host.image(), BTreeSet::new());
        for partition in waiting.iter().filter(|partition| partition.awaits(Duty::Copy)) {
            let ((name, index), id) = (&partition.key, partition.id.topic);
            let (Some(topic), Some(mirrored)) = (cluster.topics.get(&**name), image.mirrors.topic(id)) else {
                continue;
            };
            if let Err(SourceError { why, .. }) = check(&format!("the metadata of topic {name}"), topic.error_code) {
                partition.note_failure(why.clone());
                self.note_problem(why);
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
