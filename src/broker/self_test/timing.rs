//! Repeats an operation for a while, and summarizes its latencies.

use bytes::Bytes;
use coreline_formats::Error;
use coreline_formats::protocol::self_test::Measurement;
use coreline_io::Runtime;
use coreline_node::metrics::signed;
use futures_util::future::try_join_all;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// A measurement ends early after this many operations. That bounds its memory, and the wear of a fast disk.
const OPERATIONS_MAX: u64 = 20_000;

/// The operations of a measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    /// The size of one operation.
    pub(super) bytes: usize,
    /// How many are in flight.
    pub(super) concurrency: usize,
}

impl Workload {
    /// Returns the data of an operation. It is pseudo-random, because some disks and tunnels compress.
    pub(super) fn data(self, seed: u64) -> Bytes {
        let (mut state, mut data) = (seed | 1, Vec::with_capacity(self.bytes));
        while data.len() < self.bytes {
            // Marsaglia's xorshift.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            data.extend_from_slice(&state.to_le_bytes());
        }
        data.into()
    }

    /// Calls `operation` with the numbers from 0 on: at least once, and until `duration` has passed or it fails.
    pub(super) async fn repeat(
        self,
        runtime: &Runtime,
        duration: Duration,
        operation: impl AsyncFn(u64) -> Result<(), Error>,
    ) -> Result<Measurement, Error> {
        let (began, next, latencies) = (runtime.now(), Cell::new(0), RefCell::new(Vec::new()));
        let lane = async || {
            while next.get() == 0 || next.get() < OPERATIONS_MAX && runtime.now().since(began) < duration {
                let started = runtime.now();
                operation(next.replace(next.get() + 1)).await?;
                latencies.borrow_mut().push(runtime.now().nanos - started.nanos);
            }
            Ok::<(), Error>(())
        };
        try_join_all((0..self.concurrency).map(|_| lane())).await?;
        let (nanos, mut latencies) = (runtime.now().nanos - began.nanos, latencies.take());
        latencies.sort_unstable();
        let percentile = |percent: usize| signed(latencies[(latencies.len() * percent).div_ceil(100) - 1]);
        Ok(Measurement {
            operations: signed(next.get()),
            bytes: signed(next.get() * self.bytes as u64),
            nanos: signed(nanos),
            latency_nanos: [50, 99, 100].map(percentile),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn operations_are_repeated_until_the_time_is_up() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let operation = async |number: u64| {
            runtime.sleep(Duration::from_millis(if number == 7 { 500 } else { 10 })).await;
            Ok(())
        };
        let workload = Workload { bytes: 1000, concurrency: 2 };
        let found = world.block_on(workload.repeat(&runtime, Duration::from_secs(1), operation)).expect("no failure");
        assert!((145..=152).contains(&found.operations) && found.bytes == found.operations * 1000, "{found:?}");
        assert_eq!(found.latency_nanos.map(|nanos| nanos / 10_000_000), [1, 1, 50]);
        assert_eq!(found.nanos / 100_000_000, 10);
        let endless = world.block_on(workload.repeat(&runtime, Duration::MAX, async |_| Ok(())));
        assert_eq!(endless.map(|found| found.operations), Ok(OPERATIONS_MAX as i64));
    }
}
