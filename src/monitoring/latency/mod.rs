//! Latency of requests: how long each stage takes, and which requests were slowest. Times are nanoseconds of a monotonic
//! clock that all shards share.
//!
//! ```text
//! received ─queue─ ─parse─ ┬─ Produce: (hop) (intake) journal device (replicas) (hop) ──────────────┬─ready─ ─send─
//!                          ├─ Fetch:   (journal) (device) read (hop), wait for records, again ──────┤
//!                          └─ others:  handle (hop) handle (journal) (device) (replicas) (hop) handle ┘
//! (…): not always
//! ```
//! A [`Timeline`] travels with each request and records its stages. [`LatencyHistograms`] collects them.

mod distribution;
mod histograms;
mod slowest;

pub use distribution::Distribution;
pub use histograms::{LatencyHistograms, Row, Snapshot, Span, Summary, Totals};
pub use slowest::{Slow, SlowRequest, Stall};

/// A stage of a request. The numbers are part of the DescribeLatency API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Stage {
    /// Completely received, but earlier requests of the connection are not handled yet.
    Queue = 0,
    /// Decoding the request and finding its shards.
    Parse = 1,
    /// Transfer to another shard and back.
    Hop = 2,
    /// Preparing the append: loading the partition, validating and recompressing batches.
    Intake = 3,
    /// Appended, but the write of the group commit has not begun yet. Fetch: waiting for the read budget, which protects commits.
    Journal = 4,
    /// Writing and flushing the group commit. Fetch: reading from the device.
    Device = 5,
    /// Waiting until all in-sync replicas have committed the records: for `acks=all`, and for records of coordinators.
    Replicas = 6,
    /// The work of all APIs except Produce and Fetch, on any shard, including coordinators. The commit of their records
    /// counts as [`Stage::Journal`], [`Stage::Device`] and [`Stage::Replicas`].
    Handle = 7,
    /// Fetch: reading records from memory, and finding them in segments.
    Read = 8,
    /// Intended waiting: Fetch for records, JoinGroup and SyncGroup for other members.
    Wait = 9,
    /// Encoding the response, and waiting for the responses before it on the connection.
    Ready = 10,
    /// Writing the response to the socket.
    Send = 11,
}

/// Length of an array that is indexed by stage numbers.
const STAGES: usize = 12;

impl Stage {
    /// All stages, in the order in which a request passes them.
    pub const ALL: [Self; 12] = [
        Self::Queue,
        Self::Parse,
        Self::Hop,
        Self::Intake,
        Self::Journal,
        Self::Device,
        Self::Replicas,
        Self::Handle,
        Self::Read,
        Self::Wait,
        Self::Ready,
        Self::Send,
    ];

    /// Returns the stage with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| *stage as u8 == number)
    }

    /// Returns the stage's name: one word in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Parse => "parse",
            Self::Hop => "hop",
            Self::Intake => "intake",
            Self::Journal => "journal",
            Self::Device => "device",
            Self::Replicas => "replicas",
            Self::Handle => "handle",
            Self::Read => "read",
            Self::Wait => "wait",
            Self::Ready => "ready",
            Self::Send => "send",
        }
    }
}

/// A part of a request whose time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    /// One stage.
    Stage(Stage),
    /// The stages that Kafka counts as LocalTimeMs: the work for the request, and what this work waits for.
    Local,
    /// The stages that Kafka counts as RemoteTimeMs: waiting for other replicas, and intended waiting.
    Remote,
    /// The whole request.
    Whole,
}

impl Part {
    /// All parts, in their order.
    pub const ALL: [Self; Stage::ALL.len() + 3] = {
        let mut all = [Self::Whole; Stage::ALL.len() + 3];
        all[Stage::ALL.len()] = Self::Local;
        all[Stage::ALL.len() + 1] = Self::Remote;
        let mut i = 0;
        while i < Stage::ALL.len() {
            all[i] = Self::Stage(Stage::ALL[i]);
            i += 1;
        }
        all
    };

    /// Returns the place of this part in [`Part::ALL`].
    fn index(self) -> usize {
        Self::ALL.iter().position(|part| *part == self).expect("ALL has every part")
    }
}

/// The flush that a request waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flush {
    /// The shard that flushed.
    pub shard: u16,
    /// The number of the group commit since the shard's start; `None` for a large batch, which is written directly to its
    /// segment.
    pub group: Option<u64>,
    /// Number of partitions in the group commit.
    pub partitions: u32,
    /// Bytes written.
    pub bytes: u64,
    /// Duration of the write and the flush.
    pub nanos: u64,
}

/// The time that a request has spent in each stage so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    begun: u64,
    last: u64,
    spent: [u64; STAGES],
    flush: Option<Flush>,
}

impl Timeline {
    /// Starts the timeline of a request that was completely received at `nanos`.
    #[inline]
    pub fn begin(nanos: u64) -> Self {
        Self { begun: nanos, last: nanos, ..Self::default() }
    }

    /// Creates a timeline that ignores all marks, for requests whose latency is not measured.
    pub fn unstamped() -> Self {
        Self::begin(u64::MAX)
    }

    /// Does the same as [`Timeline::mark`], but reads the clock only if the latency is measured.
    pub fn mark_now(&mut self, stage: Stage, nanos: impl FnOnce() -> u64) {
        if self.last < u64::MAX {
            self.mark(stage, nanos());
        }
    }

