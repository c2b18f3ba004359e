//! Records and logs stalls: polls of a task that held their core too long. The newest stalls are remembered. Each shard
//! warns at most once a minute, and also tells if the cause was not the task but other programs that used the processor.
//! The level `debug` has every stall.

use crate::runtime::Monotonic;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// A poll longer than this is a stall: all other tasks of the core waited for it.
pub(crate) const STALL: Duration = Duration::from_millis(10);

/// The shortest time between two log lines of a shard.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// The number of stalls that are remembered: the newest ones.
const REMEMBERED: usize = 64;

/// A stall is logged at once if it is this many times as long as the last one in the log.
const MUCH_LONGER: u32 = 10;

/// One stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stalled {
    pub(crate) task: &'static str,
    pub(crate) took: Duration,
    ended: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    count: Cell<u64>,
    longest: Cell<Duration>,
    newest: RefCell<VecDeque<Stalled>>,
    /// Stalls in which the task had the processor.
    long_tasks: RefCell<Unlogged>,
    /// Stalls in which the thread mostly waited for one.
    waits: RefCell<Unlogged>,
    /// The result of [`Stalls::time_without_processor`] at the last stall or [`Stalls::heartbeat`].
    without_processor: Cell<Duration>,
    /// The kernel's statistics of this thread; `None` if it has none. The file stays open, because each heartbeat reads it.
    statistics: OnceCell<Option<File>>,
}

impl Stalls {
    pub(crate) fn count(&self) -> u64 {
        self.count.get()
    }

    pub(crate) fn longest(&self) -> Duration {
        self.longest.get()
    }

    /// Returns the longest remembered stall that overlaps the time from `from` to `to`.
    pub(crate) fn longest_between(&self, from: Monotonic, to: Monotonic) -> Option<Stalled> {
        let newest = self.newest.borrow();
        let within = newest.iter().filter(|s| s.ended > from && s.ended < to.plus(s.took));
        within.max_by_key(|s| s.took).copied()
    }

    #[cold]
    pub(crate) fn record(&self, task: &'static str, took: Duration, now: Monotonic) {
        self.count.set(self.count.get() + 1);
        self.longest.set(self.longest.get().max(took));
        tracing::debug!("the task {task} held its core for {} ms", took.as_millis());
        let stalled = Stalled { task, took, ended: now };
        let mut newest = self.newest.borrow_mut();
        if newest.len() == REMEMBERED {
            newest.pop_front();
        }
        newest.push_back(stalled);
        drop(newest);
        // An upper limit: it includes waits between the last heartbeat and this poll.
        let total = self.time_without_processor();
        let waited = total.saturating_sub(self.without_processor.replace(total));
        let unlogged = if waited >= took / 2 { &self.waits } else { &self.long_tasks };
        unlogged.borrow_mut().add(stalled);
        self.log(now);
    }

    /// Notes the time without a processor, and logs stalls if a line is due. Must be called a few times a second.
    pub(crate) fn heartbeat(&self, now: Monotonic) {
        self.without_processor.set(self.time_without_processor());
        self.log(now);
    }

    /// Returns for how long this thread, since its start, was ready to run but had no processor; zero if the kernel does
    /// not count this.
    fn time_without_processor(&self) -> Duration {
        let statistics = self.statistics.get_or_init(|| File::open("/proc/thread-self/schedstat").ok());
        // Three numbers of 64 bits.
        let mut text = [0; 64];
        let len = statistics.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()).unwrap_or(0);
        let text = std::str::from_utf8(&text[..len]).unwrap_or_default();
        let waited = text.split_whitespace().nth(1).and_then(|nanos| nanos.parse().ok());
        Duration::from_nanos(waited.unwrap_or(0))
    }

    fn log(&self, now: Monotonic) {
        let milliseconds = |time: Duration| time.as_secs_f64() * 1e3;
        if let Some((count, Stalled { task, took, .. })) = self.long_tasks.borrow_mut().take_due(now) {
            tracing::warn!(count, task, longest_ms = milliseconds(took), "a task held its core too long");
        }
        if let Some((count, Stalled { took, .. })) = self.waits.borrow_mut().take_due(now) {
            let longest_ms = milliseconds(took);
            tracing::warn!(count, longest_ms, "the machine is busy: a shard waited for CPU time");
        }
    }
}

/// The stalls since the last log line.
#[derive(Debug, Default)]
struct Unlogged {
    count: u64,
    longest: Option<Stalled>,
    /// The last log line, and the longest stall in it.
    last_line: Option<(Monotonic, Duration)>,
}

impl Unlogged {
    fn add(&mut self, stalled: Stalled) {
        self.count += 1;
        self.longest = self.longest.into_iter().chain([stalled]).max_by_key(|s| s.took);
    }

    /// If a log line is due, returns the number of stalls since the last line and the longest of them, and forgets
    /// them.
    fn take_due(&mut self, now: Monotonic) -> Option<(u64, Stalled)> {
        let longest = self.longest?;
        let is_recent =
            |(last, logged): (Monotonic, Duration)| now.since(last) < LOG_EVERY && longest.took < logged * MUCH_LONGER;
        if self.last_line.is_some_and(is_recent) {
            return None;
        }
        let count = self.count;
        *self = Self { last_line: Some((now, longest.took)), ..Self::default() };
        Some((count, longest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_has_one_line_a_minute_with_the_longest_of_all() {
        let start = Monotonic::default();
        let at = |seconds| start.plus(Duration::from_secs(seconds));
        let stalled = |task, took, seconds| Stalled { task, took: Duration::from_millis(took), ended: at(seconds) };
        let mut unlogged = Unlogged::default();
        assert_eq!(unlogged.take_due(at(0)), None);
        unlogged.add(stalled("first", 11, 1));
        assert_eq!(unlogged.take_due(at(1)), Some((1, stalled("first", 11, 1))), "the first at once");
        for (task, took, seconds) in [("short", 12, 2), ("long", 50, 3), ("short", 20, 59)] {
            unlogged.add(stalled(task, took, seconds));
            assert_eq!(unlogged.take_due(at(seconds)), None);
        }
        assert_eq!(unlogged.take_due(at(61)), Some((3, stalled("long", 50, 3))));
        assert_eq!(unlogged.take_due(at(200)), None, "nothing happened since");
        unlogged.add(stalled("short", 11, 201));
        assert_eq!(unlogged.take_due(at(201)), Some((1, stalled("short", 11, 201))));
        unlogged.add(stalled("very long", 4000, 205));
        assert_eq!(unlogged.take_due(at(205)), Some((1, stalled("very long", 4000, 205))), "much longer: at once");
    }

    #[test]
    fn the_kernel_counts_the_time_without_a_processor() {
        let stalls = Stalls::default();
        for _ in 0..100 {
            let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux has it");
            assert_eq!(text.split_whitespace().count(), 3, "{text}");
            let waited = Duration::from_nanos(text.split(' ').nth(1).unwrap().parse().unwrap());
            assert!(stalls.time_without_processor() >= waited, "it is read again each time");
            // This thread sleeps, and then has to wait for a processor again.
            std::thread::spawn(|| {}).join().unwrap();
        }
    }
}
