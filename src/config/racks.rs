//! The settings about racks: in how many a write must be stored, and in which the leaders should be.

use super::key_definition::{Definition, Kind, Rule, key};

/// The number of racks in which a write with `acks=all` is stored: a setting of brokers and of topics.
pub const MIN_RACKS: &str = "min.insync.racks";
/// An upper limit for [`MIN_RACKS`] in the whole cluster. It counts only as a dynamic default.
pub const MIN_RACKS_CAP: &str = "coreline.min.insync.racks.cap";
/// The racks in which leaders should be: a setting of brokers and of topics.
pub const LEADER_RACKS: &str = "coreline.leader.racks";
/// Whether the last in-sync replica outside the leader's rack is exempt from early eviction: a setting of brokers and of topics.
pub const KEEP_RACKS: &str = "coreline.stall.keep.racks";

/// The settings that cannot be set dynamically for one broker, because the controller and the next leader must know them.
pub const NOT_FOR_ONE_BROKER: [&str; 4] = [MIN_RACKS, MIN_RACKS_CAP, LEADER_RACKS, KEEP_RACKS];

pub(super) const MIN_RACKS_DOC: &str = "The minimum number of racks (broker.rack) that must have an in-sync replica to accept a write with acks=all. It is not capped at the replication factor: a partition with replicas in fewer racks rejects such writes. See racks.md.";
const CAP_DOC: &str = "An upper limit for the min.insync.racks of all topics, to accept writes during the outage of a site. It takes effect only as a dynamic default of the cluster.";
pub(super) const LEADER_RACKS_DOC: &str =
    "The racks in which leaders should be, in order of preference. Empty means no preference.";
pub(super) const KEEP_RACKS_DOC: &str = "Whether the last in-sync replica outside the leader's rack stays in the ISR when it is stalled or its disk is full. If false, it is removed early like any other: writes do not wait for it, but are then stored in one rack only.";

pub(super) const KEYS: &[Definition] = &[
    Definition { dynamic: true, ..key(MIN_RACKS, Kind::Int, Some("1"), Rule::AtLeast(1), MIN_RACKS_DOC) },
    Definition { dynamic: true, ..key(MIN_RACKS_CAP, Kind::Int, None, Rule::AtLeast(1), CAP_DOC) },
    Definition { dynamic: true, ..key(LEADER_RACKS, Kind::List, Some(""), Rule::Any, LEADER_RACKS_DOC) },
    Definition { dynamic: true, ..key(KEEP_RACKS, Kind::Boolean, Some("true"), Rule::Any, KEEP_RACKS_DOC) },
];
