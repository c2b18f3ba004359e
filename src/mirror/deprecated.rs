//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]

#[deprecated(note = "use `Offsets::step`")]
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

#[cfg(test)]
mod tests {
    #![allow(deprecated)]

    use super::*;

    #[test]
    fn an_offset_moves_back_only_after_a_change_at_the_source() {
        assert_eq!(offset_to_commit(50, None, None, 40, None), Some(40));
        assert_eq!(offset_to_commit(10, Some(10), Some(30), 40, None), None);
        assert_eq!(offset_to_commit(10, Some(30), Some(30), 40, None), Some(10));
    }
}
