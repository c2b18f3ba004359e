//! Fetches new records from one core of a leader, on one connection.
//!
//! [`FetchPace`] decides about requests. The records of light clients are committed and acknowledged first.

use super::{Disconnect, Fetcher, Follower, Purpose, Received};
use crate::peers::Connection;
use coreline_cluster::replication::fetch_pace::{FetchPace, InProgress, Response, SHORT_COMMIT_BYTES, Wanted};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::replica_fetch::{
    LIGHT, ONLY_LIGHT, ReplicaFetchPartition, ReplicaFetchResponse, STREAMING,
};
use coreline_store::LeadingGap;
use futures_util::future::LocalBoxFuture;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// A response whose records are being committed.
struct Commit {
    done: LocalBoxFuture<'static, Vec<Received>>,
    bytes: usize,
    /// It may finish before earlier ones. A log commits in order, so their records of its partitions are committed by then.
    overtakes: bool,
}

enum Event {
    Committed(Vec<Received>),
    Response(Result<ReplicaFetchResponse, Disconnect>),
    /// A request is due.
    Request(Wanted),
    /// A partition has joined.
    Joined,
}

/// What is in progress on a connection, oldest first.
#[derive(Default)]
struct InFlight<'a> {
    requests: VecDeque<LocalBoxFuture<'a, Result<ReplicaFetchResponse, Disconnect>>>,
    commits: VecDeque<Commit>,
    pace: FetchPace,
    /// Partitions that have gone to another connection. The first `left_requests` requests may carry positions of them, which
    /// the leader would take for newer than those on that connection.
    left: Vec<PartitionId>,
    left_requests: usize,
}

impl InFlight<'_> {
    fn progress(&self) -> InProgress {
        let bytes = self.commits.iter().map(|commit| commit.bytes).sum();
        InProgress { requests: self.requests.len(), commits: self.commits.len(), bytes }
    }

    /// Completed work comes before the next request. Otherwise, while producers write, two requests would take turns for ever.
    fn poll_event(&mut self, has_changes: bool, cx: &mut Context<'_>) -> Option<Event> {
        for (at, commit) in self.commits.iter_mut().enumerate().filter(|(at, commit)| *at == 0 || commit.overtakes) {
            if let Poll::Ready(received) = commit.done.as_mut().poll(cx) {
                self.commits.remove(at);
                return Some(Event::Committed(received));
            }
        }
        if let Some(request) = self.requests.front_mut()
            && let Poll::Ready(response) = request.as_mut().poll(cx)
        {
            self.requests.pop_front();
            return Some(Event::Response(response));
        }
        self.pace.due(self.progress(), has_changes).map(Event::Request)
    }
}

impl Follower {
    /// Fetches on one connection until it ends, or nothing is left to fetch.
    pub(super) async fn keep_up_on(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        connection: &Connection,
    ) -> Result<(), Disconnect> {
        fetcher.following.borrow_mut().begin();
        fetcher.heard.replace(connection.heard());
        let bytes_max = self.response_bytes_max().unsigned_abs() as usize;
        let is_backlog = fetcher.purpose == Purpose::Backlog;
        let pace = match is_backlog {
            true => FetchPace::for_backlog(bytes_max, self.part_bytes() as usize),
            false => FetchPace::new(bytes_max),
        };
        let mut in_flight = InFlight { pace, ..InFlight::default() };
        let ended = self.exchange(fetcher, connection, &mut in_flight).await;
        // The next connection tells the leader all positions.
        for commit in in_flight.commits {
            fetcher.waits_since.set(None);
            self.finish(fetcher, commit.done.await);
        }
        if is_backlog && ended.is_ok() && fetcher.is_empty() {
            self.end_backlog_session(fetcher, connection).await;
        }
        in_flight.left.into_iter().for_each(|id| self.resend_position(id, fetcher.leader));
        ended
    }

    /// Lets partitions leave the connection for backlogs after a response, and repeats the positions of those that have left.
    fn release(self: &Rc<Self>, fetcher: &Fetcher, in_flight: &mut InFlight<'_>) {
        in_flight.left_requests = in_flight.left_requests.saturating_sub(1);
        if in_flight.left_requests == 0 {
            in_flight.left.drain(..).for_each(|id| self.resend_position(id, fetcher.leader));
        }
        let leaving = self.release_backlog(fetcher);
        if !leaving.is_empty() {
            in_flight.left.extend(leaving);
            in_flight.left_requests = in_flight.requests.len();
        }
    }

