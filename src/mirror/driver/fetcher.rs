//! Copies the records of the partitions that one broker of the source leads. One fetch is in flight at a time, and the next
//! one is sent when this broker has committed the last response, so a slow disk slows the mirror instead of filling memory.

use super::fetch_memory::Share;
use super::mirror_on_shard::Running;
use super::partition::{Partition, SourceOffsets, Step};
use super::source_client::{EARLIEST, LATEST};
use super::source_error::check;
use crate::fetch_session::{FetchSession, Key, Position};
use crate::fetch_size_and_throttle::FETCH_BYTES_MIN;
use crate::local_log;
use crate::next_offset_and_batches::{Cursor, Fault, LocalEnd};
use crate::topic_selection::is_purged_by_streams;
use coreline_cluster::controller::commands::MirrorCommand;
use coreline_cluster::settings::{dynamic_values, topic_config};
use coreline_config::resolve_topic;
use coreline_config::topic_protection_and_trash::is_protected;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::{self, HEADER_LEN, RecordBatchHeader};
use coreline_formats::log::retention::Policy;
use coreline_formats::{Error, failure};
use coreline_io::Monotonic;
use coreline_node::peers::Connection;
use coreline_store::{AppendError, Isolation, MirroredBatches, ReadError, ReadRequest};
use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::stream::{self, StreamExt};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The longest pause for a quota of the source, which would not read the next request earlier.
const QUOTA_PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long the source may end before the log here. Longer than it takes to fence a broker there.
const SHORT_MAX: Duration = Duration::from_secs(30);
/// What a response needs for a partition, besides its records and the name of its topic.
const PARTITION_HEADER_BYTES: usize = 64;
/// How many logs are read at the same time to find their last batch.
const READS_AT_ONCE: usize = 16;
/// The longest sleep for the throttle, so that a new limit applies soon.
const THROTTLE_STEP: Duration = Duration::from_millis(500);
/// The least time of a round without records, in case the source does not wait for any.
const IDLE_ROUND_MIN: Duration = Duration::from_millis(20);

/// With more time between two fetches, a topic may have been replaced at the source, and have grown beyond the fetch offset.
const UNWATCHED_MAX: Duration = Duration::from_secs(1);

/// How often a protected copy applies its own retention to the records that its source has deleted.
const RETENTION_CHECK: Duration = Duration::from_secs(5);

/// A partition, and the attempt for which a request was sent.
type Asked = (Rc<Partition>, u64);
/// Resolves when an append is committed or has failed.
type Append = LocalBoxFuture<'static, ()>;

pub(super) struct Fetcher {
    mirror: Rc<Running>,
    broker: i32,
    connection: Option<Connection>,
    session: FetchSession,
    /// When the last fetch was sent.
    last_sent: Monotonic,
    memory: Share,
    /// The largest batch that a mirrored topic allows, and the index of the metadata that says so.
    largest_batch: Option<(u64, usize)>,
}

/// Returns true for errors that are expected whenever a leader changes. They are reported only if they last.
pub(super) fn is_routine(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::NotLeaderOrFollower
            | E::FencedLeaderEpoch
            | E::UnknownLeaderEpoch
            | E::OffsetNotAvailable
            | E::OffsetOutOfRange
            | E::UnknownTopicOrPartition
    )
}

/// Returns true if the connection is open, and the broker will soon close it unless the client authenticates again.
fn needs_new_login(connection: &Connection) -> bool {
    connection.is_used_up() && !connection.is_closed()
}

impl Fetcher {
    pub(super) fn new(mirror: Rc<Running>, broker: i32) -> Self {
        let memory = mirror.memory.share();
        let (session, last_sent) = (FetchSession::default(), mirror.shard.runtime.now());
        Self { mirror, broker, connection: None, session, last_sent, memory, largest_batch: None }
    }

