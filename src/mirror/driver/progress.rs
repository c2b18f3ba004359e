//! Gathers the progress of a mirror from all shards and brokers.

use super::Mirrors;
use super::messages::{MirrorCall, MirrorReply};
use crate::report;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::find_link;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::mirror::{DescribeMirrorRequest, DescribeMirrorResponse, MirrorRow, Progress};
use coreline_formats::{Error, failure};
use coreline_shards::ShardId;
use futures_util::future::{join, join_all};
use kafka_protocol::protocol::Request;
use std::rc::Rc;
use std::time::Duration;

/// How long another broker may take to report.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

impl Mirrors {
    pub(crate) async fn progress_of_node(self: &Rc<Self>, name: &str) -> Progress {
        let calls = (0..=self.shard.last_shard().0)
            .map(|shard| self.call(ShardId(shard), MirrorCall::Progress(name.to_owned())));
        let mut progress = Progress::default();
        for reply in join_all(calls).await {
            if let Some(MirrorReply::Progress(part)) = reply {
                progress.add(part);
            }
        }
        progress
    }

    /// Sends a request to another broker of this cluster.
    pub(super) async fn ask<Q: Request>(
        &self,
        broker: BrokerId,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, Error> {
        let response = self.shard.call_broker(broker, 0, request, timeout).await;
        response.map_err(|error| failure!("broker {broker} did not respond: {error}"))
    }

    /// A broker that does not respond is named among the problems.
    pub(super) async fn progress_of_cluster(self: &Rc<Self>, name: &str) -> Progress {
        let request = DescribeMirrorRequest { name: name.to_owned(), is_local: true, ..Default::default() };
        let of_broker = async |broker: BrokerId| -> Result<Progress, Error> {
            if broker == self.shard.node_id() {
                return Ok(self.progress_of_node(name).await);
            }
            let response = self.ask(broker, &request, TIMEOUT).await?;
            response.error_message.map_or(Ok(response.local), |why| Err(failure!("broker {broker}: {why}")))
        };
        let mut progress = Progress::default();
        for part in join_all(self.shard.active_brokers().into_iter().map(of_broker)).await {
            match part {
                Ok(part) => progress.add(part),
                Err(why) => progress.problems.push(why.into_message()),
            }
        }
        progress
    }

    pub(super) async fn describe(self: &Rc<Self>, name: &str) -> Result<MirrorRow, CommandError> {
        find_link(&self.shard.image(), name)?;
        let progress = self.progress_of_cluster(name).await;
        let image = self.shard.image();
        Ok(report::describe(&image, name, find_link(&image, name)?, progress))
    }

    /// Describes one mirror, or all if `name` is empty.
    pub(crate) async fn describe_all(self: &Rc<Self>, name: &str) -> Result<DescribeMirrorResponse, CommandError> {
        let (mirrors, states): (Vec<MirrorRow>, _) = if name.is_empty() {
            let names: Vec<String> = self.shard.image().mirrors.links.keys().cloned().collect();
            // One that is deleted meanwhile is left out.
            (join_all(names.iter().map(|name| self.describe(name))).await.into_iter().flatten().collect(), Vec::new())
        } else {
            let source = find_link(&self.shard.image(), name)?.source_cluster_id.clone();
            let (row, states) = Box::pin(join(self.describe(name), self.states_of_cluster(name, &source))).await;
            (vec![row?], states)
        };
        Ok(DescribeMirrorResponse {
            details_json: report::details(&self.shard.image(), &mirrors, &states),
            mirrors,
            ..Default::default()
        })
    }
}
