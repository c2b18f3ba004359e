//! Finds the *window*: the bytes of heavy clients that one shard may have at the disk while light clients use it, too.
//!
//! An fsync waits for everything that is at the device, so the window must be small. But each write also has a fixed cost, so a
//! window that is too small wastes the device. The model is a line:
//!
//! ```text
//! duration of a write = fixed time + bytes at the device / bandwidth
//!
//! duration ▲            ● full window          the window is right when the fixed time is
//!          │      ● half window                a fifth of the duration at the full window
//!    fixed ┼
//!          └──────────────────▶ bytes
//! ```
//!
//! Its 2 points come from an experiment: for a fifth of the time, all shards halve their windows. A regression over the natural
//! variation of writes would not work. An fsync also covers the bytes of other writes, so it would take that noise for fixed
//! time, and the window would grow without bound.
//!
//! If the model is wrong, for example because another process uses the disk, the window errs on the large side.

use std::time::Duration;

/// The smallest window. Half of it is the smallest direct write.
pub(crate) const WINDOW_BYTES_MIN: usize = 256 << 10;
/// The largest window.
pub(crate) const WINDOW_BYTES_MAX: usize = 16 << 20;
/// The window before anything is known about the device.
const WINDOW_BYTES_FIRST: usize = 1 << 20;

/// The share of a write's duration that may be fixed time. Heavy clients lose less than this share of their throughput,
/// because they have fixed costs without a window, too.
const FIXED_SHARE: f64 = 0.2;
/// A write that is faster than this delays nobody enough to give up throughput for it.
const DURATION_MIN: Duration = Duration::from_millis(1);

/// The experiment repeats with this period. It is prime, so that it does not stay in step with other periodic work.
const PERIOD_MS: u128 = 97;
const HALVED_MS: u128 = 20;

/// The window is adjusted after this many writes with half the window, and as many with the full one.
const WRITES_PER_STEP: u32 = 8;
/// The factor of one adjustment.
const STEP: f64 = 1.08;
/// The factor while the window is far too small or too large.
const LARGE_STEP: f64 = 1.4;
/// The weight of the newest step in the model.
const WEIGHT: f64 = 0.2;
/// A write counts as at most this many times the usual duration: a hiccup of the device says nothing about the window.
const OUTLIER: f64 = 4.0;
/// The line is known only if the full window has this many times the bytes of the halved one. Batches are never split.
const SPREAD_MIN: f64 = 1.25;

/// The phase of the experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Shards use the whole window.
    Full,
    /// Shards use half of it.
    Halved,
}

impl Phase {
    /// Returns the phase at a time. All shards of a node have the same clock, so they need no messages to agree.
    pub fn at(now: Duration) -> Self {
        if now.as_millis() % PERIOD_MS < HALVED_MS { Self::Halved } else { Self::Full }
    }

    /// Returns the part of a window that is used in this phase.
    pub fn of(self, window: usize) -> usize {
        if self == Self::Halved { window / 2 } else { window }
    }
}

/// A durable write that the window has limited.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// The phase in which it began.
    pub phase: Phase,
    /// Its own bytes. They can exceed the window, because batches are never split.
    pub bytes: usize,
    /// The bytes that all shards had at the device meanwhile, with its own.
    pub bytes_at_device: usize,
    /// Its duration, with its fsync.
    pub took: Duration,
}

/// Bytes and seconds.
#[derive(Clone, Copy, Debug, Default)]
struct Point(f64, f64);

/// The writes of one phase.
#[derive(Clone, Copy, Debug, Default)]
struct Series {
    sum: Point,
    writes: u32,
    /// The moving average of earlier steps.
    mean: Option<Point>,
}

impl Series {
    fn add(&mut self, bytes: f64, seconds: f64) {
        let seconds = self.mean.map_or(seconds, |mean| seconds.min(mean.1 * OUTLIER));
        self.sum = Point(self.sum.0 + bytes, self.sum.1 + seconds);
        self.writes += 1;
    }

    fn end_step(&mut self) -> Point {
        let new = Point(self.sum.0 / f64::from(self.writes), self.sum.1 / f64::from(self.writes));
        let mix = |old: f64, new: f64| old + (new - old) * WEIGHT;
        let mean = self.mean.map_or(new, |old| Point(mix(old.0, new.0), mix(old.1, new.1)));
        *self = Self { mean: Some(mean), ..Self::default() };
        mean
    }
}

