//! Collects records in batches, and sends them to a topic: those of several partitions at once, so that one whose
//! broker is down holds up no other. A batch is sent again after the broker has restarted; as the sender is an
//! idempotent producer, the broker stores it once.

use super::broker_threads::{Answer, Attempt, BrokerThreads, Delivery, Question};
use super::leaders::Leaders;
use super::record_batch::{Batch, Part, divide};
use super::{Outage, error_reason};
use coreline_connection::{
    Cause, Cluster, Compression, ConnectOptions, NewRecord, ProduceOptions, ProduceRefusal, ProducerSequence,
    partition_of_key,
};
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

/// The default of Kafka's `buffer.memory`.
pub const BUFFER_BYTES: usize = 32 << 20;

/// A longer pause than this is none that anybody wants, and the clock may not be able to represent it.
const RETRY_BACKOFF_MAX: Duration = Duration::from_secs(3600);

/// Settings for sending records.
#[derive(Clone, Debug)]
pub struct SendOptions {
    /// The topic; the broker may create it.
    pub topic: String,
    /// The partition for records that do not name one. With `None`, a record's key decides, as in Kafka's clients;
    /// records without a key go in turn to the partitions that have a leader.
    pub partition: Option<i32>,
    pub compression: Compression,
    /// The acknowledgements to wait for: 0, 1 or -1 (all).
    pub acks: i16,
    /// Makes the broker store each batch once, however often it is sent. Needs the acknowledgements of all replicas.
    pub is_idempotent: bool,
    /// A batch is sent when it has this size.
    pub batch_bytes: usize,
    /// Adding a record waits while the batches that are not stored yet are larger than this.
    pub buffer_bytes: usize,
    /// How often a batch is sent again that the broker has refused for a reason that passes.
    pub retries: u32,
    /// The pause before a batch is sent again.
    pub retry_backoff: Duration,
    /// How long a batch is sent again while its broker does not answer.
    pub delivery_timeout: Duration,
    /// Goes on after records that the broker refuses, instead of stopping at the first one.
    pub skip_refused: bool,
    pub connection: ConnectOptions,
}

/// The reason why a line was not sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineError {
    /// The number of the line, from 1.
    pub line: u64,
    pub why: String,
    /// True if no broker answers: no other line can be sent either.
    pub is_disconnected: bool,
}

/// What the first batch of a partition waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Waits {
    /// Nothing: it can be sent.
    #[default]
    Not,
    /// The answer of the broker.
    ForAnswer,
    /// The id of the producer.
    ForProducer,
    /// The next attempt, because the last one has failed.
    ForRetry,
}

/// The complete batches of one partition, in their order. The first is sent until the broker has stored it.
#[derive(Debug, Default)]
struct Queue {
    batches: VecDeque<Batch>,
    waits: Waits,
    /// When the first attempt failed since the last answer of a broker.
    failing_since: Option<Instant>,
}

/// The identity of an idempotent producer.
#[derive(Clone, Debug)]
struct Producer {
    /// The place of the first batch in each partition.
    start: ProducerSequence,
    /// The place of the next batch, by partition.
    sequences: BTreeMap<i32, ProducerSequence>,
}

impl Producer {
    fn new(identity: (i64, i16)) -> Self {
        Self { start: ProducerSequence::start(identity), sequences: BTreeMap::new() }
    }
}

/// When batches are sent again whose last attempt has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retry {
    /// There are none.
    NotNeeded,
    /// At this time, after a look for new leaders.
    At(Instant),
    /// As soon as a broker has told the leaders.
    WithNewLeaders,
}

pub struct Sender {
    options: SendOptions,
    threads: BrokerThreads,
    answers: Receiver<Answer>,
    /// The newest metadata.
    cluster: Cluster,
    partitions: i32,
    /// `None` until the first batch, and after the broker has forgotten the producer.
    producer: Option<Producer>,
    asks_for_producer: bool,
    /// The batches that fill.
    pending: BTreeMap<i32, Batch>,
    /// The partitions that have complete batches.
    queues: BTreeMap<i32, Queue>,
    retry: Retry,
    next_partition: i32,
    /// Lines from this one on are not sent.
    before: u64,
    /// The first line that cannot be sent.
    failed: Option<LineError>,
    /// When a broker last answered.
    answered: Option<Instant>,
    /// The number of acknowledged records; with acks 0, of sent ones.
    pub sent: u64,
    /// The last line whose record is counted there. Partitions do not wait for each other, so others before it may be missing.
    pub last_line: u64,
    /// The number of records that the broker has refused.
    pub refused: u64,
    outage: Outage,
}

