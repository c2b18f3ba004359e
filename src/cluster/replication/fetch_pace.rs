//! Decides when a follower asks a leader for new records, and for how many.
//!
//! A position is an acknowledgement, so a request follows each commit. If a request is already waiting at the leader, the
//! leader answers it as soon as it sees the next one. An idle follower sends nothing else. A busy
//! follower also sends requests in these cases:
//!
//! | while | it asks for | so that |
//! | --- | --- | --- |
//! | its journal is busy | all records, as soon as a response arrives | its next group commit has all records up to then |
//! | the leader has more than a response can hold | all records, with further requests ahead | a long link stays busy |
//! | it commits many records, or has no room for more | only light ones | light clients do not wait for heavy ones |
//!
//! The connection for [backlogs](super::backlog) has no light clients to protect. It asks for small responses, and for as many
//! at a time as keep its disk busy.

use std::time::Duration;

/// The most responses whose records are being committed. With `replica.fetch.response.max.bytes`, it bounds the memory that
/// a hung disk holds. Light records have as much room again.
const COMMITS_MAX: usize = 256;
/// Committing at most this much takes about one fsync, so the request that acknowledges it comes soon enough.
pub const SHORT_COMMIT_BYTES: usize = 64 << 10;
/// The most requests that go ahead. With 1 MiB in each response, they fill 20 ms at 400 MB/s.
const AHEAD_MAX: usize = 8;
/// The most requests in flight on a connection for backlogs.
const BACKLOG_REQUESTS_MAX: usize = 32;
/// The size of responses on a connection that has light records: these wait until the response before them is transferred.
const BESIDE_LIGHT_BYTES: usize = 1 << 20;
/// That size applies for this long after a light record.
const LIGHT_CLIENT_STAYS: Duration = Duration::from_secs(10);

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// All records, up to this many bytes.
    All(usize),
    /// Only the records of light clients.
    Light,
}

/// What is in progress on a connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct InProgress {
    /// Requests without a response.
    pub requests: usize,
    /// Responses whose records are being committed.
    pub commits: usize,
    /// The bytes of those records.
    pub bytes: usize,
}

/// What a response has.
#[derive(Clone, Copy, Debug, Default)]
pub struct Response {
    /// The bytes of its records.
    pub bytes: usize,
    /// Some of them are light.
    pub has_light: bool,
    /// The leader could not send all records of a partition.
    pub has_more: bool,
    /// Its records must wait for a group commit that is in progress.
    pub waits: bool,
}

/// The requests of one connection. Times are since any fixed start.
#[derive(Clone, Copy, Debug, Default)]
pub struct FetchPace {
    /// The largest response. Only light records are requested while so many bytes are being committed.
    bytes_max: usize,
    /// The last response had to wait for another commit, or the leader had more than it could send.
    is_busy: bool,
    /// The number of requests that are sent without waiting for responses or commits.
    ahead: usize,
    /// When light records last arrived, if that was recently.
    light_at: Option<Duration>,
    /// The newest request is only for light records.
    omits_heavy: bool,
    /// On a connection for backlogs, `replica.fetch.max.bytes`.
    backlog_part: Option<usize>,
}

impl FetchPace {
    /// Creates the pace of a new connection.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Creates the pace of a new connection for backlogs. `part` is `replica.fetch.max.bytes`.
    pub fn for_backlog(bytes_max: usize, part: usize) -> Self {
        let mut pace = Self { backlog_part: Some(part), ..Self::new(bytes_max) };
        // The leader is known to have at least this many responses.
        pace.ahead = pace.backlog_ahead_max(0).min(AHEAD_MAX - 1);
        pace
    }

    /// Returns the request that is due, if one is. `has_changes`: the leader lacks new positions.
    pub fn due(&self, now: InProgress, has_changes: bool) -> Option<Wanted> {
        let has_room = |times: usize| now.commits < times * COMMITS_MAX && now.bytes < times * self.bytes_max;
        let (is_idle, may_replace) = (now.commits == 0, now.requests <= self.ahead + 1);
        let wants_all = match now.requests {
            0 => has_changes || is_idle || self.is_busy,
            sent => sent <= self.ahead || may_replace && (has_changes || is_idle && self.omits_heavy),
        };
        if wants_all && (is_idle || has_room(1)) {
            return Some(Wanted::All(self.response_bytes()));
        }
        let takes_long = now.bytes > SHORT_COMMIT_BYTES || !has_room(1);
        (takes_long && has_room(2) && (now.requests == 0 || may_replace && has_changes)).then_some(Wanted::Light)
    }

