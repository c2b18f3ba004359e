//! Reads partitions for consumers and event streams. Nothing is prefetched: between requests, a reader holds only its offsets.

use super::caller::{Caller, RETRY_BACKOFF, incomplete, leader_of};
use super::schemas::Decoders;
use coreline_client::groups::TopicPartition;
use coreline_connection::{
    FETCH_VERSION, FetchLimits, FetchedBatches, LIST_OFFSETS_VERSION, Marks, OffsetSpec, Positions, Unmarked,
    fetch_request, fetched, list_offsets_request, listed_offsets,
};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_rest_messages::page::{Layout, Page, Progress, Size, TEXT_BYTES, Undecoded};
use coreline_rest_messages::{ApiError, Format, code};
use kafka_protocol::messages::FetchRequest;
use std::collections::{BTreeMap, VecDeque};
use std::iter::once;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The size of a fetch, unless its first batch is larger.
pub(super) const FETCH_BYTES: usize = 1 << 20;
/// What a fetch adds to the size of a page, which does not count the headers of batches and records.
const OVERHEAD_BYTES: usize = 16 << 10;
/// The size of a fetch that waits. One batch may wake all readers at once.
const WAITING_FETCH_BYTES: usize = 64 << 10;
/// How often other brokers are polled. A fetch that waited there would occupy one of the few connections between the brokers.
const REMOTE_POLL: Duration = Duration::from_millis(200);
/// How long offsets are looked up again while a partition has no leader.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Offsets by partition.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// The result of [`Fetcher::poll`].
#[derive(Debug)]
pub(super) struct Polled {
    pub(super) page: Page,
    /// The new positions, which hold once the page is delivered.
    pub(super) advanced: Offsets,
    /// The partitions whose logs do not have the position.
    pub(super) out_of_range: Vec<TopicPartition>,
    /// Why a partition cannot be read.
    pub(super) error: Option<ApiError>,
}

impl Polled {
    fn has_news(&self) -> bool {
        !self.advanced.is_empty() || !self.out_of_range.is_empty()
    }

    /// Moves batches, each with the offset at which to begin, to the page. Stops at a record whose schema `decoders` lack.
    fn render(&mut self, parts: &mut VecDeque<(FetchedBatches, Marks, i64)>, decoders: &Decoders) {
        while let Some((part, marks, from)) = parts.pop_front() {
            self.page.mark(marks.clone());
            let decode = |side: &str, bytes: &[u8], out: &mut Vec<u8>| decoders.decode(&part.topic, side, bytes, out);
            let Progress { next, error } = self.page.add(&part, from, &decode);
            if next > from {
                self.advanced.insert((part.topic.clone(), part.partition), next);
            }
            match error {
                None => {}
                Some(Undecoded::SchemaNeeded) => return parts.push_front((part, marks, next)),
                Some(Undecoded::Invalid(why)) => {
                    let message =
                        format!("cannot read {}-{} at offset {next}: {why}; seek past it", part.topic, part.partition);
                    self.error = Some(ApiError::new(code::KAFKA, message));
                }
            }
        }
    }
}

/// How one reader fetches.
#[derive(Debug)]
pub(super) struct Fetcher {
    layout: Layout,
    format: Format,
    is_read_committed: bool,
    /// Counts polls. Each begins with another partition, so that a backlog in one does not starve the others.
    turn: usize,
    /// The size of its text at which a page ends.
    pub(super) text_bytes: usize,
}

/// Reads the value of `isolation.level`, and returns true for `read_committed`.
pub(super) fn is_read_committed(level: Option<&str>) -> Result<bool, &'static str> {
    match level {
        None | Some("read_uncommitted") => Ok(false),
        Some("read_committed") => Ok(true),
        Some(_) => Err("isolation.level: expected read_committed or read_uncommitted"),
    }
}

impl Fetcher {
    pub(super) const fn new(layout: Layout, format: Format, is_read_committed: bool) -> Self {
        Self { layout, format, is_read_committed, turn: 0, text_bytes: TEXT_BYTES }
    }

