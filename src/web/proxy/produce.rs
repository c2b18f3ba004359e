//! The produce routes. Every batch is sent with `acks=all`, and a response is written only after the brokers have acknowledged
//! or rejected each of its records.

use super::caller::{BROKER_TIMEOUT_MS, Caller, RETRY_BACKOFF, incomplete, leader_of};
use super::http::{Body, JSON, RECORDS_BYTES_MAX, Request};
use super::limits::Reserved;
use super::schemas::{self, UsedSchemas};
use crate::answer::{Answer, AnswerBody};
use crate::tasks;
use bytes::Bytes;
use coreline_client::now_ms;
use coreline_cluster::controller::ClusterImage;
use coreline_connection::{PRODUCE_VERSION, metadata_request, produce_request, produced};
use coreline_formats::error_code::ErrorCode;
use coreline_rest_messages::produce_batching_and_retries::{
    Delivery, Outcome, bookkeeping_bytes, has_schemas, highest_partition, status_of,
};
use coreline_rest_messages::splitter::Splitter;
use coreline_rest_messages::v3::{DataReport, Reports};
use coreline_rest_messages::{ApiError, Entry, Format, code, quoted, v2, v3};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::join_all;
use hyper::StatusCode;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{Instant, sleep, timeout_at};

const METADATA_VERSION: i16 = 12;
const ACKS_ALL: i16 = -1;
/// How long records are sent again while their partition has no leader, or too few replicas. It outlasts a failover.
const DELIVERY_MAX: Duration = Duration::from_secs(30);
/// A larger body is parsed on a worker thread.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// How long a stream waits for more records to send together.
const LINGER: Duration = Duration::from_millis(5);
/// A stream sends its records without waiting once it has this many bytes.
const PORTION_BYTES: usize = 1 << 20;
/// How long the status of a stream waits for the first record.
const FIRST_RECORD_MAX: Duration = Duration::from_secs(1);
/// A stream without a complete record for this time is ended.
const STREAM_IDLE_MAX: Duration = Duration::from_secs(300);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Producer {
    /// Counts requests, to spread records without a key over the partitions.
    turn: Cell<u64>,
}

/// Checks the user's permission and quota, before the body takes memory.
async fn admit(caller: &Caller, topic: &str) -> Result<(), ApiError> {
    caller.check(Operation::Write, Resource::Topic(topic))?;
    caller.wait_for_quota::<ProduceRequest>().await
}

async fn parse<T: Send + 'static>(
    caller: &Caller,
    body: Bytes,
    parse: impl FnOnce(&Bytes, i64) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    if body.len() <= INLINE_BYTES_MAX {
        return parse(&body, now_ms());
    }
    caller.on_worker(move || parse(&body, now_ms())).await?
}

/// Returns metadata with a topic, and with `partition` if it exists. Creates the topic if `auto.create.topics.enable` is set.
async fn find_topic(caller: &Caller, topic: &str, partition: Option<i32>) -> Result<Arc<ClusterImage>, ApiError> {
    let image = caller.image().await?;
    if image.topic(topic).is_some_and(|topic| topic.partition(partition.unwrap_or(0)).is_some()) {
        return Ok(image);
    }
    find_newest(caller, topic).await
}

async fn find_newest(caller: &Caller, topic: &str) -> Result<Arc<ClusterImage>, ApiError> {
    let deadline = Instant::now() + DELIVERY_MAX;
    loop {
        let image = caller.newest_image().await?;
        if image.topic(topic).is_some() {
            return Ok(image);
        }
        let response = caller.call_here(METADATA_VERSION, metadata_request::<&str>(Some(&[topic]), true)).await?;
        let error = ErrorCode::from(response.topics.first().ok_or_else(incomplete)?.error_code);
        let is_pending = matches!(error, ErrorCode::None | ErrorCode::LeaderNotAvailable);
        if !is_pending || Instant::now() >= deadline {
            let error = if is_pending { ErrorCode::LeaderNotAvailable } else { error };
            return Err(ApiError::of_kafka(error, None).at(format_args!("topic {}", quoted(topic))));
        }
        if error.is_error() {
            sleep(RETRY_BACKOFF).await;
        }
    }
}

