//! Test cases for every backend. `sim.rs` and `linux/mod.rs` turn each case
//! into a test with `for_each_case!`.
//!
//! A case gets an empty directory and an address to listen on. It must not depend on the duration of any operation.

pub(crate) mod dirs;
pub(crate) mod files;
pub(crate) mod net;
pub(crate) mod tasks;

use bytes::{Bytes, BytesMut};
use coreline_io::{IoError, IoErrorKind, Stream};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The directory and the address of a case.
#[derive(Clone, Debug)]
pub(crate) struct Env {
    /// An empty directory.
    pub(crate) dir: PathBuf,
    /// An address of this machine.
    pub(crate) ip: IpAddr,
}

impl Env {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        Path::new(&self.dir).join(name)
    }

    /// Returns the test's address with port 0: `listen` picks a free port.
    pub(crate) fn any_port(&self) -> SocketAddr {
        SocketAddr::new(self.ip, 0)
    }
}

/// Calls the macro `$with` with the list of all cases, by module.
macro_rules! for_each_case {
    ($with:ident) => {
        $with! {
            files: [
                write_then_read, reads_at_any_alignment, reads_stop_at_the_end, gathers_parts_of_any_length,
                truncate_shortens_and_extends, reserve_does_not_change_the_length, open_options,
                writes_in_flight_together, a_large_write, overwriting_in_place, sparse_files_read_as_zero,
                two_handles_of_one_file, durable_writes_read_back,
            ]
            dirs: [
                atomic_replace, atomic_replace_leaves_nothing_behind, directories_are_created_and_listed,
                read_dirs_lists_directories_and_reads_picked_files, new_files_are_created_with_their_directories,
                rename_replaces, directories_are_renamed, removal, missing_files_and_directories_are_not_found,
                lock_twice, space_is_reported, files_have_a_modification_time,
            ]
            net: [
                echo, many_parts, read_at_least, readable_and_buffered, the_end_of_a_stream, shutdown_wakes_a_reader,
                connection_refused, addresses, listening_twice, shared_port, pack_and_unpack, a_dropped_parcel_closes,
                large_transfers_in_both_directions, many_connections,
            ]
            tasks: [
                timers_fire_in_order, a_sleep_is_long_enough, spawn_and_join, a_dropped_handle_runs_on,
                yielding_lets_others_run, every_group_runs, a_dropped_sleep_is_harmless, clocks, entropy,
                semaphore_is_fair, semaphore_limits_users, a_dropped_wait_for_a_semaphore, notify_wakes_all,
                oneshot_between_tasks,
            ]
        }
    };
}

/// Returns `len` bytes that depend on their position and on `seed`.
pub(crate) fn pattern(seed: u64, len: usize) -> Bytes {
    let byte = |i: usize| ((i as u64).wrapping_add(seed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8;
    (0..len).map(byte).collect::<Vec<u8>>().into()
}

/// Reads a stream to its end.
pub(crate) async fn read_to_end(stream: &impl Stream) -> Result<BytesMut, IoError> {
    let mut buf = BytesMut::new();
    loop {
        buf.reserve(4096);
        if stream.read(&mut buf).await? == 0 {
            return Ok(buf);
        }
    }
}

/// Reads exactly `len` bytes.
pub(crate) async fn read_exact(stream: &impl Stream, len: usize) -> BytesMut {
    let mut buf = BytesMut::with_capacity(len.max(1));
    while buf.len() < len {
        let n = stream.read(&mut buf).await.expect("an open connection");
        assert!(n > 0, "the stream ended after {} of {len} bytes", buf.len());
    }
    assert_eq!(buf.len(), len, "more bytes than expected");
    buf
}

/// Sends `bytes` as one part.
pub(crate) async fn send(stream: &impl Stream, bytes: impl Into<Bytes>) {
    stream.write_all(&mut [bytes.into()].into()).await.expect("an open connection");
}

pub(crate) fn kind<T>(result: Result<T, IoError>) -> Option<IoErrorKind> {
    result.err().map(|e| e.kind)
}
