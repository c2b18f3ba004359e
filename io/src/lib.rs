//! Disk, network, clock, entropy and tasks.
//!
//! All other code does its I/O through a [`Runtime`]; `main` or a test chooses its backend once:
//!
//! * `linux` (feature `uring`): a real machine, with direct I/O and one epoll set per shard. Files are accessed through
//!   io_uring by glommio or, where that is not available, by helper threads.
//! * `sim` (feature `sim`, and every build without `uring`): deterministic and seeded. It has a virtual clock, a seeded order of tasks, a disk that tears and loses
//!   unsynced writes at a crash, and a network that delays, cuts and partitions.
//!
//! Everything here is single-threaded: a runtime handle, its files, streams and tasks stay on the executor that made
//! them. Only [`Parcel`] and [`bytes::Bytes`] may move to another core. All backends pass the same tests
//! (`tests/suite`).

mod aligned_blocks;
pub mod allocations;
mod append_buf;
mod backend;
pub mod blocking;
mod counters;
mod disk;
#[cfg(feature = "uring")]
pub mod epoll;
mod error;
pub mod file_system;
mod free_lists;
mod give_way;
pub mod keepalive;
pub mod kernel;
#[cfg(feature = "uring")]
pub mod linux;
mod net;
pub mod objects;
mod prefetch;
mod runtime;
#[cfg(any(feature = "sim", not(feature = "uring")))]
pub mod sim;
pub mod sync;
#[cfg(feature = "uring")]
pub mod uring;

pub use allocations::CountingAllocator;
pub use append_buf::AppendBuf;
pub use blocking::Blocking;
pub use counters::Counters;
pub use disk::{DirContents, DirEntry, File, FileLock, LARGE_READ_BYTES, OpenOptions, PickFiles};
pub use error::{IoError, IoErrorKind, IoResult, WriteSyncError};
pub use give_way::{TURN_PIECE, be_punctual, give_way, take_turns};
pub use net::{ListenOptions, Listener, Parcel, Socket, Stream};
pub use prefetch::prefetch;
pub use runtime::{JoinHandle, Monotonic, Runtime, TaskGroup, within};

/// Alignment of every direct-I/O offset, length and buffer, in bytes.
///
/// Devices report 512 or 4096 bytes; 4096 suits both.
pub const BLOCK: usize = 4096;

/// The smallest capacity, in bytes, of buffers whose memory comes directly from the kernel: a page takes memory only
/// once it is written to, and all pages return to the kernel when the buffer is freed. 32 MiB is the highest threshold
/// that glibc accepts for this.
pub const FRESH_BUFFER: usize = 32 << 20;