impl Producer {
    pub(super) async fn v2(&self, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
        let (caller, topic, format) = (&request.caller, request.names.topic, v2_format(request)?);
        admit(caller, topic).await?;
        let (bytes, mut reserved) = request.read(body, RECORDS_BYTES_MAX).await?;
        let (size, partition) = (bytes.len(), request.names.partition);
        let mut entries = parse(caller, bytes, move |body, now_ms| v2::parse(body, format, partition, now_ms)).await?;
        reserved.resize(size + bookkeeping_bytes(&entries))?;
        let image = find_topic(caller, topic, highest_partition(&entries)).await?;
        caller.topic(&image, Operation::Write, topic, partition)?;
        let mut schema_ids = [None, None];
        if format.has_schema() {
            let used;
            (entries, used) = schemas::encode(caller, topic, entries, &mut reserved).await?;
            // In version 2, a record that does not match its schema fails the request before anything is sent.
            if let Some((index, Err(error))) = entries.iter().enumerate().find(|(_, entry)| entry.is_err()) {
                return Err(error.clone().at(format_args!("record {index}")));
            }
            schema_ids = [0, 1].map(|side| used.iter().find_map(|schemas| Some(schemas[side].as_ref()?.id)));
        }
        let (status, text) = v2::response(&self.deliver(caller, image, topic, entries).await, schema_ids);
        Ok(request.respond(status, text))
    }

    pub(super) async fn v3_batch(&self, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
        let (caller, topic) = (&request.caller, request.names.topic);
        request.check_json()?;
        admit(caller, topic).await?;
        let (bytes, mut reserved) = request.read(body, RECORDS_BYTES_MAX).await?;
        let size = bytes.len();
        let (ids, entries) = parse(caller, bytes, v3::parse_batch).await?;
        reserved.resize(size + bookkeeping_bytes(&entries))?;
        let (outcomes, data) = self.send_v3(caller, topic, entries, &mut reserved).await?;
        let mut reports = Reports::new(request.names.cluster.unwrap_or_default(), topic);
        Ok(request.respond(207, reports.batch(&ids, &outcomes, &data)))
    }

    /// Serves a body of concatenated records. One that ends right after its first records gets a status that reflects them.
    /// Otherwise it is a stream: the status is 200, and each report is sent when its record is stored.
    pub(super) async fn v3(self: &Rc<Self>, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
        let (caller, topic) = (&request.caller, request.names.topic);
        request.check_json()?;
        admit(caller, topic).await?;
        let mut reports = Reports::new(request.names.cluster.unwrap_or_default(), topic);
        let (bytes, mut reserved) = if body.length().is_some() {
            request.read(body, RECORDS_BYTES_MAX).await?
        } else {
            let mut stream = Stream::new(body)?;
            stream.gather(Instant::now() + FIRST_RECORD_MAX).await?;
            request.slot.work();
            if !stream.has_ended {
                let open = caller.limits.streams.reserve(1)?;
                find_topic(caller, topic, None).await?;
                let ((out, lines), producer) = (channel(1), Rc::clone(self));
                let (caller, topic) = (caller.clone(), topic.to_owned());
                tasks::spawn_local(async move {
                    if let Err(error) = producer.stream(&caller, &topic, stream, &mut reports, &out).await {
                        // The client may be gone.
                        let _ = out.send(reports.lines(&[Err(error)], &[[None, None]]).into()).await;
                    }
                    drop(open);
                });
                return Ok(Answer { body: AnswerBody::Stream(lines), ..Answer::new(StatusCode::OK, JSON, "") });
            }
            (stream.splitter.take_all(), stream.reserved)
        };
        let size = bytes.len();
        let entries = parse(caller, bytes, v3::parse).await?.entries;
        if entries.is_empty() {
            return Err(ApiError::new(code::BAD_REQUEST, "expected a record as the request body, got none"));
        }
        reserved.resize(size + bookkeeping_bytes(&entries))?;
        let (outcomes, data) = self.send_v3(caller, topic, entries, &mut reserved).await?;
        Ok(request.respond(status_of(&outcomes), reports.lines(&outcomes, &data)))
    }

