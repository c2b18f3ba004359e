//! Requests of a user: checks the permissions that [`access`] describes, against the same state that decides the request.
//! Otherwise, an alias that changes in between could lead to a subject that was not checked.

use super::{Decision, target};
use crate::access::{self, About, Access, Denied, Permissions};
use crate::rest::RestRequest;
use crate::state::{Registry, SchemaKey};
use crate::wire::Identifier;
use serde_json::Value;

/// Returns true if a user may do something with a subject: by a permission on its topic, or on the topic with all schemas.
fn may_use(may: Permissions<'_>, wanted: Access, subject: &str) -> bool {
    About::topic(subject).is_some_and(|topic| may(wanted, topic)) || may(wanted, access::TOPIC)
}

impl Registry {
    /// As [`Self::decide`], for a user with limited permissions.
    ///
    /// # Errors
    /// The permission that the user lacks.
    pub fn decide_for(&self, request: &RestRequest, may: Permissions<'_>) -> Result<Decision, Denied> {
        let named = request.qualified();
        let resolved = target::resolved(self, &named);
        let (wanted, about) = access::needed(&resolved);
        let of_alias = (named.path != resolved.path).then(|| access::needed(&named));
        for (wanted, about) in of_alias.into_iter().chain([(wanted, about.clone())]) {
            self.authorize(&resolved, wanted, &about, may)?;
        }
        // The body is parsed only for a user who may use the route.
        for (wanted, about) in access::needed_by_body(&resolved) {
            self.authorize(&resolved, wanted, &about, may)?;
        }
        let sees = |subject: &str| may_use(may, wanted, subject);
        let decided = self.route(&access::without_hidden(&resolved, &about, sees)).and_then(|mut decision| {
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

    /// Returns true if a user may read a schema: by a permission for one of its subjects, even for a deleted one.
    #[must_use]
    pub fn may_read(&self, key: &SchemaKey, may: Permissions<'_>) -> bool {
        let mut versions = self.schemas.get(&key.context, key.id).into_iter().flat_map(|schema| &schema.versions);
        may(Access::Read, access::TOPIC) || versions.any(|of| may_use(may, Access::Read, &of.subject))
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
            About::Schema(id) => may_read(&SchemaKey::new(request.parameter("subject").unwrap_or_default(), *id)),
            About::Guid(guid) => self.identified(Identifier::Guid(*guid), None).iter().any(may_read),
            About::Everything => false,
        };
        if is_allowed || may(wanted, access::TOPIC) {
            return Ok(());
        }
        let topic = match about {
            About::Subject(subject) => About::topic(subject).unwrap_or(access::TOPIC),
            _ => access::TOPIC,
        };
        let depends_on_schemas = matches!(about, About::Schema(_) | About::Guid(_));
        Err(Denied { access: wanted, topic: topic.to_owned(), depends_on_schemas })
    }
}
