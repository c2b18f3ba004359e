//! What a leader remembers of the partitions that a follower fetches on one connection. A round costs something only
//! for partitions with new records or offsets: the others are not looked at.

use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use std::collections::{HashSet, VecDeque};

/// The number of dropped partitions that may be left in the list of those that are due.
const DROPPED_MAX: usize = 16;

/// How far the follower is in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The end of its log.
    pub end: i64,
}

/// The offsets of a partition that the follower has got last, besides records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SentOffsets {
    /// The high watermark.
    pub high_watermark: i64,
    /// The log start offset.
    pub log_start: i64,
}

#[derive(Debug)]
struct Fetched {
    position: Position,
    /// The end of the records that were sent; never below the position.
    sent_end: i64,
    offsets: SentOffsets,
    /// The follower gets nothing more until it has told its new position.
    answered: bool,
    /// It is in `due`.
    queued: bool,
    /// It is in `light`.
    is_light: bool,
    /// It is in `quiet`.
    has_offsets: bool,
}

impl Fetched {
    fn is_unacknowledged(&self) -> bool {
        self.position.end < self.sent_end
    }
}

/// Returns the number of the request after the one with this number. Only the first one of a session has number 0.
pub(crate) fn number_after(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct FetchSession {
    /// Records are sent without waiting for the acknowledgement of earlier ones.
    streams: bool,
    /// The number of partitions with records that are sent and not acknowledged.
    unacknowledged: usize,
    next_number: i32,
    partitions: IdMap<Fetched>,
    /// Partitions that may have records for the follower. Those that it has dropped stay for a while.
    due: VecDeque<PartitionId>,
    /// Partitions with new records of light clients.
    light: VecDeque<PartitionId>,
    /// Partitions with a new high watermark or log start, which can wait for the next answer.
    quiet: Vec<PartitionId>,
}

impl FetchSession {
    /// Creates a session that [streams](coreline_formats::protocol::replica_fetch::STREAMING) records, or one that does not.
    pub fn new(streams: bool) -> Self {
        Self { streams, ..Self::default() }
    }

    /// Returns true if the follower has not acknowledged all records that it was sent.
    pub const fn awaits_acknowledgement(&self) -> bool {
        self.unacknowledged > 0
    }

    /// Accepts a request with this number. Returns false if the request does not continue the session.
    pub fn continues(&mut self, number: i32) -> bool {
        let is_next = number == self.next_number;
        self.next_number = number_after(self.next_number);
        is_next
    }

    /// Notes a position. The partition is looked at again.
    pub fn put(&mut self, id: PartitionId, position: Position) {
        if self.due.len() > 2 * self.partitions.len() + DROPPED_MAX {
            let mut found = HashSet::new();
            self.due.retain(|id| self.partitions.contains_key(id) && found.insert(*id));
        }
        let offsets = SentOffsets { high_watermark: -1, log_start: -1 };
        let (answered, queued, is_light, has_offsets) = Default::default();
        let new = Fetched { position, sent_end: position.end, offsets, answered, queued, is_light, has_offsets };
        let fetched = self.partitions.get_or_insert_with(id, || new);
        self.unacknowledged -= usize::from(fetched.is_unacknowledged());
        let continues = self.streams && !fetched.answered && fetched.position.leader_epoch == position.leader_epoch;
        fetched.sent_end = if continues { fetched.sent_end.max(position.end) } else { position.end };
        (fetched.position, fetched.answered) = (position, false);
        self.unacknowledged += usize::from(fetched.is_unacknowledged());
        self.has_records(id);
    }

    /// Returns true if the follower has told a position in a partition, and has not dropped it since.
    pub fn contains(&self, id: PartitionId) -> bool {
        self.partitions.contains_key(&id)
    }

    /// Returns true if the follower has the records of a partition up to `end`, or they were sent.
    pub fn has_sent(&self, id: PartitionId, end: i64) -> bool {
        self.partitions.get(&id).is_some_and(|fetched| fetched.sent_end >= end)
    }

    /// Forgets a partition.
    pub fn drop(&mut self, id: PartitionId) {
        self.unacknowledged -=
            usize::from(self.partitions.remove(&id).is_some_and(|fetched| fetched.is_unacknowledged()));
    }

    /// Notes that there may be new records in a partition. Returns true if the follower may be waiting for them.
    pub fn has_records(&mut self, id: PartitionId) -> bool {
        let Some(fetched) = self.partitions.get_mut(&id).filter(|fetched| !fetched.answered) else { return false };
        if !std::mem::replace(&mut fetched.queued, true) {
            self.due.push_back(id);
        }
        true
    }

    /// As [`Self::has_records`], for records of a light client. A session that streams sends them before others.
    pub fn has_light_records(&mut self, id: PartitionId) -> bool {
        let Some(fetched) = self.partitions.get_mut(&id).filter(|fetched| self.streams && !fetched.answered) else {
            return self.has_records(id);
        };
        if !std::mem::replace(&mut fetched.is_light, true) {
            self.light.push_back(id);
        }
        true
    }

    /// Notes that a partition has a new high watermark or log start.
    pub fn has_offsets(&mut self, id: PartitionId) {
        // Once: the follower may be away for days while others move the high watermark.
        if let Some(fetched) = self.partitions.get_mut(&id)
            && !std::mem::replace(&mut fetched.has_offsets, true)
        {
            self.quiet.push(id);
        }
    }

    /// Takes the next partition that may have records, and the offset from which to read them.
    pub fn next_due(&mut self) -> Option<(PartitionId, Position)> {
        next_of(&mut self.due, &mut self.partitions, |fetched| &mut fetched.queued)
    }

    /// As [`Self::next_due`], for the partitions with records of light clients.
    pub fn next_light(&mut self) -> Option<(PartitionId, Position)> {
        next_of(&mut self.light, &mut self.partitions, |fetched| &mut fetched.is_light)
    }

    /// Puts a partition back that [`Self::next_due`] has returned: there was no room for its records.
    pub fn put_back(&mut self, id: PartitionId) {
        if let Some(fetched) = self.partitions.get_mut(&id)
            && !std::mem::replace(&mut fetched.queued, true)
        {
            self.due.push_front(id);
        }
    }

    /// Notes that the follower gets the records of a partition up to `end`.
    pub fn sent(&mut self, id: PartitionId, end: i64, offsets: SentOffsets) {
        let Some(fetched) = self.partitions.get_mut(&id) else { return };
        self.unacknowledged -= usize::from(fetched.is_unacknowledged());
        (fetched.sent_end, fetched.answered, fetched.offsets) = (end, !self.streams, offsets);
        self.unacknowledged += usize::from(fetched.is_unacknowledged());
    }

    /// Notes that the follower gets an answer without records, such as an error. It tells its position again.
    pub fn answered(&mut self, id: PartitionId, offsets: SentOffsets) {
        if let Some(fetched) = self.partitions.get_mut(&id) {
            (fetched.answered, fetched.offsets) = (true, offsets);
        }
    }

    /// Notes that the follower begins before the leader: it is told the log start again.
    pub fn lacks_log_start(&mut self, id: PartitionId) {
        if let Some(fetched) = self.partitions.get_mut(&id) {
            fetched.offsets.log_start = -1;
        }
        self.has_offsets(id);
    }

    /// Takes the partitions whose offsets may be news, with their positions. One that was answered is left out: it is
    /// looked at again with its next position.
    pub fn take_quiet(&mut self) -> Vec<(PartitionId, Position)> {
        let mut known = Vec::new();
        for id in std::mem::take(&mut self.quiet) {
            let Some(fetched) = self.partitions.get_mut(&id) else { continue };
            fetched.has_offsets = false;
            if !fetched.answered {
                known.push((id, fetched.position));
            }
        }
        known
    }

    /// Notes offsets that the follower is about to get. Returns false if it knows them.
    pub fn tell(&mut self, id: PartitionId, offsets: SentOffsets) -> bool {
        let Some(fetched) = self.partitions.get_mut(&id) else { return false };
        std::mem::replace(&mut fetched.offsets, offsets) != offsets
    }
}

/// Takes the first partition from a queue that may get records, and clears the flag that says that it is in that queue.
fn next_of(
    queue: &mut VecDeque<PartitionId>,
    partitions: &mut IdMap<Fetched>,
    is_queued: impl Fn(&mut Fetched) -> &mut bool,
) -> Option<(PartitionId, Position)> {
    while let Some(id) = queue.pop_front() {
        if let Some(fetched) = partitions.get_mut(&id) {
            *is_queued(fetched) = false;
            if !fetched.answered {
                return Some((id, Position { end: fetched.sent_end, ..fetched.position }));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const PARTITIONS: usize = 4;
    /// The most records in an answer.
    const ROOM: i64 = 5;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        /// The leader commits records.
        Commit(usize, i64),
        /// The high watermark moves to the end of the log.
        MoveOffsets(usize),
        /// The leader answers, if the follower waits and there is news. Records may be committed while it reads.
        Answer(Option<usize>),
        /// The leader has waited for long enough.
        TimeOut,
        /// The follower appends what it got, and asks again.
        Ask,
        /// The follower stops fetching a partition, and begins again.
        Rejoin(usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        let which = || 0..PARTITIONS;
        prop_oneof![
            4 => (which(), 1..9_i64).prop_map(|(which, count)| Step::Commit(which, count)),
            2 => which().prop_map(Step::MoveOffsets),
            6 => prop::option::of(which()).prop_map(Step::Answer),
            1 => Just(Step::TimeOut),
            6 => Just(Step::Ask),
            1 => which().prop_map(Step::Rejoin),
        ]
    }

    fn partition(which: usize) -> PartitionId {
        PartitionId { index: PartitionIndex(i32::try_from(which).expect("small")), ..PartitionId::default() }
    }

    fn which(id: PartitionId) -> usize {
        usize::try_from(id.index.0).expect("not negative")
    }

    fn position(end: i64) -> Position {
        Position { leader_epoch: LeaderEpoch(1), end }
    }

    /// An offset in some of the partitions.
    type Offsets = BTreeMap<usize, i64>;

    /// A leader, a follower, and what is between them.
    #[derive(Default)]
    struct Pair {
        session: FetchSession,
        ends: [i64; PARTITIONS],
        high_watermarks: [i64; PARTITIONS],
        /// What the follower has.
        followed: [i64; PARTITIONS],
        known: [i64; PARTITIONS],
        /// The answer on its way: the new end of each partition with records, and high watermarks.
        answer: Option<(Offsets, Offsets)>,
        /// Partitions whose position the next request tells.
        changed: Vec<usize>,
        dropped: Vec<usize>,
        /// The request waits at the leader, and nothing has woken it since the leader last looked.
        sleeps: bool,
    }

    impl Pair {
        fn new() -> Self {
            let mut pair = Self { changed: (0..PARTITIONS).collect(), ..Self::default() };
            pair.ask();
            pair
        }

        fn ask(&mut self) {
            self.dropped.drain(..).for_each(|which| self.session.drop(partition(which)));
            for which in self.changed.drain(..) {
                self.session.put(partition(which), position(self.followed[which]));
            }
            self.sleeps = false;
        }

        fn commit(&mut self, which: usize, count: i64) {
            self.ends[which] += count;
            if self.session.has_records(partition(which)) {
                self.sleeps = false;
            }
        }

        /// Reads what is due as the leader does. Returns the new ends of partitions with records.
        fn read(&mut self, mut commits: Option<usize>) -> Offsets {
            let (mut left, mut records) = (ROOM, Offsets::new());
            while let Some((id, Position { end, .. })) = self.session.next_due() {
                if left == 0 {
                    self.session.put_back(id);
                    break;
                }
                let (which, log_end) = (which(id), self.ends[which(id)]);
                // The read takes a moment, in which more may come.
                if let Some(other) = commits.take() {
                    self.commit(other, 1);
                }
                let to = log_end.min(end + left);
                if to > end {
                    left -= to - end;
                    records.insert(which, to);
                    let offsets = SentOffsets { high_watermark: self.high_watermarks[which], log_start: 0 };
                    self.session.sent(id, to, offsets);
                } else {
                    self.session.has_offsets(id);
                }
            }
            records
        }

        /// Answers if there are records, or if it must.
        fn answer(&mut self, must: bool, commits: Option<usize>) {
            if self.answer.is_some() || (self.sleeps && !must) {
                return;
            }
            self.sleeps = true;
            let records = self.read(commits);
            if records.is_empty() && !must {
                return;
            }
            let mut offsets: Offsets = records.keys().map(|which| (*which, self.high_watermarks[*which])).collect();
            for (id, _) in self.session.take_quiet() {
                let high_watermark = self.high_watermarks[which(id)];
                if self.session.tell(id, SentOffsets { high_watermark, log_start: 0 }) {
                    offsets.insert(which(id), high_watermark);
                }
            }
            self.answer = Some((records, offsets));
        }

        /// The follower appends the records of an answer, and asks again.
        fn follow(&mut self) {
            let Some((records, offsets)) = self.answer.take() else { return };
            for (which, end) in records {
                self.followed[which] = end;
                self.changed.push(which);
            }
            offsets.into_iter().for_each(|(which, offset)| self.known[which] = offset);
            self.ask();
        }

        fn carry_out(&mut self, step: Step) {
            match step {
                Step::Commit(which, count) => self.commit(which, count),
                Step::MoveOffsets(which) => {
                    self.high_watermarks[which] = self.ends[which];
                    self.session.has_offsets(partition(which));
                }
                Step::Answer(commits) => self.answer(false, commits),
                Step::TimeOut => self.answer(true, None),
                Step::Ask => self.follow(),
                Step::Rejoin(which) => {
                    // What is on its way belongs to the time before.
                    if let Some((records, offsets)) = &mut self.answer {
                        records.remove(&which);
                        offsets.remove(&which);
                    }
                    self.changed.push(which);
                    self.dropped.push(which);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn no_news_is_lost_and_old_news_is_not_told_again(steps in prop::collection::vec(step(), 0..200)) {
            let mut pair = Pair::new();
            for step in steps {
                pair.carry_out(step);
                // A request sleeps only if the follower has everything that it can ask for.
                let has_all = |which: usize| pair.changed.contains(&which) || pair.followed[which] == pair.ends[which];
                prop_assert!(!pair.sleeps || pair.answer.is_some() || (0..PARTITIONS).all(has_all));
                let FetchSession { due, quiet, .. } = &pair.session;
                prop_assert!(due.len().max(quiet.len()) <= 20 * PARTITIONS, "the lists grow: {due:?} {quiet:?}");
            }
            // Nothing happens any more: after the last records, one answer tells the offsets, and the next one nothing.
            pair.follow();
            pair.ask();
            let rounds = pair.ends.iter().sum::<i64>() + 2;
            for _ in 0..rounds {
                pair.answer(false, None);
                pair.follow();
            }
            prop_assert_eq!(pair.followed, pair.ends);
            prop_assert_eq!(pair.session.next_due(), None);
            pair.answer(true, None);
            pair.follow();
            prop_assert_eq!(pair.known, pair.high_watermarks);
            pair.answer(true, None);
            prop_assert_eq!(&pair.answer, &Some((Offsets::new(), Offsets::new())));
        }
    }

    #[test]
    fn a_follower_gets_the_log_start_until_it_has_it() {
        let (mut session, id) = (FetchSession::default(), partition(0));
        session.put(id, position(3));
        let offsets = SentOffsets { high_watermark: 3, log_start: 2 };
        assert!(session.tell(id, offsets) && !session.tell(id, offsets));
        session.lacks_log_start(id);
        assert_eq!(session.take_quiet(), [(id, position(3))]);
        assert!(session.tell(id, offsets));
    }

    #[test]
    fn only_a_streaming_session_sends_more_before_an_acknowledgement() {
        for streams in [false, true] {
            let (mut session, id) = (FetchSession::new(streams), partition(0));
            session.put(id, position(3));
            assert_eq!(session.next_due(), Some((id, position(3))));
            session.sent(id, 5, SentOffsets::default());
            assert_eq!(session.has_records(id), streams);
            assert_eq!(session.next_due(), streams.then_some((id, position(5))));
            assert!(session.awaits_acknowledgement());
            session.put(id, position(5));
            assert!(!session.awaits_acknowledgement());
        }
    }

    #[test]
    fn light_records_have_a_queue_of_their_own_only_in_a_stream() {
        for streams in [false, true] {
            let (mut session, id) = (FetchSession::new(streams), partition(0));
            session.put(id, position(3));
            session.next_due();
            assert!(session.has_light_records(id) && session.has_light_records(id));
            let found = Some((id, position(3)));
            assert_eq!((session.next_light(), session.next_due()), if streams { (found, None) } else { (None, found) });
            assert_eq!((session.next_light(), session.next_due()), (None, None));
        }
    }

    #[test]
    fn a_stream_begins_again_only_after_a_drop_an_error_or_a_new_epoch() {
        let id = partition(0);
        let resumes_at = |event: &dyn Fn(&mut FetchSession), leader_epoch: i32| {
            let mut session = FetchSession::new(true);
            session.put(id, position(3));
            session.sent(id, 9, SentOffsets::default());
            event(&mut session);
            session.put(id, Position { leader_epoch: LeaderEpoch(leader_epoch), end: 5 });
            (session.next_due().map(|(_, position)| position.end), session.awaits_acknowledgement())
        };
        assert_eq!(resumes_at(&|_| {}, 1), (Some(9), true));
        assert_eq!(resumes_at(&|_| {}, 2), (Some(5), false));
        assert_eq!(resumes_at(&|session| session.drop(id), 1), (Some(5), false));
        assert_eq!(resumes_at(&|session| session.answered(id, SentOffsets::default()), 1), (Some(5), false));
    }

    #[test]
    fn requests_are_numbered_without_an_end() {
        assert_eq!([0, 1, i32::MAX].map(number_after), [1, 2, 1], "0 begins another session");
        let mut session = FetchSession::default();
        assert!(session.continues(0) && session.continues(1));
        assert!(!session.continues(3), "one is missing");
    }

    #[test]
    fn a_follower_that_is_away_costs_no_memory() {
        let mut session = FetchSession::default();
        (0..PARTITIONS).for_each(|which| session.put(partition(which), position(0)));
        for which in (0..PARTITIONS).cycle().take(1000) {
            session.has_records(partition(which));
            session.has_offsets(partition(which));
        }
        assert_eq!((session.due.len(), session.quiet.len()), (PARTITIONS, PARTITIONS));
    }

    /// A throttled follower drops partitions until it may fetch them.
    #[test]
    fn partitions_that_come_and_go_cost_no_memory() {
        let mut session = FetchSession::default();
        for end in 0..1000 {
            (0..PARTITIONS).for_each(|which| session.drop(partition(which)));
            (0..PARTITIONS).for_each(|which| session.put(partition(which), position(end)));
            assert!(session.due.len() <= 3 * PARTITIONS + DROPPED_MAX, "{} entries", session.due.len());
        }
        let mut due = std::iter::from_fn(|| session.next_due()).map(|(id, _)| which(id)).collect::<Vec<_>>();
        due.sort_unstable();
        due.dedup();
        assert_eq!(due, (0..PARTITIONS).collect::<Vec<_>>());
    }
}
