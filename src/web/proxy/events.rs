//! The tail of a topic as server-sent events, without a consumer group. The id of an event has the position in every
//! partition, so a client that reconnects with `Last-Event-ID` misses no record, on any node.
//!
//! A slow client holds the memory of its unread pages. A stream has at most 2 of them, and a page takes only a fraction of what is
//! left of the streams' budget, so pages shrink as more clients fall behind, and every stream keeps moving.

use super::caller::{Caller, RETRY_BACKOFF};
use super::fetch::{self, FETCH_BYTES, Fetcher, Offsets, Polled};
use super::http::Request;
use super::limits::{STREAMS_MAX, keep_until_sent};
use crate::answer::Answer;
use crate::tasks;
use bytes::Bytes;
use coreline_client::groups::TopicPartition;
use coreline_cluster::controller::TopicImage;
use coreline_connection::OffsetSpec;
use coreline_rest_messages::page::{Layout, Size, TEXT_BYTES};
use coreline_rest_messages::{ApiError, Format, code, event_id, quoted};
use coreline_security::acl_binding::Operation;
use serde_json::json;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{Instant, sleep};

/// How long one poll waits. A stream notices within this time that its client is gone.
const POLL_MAX: Duration = Duration::from_secs(1);
/// The longest silence, because HTTP proxies close idle connections.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// A page takes at most 1 of so many parts of the free budget.
const PAGE_PARTS: usize = 16;
/// The unsent pages of one stream. The connection by itself takes small pages until its buffer is full.
const PAGES_MAX: usize = 2;

struct Tail {
    caller: Caller,
    /// The topic when the stream was opened.
    topic: Arc<TopicImage>,
    /// The only partition to read, if the client has chosen one.
    only: Option<i32>,
    positions: Offsets,
    fetcher: Fetcher,
    /// The number of records after which the stream ends.
    remaining: usize,
    /// The size of the last page, if there was no room for it. A record cannot be split.
    needed_bytes: usize,
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(code::BAD_REQUEST, message)
}

pub(super) async fn open(request: &Request<'_>) -> Result<Answer, ApiError> {
    let (caller, query) = (&request.caller, &request.head.query);
    let format = Format::parse(query.get("format").unwrap_or("string"));
    let format =
        format.ok_or_else(|| invalid("format: expected string, json, binary, avro, jsonschema or protobuf"))?;
    let is_read_committed =
        fetch::is_read_committed(query.get("isolation.level").or(Some("read_committed"))).map_err(invalid)?;
    let (only, remaining) = (request.number("partition")?, request.number("limit")?.unwrap_or(usize::MAX));
    let open = caller.limits.streams.reserve(1)?;
    let topic = Arc::clone(caller.topic(&*caller.newest_image().await?, Operation::Read, request.names.topic, only)?);
    let partitions = partitions_of(&topic, only);
    let reserved = caller.limits.partitions.reserve(partitions.len())?;
    let resumed = request.head.header("last-event-id").filter(|id| !id.is_empty());
    let (spec, given) = match resumed.or(query.get("from")).unwrap_or("latest") {
        "latest" => (OffsetSpec::Latest, Vec::new()),
        "earliest" => (OffsetSpec::Earliest, Vec::new()),
        // A partition that the id lacks was added later.
        id => (
            OffsetSpec::Earliest,
            event_id::parse(id).ok_or_else(|| {
                invalid(format!("expected earliest, latest or an event id such as 0:12,1:7; got {}", quoted(id)))
            })?,
        ),
    };
    let mut positions = fetch::list_offsets(caller, &partitions, spec, is_read_committed).await?;
    for (partition, offset) in given {
        positions.entry((topic.name.to_string(), partition)).and_modify(|position| *position = offset);
    }
    let fetcher = Fetcher::new(Layout::Events, format, is_read_committed);
    let (mut tail, (out, events)) =
        (Tail { caller: caller.clone(), topic, only, positions, fetcher, remaining, needed_bytes: 0 }, channel(1));
    request.slot.work();
    tasks::spawn_local(async move {
        if let Err(ApiError { code, message, .. }) = tail.run(&out).await {
            let event = format!("event: error\ndata: {}\n\n", json!({ "error_code": code, "message": message }));
            // The client may be gone.
            let _ = out.send(event.into()).await;
        }
        drop((open, reserved));
    });
    Ok(Answer::events(events))
}