    /// Returns the size of the largest acceptable response. A source sends its first batch whole, whatever it was asked for.
    fn response_bytes_max(&mut self, asked: &BTreeMap<Key, Asked>) -> usize {
        let (config, image) = (&self.mirror.shard.config, self.mirror.shard.image());
        let known = self.largest_batch.filter(|(index, _)| *index == image.index).map(|(_, bytes)| bytes);
        let largest_batch = known.unwrap_or_else(|| {
            let topics = image.mirrors.topics_of(&self.mirror.name).filter_map(|(id, _)| image.topic_by_id(id));
            // Of the topics that inherit the limit, one is enough: to resolve settings takes microseconds.
            let (own, inheriting): (Vec<_>, Vec<_>) = topics.partition(|t| t.configs.contains_key("max.message.bytes"));
            let limits =
                own.iter().chain(inheriting.first()).map(|t| topic_config(config, &image, t).0.max_message_bytes);
            limits.max().unwrap_or(0).min(config.request_bytes_max)
        });
        self.largest_batch = Some((image.index, largest_batch));
        let headers: usize = asked.keys().map(|(topic, _)| topic.len() + PARTITION_HEADER_BYTES).sum();
        self.memory.bytes() + largest_batch + headers
    }

    fn partitions(&self) -> Vec<Rc<Partition>> {
        self.mirror.select(|partition| partition.leader().is_some_and(|leader| leader.broker == self.broker))
    }

    /// Runs until the broker leads no partition of this shard.
    pub(super) async fn run(mut self) {
        loop {
            let partitions = self.partitions();
            if partitions.is_empty() {
                self.mirror.fetchers.borrow_mut().remove(&self.broker);
                return;
            }
            if let Err(why) = self.round(&partitions).await {
                self.connection = None;
                self.session.reset();
                self.partitions().iter().for_each(|partition| self.mirror.retry(partition, why.to_string()));
                self.mirror.note_problem(why.into_message());
            }
        }
    }

    async fn round(&mut self, partitions: &[Rc<Partition>]) -> Result<(), Error> {
        self.locate(partitions).await?;
        let runtime = self.mirror.shard.runtime.clone();
        let wait = self.mirror.throttle.next_fetch().since(runtime.now());
        if !wait.is_zero() {
            runtime.sleep(wait.min(THROTTLE_STEP)).await;
            return Ok(());
        }
        let (mut asked, mut wanted) = (BTreeMap::new(), BTreeMap::new());
        let has_paused = runtime.now().since(self.last_sent) > UNWATCHED_MAX;
        self.last_sent = runtime.now();
        for partition in partitions {
            if let Step::Fetching(leader, cursor) = &*partition.step.borrow()
                && leader.broker == self.broker
            {
                wanted.insert(
                    partition.key.clone(),
                    Position { offset: cursor.fetch_offset(), leader_epoch: leader.epoch },
                );
                asked.insert(partition.key.clone(), (Rc::clone(partition), partition.attempt()));
                if has_paused && partition.witness.get().is_none() {
                    partition.witness.set(cursor.last_fetched());
                }
            }
            runtime.yield_if_due().await;
        }
        let sent = (runtime.now(), runtime.wall_ms());
        if asked.is_empty() || self.fetch(&asked, wanted, sent).await? == 0 {
            runtime.sleep(IDLE_ROUND_MIN.saturating_sub(runtime.now().since(sent.0))).await;
        }
        Ok(())
    }