/// True if nobody has refused the batch: the partition's broker is down, or no controller gives ids to producers.
fn is_nobody_there(code: i16) -> bool {
    [ErrorCode::LeaderNotAvailable, ErrorCode::CoordinatorLoadInProgress].iter().any(|c| c.code() == code)
}

/// Gives up the identity under which a batch was sent, if it is still in use.
fn forget(producer: &mut Option<Producer>, sequence: Option<ProducerSequence>) {
    let id = sequence.map(|sequence| sequence.producer_id);
    if producer.as_ref().is_some_and(|known| Some(known.start.producer_id) == id) {
        *producer = None;
    }
}

impl Sender {
    /// Connects to the cluster, and finds the leaders of the topic.
    pub fn open(servers: &str, options: SendOptions) -> Result<Self, Error> {
        let mut leaders = Leaders::connect(servers, &options.connection)?;
        leaders.wait_for(&options.topic)?;
        let cluster = leaders.cluster().clone();
        let threads = BrokerThreads::start(leaders, &options.topic, &options.connection);
        Ok(Self::new(options, cluster, threads))
    }

    fn new(options: SendOptions, cluster: Cluster, (threads, answers): (BrokerThreads, Receiver<Answer>)) -> Self {
        let partitions = cluster.topics.get(&options.topic).map_or(0, |topic| topic.leaders.len());
        let mut sender = Self {
            options,
            threads,
            answers,
            cluster,
            partitions: i32::try_from(partitions).unwrap_or(i32::MAX),
            producer: None,
            asks_for_producer: false,
            pending: BTreeMap::new(),
            queues: BTreeMap::new(),
            retry: Retry::NotNeeded,
            next_partition: 0,
            before: u64::MAX,
            failed: None,
            answered: None,
            sent: 0,
            last_line: 0,
            refused: 0,
            outage: Outage::default(),
        };
        sender.next_partition = sender.with_leader_from(0);
        sender
    }

    /// Returns the broker that leads a partition, and its address.
    fn leader(&self, partition: i32) -> Result<(i32, &str), ErrorCode> {
        let leader = self.cluster.leader_of(&self.options.topic, partition);
        let node = leader.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.cluster.address_of(node).map(|address| (node, address)).ok_or(ErrorCode::LeaderNotAvailable)
    }

    /// Returns the first partition from `first` on, in a circle, that has a leader.
    fn with_leader_from(&self, first: i32) -> i32 {
        let mut circle = (first..self.partitions).chain(0..first);
        circle.find(|partition| self.leader(*partition).is_ok()).unwrap_or(0)
    }

    /// True if records wait for their batches to fill.
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// True if complete batches are not stored yet.
    pub fn is_sending(&self) -> bool {
        !self.queues.is_empty()
    }

    /// Adds the record of a line to its partition's batch, and sends the batch if it is full. Waits only while too many
    /// batches are not stored yet.
    pub fn add(&mut self, line: u64, partition: Option<i32>, record: NewRecord) -> Result<(), LineError> {
        let partition = match (partition.or(self.options.partition), &record.key) {
            (Some(p), _) if (0..self.partitions).contains(&p) => p,
            (Some(p), _) => {
                let why = format!("partition {p}: {} has partitions 0 to {}", self.options.topic, self.partitions - 1);
                return Err(LineError { line, why, is_disconnected: false });
            }
            (None, Some(key)) => partition_of_key(key, usize::try_from(self.partitions).unwrap_or(1)),
            (None, None) => {
                if self.leader(self.next_partition).is_err() {
                    self.next_partition = self.with_leader_from(self.next_partition);
                }
                self.next_partition
            }
        };
        let batch = self.pending.entry(partition).or_default();
        batch.push(line, record);
        if batch.bytes >= self.options.batch_bytes {
            self.next_partition = self.with_leader_from((self.next_partition + 1) % self.partitions);
            self.complete(partition);
            while self.unstored_bytes() > self.options.buffer_bytes {
                self.wait()?;
            }
        }
        self.proceed()
    }

