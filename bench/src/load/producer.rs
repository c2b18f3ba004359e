//! The producer of all loads: a connection with several Produce requests in flight. Each load decides what it sends and when,
//! and what it measures. Nothing is sent again: a refused batch ends the run.

use super::LoadError;
use super::connection::Connection;
use super::pending_requests::PendingRequests;
use coreline_connection::{ConnectOptions, produced};
use kafka_protocol::messages::ProduceRequest;
use std::ops::Range;

/// The version of Produce requests. It identifies topics by name, and every broker since Kafka 2.4 supports it.
pub(super) const PRODUCE_VERSION: i16 = 9;

/// The records of a request whose response is pending.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    /// Their numbers, counted per connection.
    pub(super) numbers: Range<u64>,
    /// The send time, in nanoseconds since the start.
    pub(super) at: u64,
}

/// `T` is what the load remembers of a request until it is acknowledged.
#[derive(Debug)]
pub(super) struct Producer<T = Sent> {
    pub(super) connection: Connection,
    pending: PendingRequests<T>,
    in_flight: usize,
}

impl<T: Clone + Send> Producer<T> {
    /// Connects to a leader, which gets at most `in_flight` requests at a time.
    pub(super) fn open(address: &str, options: &ConnectOptions, in_flight: usize) -> Result<Self, LoadError> {
        Ok(Self { connection: Connection::open(address, options)?, pending: PendingRequests::default(), in_flight })
    }

    /// Runs `send` on this thread, and receives on a thread for each producer. That thread calls the producer's function for
    /// each acknowledged request. Returns when `send` has ended and all its requests are acknowledged.
    pub(super) fn run<'a>(
        producers: impl IntoIterator<Item = (&'a Self, impl FnMut(T) + Send)>,
        send: impl FnOnce() -> Result<(), LoadError>,
    ) -> Result<(), LoadError>
    where
        T: 'a,
    {
        std::thread::scope(|scope| {
            let start = |(producer, acknowledged): (&'a Self, _)| {
                let receive = move || {
                    let received = producer.receive(acknowledged);
                    // The sender must not wait for a receiver that has ended.
                    producer.pending.close();
                    received
                };
                (producer, scope.spawn(receive))
            };
            let receivers: Vec<_> = producers.into_iter().map(start).collect();
            let sent = send();
            for (producer, _) in &receivers {
                producer.pending.close();
                if sent.is_err() {
                    producer.connection.shutdown();
                }
            }
            receivers.into_iter().map(|(_, thread)| thread.join().expect("a receiver thread")).fold(sent, Result::and)
        })
    }

    /// Waits until a request can be sent at once. Returns false if the receiver has failed, which then returns the error.
    pub(super) fn wait_for_room(&self) -> bool {
        self.pending.wait_for_room(self.in_flight)
    }

    /// Waits for room, and sends a request that has a response. Returns false if the receiver has failed.
    pub(super) fn send(&self, request: &ProduceRequest, sent: T) -> Result<bool, LoadError> {
        if !self.pending.push(self.in_flight, sent) {
            return Ok(false);
        }
        self.connection.send(request, PRODUCE_VERSION).map(|()| true)
    }

    fn receive(&self, mut acknowledged: impl FnMut(T)) -> Result<(), LoadError> {
        while let Some(sent) = self.pending.first() {
            receive_acknowledgement(&self.connection)?;
            acknowledged(sent);
            self.pending.remove_first();
        }
        Ok(())
    }
}

/// Receives the response to a Produce request. Fails if a partition has not taken its batch.
pub(super) fn receive_acknowledgement(connection: &Connection) -> Result<(), LoadError> {
    produced(&connection.receive(PRODUCE_VERSION)?).try_for_each(|(topic, partition, fate)| match fate {
        Ok(_) => Ok(()),
        Err(refusal) => Err(LoadError::Refused { what: format!("produce to {topic}-{partition}"), code: refusal.code }),
    })
}
