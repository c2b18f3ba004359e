//! What a node tells of its stuck jobs. Its size is bounded, although every partition may be stuck for the same cause.

use crate::{Kind, Stuck};
use std::cmp::Reverse;
use std::fmt::{self, Write as _};

/// A report names this many jobs of each kind, and counts the others.
const NAMED_MAX: usize = 5;
/// The number of characters of a subject or a cause in a message. Clients and other servers choose them.
const TEXT_MAX: usize = 500;

/// The stuck jobs of a shard, or of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// In the order of [`Kind::ALL`].
    kinds: [OfKind; Kind::ALL.len()],
    warnings: Vec<(&'static str, String)>,
}

/// Invariant: `named` has the `count.min(NAMED_MAX)` jobs that have been stuck the longest, in that order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OfKind {
    count: usize,
    named: Vec<Stuck>,
}

impl Report {
    /// Counts a job that has been stuck for `duration`. Calls `describe` only if the report names it.
    pub(crate) fn add(&mut self, kind: Kind, duration: std::time::Duration, describe: impl FnOnce() -> Stuck) {
        let OfKind { count, named } = &mut self.kinds[kind as usize];
        *count += 1;
        let place = named.partition_point(|other| other.duration >= duration);
        if place < NAMED_MAX {
            named.insert(place, describe());
            named.truncate(NAMED_MAX);
        }
    }

    pub(crate) fn warn(&mut self, kind: &'static str, message: &str) {
        self.warnings.push((kind, OneLine(message).to_string()));
    }

    /// Returns the kind and the message of each [warning](crate::Jobs::set_warnings).
    pub fn warnings(&self) -> &[(&'static str, String)] {
        &self.warnings
    }

    /// Adds the jobs of another shard.
    pub fn merge(&mut self, other: Self) {
        self.warnings.extend(other.warnings);
        for (own, other) in self.kinds.iter_mut().zip(other.kinds) {
            own.count += other.count;
            own.named.extend(other.named);
            own.named.sort_by_key(|stuck| Reverse(stuck.duration));
            own.named.truncate(NAMED_MAX);
        }
    }

    /// Returns the number of stuck jobs of a kind.
    pub fn count(&self, kind: Kind) -> usize {
        self.kinds[kind as usize].count
    }

    /// Returns a message of one line for each job that is named, and one for the others of its kind.
    pub fn messages(&self) -> impl Iterator<Item = (Kind, String)> {
        Kind::ALL.into_iter().zip(&self.kinds).flat_map(|(kind, OfKind { count, named })| {
            let others = match count - named.len() {
                0 => None,
                1 => Some(format!("1 more {} job is stuck", kind.noun())),
                others => Some(format!("{others} more {} jobs are stuck", kind.noun())),
            };
            named.iter().map(Stuck::to_string).chain(others).map(move |message| (kind, message))
        })
    }
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} job", self.kind.noun())?;
        if !self.subject.is_empty() {
            write!(f, " for {}", OneLine(&self.subject))?;
        }
        let (seconds, cause, next_step) = (self.duration.as_secs(), OneLine(&self.cause), OneLine(&self.next_step));
        write!(f, " is stuck, with no progress for {seconds} s: {cause}; {next_step}")
    }
}

/// Shows text that must not forge lines or control the operator's terminal.
struct OneLine<'a>(&'a str);

impl fmt::Display for OneLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut characters = self.0.chars();
        for character in characters.by_ref().take(TEXT_MAX) {
            if character.is_control() { write!(f, "{}", character.escape_default()) } else { f.write_char(character) }?;
        }
        characters.next().map_or(Ok(()), |_| f.write_char('…'))
    }
}
