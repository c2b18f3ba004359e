//! The scrubber verifies all replicas of a broker, so that corruption is found while another replica still has the records.
//!
//! One shard drives it for the whole node, so a partition that moves between cores or disks is not missed.
//!
//! | module | purpose |
//! | --- | --- |
//! | `plug` | starts the scrubber, and serves its API and its metrics |
//! | `pass` | goes slowly through all replicas, once in each interval |
//! | `requests` | verifies replicas at once, for an operator or another broker |
//! | `repair` | decides when a corrupt replica is fetched again |
//! | `findings` | verifies one replica, and remembers those that are not whole |
//! | `replicas` | reaches a replica on the shard that owns it |
//! | `checkpoint` | what the next process needs to continue |

mod checkpoint;
mod findings;
mod pass;
mod plug;
mod repair;
mod replicas;
mod requests;

pub use plug::plug;

use coreline_shards::ShardId;

/// The shard that drives the scrubber.
const DRIVER: ShardId = ShardId(0);