fn partitions_of(topic: &TopicImage, only: Option<i32>) -> Vec<TopicPartition> {
    let all = (0..topic.partitions.len() as i32).filter(|partition| only.is_none_or(|only| only == *partition));
    all.map(|partition| (topic.name.to_string(), partition)).collect()
}

impl Tail {
    /// Sends events until the client is gone or has its number of records.
    async fn run(&mut self, out: &Sender<Bytes>) -> Result<(), ApiError> {
        // With this id, a client that reconnects before the first record misses nothing either.
        let (mut next, mut last_sent) = (Some(Bytes::from(self.id())), Instant::now());
        let pages = Arc::new(Semaphore::new(PAGES_MAX));
        loop {
            if let Some(text) = next {
                if out.send(text).await.is_err() {
                    return Ok(());
                }
                last_sent = Instant::now();
            }
            // The next page is not made before the connection has taken the last one.
            if self.remaining == 0 || out.reserve().await.is_err() {
                return Ok(());
            }
            // A connection that closes drops its pages, so this does not outlast the client.
            let place = Arc::clone(&pages).acquire_owned().await;
            next = match self.poll().await {
                Err(error) if error.is_retriable() || error.code == code::TOO_MANY_REQUESTS => {
                    sleep(RETRY_BACKOFF).await;
                    None
                }
                polled => polled?.map(|page| keep_until_sent(page, place)),
            };
            next = next.or_else(|| (last_sent.elapsed() >= KEEP_ALIVE).then(|| Bytes::from_static(b":\n\n")));
        }
    }

    /// Returns the lines that give an event its id and end it.
    fn id(&self) -> String {
        format!(
            "id: {}\n\n",
            event_id::format(self.positions.iter().map(|((_, partition), offset)| (*partition, *offset)))
        )
    }

    /// Returns the next events, if there are any.
    async fn poll(&mut self) -> Result<Option<Bytes>, ApiError> {
        self.caller.check_expiry()?;
        let image = self.caller.image().await?;
        let deleted = || ApiError::new(code::TOPIC_NOT_FOUND, format!("topic {} was deleted", self.topic.name));
        let topic = image.visible_topic_by_id(self.topic.id).ok_or_else(deleted)?;
        if self.only.is_none() && topic.partitions.len() > self.positions.len() {
            for added in partitions_of(topic, None) {
                self.positions.entry(added).or_insert(0);
            }
        }
        let limits = Rc::clone(&self.caller.limits);
        // Pages up to this size never wait for the budget. Those of all streams together take at most half of it again.
        let small_bytes = limits.events.total() / (2 * PAGES_MAX * STREAMS_MAX);
        let has_room =
            |bytes| limits.responses.has_room(bytes) && (bytes <= small_bytes || limits.events.has_room(bytes));
        if !has_room(self.needed_bytes) {
            sleep(RETRY_BACKOFF).await;
            return Ok(None);
        }
        self.fetcher.text_bytes = (limits.events.available() / PAGE_PARTS).max(small_bytes / 2).min(TEXT_BYTES);
        let size = Size { bytes: FETCH_BYTES.min(self.fetcher.text_bytes), records: self.remaining };
        let Polled { page, advanced, out_of_range, error } =
            self.fetcher.poll(&self.caller, &self.positions, size, POLL_MAX).await?;
        if !out_of_range.is_empty() {
            // Retention has deleted the records, or the offset is of an earlier topic with the same name.
            self.positions.extend(fetch::list_offsets(&self.caller, &out_of_range, OffsetSpec::Earliest, false).await?);
        }
        if page.is_empty() {
            self.positions.extend(advanced);
            return error.map_or(Ok(None), Err);
        }
        let (records, mut text) = (page.records(), page.finish());
        if !has_room(text.len()) {
            // Several records can come again as a smaller page.
            self.needed_bytes = text.len() / records;
            drop(text);
            sleep(RETRY_BACKOFF).await;
            return Ok(None);
        }
        self.positions.extend(advanced);
        (self.remaining, self.needed_bytes) = (self.remaining - records, 0);
        let id = self.id();
        text.reserve_exact(id.len());
        text.extend_from_slice(id.as_bytes());
        let [as_response, as_events] = [&limits.responses, &limits.events].map(|budget| budget.overdraw(text.len()));
        Ok(Some(as_events.attach(as_response.attach(text))))
    }
}