    /// Notes that a request was sent.
    pub fn sent(&mut self, wanted: Wanted) {
        self.omits_heavy = wanted == Wanted::Light;
    }

    /// Notes a response. `committing` are the bytes of earlier ones, and `bytes_max` is the new limit on a response.
    pub fn received(&mut self, now: Duration, response: Response, committing: usize, bytes_max: usize) {
        let Response { bytes, has_light, has_more, waits } = response;
        // The leader does not tell of the partitions that it has left out.
        let has_more = has_more || bytes > self.response_bytes() / 2;
        (self.is_busy, self.bytes_max) = (waits || has_more, bytes_max);
        self.light_at = if has_light { Some(now) } else { self.light_at.filter(|at| now < *at + LIGHT_CLIENT_STAYS) };
        if self.backlog_part.is_some() {
            // One step at a time: after a long group commit, the link must not stand still for several round trips.
            let ahead = if bytes == 0 || committing >= bytes_max / 2 {
                self.ahead.saturating_sub(1)
            } else {
                self.ahead + usize::from(has_more)
            };
            self.ahead = ahead.min(self.backlog_ahead_max(bytes));
            return;
        }
        self.ahead = match bytes_max.saturating_sub(committing).checked_div(bytes) {
            // The leader answers a waiting request as soon as the next one arrives, so one was too many.
            None => self.ahead.saturating_sub(1),
            // Their responses are read whether or not the disk keeps up, so together they stay within the room that is left.
            Some(fitting) => (self.ahead + usize::from(has_more)).min(fitting.saturating_sub(1)).min(AHEAD_MAX),
        };
    }

    /// Returns how many requests may go ahead of the usual 2, so that all responses together are no larger than 2 of
    /// `bytes_max`. `last` is the size of the last one, which a single batch can make larger than what was asked for.
    fn backlog_ahead_max(&self, last: usize) -> usize {
        (2 * self.bytes_max / self.response_bytes().max(last).max(1)).min(BACKLOG_REQUESTS_MAX).saturating_sub(2)
    }