    /// Ends `stage` at `nanos`; the stage began at the previous mark. Does nothing if that mark is later than `nanos`:
    /// the stage then ran in parallel to another one and ended before it.
    #[inline]
    pub fn mark(&mut self, stage: Stage, nanos: u64) {
        if nanos > self.last {
            self.spent[stage as usize] += nanos - self.last;
            self.last = nanos;
        }
    }

    /// Records the flush that the request waited for.
    #[inline]
    pub fn waited_on(&mut self, flush: Flush) {
        self.flush = Some(flush);
    }

    /// Returns the flush that the request waited for.
    pub fn flush(&self) -> Option<Flush> {
        self.flush
    }

    /// Returns the time at which the request was received.
    pub fn begun(&self) -> u64 {
        self.begun
    }

    /// Returns the time of the last mark.
    pub fn ended(&self) -> u64 {
        self.last
    }

    /// Returns the time of the last mark, and reads the clock only if the latency is not measured.
    pub fn ended_or(&self, nanos: impl FnOnce() -> u64) -> u64 {
        if self.last < u64::MAX { self.last } else { nanos() }
    }

    /// Returns the nanoseconds spent in a stage.
    pub fn spent(&self, stage: Stage) -> u64 {
        self.spent[stage as usize]
    }

    /// Returns the nanoseconds spent in each part of the request, in the order of [`Part::ALL`].
    fn spent_in_parts(&self) -> [u64; Part::ALL.len()] {
        let remote = self.spent(Stage::Replicas) + self.spent(Stage::Wait);
        let outside = self.spent(Stage::Queue) + self.spent(Stage::Ready) + self.spent(Stage::Send);
        let local = self.total() - remote - outside;
        let mut parts = [0; Part::ALL.len()];
        parts[..STAGES].copy_from_slice(&self.spent);
        parts[STAGES..].copy_from_slice(&[local, remote, self.total()]);
        parts
    }

    /// Returns the total nanoseconds: the sum of all stages.
    pub fn total(&self) -> u64 {
        self.last - self.begun
    }

    /// Returns the total nanoseconds without intended waiting ([`Stage::Wait`]).
    pub fn busy(&self) -> u64 {
        self.total() - self.spent(Stage::Wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_unstamped_timeline_does_not_read_the_clock() {
        let mut timeline = Timeline::unstamped();
        timeline.mark(Stage::Device, 5);
        timeline.mark_now(Stage::Send, || unreachable!("the clock is not read"));
        assert_eq!(timeline.total(), 0);
        assert_eq!(timeline.ended_or(|| 7), 7);
        let mut timeline = Timeline::begin(1);
        timeline.mark_now(Stage::Send, || 4);
        assert_eq!((timeline.spent(Stage::Send), timeline.total()), (3, 3));
        assert_eq!(timeline.ended_or(|| unreachable!("the clock is not read")), 4);
    }

    #[test]
    fn parts_are_sorted_and_complete() {
        assert!(Part::ALL.is_sorted() && Part::ALL.last() == Some(&Part::Whole), "{:?}", Part::ALL);
        assert!(Stage::ALL.iter().all(|stage| Part::ALL.contains(&Part::Stage(*stage))));
        assert!(Part::ALL.contains(&Part::Local) && Part::ALL.contains(&Part::Remote));
    }

    #[test]
    fn numbers_of_stages_do_not_change() {
        let numbers: Vec<u8> = Stage::ALL.iter().map(|stage| *stage as u8).collect();
        assert_eq!(numbers, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11]);
        assert_eq!((Stage::from_number(6), Stage::from_number(12)), (Some(Stage::Replicas), None));
        assert!(Stage::ALL.iter().all(|stage| Stage::from_number(*stage as u8) == Some(*stage)));
    }

    proptest! {
        #[test]
        fn stages_add_up_whatever_the_clock_says(
            begun: u32, marks in prop::collection::vec((0..Stage::ALL.len(), any::<u32>()), 0..30),
        ) {
            let mut timeline = Timeline::begin(u64::from(begun));
            for (stage, nanos) in &marks {
                timeline.mark(Stage::ALL[*stage], u64::from(*nanos));
            }
            let sum: u64 = Stage::ALL.iter().map(|stage| timeline.spent(*stage)).sum();
            prop_assert_eq!(sum, timeline.total());
            let latest = marks.iter().map(|(_, nanos)| *nanos).max().unwrap_or(0).max(begun);
            prop_assert_eq!(timeline.ended(), u64::from(latest));
            prop_assert_eq!(timeline.busy() + timeline.spent(Stage::Wait), timeline.total());
            let spent_in = |part: Part| timeline.spent_in_parts()[part.index()];
            let kafka = [Part::Local, Part::Remote, Part::Stage(Stage::Queue), Part::Stage(Stage::Ready)];
            let kafka: u64 = kafka.into_iter().map(spent_in).sum();
            prop_assert_eq!(kafka + timeline.spent(Stage::Send), spent_in(Part::Whole));
            prop_assert_eq!(spent_in(Part::Remote), timeline.spent(Stage::Replicas) + timeline.spent(Stage::Wait));
            prop_assert!(Stage::ALL.into_iter().all(|stage| spent_in(Part::Stage(stage)) == timeline.spent(stage)));
        }
    }
}
