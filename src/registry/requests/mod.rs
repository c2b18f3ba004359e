//! The REST interface: each request leads to an answer, or to records that must be written first. Statuses, numbers and
//! fields are those that clients of other registries know.

mod authorized;
mod candidate;
mod change;
mod compatibility;
mod contexts;
mod delete;
mod describe;
mod discard;
mod register;
mod schemas;
mod settings;
mod subjects;
mod subjects_of_moved_topics;
mod target;

use subjects::parse_version;

use super::errors::not_permitted;
use super::records::TopicRecord;
use super::rest::{RestAnswer, RestMethod, RestRequest};
use super::schema::{Mode, RestError, SchemaType};
use super::state::Registry;
use super::subject;
use serde_json::{Map, Value, json};

/// The most memory for schemas and configurations. Each node keeps all of them.
const BYTES_MAX: usize = 1 << 30;

/// The first parts of the paths that only Confluent's registry serves. A method may follow: `associations:batchGet`.
const UNSUPPORTED_APIS: [&str; 4] = ["associations", "catalog", "dek-registry", "exporters"];

/// What a request leads to.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Nothing changes.
    Answer(RestAnswer),
    /// These records must be written, in this order. Once they are applied, the answer is true.
    Write {
        /// The records. There may be more of them than fit into one batch. If only the first ones are written, all subjects are
        /// still valid, and the same request finishes the change.
        records: Vec<TopicRecord>,
        /// The answer.
        answer: RestAnswer,
    },
}

type Decided = Result<Decision, RestError>;

fn answer(body: impl Into<Value>) -> Decided {
    Ok(Decision::Answer(RestAnswer::ok(body.into())))
}

/// Refuses a request that has no route: with 405 if its path has one for another method.
fn not_served(request: &RestRequest) -> RestError {
    let is_known = matches!(
        request.parts()[..],
        [] | ["schemas" | "subjects" | "contexts" | "config" | "mode"]
            | ["subjects" | "contexts" | "config" | "mode", _]
            | ["schemas", "types"]
            | ["schemas", "ids" | "guids", _]
            | ["subjects", _, "versions" | "metadata"]
            | ["subjects", _, "versions", _]
            | ["compatibility", "subjects", _, "versions"]
            | ["compatibility", "subjects", _, "versions", _]
    );
    let (code, why) = if is_known { (405, "is not served with this method") } else { (404, "does not exist") };
    RestError::new(code, format!("/{} {why}", request.path.join("/")))
}

/// Refuses a feature of other registries by its name.
fn unsupported(code: i32, feature: &str) -> RestError {
    RestError::new(code, format!("this registry does not support {feature}"))
}

/// Refuses the parameters of other registries that would change the answer. As there, unknown ones have no effect.
fn check_parameters(request: &RestRequest) -> Result<(), RestError> {
    let is_unsupported = |(name, value): &&(String, String)| match name.as_str() {
        "findTags" | "resourceType" | "associationType" | "lifecycle" => !value.is_empty(),
        "format" => value.eq_ignore_ascii_case("logical"),
        _ => false,
    };
    // Requests for associations have a refusal of their own.
    match request.query.iter().find(is_unsupported).filter(|_| !matches!(request.parts()[..], ["associations", ..])) {
        Some((name, value)) => Err(unsupported(422, &format!("the parameter {name}={value}"))),
        None => Ok(()),
    }
}

/// Checks that the registry may grow.
fn check_memory(registry: &Registry) -> Result<(), RestError> {
    if registry.bytes() < BYTES_MAX {
        return Ok(());
    }
    let why = "the schemas have reached the total size limit of 1 GiB: delete some permanently, with permanent=true";
    Err(RestError::new(507, why))
}

/// Checks that a subject may be changed.
fn check_writable(registry: &Registry, subject: &str) -> Result<(), RestError> {
    match registry.settings.mode(subject) {
        Mode::ReadOnly | Mode::ReadOnlyOverride => {
            Err(not_permitted(format!("Subject {subject} is in read-only mode: change its mode first")))
        }
        Mode::ReadWrite | Mode::Import => Ok(()),
    }
}

impl Registry {
    /// Decides what a request leads to, by the records that were applied. This may parse schemas, which takes
    /// milliseconds: call it on a helper thread.
    pub fn decide(&self, request: &RestRequest) -> Decision {
        self.route(&target::resolved(self, &request.qualified())).unwrap_or_else(|error| Decision::Answer(error.into()))
    }

