//! Makes mirrored topics writable. The broker that receives the request does this:
//!
//! ```text
//! copy topics, settings and ACLs once more                       ┐
//! wait until both clusters have had the same ends for a second   │ not with --force;
//! have every broker copy group offsets; compare the ends again   ┘ a failure changes nothing
//! BeginPromotion   leaders stop fetching, and seal their partitions
//! EndPromotion     once the markers are on all in-sync replicas
//! ```
//! Until `BeginPromotion`, a client that disconnects cancels it. If the broker fails after `BeginPromotion`, the same request to any broker completes the promotion.

use super::Mirrors;
use super::commands::submit;
use super::create_change_delete::{Caller, invalid};
use super::source_client::{Listing, Source};
use crate::first_few;
use crate::host::MirrorHost;
use crate::promotion::{losses, obstacle};
use crate::topic_selection::{CREATED_AGAIN, Surveyor};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::{MirrorCommand, find_link};
use coreline_cluster::controller::mirrors::{LinkState, TopicState};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, TopicRow, flag, partition_state};
use coreline_io::{Clock, Monotonic};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long the source must not have been written to.
const QUIET: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(100);
/// The least time that leaders get to seal their partitions.
const SEALED_WITHIN: Duration = Duration::from_secs(20);

/// Topics by name.
type Topics = BTreeMap<Arc<str>, TopicId>;
/// The end of each partition, by topic.
type Ends = BTreeMap<Arc<str>, Vec<i64>>;

/// One promotion in progress.
struct Promotion<'a, H: MirrorHost> {
    mirrors: &'a Rc<Mirrors<H>>,
    request: &'a AlterMirrorRequest,
    caller: Caller<'a>,
    until: Monotonic,
    /// The highest leader epoch of each topic at the source.
    epochs: BTreeMap<TopicId, LeaderEpoch>,
    messages: Vec<String>,
}