    /// Returns the size of the responses to ask for. The 2 that may still arrive must leave room for light records.
    pub fn response_bytes(&self) -> usize {
        if let Some(part) = self.backlog_part {
            return part.clamp(2 * self.bytes_max / BACKLOG_REQUESTS_MAX, self.bytes_max);
        }
        if self.light_at.is_some() { (self.bytes_max / 2).min(BESIDE_LIGHT_BYTES) } else { self.bytes_max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: usize = 1 << 20;
    const MAX: usize = 10 * MIB;
    const ALL: Option<Wanted> = Some(Wanted::All(MAX));
    const LIGHT: Response = Response { bytes: 1000, has_light: true, has_more: false, waits: false };

    fn committing(bytes: usize, requests: usize) -> InProgress {
        InProgress { requests, commits: usize::from(bytes > 0), bytes }
    }

    #[test]
    fn an_idle_follower_sends_one_request_for_each_commit() {
        let pace = FetchPace::new(MAX);
        assert_eq!(pace.due(committing(1000, 0), false), None);
        assert_eq!(pace.due(committing(0, 0), true), ALL);
        assert_eq!(pace.due(committing(0, 1), false), None);
    }

    #[test]
    fn light_records_are_requested_and_acknowledged_during_a_long_commit() {
        let pace = FetchPace::new(MAX);
        assert_eq!(pace.due(committing(MIB, 0), false), Some(Wanted::Light));
        assert_eq!(pace.due(committing(MIB, 1), false), None);
        assert_eq!(pace.due(committing(MIB, 1), true), ALL);
        assert_eq!(pace.due(committing(MAX, 1), true), Some(Wanted::Light));
        assert_eq!(pace.due(committing(2 * MAX, 0), true), None, "a hung disk");
    }

    #[test]
    fn a_request_for_light_records_is_replaced_when_all_is_committed() {
        let mut pace = FetchPace::new(MAX);
        pace.sent(Wanted::Light);
        assert_eq!(pace.due(committing(0, 1), false), ALL);
    }

    #[test]
    fn responses_are_small_only_beside_light_records() {
        let (mut pace, at) = (FetchPace::new(MAX), Duration::from_secs);
        pace.received(at(1), LIGHT, 0, MAX);
        pace.received(at(10), Response::default(), 0, MAX);
        assert_eq!(pace.due(committing(0, 0), false), Some(Wanted::All(MIB)));
        pace.received(at(11), Response::default(), 0, MAX);
        assert_eq!(pace.due(committing(0, 0), false), ALL);
    }

    #[test]
    fn small_responses_fill_a_long_link_unless_the_disk_is_behind() {
        let mut pace = FetchPace::new(MAX);
        let full = Response { bytes: MIB, ..LIGHT };
        (0..20).for_each(|_| pace.received(Duration::ZERO, full, MIB, MAX));
        assert!(pace.due(committing(MIB, AHEAD_MAX), false).is_some());
        pace.received(Duration::ZERO, full, MAX - MIB, MAX);
        assert_eq!(pace.due(committing(MAX - MIB, 1), false), None);
    }

    #[test]
    fn a_backlog_has_as_many_requests_in_flight_as_keep_the_disk_busy() {
        let in_flight = |pace: &FetchPace| (0..).find(|sent| pace.due(committing(MIB, *sent), true).is_none());
        let mut pace = FetchPace::for_backlog(MAX, MIB);
        let full = Response { bytes: MIB, has_more: true, ..Response::default() };
        (0..30).for_each(|_| pace.received(Duration::ZERO, full, MIB, MAX));
        assert_eq!((in_flight(&pace), pace.response_bytes()), (Some(20), MIB));
        pace.received(Duration::ZERO, full, MAX, MAX);
        assert_eq!(in_flight(&pace), Some(19), "one long commit");
        pace.received(Duration::ZERO, Response { bytes: 5 * MIB, ..full }, 0, MAX);
        assert_eq!(in_flight(&pace), Some(4), "large batches");
        (0..2).for_each(|_| pace.received(Duration::ZERO, Response::default(), 0, MAX));
        assert_eq!(pace.due(committing(0, 1), false), None, "the leader has nothing");
    }

    proptest! {
        /// The leader always has records, and commits end at random or never.
        #[test]
        fn a_follower_keeps_asking_within_its_memory(
            part in prop::option::of(0..2 * MAX),
            steps in prop::collection::vec(any::<(u8, bool)>(), 0..300),
        ) {
            let mut pace = part.map_or(FetchPace::new(MAX), |part| FetchPace::for_backlog(MAX, part));
            let requests_max = part.map_or(AHEAD_MAX + 2, |_| BACKLOG_REQUESTS_MAX);
            let (mut requests, mut commits, mut has_changes) = (Vec::new(), Vec::new(), false);
            for (step, has_light) in steps {
                let progress = |requests: &[Wanted], commits: &[usize]| {
                    InProgress { requests: requests.len(), commits: commits.len(), bytes: commits.iter().sum() }
                };
                while let Some(wanted) = pace.due(progress(&requests, &commits), has_changes) {
                    pace.sent(wanted);
                    requests.push(wanted);
                    has_changes = false;
                    prop_assert!(requests.len() <= requests_max);
                }
                let InProgress { bytes: held, .. } = progress(&requests, &commits);
                prop_assert!(held <= 3 * MAX, "{held} bytes");
                // With nothing to commit, it must not be left waiting for light records. The leader answers all but the
                // newest request at once.
                prop_assert!(held > 0 || !matches!(requests[..], [] | [Wanted::Light]), "{pace:?}");
                if step % 4 == 0 && held > 0 {
                    commits.remove(0);
                    has_changes = has_light;
                } else if !requests.is_empty()   {
                    let response = match requests.remove(0) {
                        Wanted::All(bytes) => Response { bytes, has_light, has_more: true, waits: false },
                        Wanted::Light => LIGHT,
                    };
                    pace.received(Duration::ZERO, response, held, MAX);
                    commits.push(response.bytes);
                }
            }
        }
    }
}
