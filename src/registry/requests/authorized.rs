//! Requests of a user: checks the permissions that [`required_rights`] describes, against the same state that decides the request.
//! Otherwise, an alias that changes in between could lead to a subject that was not checked.

use super::{Decision, target};
use crate::records::SubjectVersion;
use crate::required_rights::{self, About, Access, Denied, Permissions};
use crate::rest::{RestAnswer, RestRequest};
use crate::state::{Registry, SchemaKey, Which};
use crate::subject;
use crate::wire::Identifier;
use serde_json::Value;
use std::collections::BTreeSet;

/// The version of a reference that always means the latest one.
const LATEST: i32 = -1;

fn has(may: Permissions<'_>, wanted: Access, name: &str) -> bool {
    may(wanted, name) || wanted == Access::Read && may(Access::Write, name)
}

/// Returns true if a user may do something with a subject: by a permission for it, or on the topic with all schemas.
fn may_use(may: Permissions<'_>, wanted: Access, subject: &str) -> bool {
    has(may, wanted, &About::acl_name(subject)) || has(may, wanted, required_rights::TOPIC)
}

impl Registry {
    /// As [`Self::decide`], for a user with limited permissions.
    ///
    /// # Errors
    /// The permission that the user lacks.
    pub fn decide_for(&self, request: &RestRequest, may: Permissions<'_>) -> Result<Decision, Denied> {
        let named = request.qualified();
        let resolved = target::resolved(self, &named);
        let (wanted, about) = required_rights::needed(&resolved);
        if named.path != resolved.path {
            let (wanted, about) = required_rights::needed(&named);
            self.authorize(&resolved, wanted, &about, may)?;
        }
        match (self.authorize(&resolved, wanted, &about, may), &about) {
            (Err(denied), About::Subject(subject)) if required_rights::is_for_one_version(&resolved) => {
                let answer = self.answer_about_import(&resolved, subject, may);
                return answer.map(Decision::Answer).ok_or(Denied { depends_on_schemas: true, ..denied });
            }
            (checked, _) => checked?,
        }
        // The body is parsed only for a user who may use the route.
        self.authorize_body(&resolved, may)?;
        let sees = |subject: &str| may_use(may, wanted, subject);
        let decided = self.route(&required_rights::without_hidden(&resolved, &about, sees)).and_then(|mut decision| {
            if let (About::Names, Decision::Answer(answer)) = (&about, &mut decision)
                && let Value::Array(names) = &mut answer.body
            {
                names.retain(|name| name.as_str().is_some_and(sees));
                *names = resolved.page(std::mem::take(names), usize::MAX)?;
            }
            Ok(decision)
        });
        Ok(decided.unwrap_or_else(|error| Decision::Answer(error.into())))
    }

    /// Returns true if a user may read a schema: by a permission for one of its subjects, even for a deleted one, or because
    /// a schema that the user may read imports it.
    pub fn may_read(&self, key: &SchemaKey, may: Permissions<'_>) -> bool {
        has(may, Access::Read, required_rights::TOPIC)
            || self.versions_with(key).any(|of| may_use(may, Access::Read, &of.subject))
            || self.is_imported(self.versions_with(key).cloned().collect(), may)
    }

    fn versions_with<'a>(&'a self, key: &'a SchemaKey) -> impl Iterator<Item = &'a SubjectVersion> {
        self.schemas.get(&key.context, key.id).into_iter().flat_map(|schema| &schema.versions)
    }

    /// Returns true if a schema that the user may read refers to one of these versions, directly or not. Nobody gains access by
    /// adding a reference, because that needs the permission to read its target.
    fn is_imported(&self, mut open: Vec<SubjectVersion>, may: Permissions<'_>) -> bool {
        let mut seen = BTreeSet::new();
        while let Some(of) = open.pop() {
            let is_latest = self.latest(&of.subject).is_some_and(|(number, _)| number == of.version);
            let latest = is_latest.then(|| SubjectVersion::new(&of.subject, LATEST));
            for key in latest.iter().chain([&of]).flat_map(|target| self.schemas.referring_to(target)) {
                for user in self.versions_with(key).filter(|user| seen.insert(SubjectVersion::clone(user))) {
                    if may_use(may, Access::Read, &user.subject) {
                        return true;
                    }
                    open.push(user.clone());
                }
            }
        }
        false
    }

    /// Answers a request for which the user lacks the permission on the subject, if it changes nothing and names an import that
    /// the user may read. Serializers with `auto.register.schemas` register each import again, although it exists.
    fn answer_about_import(&self, request: &RestRequest, name: &str, may: Permissions<'_>) -> Option<RestAnswer> {
        let is_shared = About::topic(name).is_none() && may_use(may, Access::Read, name);
        let all = self.versions(name, Which::All).map(|(number, _)| SubjectVersion::new(name, number));
        if !is_shared && !self.is_imported(all.collect(), may) {
            return None;
        }
        self.authorize_body(request, may).ok()?;
        let Ok(Decision::Answer(answer)) = self.route(request) else { return None };
        // A lookup may have found the schema in another context.
        let found = subject::plain(answer.body["subject"].as_str().unwrap_or(name));
        let version = SubjectVersion::new(found, i32::try_from(answer.body["version"].as_i64()?).ok()?);
        (is_shared || self.is_imported(vec![version], may)).then_some(answer)
    }

    fn authorize_body(&self, request: &RestRequest, may: Permissions<'_>) -> Result<(), Denied> {
        required_rights::needed_by_body(request)
            .iter()
            .try_for_each(|(wanted, about)| self.authorize(request, *wanted, about, may))
    }

    fn authorize(
        &self,
        request: &RestRequest,
        wanted: Access,
        about: &About,
        may: Permissions<'_>,
    ) -> Result<(), Denied> {
        let may_read = |key: &SchemaKey| wanted == Access::Read && self.may_read(key, may);
        let is_allowed = match about {
            About::Nothing | About::Names => true,
            About::Subject(subject) => may_use(may, wanted, subject),
            About::Reference(to) => {
                let target =
                    self.referenced(subject::DEFAULT, to).map(|(number, _)| SubjectVersion::new(&to.subject, number));
                may_use(may, wanted, &to.subject) || self.is_imported(Vec::from_iter(target), may)
            }
            About::Schema(id) => may_read(&SchemaKey::new(request.parameter("subject").unwrap_or_default(), *id)),
            About::Guid(guid) => self.identified(Identifier::Guid(*guid), None).iter().any(may_read),
            About::Everything => false,
        };
        if is_allowed || has(may, wanted, required_rights::TOPIC) {
            return Ok(());
        }
        let topic = match about {
            About::Subject(subject) => About::acl_name(subject),
            About::Reference(to) => About::acl_name(&to.subject),
            _ => required_rights::TOPIC.to_owned(),
        };
        let depends_on_schemas = matches!(about, About::Schema(_) | About::Guid(_) | About::Reference(_));
        Err(Denied { access: wanted, topic, depends_on_schemas })
    }
}
