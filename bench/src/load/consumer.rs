//! The consumer of all loads: a connection that reads assigned partitions of one leader, without a group.

use super::LoadError;
use super::batch::walk;
use super::connection::Connection;
use super::phases::Phases;
use coreline_connection::{ConnectOptions, FETCH_VERSION, FetchLimits, Positions, fetch_request, fetched};
use kafka_protocol::messages::FetchResponse;
use std::time::Duration;

/// An incremental fetch session, as Kafka's consumer has one.
#[derive(Debug, Default)]
struct Session {
    /// 0 until the broker has created the session.
    id: i32,
    epoch: i32,
    /// The positions that the broker does not know yet.
    changed: Positions,
}

#[derive(Debug)]
pub(super) struct Consumer {
    connection: Connection,
    pub(super) positions: Positions,
    wait: Duration,
    /// Without a session, each request names all partitions.
    session: Option<Session>,
}

impl Consumer {
    /// Connects to the leader of `positions`. Each fetch waits there for up to `wait`.
    pub(super) fn open(
        address: &str,
        options: &ConnectOptions,
        positions: Positions,
        wait: Duration,
    ) -> Result<Self, LoadError> {
        Ok(Self { connection: Connection::open(address, options)?, positions, wait, session: None })
    }

    /// Makes the consumer ask for a fetch session.
    pub(super) fn with_session(self) -> Self {
        Self { session: Some(Session::default()), ..self }
    }

    /// Sends the next fetch.
    pub(super) fn send(&self) -> Result<(), LoadError> {
        let named = self.session.as_ref().filter(|session| session.id != 0).map_or(&self.positions, |s| &s.changed);
        let named = named.iter().map(|(topic, positions)| (&**topic, positions));
        let mut request = fetch_request(named, FetchLimits { wait: self.wait, partition_bytes: 1 << 20 });
        if let Some(Session { id, epoch, .. }) = self.session {
            request = request.with_session_id(id).with_session_epoch(epoch);
        }
        self.connection.send(&request, FETCH_VERSION)
    }

    /// Receives the response to the last fetch, advances the positions, and returns the number of records. After the warm-up of
    /// `phases`, calls `received` with the stamp of each record and the time of its receipt.
    pub(super) fn receive(
        &mut self,
        phases: Option<&Phases>,
        mut received: impl FnMut(u64, u64),
    ) -> Result<u64, LoadError> {
        let response: FetchResponse = self.connection.receive(FETCH_VERSION)?;
        let (now, mut records) = (phases.map_or(0, Phases::now), 0);
        let reads_stamps = phases.is_some_and(|phases| now >= phases.measure_from);
        match (&mut self.session, response.error_code, response.session_id) {
            (None, 0, _) => {}
            (Some(session), 0, id) if id != 0 => {
                *session = Session { id, epoch: session.epoch.wrapping_add(1).max(1), changed: Positions::new() };
            }
            // The broker has not created a session, or has evicted it.
            (Some(session), code, _) if code == 0 || session.id != 0 => *session = Session::default(),
            (_, code, _) => {
                return Err(LoadError::Refused { what: format!("fetch from {}", self.connection.address), code });
            }
        }
        for part in fetched(response) {
            if part.error_code != 0 {
                let what = format!("fetch of {}-{}", part.topic, part.partition);
                return Err(LoadError::Refused { what, code: part.error_code });
            }
            let contents = walk(&part.batches, reads_stamps, |stamp| received(stamp, now));
            records += contents.records;
            let Some(next) = contents.next_offset else { continue };
            if let Some(session) = &mut self.session {
                session.changed.entry(part.topic.clone()).or_default().insert(part.partition, next);
            }
            self.positions.entry(part.topic).or_default().insert(part.partition, next);
        }
        Ok(records)
    }
}