    /// Sends the records of a stream in portions. An error ends the stream, and no record without a report was sent.
    async fn stream(
        &self,
        caller: &Caller,
        topic: &str,
        mut stream: Stream,
        reports: &mut Reports,
        out: &Sender<Bytes>,
    ) -> Result<(), ApiError> {
        loop {
            let is_last = stream.has_ended && !stream.splitter.is_full();
            if is_last || stream.splitter.has_records() {
                sleep(caller.throttle_of::<ProduceRequest>()).await;
                caller.check_expiry()?;
                let size = stream.splitter.buffered();
                let bytes = if is_last { stream.splitter.take_all() } else { stream.splitter.take() };
                let records = parse(caller, bytes, v3::parse).await?;
                stream.reserved.resize(size + bookkeeping_bytes(&records.entries))?;
                let (outcomes, data) = self.send_v3(caller, topic, records.entries, &mut stream.reserved).await?;
                stream.reserved.resize(stream.splitter.buffered())?;
                let text = reports.lines(&outcomes, &data);
                let text = caller.limits.responses.overdraw(text.len()).attach(text);
                if !text.is_empty() && out.send(text).await.is_err() || is_last || records.is_broken {
                    return Ok(());
                }
            }
            stream.gather(Instant::now() + STREAM_IDLE_MAX).await?;
            if !stream.has_ended && !stream.splitter.has_records() {
                let message = format!("the stream had no complete record for {} s", STREAM_IDLE_MAX.as_secs());
                return Err(ApiError::new(code::TIMEOUT, message));
            }
        }
    }

    async fn send_v3(
        &self,
        caller: &Caller,
        topic: &str,
        mut entries: Vec<Entry>,
        reserved: &mut Reserved,
    ) -> Result<(Vec<Outcome>, Vec<[Option<DataReport>; 2]>), ApiError> {
        // An invalid request must not create the topic.
        if entries.iter().all(Result::is_err) {
            let data = v3::describe(&entries, &[]);
            return Ok((entries.into_iter().filter_map(Result::err).map(Err).collect(), data));
        }
        let (image, mut used) = (find_topic(caller, topic, highest_partition(&entries)).await?, UsedSchemas::new());
        if has_schemas(&entries) {
            (entries, used) = schemas::encode(caller, topic, entries, reserved).await?;
        }
        let data = v3::describe(&entries, &used);
        Ok((self.deliver(caller, image, topic, entries).await, data))
    }

    /// Stores records in a topic that `image` has.
    async fn deliver(
        &self,
        caller: &Caller,
        mut image: Arc<ClusterImage>,
        topic: &str,
        entries: Vec<Entry>,
    ) -> Vec<Outcome> {
        let partitions = image.topic(topic).map_or(1, |topic| topic.partitions.len() as i32);
        let first = (self.turn.replace(self.turn.get() + 1) % partitions as u64) as i32;
        let keyless =
            (first..partitions).chain(0..first).find(|partition| leader_of(&image, topic, *partition).is_ok());
        let mut delivery = Delivery::new(entries, partitions, keyless.unwrap_or(first));
        let deadline = Instant::now() + DELIVERY_MAX;
        while !delivery.is_done() && Instant::now() < deadline {
            let round = delivery.next_round(&|partition| leader_of(&image, topic, partition));
            let mut must_wait = round.is_empty();
            let sent = round.into_iter().map(|(leader, batches)| send_batches(caller, leader, topic, batches));
            for (partitions, response) in join_all(sent).await {
                must_wait |= note_response(&mut delivery, &partitions, response);
            }
            if must_wait {
                sleep(RETRY_BACKOFF).await;
                match find_newest(caller, topic).await {
                    Ok(newest) => image = newest,
                    Err(error) => return delivery.finish(&error),
                }
            }
        }
        delivery.finish(&ApiError::new(code::RETRIABLE, "the request timed out before the record was sent"))
    }
}

