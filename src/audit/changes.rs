//! The changes that one request has made, or has failed to make.

use crate::event::{Action, DETAILS_BYTES_MAX, NAME_BYTES_MAX, Status, cut};
use coreline_formats::error_code::ErrorCode;
use std::fmt::Display;

/// The most items of one request that are described. A request can create 10,000 partitions.
const ITEMS_MAX: usize = 20_000;
/// The most failed changes. They have a limit of their own, so that a client cannot hide a change behind them.
const FAILURES_MAX: usize = 100;
const SEPARATOR: &str = ", ";

/// A change of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// What was asked for.
    pub action: Action,
    /// The name of the resource.
    pub name: String,
    /// The new values in words. A failed change has none: a value that is refused may be a secret under a misspelled key.
    pub details: String,
    /// Whether it was made.
    pub status: Status,
}

/// The changes that one request has made, or has failed to make.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub(crate) list: Vec<Change>,
    items: usize,
    failures: usize,
    /// The number of items above the limits.
    pub(crate) left_out: u64,
}

impl Changes {
    /// Adds an item. Items of one resource that follow each other, such as its partitions, share a change while that has room.
    pub fn add(&mut self, action: Action, name: &str, status: Status, details: impl Display) {
        let last =
            self.list.last_mut().filter(|last| (last.action, last.status) == (action, status) && last.name == name);
        if status.is_failure() && last.is_some() {
            return;
        }
        let (count, max) =
            if status.is_failure() { (&mut self.failures, FAILURES_MAX) } else { (&mut self.items, ITEMS_MAX) };
        if *count >= max {
            self.left_out += 1;
            return;
        }
        *count += 1;
        let details = if status.is_failure() { String::new() } else { cut(&details.to_string(), DETAILS_BYTES_MAX) };
        match last.filter(|last| last.details.len() + SEPARATOR.len() + details.len() <= DETAILS_BYTES_MAX) {
            Some(_) if details.is_empty() => {}
            Some(last) => last.details.extend([SEPARATOR, &details]),
            None => self.list.push(Change { action, name: cut(name, NAME_BYTES_MAX), details, status }),
        }
    }

    /// Adds an item by the error code of its response.
    pub fn add_result(&mut self, action: Action, name: &str, code: impl Into<ErrorCode>, details: impl Display) {
        if let Some(status) = Status::of(code) {
            self.add(action, name, status, details);
        }
    }

    /// Returns the changes, in the order of the request.
    pub fn all(&self) -> &[Change] {
        &self.list
    }
}

/// Lists items for the details of one change, as far as they have room.
pub(crate) fn listed(items: impl IntoIterator<Item: Display>) -> String {
    let mut text = String::new();
    for item in items {
        if text.len() > DETAILS_BYTES_MAX {
            break;
        }
        let separator = if text.is_empty() { "" } else { SEPARATOR };
        text.extend([separator, &item.to_string()]);
    }
    cut(&text, DETAILS_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verb;

    const ACTION: Action = Action::new(Verb::Delete, "topic", "records deleted");

    fn words(changes: &Changes) -> Vec<(&str, &str, Status)> {
        changes.all().iter().map(|change| (&*change.name, &*change.details, change.status)).collect()
    }

    #[test]
    fn items_share_a_change_and_failures_have_no_values() {
        let mut changes = Changes::default();
        changes.add_result(ACTION, "a", ErrorCode::None, 0);
        changes.add_result(ACTION, "a", ErrorCode::None, 1);
        changes.add_result(ACTION, "a", ErrorCode::RequestTimedOut, 2);
        changes.add_result(ACTION, "b", ErrorCode::InvalidConfig, "pasword=hidden");
        changes.add_result(ACTION, "c", ErrorCode::TopicAuthorizationFailed, 0);
        let failed = Status::Failed("INVALID_CONFIG");
        assert_eq!(words(&changes), [("a", "0, 1", Status::Done), ("a", "2", Status::Unknown), ("b", "", failed)]);
    }

    #[test]
    fn padding_hides_no_change() {
        let mut changes = Changes::default();
        (0..50_000).for_each(|n| changes.add_result(ACTION, &n.to_string(), ErrorCode::UnknownTopicId, ""));
        changes.add(ACTION, "a", Status::Done, "é".repeat(50_000));
        changes.add(ACTION, "a", Status::Done, "wanted");
        assert_eq!((changes.all().len(), changes.left_out), (FAILURES_MAX + 2, 50_000 - FAILURES_MAX as u64));
        assert_eq!(words(&changes).last(), Some(&("a", "wanted", Status::Done)));
        assert!(changes.all().iter().all(|change| change.details.len() <= DETAILS_BYTES_MAX + "…".len()));
    }
}
