//! Counters of one shard's I/O, for metrics and benchmarks.

#[cfg(feature = "uring")]
use std::cell::Cell;

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Totals of one shard since its start.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Counters { $($(#[$doc])* pub $name: u64,)* }

        #[cfg(feature = "uring")]
        #[derive(Debug, Default)]
        pub(crate) struct CounterCells { $(pub(crate) $name: Cell<u64>,)* }

        #[cfg(feature = "uring")]
        impl CounterCells {
            /// Returns the totals. Must be called on the shard's thread, which has its own number of allocations and
            /// its own processor time.
            pub(crate) fn snapshot(&self) -> Counters {
                self.allocations.set(crate::allocations::on_this_thread());
                self.cpu_nanos.set(crate::linux::thread_cpu_nanos());
                Counters { $($name: self.$name.get(),)* }
            }
        }
    };
}

counters! {
    /// `recv` calls.
    recv_calls,
    /// Bytes received.
    recv_bytes,
    /// `send` and `sendmsg` calls.
    send_calls,
    /// Bytes sent.
    send_bytes,
    /// Bytes that the network card has read from the buffers of the process.
    lent_direct_bytes,
    /// Bytes that were lent for that, but which the kernel has copied.
    lent_copied_bytes,
    /// Bytes that are lent at the moment; not a total.
    lent_bytes,
    /// Bytes of large reads that sockets have taken by reference.
    spliced_bytes,
    /// Connections accepted.
    accepted,
    /// Times the shard took events from its epoll set.
    readiness_wakeups,
    /// Socket events taken from the epoll set.
    readiness_events,
    /// Times the core slept in `epoll_wait`, without the rings.
    idle_waits,
    /// Times the idle core polled before it slept.
    spins,
    /// Times the idle core found work while it polled.
    spins_successful,
    /// Idle waits that another thread ended.
    idle_waits_notified,
    /// File reads.
    reads,
    /// Bytes read from files, as requested (without alignment).
    read_bytes,
    /// Bytes of reads that were copied in user space (short or very large reads).
    read_copied_bytes,
    /// File writes.
    writes,
    /// Bytes written to files; most are copied once, into an aligned buffer.
    write_bytes,
    /// `fdatasync` calls.
    syncs,
    /// Writes that a thread of the shard made and flushed. They count as writes and as `fdatasync` calls, too.
    durable_writes,
    /// Jobs given to the pool of blocking threads.
    blocking_jobs,
    /// Allocations of the shard's thread; 0 if the program does not count them.
    allocations,
    /// Processor time of the shard's thread, user and system, in nanoseconds.
    cpu_nanos,
}

#[cfg(feature = "uring")]
impl CounterCells {
    /// Counts a write of `bytes` that a flush followed.
    pub(crate) fn count_durable_write(&self, bytes: usize) {
        add(&self.writes, 1);
        add(&self.write_bytes, bytes);
        add(&self.syncs, 1);
        add(&self.durable_writes, 1);
    }
}

/// Adds to a counter. Wraps instead of panicking, because an overflow must not stop the process.
#[cfg(feature = "uring")]
pub(crate) fn add(counter: &Cell<u64>, amount: usize) {
    counter.set(counter.get().wrapping_add(amount as u64));
}
