//! Sends a number of records in batches, as a normal producer does, and reports the latency of each.
//! `kafka-producer-perf-test` uses it.
//!
//! One thread fills the batches. Each leader has a connection, and a thread that receives its responses.

use super::LoadError;
use super::batch::now_ms;
use super::producer::{PRODUCE_VERSION, Producer};
use super::topics::{serving_leaders, wait_until_ready};
use bytes::Bytes;
use coreline_connection::{
    Client, Compression, ConnectOptions, NewRecord, ProducerSequence, encode_batch, produce_request,
};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Bytes of a record besides its value, about.
const RECORD_OVERHEAD: usize = 12;

/// What to send, and how.
#[derive(Clone, Debug)]
pub struct RecordLoad {
    /// The brokers, separated by commas.
    pub servers: String,
    /// Settings of the connections.
    pub connection: ConnectOptions,
    /// The topic; the broker may create it.
    pub topic: String,
    /// The number of records.
    pub records: u64,
    /// Records per second; `None` sends as fast as possible.
    pub rate: Option<f64>,
    /// The codec of the batches.
    pub compression: Compression,
    /// Acknowledgements to wait for: 0, 1 or -1 (all).
    pub acks: i16,
    /// Numbers the batches, so that the broker can refuse duplicates. Needs the acknowledgements of all replicas.
    pub is_idempotent: bool,
    /// A batch is sent when it has this size.
    pub batch_bytes: usize,
    /// The longest time that a record waits for its batch to fill.
    pub linger: Duration,
    /// Number of unanswered requests per connection.
    pub in_flight: usize,
}

/// A record that the broker has acknowledged; with acks 0, one that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// The number of the record, from 0.
    pub number: u64,
    /// Bytes of its value.
    pub bytes: usize,
    /// The time at which it was ready to be sent.
    pub ready: Instant,
    /// The time of its acknowledgement.
    pub acknowledged: Instant,
}

/// Number, size and time of a record.
type Mark = (u64, usize, Instant);

struct Leaders {
    producers: Vec<Producer<Arc<[Mark]>>>,
    /// The partitions, each with the index of its leader's producer.
    partitions: Vec<(i32, usize)>,
    /// The place of an idempotent producer's first batch in each partition.
    start: Option<ProducerSequence>,
}

impl RecordLoad {
    /// Sends the records. `value` returns the value of a record by its number. Calls `acknowledged` with the records of
    /// each batch, from several threads.
    ///
    /// # Errors
    /// See [`LoadError`]. A single failed record ends the run.
    pub fn run(
        &self,
        value: impl FnMut(u64) -> Bytes,
        acknowledged: &(dyn Fn(&[Acknowledged]) + Sync),
    ) -> Result<(), LoadError> {
        self.send(&self.prepare()?, value, acknowledged)
    }

    fn send(
        &self,
        leaders: &Leaders,
        value: impl FnMut(u64) -> Bytes,
        acknowledged: &(dyn Fn(&[Acknowledged]) + Sync),
    ) -> Result<(), LoadError> {
        let sequences = vec![leaders.start; leaders.partitions.len()];
        let mut sender = Sender { load: self, leaders, sequences, turn: 0, open: OpenBatch::default(), acknowledged };
        let report = |marks: Arc<[Mark]>| acknowledged(&acknowledged_now(&marks));
        Producer::run(leaders.producers.iter().map(|producer| (producer, report)), || sender.send_all(value))
    }

