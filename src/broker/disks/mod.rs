//! The upkeep of a broker's disks. The stores on them are in `coreline_node::disks`.

pub(crate) mod departed_replicas;
pub(crate) mod forecast;
pub(crate) mod losses;
pub(crate) mod usage;
