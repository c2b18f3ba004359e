//! What a pass tells the operator about groups.

use crate::{first_few, states};
use coreline_formats::protocol::mirror::ProblemKind;
use std::collections::BTreeMap;

/// The beginning of the note about groups that are to move, but whose offsets cannot be copied.
const USED_HERE: &str = "These groups are or were in use in this cluster, so their offsets are not copied";

/// The reason in the note about share groups that are [undecided](ProblemKind::Undecided) because of their settings.
const UNFIT: &str = "these share groups would not work here as they do at the source";

/// The same for other groups.
const NO_SETTINGS: &str = "the settings of these groups do not all apply here";

/// The beginning of the note about partitions for which the source does not tell where a share group has begun.
const NO_START: &str = "The source has no start offset for share group";

/// What a note means for a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoteKind {
    /// Groups that are to move were used in this cluster.
    UsedHere,
    /// The settings of some groups do not all apply here.
    UnfitSettings,
    /// The mirror may not read the offsets of some groups, or leaves some of them out.
    Uncopied,
    /// The source does not tell where a share group has begun.
    NoStart,
    Other,
}

/// A sentence about groups, for the operator.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Note {
    pub(super) kind: NoteKind,
    pub(super) text: String,
}

impl Note {
    /// Restores the kind of a note that a broker has responded with. AlterMirror carries only its text, also between releases,
    /// so the beginnings must not change.
    pub(super) fn from_wire(text: String) -> Self {
        let is_about = |why: &str| text.starts_with(&ProblemKind::Undecided.describe(why));
        let kind = match ProblemKind::from_wire(&text) {
            Some(ProblemKind::Undecided) if is_about(UNFIT) || is_about(NO_SETTINGS) => NoteKind::UnfitSettings,
            Some(ProblemKind::Undecided) => NoteKind::Uncopied,
            _ if text.starts_with(USED_HERE) => NoteKind::UsedHere,
            _ if text.starts_with(NO_START) => NoteKind::NoStart,
            _ => NoteKind::Other,
        };
        Self { kind, text }
    }

    /// Tells that the source has no start offset for a share group in some partitions, and what follows from that.
    pub(super) fn no_start(group: &str, partitions: &[String], advice: &str) -> Self {
        let text = format!("{NO_START} {group} in {}, {advice}", first_few(partitions, ", "));
        Self { kind: NoteKind::NoStart, text }
    }

    /// Returns true if it names groups that are [undecided](states::State::Undecided).
    pub(super) fn is_undecided(&self) -> bool {
        matches!(self.kind, NoteKind::UnfitSettings | NoteKind::Uncopied)
    }
}

/// What an operator should know about a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Remark {
    InUseHere,
    OwnedHere,
    OnlyHere,
    ActiveThere,
    Repeats,
    UsedHere,
    Forbidden,
    MovedButActive,
    DeletedHere,
    DeletedThere,
    NoSettings,
    Unfit,
    Uncopied,
}

impl Remark {
    pub(super) fn note(self, groups: &[String]) -> Note {
        let kind = match self {
            Self::UsedHere => NoteKind::UsedHere,
            Self::NoSettings | Self::Unfit => NoteKind::UnfitSettings,
            Self::Forbidden | Self::Uncopied => NoteKind::Uncopied,
            _ => NoteKind::Other,
        };
        Note { kind, text: self.about(groups) }
    }

    pub(super) fn about(self, groups: &[String]) -> String {
        let text = match self {
            Self::InUseHere => "These groups have members in this cluster, and keep the offsets that they have here",
            Self::OwnedHere => {
                "These groups have been used in this cluster, and keep their offsets here; to copy one again, delete it here"
            }
            Self::OnlyHere => "These groups keep offsets from before the reversal, which the source does not have",
            Self::ActiveThere => "These groups still have members at the source, whose later commits are not copied",
            Self::Repeats => "These share groups continue at their start offsets, and may repeat records beyond them",
            Self::UsedHere => USED_HERE,
            Self::Forbidden => return states::undecided(states::Kind::Group, groups),
            Self::NoSettings | Self::Unfit => {
                let (text, groups) = (if self == Self::Unfit { UNFIT } else { NO_SETTINGS }, first_few(groups, ", "));
                let why = format!("{text}: {groups}; correct that, or add them to the pattern of --exclude-groups");
                return ProblemKind::Undecided.describe(&why);
            }
            Self::Uncopied => {
                return ProblemKind::Undecided.describe(&format!(
                    "the offsets of these groups are not all copied: {}; select them in that mirror, or add them to the \
                     pattern of --exclude-groups in this one",
                    first_few(groups, ", ")
                ));
            }
            Self::MovedButActive => "These groups have moved here, but have members at the source; stop those",
            Self::DeletedThere => {
                "These groups keep offsets in promoted topics that the source no longer has; if they are to read again, reset them here"
            }
            Self::DeletedHere => {
                "These groups have moved before, and stay without offsets here; to copy one again, first use `alter --forget-group`"
            }
        };
        format!("{text}: {}", first_few(groups, ", "))
    }
}

/// The ids of the groups with each remark. Those about settings have the reason after each.
pub(super) type Remarks = BTreeMap<Remark, Vec<String>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_keeps_its_kind_between_brokers() {
        use Remark as R;
        let deciding = [R::UsedHere, R::Forbidden, R::NoSettings, R::Unfit, R::Uncopied];
        let others = [R::InUseHere, R::OwnedHere, R::OnlyHere, R::ActiveThere, R::Repeats, R::MovedButActive];
        for remark in deciding.into_iter().chain(others).chain([R::DeletedHere, R::DeletedThere]) {
            let note = remark.note(&["g".to_owned()]);
            assert_eq!(Note::from_wire(note.text.clone()), note);
        }
        let note = Note::no_start("g", &["t-0".to_owned()], "so it gets all their records here");
        assert_eq!(Note::from_wire(note.text.clone()), note);
    }
}