    fn unstored_bytes(&self) -> usize {
        self.queues.values().flat_map(|queue| &queue.batches).map(|batch| batch.bytes).sum()
    }

    /// Sends all batches, also those that are not full. Does not wait until they are stored.
    pub fn send_all(&mut self) -> Result<(), LineError> {
        while let Some(partition) = self.pending.keys().next().copied() {
            self.complete(partition);
        }
        self.proceed()
    }

    /// Sends all batches, and waits until they are stored.
    pub fn flush_all(&mut self) -> Result<(), LineError> {
        self.flush_before(u64::MAX)
    }

    /// Sends the records of all lines before `line`, and waits until they are stored. Forgets the others.
    pub fn flush_before(&mut self, line: u64) -> Result<(), LineError> {
        self.before = line;
        self.pending.retain(|_, batch| batch.keep_before(line));
        for queue in self.queues.values_mut() {
            // A batch that may be stored is sent again as it was.
            queue.batches.retain_mut(|batch| batch.was_sent || batch.keep_before(line));
        }
        self.queues.retain(|_, queue| !queue.batches.is_empty());
        self.resume(Waits::Not);
        self.send_all()?;
        while self.is_sending() {
            self.wait()?;
        }
        Ok(())
    }

    /// Handles what brokers have answered, and looks for new leaders when it is time for that. Never waits.
    pub fn proceed(&mut self) -> Result<(), LineError> {
        while let Ok(answer) = self.answers.try_recv() {
            self.handle(answer);
        }
        if let Retry::At(time) = self.retry
            && time <= Instant::now()
        {
            self.retry = Retry::WithNewLeaders;
            self.threads.ask(Question::Leaders);
        }
        self.failed.take().map_or(Ok(()), Err)
    }

    /// Waits until there is something to do, and does it.
    fn wait(&mut self) -> Result<(), LineError> {
        let longest = match self.retry {
            Retry::At(time) => time.saturating_duration_since(Instant::now()),
            Retry::NotNeeded | Retry::WithNewLeaders => Duration::MAX,
        };
        if let Ok(answer) = self.answers.recv_timeout(longest) {
            self.handle(answer);
        }
        self.proceed()
    }

    fn handle(&mut self, answer: Answer) {
        match answer {
            Answer::Batch(partition, attempt) => {
                self.attempted(partition, attempt);
                self.send_first(partition);
            }
            Answer::Leaders(found) => {
                // Without an answer, the next attempt shows whether the broker is back.
                if let Some(cluster) = found {
                    self.cluster = cluster;
                }
                self.retry = Retry::NotNeeded;
                self.resume(Waits::ForRetry);
            }
            Answer::Producer(answer) => {
                self.asks_for_producer = false;
                match answer {
                    Ok(identity) => {
                        self.producer = Some(Producer::new(identity));
                        self.resume(Waits::ForProducer);
                    }
                    Err(attempt) => {
                        for partition in self.waiting(Waits::ForProducer) {
                            self.attempted(partition, attempt.clone());
                            self.send_first(partition);
                        }
                    }
                }
            }
        }
    }

    /// Returns the partitions whose first batches wait for this.
    fn waiting(&self, waits: Waits) -> Vec<i32> {
        let found = self.queues.iter().filter(|(_, queue)| queue.waits == waits);
        found.map(|(partition, _)| *partition).collect()
    }

    /// Sends the first batches that have waited for this.
    fn resume(&mut self, waited: Waits) {
        for partition in self.waiting(waited) {
            if let Some(queue) = self.queues.get_mut(&partition) {
                queue.waits = Waits::Not;
            }
            self.send_first(partition);
        }
    }