/// What is known about a device. All zero until heavy and light clients have used it at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceModel {
    /// The duration of a durable write without any bytes.
    pub fixed_time: Duration,
    /// The bandwidth.
    pub bytes_per_second: u64,
    /// The duration of a durable write at the full window.
    pub write_time: Duration,
}

/// The window of a device, and the model that it comes from.
#[derive(Clone, Debug)]
pub struct DiskWindow {
    bytes: usize,
    /// Writes must not take longer than this, whatever throughput that costs.
    duration_max: Duration,
    full: Series,
    halved: Series,
    /// The writes of this step that were larger than the halved window.
    oversized: u32,
    model: DeviceModel,
}

impl DiskWindow {
    /// Creates the window of an unknown device. `objective` is the latency objective of light clients, if there is one.
    pub fn new(objective: Option<Duration>) -> Self {
        // A light request waits for the current group commit and for its own, and also needs the core.
        let duration_max = objective.map_or(Duration::MAX, |objective| objective / 3);
        let (full, halved) = Default::default();
        Self { bytes: WINDOW_BYTES_FIRST, duration_max, full, halved, oversized: 0, model: DeviceModel::default() }
    }

    /// Returns the full window in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns what is known about the device.
    pub fn model(&self) -> DeviceModel {
        self.model
    }

    /// Learns from a write, and adjusts the window if enough writes have been seen.
    pub fn observe(&mut self, write: Write) {
        let series = if write.phase == Phase::Full { &mut self.full } else { &mut self.halved };
        series.add(write.bytes_at_device as f64, write.took.as_secs_f64());
        self.oversized += u32::from(write.phase == Phase::Halved && write.bytes > Phase::Halved.of(self.bytes));
        if self.full.writes.min(self.halved.writes) < WRITES_PER_STEP {
            return;
        }
        let batches_fit = std::mem::take(&mut self.oversized) < self.halved.writes / 2;
        let (full, halved) = (self.full.end_step(), self.halved.end_step());
        self.model.write_time = Duration::from_secs_f64(full.1);
        let fixed_share = (full.0 >= halved.0 * SPREAD_MIN && full.1 > 0.0).then(|| self.fit_line(full, halved));
        let factor = self.step(fixed_share, batches_fit);
        self.bytes = ((self.bytes as f64 * factor) as usize).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }

    /// Updates the model. Returns the share of fixed time at the full window.
    fn fit_line(&mut self, full: Point, halved: Point) -> f64 {
        let slope = ((full.1 - halved.1) / (full.0 - halved.0)).clamp(0.0, full.1 / full.0);
        let fixed = (full.1 - slope * full.0).max(0.0);
        self.model.fixed_time = Duration::from_secs_f64(fixed);
        if slope > 0.0 {
            self.model.bytes_per_second = slope.recip() as u64;
        }
        fixed / full.1
    }

