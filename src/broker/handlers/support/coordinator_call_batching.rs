//! Runs the calls of a request that names many groups or transactional ids. A few megabytes can name a million, and a
//! call takes a hundred times the memory of its name, so they must not all be under way at once.

use coreline_io::Runtime;
use futures_util::future::join_all;

/// The most calls at a time.
const ROUND_MAX: usize = 256;

/// Returns the results of the calls, in order. Other requests are served between two rounds.
pub(in crate::handlers) async fn in_rounds<F: Future>(
    tasks: &Runtime,
    mut calls: impl ExactSizeIterator<Item = F>,
) -> Vec<F::Output> {
    let mut results = Vec::with_capacity(calls.len());
    loop {
        results.extend(join_all(calls.by_ref().take(ROUND_MAX)).await);
        if calls.len() == 0 {
            return results;
        }
        tasks.yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};
    use futures_util::future::join;
    use std::cell::Cell;

    #[test]
    fn other_requests_run_after_the_first_round() {
        let world = SimWorld::new(1, SimOptions::default());
        let (runtime, begun) = (world.node("broker").runtime(), Cell::new(0));
        let calls = (0..1000_usize).inspect(|_| begun.set(begun.get() + 1)).map(std::future::ready);
        let (results, begun_by_then) = world.block_on(join(in_rounds(&runtime, calls), async { begun.get() }));
        assert_eq!((results, begun_by_then), ((0..1000).collect(), ROUND_MAX));
    }
}