    /// Sends the batch that fills, after the others of its partition.
    fn complete(&mut self, partition: i32) {
        if let Some(mut batch) = self.pending.remove(&partition) {
            batch.since = Some(Instant::now());
            self.queues.entry(partition).or_default().batches.push_back(batch);
            self.send_first(partition);
        }
    }

    /// Sends the first batch of a partition, unless it waits for something.
    fn send_first(&mut self, partition: i32) {
        // After an error, the caller decides what is sent.
        while self.failed.is_none() && self.queues.get(&partition).is_some_and(|queue| queue.waits == Waits::Not) {
            if let Err(code) = self.try_to_send(partition) {
                let refusal = ProduceRefusal { code: code.code(), ..ProduceRefusal::default() };
                self.attempted(partition, Attempt::Refused(refusal));
            }
        }
    }

    /// Passes the first batch of a partition to the thread of its broker, once the producer has an id.
    fn try_to_send(&mut self, partition: i32) -> Result<(), ErrorCode> {
        let (node, address) = self.leader(partition)?;
        let address = address.to_owned();
        let queue = self.queues.get_mut(&partition).expect("the caller has found it");
        let batch = queue.batches.front_mut().expect("a queue without batches is removed");
        if self.options.is_idempotent && self.options.acks == -1 && batch.sequence.is_none() {
            let Some(producer) = &self.producer else {
                queue.waits = Waits::ForProducer;
                if !std::mem::replace(&mut self.asks_for_producer, true) {
                    self.threads.ask(Question::ProducerId);
                }
                return Ok(());
            };
            batch.sequence = Some(producer.sequences.get(&partition).copied().unwrap_or(producer.start));
        }
        (queue.waits, batch.was_sent) = (Waits::ForAnswer, true);
        let SendOptions { compression, acks, .. } = self.options;
        let options = ProduceOptions { compression, acks, sequence: batch.sequence };
        let records = Arc::clone(&batch.records);
        self.threads.deliver(node, Delivery { address, partition, records, options });
        Ok(())
    }

