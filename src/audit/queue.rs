//! Holds the events of a node until they are written. All threads share it, and none ever waits for another: the queue has no
//! lock, and the tables of repeats are only tried.
//!
//! The first of equal events is queued at once. Those that follow within [`WINDOW_MS`] become one more event, with their number:
//!
//! ```text
//! time      0 s   1 s   4 s   10 s                   12 s
//! happens   A     A     A                            A
//! queued    A                 A × 2, from 1 to 4 s   A
//! ```
//!
//! Changes that were made are never merged, because their order matters.

use crate::event::{Event, Kind};
use crossbeam_queue::SegQueue;
use std::borrow::Borrow;
use std::collections::{HashMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};

/// How long repeats of an event are merged.
const WINDOW_MS: i64 = 10_000;
/// The number of tables of repeats. A thread takes the first that is free.
const TABLES: usize = 8;
/// What an event takes besides its texts: itself, and its entries in the queue and in a table.
const EVENT_BYTES: usize = size_of::<Held>() + 256;
/// The most windows of one table that end in one step.
const ENDED_MAX: usize = 256;

/// Events that share a limit on memory. A client without any permission can cause failures, and must not displace the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    Changes,
    /// Logins and first accesses.
    Use,
    /// Denials, failed logins and failed changes.
    Failures,
}

impl Class {
    const ALL: [Self; 3] = [Self::Changes, Self::Use, Self::Failures];

    const fn of(event: &Event) -> Self {
        match event.kind {
            _ if event.status.is_failure() => Self::Failures,
            Kind::Change => Self::Changes,
            Kind::Login | Kind::Denial | Kind::Access => Self::Use,
        }
    }

    /// An event that can be merged counts for a whole window, so this also limits how fast the topic grows.
    const fn bytes_max(self) -> usize {
        match self {
            Self::Changes | Self::Use => 8 << 20,
            Self::Failures => 2 << 20,
        }
    }
}

/// An event that counts towards the limit of its class until it is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) event: Event,
    bytes: usize,
    used: Arc<AtomicUsize>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Relaxed);
    }
}

/// How often an event has happened, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) count: u64,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
    /// The client's port at the first time.
    pub(crate) port: u16,
}

/// The events that had no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    /// By [`Class`].
    pub(crate) counts: [u64; 3],
    pub(crate) first_ms: i64,
}

#[derive(Debug)]
struct Key(Arc<Held>);

impl Borrow<Event> for Key {
    fn borrow(&self) -> &Event {
        &self.0.event
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.0.event == other.0.event
    }
}

impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.event.hash(state);
    }
}

/// Invariant: both fields have the same events.
#[derive(Debug, Default)]
struct Table {
    repeats: HashMap<Key, Option<Times>>,
    /// When the window of each event began, the oldest first.
    windows: VecDeque<(i64, Arc<Held>)>,
}

#[derive(Debug, Default)]
struct Shared {
    ready: SegQueue<(Arc<Held>, Times)>,
    tables: [Mutex<Table>; TABLES],
    /// The bytes of each class.
    used: [Arc<AtomicUsize>; 3],
    lost: [AtomicU64; 3],
    /// The time of the first loss that is not reported; 0 if there is none.
    lost_since_ms: AtomicI64,
    stopped_shards: AtomicUsize,
    is_flushed: AtomicBool,
    has_ended: AtomicBool,
}

/// The events of a node that are not written yet. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AuditLog(Arc<Shared>);

impl AuditLog {
    pub(crate) fn push(&self, now_ms: i64, port: u16, event: Event) {
        let (class, once) = (Class::of(&event), Times { count: 1, first_ms: now_ms, last_ms: now_ms, port });
        let tables = if class == Class::Changes { &[][..] } else { &self.0.tables[..] };
        let mut table = tables.iter().find_map(|table| table.try_lock().ok());
        if let Some(repeats) = table.as_mut().and_then(|table| table.repeats.get_mut(&event)) {
            *repeats = Some(repeats.map_or(once, |times| Times { count: times.count + 1, last_ms: now_ms, ..times }));
            return;
        }
        let (bytes, used) = (EVENT_BYTES + event.text_bytes(), Arc::clone(&self.0.used[class as usize]));
        let has_room = used.fetch_add(bytes, Relaxed) + bytes <= class.bytes_max();
        let held = Held { event, bytes, used };
        if !has_room {
            return self.lose(now_ms, class, 1);
        }
        let held = Arc::new(held);
        if let Some(mut table) = table {
            table.repeats.insert(Key(Arc::clone(&held)), None);
            table.windows.push_back((now_ms, Arc::clone(&held)));
        }
        self.0.ready.push((held, once));
    }

    pub(crate) fn lose(&self, now_ms: i64, class: Class, count: u64) {
        if count > 0 {
            // An earlier time stays.
            let _ = self.0.lost_since_ms.compare_exchange(0, now_ms, Relaxed, Relaxed);
            self.0.lost[class as usize].fetch_add(count, Relaxed);
        }
    }

    /// Queues the repeats of some windows that have ended, or with `None` of any. Returns false if there were none.
    pub(crate) fn end_windows(&self, now_ms: Option<i64>) -> bool {
        // The clock may have been set back.
        let has_ended = |began_ms: i64| now_ms.is_none_or(|now_ms| (now_ms - began_ms).abs() >= WINDOW_MS);
        let mut has_found = false;
        for mut table in self.0.tables.iter().filter_map(|table| table.try_lock().ok()) {
            let count = table.windows.iter().take(ENDED_MAX).take_while(|(began_ms, _)| has_ended(*began_ms)).count();
            let Table { repeats, windows } = &mut *table;
            for (_, held) in windows.drain(..count) {
                if let Some(times) = repeats.remove(&held.event).expect("both have the same events") {
                    self.0.ready.push((held, times));
                }
            }
            has_found |= count > 0;
        }
        has_found
    }

