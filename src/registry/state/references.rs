//! Parsing of schemas, with everything that they refer to.
//!
//! A parameter `within` is the subject or the context of the schema that has the references. A reference without a context
//! points into that one.

use super::{Registry, SchemaKey, Version, Which};
use crate::errors::{invalid_schema, schema_not_found};
use crate::formats::Referenced;
use crate::records::SubjectVersion;
use crate::schema::{Reference, RestError, SchemaId};
use crate::schema_memory_limit::Counted;
use crate::subject;
use coreline_formats::{Error, failure};
use std::sync::Arc;

/// The most schemas that one may refer to, directly or not.
const REFERENCES_MAX: usize = 1000;

/// The longest chain of references.
const DEPTH_MAX: usize = 100;

/// The version of a reference that always means the latest one.
const LATEST: i32 = -1;

impl Registry {
    /// Returns a schema of the default context, ready to decode. It is parsed at its first use.
    ///
    /// # Errors
    /// There is no schema with this id, or it cannot be parsed.
    pub fn parsed(&self, id: SchemaId) -> Result<Arc<Counted>, RestError> {
        self.parsed_in(subject::DEFAULT, id, None)
    }

    /// Returns a schema of any context, ready to decode.
    ///
    /// # Errors
    /// See [`Self::parsed`].
    pub fn parsed_by_key(&self, key: &SchemaKey) -> Result<Arc<Counted>, RestError> {
        self.parsed_in(&key.context, key.id, None)
    }

    /// `beside` is the schema with which it is compared.
    pub(crate) fn parsed_in(
        &self,
        within: &str,
        id: SchemaId,
        beside: Option<&Counted>,
    ) -> Result<Arc<Counted>, RestError> {
        let schema = self.schemas.get(within, id).ok_or_else(|| schema_not_found(id))?;
        if let Some(parsed) = schema.parsed() {
            return Ok(parsed);
        }
        let definition = &schema.definition;
        let invalid = |why: String| invalid_schema(format!("schema {} cannot be parsed: {why}", id.0));
        let references = self.resolve(within, &definition.references).map_err(|why| invalid(why.into_message()))?;
        let parsed = self.budget.parse(definition.kind, &definition.text, &references, beside)?;
        let parsed = Arc::new(parsed.map_err(|error| invalid(error.to_string()))?);
        self.schemas.note_parsed(schema, self.budget.keep(&parsed));
        Ok(parsed)
    }

    /// Returns the version that a reference means; `None` if there is none. It may be deleted.
    pub(crate) fn referenced(&self, within: &str, reference: &Reference) -> Option<(i32, Version)> {
        let name = &subject::qualify(within, &reference.subject);
        match reference.version {
            LATEST => self.latest(name),
            number => self.version(&SubjectVersion::new(name, number)).map(|version| (number, version)),
        }
    }

    /// Checks that a new schema refers to nothing that is deleted.
    ///
    /// # Errors
    /// It does.
    pub(crate) fn check_references(&self, within: &str, references: &[Reference]) -> Result<(), RestError> {
        let is_deleted =
            |reference: &&Reference| self.referenced(within, reference).is_none_or(|(_, version)| version.is_deleted);
        match references.iter().find(is_deleted) {
            Some(Reference { name, subject, version }) => Err(invalid_schema(format!(
                "the reference {name} points to version {version} of subject {subject}, which is deleted"
            ))),
            None => Ok(()),
        }
    }

    /// Returns everything that a schema refers to, directly or not: each after those that it refers to itself.
    ///
    /// # Errors
    /// Something is missing, refers to itself, or there is too much. The error names the reference.
    pub(crate) fn resolve(&self, within: &str, references: &[Reference]) -> Result<Vec<Referenced>, Error> {
        let mut found = Vec::new();
        self.collect(within, references, &mut Vec::new(), &mut found)?;
        Ok(found)
    }

    /// Adds what is not `found` yet. `path` has the references that lead here.
    fn collect<'a>(
        &'a self,
        within: &str,
        references: &'a [Reference],
        path: &mut Vec<&'a Reference>,
        found: &mut Vec<Referenced>,
    ) -> Result<(), Error> {
        for reference in references {
            if found.iter().any(|known| known.name == reference.name) {
                continue;
            }
            let Reference { name, subject, version } = reference;
            let wrong = |why: &str| failure!("the reference {name} to version {version} of subject {subject} {why}");
            if path.contains(&reference) {
                return Err(wrong("is circular"));
            }
            if path.len() >= DEPTH_MAX || found.len() >= REFERENCES_MAX {
                return Err(wrong("exceeds the limit on the number or depth of references"));
            }
            let name_of_target = subject::qualify(within, subject);
            let target = self
                .referenced(within, reference)
                .and_then(|(_, version)| self.schemas.get(&name_of_target, version.id));
            let definition = &target.ok_or_else(|| wrong("does not exist"))?.definition;
            path.push(reference);
            self.collect(&name_of_target, &definition.references, path, found)?;
            path.pop();
            found.push(Referenced { name: name.clone(), text: Arc::clone(&definition.text) });
        }
        Ok(())
    }

    /// Returns the schemas that refer to a version, and are in use themselves: by versions in other subjects than `except`.
    pub(crate) fn users_of(&self, of: &SubjectVersion, which: Which, except: Option<&str>) -> Vec<SchemaId> {
        let is_used = |user: &SubjectVersion| {
            Some(&*user.subject) != except
                && self.version(user).is_some_and(|version| which.includes(version.is_deleted))
        };
        let users = self.schemas.referring_to(of).filter(|key| {
            let schema = self.schemas.get(&key.context, key.id);
            schema.is_some_and(|schema| schema.versions.iter().any(is_used))
        });
        users.map(|key| key.id).collect()
    }
}