impl<H: MirrorHost> Mirrors<H> {
    pub(super) async fn promote(
        self: &Rc<Self>,
        request: &AlterMirrorRequest,
        caller: Caller<'_>,
    ) -> Result<Vec<String>, CommandError> {
        let until =
            self.host.runtime().now().plus(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
        let mut promotion =
            Promotion { mirrors: self, request, caller, until, epochs: BTreeMap::new(), messages: Vec::new() };
        if let Some(topic) = promotion.topics(|state| *state == TopicState::Rewinding)?.keys().next() {
            return Err(invalid(format!("Topic {topic} is still being rewound. See `coreline mirror describe`.")));
        }
        let ends = if request.flags & flag::FORCE != 0 {
            promotion.give_up_source().await?
        } else {
            promotion.catch_up().await?
        };
        caller.check_waits()?;
        promotion.finish(ends).await?;
        Ok(promotion.messages)
    }
}

impl<H: MirrorHost> Promotion<'_, H> {
    /// Returns the requested topics whose state is `wanted`.
    fn topics(&self, wanted: impl Fn(&TopicState) -> bool) -> Result<Topics, CommandError> {
        let (image, AlterMirrorRequest { name, topics, .. }) = (self.mirrors.host.image(), self.request);
        let all = image
            .mirrors
            .topics_of(name)
            .filter_map(|(id, t)| Some((Arc::clone(&image.topic_by_id(id)?.name), (id, t))));
        let all: BTreeMap<_, _> = all.collect();
        if let Some(unknown) = topics.iter().find(|topic| !all.contains_key(topic.as_str())) {
            return Err(CommandError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("Mirror '{name}' has no topic '{unknown}'."),
            ));
        }
        let is_requested = |topic: &str| topics.is_empty() || topics.iter().any(|requested| requested == topic);
        let selected = all.into_iter().filter(|(topic, (_, mirrored))| is_requested(topic) && wanted(&mirrored.state));
        Ok(selected.map(|(topic, (id, _))| (topic, id)).collect())
    }

    /// Returns the requested topics whose promotion has not begun.
    fn pending(&self) -> Result<Topics, CommandError> {
        self.topics(|state| matches!(state, TopicState::Mirroring | TopicState::Stopped(_)))
    }

    async fn rows(&self, topics: &Topics) -> Result<Vec<TopicRow>, CommandError> {
        let mut rows = self.mirrors.describe(&self.request.name).await?.topics;
        rows.retain(|row| topics.contains_key(row.name.as_str()));
        Ok(rows)
    }

    /// Waits a moment, or fails with the reason for the wait if the time is up.
    async fn wait(&self, why: &str, outcome: &str) -> Result<(), CommandError> {
        let host = &self.mirrors.host;
        if host.runtime().now() >= self.until || host.shutdown().is_requested() {
            return Err(CommandError::new(
                ErrorCode::RequestTimedOut,
                format!("The promotion timed out: {why}. {outcome}"),
            ));
        }
        host.runtime().sleep(POLL).await;
        Ok(())
    }

    /// Returns the ends here, once all partitions have a leader.
    async fn give_up_source(&mut self) -> Result<Ends, CommandError> {
        loop {
            self.caller.check_waits()?;
            let rows = self.rows(&self.pending()?).await?;
            let Some(offline) = rows.iter().find(|row| row.partitions.iter().any(|partition| partition.end < 0)) else {
                self.messages.extend(rows.iter().flat_map(losses));
                return Ok(rows
                    .iter()
                    .map(|row| (row.name.as_str().into(), row.partitions.iter().map(|p| p.end).collect()))
                    .collect());
            };
            self.wait(&format!("a partition of {} has no leader", offline.name), "Nothing was changed.").await?;
        }
    }

    /// Returns the ends of the source, once this cluster has all its records and group offsets.
    async fn catch_up(&mut self) -> Result<Ends, CommandError> {
        let (mirrors, name) = (self.mirrors, self.request.name.as_str());
        let link = find_link(&mirrors.host.image(), name)?.clone();
        let is_resumed =
            self.pending()?.is_empty() && !self.topics(|state| *state == TopicState::Promoting)?.is_empty();
        if is_resumed || link.state == LinkState::Promoted {
            return Ok(Ends::new());
        }
        if link.state == LinkState::Paused {
            return Err(invalid(format!("Mirror '{name}' is paused. Resume it, or use --force.")));
        }
        let unreachable = |why: String| invalid(format!("{why}. If the source is gone, use --force."));
        let source = Source::new(&*mirrors.host, name, &link).map_err(invalid)?;
        let cluster = source.metadata(Listing::All).await.map_err(unreachable)?;
        let left = mirrors
            .follow((name, &link), (&source, &cluster), &mut Surveyor::default(), true)
            .await
            .map_err(unreachable)?;
        if self.request.topics.is_empty() && !left.failures.is_empty() {
            let failures: Vec<String> = left.failures.into_iter().map(String::from).collect();
            return Err(invalid(format!("Not everything is mirrored: {}.", first_few(&failures, "; "))));
        }
        self.messages.extend(left.into_messages());
        let mut quiet = (Ends::new(), mirrors.host.runtime().now());
        loop {
            self.caller.check_waits()?;
            let topics = self.pending()?;
            self.check_states(&topics)?;
            match self.try_to_catch_up(&source, &topics, &mut quiet).await {
                Ok(()) => return Ok(quiet.0),
                Err(why) => self.wait(&why, "Nothing was changed.").await?,
            }
        }
    }

    fn check_states(&self, topics: &Topics) -> Result<(), CommandError> {
        let image = self.mirrors.host.image();
        for (name, mirrored) in topics.iter().filter_map(|(name, id)| Some((name, image.mirrors.topic(*id)?))) {
            if let TopicState::Stopped(why) = &mirrored.state {
                return Err(invalid(format!(
                    "Topic {name} has stopped: {why}. Delete it here, or promote it with --force."
                )));
            }
            if let Some(why) = mirrored.warning.as_ref().filter(|_| self.request.flags & flag::IGNORE_WARNINGS == 0) {
                return Err(invalid(format!("Topic {name} has a warning: {why}, or use --ignore-warnings.")));
            }
        }
        Ok(())
    }

    async fn source_ends(&mut self, source: &Source<H>, topics: &Topics) -> Result<Ends, String> {
        let names: Vec<Arc<str>> = topics.keys().cloned().collect();
        let (cluster, image) = (source.metadata(Listing::Named(&names)).await?, self.mirrors.host.image());
        for (name, id, topic) in topics.iter().filter_map(|(name, id)| Some((name, id, cluster.topics.get(&**name)?))) {
            if image.mirrors.topic(*id).is_some_and(|mirrored| topic.replaces(mirrored.source_id)) {
                return Err(format!("{name}: {CREATED_AGAIN}"));
            }
            self.epochs.insert(*id, LeaderEpoch(topic.leaders.iter().map(|leader| leader.epoch).max().unwrap_or(0)));
        }
        source.ends(&cluster, &names).await
    }

    /// `quiet` holds the ends of the source, and since when they have been the same.
    async fn try_to_catch_up(
        &mut self,
        source: &Source<H>,
        topics: &Topics,
        quiet: &mut (Ends, Monotonic),
    ) -> Result<(), String> {
        const IS_WRITTEN: &str = "the source is still being written to; stop its producers";
        let (mirrors, runtime) = (self.mirrors, self.mirrors.host.runtime());
        let ends = self.source_ends(source, topics).await?;
        if ends != quiet.0 {
            *quiet = (ends, runtime.now());
        }
        if runtime.now().since(quiet.1) < QUIET {
            return Err(IS_WRITTEN.to_owned());
        }
        let rows = self.rows(topics).await.map_err(|error| error.message)?;
        if let Some(why) =
            rows.iter().find_map(|row| obstacle(row, quiet.0.get(row.name.as_str()).map_or(&[], Vec::as_slice)))
        {
            return Err(why);
        }
        let request = AlterMirrorRequest {
            action: Action::CopyOffsets as i8,
            name: self.request.name.clone(),
            ..Default::default()
        };
        let notes = mirrors.commit_on_all_brokers(&request).await.map_err(|why| format!("group offsets: {why}"))?;
        if self.source_ends(source, topics).await? != quiet.0 {
            return Err(IS_WRITTEN.to_owned());
        }
        self.messages.extend(notes);
        Ok(())
    }

    async fn finish(&mut self, ends: Ends) -> Result<(), CommandError> {
        let (host, name) = (&*self.mirrors.host, self.request.name.as_str());
        let pending = self.pending()?;
        let ends = ends.into_iter().filter_map(|(topic, ends)| Some((*pending.get(&topic)?, ends)));
        submit(host, name, MirrorCommand::BeginPromotion(ends.collect())).await?;
        self.until = self.until.max(host.runtime().now().plus(SEALED_WITHIN));
        let topics = self.topics(|state| *state == TopicState::Promoting)?;
        loop {
            let rows = self.rows(&topics).await?;
            let Some(row) = rows.iter().find(|row| row.partitions.iter().any(|p| p.state != partition_state::SEALED))
            else {
                break;
            };
            let why = format!("not all leaders and in-sync replicas of {} are ready", row.name);
            self.wait(&why, "The topics no longer follow the source. Run the command again to make them writable.")
                .await?;
        }
        let epochs = topics.values().map(|id| (*id, self.epochs.get(id).copied().unwrap_or_default())).collect();
        let (ends_link, now_ms) = (self.request.topics.is_empty(), host.runtime().wall_ms());
        submit(host, name, MirrorCommand::EndPromotion { topics: epochs, ends_link, now_ms }).await?;
        self.messages.push(format!("Promoted topics: {}", topics.len()));
        Ok(())
    }
}
