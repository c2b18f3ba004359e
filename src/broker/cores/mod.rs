//! Work that involves several cores.
//!
//! | file | job |
//! | --- | --- |
//! | `messages` | the messages between cores: plain data |
//! | `resolve` | finds the partition that a request names, and the core that owns the partition |
//! | `partition_requests` | asks the core that owns a partition, and answers other cores |
//! | `partition_reads` | reads the partitions of a fetch on their core |
//! | `pauses` | lets other tasks run while a request with many elements is handled |
//! | `remote_appends` | appends on other cores that wait for other replicas |
//! | `txn_markers` | writes transaction markers into partitions of all cores |
//! | `connection_steering`, `connection_spreading` | when a connection moves: to the core of its partitions, or to one with less load |
//! | `connection_hand_over` | how a connection moves |
//! | `partition_gate`, `partition_moves` | how a partition moves to another core while clients use it |
//! | `balancing` | moves partitions off busy cores |
//! | `core_brokers` | cores that clients see as brokers of their own |

pub(crate) mod balancing;
pub(crate) mod connection_hand_over;
pub(crate) mod connection_spreading;
pub mod connection_steering;
pub(crate) mod core_brokers;
pub mod messages;
pub(crate) mod partition_gate;
pub(crate) mod partition_moves;
pub(crate) mod partition_reads;
pub(crate) mod partition_requests;
pub(crate) mod pauses;
pub(crate) mod remote_appends;
pub(crate) mod resolve;
pub(crate) mod txn_markers;
