//! What waits for a state machine while a helper thread has it. No I/O and no clock.

use super::kind::Kind;
use coreline_io::sync::OneshotSender;
use coreline_security::time_quota::TimeQuota;
use std::collections::VecDeque;

/// If this many inputs wait, further requests are refused.
const INPUTS_MAX: usize = 10_000;

/// Something that needs the state machine.
pub(super) enum Input<K: Kind> {
    /// The event of a client, and the client's quota.
    Request(K::Event, TimeQuota),
    /// Any other event. A state machine that is loaded again still needs it.
    Notice(K::Event),
    /// A deadline has passed at this time. Later ones wait for the next tick: the heartbeats that extend them may be behind this one.
    Tick { monotonic_ms: i64 },
    /// Somebody wants to read the state machine. It stays on the shard until the [`Visit`] is dropped.
    Visit(OneshotSender<Visit>),
}

/// Keeps a state machine on its shard while it lives.
pub struct Visit {
    pub(super) _ends: OneshotSender<()>,
}

/// The inputs in the order of their arrival. Invariant: at most one is a tick.
pub(super) struct Backlog<K: Kind> {
    inputs: VecDeque<Input<K>>,
    has_tick: bool,
}

impl<K: Kind> Backlog<K> {
    pub(super) const fn new() -> Self {
        Self { inputs: VecDeque::new(), has_tick: false }
    }

    pub(super) fn is_full(&self) -> bool {
        self.inputs.len() >= INPUTS_MAX
    }

    pub(super) const fn has_tick(&self) -> bool {
        self.has_tick
    }

    pub(super) fn push(&mut self, input: Input<K>) {
        if !matches!(input, Input::Tick { .. }) || !std::mem::replace(&mut self.has_tick, true) {
            self.inputs.push_back(input);
        }
    }

    pub(super) fn pop(&mut self) -> Option<Input<K>> {
        let input = self.inputs.pop_front()?;
        self.has_tick &= !matches!(input, Input::Tick { .. });
        Some(input)
    }

    /// Returns the events that outlive the state machine.
    pub(super) fn into_notices(self) -> Vec<K::Event> {
        let notice = |input| if let Input::Notice(event) = input { Some(event) } else { None };
        self.inputs.into_iter().filter_map(notice).collect()
    }
}
