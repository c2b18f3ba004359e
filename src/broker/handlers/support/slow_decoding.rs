//! Requests that take milliseconds to decode run one after another, and other requests run in between. Otherwise a small
//! request would wait for all of them.

use coreline_io::Tasks;
use coreline_io::sync::Semaphore;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

/// From this size on a body takes long to decode: it names thousands of partitions.
const HEAVY_BYTES: usize = 64 << 10;

/// The queue of heavy requests on one shard.
#[derive(Debug)]
pub(in crate::handlers) struct HeavyRequests(Rc<Semaphore>);

impl Default for HeavyRequests {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

impl HeavyRequests {
    /// Returns true if a body of this many bytes takes long to decode.
    pub(in crate::handlers) fn is_heavy(bytes: usize) -> bool {
        bytes >= HEAVY_BYTES
    }

    /// Runs the handler of a heavy request. Heavy requests take turns only until their handler first waits, which
    /// includes decoding.
    pub(in crate::handlers) async fn run<F: Future>(&self, tasks: &impl Tasks, handling: F) -> F::Output {
        let mut handling = pin!(handling);
        let turn = self.0.acquire(1).await;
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
}
