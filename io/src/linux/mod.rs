//! Real machines: what the two backends of a [`Runtime`](crate::Runtime) on Linux share.
//!
//! | | `uring` | `epoll` |
//! | --- | --- | --- |
//! | tasks | glommio | an executor of its own |
//! | timers | an ordered map (`timers.rs`) | the same |
//! | files | io_uring | helper threads |
//! | durable writes | a thread of the shard (`durable.rs`) | the same |
//! | large reads | threads of the shard (`large_reads.rs`) | the same |
//! | sockets | non-blocking calls and an epoll set (`streams.rs`, `sockets.rs`) | the same |
//!
//! The epoll backend is for hosts and containers that forbid io_uring. [`check_io_uring`] tells whether this one does.

pub(crate) mod clock;
mod copy_memory;
mod disk;
mod durable;
mod entropy;
mod event;
mod file;
mod file_calls;
mod gathered_write;
mod host;
mod idle_polling;
mod large_reads;
mod options;
mod other_disks;
mod pages;
mod runtime;
mod sockets;
mod splice;
mod stalls;
mod streams;
mod timers;
mod turns;
mod zero_copy;

pub use durable::DurableWrites;
pub(crate) use file::LinuxFile;
pub(crate) use file_calls::LinuxLock;
pub use file_calls::free_bytes;
pub(crate) use host::thread_cpu_nanos;
pub use host::{
    HostProblem, ProcessUsed, check_directory, check_io_uring, expect_growth, give_back_freed_memory,
    io_memory_per_shard, keep_freed_memory, process_usage, raise_open_files,
};
pub use idle_polling::Polling;
pub use options::{Backend, LinuxOptions};
pub(crate) use runtime::LinuxRuntime;
pub(crate) use stalls::STALL;
pub(crate) use streams::{LinuxListener, LinuxParcel, LinuxStream};
pub use zero_copy::ZeroCopy;

pub(crate) use entropy::EntropyPool;
pub(crate) use event::WakeEvent;
pub(crate) use file_calls::parent_of;
pub(crate) use gathered_write::{Parts, checked_len};
pub(crate) use idle_polling::Spin;
pub(crate) use other_disks::{OPENS_IN_FLIGHT_MAX, OtherDisk, OtherDisks};
pub(crate) use sockets::{Side, Sockets, Turns, event_buffer};
pub(crate) use stalls::Stalls;
pub(crate) use timers::{Sleep, Timers};
pub(crate) use turns::Turn;
