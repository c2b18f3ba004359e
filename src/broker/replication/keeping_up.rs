//! Fetches new records from one core of a leader, on one connection.
//!
//! A position is an acknowledgement, so a request follows each commit. If a request is already waiting at the leader, the
//! leader answers it as soon as it sees the next one.
//!
//! An idle follower sends nothing else: one request and one response for each commit. A busy one also asks for more as soon as
//! a response arrives, so that its next group commit has all records up to then. That needs a leader that
//! [streams](STREAMING). While the leader has more than a response can hold, as on a long link, further requests go ahead.
//!
//! Partitions with few new records are committed and acknowledged first, so that light clients do not wait for heavy ones.

use super::Replication;
use super::following::{End, Fetcher, Received};
use crate::peers::Connection;
use coreline_io::Runtime;
use coreline_pure::fair_share::load_meter::LIGHT_REQUEST_BYTES;
use coreline_pure::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_pure::protocol::replica_fetch::{ReplicaFetchResponse, ReplicaNews, STREAMING};
use coreline_store::LeadingGap;
use futures_util::future::LocalBoxFuture;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// The most responses whose records are being committed. With `replica.fetch.response.max.bytes`, it bounds the memory that
/// a hung disk holds.
const COMMITS_MAX: usize = 256;
/// The most requests that go ahead. With 1 MiB of a partition in each response, they fill 20 ms at 400 MB/s.
const AHEAD_MAX: usize = 8;
/// Many small partitions together are a heavy client, too: none of them is light if a response has more than this of them.
const LIGHT_RESPONSE_BYTES: usize = 2 * LIGHT_REQUEST_BYTES;

/// A response whose records are being committed.
struct Commit {
    done: LocalBoxFuture<'static, Vec<Received>>,
    bytes: usize,
    /// It may finish before earlier ones. A log commits in order, so their records of its partitions are committed by then.
    overtakes: bool,
}

enum Event {
    Committed(Vec<Received>),
    Response(Result<ReplicaFetchResponse, End>),
    /// A request is due.
    Request,
    /// A partition has joined.
    Joined,
}

/// What is in progress on a connection, oldest first.
#[derive(Default)]
struct InFlight<'a> {
    /// At most 2 more than `ahead`.
    requests: VecDeque<LocalBoxFuture<'a, Result<ReplicaFetchResponse, End>>>,
    commits: VecDeque<Commit>,
    streams: bool,
    /// No request is sent while so many bytes are being committed.
    bytes_max: usize,
    /// The last response had to wait for another commit, or the leader had more than it could send.
    is_busy: bool,
    /// The number of requests that are sent without waiting for responses or commits.
    ahead: usize,
}

impl InFlight<'_> {
    /// Returns true if the next response is handled when it arrives. Only a stream continues after uncommitted records.
    fn awaits_response(&self) -> bool {
        !self.requests.is_empty() && (self.streams || self.commits.is_empty())
    }

    fn request_is_due(&self, has_changes: bool) -> bool {
        let has_room = self.commits.is_empty()
            || self.streams && self.commits.len() < COMMITS_MAX && self.committing_bytes() < self.bytes_max;
        has_room
            && match self.requests.len() {
                0 => has_changes || self.commits.is_empty() || self.is_busy,
                sent => sent <= self.ahead || sent == self.ahead + 1 && has_changes,
            }
    }

    fn committing_bytes(&self) -> usize {
        self.commits.iter().map(|commit| commit.bytes).sum()
    }

    /// Adjusts the requests that go ahead to a response with `bytes` of records. `has_more`: the leader could not send all.
    fn note_response(&mut self, bytes: usize, has_more: bool) {
        self.ahead = match self.bytes_max.checked_div(bytes) {
            // The leader answers a waiting request as soon as the next one arrives, so one was too many.
            None => self.ahead.saturating_sub(1),
            // Their responses are read whether or not the disk keeps up, so together they stay within the limit of one.
            Some(fitting) => {
                (self.ahead + usize::from(has_more && self.streams)).min(fitting.saturating_sub(1)).min(AHEAD_MAX)
            }
        };
    }

    /// Completed work comes before the next request. Otherwise, while producers write, two requests would take turns for ever.
    fn poll_event(&mut self, has_changes: bool, cx: &mut Context<'_>) -> Option<Event> {
        let overtaking = self.commits.iter().position(|commit| commit.overtakes);
        for at in [Some(0), overtaking.filter(|at| *at > 0)].into_iter().flatten() {
            if let Some(Poll::Ready(received)) = self.commits.get_mut(at).map(|commit| commit.done.as_mut().poll(cx)) {
                self.commits.remove(at);
                return Some(Event::Committed(received));
            }
        }
        if self.awaits_response()
            && let Poll::Ready(response) = self.requests[0].as_mut().poll(cx)
        {
            self.requests.pop_front();
            return Some(Event::Response(response));
        }
        self.request_is_due(has_changes).then_some(Event::Request)
    }
}

