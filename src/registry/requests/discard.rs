//! `DELETE /unreadable/SUBJECT`, a route of Coreline's own: deletes the records of a subject that cannot be decoded. Without a
//! subject, it deletes those about contexts, and those whose keys cannot be read.

use super::Decided;
use super::change::Change;
use crate::records::{HighestId, Key};
use crate::schema::RestError;
use crate::state::Registry;
use crate::subject;

/// Answers what was wrong with each record.
pub(super) fn unreadable(registry: &Registry, name: Option<&str>) -> Decided {
    let (mut change, mut described) = (Change::new(registry), Vec::new());
    // Their ids stay reserved, so that record comes first.
    let keep_ids = |change: &mut Change<'_>, within: &str| {
        let id = registry.highest_own_id(within);
        change.put(&Key::HighestId(subject::context_of(within).into()), &HighestId { id });
    };
    for (scope, key, why) in registry.unreadable.of(name) {
        if matches!(key, Key::Schema(_) | Key::HighestId(_)) {
            keep_ids(&mut change, scope);
        }
        if !matches!(key, Key::HighestId(_)) {
            change.remove(key);
        }
        described.push(why);
    }
    for (key, why) in registry.unreadable.keys().iter().filter(|_| name.is_none()) {
        keep_ids(&mut change, subject::DEFAULT);
        change.remove_bytes(key.clone());
        described.push(why.as_str());
    }
    if described.is_empty() {
        let whose = name.map_or_else(|| "without a subject".to_owned(), |name| format!("of subject {name}"));
        return Err(RestError::new(404, format!("there is no unreadable record {whose}")));
    }
    change.answer(described)
}