fn v2_format(request: &Request<'_>) -> Result<Format, ApiError> {
    let found = request.content_type().unwrap_or_default();
    if found == request.api.media_type() {
        return Ok(Format::Binary);
    }
    Format::ALL.into_iter().find(|format| format.media_type() == Some(&found)).ok_or_else(|| {
        let expected =
            "application/vnd.kafka.FORMAT.v2+json, where FORMAT is json, binary, avro, jsonschema or protobuf";
        ApiError::new(
            code::UNSUPPORTED_MEDIA_TYPE,
            format!("expected Content-Type: {expected}; got {}", quoted(&found)),
        )
    })
}

/// Sends batches to their leader. Returns their partitions with the response.
async fn send_batches(
    caller: &Caller,
    leader: i32,
    topic: &str,
    batches: Vec<(i32, Bytes)>,
) -> (Vec<i32>, Result<ProduceResponse, ApiError>) {
    let partitions = batches.iter().map(|(partition, _)| *partition).collect();
    let request = produce_request(ACKS_ALL, [(topic, batches)]).with_timeout_ms(BROKER_TIMEOUT_MS);
    let response = caller.call(leader, PRODUCE_VERSION, request).await;
    if let Ok(response) = &response {
        // The leader's latency objective may ask for a pause, too.
        caller.throttle::<ProduceRequest>(Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0)));
    }
    (partitions, response)
}

/// Returns true if a batch must be sent again after a pause.
fn note_response(delivery: &mut Delivery, partitions: &[i32], response: Result<ProduceResponse, ApiError>) -> bool {
    let mut must_wait = false;
    match response {
        Err(error) => partitions.iter().for_each(|partition| must_wait |= delivery.failed(*partition, error.clone())),
        Ok(response) => {
            for (_, partition, fate) in produced(&response) {
                match fate {
                    Ok(stored) => delivery.stored(partition, stored.base_offset, stored.append_time_ms),
                    Err(refusal) => {
                        let error = ApiError::of_kafka(refusal.code.into(), Some(refusal.reason()));
                        must_wait |= delivery.failed(partition, error);
                    }
                }
            }
        }
    }
    must_wait
}

/// A chunked body of version 3.
#[derive(Debug)]
struct Stream {
    body: Body,
    splitter: Splitter,
    reserved: Reserved,
    has_ended: bool,
}

impl Stream {
    fn new(body: Body) -> Result<Self, ApiError> {
        Ok(Self { reserved: body.budget.reserve(0)?, body, splitter: Splitter::default(), has_ended: false })
    }

    /// Reads until there is a portion of records, the body ends, or `deadline` passes.
    async fn gather(&mut self, mut deadline: Instant) -> Result<(), ApiError> {
        while !self.has_ended && !self.splitter.is_full() {
            if self.splitter.has_records() {
                if self.splitter.buffered() >= PORTION_BYTES {
                    break;
                }
                deadline = deadline.min(Instant::now() + LINGER);
            } else if self.splitter.buffered() > RECORDS_BYTES_MAX {
                let message = format!("a record is too large: the limit is {RECORDS_BYTES_MAX} bytes of JSON");
                return Err(ApiError::new(code::TOO_LARGE, message));
            }
            let Ok(chunk) = timeout_at(deadline, self.body.next()).await else { break };
            match chunk? {
                Some(chunk) => {
                    self.reserved.resize(self.splitter.buffered() + chunk.len())?;
                    self.splitter.push(&chunk);
                }
                None => self.has_ended = true,
            }
        }
        Ok(())
    }
}