    /// Waits until all partitions have a leader that answers, and connects to the leaders.
    fn prepare(&self) -> Result<Leaders, LoadError> {
        let (mut client, topic) = (Client::connect(&self.servers, &self.connection)?, self.topic.as_str());
        let leaders = wait_until_ready(|| {
            serving_leaders(&client.metadata_or_create(topic)?, &self.connection, &[topic], usize::MAX)
        })?;
        let refused = |code| LoadError::Refused { what: "get a producer id".to_owned(), code };
        let is_idempotent = self.is_idempotent && self.acks == -1;
        let identity = if is_idempotent { Some(client.init_producer()?.map_err(refused)?) } else { None };
        let (mut producers, mut partitions) = (Vec::new(), Vec::new());
        for (address, led) in leaders {
            partitions.extend(led.iter().map(|(_, index)| (*index, producers.len())));
            producers.push(Producer::open(&address, &self.connection, self.in_flight)?);
        }
        partitions.sort_unstable();
        Ok(Leaders { producers, partitions, start: identity.map(ProducerSequence::start) })
    }
}

fn acknowledged_now(marks: &[Mark]) -> Vec<Acknowledged> {
    let acknowledged = Instant::now();
    marks.iter().map(|&(number, bytes, ready)| Acknowledged { number, bytes, ready, acknowledged }).collect()
}

/// The batch that is filled.
#[derive(Default)]
struct OpenBatch {
    records: Vec<NewRecord>,
    marks: Vec<Mark>,
    bytes: usize,
}

/// Fills batches and sends them, one partition after the other.
struct Sender<'a> {
    load: &'a RecordLoad,
    leaders: &'a Leaders,
    /// The place of the next batch in each partition.
    sequences: Vec<Option<ProducerSequence>>,
    /// The index of the next batch's partition.
    turn: usize,
    open: OpenBatch,
    acknowledged: &'a (dyn Fn(&[Acknowledged]) + Sync),
}

