//! The [hand-overs](coreline_cluster::controller::hand_overs) that commands wait for while this node leads.

use coreline_cluster::controller::hand_overs::{Claims, HandOver, Late, Version};
use coreline_formats::ids::BrokerId;
use coreline_io::sync::Notify;
use std::cell::{Ref, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The claims, for those who wait for their changes.
#[derive(Default)]
pub(super) struct SharedClaims {
    claims: RefCell<Claims>,
    changed: Notify,
}

/// The hand-overs of one command. They end when this is dropped, which must not happen while the command may be committed.
pub(super) struct Claim {
    shared: Rc<SharedClaims>,
    pub(super) number: u64,
    /// When the command stops waiting.
    pub(super) until: Duration,
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shared.claims.borrow_mut().release(self.number);
        self.shared.changed.notify_all();
    }
}

impl SharedClaims {
    pub(super) fn get(&self) -> Ref<'_, Claims> {
        self.claims.borrow()
    }

    pub(super) fn claim(self: &Rc<Self>, needed: BTreeSet<HandOver>, until: Duration) -> Claim {
        let number = self.claims.borrow_mut().claim(needed);
        self.changed.notify_all();
        Claim { shared: Rc::clone(self), number, until }
    }

    pub(super) fn confirm(&self, broker: BrokerId, version: Version) {
        self.claims.borrow_mut().confirm(broker, version);
        self.changed.notify_all();
    }

    pub(super) fn note_late(&self, broker: BrokerId, late: Late) {
        self.claims.borrow_mut().note_late(broker, late);
    }

    /// Waits until a condition holds.
    pub(super) async fn until(&self, condition: impl Fn(&Claims) -> bool) {
        while !condition(&self.get()) {
            self.changed.notified().await;
        }
    }
}
