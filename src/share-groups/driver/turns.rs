//! Lets share-partitions take turns when the memory of a core does not hold all that are fetched.
//!
//! A fetch that would be refused ends queues whose turn is over, and its missing partitions get their places. These are queues of its
//! own group or of a larger one, so the groups approach equal parts. A queue ends only when it has nothing in memory that is not
//! stored: no lock, no backoff, no dead letter and no write. If too few are in that state, others pause their deliveries to reach it.
//!
//! Each fetch begins at a random partition, so every partition has its chance at each change.

use super::active_share_partition::Queue;
use super::{Shares, refusal};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_node::net::share_session::SessionKey;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// How long a queue stays at least, without and with a backlog.
const TURN_MS: i64 = 2000;
const TURN_WITH_BACKLOG_MS: i64 = 10_000;
/// The least time between two changes on a core, each of which visits all queues, and between two for the same group.
const CORE_PAUSE_MS: i64 = 20;
const GROUP_PAUSE_MS: i64 = 500;
/// The most queues that one change ends. Each new queue costs a write of the coordinator.
const PLACES_MAX: usize = 128;
/// One change ends at most this part of the queues that may end, so that a slow consumer gets to fetch from the others.
const PART: usize = 8;
const WARNED_EVERY_MS: i64 = 300_000;

/// The recent changes on one core.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The times and groups of those within [`GROUP_PAUSE_MS`].
    recent: RefCell<Vec<(i64, Arc<str>)>>,
    warned_ms: Cell<Option<i64>>,
}

impl Turns {
    /// Returns true if a group may cause a change now, and notes it.
    fn allow(&self, group: &Arc<str>, now_ms: i64) -> bool {
        let mut recent = self.recent.borrow_mut();
        recent.retain(|(at_ms, _)| now_ms - at_ms < GROUP_PAUSE_MS);
        let is_allowed = recent.iter().all(|(at_ms, other)| now_ms - at_ms >= CORE_PAUSE_MS && other != group);
        recent.extend(is_allowed.then(|| (now_ms, Arc::clone(group))));
        is_allowed
    }
}

impl Queue {
    /// Returns true if its records are not delivered, so that its locks end.
    pub(super) fn is_paused(&self, now_ms: impl FnOnce() -> i64) -> bool {
        self.paused_until_ms.get().is_some_and(|until_ms| now_ms() < until_ms)
    }

    /// Returns a key by which queues that should end first are the smallest; `None` while it is this queue's turn.
    fn place_in_line(&self, for_group: &str, now_ms: i64) -> Option<(bool, bool, i64)> {
        let has_backlog = self.state.borrow().as_ref()?.lag(self.ends.get().high_watermark.0) > 0;
        // A pause that has not helped is followed by a whole turn.
        // Only its own group waits until a slow consumer gets to it.
        let created_ms = (*self.group != *for_group).then_some(self.created_ms);
        let since_ms = self.paused_until_ms.get().or(self.offered_ms.get()).or(created_ms)?;
        let is_over = now_ms - since_ms >= if has_backlog { TURN_WITH_BACKLOG_MS } else { TURN_MS };
        let is_paused = self.is_paused(|| now_ms);
        (is_paused || is_over).then_some((!is_paused, has_backlog, since_ms))
    }
}

impl Shares {
    /// Ends queues for partitions of a fetch that the memory limit would refuse, and moves these partitions to the front. Returns
    /// their number.
    pub(super) fn make_room(&self, session: &SessionKey, partitions: &mut Vec<PartitionId>, now_ms: i64) -> usize {
        let group = &session.group;
        let is_missing = |id: &PartitionId| self.find(group, *id).is_none_or(|queue| !queue.has_session(session));
        if self.memory.admits(group) || !partitions.iter().any(is_missing) || !self.turns.allow(group, now_ms) {
            return 0;
        }
        let (missing, served): (Vec<PartitionId>, Vec<PartitionId>) = partitions.iter().partition(|id| is_missing(id));
        if self.turns.warned_ms.get().is_none_or(|warned_ms| now_ms - warned_ms >= WARNED_EVERY_MS) {
            self.turns.warned_ms.set(Some(now_ms));
            tracing::warn!(%group, "share-partitions take turns, because the memory of this core does not hold them all; increase queued.max.request.bytes");
        }
        let own_bytes = self.memory.bytes_of(group);
        let may_end = |queue: &Rc<Queue>| queue.group == *group || queue.account.bytes_of_group() > own_bytes;
        let queues = self.all_queues().into_iter().filter(may_end);
        let mut line: Vec<_> = queues.filter_map(|queue| Some((queue.place_in_line(group, now_ms)?, queue))).collect();
        line.sort_by_key(|(place, _)| *place);
        let wanted = missing.len().min(PLACES_MAX).min(line.len().div_ceil(PART));
        let (mut freed, mut busy) = (0, Vec::new());
        for (_, queue) in line {
            if freed == wanted {
                break;
            } else if queue.is_all_stored() {
                self.end(&queue, refusal(ErrorCode::NotLeaderOrFollower));
                freed += 1;
            } else {
                busy.push(queue);
            }
        }
        for queue in busy.into_iter().take(wanted - freed).filter(|queue| !queue.is_paused(|| now_ms)) {
            // Long enough for the locks to end, and for a slow consumer to fetch again.
            queue.paused_until_ms.set(Some(now_ms + 2 * self.settings(&queue.group).lock_duration_ms));
        }
        *partitions = [missing, served].concat();
        freed
    }
}
