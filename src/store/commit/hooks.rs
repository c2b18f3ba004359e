//! Hooks that are called when records are committed or become readable, and when transaction markers are committed.

use crate::types::{CommitHook, EndOffsets, HandOverHook, HighWatermarkHook, MarkerHook, TxnMarker};
use coreline_formats::ids::{Offset, PartitionId};
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;

#[derive(Default)]
pub(crate) struct CommitHooks {
    high_watermark: RefCell<Rc<[HighWatermarkHook]>>,
    commit: RefCell<Rc<[CommitHook]>>,
    marker: RefCell<Vec<MarkerHook>>,
    hand_over: OnceCell<HandOverHook>,
}

impl CommitHooks {
    pub(crate) fn add_for_high_watermark(&self, hook: HighWatermarkHook) {
        let mut hooks = self.high_watermark.borrow_mut();
        *hooks = hooks.iter().cloned().chain([hook]).collect();
    }

    pub(crate) fn add_for_commits(&self, hook: CommitHook) {
        let mut hooks = self.commit.borrow_mut();
        *hooks = hooks.iter().cloned().chain([hook]).collect();
    }

    pub(crate) fn add_for_markers(&self, hook: MarkerHook) {
        self.marker.borrow_mut().push(hook);
    }

    pub(crate) fn set_for_hand_overs(&self, hook: HandOverHook) {
        self.hand_over.get_or_init(|| hook);
    }

    pub(super) fn is_handed_over(&self, id: PartitionId) -> bool {
        self.hand_over.get().is_some_and(|hook| hook(id))
    }

    pub(super) fn high_watermark_moved(&self, id: PartitionId, ends: EndOffsets) {
        // Cloned, because a hook may add another one.
        let hooks = self.high_watermark.borrow().clone();
        hooks.iter().for_each(|hook| hook(id, ends));
    }

    pub(super) fn leader_committed(&self, id: PartitionId, end: Offset) {
        let hooks = self.commit.borrow().clone();
        hooks.iter().for_each(|hook| hook(id, end));
    }

    pub(super) fn marker_committed(&self, marker: &TxnMarker) {
        self.marker.borrow().iter().for_each(|hook| hook(marker));
    }
}
