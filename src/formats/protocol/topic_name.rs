//! Valid topic names, and the names of partition directories.

use crate::ids::TopicId;

/// The topic that holds groups and their offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic that holds transactional ids.
pub const STATE_TOPIC: &str = "__transaction_state";

/// The topic that holds the audit log.
pub const AUDIT_TOPIC: &str = "__coreline_audit";

/// Largest length of a topic name.
pub(crate) const TOPIC_NAME_LEN_MAX: usize = 249;

/// Largest length of a file name on common file systems.
pub const DIRECTORY_NAME_LEN_MAX: usize = 255;

/// The directory in a data directory for the files that a repair has replaced, each repair's below a number.
pub const SET_ASIDE: &str = "set-aside";

/// The broker's own files and directories in the data directory. [`is_reserved`] refuses topics whose partitions would use
/// one of these names. Add new entries here: a test compares this list with the directory of a started broker.
pub const BROKER_ENTRIES: &[&str] = &[
    ".lock",
    "__cluster_metadata-0",
    "journal",
    "journal-laps",
    "meta.properties",
    "segment-lists",
    "future-replicas",
    "replica-placement",
    "retention-defaults",
];

/// Suffix of the directory of a deleted partition, until it is removed.
pub const DELETED_SUFFIX: &str = "-delete";

/// Suffix of a partition's directory whose topic is gone without a recorded deletion.
pub const STRAY_SUFFIX: &str = "-stray";

/// Suffix of the directory with the damaged files of a partition that was fetched again from another replica.
pub const DAMAGED_SUFFIX: &str = "-damaged";

/// Suffix of the directory with the files of a replica that may have missed tombstones, and was fetched again.
pub const OUTDATED_SUFFIX: &str = "-outdated";

/// Suffix of a directory with records that a follower removed after an unclean election.
pub const TRUNCATED_SUFFIX: &str = "-truncated";

/// Why a topic name is invalid (`INVALID_TOPIC_EXCEPTION`). The texts are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`, which are directories.
    #[error("'{0}' is not allowed")]
    Dots(String),
    /// The name leaves no space for a partition index in a directory name. The text has its [`beginning`].
    #[error("the length of '{0}' is longer than the max allowed length {TOPIC_NAME_LEN_MAX}")]
    TooLong(String),
    /// The name has other characters than ASCII letters, digits, `.`, `_` and `-`.
    #[error("'{0}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")]
    Characters(String),
}

/// Checks a topic name by Kafka's rules.
///
/// # Errors
/// The rule that the name breaks.
pub fn check(name: &str) -> Result<(), TopicNameError> {
    if name.is_empty() {
        return Err(TopicNameError::Empty);
    }
    if name == "." || name == ".." {
        return Err(TopicNameError::Dots(name.to_owned()));
    }
    if name.len() > TOPIC_NAME_LEN_MAX {
        return Err(TopicNameError::TooLong(beginning(name).to_owned()));
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return Err(TopicNameError::Characters(name.to_owned()));
    }
    Ok(())
}

/// Returns a name up to the largest length of a topic name. Use it in messages about each partition of a request: a
/// small request can name a million partitions of one topic, whose name has 32,767 bytes.
pub fn beginning(name: &str) -> &str {
    &name[..name.floor_char_boundary(TOPIC_NAME_LEN_MAX)]
}

/// Returns true if a partition of this topic would use the name of one of the broker's own directories.
pub fn is_reserved(name: &str) -> bool {
    BROKER_ENTRIES.iter().any(|entry| parse_directory(entry).is_some_and(|(topic, _)| topic == name))
}

/// Returns the name that a topic has while it is in the trash: `orders~<id>`. No other topic can have it, because it is not valid.
pub fn hidden(name: &str, id: TopicId) -> String {
    format!("{name}~{}", id.0.simple())
}

/// Returns the topic id in a name from [`hidden`]; `None` for any other name.
pub fn id_of_hidden(name: &str) -> Option<TopicId> {
    name.rsplit_once('~')?.1.parse().ok().map(TopicId)
}

/// Returns how the directories of a new topic begin if another topic has those with its name: `orders.<id>`.
pub fn other_directory(name: &str, id: TopicId) -> String {
    const KEPT_MAX: usize = 200;
    format!("{}.{}", &name[..name.floor_char_boundary(KEPT_MAX)], id.0.simple())
}

