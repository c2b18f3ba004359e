//! The names of *local logs*: the topics that take a cluster's changes of schemas while it shares `_schemas` with other clusters.
//!
//! Only the cluster in the name writes a local log, and only with ids and version numbers of the range in the name. Mirrors copy
//! local logs like `_schemas`, so every cluster that has records can have their schemas.
//!
//! ```text
//! __schemas_local_2_417_q1Sh-9_ISia_zwGINzRvyQ
//!                 │ │   └ the id of the cluster
//!                 │ └ its range: the ids from 417,000,001 on
//!                 └ its generation: it was created with knowledge of the logs of lower ones, and overrides them
//! ```

use std::fmt;
use std::ops::Range;

/// How the names of all local logs begin.
pub const PREFIX: &str = "__schemas_local_";
/// All ranges. Lower numbers are left to the registries that write `_schemas`, and higher ones exceed 31 bits.
pub const RANGES: Range<i32> = 101..2000;
/// The settings without which a local log would lose a part of the registry. Its tombstones hide records of other logs.
pub const SETTINGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("delete.retention.ms", "9223372036854775807")];

/// The name of a local log. The greater one overrides the other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalLog {
    generation: u32,
    /// One of [`RANGES`].
    pub range: i32,
    cluster: String,
}

/// Returns a cluster id in the characters of a topic name. Those that brokers generate stay as they are.
fn as_part(cluster_id: &str) -> String {
    cluster_id.chars().take(100).map(|c| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' }).collect()
}

impl LocalLog {
    /// Reads the name of a topic; `None` if it is no local log.
    pub fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix(PREFIX)?.splitn(3, '_');
        let (generation, range) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let log = Self { generation, range, cluster: as_part(parts.next()?) };
        (RANGES.contains(&range) && log.to_string() == name).then_some(log)
    }

    /// Returns the log that a cluster creates beside the `known` ones. Its range begins at a hash of the id, because clusters
    /// that do not know of each other yet may both create one.
    pub fn new(cluster_id: &str, known: &[Self]) -> Self {
        let skipped = crc32c::crc32c(cluster_id.as_bytes()) as usize % RANGES.len();
        let mut ranges = RANGES.cycle().skip(skipped).take(RANGES.len());
        let range = ranges.find(|range| known.iter().all(|log| log.range != *range)).unwrap_or(RANGES.start);
        let generation = known.iter().map(|log| log.generation).max().unwrap_or(0).saturating_add(1);
        Self { generation, range, cluster: as_part(cluster_id) }
    }

    /// Returns true if the cluster with this id writes it.
    pub fn is_of(&self, cluster_id: &str) -> bool {
        self.cluster == as_part(cluster_id)
    }
}

impl fmt::Display for LocalLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}_{}_{}", self.generation, self.range, self.cluster)
    }
}

/// Returns true for the name of a local log.
pub fn is_local_log(name: &str) -> bool {
    LocalLog::parse(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::topic_name;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_new_log_has_a_valid_name_and_a_range_of_its_own(id in ".{0,300}") {
            let first = LocalLog::new(&id, &[]);
            let second = LocalLog::new(&id, std::slice::from_ref(&first));
            prop_assert!(second > first && second.range != first.range && second.is_of(&id));
            prop_assert!(topic_name::check(&second.to_string()).is_ok());
            prop_assert_eq!(LocalLog::parse(&second.to_string()), Some(second));
        }

        #[test]
        fn a_log_has_only_one_name(rest in "[0-9+]{0,3}_[0-9-]{0,4}_.{0,3}") {
            let name = format!("{PREFIX}{rest}");
            prop_assert!(LocalLog::parse(&name).is_none_or(|log| log.to_string() == name && RANGES.contains(&log.range)));
        }
    }
}
