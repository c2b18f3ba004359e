//! Scans the records of compressed batches on the shard's own thread, so that this work scales with the cores.
//!
//! A scan gives way to other tasks after each piece. Scans take turns, so that they share one set of buffers. Those of light clients
//! have their own set, and do not wait for the batches of heavy ones. Small batches are scanned within the call.

use coreline_formats::log::append_validation::Intake;
use coreline_formats::log::stepped_scan::{Scan, ScanBuffers};
use coreline_io::Runtime;
use coreline_io::sync::Semaphore;
use std::cell::{Cell, RefCell};
use std::ops::ControlFlow;
use std::rc::Rc;

pub(super) struct CompressedScans {
    turn: Rc<Semaphore>,
    buffers: Cell<ScanBuffers>,
}

impl CompressedScans {
    pub(super) fn new() -> Self {
        Self { turn: Semaphore::new(1), buffers: Cell::default() }
    }

    /// Returns `None` if the batch needs the closer look of [`Intake::accept`].
    pub(super) async fn scan(&self, rt: &Runtime, intake: Intake<'_>, batch: &[u8]) -> Option<Scan> {
        let header = intake.scannable(batch)?;
        let _turn = self.turn.acquire(1).await;
        let mut buffers = self.buffers.take();
        let found = match buffers.begin(&header, batch) {
            None => None,
            Some(mut scan) => loop {
                rt.yield_if_due().await;
                if let ControlFlow::Break(found) = scan.step() {
                    break found;
                }
            },
        };
        buffers.shrink();
        self.buffers.set(buffers);
        found
    }
}

/// The buffers for the scans of small batches.
#[derive(Default)]
pub(super) struct SmallScans(RefCell<ScanBuffers>);

impl SmallScans {
    /// Returns `None` if the batch is not small, or needs a closer look.
    pub(super) fn scan(&self, intake: &Intake<'_>, batch: &[u8]) -> Option<Scan> {
        let header = intake.scannable(batch)?;
        let mut buffers = self.0.borrow_mut();
        let found = buffers.scan_small(&header, batch);
        buffers.shrink();
        found.filter(|found| intake.is_settled_by(&header, found))
    }
}
