//! What leaders and followers of partitions know of each other. Pure: its driver is `node/replication/`.
//!
//! ```text
//! follower                                            leader
//! "my log of t-3 ends at 70, in epoch 5" ──────────▶  compares the ends of both logs; waits for records after 70
//! appends 70..90, commits them           ◀──────────  records 70..90, high watermark 70
//! "it ends at 90"                        ──────────▶  the high watermark is 90: answers producers with acks=all
//! ```
//!
//! A follower says only how far its log is committed, so a position is an acknowledgement, too.
//! A record thus takes one round trip for each follower. Kafka's followers report records that are only in memory.
//!
//! A follower whose log ends before the leader's log start offset empties its log. It then receives the producer state
//! of the deleted batches from the leader, so that it can still detect duplicates.
//!
//! | file | job |
//! | --- | --- |
//! | `leading` | one partition as its leader sees it |
//! | `leading/isr` | decides when a follower leaves the in-sync replicas, and when it joins them |
//! | `leading/high_watermark` | decides where the high watermark is |
//! | `session` | what a leader remembers of the partitions that one connection of a follower fetches |
//! | `following` | the positions that a follower sends to a leader |
//! | `fetch_pace` | decides when a follower asks for new records, and for how many |
//! | `catching_up` | the partitions in which a follower is far behind: their turns, and its rests |
//! | `high_latency_links` | decides how many requests a follower that catches up sends at once |
//! | `backlog` | the partitions in which a follower is in sync, but far behind |
//! | `response_size` | divides the memory for replication among the connections of a core |
//! | `truncation_refusal` | decides whether a follower may remove what its leader does not have |

pub mod backlog;
pub mod catching_up;
pub mod fetch_pace;
pub mod following;
pub mod high_latency_links;
pub mod leading;
#[cfg(test)]
mod model_tests;
pub mod response_size;
pub mod session;
pub mod truncation_refusal;
