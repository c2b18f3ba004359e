//! Which rights a request of the REST interface needs. They are rights on topics, because Kafka's tools know no other
//! kind of resource that fits:
//!
//! ```text
//! orders-key, orders-value    the topic orders
//! com.example.Order           the name _schemas:com.example.Order, which no topic can have
//! everything                  the topic _schemas, whose rights are also enough for each subject
//! ```
//!
//! The context of a subject makes no difference.

use super::rest::{RestMethod, RestRequest};
use super::schema::{Reference, SchemaId};
use super::subject;
use super::wire::topic_of;
use serde::Deserialize;
use uuid::Uuid;

/// The topic that has everything.
pub const TOPIC: &str = coreline_formats::log::schema_ids::TOPIC;

/// Begins the names under which subjects without a topic have their ACLs. Only ACLs whose own names begin with it may
/// allow something there: one for all topics was not written for these subjects.
pub const SUBJECT_PREFIX: &str = "_schemas:";

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It only reads.
    Read,
    /// It registers a schema. Whoever may do that may also read, because serializers look schemas up.
    Write,
    /// It deletes something.
    Delete,
    /// It changes a setting or a mode, or evades the compatibility level.
    Configure,
}

/// Tells whether a user has a permission on a topic, or on a name with the [`SUBJECT_PREFIX`].
pub type Permissions<'a> = &'a dyn Fn(Access, &str) -> bool;

/// A permission that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denied {
    /// What the user would have to be allowed to do.
    pub access: Access,
    /// With which topic.
    pub topic: String,
    /// True if a subject that this node does not know yet could grant the permission.
    pub depends_on_schemas: bool,
}

/// What a request is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum About {
    /// Nothing that somebody could hide: the types of schemas, for example.
    Nothing,
    /// One subject.
    Subject(String),
    /// The version of a subject that a schema refers to.
    Reference(Reference),
    /// The names of subjects. Those that the user may not see are left out of the answer.
    Names,
    /// A schema by its id. One of its subjects must be allowed.
    Schema(SchemaId),
    /// A schema by its GUID. One of its subjects must be allowed.
    Guid(Uuid),
    /// All subjects, or settings for all.
    Everything,
}

impl About {
    /// Returns the topic whose rights are enough for this subject, besides those of [`TOPIC`].
    pub fn topic(subject: &str) -> Option<&str> {
        topic_of(subject).map(|(topic, _)| topic)
    }

    /// Returns the name in the ACLs of a subject: that of its topic, or its own.
    pub fn acl_name(subject: &str) -> String {
        Self::topic(subject).map_or_else(|| format!("{SUBJECT_PREFIX}{}", subject::split(subject).1), str::to_owned)
    }
}

/// Returns what a [qualified](RestRequest::qualified) request does, and what it is about. An unknown path is about everything:
/// whoever may not see everything does not learn which paths exist.
pub fn needed(request: &RestRequest) -> (Access, About) {
    let is_question = matches!(request.parts()[..], ["subjects", _] | ["compatibility", ..]);
    let access = match request.method {
        RestMethod::Get => Access::Read,
        RestMethod::Post if is_question => Access::Read,
        _ if matches!(request.parts()[..], ["config" | "mode", ..]) => Access::Configure,
        RestMethod::Post | RestMethod::Put => Access::Write,
        RestMethod::Delete => Access::Delete,
    };
    let about = match request.parts()[..] {
        [] | ["schemas", "types"] | ["contexts"] | ["v1", "metadata", ..] => About::Nothing,
        // Serializers ask here for another subject than that of the topic, and go on if there is no such path.
        ["associations", ..] => About::Nothing,
        ["subjects"] | ["schemas", "ids", _, "subjects"] => About::Names,
        ["schemas", "ids", _, "versions"] | ["schemas", "guids", _, "ids"] => About::Everything,
        ["schemas", "guids", guid, ..] => Uuid::try_parse(guid).map_or(About::Nothing, About::Guid),
        ["schemas", "ids", id, ..] => match id.parse() {
            Ok(id) => About::Schema(SchemaId(id)),
            Err(_) => About::Nothing,
        },
        ["subjects" | "config" | "mode", name, ..] | ["compatibility", "subjects", name, ..] => {
            match subject::plain(name) {
                name if subject::is_context(name) => About::Everything,
                name => About::Subject(name.to_owned()),
            }
        }
        _ => About::Everything,
    };
    (access, about)
}

/// Returns true for the requests with which serializers get, look up or register a schema that another one imports. Each
/// answers with one version.
pub(crate) fn is_for_one_version(request: &RestRequest) -> bool {
    matches!(
        (request.method, &request.parts()[..]),
        (RestMethod::Get, ["subjects", _, "versions", _])
            | (RestMethod::Post, ["subjects", _] | ["subjects", _, "versions"])
    )
}

/// Returns the request without the parts whose answer would depend on subjects that its sender may not see. Lists are
/// cut into pages after these were left out, and nobody learns whether a schema is in such a subject.
pub(crate) fn without_hidden(request: &RestRequest, about: &About, sees: impl Fn(&str) -> bool) -> RestRequest {
    let mut request = request.clone();
    request.query.retain_mut(|(name, value)| match (about, name.as_str()) {
        (About::Names, "offset" | "limit") => false,
        (About::Schema(_), "subject") if !sees(subject::plain(value)) => {
            // Without its context, the id would be that of another schema.
            *value = subject::context_of(value).to_owned();
            !value.is_empty()
        }
        _ => true,
    });
    request
}

