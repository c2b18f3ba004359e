//! What nearly every part of a store needs.

use crate::counters::Counters;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::read_budget::ReadBudget;
use crate::types::StoreOptions;
use coreline_io::Runtime;
use std::rc::Rc;

/// The first argument of each part's constructor. A part keeps only those handles that it uses.
pub(crate) struct Common {
    pub(crate) rt: Runtime,
    pub(crate) options: Rc<StoreOptions>,
    pub(crate) lifecycle: Rc<Lifecycle>,
    pub(crate) partitions: Rc<Partitions>,
    pub(crate) counters: Rc<Counters>,
    pub(crate) budget: Rc<ReadBudget>,
}

impl Common {
    pub(crate) fn new(rt: Runtime, options: StoreOptions) -> Self {
        let options = Rc::new(options);
        let lifecycle = Rc::new(Lifecycle::new(rt.clone(), Rc::clone(&options)));
        Self {
            budget: ReadBudget::new(rt.clone()),
            rt,
            options,
            lifecycle,
            partitions: Rc::default(),
            counters: Rc::default(),
        }
    }
}
