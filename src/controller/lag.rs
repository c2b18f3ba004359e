//! How far the shards of this node are behind the active controller.

use super::error::with_advice;
use super::node::Node;
use super::published_images::Publisher;
use coreline_cluster::controller::metadata_lag::MetadataLag;
use coreline_node::exit_codes::ExitReason;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Knows when this node last had all metadata of the active controller.
pub(super) struct Lag {
    node: Rc<Node>,
    publisher: Rc<Publisher>,
    lag: RefCell<MetadataLag>,
}

impl Lag {
    pub(super) fn new(node: &Rc<Node>, publisher: &Rc<Publisher>) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            publisher: Rc::clone(publisher),
            lag: RefCell::new(MetadataLag::new(node.now())),
        })
    }

    /// Returns for how long this node has not had all metadata, and whether it has had them since its start.
    pub(super) fn measure(&self) -> (Duration, bool) {
        let mut lag = self.lag.borrow_mut();
        (lag.at(self.publisher.index(), self.node.now()), lag.has_caught_up())
    }

    /// Notes the index of the last committed entry, as the active controller has just reported it. A node that has all
    /// entries also finds out whether it supports the feature levels of the cluster: it may have been away, with
    /// another version, when they were raised.
    pub(super) fn told_committed(&self, committed: u64) {
        self.lag.borrow_mut().told(committed, self.publisher.index(), self.node.now());
        let image = self.node.image();
        if image.index >= committed
            && let Some(problem) = image.features.unsupported()
        {
            (self.node.fatal)(ExitReason::Damaged, &with_advice(&problem));
        }
    }
}