    /// Reads a page from `positions`. If there are none, waits for up to `wait`.
    pub(super) async fn poll(
        &mut self,
        caller: &Caller,
        positions: &Offsets,
        size: Size,
        wait: Duration,
    ) -> Result<Polled, ApiError> {
        let page = Page::new(self.layout, self.format, size).with_text_bytes(self.text_bytes);
        let mut polled = Polled { page, advanced: Offsets::new(), out_of_range: Vec::new(), error: None };
        let throttle = caller.throttle_of::<FetchRequest>();
        if !throttle.is_zero() {
            sleep(throttle.min(wait)).await;
            return Ok(polled);
        }
        let (leaders, start) = (self.by_leader(caller, positions).await?, Instant::now());
        for (leader, partitions) in &leaders {
            let request =
                self.request(partitions, size.bytes.saturating_add(OVERHEAD_BYTES).min(FETCH_BYTES), Duration::ZERO);
            polled = self.fetch(caller, *leader, request, positions, polled).await?;
            if polled.has_news() {
                return Ok(polled);
            }
        }
        if polled.error.is_some() || wait.is_zero() {
            return Ok(polled);
        }
        let local = leaders.iter().find(|(leader, _)| *leader == caller.node_id());
        if let Some((leader, partitions)) = local.filter(|_| caller.throttle_of::<FetchRequest>().is_zero()) {
            let wait = if partitions.len() == positions.len() { wait } else { wait.min(REMOTE_POLL) };
            let request = self.request(partitions, WAITING_FETCH_BYTES, wait);
            polled = self.fetch(caller, *leader, request, positions, polled).await?;
            if !polled.page.is_empty() {
                // The user may have been deleted during the wait.
                caller.newest_image().await?;
            }
        }
        if !polled.has_news() {
            sleep_until(start + wait.min(REMOTE_POLL)).await;
        }
        Ok(polled)
    }

    /// Groups the partitions that have a leader, beginning with the one whose turn it is.
    async fn by_leader<'a>(
        &mut self,
        caller: &Caller,
        positions: &'a Offsets,
    ) -> Result<Vec<(i32, Vec<(&'a TopicPartition, i64)>)>, ApiError> {
        let (image, mut leaders) = (caller.image().await?, Vec::<(i32, Vec<_>)>::new());
        self.turn = (self.turn + 1) % positions.len().max(1);
        for (at, offset) in positions.iter().cycle().skip(self.turn).take(positions.len()) {
            let Ok(leader) = leader_of(&image, &at.0, at.1) else { continue };
            match leaders.iter_mut().find(|(known, _)| *known == leader) {
                Some((_, partitions)) => partitions.push((at, *offset)),
                None => leaders.push((leader, vec![(at, *offset)])),
            }
        }
        Ok(leaders)
    }

    fn request(&self, partitions: &[(&TopicPartition, i64)], bytes: usize, wait: Duration) -> FetchRequest {
        // A broker serves partitions in the order of the request, and `fetch_request` sorts those of each entry.
        let runs = partitions.chunk_by(|(a, _), (b, _)| a.0 == b.0 && a.1 < b.1);
        let run = |run: &[(&TopicPartition, i64)]| -> Positions {
            once((run[0].0.0.clone(), run.iter().map(|(at, offset)| (at.1, *offset)).gather())).gather()
        };
        let runs: Vec<Positions> = runs.map(run).collect();
        let topics = runs.iter().flatten().map(|(topic, offsets)| (topic.as_str(), offsets));
        let request = fetch_request(topics, FetchLimits { wait, partition_bytes: bytes as i32 });
        request.with_max_bytes(bytes as i32).with_isolation_level(self.is_read_committed.into())
    }

    /// Sends a fetch, and adds its result to `polled`. Errors that pass are left to the next poll.
    async fn fetch(
        &self,
        caller: &Caller,
        leader: i32,
        request: FetchRequest,
        positions: &Offsets,
        mut polled: Polled,
    ) -> Result<Polled, ApiError> {
        let fetches = &caller.shared.fetches;
        let is_queued = self.layout == Layout::Events && request.max_wait_ms == 0;
        let _of_streams = if is_queued { caller.shared.stream_fetches.acquire().await.ok() } else { None };
        let permit = if request.max_wait_ms == 0 { fetches.acquire().await.ok() } else { None };
        // Consumers get what the REST Proxy of Confluent gives them, which has no marks.
        let again =
            (self.layout == Layout::Events && !self.is_read_committed).then(|| request.clone().with_isolation_level(1));
        let response = match caller.call(leader, FETCH_VERSION, request).await {
            Err(error) if error.is_retriable() => return Ok(polled),
            response => response?,
        };
        // One batch may wake all waiting fetches at once. Those that find no permit drop it, and fetch it again in their turn.
        let Some(_permit) = permit.or_else(|| fetches.try_acquire().ok()) else { return Ok(polled) };
        let marked = if let Some(again) = again {
            let all = Unmarked::new(response);
            let outcomes =
                if all.needs_outcomes() { Some(caller.call(leader, FETCH_VERSION, again).await) } else { None };
            match outcomes.transpose() {
                Err(error) if error.is_retriable() => return Ok(polled),
                outcomes => all.mark(outcomes?),
            }
        } else {
            fetched(response).map(|part| (part, Marks::new())).collect()
        };
        let mut parts = VecDeque::new();
        for (part, marks) in marked {
            let at = (part.topic.clone(), part.partition);
            let from = *positions.get(&at).ok_or_else(incomplete)?;
            match ApiError::check(part.error_code, None) {
                Ok(()) if part.batches.is_empty() => {}
                Ok(()) => parts.push_back((part, marks, from)),
                Err(_) if part.error_code == ErrorCode::OffsetOutOfRange.code() => polled.out_of_range.push(at),
                Err(error) if error.is_retriable() || error.code == code::TOPIC_NOT_FOUND => {}
                Err(error) => polled.error = Some(error.at(format_args!("{}-{}", at.0, at.1))),
            }
        }
        let mut decoders = Decoders::new(self.format);
        while !parts.is_empty() {
            let work = move || {
                polled.render(&mut parts, &decoders);
                (polled, parts, decoders)
            };
            (polled, parts, decoders) = caller.on_worker(work).await?;
            if !decoders.look_up_missing(caller).await? {
                break;
            }
        }
        Ok(polled)
    }
}

