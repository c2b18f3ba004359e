//! Decides how many requests a follower that catches up sends at once. With one at a time, a link with a round trip of 20 ms
//! would carry 50 MiB/s at most, and a replica of a busier partition would never be in sync again.
//!
//! The time of a response does not tell a long link from a slow disk, which more requests would only burden. So the follower
//! probes the link now and then, with a request for which the leader reads nothing, and keeps the shortest time.

use std::time::Duration;

/// A round has one request for each such part of the round trip. A fast disk stores a response of 1 MiB in this time.
const TIME_PER_REQUEST: Duration = Duration::from_millis(1);
/// A shorter round trip is not told apart from the work of the brokers.
const LONG_FROM: Duration = Duration::from_millis(2);
/// The most requests of a round. The follower's next position, and a partition that joins, wait for all of them.
const REQUESTS_MAX: usize = 32;
/// The requests of a round that streams on a short link.
const STREAMED: usize = 4;
/// The number of rounds from one probe to the next. A leader that is busy makes a link look longer than it is.
const PROBED_EVERY: u64 = 32;
/// The rounds before the first probe. Most connections end earlier.
const FIRST_PROBE: u64 = 2;

/// What one connection has shown of its link.
#[derive(Debug, Default)]
pub struct Link {
    rounds: u64,
    /// The shortest time of any round; `None` before the first one.
    shortest: Option<Duration>,
    /// The largest response. A batch is sent whole, even if it is larger than what was asked for.
    response_bytes: usize,
}

impl Link {
    /// Returns true if the next round is a probe. A link that is known to be short needs none.
    pub fn needs_probe(&self) -> bool {
        self.rounds % PROBED_EVERY == FIRST_PROBE && self.shortest >= Some(LONG_FROM)
    }

    /// Notes a round that has taken this long, with its largest response.
    pub fn round_ended(&mut self, took: Duration, response_bytes: usize) {
        self.rounds += 1;
        self.shortest = Some(self.shortest.map_or(took, |shortest| shortest.min(took)));
        self.response_bytes = self.response_bytes.max(response_bytes);
    }

    /// Returns the round trip; zero before the first probe, and if the link is short.
    pub fn round_trip(&self) -> Duration {
        self.shortest.filter(|shortest| self.rounds > FIRST_PROBE && *shortest >= LONG_FROM).unwrap_or_default()
    }

    /// As [`Self::requests`], and enough on a short link, too, that the leader reads while the follower writes.
    pub fn streamed_requests(&self, bytes: usize, bytes_max: usize) -> usize {
        // The size of the leader's batches is not known before the first response.
        let streamed = if self.rounds == 0 { 1 } else { self.fitting(bytes, bytes_max).min(STREAMED) };
        self.requests(bytes, bytes_max).max(streamed)
    }

    fn fitting(&self, bytes: usize, bytes_max: usize) -> usize {
        2 * bytes_max / bytes.max(self.response_bytes).max(1)
    }

    /// Returns how many requests for `bytes` each the next round has. Their responses stay within twice `bytes_max`, which is
    /// the [share of this connection](super::response_size::of_follower).
    pub fn requests(&self, bytes: usize, bytes_max: usize) -> usize {
        let fitting = self.fitting(bytes, bytes_max);
        let filling = usize::try_from(self.round_trip().as_micros() / TIME_PER_REQUEST.as_micros());
        filling.unwrap_or(usize::MAX).min(fitting).clamp(1, REQUESTS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns the link after some rounds, and the number of its probes.
    fn after(rounds: usize, round_trip_us: u64, work_us: u64, response_bytes: usize) -> (Link, usize) {
        let (mut link, mut probes) = (Link::default(), 0);
        for _ in 0..rounds {
            let (work_us, bytes) = if link.needs_probe() { (0, 0) } else { (work_us, response_bytes) };
            probes += usize::from(link.needs_probe());
            link.round_ended(Duration::from_micros(round_trip_us + work_us), bytes);
        }
        (link, probes)
    }

    #[test]
    fn a_stream_has_as_many_requests_as_fit_its_memory() {
        let requests = |(rounds, bytes)| after(rounds, 200, 1000, bytes).0.streamed_requests(MIB, 10 * MIB);
        assert_eq!([(0, MIB), (1, MIB), (1, 8 * MIB), (1, 50 * MIB)].map(requests), [1, STREAMED, 2, 1]);
    }

    #[test]
    fn a_long_link_gets_more_requests_and_a_slow_disk_does_not() {
        // The rounds, the round trip, the time of the disks, and the size of responses; then requests and probes.
        for (given @ (rounds, round_trip_us, work_us, bytes), expected) in [
            ((100, 200, 1000, MIB), (1, 0)),
            ((2, 200, 50_000, MIB), (1, 0)),
            ((100, 200, 50_000, MIB), (1, 1)),
            ((3, 10_000, 50_000, MIB), (10, 1)),
            ((100, 80_000, 1000, MIB), (20, 4)),
            ((100, 80_000, 1000, 8 * MIB), (2, 4)),
            ((100, 80_000, 1000, 50 * MIB), (1, 4)),
        ] {
            let (link, probes) = after(rounds, round_trip_us, work_us, bytes);
            assert_eq!((link.requests(MIB, 10 * MIB), probes), expected, "{given:?}");
            assert!(
                [0, round_trip_us.into()].contains(&link.round_trip().as_micros()),
                "{given:?}: work is not a rest"
            );
        }
    }
}