impl<R: Runtime> Replication<R> {
    /// Fetches on one connection until it ends, or nothing is left to fetch.
    pub(super) async fn keep_up_on(self: &Rc<Self>, fetcher: &Fetcher, connection: &Connection<R>) -> Result<(), End> {
        fetcher.following.borrow_mut().begin();
        fetcher.heard.replace(connection.heard());
        let bytes_max = self.response_bytes_max().unsigned_abs() as usize;
        let mut in_flight = InFlight { streams: self.overlaps_fsyncs.get(), bytes_max, ..InFlight::default() };
        let ended = self.exchange(fetcher, connection, &mut in_flight).await;
        // The next connection tells the leader all positions.
        for commit in in_flight.commits {
            fetcher.waits_since.set(None);
            self.finish(fetcher, commit.done.await);
        }
        ended
    }

    async fn exchange<'a>(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        connection: &'a Connection<R>,
        in_flight: &mut InFlight<'a>,
    ) -> Result<(), End> {
        let (version, gap) = if in_flight.streams { (STREAMING, LeadingGap::Refuse) } else { (0, LeadingGap::Accept) };
        in_flight.requests.push_back(Box::pin(self.request(fetcher, connection, version)));
        loop {
            let since = || fetcher.waits_since.get().unwrap_or_else(|| self.shard.runtime.now());
            fetcher.waits_since.set(in_flight.awaits_response().then(since));
            let mut joined = pin!(fetcher.joined.notified());
            let event = poll_fn(|cx| match in_flight.poll_event(fetcher.following.borrow().has_changes(), cx) {
                Some(event) => Poll::Ready(event),
                None => joined.as_mut().poll(cx).map(|()| Event::Joined),
            });
            match event.await {
                Event::Committed(received) => self.finish(fetcher, received),
                Event::Response(response) => match self.begin_commit(fetcher, response?, gap, in_flight).await {
                    Err(End::Moved) => {
                        // A second request has gone to the right core, but does not begin a session.
                        for request in in_flight.requests.drain(..) {
                            let _ = request.await;
                        }
                        fetcher.following.borrow_mut().begin();
                    }
                    begun => begun?,
                },
                Event::Request => {
                    let is_outdated = connection.is_used_up() || in_flight.streams != self.overlaps_fsyncs.get();
                    if is_outdated || fetcher.following.borrow().is_empty() {
                        return Ok(());
                    }
                    in_flight.requests.push_back(Box::pin(self.request(fetcher, connection, version)));
                }
                Event::Joined => {}
            }
        }
    }

    async fn begin_commit(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        mut response: ReplicaFetchResponse,
        gap: LeadingGap,
        in_flight: &mut InFlight<'_>,
    ) -> Result<(), End> {
        let (bytes, has_more) =
            (record_bytes(&response.partitions), response.partitions.iter().any(|news| news.lag_bytes > 0));
        in_flight.is_busy = self.shard.store.is_committing(fetcher.leader.disk) || has_more;
        in_flight.bytes_max = self.response_bytes_max().unsigned_abs() as usize;
        in_flight.note_response(bytes, has_more);
        // A follower does not know the clients. With a lower limit, one delay would make a light partition heavy, and the
        // backlog of each further delay would keep it so.
        let is_small = |news: &ReplicaNews| (1..=LIGHT_REQUEST_BYTES).contains(&news.records.len());
        let small = || response.partitions.iter().filter(|news| is_small(news));
        if record_bytes(small()) <= LIGHT_RESPONSE_BYTES {
            let now = self.shard.runtime.now();
            for news in small() {
                self.shard
                    .store
                    .favour(PartitionId { topic: TopicId(news.topic), index: PartitionIndex(news.index) }, now);
            }
            if bytes + in_flight.committing_bytes() > LIGHT_REQUEST_BYTES {
                let partitions = response.partitions.extract_if(.., |news| is_small(news)).collect();
                let light = ReplicaFetchResponse { error_code: response.error_code, partitions };
                in_flight.commits.extend(
                    self.add_records(fetcher, light, gap).await?.map(|commit| Commit { overtakes: true, ..commit }),
                );
            }
        }
        in_flight.commits.extend(self.add_records(fetcher, response, gap).await?);
        Ok(())
    }

    /// Adds the records of a response to the logs. Returns `None` if it has no news.
    async fn add_records(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        response: ReplicaFetchResponse,
        gap: LeadingGap,
    ) -> Result<Option<Commit>, End> {
        let (bytes, has_news) = (record_bytes(&response.partitions), !response.partitions.is_empty());
        let done = self.receive(fetcher, response, gap).await?;
        Ok(has_news.then(|| Commit { done: Box::pin(done), bytes, overtakes: false }))
    }
}

fn record_bytes<'a>(partitions: impl IntoIterator<Item = &'a ReplicaNews>) -> usize {
    partitions.into_iter().map(|news| news.records.len()).sum()
}
