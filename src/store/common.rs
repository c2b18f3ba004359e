//! What nearly every part of a store needs.

use crate::counters::Counters;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::partition::truncation_lock::Turns;
use crate::partition_load::Activity;
use crate::read_budget::ReadBudget;
use crate::types::StoreOptions;
use coreline_io::Runtime;
use std::rc::Rc;

/// The lowest layer of a store, which its parts share. It has no handle to any of them, so no `Rc` forms a cycle.
pub(crate) struct Common {
    pub(crate) rt: Runtime,
    pub(crate) options: Rc<StoreOptions>,
    pub(crate) lifecycle: Rc<Lifecycle>,
    pub(crate) partitions: Partitions,
    pub(crate) turns: Turns,
    pub(crate) counters: Counters,
    pub(crate) activity: Activity,
    pub(crate) budget: Rc<ReadBudget>,
}

impl Common {
    pub(crate) fn new(rt: Runtime, options: StoreOptions) -> Rc<Self> {
        let options = Rc::new(options);
        let lifecycle = Rc::new(Lifecycle::new(rt.clone(), Rc::clone(&options)));
        Rc::new(Self {
            budget: ReadBudget::new(rt.clone()),
            rt,
            options,
            lifecycle,
            partitions: Partitions::default(),
            turns: Turns::default(),
            counters: Counters::default(),
            activity: Activity::default(),
        })
    }
}
