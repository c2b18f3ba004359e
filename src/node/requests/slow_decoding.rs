//! Requests that take milliseconds to decode run one after another, and other requests run in between. Otherwise a small
//! request would wait for all of them.

use coreline_io::Runtime;
use coreline_io::sync::Semaphore;
use futures_util::future::{Either, select};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// From this size on a body takes long to decode: it names thousands of partitions.
const HEAVY_BYTES: usize = 64 << 10;
/// From this size on a message is decoded or encoded on a helper thread.
pub(super) const HUGE_BYTES: usize = 128 << 10;
/// How long a huge request may keep the next one waiting.
const HUGE_TURN_MAX: Duration = Duration::from_secs(1);

/// The queue of heavy requests on one shard.
#[derive(Debug)]
pub(crate) struct HeavyRequests {
    heavy: Rc<Semaphore>,
    huge: Rc<Semaphore>,
}

impl Default for HeavyRequests {
    fn default() -> Self {
        Self { heavy: Semaphore::new(1), huge: Semaphore::new(1) }
    }
}

impl HeavyRequests {
    /// Returns true if a body of this many bytes takes long to decode.
    pub(crate) fn is_heavy(bytes: usize) -> bool {
        bytes >= HEAVY_BYTES
    }

    /// Runs the handler of a heavy request of this size. A huge one may take 100 times its size once it is decoded, and its
    /// handler pauses often. So it keeps its turn until it is answered, unless it `waits` on purpose, as a Fetch does.
    pub(crate) async fn run_sized<F: Future>(
        &self,
        runtime: &Runtime,
        bytes: usize,
        waits: bool,
        handling: F,
    ) -> F::Output {
        let mut handling = pin!(self.run(runtime, handling));
        if bytes >= HUGE_BYTES && !waits {
            let _turn = self.huge.acquire(1).await;
            if let Either::Left((output, _)) = select(handling.as_mut(), pin!(runtime.sleep(HUGE_TURN_MAX))).await {
                return output;
            }
        }
        handling.await
    }

    /// Runs the handler of a heavy request. Heavy requests take turns only until their handler first waits.
    async fn run<F: Future>(&self, tasks: &Runtime, handling: F) -> F::Output {
        let mut handling = pin!(handling);
        let turn = self.heavy.acquire(1).await;
        tasks.yield_now().await;
        let first = poll_fn(|cx| Poll::Ready(handling.as_mut().poll(cx))).await;
        drop(turn);
        match first {
            Poll::Ready(output) => output,
            Poll::Pending => handling.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};
    use futures_util::future::{join, join_all};
    use std::cell::RefCell;

    #[test]
    fn other_requests_run_between_two_heavy_ones() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let (heavy, ran) = (HeavyRequests::default(), RefCell::new(Vec::new()));
        let log = &ran;
        let large = |name: &'static str| heavy.run(&runtime, async move { log.borrow_mut().push(name) });
        let small = async {
            // The executor polls this task last in each round.
            for _ in 0..3 {
                ran.borrow_mut().push("small");
                runtime.yield_now().await;
            }
        };
        world.block_on(join(join_all(["a", "b"].map(large)), small));
        assert_eq!(ran.into_inner(), ["small", "a", "small", "b", "small"]);
    }

    #[test]
    fn a_huge_request_keeps_its_turn_for_a_while_unless_it_waits_on_purpose() {
        for (takes_ms, waits, next_begins_ms) in [(300, false, 300), (5000, false, 1000), (300, true, 0)] {
            let world = SimWorld::new(1, SimOptions::default());
            let (runtime, heavy) = (world.node("broker").runtime(), HeavyRequests::default());
            let first = heavy.run_sized(&runtime, HUGE_BYTES, waits, runtime.sleep(Duration::from_millis(takes_ms)));
            let began = runtime.now();
            let next = heavy.run_sized(&runtime, HUGE_BYTES, false, async { runtime.now().since(began) });
            assert_eq!(world.block_on(join(first, next)).1.as_millis() / 100 * 100, next_begins_ms);
        }
    }
}
