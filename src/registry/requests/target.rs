//! Which subject a request is about. Routes and authorization see only the result:
//!
//! ```text
//! /contexts/.eu/subjects/sales/versions     as it was sent
//! /subjects/:.eu:sales/versions             qualified
//! /subjects/:.eu:orders/versions            resolved, if :.eu:sales is an alias for orders
//! ```

use crate::rest::RestRequest;
use crate::schema::SchemaId;
use crate::state::Registry;
use crate::subject;

/// Stands for all contexts in the parameter `subjectPrefix`.
pub(super) const ANY_CONTEXT: &str = ":*:";

impl RestRequest {
    /// Returns the position in the path of the subject, or of the context, that the request is about.
    fn subject_position(&self) -> Option<usize> {
        match self.parts()[..] {
            ["subjects" | "config" | "mode" | "unreadable", _, ..] => Some(1),
            ["compatibility", "subjects", _, ..] => Some(2),
            _ => None,
        }
    }

    fn set_parameter(&mut self, name: &str, value: String) {
        self.query.retain(|(known, _)| known != name);
        self.query.push((name.to_owned(), value));
    }

    /// Returns the same request without the prefix `/contexts/NAME`, and with the context in the names of its subjects.
    #[must_use]
    pub fn qualified(&self) -> Self {
        let mut request = self.clone();
        let context = match self.parts()[..] {
            ["contexts", name, _, ..] => Some(subject::prefix_of(name)),
            _ => None,
        };
        if let Some(context) = &context {
            request.path.drain(..2);
            match request.parts()[..] {
                ["config" | "mode"] => request.path.push(context.clone()),
                ["subjects" | "schemas"] => {
                    let prefix = request.parameter("subjectPrefix").unwrap_or_default();
                    if !prefix.starts_with(ANY_CONTEXT) {
                        request.set_parameter("subjectPrefix", subject::qualify(context, prefix));
                    }
                }
                _ => {}
            }
        }
        let context = context.as_deref().unwrap_or(subject::DEFAULT);
        if let Some(at) = request.subject_position() {
            request.path[at] = subject::qualify(context, &request.path[at]);
        } else if matches!(request.parts()[..], ["schemas", "ids", ..]) {
            let name = subject::qualify(context, request.parameter("subject").unwrap_or_default());
            request.set_parameter("subject", name);
        }
        request
    }
}

/// Returns a [qualified](RestRequest::qualified) request with the subject that an alias stands for. Settings stay those of the
/// alias itself. In a request for a schema id, the subject then names the context of the id.
pub(super) fn resolved(registry: &Registry, qualified: &RestRequest) -> RestRequest {
    let mut request = qualified.clone();
    match (&qualified.parts()[..], qualified.subject_position()) {
        (["config" | "mode" | "unreadable", ..], _) => {}
        (_, Some(at)) => {
            if let Some(target) = registry.settings.alias_target(&request.path[at]) {
                request.path[at] = target;
            }
        }
        (["schemas", "ids", id, ..], _) => {
            let name = qualified.parameter("subject").unwrap_or_default();
            let found = id.parse().ok().and_then(|id| registry.subject_with(name, SchemaId(id)));
            if let Some(name) = found.or_else(|| registry.settings.alias_target(name)) {
                request.set_parameter("subject", name);
            }
        }
        _ => {}
    }
    request
}