    /// Returns the factor by which the window changes.
    fn step(&self, fixed_share: Option<f64>, batches_fit: bool) -> f64 {
        let DeviceModel { write_time, fixed_time, .. } = self.model;
        // If the fixed time alone misses the objective, a small window would cost throughput for nothing.
        if write_time > self.duration_max && fixed_time < self.duration_max {
            return STEP.recip();
        }
        match fixed_share {
            Some(share) if share > 0.8 && fixed_time > DURATION_MIN => LARGE_STEP,
            Some(share) if share < FIXED_SHARE && write_time > DURATION_MIN => STEP.recip(),
            // Clients do not fill the window. It must not grow on that: when they do, nothing would limit them.
            None if batches_fit => STEP.recip(),
            // Also if one batch fills the window. Only a larger window shows what that costs.
            _ => STEP,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A device that several shards keep busy with batches of one size.
    #[derive(Clone, Copy, Debug)]
    struct Device {
        fixed_us: f64,
        megabytes_per_second: f64,
        shards: usize,
        batch_bytes: usize,
        /// The most batches that the clients of a shard have in flight.
        batches_max: usize,
    }

    const VIRTUAL: Device = Device {
        fixed_us: 150.0,
        megabytes_per_second: 700.0,
        shards: 1,
        batch_bytes: 16 << 10,
        batches_max: usize::MAX,
    };
    const NVME: Device = Device { fixed_us: 60.0, megabytes_per_second: 5_000.0, shards: 8, ..VIRTUAL };
    const SLOW_FSYNC: Device = Device { fixed_us: 3_000.0, megabytes_per_second: 500.0, ..VIRTUAL };

    /// Runs for 20 s, with noise and a hiccup now and then. Returns the share of the bandwidth that the second half has used,
    /// and the mean duration of its writes in milliseconds.
    fn run(window: &mut DiskWindow, device: Device) -> (f64, f64) {
        let (mut now, mut random) = (Duration::ZERO, 1_u64);
        let (mut transfer, mut busy, mut writes) = (0.0, 0.0, 0.0);
        while now < Duration::from_secs(20) {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (phase, dice) = (Phase::at(now), (random >> 33) % 1000);
            let bytes =
                (phase.of(window.bytes()) / device.batch_bytes).clamp(1, device.batches_max) * device.batch_bytes;
            let bytes_at_device = bytes * device.shards;
            let transfer_us = bytes_at_device as f64 / device.megabytes_per_second;
            let usual_us = device.fixed_us + transfer_us;
            let noise = if dice < 3 { 10.0 } else { 0.7 + 0.6 * dice as f64 / 1000.0 };
            let took = Duration::from_secs_f64(usual_us * noise / 1e6);
            (0..device.shards).for_each(|_| window.observe(Write { phase, bytes, bytes_at_device, took }));
            now += took;
            if now > Duration::from_secs(10) {
                (transfer, busy, writes) = (transfer + transfer_us, busy + usual_us, writes + 1.0);
            }
        }
        (transfer / busy, busy / writes / 1e3)
    }

    #[test]
    fn heavy_clients_keep_their_throughput_with_short_writes() {
        let large_batches = Device { batch_bytes: 1 << 20, ..VIRTUAL };
        let table = [
            (VIRTUAL, 2.0),
            (NVME, 2.0),
            (SLOW_FSYNC, 35.0),
            (large_batches, 3.5),
            (Device { batch_bytes: 1 << 20, ..SLOW_FSYNC }, 35.0),
        ];
        for (device, ms_max) in table {
            let (used, ms) = run(&mut DiskWindow::new(None), device);
            assert!(used > 0.72 && ms < ms_max, "{device:?}: {used:.2} of the bandwidth, {ms:.2} ms");
        }
    }

    #[test]
    fn the_window_follows_a_device_that_changes() {
        let mut window = DiskWindow::new(None);
        for (device, ms_max) in [(VIRTUAL, 2.0), (SLOW_FSYNC, 35.0), (VIRTUAL, 2.0)] {
            let (used, ms) = run(&mut window, device);
            assert!(used > 0.72 && ms < ms_max, "{device:?}: {used:.2} of the bandwidth, {ms:.2} ms");
            let found = window.model().bytes_per_second as f64 / 1e6 / device.megabytes_per_second;
            assert!((0.7..1.4).contains(&found), "{:?} of {device:?}", window.model());
        }
    }

    #[test]
    fn the_window_does_not_grow_while_clients_do_not_fill_it() {
        for device in [VIRTUAL, NVME] {
            let mut window = DiskWindow::new(None);
            run(&mut window, Device { batches_max: 20, ..device });
            assert!(window.bytes() < WINDOW_BYTES_FIRST, "{} bytes for {device:?}", window.bytes());
            let (used, ms) = run(&mut window, Device { batches_max: 300, ..device });
            assert!(used > 0.72 && ms < 2.0, "{device:?}: {used:.2} of the bandwidth, {ms:.2} ms");
        }
    }

    #[test]
    fn an_objective_shortens_writes_unless_the_device_cannot_meet_it() {
        let with = |ms| run(&mut DiskWindow::new(Some(Duration::from_millis(ms))), SLOW_FSYNC);
        let ((_, ms), (used, _)) = (with(24), with(2));
        assert!(ms < 9.0 && used > 0.72, "{ms:.2} ms; {used:.2} of the bandwidth");
    }
}