/// Looks up an offset in each partition whose leader responds now. Returns them with the last error of the others.
pub(super) async fn try_list_offsets(
    caller: &Caller,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    is_read_committed: bool,
) -> Result<(Offsets, Option<ApiError>), ApiError> {
    let (image, mut found, mut failure) = (caller.newest_image().await?, Offsets::new(), None);
    let mut leaders = BTreeMap::<i32, BTreeMap<&str, Vec<i32>>>::new();
    for (topic, partition) in partitions {
        match leader_of(&image, topic, *partition) {
            Ok(leader) => leaders.entry(leader).or_default().entry(topic).or_default().push(*partition),
            Err(error) => failure = Some(error),
        }
    }
    for (leader, topics) in leaders {
        let request = list_offsets_request(&topics, spec, is_read_committed);
        let response = caller.call(leader, LIST_OFFSETS_VERSION, request).await.map_err(|error| failure = Some(error));
        for (at, offset) in response.iter().flat_map(listed_offsets) {
            match offset {
                Ok(offset) => drop(found.insert(at, offset)),
                Err(code) => {
                    failure = Some(ApiError::of_kafka(code.into(), None).at(format_args!("{}-{}", at.0, at.1)))
                }
            }
        }
    }
    match failure {
        Some(error) if !error.is_retriable() && error.code != code::TOPIC_NOT_FOUND => Err(error),
        failure => Ok((found, failure)),
    }
}

/// Looks up an offset in every partition.
pub(super) async fn list_offsets(
    caller: &Caller,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    is_read_committed: bool,
) -> Result<Offsets, ApiError> {
    let deadline = Instant::now() + LOOKUP_MAX;
    loop {
        match try_list_offsets(caller, partitions, spec, is_read_committed).await? {
            (found, None) => return Ok(found),
            (_, Some(error)) if Instant::now() >= deadline => return Err(error),
            (_, Some(_)) => sleep(RETRY_BACKOFF).await,
        }
    }
}