impl Sender<'_> {
    /// Sends all records. Ends early if a receiver has failed, which returns the error.
    fn send_all(&mut self, mut value: impl FnMut(u64) -> Bytes) -> Result<(), LoadError> {
        let started = Instant::now();
        for number in 0..self.load.records {
            if let Some(rate) = self.load.rate {
                // An absurdly low rate must not exceed what the clock can represent.
                let due = Duration::try_from_secs_f64(number as f64 / rate).unwrap_or(Duration::from_secs(1 << 32));
                if !self.wait_until(started + due)? {
                    return Ok(());
                }
            }
            let value = value(number);
            self.open.bytes += value.len() + RECORD_OVERHEAD;
            self.open.marks.push((number, value.len(), Instant::now()));
            self.open.records.push(NewRecord { value: Some(value), timestamp_ms: now_ms(), ..NewRecord::default() });
            if self.open.bytes >= self.load.batch_bytes && !self.send_batch()? {
                return Ok(());
            }
        }
        self.send_batch().map(drop)
    }

    /// Waits until the next record is due. Meanwhile sends the open batch if it has waited long enough. Returns false
    /// if a receiver has failed.
    fn wait_until(&mut self, due: Instant) -> Result<bool, LoadError> {
        let sleep_until = |time: Instant| std::thread::sleep(time.saturating_duration_since(Instant::now()));
        if let Some((_, _, oldest)) = self.open.marks.first() {
            let longest = *oldest + self.load.linger;
            if longest <= due {
                sleep_until(longest);
                if !self.send_batch()? {
                    return Ok(false);
                }
            }
        }
        sleep_until(due);
        Ok(true)
    }

    /// Sends the open batch, if it has records. Returns false if a receiver has failed.
    fn send_batch(&mut self) -> Result<bool, LoadError> {
        let OpenBatch { records, marks, .. } = std::mem::take(&mut self.open);
        if records.is_empty() {
            return Ok(true);
        }
        let turn = self.turn;
        self.turn = (turn + 1) % self.leaders.partitions.len();
        let (partition, leader) = self.leaders.partitions[turn];
        let (producer, sequence) = (&self.leaders.producers[leader], self.sequences[turn]);
        self.sequences[turn] = sequence.map(|sequence| sequence.after(records.len()));
        let batch = encode_batch(&records, self.load.compression, sequence)
            .map_err(|why| LoadError::Workload(why.into_message()))?;
        let request = produce_request(self.load.acks, [(&*self.load.topic, [(partition, batch)])]);
        if self.load.acks != 0 {
            return producer.send(&request, marks.into());
        }
        producer.connection.send(&request, PRODUCE_VERSION)?;
        (self.acknowledged)(&acknowledged_now(&marks));
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
    use kafka_protocol::messages::{ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader};
    use kafka_protocol::protocol::{Decodable, Encodable};
    use kafka_protocol::records::RecordBatchDecoder;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::sync::Mutex;

    /// The sequence and the number of records of each batch.
    type Batches = Vec<(i32, usize)>;

    /// Answers Produce requests, the `fail`th one with an error. Returns the batches.
    fn answer(mut stream: TcpStream, fail: usize) -> Batches {
        let mut batches = Vec::new();
        while let Ok(mut frame) = coreline_connection::read_frame(&mut stream) {
            let header = RequestHeader::decode(&mut frame, 2).expect("a header");
            let request = ProduceRequest::decode(&mut frame, PRODUCE_VERSION).expect("a request");
            let data = &request.topic_data[0].partition_data[0];
            let mut bytes = data.records.clone().expect("a batch");
            let set = RecordBatchDecoder::decode(&mut bytes).expect("a valid batch");
            batches.push((set.records[0].sequence, set.records.len()));
            let error_code = if batches.len() == fail { 87 } else { 0 };
            let partition = PartitionProduceResponse::default().with_index(data.index).with_error_code(error_code);
            let topic = TopicProduceResponse::default().with_partition_responses(vec![partition]);
            let mut response = vec![0; 4];
            let id = ResponseHeader::default().with_correlation_id(header.correlation_id);
            id.encode(&mut response, 1).expect("encodes");
            let body = ProduceResponse::default().with_responses(vec![topic]);
            body.encode(&mut response, PRODUCE_VERSION).expect("encodes");
            let size = response.len() as u32 - 4;
            response[..4].copy_from_slice(&size.to_be_bytes());
            stream.write_all(&response).expect("sent");
        }
        batches
    }

    /// Sends 10 records of 100 bytes in batches of 300. Returns the result, the acknowledged numbers and the batches.
    fn run(fail: usize) -> (Result<(), LoadError>, Vec<u64>, Batches) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let broker = std::thread::spawn(move || answer(listener.accept().expect("a connection").0, fail));
        let load = RecordLoad {
            servers: address.clone(),
            connection: crate::load::TIMEOUT.into(),
            topic: "t".to_owned(),
            records: 10,
            rate: None,
            compression: Compression::None,
            acks: -1,
            is_idempotent: true,
            batch_bytes: 300,
            linger: Duration::ZERO,
            in_flight: 2,
        };
        let producers = vec![Producer::open(&address, &load.connection, load.in_flight).expect("connects")];
        let leaders = Leaders { producers, partitions: vec![(0, 0)], start: Some(ProducerSequence::start((7, 0))) };
        let numbers = Mutex::new(Vec::new());
        let acknowledged = |batch: &[Acknowledged]| {
            assert!(batch.iter().all(|record| record.bytes == 100 && record.ready <= record.acknowledged));
            numbers.lock().expect("no panic").extend(batch.iter().map(|record| record.number));
        };
        let done = load.send(&leaders, |_| vec![b'x'; 100].into(), &acknowledged);
        drop(leaders);
        (done, numbers.into_inner().expect("no panic"), broker.join().expect("the broker answers"))
    }

    #[test]
    fn all_records_are_sent_in_batches() {
        let (done, numbers, batches) = run(usize::MAX);
        done.expect("all are acknowledged");
        assert_eq!(numbers, (0..10).collect::<Vec<_>>());
        assert_eq!(batches, [(0, 3), (3, 3), (6, 3), (9, 1)]);
    }

    #[test]
    fn a_refused_batch_ends_the_run() {
        let (done, numbers, _) = run(2);
        assert!(matches!(done, Err(LoadError::Refused { code: 87, .. })), "{done:?}");
        assert_eq!(numbers, [0, 1, 2]);
    }
}