    async fn exchange<'a>(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        connection: &'a Connection,
        in_flight: &mut InFlight<'a>,
    ) -> Result<(), Disconnect> {
        let is_backlog = fetcher.purpose == Purpose::Backlog;
        let request = |wanted| {
            let max_bytes = match wanted {
                Wanted::All(bytes) => i32::try_from(bytes).unwrap_or(i32::MAX),
                Wanted::Light => ONLY_LIGHT,
            };
            let options = if is_backlog { self.backlog_options(max_bytes) } else { self.keep_up_options(max_bytes) };
            Box::pin(self.request(fetcher, connection, STREAMING, options))
        };
        in_flight.requests.push_back(request(Wanted::All(in_flight.pace.response_bytes())));
        let mut has_sent_notice = self.is_leaving.get();
        loop {
            let since = || fetcher.waits_since.get().unwrap_or_else(|| self.shard.runtime.now());
            fetcher.waits_since.set((!in_flight.requests.is_empty()).then(since));
            let mut joined = pin!(fetcher.joined.notified());
            let owes_notice = self.is_leaving.get() && !has_sent_notice;
            let has_changes = || owes_notice || fetcher.following.borrow().has_changes();
            let event = poll_fn(|cx| match in_flight.poll_event(has_changes(), cx) {
                Some(event) => Poll::Ready(event),
                None => joined.as_mut().poll(cx).map(|()| Event::Joined),
            });
            match event.await {
                Event::Committed(received) => self.finish(fetcher, received),
                Event::Response(response) => match self.begin_commit(fetcher, response?, in_flight).await {
                    Err(Disconnect::Moved) => {
                        // A second request has gone to the right core, but does not begin a session.
                        for request in in_flight.requests.drain(..) {
                            let _ = request.await;
                        }
                        fetcher.following.borrow_mut().begin();
                    }
                    Ok(()) if is_backlog => self.release(fetcher, in_flight),
                    begun => begun?,
                },
                Event::Request(wanted) => {
                    if connection.is_used_up() || fetcher.following.borrow().is_empty() {
                        return Ok(());
                    }
                    in_flight.pace.sent(wanted);
                    in_flight.requests.push_back(request(wanted));
                    has_sent_notice = self.is_leaving.get();
                }
                Event::Joined => {}
            }
        }
    }

    async fn begin_commit(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        mut response: ReplicaFetchResponse,
        in_flight: &mut InFlight<'_>,
    ) -> Result<(), Disconnect> {
        let store = &self.shard.store;
        let now = self.shard.runtime.now();
        let is_light = |fetched: &ReplicaFetchPartition| fetched.lag_bytes == LIGHT;
        let all = &response.partitions;
        let committing = in_flight.progress().bytes;
        fetcher.told_of_stall.set(all.last().is_some_and(ReplicaFetchPartition::is_stall_notice).then_some(now));
        let received = Response {
            bytes: record_bytes(all),
            has_light: all.iter().any(is_light),
            has_more: all.iter().any(|fetched| fetched.lag_bytes > 0),
            waits: store.is_committing(fetcher.leader.disk),
        };
        let bytes_max = self.response_bytes_max().unsigned_abs() as usize;
        in_flight.pace.received(now.since_start(), received, committing, bytes_max);
        for fetched in all.iter().filter(|fetched| is_light(fetched)) {
            store.log(PartitionId { topic: TopicId(fetched.topic), index: PartitionIndex(fetched.index) }).favour(now);
        }
        // Few records are committed in one group, and acknowledged by one request.
        if received.has_light && received.bytes + committing > SHORT_COMMIT_BYTES {
            let partitions = response.partitions.extract_if(.., |fetched| is_light(fetched)).collect();
            let light = ReplicaFetchResponse { error_code: response.error_code, partitions };
            let commit = self.add_records(fetcher, light).await?;
            in_flight.commits.extend(commit.map(|commit| Commit { overtakes: true, ..commit }));
        }
        in_flight.commits.extend(self.add_records(fetcher, response).await?);
        Ok(())
    }

    /// Adds the records of a response to the logs. Returns `None` if it has no partitions.
    async fn add_records(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        response: ReplicaFetchResponse,
    ) -> Result<Option<Commit>, Disconnect> {
        let bytes = record_bytes(&response.partitions);
        let has_partitions = !response.partitions.is_empty();
        let done = self.receive(fetcher, response, LeadingGap::Refuse).await?;
        Ok(has_partitions.then(|| Commit { done: Box::pin(done), bytes, overtakes: false }))
    }
}

fn record_bytes(partitions: &[ReplicaFetchPartition]) -> usize {
    partitions.iter().map(|fetched| fetched.records.len()).sum()
}
