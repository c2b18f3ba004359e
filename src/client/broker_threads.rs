//! Threads that talk to brokers for the sender of records: one for each broker, so that one that does not answer holds
//! up no other, and one for questions that any broker answers. They end with the process.

use super::leaders::Leaders;
use coreline_connection::{
    Client, ClientError, ClientResult, Cluster, ConnectOptions, NewRecord, ProduceOptions, ProduceRefusal,
};
use coreline_formats::error_code::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

/// The broker may have closed a connection that was not used for this time.
const IDLE: Duration = Duration::from_secs(1);

/// A batch to send.
#[derive(Debug)]
pub(crate) struct Delivery {
    /// The `host:port` of the partition's leader.
    pub address: String,
    pub partition: i32,
    pub records: Arc<Vec<NewRecord>>,
    pub options: ProduceOptions,
}

/// What came of an attempt to send a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// The broker has stored it.
    Stored,
    /// The broker has refused it.
    Refused(ProduceRefusal),
    /// The broker has not answered.
    Failed {
        why: String,
        /// True if the next attempt may succeed.
        passes: bool,
        /// True if only the answer may have been lost.
        may_be_stored: bool,
    },
}

/// A question that any broker answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// Who leads the partitions of the topic?
    Leaders,
    /// Which id has a new idempotent producer?
    ProducerId,
}

/// What a thread has found out.
#[derive(Debug)]
pub(crate) enum Answer {
    /// What came of the batch of a partition.
    Batch(i32, Attempt),
    /// The newest metadata; `None` if no broker has answered.
    Leaders(Option<Cluster>),
    /// The id and the epoch of a new producer, or why there are none.
    Producer(Result<(i64, i16), Attempt>),
}

/// The sending ends of the threads' channels.
#[derive(Debug)]
pub(crate) struct BrokerThreads {
    topic: String,
    connection: ConnectOptions,
    /// By node id.
    brokers: BTreeMap<i32, Sender<Delivery>>,
    questions: Sender<Question>,
    answers: Sender<Answer>,
}

impl BrokerThreads {
    /// Starts the thread for questions. Returns where the answers of all threads arrive.
    pub(crate) fn start(leaders: Leaders, topic: &str, connection: &ConnectOptions) -> (Self, Receiver<Answer>) {
        let (threads, asked, received) = Self::new(topic, connection);
        let (topic, answers) = (topic.to_owned(), threads.answers.clone());
        std::thread::spawn(move || answer_questions(leaders, &topic, &asked, &answers));
        (threads, received)
    }

    fn new(topic: &str, connection: &ConnectOptions) -> (Self, Receiver<Question>, Receiver<Answer>) {
        let ((questions, asked), (answers, received)) = (channel(), channel());
        let (topic, connection) = (topic.to_owned(), connection.clone());
        (Self { topic, connection, brokers: BTreeMap::new(), questions, answers }, asked, received)
    }

    /// Has a batch sent by the thread of a broker. Starts the thread with the first batch.
    pub(crate) fn deliver(&mut self, node: i32, delivery: Delivery) {
        let thread = self.brokers.entry(node).or_insert_with(|| {
            let (deliveries, received) = channel();
            let (topic, connection) = (self.topic.clone(), self.connection.clone());
            let answers = self.answers.clone();
            std::thread::spawn(move || deliver_all(&topic, &connection, IDLE, &received, &answers));
            deliveries
        });
        thread.send(delivery).expect("the thread ends after this channel");
    }

    pub(crate) fn ask(&self, question: Question) {
        self.questions.send(question).expect("the thread ends after this channel");
    }
}

/// Sends batches to one broker.
fn deliver_all(
    topic: &str,
    connection: &ConnectOptions,
    idle: Duration,
    deliveries: &Receiver<Delivery>,
    answers: &Sender<Answer>,
) {
    let mut open: Option<(Client, Instant)> = None;
    while let Ok(Delivery { address, partition, records, options }) = deliveries.recv() {
        // A broker may come back with another address. After an error, the connection is closed.
        let known = open.take().filter(|(client, _)| client.address() == address);
        let known = known.and_then(|(client, used)| {
            let may_be_closed = options.acks == 0 && used.elapsed() >= idle;
            if may_be_closed { still_open(client) } else { Some(client) }
        });
        let client = known.map_or_else(|| Client::connect(&address, connection), Ok);
        let attempt = attempt(client.and_then(|mut client| {
            let produced = client.produce(topic, partition, &records, options)?;
            open = Some((client, Instant::now()));
            Ok(produced)
        }));
        let mut done = vec![(partition, attempt.clone())];
        if let Attempt::Failed { why, passes: true, .. } = attempt {
            // The others that wait for this broker would fail in the same way, each after the same time.
            let failed = Attempt::Failed { why, passes: true, may_be_stored: false };
            done.extend(deliveries.try_iter().map(|delivery| (delivery.partition, failed.clone())));
        }
        for (partition, attempt) in done {
            if answers.send(Answer::Batch(partition, attempt)).is_err() {
                return;
            }
        }
    }
}