    /// Handles what came of the first batch of a partition.
    fn attempted(&mut self, partition: i32, attempt: Attempt) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        let batch = queue.batches.front_mut().expect("a queue without batches is removed");
        queue.waits = Waits::Not;
        match attempt {
            Attempt::Stored => {
                self.sent += batch.lines.len() as u64;
                self.last_line = batch.lines.iter().copied().fold(self.last_line, u64::max);
                if let (Some(producer), Some(sequence)) = (&mut self.producer, batch.sequence)
                    && producer.start.producer_id == sequence.producer_id
                {
                    producer.sequences.insert(partition, sequence.after(batch.lines.len()));
                }
                queue.batches.pop_front();
                self.note_answer(partition);
            }
            Attempt::Refused(refusal) if is_nobody_there(refusal.code) && self.options.retries > 0 => {
                self.unanswered(partition, &error_reason(refusal.code, None), false);
            }
            Attempt::Refused(refusal) => {
                let cause = Cause::of(refusal.code);
                // The user learns of a failed disk at once.
                let is_retriable = cause.may_pass() && cause != Cause::Storage;
                let is_new_start = cause == Cause::Producer && !batch.may_be_stored;
                if is_new_start {
                    forget(&mut self.producer, batch.sequence.take());
                }
                if !(is_new_start || is_retriable) || batch.refusals >= self.options.retries {
                    let parts = divide(&refusal, batch.lines.len());
                    self.refuse(partition, parts, false);
                } else {
                    batch.refusals += 1;
                    queue.waits = Waits::ForRetry;
                    self.retry_later();
                }
                self.note_answer(partition);
            }
            Attempt::Failed { why, passes, may_be_stored } => {
                batch.may_be_stored |= may_be_stored;
                if passes && self.options.retries > 0 {
                    self.unanswered(partition, &why, true);
                } else {
                    let parts = vec![Part::Refused(0..batch.lines.len(), why)];
                    self.refuse(partition, parts, true);
                }
            }
        }
        if self.queues.get(&partition).is_some_and(|queue| queue.batches.is_empty()) {
            self.queues.remove(&partition);
        }
    }

    fn note_answer(&mut self, partition: i32) {
        self.answered = Some(Instant::now());
        if let Some(queue) = self.queues.get_mut(&partition) {
            queue.failing_since = None;
        }
        if self.queues.values().all(|queue| queue.failing_since.is_none()) {
            self.outage.end();
        }
    }

    /// Sends the batches of a partition later that nobody has answered for, and gives up those that are too old.
    fn unanswered(&mut self, partition: i32, why: &str, is_failure: bool) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        queue.waits = Waits::ForRetry;
        let since = *queue.failing_since.get_or_insert_with(Instant::now);
        let is_disconnected = is_failure && self.answered.is_none_or(|answered| answered < since);
        let is_late = |batch: &&Batch| batch.since.is_some_and(|at| at.elapsed() >= self.options.delivery_timeout);
        let late: Vec<usize> = queue.batches.iter().take_while(is_late).map(|batch| batch.lines.len()).collect();
        for count in late {
            self.refuse(partition, vec![Part::Refused(0..count, why.to_owned())], is_disconnected);
        }
        self.outage.note(why);
        self.retry_later();
    }

    fn retry_later(&mut self) {
        if self.retry == Retry::NotNeeded {
            self.retry = Retry::At(Instant::now() + self.options.retry_backoff.min(RETRY_BACKOFF_MAX));
        }
    }

    /// Removes the first batch of a partition. The records that nobody has refused are sent again without the others.
    fn refuse(&mut self, partition: i32, parts: Vec<Part>, is_disconnected: bool) {
        let Some(queue) = self.queues.get_mut(&partition) else { return };
        let Some(batch) = queue.batches.pop_front() else { return };
        if batch.may_be_stored {
            // The broker must not take the next batch for this one.
            forget(&mut self.producer, batch.sequence);
        }
        let mut again = Vec::new();
        for part in parts {
            match part {
                Part::Again(range) => {
                    let mut part = batch.part(range);
                    if part.keep_before(self.before) {
                        again.push(part);
                    }
                }
                Part::Refused(range, why) if is_disconnected || !self.options.skip_refused => {
                    let line = batch.lines[range.start];
                    let why = if is_disconnected { why } else { format!("{}-{partition}: {why}", self.options.topic) };
                    if line < self.before && self.failed.as_ref().is_none_or(|known| line < known.line) {
                        self.failed = Some(LineError { line, why, is_disconnected });
                    }
                    break;
                }
                Part::Refused(range, why) => {
                    let why = format!("{}-{partition}: {why}", self.options.topic);
                    self.refused += range.len() as u64;
                    batch.records[range].iter().for_each(|record| report(&self.options.topic, record, &why));
                }
            }
        }
        again.into_iter().rev().for_each(|part| queue.batches.push_front(part));
    }
}

/// Reports a refused record like Kafka's producer.
fn report(topic: &str, record: &NewRecord, why: &str) {
    let size = |part: &Option<bytes::Bytes>| {
        part.as_ref().map_or_else(|| "null".to_owned(), |bytes| format!("{} bytes", bytes.len()))
    };
    let (key, value) = (size(&record.key), size(&record.value));
    let text = format!("Error when sending message to topic {topic} with key: {key}, value: {value} with error: {why}");
    // Nobody may read it any more.
    let _ = writeln!(std::io::stderr(), "ERROR {text}");
}

#[cfg(test)]
mod tests {
    use super::super::broker_threads::PlayedBrokers;
    use super::*;
    use coreline_connection::{Node, Topic};

    /// Returns what brokers 1 and 2 tell of topic `t`, whose partitions have these leaders.
    fn cluster(leaders: &[i32]) -> Cluster {
        let node = |id| Node { id, address: format!("b{id}:9092") };
        let topic = Topic { leaders: leaders.to_vec(), ..Topic::default() };
        Cluster { id: None, nodes: vec![node(1), node(2)], topics: BTreeMap::from([("t".to_owned(), topic)]) }
    }

