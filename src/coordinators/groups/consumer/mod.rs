//! Consumer groups (KIP-848): the coordinator assigns the partitions, and each member reaches its assignment step by
//! step with its heartbeats.
//!
//! There are three epochs. None is ahead of the one before it:
//! - the *group epoch* increases with every change that requires a new assignment;
//! - the *assignment epoch* is the group epoch for which the target assignment was computed;
//! - a *member's epoch* is the assignment epoch that the member has reached.
//!
//! Only records change the state of a group: [`replay`](ConsumerGroup::replay) and the requests use the same functions
//! of `state`. So a coordinator that replays the log has the same state as the one that wrote it. Only deadlines, the
//! time of the last check of the topics, and unfinished searches for topics are not in records.
//!
//! | file | job |
//! | --- | --- |
//! | `state` | the state of a group, and the records that change it |
//! | `heartbeat` | members join, leave and change their subscriptions |
//! | `sessions` | members whose session or revocation time has expired are removed |
//! | `target_assignment` | which partitions each member is to get |
//! | `reconciliation` | how a member gets from its current to its target assignment |
//! | `member` | metadata and current assignment of a member |
//! | `subscription` | the subscribed topics, and their hash |
//! | `regex_subscriptions` | finds the topics of regular expressions, in slices |
//! | `validate` | invalid requests |
//! | `describe` | ConsumerGroupDescribe |
//! | `classic_members` | members of the classic protocol in a consumer group |
//! | `embedded_protocol` | the messages that these members exchange through the coordinator |
//! | `protocol_migration` | upgrades from and downgrades to classic groups |

mod classic_members;
mod describe;
mod embedded_protocol;
mod heartbeat;
mod member;
mod protocol_migration;
mod reconciliation;
mod regex_subscriptions;
mod sessions;
mod state;
mod subscription;
mod target_assignment;
#[cfg(test)]
mod test_bed;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_migration;
#[cfg(test)]
mod tests_simulation;
mod validate;

pub(super) use member::{from_record, to_record};
pub(crate) use state::ConsumerGroup;
pub(super) use subscription::{group_hash, topic_hash};
pub(crate) use validate::validate_heartbeat;
