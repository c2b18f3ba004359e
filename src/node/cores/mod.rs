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
//! | `own_appends` | appends the node's own records, such as audit events and dead letters |
//! | `txn_markers` | writes transaction markers into partitions of all cores |
//! | `connection_steering`, `connection_spreading` | when a connection moves: to the core of its partitions, or to one with less load |
//! | `connection_hand_over` | how a connection moves |
//! | `partition_gate`, `partition_moves` | how a partition moves to another core while clients use it |
//! | `balancing` | moves partitions off busy cores |
//! | `core_brokers` | cores that clients see as brokers of their own |

pub mod balancing;
pub mod connection_hand_over;
pub mod connection_spreading;
pub mod connection_steering;
pub mod core_brokers;
pub mod messages;
pub mod own_appends;
pub mod partition_gate;
pub mod partition_moves;
pub(crate) mod partition_reads;
pub mod partition_requests;
pub mod pauses;
pub(crate) mod remote_appends;
pub mod resolve;
pub mod txn_markers;
