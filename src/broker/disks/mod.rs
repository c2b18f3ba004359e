//! The upkeep of a broker's disks. The stores on them are in `coreline_node::disks`.

pub(crate) mod departed_replicas;
pub(crate) mod disk_full_forecast;
pub(crate) mod outage_loss_warnings;
pub(crate) mod usage;
