//! Deadlines: transactions that take too long are aborted, requests that wait too long get an error, and unused
//! transactional ids expire.

use super::coordinator::{Coordinator, Entry};
use super::{Effects, Now, Record, records};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of transactional ids that one step deletes.
const SWEEP_MAX: usize = 500;

/// The purpose of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    /// The timeout of a transaction.
    Timeout,
    /// The end of a request's waiting time.
    RequestWait,
}

/// Deadlines, ordered by time in monotonic milliseconds.
pub(super) type Deadlines = BTreeSet<(i64, Due, Arc<str>)>;

impl Coordinator {
    pub(super) fn tick(&mut self, now: Now, effects: &mut Effects) {
        while self.deadlines.first().is_some_and(|(at, ..)| *at <= now.monotonic_ms) {
            let Some((_, due, id)) = self.deadlines.pop_first() else { break };
            // Thousands of transactions may be overdue after a failure: one batch may be too small.
            effects.divide();
            match due {
                Due::Timeout => {
                    tracing::info!(id = &*id, "aborting a transaction that has timed out");
                    self.abort(now, &id, effects);
                }
                Due::RequestWait => self.refuse_overdue_requests(now, &id, effects),
            }
        }
        if self.next_sweep_ms.is_some_and(|at| at <= now.monotonic_ms) {
            let complete = self.sweep(now, effects);
            self.next_sweep_ms = Some(now.monotonic_ms + if complete { self.config.sweep_interval_ms } else { 1 });
        }
    }

    /// Aborts an ongoing transaction and fences its producer.
    pub(super) fn abort(&mut self, now: Now, id: &Arc<str>, effects: &mut Effects) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        entry.txn.fence(now.wall_ms);
        self.on_prepared(now, id, effects);
    }

    fn refuse_overdue_requests(&mut self, now: Now, id: &Arc<str>, effects: &mut Effects) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let overdue = entry.waiting.extract_if(.., |waiting| waiting.until_ms <= now.monotonic_ms);
        effects.answers.extend(overdue.map(|waiting| (waiting.token, waiting.request.concurrent_error())));
    }

    /// Deletes transactional ids that have not been used for long. Returns true if none are left.
    fn sweep(&mut self, now: Now, effects: &mut Effects) -> bool {
        let oldest_ms = now.wall_ms.saturating_sub(self.config.id_expiration_ms);
        let expired = |entry: &Entry| entry.txn.state.is_idle() && entry.txn.last_update_ms <= oldest_ms;
        let all = self.entries.iter().filter(|(_, entry)| expired(entry));
        let ids: Vec<Arc<str>> = all.map(|(id, _)| Arc::clone(id)).take(SWEEP_MAX).collect();
        for id in &ids {
            self.entries.remove(id);
            effects.divide();
            effects.records.push(Record { key: records::key(id), value: None });
        }
        ids.len() < SWEEP_MAX
    }
}

/// Sets or removes the timeout of a transaction.
pub(super) fn set_timeout(deadlines: &mut Deadlines, id: &Arc<str>, entry: &mut Entry, at: Option<i64>) {
    if let Some(before) = std::mem::replace(&mut entry.timeout_at, at) {
        deadlines.remove(&(before, Due::Timeout, Arc::clone(id)));
    }
    if let Some(at) = at {
        deadlines.insert((at, Due::Timeout, Arc::clone(id)));
    }
}