    /// Sends one fetch, of a size that memory, the throttle and the link allow.
    async fn exchange(
        &mut self,
        asked: &BTreeMap<Key, Asked>,
        wanted: BTreeMap<Key, Position>,
    ) -> Result<FetchResponse, Error> {
        let mirror = Rc::clone(&self.mirror);
        // One that was closed makes the fetch fail, so that all partitions compare their last batch: the broker may have restarted
        // with other versions, or with shorter logs and no leader epoch to tell that.
        let connection = match self.connection.take().filter(|connection| !needs_new_login(connection)) {
            Some(connection) => connection,
            None => mirror.source.open(self.broker).await?,
        };
        let (rate, pace, began) = (mirror.throttle.rate(), mirror.pace.get(), mirror.shard.runtime.now());
        let throttled = (rate / 2 / mirror.fetchers.borrow().len().max(1) as u64).max(FETCH_BYTES_MIN);
        // The other half is for the lists of aborted transactions, and for the copies of batches that the log has not taken yet.
        let max_bytes = (self.memory.bytes() as u64 / 2).min(pace.bytes).min(throttled);
        let bytes_max = self.response_bytes_max(asked);
        let version = connection.source_versions().choose(FetchRequest::KEY).map_err(|missing| missing.to_string())?;
        let request = self.session.request(wanted, max_bytes as i32);
        connection.limit_responses(bytes_max);
        let response = connection.call(version, &request, pace.timeout).await;
        let took = mirror.shard.runtime.now().since(began);
        let response = response.map_err(|error| {
            if took >= pace.timeout && connection.heard().get() > began.plus(pace.timeout / 2) {
                mirror.pace.set(pace.after_timeout());
            }
            let remedy = "; if a topic has such a large batch, raise its max.message.bytes at the source";
            let remedy = if connection.had_oversize_response() { remedy } else { "" };
            failure!("a fetch from broker {} of the source failed: {error}{remedy}", self.broker)
        })?;
        let records = response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|data| &data.records);
        mirror.pace.set(mirror.pace.get().after_response(records.map(|records| records.len() as u64).sum(), took));
        self.connection = Some(connection);
        Ok(response)
    }

    /// Sends one fetch and appends its records. Returns their size.
    async fn fetch(
        &mut self,
        asked: &BTreeMap<Key, Asked>,
        wanted: BTreeMap<Key, Position>,
        sent: (Monotonic, i64),
    ) -> Result<u64, Error> {
        let (mirror, response) = (Rc::clone(&self.mirror), self.exchange(asked, wanted).await?);
        if matches!(
            ErrorCode::from(response.error_code),
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
        ) {
            self.session.reset();
            return Ok(0);
        }
        check("a fetch", response.error_code)?;
        let quota_pause =
            Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0)).min(QUOTA_PAUSE_MAX);
        // Otherwise, a partition that is left out has no news.
        let is_refused = !quota_pause.is_zero() && response.responses.iter().all(|topic| topic.partitions.is_empty());
        let (mut appends, mut served, mut bytes, mut charged) = (Vec::new(), None, 0, 0);
        for topic in response.responses {
            let name: Arc<str> = topic.topic.as_str().into();
            for data in topic.partitions {
                let found = asked.get(&(Arc::clone(&name), data.partition_index));
                let Some((partition, _)) = found.filter(|(partition, attempt)| partition.attempt() == *attempt) else {
                    continue;
                };
                let (compares, size) = (
                    partition.confirmed_end().is_none(),
                    data.records.as_ref().map_or(0, |records| records.len() as u64),
                );
                let append = self.receive(partition, &data);
                if size > 0 {
                    (served, bytes) = (Some(partition.key.clone()), bytes + size);
                }
                // A pause after the mere comparison could outlast the connection, and the next one would begin with it again.
                charged += if compares && append.is_none() && partition.confirmed_end().is_some() { 0 } else { size };
                appends.extend(append);
                mirror.shard.runtime.yield_if_due().await;
            }
        }
        self.session.responded(response.session_id, served);
        mirror.throttle.spend(charged, sent.0);
        join_all(appends).await;
        if is_refused {
            let why = "the source throttles the mirror; raise the quota of its user there";
            asked.values().for_each(|(partition, _)| partition.note_failure(why.to_owned()));
        } else {
            self.conclude(asked, sent, bytes > 0).await;
        }
        if !quota_pause.is_zero() {
            mirror.shard.runtime.sleep(quota_pause).await;
        }
        Ok(bytes)
    }

    /// Notes how far the partitions are, and moves log starts towards those of the source.
    async fn conclude(&self, asked: &BTreeMap<Key, Asked>, (sent, sent_ms): (Monotonic, i64), has_records: bool) {
        let (shard, mut deletions) = (&self.mirror.shard, Vec::new());
        for (partition, _) in asked.values().filter(|(partition, attempt)| partition.attempt() == *attempt) {
            partition.note_response(sent, has_records);
            let (Some(end), source) = (partition.confirmed_end(), partition.source.get()) else { continue };
            if end >= source.last_stable {
                partition.uncompacted_ms.set(sent_ms);
            }
            if source.start > partition.followed_start.get()
                && let Some(ends) = shard.store.log(partition.id).end_offsets()
                && !shard.gate.is_closed(partition.id)
            {
                let to = ends.high_watermark.min(Offset(source.start));
                deletions.push(async move {
                    // After an error, the next round tries again.
                    match self.follow_start(partition, to).await {
                        Ok(()) => {}
                        Err(error) if is_routine(error.code) => {}
                        Err(error) => self.mirror.note_problem(format!(
                            "cannot move the log start of {}: {}",
                            partition.key.0, error.message
                        )),
                    }
                });
            }
        }
        join_all(deletions).await;
    }

    /// Deletes the records before `to`, which the source has deleted. A protected copy keeps them until its own retention has
    /// passed them, too.
    async fn follow_start(&self, partition: &Partition, mut to: Offset) -> Result<(), ReadError> {
        let (shard, id) = (&self.mirror.shard, partition.id);
        let image = shard.image();
        let Some(topic) = image.topic_by_id(id.topic) else { return Ok(()) };
        if is_protected(&topic.configs) {
            if shard.runtime.now() < partition.next_retention_check.get() {
                return Ok(());
            }
            // The settings of a mirrored log have no retention.
            let policy =
                Policy::of(&resolve_topic(&shard.config, dynamic_values(&image, shard.node_id()), &topic.configs).0);
            let expired = Box::pin(shard.store.log(id).expired_before(policy)).await;
            partition.next_retention_check.set(shard.runtime.now().plus(RETENTION_CHECK));
            to = to.min(expired?);
        }
        if to.0 > partition.followed_start.get() && !shard.gate.is_closed(id) {
            partition.followed_start.set(local_log::delete_records(shard, id, to).await?.0);
        }
        Ok(())
    }

    /// Handles one partition of a response.
    fn receive(&self, partition: &Rc<Partition>, data: &PartitionData) -> Option<Append> {
        if let Err(error) = check(&format!("a fetch of topic {}", partition.key.0), data.error_code) {
            let mut why = error.into_message();
            if data.error_code == ErrorCode::UnsupportedCompressionType.code() {
                why.push_str(
                    "; zstd needs Fetch version 10, so upgrade the source or change the topic's compression.type there",
                );
            }
            if !is_routine(ErrorCode::from(data.error_code)) {
                self.mirror.note_problem(why.clone());
            }
            self.mirror.retry(partition, why);
            return None;
        }
        let start = match &*partition.step.borrow() {
            // A fetch below the log start would have failed.
            Step::Fetching(_, cursor) => data.log_start_offset.min(cursor.fetch_offset()),
            _ => return None,
        };
        // A source without transactions may not tell it.
        let last_stable = if data.last_stable_offset < 0 { data.high_watermark } else { data.last_stable_offset };
        partition.source.set(SourceOffsets { start, last_stable, end: data.high_watermark });
        self.append(partition, data.records.as_deref().unwrap_or_default())
    }

    /// Appends the batches that the cursor of a partition accepts.
    fn append(&self, partition: &Rc<Partition>, records: &[u8]) -> Option<Append> {
        let (shard, id) = (&self.mirror.shard, partition.id);
        let now_ms = shard.runtime.wall_ms();
        let accepted = match &mut *partition.step.borrow_mut() {
            Step::Fetching(_, cursor) => cursor.accept(records, partition.source.get().end, now_ms),
            _ => return None,
        };
        let accepted =
            accepted.inspect_err(|fault| self.fail(partition, fault)).ok().filter(|found| !found.batches.is_empty())?;
        if accepted.after == 0 {
            partition.uncompacted_ms.set(now_ms);
        }
        if shard.gate.is_closed(id) || accepted.has_holes && self.needs_warning(partition, now_ms) {
            self.mirror.begin_again(partition);
            return None;
        }
        let bytes: usize = accepted.batches.iter().map(|(_, batch)| batch.len()).sum();
        let after = Offset(accepted.after);
        let batches = MirroredBatches { after, batches: accepted.batches };
        let appending = local_log::append(shard, id, batches, now_ms);
        let (mirror, partition, attempt) = (Rc::clone(&self.mirror), Rc::clone(partition), partition.attempt());
        Some(Box::pin(async move {
            match appending.await {
                Ok(appended) => {
                    assert_eq!(appended.base_offset, after, "{:?} must keep the offsets of its source", partition.key);
                    mirror.copied_bytes.set(mirror.copied_bytes.get() + bytes as u64);
                    partition.advance(mirror.shard.runtime.now());
                }
                Err(error) if partition.attempt() == attempt => fail_locally(&mirror, &partition, &error),
                Err(_) => {}
            }
        }))
    }

    /// Returns true, and asks for a warning in the metadata, if the source may have removed a tombstone whose key is still
    /// here. The source keeps a tombstone for `delete.retention.ms` after it has first compacted it.
    fn needs_warning(&self, partition: &Partition, now_ms: i64) -> bool {
        let (image, id) = (self.mirror.shard.image(), partition.id.topic);
        let (Some(topic), Some(mirrored)) = (image.topic_by_id(id), image.mirrors.topic(id)) else { return false };
        let (config, _) = topic_config(&self.mirror.shard.config, &image, topic);
        let is_late =
            config.compacted && now_ms.saturating_sub(partition.uncompacted_ms.get()) > config.delete_retention_ms;
        if !is_late || mirrored.warning.is_some() {
            return false;
        }
        let why = "the mirror was more than delete.retention.ms behind while the source compacted, so keys that were deleted \
                   there may still exist here; delete the topic here to copy it again";
        self.mirror.verdicts.borrow_mut().entry(id).or_insert(MirrorCommand::Warn(id, why.to_owned()));
        true
    }

    fn fail(&self, partition: &Partition, fault: &Fault) {
        let ((name, index), id) = (&partition.key, partition.id.topic);
        let now = self.mirror.shard.runtime.now();
        let short_since = partition.short_since.take().unwrap_or(now);
        match fault {
            Fault::Retry(why) => self.mirror.note_problem(format!("{name}-{index}: {why}")),
            Fault::Short(why) if now.since(short_since) < SHORT_MAX => {
                partition.short_since.set(Some(short_since));
                self.mirror.note_problem(format!("{name}-{index}: {why}"));
            }
            Fault::Stop(why) | Fault::Short(why) => {
                self.mirror
                    .verdicts
                    .borrow_mut()
                    .insert(id, MirrorCommand::Stop(id, format!("partition {index}: {why}")));
            }
        }
        let (Fault::Retry(why) | Fault::Short(why) | Fault::Stop(why)) = fault;
        self.mirror.retry(partition, why.clone());
    }

    /// Gives the partitions that were just routed here their cursors.
    async fn locate(&self, partitions: &[Rc<Partition>]) -> Result<(), Error> {
        let (mut routed, mut keys): (Vec<Asked>, Vec<(Key, i32)>) = Default::default();
        for partition in partitions {
            if let Step::Routed(leader) = *partition.step.borrow() {
                routed.push((Rc::clone(partition), partition.attempt()));
                keys.push((partition.key.clone(), leader.epoch));
            }
        }
        if routed.is_empty() {
            return Ok(());
        }
        // The logs here first: while they load, the source's offsets would get old.
        let read = stream::iter(&routed).map(|(partition, _)| self.local_end(partition));
        let locals: Vec<_> = read.buffered(READS_AT_ONCE).collect().await;
        let starts = self.mirror.source.offsets(self.broker, &keys, EARLIEST).await?;
        let ends = self.mirror.source.offsets(self.broker, &keys, LATEST).await?;
        let mut appends = Vec::new();
        for ((partition, attempt), local) in routed.iter().zip(locals) {
            let source = starts.get(&partition.key).zip(ends.get(&partition.key));
            if let Some((start, end)) = source.filter(|_| partition.attempt() == *attempt) {
                // Also if the log here fails, so that the lag grows.
                partition.source.set(SourceOffsets { start: *start, last_stable: *end, end: *end });
            }
            match (local, source) {
                _ if partition.attempt() != *attempt => {}
                (Err(error), _) => fail_locally(&self.mirror, partition, &error),
                (Ok(local), Some((start, end))) => appends.extend(self.begin(partition, local, *start..*end)),
                (Ok(_), None) => {
                    self.mirror.retry(partition, "its leader at the source does not tell its offsets".to_owned())
                }
            }
            self.mirror.shard.runtime.yield_if_due().await;
        }
        join_all(appends).await;
        Ok(())
    }

    fn begin(&self, partition: &Rc<Partition>, local: LocalEnd, source: Range<i64>) -> Option<Append> {
        let (shard, id) = (&self.mirror.shard, partition.id.topic);
        let image = shard.image();
        let (Some(topic), Some(mirrored), Some(leader)) =
            (image.topic_by_id(id), image.mirrors.topic(id), partition.leader())
        else {
            self.mirror.begin_again(partition);
            return None;
        };
        // The policy is always set on a mirrored topic, and this is cheaper than resolving all its settings.
        let is_compacted = topic.configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
        let written_ms = local.last.map_or(0, |last| last.max_timestamp.min(shard.runtime.wall_ms()));
        partition.uncompacted_ms.set(partition.uncompacted_ms.get().max(written_ms));
        let may_skip = !mirrored.has_caught_up || is_purged_by_streams(&topic.name);
        if may_skip && (1..source.start).contains(&local.end) {
            let (partition, from, to) = (image.partition_name(partition.id), local.end, source.start - 1);
            tracing::warn!(
                mirror = self.mirror.name,
                partition,
                "skipping offsets {from} to {to}, which the source has deleted"
            );
        }
        let cursor = Cursor::new(local, source, partition.epoch, is_compacted, may_skip);
        partition.step.replace(Step::Fetching(leader, cursor.inspect_err(|fault| self.fail(partition, fault)).ok()?));
        partition.short_since.set(None);
        self.append(partition, &[])
    }

    async fn local_end(&self, partition: &Partition) -> Result<LocalEnd, AppendError> {
        let (shard, id) = (&self.mirror.shard, partition.id);
        let ends = shard.store.log(id).load_end_offsets().await?;
        let mut local = LocalEnd { end: ends.log_end.0, ..LocalEnd::default() };
        if ends.committed != ends.log_end {
            return Err(AppendError::new(ErrorCode::OffsetNotAvailable, "the last append is not committed yet"));
        }
        if ends.log_start < ends.log_end {
            local.last = self.batch_at(partition, Offset(local.end - 1)).await?;
        }
        let producers = shard.store.log(id).producers().await?;
        local.open = producers.iter().filter(|p| p.current_txn_start_offset.0 >= 0).map(|p| p.producer_id).collect();
        Ok(local)
    }

    /// Returns the batch with the last offset of a log; `None` if that was deleted.
    async fn batch_at(&self, partition: &Partition, offset: Offset) -> Result<Option<RecordBatchHeader>, AppendError> {
        // Only the first reads what is not replicated yet, and only the second what a tiered log has in the object store.
        for isolation in [Isolation::Replica, Isolation::ReadUncommitted] {
            let current_leader_epoch = Some(partition.epoch);
            let request = ReadRequest { offset, max_bytes: 1, at_least_one: true, isolation, current_leader_epoch };
            match self.mirror.shard.store.log(partition.id).read(request).await {
                Ok(read) => {
                    let header: Vec<u8> = read.records.iter().flatten().copied().take(HEADER_LEN).collect();
                    return Ok(batch::parse_header(&header).ok());
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(None)
    }
}

fn fail_locally(mirror: &Running, partition: &Partition, error: &AppendError) {
    let why = format!("cannot write topic {}: {}", partition.key.0, error.message);
    if !is_routine(error.code) {
        mirror.note_problem(why.clone());
    }
    mirror.retry(partition, why);
}
