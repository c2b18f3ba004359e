//! Maps the memory for a growing cache on a helper thread, so that the shard does not wait for its page faults.
//!
//! ```text
//! the shard allocates a step ─▶ the helper writes to each page ─▶ the cache needs it ─▶ the shard frees it, and allocates the next
//! ```
//! The allocator keeps what is freed, and uses it for the next batches. So the cache grows only as fast as the helper works,
//! which has a low priority on the shard's core.

use crate::cache::BatchCache;
use coreline_io::{Blocking, Runtime, TURN_PIECE, TaskGroup, give_way, take_turns};
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

/// The memory for the next step of a cache.
#[derive(Default)]
pub(super) struct NextStep {
    /// It starts when the cache first grows. Without it, the shard takes the page faults.
    helper: OnceCell<Option<Blocking>>,
    is_at_helper: Cell<bool>,
    pub(super) mapped: Cell<Option<Vec<u8>>>,
}

fn map(mut memory: Vec<u8>) -> Vec<u8> {
    static PIECE: [u8; TURN_PIECE] = [0; TURN_PIECE];
    give_way();
    while memory.len() + TURN_PIECE <= memory.capacity() {
        memory.extend_from_slice(&PIECE);
        take_turns(TURN_PIECE);
    }
    memory
}

impl<R: Runtime> BatchCache<R> {
    /// Lets the cache grow by another step, if readers need that and its memory is ready.
    pub(super) fn prepare_growth(self: &Rc<Self>) {
        let (cache, next) = (&self.batches, &self.next_step);
        if !cache.wants_step() || next.is_at_helper.get() {
            return;
        }
        // The thread inherits the shard's core, so the memory is on its NUMA node.
        let start = || self.options.maps_memory_ahead.then(|| Blocking::named("coreline-memory", 1).ok()).flatten();
        let Some(helper) = next.helper.get_or_init(start).clone() else {
            cache.take_step();
            return;
        };
        let ready = next.mapped.take();
        if ready.is_some() {
            cache.take_step();
        }
        // Before the last step is freed: otherwise this would be the same memory.
        let memory = Vec::with_capacity(cache.next_step_bytes());
        drop(ready);
        next.is_at_helper.set(true);
        let this = Rc::clone(self);
        drop(self.rt.spawn(TaskGroup::Background, "map memory", async move {
            this.next_step.mapped.set(helper.run(move || map(memory)).await.ok());
            this.next_step.is_at_helper.set(false);
        }));
    }
}
