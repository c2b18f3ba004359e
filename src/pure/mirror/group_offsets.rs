//! Decides which committed offsets of the source's groups to commit here.

/// Returns the offset to commit for one partition, if any.
///
/// `source` is the group's offset at the source, `before` what it was when this broker last looked, `here` its offset in this
/// cluster, and `end` the high watermark of the mirrored partition.
///
/// An offset moves back only if it has just changed at the source. Otherwise a group that has already moved to this cluster
/// would be rewound whenever it has no members for a moment. The exception is a reversed topic: an offset up to `common_end`
/// is from the time when this cluster was the source, and the group has continued in the other one since.
#[must_use]
pub fn offset_to_commit(
    source: i64,
    before: Option<i64>,
    here: Option<i64>,
    end: i64,
    common_end: Option<i64>,
) -> Option<i64> {
    let wanted = source.min(end);
    let has_changed = before.is_some_and(|before| before != source);
    let is_outdated = |here: i64| has_changed || common_end.is_some_and(|common_end| here <= common_end);
    let is_due = here.is_none_or(|here| wanted > here || is_outdated(here) && source < here);
    (wanted >= 0 && is_due).then_some(wanted)
}
