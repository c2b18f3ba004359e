//! Mirrors, which copy topics from another cluster with the same offsets. Their metadata is in
//! [`coreline_cluster::controller::mirrors`].
//!
//! [`plug()`] adds them to a shard, and [`driver`] runs them there. `handlers` has their APIs, and `metrics` their metrics.
//! [`topic_restore`] restores a topic from a backup. Both write through `local_log`. The other files are decisions without I/O:
//!
//! | file | job |
//! | --- | --- |
//! | `source_security_settings` | the address and the security settings of a source |
//! | `next_offset_and_batches` | where a partition continues, and which fetched batches it appends |
//! | `fetch_session` | incremental Fetch requests to one broker of the source |
//! | `lag` | how old the records are that a failure of the source would lose |
//! | `fetch_size_and_throttle` | the size of fetches, and the shares of the throttle |
//! | `source_response_parsing` | the topics, ACLs and quotas in a source's responses |
//! | `copied_topic_settings` | which settings of a topic follow the source |
//! | `states` | whether a topic, group, ACL or quota follows its source, has moved, or is excluded |
//! | `topic_selection` | which topics to create, update or stop |
//! | `copied_acls_and_quotas` | which ACLs and quotas of a source came from this cluster |
//! | `acl_lockout` | whether the ACLs of a source would harm this cluster |
//! | `group_acls` | whether ACLs for groups of users mean the same in both clusters |
//! | `group_offset_ownership` | which cluster owns a group, and which offsets to copy or to delete |
//! | `options` | the parts of an AlterMirror request that are appended to it |
//! | `what_moves_together` | what moves with the topics and groups that an operator names |
//! | `source_activity` | who still uses topics at the source |
//! | `promotion_conditions` | what a promotion waits for |
//! | `shared_schemas` | whether schema ids mean the same in both clusters |
//! | `reversal` | how a former source becomes the mirror |
//! | `report` | the response to DescribeMirror |
//! | `verify` | compares the batches of both clusters |
//! | `fuzz` | the fuzz target for the responses of a source |

mod acl_lockout;
mod copied_acls_and_quotas;
pub mod copied_topic_settings;
pub mod driver;
mod fetch_session;
mod fetch_size_and_throttle;
pub mod fuzz;
mod group_acls;
mod group_offset_ownership;
mod handlers;
mod lag;
mod local_log;
mod metrics;
mod next_offset_and_batches;
pub mod options;
mod plug;
mod promotion_conditions;
pub mod report;
mod reversal;
mod shared_schemas;
pub mod source_activity;
pub mod source_response_parsing;
mod source_security_settings;
pub mod states;
#[cfg(test)]
mod tests;
pub mod topic_restore;
pub mod topic_selection;
pub mod verify;
mod what_moves_together;

pub use plug::plug;
pub use source_security_settings::tls_of_source;

/// Joins the first few of some texts, and counts the others.
pub fn first_few(texts: &[String], separator: &str) -> String {
    const SHOWN: usize = 5;
    let shown = texts[..texts.len().min(SHOWN)].join(separator);
    if texts.len() > SHOWN { format!("{shown}{separator}and {} more", texts.len() - SHOWN) } else { shown }
}
