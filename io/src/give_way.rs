//! Threads that share a processor: those that let others go first, such as those that make pages for a browser, and those that
//! must wake up on time.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The priority of such a thread. Beside a thread that never sleeps, it gets a tenth of the processor; with a lower
/// priority, it would get next to nothing.
const NICE: i32 = 10;
/// The time slice that such a thread asks for, in nanoseconds: longer than usual. Since Linux 6.12, a thread that wakes
/// up interrupts one with a longer slice at once. Otherwise it may have to wait for some milliseconds, until that slice
/// ends.
const SLICE_NANOS: u64 = 10_000_000;
/// The bytes of work after which [`take_turns`] looks at the clock. Long work should be divided into pieces of this size.
pub const TURN_PIECE: usize = 16 << 10;
/// How long such a thread works before it offers its processor to others.
const TURN: Duration = Duration::from_micros(100);

thread_local! {
    /// The bytes since the last look at the clock, and when the turn of this thread ends.
    static TURN_OF_THREAD: Cell<(usize, Option<Instant>)> = const { Cell::new((0, None)) };
}

/// Returns the priority of the calling thread. Higher numbers mean that others go first.
fn priority() -> i32 {
    // SAFETY: a call without pointers, which concerns the calling thread (0).
    #[allow(unsafe_code)]
    unsafe {
        libc::getpriority(libc::PRIO_PROCESS, 0)
    }
}

/// Lets others go before the calling thread, and before those that it starts later. This needs no permission.
pub fn give_way() {
    // Threads inherit the priority, and whoever has started the process may have chosen a lower one.
    let nice = priority().max(NICE);
    let wanted = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        // Such a thread interrupts no other one when it wakes up. This also ends a real-time priority of the process.
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: nice,
        sched_priority: 0,
        sched_runtime: SLICE_NANOS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: both calls concern the calling thread (0). The kernel reads `wanted`, which is live and tells its size.
    #[allow(unsafe_code)]
    unsafe {
        if libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) != 0 {
            // Some sandboxes know only the older call.
            libc::setpriority(libc::PRIO_PROCESS, 0, nice);
        }
    }
}

/// Counts `bytes` of work of a thread that [gives way](give_way), and offers its processor to others if its turn is over.
///
/// A low priority is not enough. A thread that has just had more than its share does not interrupt this one when it wakes up,
/// and the kernel looks again only at its next tick, up to 4 ms later.
pub fn take_turns(bytes: usize) {
    let (earlier, ends) = TURN_OF_THREAD.get();
    if earlier + bytes < TURN_PIECE {
        TURN_OF_THREAD.set((earlier + bytes, ends));
        return;
    }
    let began = Instant::now();
    let ends = ends.filter(|ends| began < *ends).unwrap_or_else(|| {
        std::thread::yield_now();
        let now = Instant::now();
        now + turn_after(now.duration_since(began))
    });
    TURN_OF_THREAD.set((0, Some(ends)));
}

/// Returns the length of a turn for which a thread has waited. It keeps its 10 % of a processor that is never idle.
fn turn_after(waited: Duration) -> Duration {
    TURN.max(waited / 9)
}

/// Lets the calling thread wake up on time, also beside a thread that never sleeps. It gets no more of the processor than
/// before, and needs no permission. Where the kernel refuses, nothing changes.
pub fn be_punctual() {
    const SHORTEST_SLICE_NANOS: u64 = 100_000;
    let wanted = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER as u32,
        sched_flags: 0,
        sched_nice: priority(),
        sched_priority: 0,
        sched_runtime: SHORTEST_SLICE_NANOS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the calls concern the calling thread (0). The kernel reads `wanted`, which is live and tells its size.
    #[allow(unsafe_code)]
    unsafe {
        // By default a sleep may end 50 µs late.
        libc::prctl(libc::PR_SET_TIMERSLACK, 1 as libc::c_ulong);
        if libc::sched_getscheduler(0) == libc::SCHED_OTHER {
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_earns_a_long_turn() {
        assert_eq!(turn_after(Duration::from_micros(500)), TURN);
        assert_eq!(turn_after(Duration::from_millis(90)), Duration::from_millis(10));
    }

    #[test]
    fn little_work_never_ends_a_turn() {
        take_turns(TURN_PIECE - 1);
        assert_eq!(TURN_OF_THREAD.get(), (TURN_PIECE - 1, None));
        take_turns(1);
        assert!(matches!(TURN_OF_THREAD.get(), (0, Some(_))));
    }

    #[test]
    fn threads_that_others_have_started_give_way_no_further() {
        let priority_after = || {
            give_way();
            priority()
        };
        let both = std::thread::spawn(move || {
            let first = priority_after();
            (first, std::thread::spawn(priority_after).join().expect("no panic"))
        });
        let (first, second) = both.join().expect("no panic");
        assert!(first >= NICE && first == second, "{first}, then {second}");
    }
}