    /// Returns a sender whose brokers are played by the test. Its producer has the id 7.
    fn start(leaders: &[i32], change: impl Fn(&mut SendOptions)) -> (Sender, PlayedBrokers) {
        let mut options = SendOptions {
            topic: "t".to_owned(),
            partition: None,
            compression: Compression::None,
            acks: -1,
            is_idempotent: true,
            batch_bytes: 1000,
            buffer_bytes: BUFFER_BYTES,
            retries: 3,
            retry_backoff: Duration::ZERO,
            delivery_timeout: Duration::from_secs(3600),
            skip_refused: false,
            connection: Duration::from_secs(1).into(),
        };
        change(&mut options);
        let (played, threads, answers) = PlayedBrokers::start(&[1, 2]);
        let mut sender = Sender::new(options, cluster(leaders), (threads, answers));
        sender.producer = Some(Producer::new((7, 0)));
        (sender, played)
    }

    fn record() -> NewRecord {
        NewRecord { value: Some("v".into()), ..NewRecord::default() }
    }

    fn refused(code: ErrorCode) -> Attempt {
        Attempt::Refused(ProduceRefusal { code: code.code(), ..ProduceRefusal::default() })
    }

    fn lost() -> Attempt {
        Attempt::Failed { why: "lost".to_owned(), passes: true, may_be_stored: true }
    }

    impl PlayedBrokers {
        /// Returns the partition of the next batch that a broker gets, and its producer id and sequence number.
        fn next(&self, node: i32) -> Option<(i32, i64, i32)> {
            let delivery = self.deliveries[&node].try_recv().ok()?;
            assert_eq!(delivery.address, format!("b{node}:9092"));
            let sequence = delivery.options.sequence.expect("the producer is idempotent");
            Some((delivery.partition, sequence.producer_id, sequence.first))
        }

        fn answer(&self, sender: &mut Sender, answer: Answer) -> Result<(), LineError> {
            self.answers.send(answer).expect("the sender lives");
            sender.proceed()
        }
    }