/// Returns the topic and partition index of a directory: `orders-3` is partition 3 of `orders`.
pub fn parse_directory(name: &str) -> Option<(&str, i32)> {
    let (topic, index) = name.rsplit_once('-')?;
    let plain = index.bytes().all(|b| b.is_ascii_digit()) && (index == "0" || !index.starts_with('0'));
    let index = index.parse().ok().filter(|_| plain)?;
    check(topic).is_ok().then_some((topic, index))
}

/// Returns true if the directory names of this many partitions are not too long.
pub fn has_room_for(name: &str, partitions: i32) -> bool {
    name.len() + 1 + (partitions - 1).max(0).to_string().len() <= DIRECTORY_NAME_LEN_MAX
}

/// Returns the name to which a partition's directory is renamed when the partition stops using it:
/// `orders-3.<random><suffix>`. As in Kafka, the topic name is shortened if the result would be too long for a file
/// system.
pub fn directory_aside(topic: &str, index: i32, random: u128, suffix: &str) -> String {
    let end = format!("-{index}.{random:032x}{suffix}");
    let kept = topic.len().min(DIRECTORY_NAME_LEN_MAX - end.len());
    format!("{}{end}", topic.get(..kept).unwrap_or_default())
}

/// Returns the topic and partition index of a name from [`directory_aside`]. The topic name may be shortened.
pub fn parse_directory_aside<'a>(name: &'a str, suffix: &str) -> Option<(&'a str, i32)> {
    let (partition, random) = name.strip_suffix(suffix)?.rsplit_once('.')?;
    let made_here = random.len() == 32 && random.bytes().all(|b| b.is_ascii_hexdigit());
    parse_directory(partition).filter(|_| made_here)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_brokers_own_directories_are_reserved() {
        assert!(is_reserved("__cluster_metadata"));
        for free in [
            "journal",
            "journal-laps",
            "meta.properties",
            "__cluster_metadata-0",
            "__cluster",
            "segment-lists",
            "segment",
        ] {
            assert!(!is_reserved(free), "{free}");
        }
    }

    #[test]
    fn directory_names_are_parsed() {
        assert_eq!(parse_directory("orders-3"), Some(("orders", 3)));
        assert_eq!(parse_directory("a-1-0"), Some(("a-1", 0)));
        for other in ["journal", "lost+found", "orders-", "-3", "orders-03", "orders-+3", "orders-99999999999", "a b-1"]
        {
            assert_eq!(parse_directory(other), None, "{other}");
        }
        assert!(has_room_for(&"n".repeat(249), 100_000) && !has_room_for(&"n".repeat(249), 100_001));
    }

    #[test]
    fn names_of_renamed_directories_are_never_too_long() {
        for len in [1, 210, 214, 249] {
            let topic = "n".repeat(len);
            for (index, suffix) in
                [(0, DELETED_SUFFIX), (99_999, STRAY_SUFFIX), (9, DAMAGED_SUFFIX), (9, OUTDATED_SUFFIX)]
            {
                let name = directory_aside(&topic, index, u128::MAX, suffix);
                assert!(name.len() <= 255, "{} bytes", name.len());
                let (kept, found) = parse_directory_aside(&name, suffix).expect("made here");
                assert!(topic.starts_with(kept) && found == index);
                assert_eq!(kept.len() == len, len <= 210, "{len}");
                assert_eq!(parse_directory(&name), None);
            }
        }
        for other in [
            "orders-3-delete",
            "orders-3.old-delete",
            "my-notes-delete",
            "orders.00000000000000000000000000000000-delete",
        ] {
            assert_eq!(parse_directory_aside(other, DELETED_SUFFIX), None, "{other}");
        }
    }

    #[test]
    fn hidden_names_are_invalid_and_other_directories_are_valid() {
        let id = TopicId(uuid::Uuid::max());
        for name in ["a", &"n".repeat(TOPIC_NAME_LEN_MAX)] {
            assert!(check(&hidden(name, id)).is_err());
            assert_eq!((id_of_hidden(&hidden(name, id)), id_of_hidden(name)), (Some(id), None));
            let directory = other_directory(name, id);
            assert!(check(&directory).is_ok() && has_room_for(&directory, i32::MAX));
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        for good in ["a", "A.b_c-9", "...", "__x", &"n".repeat(249)] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", ".", "..", "a b", "ä", "a/b", "a:b", &"n".repeat(250)] {
            assert!(check(bad).is_err(), "{bad}");
        }
        let error = check(&"ä".repeat(10_000)).expect_err("too long").to_string();
        assert!(error.len() < 400, "{} bytes", error.len());
    }
}
