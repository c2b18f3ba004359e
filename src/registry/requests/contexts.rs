//! The list of contexts. The first registration in a context creates it.

use super::change::Change;
use super::{Decided, answer};
use crate::records::{ContextValue, Key};
use crate::rest::RestRequest;
use crate::schema::RestError;
use crate::state::Registry;
use crate::subject;
use coreline_formats::cold::Order;

/// Anybody who may register a schema can create contexts, and some requests search all of them.
const CONTEXTS_MAX: usize = 1000;

pub(super) fn list(registry: &Registry, request: &RestRequest) -> Decided {
    let prefix = request.parameter("contextPrefix").unwrap_or_default();
    let mut names: Vec<&str> = registry.contexts.iter().map(|context| subject::context_name(context)).collect();
    names.push(subject::context_name(subject::DEFAULT));
    names.retain(|name| name.starts_with(prefix));
    names.order();
    answer(request.page(names, usize::MAX)?)
}

/// Adds the context of a subject to a change, if it is new.
pub(super) fn create(registry: &Registry, change: &mut Change<'_>, subject: &str) -> Result<(), RestError> {
    let context = subject::context_of(subject);
    if context == subject::DEFAULT || registry.contexts.contains(context) {
        return Ok(());
    }
    if registry.contexts.len() >= CONTEXTS_MAX {
        return Err(RestError::new(
            507,
            format!("the limit of {CONTEXTS_MAX} contexts is reached: delete an empty one"),
        ));
    }
    change.put(&Key::Context(context.into()), &ContextValue::new(context));
    Ok(())
}

/// Deletes an empty context. Its ids are not assigned again.
pub(super) fn delete(registry: &Registry, name: &str) -> Decided {
    let context = subject::prefix_of(name);
    if let Some(subject) = registry.subjects_in(&context).next() {
        let why =
            format!("The specified context '{name}' is not empty: permanently delete {subject} first, for example");
        return Err(RestError::new(42211, why));
    }
    let mut change = Change::new(registry);
    if registry.contexts.contains(&*context) {
        change.remove(&Key::Context(context.into()));
    }
    change.answer_without_content()
}
