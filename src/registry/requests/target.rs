//! Which subject a request is about. Routes and authorization see only the result:
//!
//! ```text
//! /contexts/.eu/subjects/sales/versions     as it was sent
//! /subjects/:.eu:sales/versions             qualified
//! /subjects/:.eu:orders/versions            resolved, if :.eu:sales is an alias for orders
//! ```

use crate::rest::{RestMethod, RestRequest};
use crate::schema::SchemaId;
use crate::state::Registry;
use crate::subject;
use serde_json::{Map, Value};

/// Stands for all contexts in the parameter `subjectPrefix`.
pub(super) const ANY_CONTEXT: &str = ":*:";

/// The settings that release 0.2.0 stores but ignores.
const NEWER_SETTINGS: [&str; 5] = ["alias", "defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"];

impl RestRequest {
    /// Returns the position in the path of the subject, or of the context, that the request is about.
    fn subject_position(&self) -> Option<usize> {
        match self.parts()[..] {
            ["subjects" | "config" | "mode", _, ..] => Some(1),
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

    /// Names what nodes of release 0.2.0 would not understand, if this request changed the topic.
    pub fn newer_feature(&self) -> Option<&'static str> {
        let request = Some(self.qualified()).filter(|request| request.method != RestMethod::Delete)?;
        let is_in_context = |name: &str| subject::context_of(name) != subject::DEFAULT;
        let body: Map<String, Value> = request.json().unwrap_or_default();
        let references = body.get("references").and_then(Value::as_array).into_iter().flatten();
        let mut names = references.filter_map(|reference| reference["subject"].as_str());
        if request.subject_position().is_some_and(|at| is_in_context(&request.path[at])) || names.any(is_in_context) {
            return Some("contexts");
        }
        let is_set = |name: &&str| body.get(*name).is_some_and(|value| !value.is_null());
        NEWER_SETTINGS.into_iter().find(is_set).filter(|_| request.path.first().is_some_and(|first| first == "config"))
    }
}

/// Returns a [qualified](RestRequest::qualified) request with the subject that an alias stands for. Settings stay those of the
/// alias itself. In a request for a schema id, the subject then names the context of the id.
pub(super) fn resolved(registry: &Registry, qualified: &RestRequest) -> RestRequest {
    let mut request = qualified.clone();
    match (&qualified.parts()[..], qualified.subject_position()) {
        (["config" | "mode", ..], _) => {}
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
