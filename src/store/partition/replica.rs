//! What a log knows of the other replicas of its partition, and the appends that wait for them.

use super::pending_appends::AnswerSender;
use crate::types::{AppendError, Appended, CommitTimes};
use coreline_formats::error_code::ErrorCode;
use coreline_io::Monotonic;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// An append that is committed here, and is answered once the high watermark has reached `end`.
#[derive(Debug)]
struct Replicating {
    end: i64,
    appended: Appended,
    times: CommitTimes,
    sender: AnswerSender,
}

/// The state of a log that has other replicas.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Replica {
    /// The log takes appends. Otherwise it takes only what its leader sends.
    pub(super) is_leader: bool,
    /// The log end when the leader epoch began. Until the high watermark has reached it, the leader does not know which
    /// records its predecessor has shown to consumers (KIP-207).
    pub(super) epoch_start: i64,
    /// The end of the last append of this leader epoch that has not waited for the followers; 0 without one.
    pub(super) unreplicated_end: i64,
    /// From this offset on, all in-sync followers have the records; `i64::MAX` while that is not known.
    pub(super) followers_begin: i64,
    /// Fetched batches below this offset are synced before they count as committed, even with `durability=written`:
    /// among them is the marker of a transaction, which the coordinator forgets then.
    pub(super) synced_below: i64,
    /// The producer state at this offset, and at later ones, is known without I/O.
    pub(super) undo_from: i64,
    /// The task that fetches from the leader knows the log end. False after a truncation, until it asks for the end.
    pub(super) end_is_told: bool,
    /// Followers may fetch up to this offset, even if it is not committed here yet.
    pub(super) offered_end: i64,
    /// Batches were removed that followers may have. Other records must not get their offsets in this leader epoch.
    has_retracted: bool,
    /// Sorted by `end`.
    #[serde(with = "super::only_if_empty")]
    waiting: VecDeque<Replicating>,
}

impl Replica {
    /// Creates the state of a log that can be taken back to `undo_from` without I/O.
    pub(super) fn new(undo_from: i64) -> Box<Self> {
        Box::new(Self {
            is_leader: false,
            epoch_start: 0,
            unreplicated_end: 0,
            followers_begin: i64::MAX,
            synced_below: 0,
            undo_from,
            end_is_told: false,
            offered_end: 0,
            has_retracted: false,
            waiting: VecDeque::new(),
        })
    }

    /// Begins a leader epoch at `log_end`. Followers compare their logs again before they fetch in it.
    pub(super) fn begin_epoch(&mut self, is_leader: bool, log_end: i64) {
        self.is_leader = is_leader;
        self.epoch_start = log_end;
        self.followers_begin = i64::MAX;
        self.unreplicated_end = 0;
        self.offered_end = 0;
        self.has_retracted = false;
    }

    /// Lets followers fetch up to `log_end` while the batches are being committed here.
    pub(crate) fn offer(&mut self, log_end: i64) {
        assert!(self.is_leader && !self.has_retracted, "only a leader with unused offsets offers batches");
        self.offered_end = log_end;
    }

    /// Returns true if the log must not accept appends before the next leader epoch.
    pub(crate) fn has_retracted(&self) -> bool {
        self.has_retracted
    }

    /// Notes that the batches from `end` to `log_end` are removed.
    pub(super) fn take_back(&mut self, end: i64, log_end: i64) {
        self.epoch_start = self.epoch_start.min(end);
        self.unreplicated_end = self.unreplicated_end.min(end);
        self.end_is_told &= end == log_end;
        self.has_retracted |= end < self.offered_end;
        self.offered_end = self.offered_end.min(end);
    }

    /// Answers a committed append once the high watermark has reached `end`.
    pub(super) fn wait_for(&mut self, end: i64, appended: Appended, times: CommitTimes, mut sender: AnswerSender) {
        sender.committed();
        // While the others are away, clients give up and send their batches again: forget those that nobody waits for.
        while self.waiting.pop_front_if(|waiting| waiting.sender.is_closed()).is_some() {}
        // Nearly all go to the back; only a duplicate of an older batch goes before newer ones.
        let at = self.waiting.iter().rposition(|waiting| waiting.end <= end).map_or(0, |at| at + 1);
        self.waiting.insert(at, Replicating { end, appended, times, sender });
    }

    /// Answers the appends below the high watermark, which has moved at `now`.
    pub(super) fn answer(&mut self, high_watermark: i64, now: Monotonic) {
        while let Some(waiting) = self.waiting.pop_front_if(|waiting| waiting.end <= high_watermark) {
            let times = CommitTimes { replicated: now, ..waiting.times };
            waiting.sender.send(Ok((waiting.appended, times)));
        }
    }

    /// Refuses all appends that wait for the high watermark. Their batches stay in the log.
    pub(super) fn refuse(&mut self, code: ErrorCode, message: &str) {
        for waiting in std::mem::take(&mut self.waiting) {
            waiting.sender.send(Err(AppendError::new(code, message)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::Offset;
    use coreline_io::sync::oneshot;
    use futures_util::FutureExt;

    #[test]
    fn appends_are_answered_in_the_order_of_their_ends() {
        let mut replica = Replica::new(0);
        let mut answers = Vec::new();
        // The third is a duplicate of an older batch.
        for end in [10, 20, 15] {
            let (sender, receiver) = oneshot();
            let base_offset = Offset(end - 5);
            let appended = Appended { base_offset, log_append_time_ms: -1, log_start_offset: Offset(0) };
            replica.wait_for(end, appended, CommitTimes::default(), AnswerSender::new(sender, None));
            answers.push(receiver);
        }
        let mut answered = |replica: &mut Replica, high_watermark| {
            replica.answer(high_watermark, Monotonic { nanos: 7 });
            let answers = answers.iter_mut().map(|answer| answer.now_or_never());
            answers
                .map(|answer| {
                    answer.flatten().map(|result| result.map_err(|e| e.code).map(|(_, t)| t.replicated.nanos))
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(answered(&mut replica, 9), [None, None, None]);
        assert_eq!(answered(&mut replica, 15), [Some(Ok(7)), None, Some(Ok(7))]);
        replica.refuse(ErrorCode::NotLeaderOrFollower, "another broker leads");
        assert_eq!(answered(&mut replica, 15), [None, Some(Err(ErrorCode::NotLeaderOrFollower)), None]);
    }

    #[test]
    fn appends_that_nobody_waits_for_are_forgotten() {
        let mut replica = Replica::new(0);
        for end in 1..100 {
            let (sender, receiver) = oneshot();
            let (base_offset, log_start_offset) = (Offset(end - 1), Offset(0));
            let appended = Appended { base_offset, log_append_time_ms: -1, log_start_offset };
            replica.wait_for(end, appended, CommitTimes::default(), AnswerSender::new(sender, None));
            drop(receiver);
        }
        assert_eq!(replica.waiting.len(), 1);
    }
}