    /// Decides a [resolved](target) request.
    fn route(&self, request: &RestRequest) -> Decided {
        check_parameters(request)?;
        let name = match request.parts()[..] {
            ["unreadable", ref name @ ..] if request.method == RestMethod::Delete && name.len() <= 1 => {
                return discard::unreadable(self, name.first().copied());
            }
            ["subjects" | "config" | "mode", name, ..] | ["compatibility", "subjects", name, ..] => name,
            ["config" | "mode"] => subject::DEFAULT,
            _ => return self.route_readable(request),
        };
        self.unreadable.check(name)?;
        let decision = self.route_readable(request)?;
        if matches!(decision, Decision::Write { .. }) {
            // The settings that the subject inherits, or the next id, may be unknown.
            [subject::context_of(name), subject::GLOBAL]
                .into_iter()
                .try_for_each(|scope| self.unreadable.check(scope))?;
        }
        Ok(decision)
    }

    fn route_readable(&self, request: &RestRequest) -> Decided {
        use RestMethod::{Delete, Get, Post};
        match (request.method, &request.parts()[..]) {
            (Get | Post, []) => answer(json!({})),
            (Get, ["contexts"]) => contexts::list(self, request),
            (Delete, ["contexts", name]) => contexts::delete(self, name),
            (Get, ["v1", "metadata", "id"]) => answer(self.describe_cluster()),
            (Get, ["v1", "metadata", "deployment"]) => answer(json!({ "attributes": [] })),
            (Get, ["v1", "metadata", "version"]) => {
                answer(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "" }))
            }
            (Get, ["schemas", "types"]) => answer(SchemaType::ALL.iter().map(|kind| kind.name()).collect::<Vec<_>>()),
            (Get, ["schemas"]) => schemas::list(self, request),
            (Get, ["schemas", "ids", id, rest @ ..]) => schemas::by_id(self, request, id, rest),
            (Get, ["schemas", "guids", guid, rest @ ..]) => schemas::by_guid(self, request, guid, rest),
            (Get, ["subjects"]) => subjects::list(self, request),
            (_, ["subjects", name, rest @ ..]) => self.route_subject(request, name, rest),
            (Post, ["compatibility", "subjects", name, "versions", rest @ ..]) if rest.len() <= 1 => {
                compatibility::check(self, request, name, rest.first().copied())
            }
            (_, ["config"]) => settings::config(self, request, subject::DEFAULT),
            (_, ["config", name]) => settings::config(self, request, name),
            (_, ["mode"]) => settings::mode(self, request, subject::DEFAULT),
            (_, ["mode", name]) => settings::mode(self, request, name),
            // The status is 404, after which serializers go on without associations.
            (_, [api, ..]) if UNSUPPORTED_APIS.iter().any(|name| api.split(':').next() == Some(name)) => {
                Err(unsupported(404, &format!("the API /{api}")))
            }
            _ => Err(not_served(request)),
        }
    }

    fn route_subject(&self, request: &RestRequest, subject: &str, rest: &[&str]) -> Decided {
        use RestMethod::{Delete, Get, Post};
        match (request.method, rest) {
            (Post, []) => register::find(self, request, subject),
            (Delete, []) => delete::subject(self, request, subject),
            (Get, ["metadata"]) => subjects::with_metadata(self, request, subject),
            (Get, ["versions"]) => subjects::versions(self, request, subject),
            (Post, ["versions"]) => register::register(self, request, subject),
            (Get, ["versions", version, rest @ ..]) => subjects::version(self, request, subject, version, rest),
            (Delete, ["versions", version]) => delete::version(self, request, subject, version),
            (Post, ["versions", _, "tags"]) => {
                Err(unsupported(422, "changing tags: register the schema with its tags"))
            }
            _ => Err(not_served(request)),
        }
    }

    fn describe_cluster(&self) -> Value {
        let mut clusters = Map::new();
        clusters.insert("schema-registry-cluster".to_owned(), "schema-registry".into());
        if let Some(id) = &self.cluster_id {
            clusters.insert("kafka-cluster".to_owned(), id.as_str().into());
        }
        json!({ "id": "", "scope": { "path": [], "clusters": clusters } })
    }
}