    #[test]
    fn a_partition_without_a_leader_holds_up_no_other() {
        let (mut sender, brokers) = start(&[-1, 1, 2], |_| {});
        for (line, partition) in [(1, 0), (2, 1), (3, 2), (4, 1)] {
            assert_eq!(sender.add(line, Some(partition), record()), Ok(()));
        }
        assert_eq!(sender.send_all(), Ok(()));
        assert_eq!((brokers.next(1), brokers.next(2)), (Some((1, 7, 0)), Some((2, 7, 0))));
        for partition in [1, 2] {
            assert_eq!(brokers.answer(&mut sender, Answer::Batch(partition, Attempt::Stored)), Ok(()));
        }
        assert_eq!((sender.sent, sender.is_sending()), (3, true));
        assert_eq!(brokers.questions.try_iter().collect::<Vec<_>>(), [Question::Leaders]);
        assert_eq!(brokers.answer(&mut sender, Answer::Leaders(Some(cluster(&[2, 1, 2])))), Ok(()));
        assert_eq!(brokers.next(2), Some((0, 7, 0)));
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, Attempt::Stored)), Ok(()));
        assert_eq!((sender.sent, sender.is_sending()), (4, false));
    }

    #[test]
    fn a_batch_whose_answer_is_lost_is_stored_once() {
        let (mut sender, brokers) = start(&[1], |options| options.skip_refused = true);
        let add = |sender: &mut Sender, line| {
            assert_eq!(sender.add(line, None, record()), Ok(()));
            assert_eq!(sender.send_all(), Ok(()));
        };
        add(&mut sender, 1);
        assert_eq!(brokers.next(1), Some((0, 7, 0)));
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, lost())), Ok(()));
        assert_eq!(brokers.answer(&mut sender, Answer::Leaders(None)), Ok(()));
        assert_eq!(brokers.next(1), Some((0, 7, 0)), "the broker sees that it is the same");
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, Attempt::Stored)), Ok(()));
        add(&mut sender, 2);
        assert_eq!(brokers.next(1), Some((0, 7, 1)));
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, lost())), Ok(()));
        // Other partitions work, and this one has failed for too long.
        (sender.answered, sender.options.delivery_timeout) = (Some(Instant::now()), Duration::ZERO);
        assert_eq!(brokers.answer(&mut sender, Answer::Leaders(None)), Ok(()));
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, lost())), Ok(()));
        assert_eq!((sender.sent, sender.refused), (1, 1));
        add(&mut sender, 3);
        assert_eq!(brokers.next(1), Some((0, 7, 1)), "the second attempt of line 2");
        assert_eq!(brokers.next(1), None, "the broker might take line 3 for line 2");
        assert_eq!(brokers.answer(&mut sender, Answer::Producer(Ok((8, 0)))), Ok(()));
        assert_eq!(brokers.next(1), Some((0, 8, 0)));
    }

    #[test]
    fn lines_after_a_refused_one_are_not_sent() {
        let (mut sender, brokers) = start(&[1], |options| options.batch_bytes = 1);
        for line in 1..=3 {
            assert_eq!(sender.add(line, None, record()), Ok(()));
        }
        assert_eq!(brokers.answer(&mut sender, Answer::Batch(0, Attempt::Stored)), Ok(()));
        let error = brokers.answer(&mut sender, Answer::Batch(0, refused(ErrorCode::InvalidRecord)));
        let error = error.expect_err("the broker has refused line 2");
        assert_eq!((error.line, error.is_disconnected), (2, false));
        assert!(error.why.starts_with("t-0: INVALID_RECORD: "), "{}", error.why);
        assert_eq!(sender.flush_before(2), Ok(()));
        assert_eq!((sender.sent, sender.is_sending()), (1, false));
        assert_eq!([brokers.next(1), brokers.next(1), brokers.next(1)], [Some((0, 7, 0)), Some((0, 7, 1)), None]);
    }

    #[test]
    fn lines_after_a_refused_one_are_not_sent_again() {
        let (mut sender, brokers) = start(&[1, 1], |_| {});
        for (line, partition) in [(1, 1), (2, 0), (3, 1)] {
            assert_eq!(sender.add(line, Some(partition), record()), Ok(()));
        }
        assert_eq!(sender.send_all(), Ok(()));
        let error = brokers.answer(&mut sender, Answer::Batch(0, refused(ErrorCode::InvalidRecord)));
        assert_eq!(error.expect_err("the broker has refused line 2").line, 2);
        // The batch of lines 1 and 3 is divided. The last answer would be that to line 3.
        for attempt in [refused(ErrorCode::MessageTooLarge), Attempt::Stored, Attempt::Stored] {
            brokers.answers.send(Answer::Batch(1, attempt)).expect("the sender lives");
        }
        assert_eq!((sender.flush_before(2), sender.sent, sender.last_line), (Ok(()), 1, 1));
    }

    #[test]
    fn a_batch_is_given_up_after_its_time_or_its_retries() {
        use ErrorCode::{LeaderNotAvailable, MessageTooLarge, NotEnoughReplicas};
        let hour = Duration::from_secs(3600);
        // Each attempt has the same outcome. What is expected: the number of attempts, and whether no broker answers.
        let table = [
            (refused(NotEnoughReplicas), hour, Some((4, false))),
            (refused(MessageTooLarge), hour, Some((1, false))),
            (refused(LeaderNotAvailable), hour, None),
            (refused(LeaderNotAvailable), Duration::ZERO, Some((1, false))),
            (lost(), hour, None),
            (lost(), Duration::ZERO, Some((1, true))),
        ];
        for (attempt, timeout, expected) in table {
            let (mut sender, brokers) = start(&[1], |options| options.delivery_timeout = timeout);
            assert_eq!((sender.add(1, None, record()), sender.send_all()), (Ok(()), Ok(())));
            let mut given_up = None;
            for count in 1..=20 {
                if let Err(error) = brokers.answer(&mut sender, Answer::Batch(0, attempt.clone())) {
                    given_up = Some((count, error.is_disconnected));
                    break;
                }
                assert_eq!(brokers.answer(&mut sender, Answer::Leaders(None)), Ok(()));
            }
            assert_eq!(given_up, expected, "{attempt:?} for {timeout:?}");
        }
    }
}
