//! The settings about racks: in how many a write must be stored, and in which the leaders should be.

use super::keys;

/// The number of racks in which a write with `acks=all` is stored: a setting of brokers and of topics.
pub const MIN_RACKS: &str = keys::MIN_INSYNC_RACKS.name;
/// An upper limit for [`MIN_RACKS`] in the whole cluster. It counts only as a dynamic default.
pub const MIN_RACKS_CAP: &str = keys::MIN_INSYNC_RACKS_CAP.name;
/// The racks in which leaders should be: a setting of brokers and of topics.
pub const LEADER_RACKS: &str = keys::LEADER_RACKS.name;
/// Whether the last in-sync replica outside the leader's rack is exempt from early eviction: a setting of brokers and of topics.
pub const KEEP_RACKS: &str = keys::STALL_KEEP_RACKS.name;

/// The settings that cannot be set dynamically for one broker, because the controller and the next leader must know them.
pub const NOT_FOR_ONE_BROKER: [&str; 4] = [MIN_RACKS, MIN_RACKS_CAP, LEADER_RACKS, KEEP_RACKS];