/// Returns a connection if the broker still answers there. The system takes one more request for a connection that the
/// broker has closed: a batch that has no response would be lost, and nobody would know.
fn still_open(mut client: Client) -> Option<Client> {
    client.metadata(Some(&[])).is_ok().then_some(client)
}

fn attempt(produced: ClientResult<Result<i64, ProduceRefusal>>) -> Attempt {
    match produced {
        // A broker that knows the batch's number has stored it before.
        Ok(Err(refusal)) if refusal.code != ErrorCode::DuplicateSequenceNumber.code() => Attempt::Refused(refusal),
        Ok(_) => Attempt::Stored,
        Err(error) => failed(&error, matches!(error, ClientError::Io { .. })),
    }
}

fn failed(error: &ClientError, may_be_stored: bool) -> Attempt {
    Attempt::Failed { why: error.to_string(), passes: error.is_disconnect(), may_be_stored }
}

fn answer_questions(mut leaders: Leaders, topic: &str, questions: &Receiver<Question>, answers: &Sender<Answer>) {
    while let Ok(question) = questions.recv() {
        let answer = match question {
            Question::Leaders => Answer::Leaders(leaders.refresh(Some(&[topic])).cloned().ok()),
            Question::ProducerId => Answer::Producer(match leaders.call_any(Client::init_producer) {
                Ok(Ok(producer)) => Ok(producer),
                Ok(Err(code)) => Err(Attempt::Refused(ProduceRefusal { code, ..ProduceRefusal::default() })),
                Err(error) => Err(failed(&error, false)),
            }),
        };
        if answers.send(answer).is_err() {
            return;
        }
    }
}

/// The other ends of the channels, for a test that answers in the place of the brokers.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct PlayedBrokers {
    pub deliveries: BTreeMap<i32, Receiver<Delivery>>,
    pub questions: Receiver<Question>,
    pub answers: Sender<Answer>,
}

#[cfg(test)]
impl PlayedBrokers {
    /// Returns channels without threads for brokers with these node ids.
    pub(crate) fn start(nodes: &[i32]) -> (Self, BrokerThreads, Receiver<Answer>) {
        let connection = std::time::Duration::from_secs(1).into();
        let (mut threads, questions, received) = BrokerThreads::new("t", &connection);
        let mut deliveries = BTreeMap::new();
        for node in nodes {
            let (deliver, delivered) = channel();
            threads.brokers.insert(*node, deliver);
            deliveries.insert(*node, delivered);
        }
        (Self { deliveries, questions, answers: threads.answers.clone() }, threads, received)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::old_kafka::answer;
    use bytes::Bytes;
    use coreline_connection::{Compression, Route};
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};
    use std::io;
    use std::sync::Mutex;

    /// A broker that takes batches, and has closed the connection when it is asked for anything else. It notes the APIs.
    #[derive(Debug, Default)]
    struct Closing(Mutex<Vec<i16>>);

    impl Route for Closing {
        fn ask(&self, _address: &str, request: &[u8], _within: Duration) -> io::Result<Bytes> {
            let api = i16::from_be_bytes([request[4], request[5]]);
            self.0.lock().expect("no panic").push(api);
            let known = |api: ApiKey| ApiVersion::default().with_api_key(api as i16).with_max_version(9);
            match ApiKey::try_from(api) {
                Ok(ApiKey::ApiVersions) => {
                    let known = [ApiKey::Produce, ApiKey::Metadata].map(known);
                    Ok(answer(request, &ApiVersionsResponse::default().with_api_keys(known.into())))
                }
                Ok(ApiKey::Produce) => Ok(Bytes::new()),
                _ => Err(io::ErrorKind::ConnectionReset.into()),
            }
        }
    }

    #[test]
    fn a_batch_without_a_response_is_not_sent_to_a_closed_connection() {
        let broker = Arc::new(Closing::default());
        let route: Arc<dyn Route> = broker.clone();
        let connection = ConnectOptions { route: Some(route), ..Duration::from_secs(60).into() };
        let ((deliver, deliveries), (answers, answered)) = (channel(), channel());
        for _ in 0..2 {
            let options = ProduceOptions { compression: Compression::None, acks: 0, sequence: None };
            let (address, records) = ("b:1".to_owned(), Arc::new(vec![NewRecord::default()]));
            deliver.send(Delivery { address, partition: 0, records, options }).expect("the receiver lives");
        }
        drop(deliver);
        deliver_all("t", &connection, Duration::ZERO, &deliveries, &answers);
        let is_stored = |answer: Answer| matches!(answer, Answer::Batch(0, Attempt::Stored));
        assert_eq!(answered.try_iter().map(is_stored).collect::<Vec<_>>(), [true, true]);
        let asked = [ApiKey::ApiVersions, ApiKey::Produce, ApiKey::Metadata, ApiKey::ApiVersions, ApiKey::Produce];
        assert_eq!(*broker.0.lock().expect("no panic"), asked.map(|api| api as i16));
    }
}