    pub(crate) fn pop(&self) -> Option<(Arc<Held>, Times)> {
        self.0.ready.pop()
    }

    /// Returns what was lost since the last call.
    pub(crate) fn take_gap(&self, now_ms: i64) -> Option<Gap> {
        let counts = Class::ALL.map(|class| self.0.lost[class as usize].swap(0, Relaxed));
        (counts != [0; 3]).then(|| {
            let first_ms = self.0.lost_since_ms.swap(0, Relaxed);
            Gap { counts, first_ms: if first_ms == 0 { now_ms } else { first_ms } }
        })
    }

    /// Notes that a shard has stopped serving clients.
    pub fn note_stopped_shard(&self) {
        self.0.stopped_shards.fetch_add(1, SeqCst);
    }

    /// Returns the number of such shards.
    pub fn stopped_shards(&self) -> usize {
        self.0.stopped_shards.load(SeqCst)
    }

    pub(crate) fn note_flushed(&self) {
        self.0.is_flushed.store(true, SeqCst);
    }

    /// Returns true once the writer has tried to write the events from before the shutdown.
    pub fn is_flushed(&self) -> bool {
        self.0.is_flushed.load(SeqCst)
    }

    pub(crate) fn end(&self) {
        self.0.has_ended.store(true, SeqCst);
    }

    /// Returns true once the writer has made its last attempt.
    pub fn has_ended(&self) -> bool {
        self.0.has_ended.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Action, Actor, Changes, Recorder, Status, Verb};
    use coreline_security::acl_binding::Operation;
    use coreline_security::authorizer::Refused;
    use coreline_security::{Principal, Resource};
    use std::net::SocketAddr;

    fn actor(port: u16, client_id: &str) -> Actor {
        let (address, principal) = (SocketAddr::from(([10, 0, 0, 1], port)), Arc::new(Principal::user("eve")));
        Actor { address, client_id: Some(client_id.into()), principal, api: "Produce", is_http: false }
    }

    fn at(log: &AuditLog, now_ms: i64) -> Recorder {
        Recorder::new(log.clone(), move || now_ms)
    }

    fn deny(recorder: &Recorder, actor: &Actor) {
        recorder.denied(actor, &Refused::new(Operation::Write, Resource::Topic("t")));
    }

    fn delete(recorder: &Recorder) {
        let mut changes = Changes::default();
        changes.add(Action::new(Verb::Delete, "topic", "topic deleted"), "t", Status::Done, "");
        recorder.changed(Some(&actor(1, "")), changes);
    }

    fn taken(log: &AuditLog) -> Vec<(u64, i64, i64)> {
        std::iter::from_fn(|| log.pop()).map(|(_, times)| (times.count, times.first_ms, times.last_ms)).collect()
    }

    #[test]
    fn repeats_are_merged_but_changes_are_not() {
        let log = AuditLog::default();
        for (port, now_ms) in [(1, 0), (2, 1000), (3, 4000)] {
            deny(&at(&log, now_ms), &actor(port, "app"));
        }
        assert!(!log.end_windows(Some(WINDOW_MS - 1)));
        assert_eq!(taken(&log), [(1, 0, 0)]);
        assert!(log.end_windows(Some(WINDOW_MS)));
        deny(&at(&log, 12_000), &actor(1, "app"));
        assert_eq!(taken(&log), [(2, 1000, 4000), (1, 12_000, 12_000)]);
        (0..2).for_each(|_| delete(&at(&log, 7)));
        assert_eq!(taken(&log), [(1, 7, 7); 2]);
    }

    #[test]
    fn a_flood_is_counted_and_displaces_no_change() {
        let (log, long) = (AuditLog::default(), "x".repeat(32_000));
        let recorder = at(&log, 5);
        (0..10_000).for_each(|n| deny(&recorder, &actor(1, &format!("{n}{long}"))));
        delete(&recorder);
        assert!(log.0.used[Class::Failures as usize].load(Relaxed) <= Class::Failures.bytes_max());
        let kept = taken(&log).len() as u64 - 1;
        assert!(kept > 1000, "long names are cut: {kept}");
        assert_eq!(log.take_gap(9), Some(Gap { counts: [0, 0, 10_000 - kept], first_ms: 5 }));
        assert_eq!(log.take_gap(9), None);
        while log.end_windows(None) {}
        assert!(log.0.used.iter().all(|used| used.load(Relaxed) == 0));
    }

    #[test]
    fn nothing_waits_for_a_table_and_no_count_is_lost() {
        let log = AuditLog::default();
        let taken_tables: Vec<_> = log.0.tables.iter().map(|table| table.lock()).collect();
        deny(&at(&log, 1), &actor(1, ""));
        assert_eq!(taken(&log).len(), 1);
        drop(taken_tables);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..5000).for_each(|_| deny(&at(&log, 1), &actor(1, ""))));
            }
            (0..100).for_each(|_| _ = log.end_windows(None));
        });
        while log.end_windows(None) {}
        assert_eq!(taken(&log).iter().map(|(count, ..)| count).sum::<u64>(), 20_000);
    }
}
