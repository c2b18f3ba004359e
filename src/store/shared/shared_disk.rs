//! What the stores of a node know together about their disk: whether light clients use it, its free space, and the [window](DiskWindow).
//!
//! No shard ever waits for another one here, so a stopped core delays nobody.

use coreline_io::Monotonic;
use coreline_pacing::fair_share::disk_window::{DeviceModel, DiskWindow, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The window applies for this long after an append of a light client.
const LIGHT_CLIENT_STAYS: Duration = Duration::from_secs(10);
/// That time is extended only this often, so that cores rarely write to the same cache line.
const EXTENDED_EVERY: Duration = Duration::from_secs(1);

/// The free space of a disk, compared with its [reserve](crate::full_disk_write_refusals).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Space {
    Enough,
    BelowReserve,
    BelowHalf,
}

/// A handle to the state of one disk. All shards of a node have the same.
#[derive(Clone, Debug)]
pub struct SharedDisk(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    light_until_nanos: AtomicU64,
    /// Bytes of heavy clients that are being written under the window.
    bytes_at_device: AtomicUsize,
    /// Only ever tried, never waited for. The fields below repeat its results.
    window: Mutex<DiskWindow>,
    window_bytes: AtomicUsize,
    fixed_nanos: AtomicU64,
    write_nanos: AtomicU64,
    bytes_per_second: AtomicU64,
    /// A [`Space`].
    space: AtomicU8,
    /// The stores that measure the free space, and the bytes that they have yet to flush.
    stores: AtomicU64,
    unflushed_bytes: AtomicU64,
}

impl Default for SharedDisk {
    fn default() -> Self {
        Self::new(None)
    }
}

impl SharedDisk {
    /// Creates the state of a disk. `objective` is `coreline.latency.objective.ms`.
    pub fn new(objective: Option<Duration>) -> Self {
        let window = DiskWindow::new(objective);
        Self(Arc::new(Inner {
            light_until_nanos: AtomicU64::new(0),
            bytes_at_device: AtomicUsize::new(0),
            window_bytes: AtomicUsize::new(window.bytes()),
            window: Mutex::new(window),
            fixed_nanos: AtomicU64::new(0),
            write_nanos: AtomicU64::new(0),
            bytes_per_second: AtomicU64::new(0),
            space: AtomicU8::new(Space::Enough as u8),
            stores: AtomicU64::new(0),
            unflushed_bytes: AtomicU64::new(0),
        }))
    }

    /// Returns the bytes of heavy clients that each shard may have at the disk; `None` while there are no light clients.
    pub fn window(&self, now: Monotonic) -> Option<usize> {
        (now.nanos < self.0.light_until_nanos.load(Relaxed)).then(|| self.0.window_bytes.load(Relaxed))
    }

    /// Returns what is known about the device.
    pub fn model(&self) -> DeviceModel {
        DeviceModel {
            fixed_time: Duration::from_nanos(self.0.fixed_nanos.load(Relaxed)),
            bytes_per_second: self.0.bytes_per_second.load(Relaxed),
            write_time: Duration::from_nanos(self.0.write_nanos.load(Relaxed)),
        }
    }

    /// Returns true while the disk has less free space than its reserve, so that producers are refused.
    pub fn is_below_reserve(&self) -> bool {
        self.space() != Space::Enough
    }

    pub(crate) fn space(&self) -> Space {
        [Space::Enough, Space::BelowReserve, Space::BelowHalf][usize::from(self.0.space.load(Relaxed))]
    }

    pub(crate) fn set_space(&self, space: Space) {
        self.0.space.store(space as u8, Relaxed);
    }

    pub(crate) fn add_store(&self) {
        self.0.stores.fetch_add(1, Relaxed);
    }

    pub(crate) fn stores(&self) -> u64 {
        self.0.stores.load(Relaxed)
    }

    /// Replaces the unflushed bytes that a store has told `before`. Returns those of all stores.
    pub(crate) fn update_unflushed(&self, before: u64, now: u64) -> u64 {
        let change = now.wrapping_sub(before);
        self.0.unflushed_bytes.fetch_add(change, Relaxed).wrapping_add(change)
    }

    pub(crate) fn note_light_client(&self, now: Monotonic) {
        if self.0.light_until_nanos.load(Relaxed) < now.plus(LIGHT_CLIENT_STAYS).nanos {
            self.0.light_until_nanos.store(now.plus(LIGHT_CLIENT_STAYS + EXTENDED_EVERY).nanos, Relaxed);
        }
    }

    /// Counts a write. Returns the bytes at the device, with its own.
    pub(crate) fn write_begins(&self, bytes: usize) -> usize {
        self.0.bytes_at_device.fetch_add(bytes, Relaxed) + bytes
    }

    /// Returns the bytes at the device, with those of the write that has ended.
    pub(crate) fn write_ends(&self, bytes: usize) -> usize {
        self.0.bytes_at_device.fetch_sub(bytes, Relaxed)
    }

    /// Adds a write to the model, unless another shard is doing that just now.
    pub(crate) fn observe(&self, write: Write) {
        let Ok(mut window) = self.0.window.try_lock() else { return };
        window.observe(write);
        let (model, nanos) = (window.model(), |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        self.0.window_bytes.store(window.bytes(), Relaxed);
        self.0.fixed_nanos.store(nanos(model.fixed_time), Relaxed);
        self.0.write_nanos.store(nanos(model.write_time), Relaxed);
        self.0.bytes_per_second.store(model.bytes_per_second, Relaxed);
    }
}