/// Returns what the body of a request needs besides [`needed`]. Whoever sends a schema must be allowed to read what it refers
/// to: the answer may say what is in there. An id of the sender's choice could be that of a deleted schema in any subject, or
/// the last one that there is. A registration with `force` is like one at the compatibility level `NONE`.
pub(crate) fn needed_by_body(request: &RestRequest) -> Vec<(Access, About)> {
    #[derive(Deserialize)]
    struct Body {
        references: Option<Vec<Reference>>,
        id: Option<i32>,
    }
    if request.method != RestMethod::Post {
        return Vec::new();
    }
    // What cannot be read here is refused later.
    let Ok(Body { references, id }) = request.json() else { return Vec::new() };
    let is_registration = matches!(request.parts()[..], ["subjects", _, "versions"]);
    // Java's client sends -1 if it wants none.
    let chosen = id.filter(|id| is_registration && *id >= 0).map(|_| (Access::Write, About::Everything));
    let (_, about) = needed(request);
    let within = if let About::Subject(subject) = &about { subject.as_str() } else { subject::DEFAULT };
    let qualified = |to: Reference| Reference { subject: subject::qualify(within, &to.subject), ..to };
    let read = references.unwrap_or_default().into_iter().map(|to| (Access::Read, About::Reference(qualified(to))));
    let forced = (is_registration && request.flag("force")).then(|| (Access::Configure, about.clone()));
    read.chain(chosen).chain(forced).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn rights_are_those_of_the_subjects_topic() {
        use RestMethod::{Delete, Get, Post, Put};
        let subject = |name: &str| About::Subject(name.to_owned());
        for (method, path, expected) in [
            (Get, "", (Access::Read, About::Nothing)),
            (Get, "schemas/types", (Access::Read, About::Nothing)),
            (Get, "schemas/ids/7/schema", (Access::Read, About::Schema(SchemaId(7)))),
            (Get, "schemas/ids/7/subjects", (Access::Read, About::Names)),
            (Get, "schemas/ids/7/versions", (Access::Read, About::Everything)),
            (Get, "associations/resources/-/t", (Access::Read, About::Nothing)),
            (Get, "subjects", (Access::Read, About::Names)),
            (Get, "schemas", (Access::Read, About::Everything)),
            (Post, "subjects/t-value", (Access::Read, subject("t-value"))),
            (Post, "subjects/t-value/versions", (Access::Write, subject("t-value"))),
            (Delete, "subjects/t-value/versions/1", (Access::Delete, subject("t-value"))),
            (Post, "compatibility/subjects/a/versions/latest", (Access::Read, subject("a"))),
            (Put, "config", (Access::Configure, About::Everything)),
            (Delete, "mode/a", (Access::Configure, subject("a"))),
            (Put, "mode/:.:a", (Access::Configure, subject("a"))),
            (Put, "mode/:.:", (Access::Configure, About::Everything)),
            (Get, "secret", (Access::Read, About::Everything)),
        ] {
            let parts = path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect();
            let request = RestRequest { method, path: parts, query: Vec::new(), body: Bytes::new() };
            assert_eq!(needed(&request), expected, "{method:?} {path}");
        }
        assert_eq!((About::topic("t-value"), About::topic("com.example.A")), (Some("t"), None));
        assert_eq!([":.eu:t-key", ":.eu:a.proto"].map(About::acl_name), ["t", "_schemas:a.proto"]);
        assert_eq!(SUBJECT_PREFIX.strip_suffix(':'), Some(TOPIC));
    }

    #[test]
    fn hidden_subjects_have_no_part_in_an_answer() {
        let query = [("limit", "1"), ("offset", "1"), ("deleted", "true"), ("subject", ":.:t-value")];
        let query: Vec<_> = query.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let request = RestRequest { method: RestMethod::Get, path: Vec::new(), query, body: Bytes::new() };
        let left = |about: &About, seen: &str| {
            let query = without_hidden(&request, about, |subject| subject == seen).query;
            query.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
        };
        assert_eq!(left(&About::Names, ""), ["deleted", "subject"]);
        assert_eq!(left(&About::Schema(SchemaId(1)), "other"), ["limit", "offset", "deleted"]);
        assert_eq!(left(&About::Schema(SchemaId(1)), "t-value"), ["limit", "offset", "deleted", "subject"]);
        assert_eq!(left(&About::Everything, ""), ["limit", "offset", "deleted", "subject"]);
    }

    #[test]
    fn a_body_needs_what_it_refers_to_and_all_ids_to_choose_one() {
        let needed = |method, path: &str, body: &'static str| {
            let path = path.split('/').map(str::to_owned).collect();
            needed_by_body(&RestRequest { method, path, query: Vec::new(), body: Bytes::from_static(body.as_bytes()) })
        };
        let refers =
            r#"{"schema": "…", "references": [{"name": "A", "subject": ":.:t-value", "version": -1}], "id": -1}"#;
        let reference = Reference { name: "A".to_owned(), subject: "t-value".to_owned(), version: -1 };
        let reads = (Access::Read, About::Reference(reference));
        assert_eq!(needed(RestMethod::Post, "subjects/a", refers), [reads]);
        let chooses = r#"{"schema": "…", "id": 0}"#;
        assert_eq!(needed(RestMethod::Post, "subjects/a/versions", chooses), [(Access::Write, About::Everything)]);
        for (method, path, body) in [
            // Whoever only looks for a schema gets it with any id.
            (RestMethod::Post, "subjects/a", chooses),
            (RestMethod::Post, "subjects/a/versions", r#"{"references": null}"#),
            (RestMethod::Post, "subjects/a/versions", "{"),
            (RestMethod::Get, "subjects/a/versions", ""),
        ] {
            assert!(needed(method, path, body).is_empty(), "{path} {body}");
        }
    }
}
