//! Parsing of schemas, with everything that they refer to.

use super::{Registry, Version, Which};
use crate::errors::{invalid_schema, schema_not_found};
use crate::formats::{Parsed, Referenced};
use crate::records::SubjectVersion;
use crate::schema::{Reference, RestError, SchemaId};
use crate::subject;
use std::sync::Arc;

/// The most schemas that one may refer to, directly or not.
const REFERENCES_MAX: usize = 1000;

/// The longest chain of references.
const DEPTH_MAX: usize = 100;

/// The version of a reference that always means the latest one.
const LATEST: i32 = -1;

impl Registry {
    /// Returns a schema, ready to decode. It is parsed at its first use.
    ///
    /// # Errors
    /// There is no schema with this id, or it cannot be parsed.
    pub fn parsed(&self, id: SchemaId) -> Result<Arc<Parsed>, RestError> {
        let schema = self.schemas.get(id).ok_or_else(|| schema_not_found(id))?;
        if let Some(parsed) = schema.parsed() {
            return Ok(parsed);
        }
        let definition = &schema.definition;
        let invalid = |why: String| invalid_schema(format!("schema {} cannot be parsed: {why}", id.0));
        let references = self.resolve(&definition.references).map_err(invalid)?;
        let parsed = Parsed::parse(definition.kind, &definition.text, &references);
        let parsed = Arc::new(parsed.map_err(|error| invalid(error.to_string()))?);
        self.schemas.keep_parsed(schema, &parsed);
        Ok(parsed)
    }

    /// Returns the version that a reference means; `None` if there is none. It may be deleted.
    pub(crate) fn referenced(&self, reference: &Reference) -> Option<(i32, Version)> {
        let name = subject::plain(&reference.subject);
        match reference.version {
            LATEST => self.latest(name),
            number => self.version(&SubjectVersion::new(name, number)).map(|version| (number, version)),
        }
    }

    /// Checks that a new schema refers to nothing that is deleted.
    ///
    /// # Errors
    /// It does.
    pub(crate) fn check_references(&self, references: &[Reference]) -> Result<(), RestError> {
        let is_deleted =
            |reference: &&Reference| self.referenced(reference).is_none_or(|(_, version)| version.is_deleted);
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
    pub(crate) fn resolve(&self, references: &[Reference]) -> Result<Vec<Referenced>, String> {
        let mut found = Vec::new();
        self.collect(references, &mut Vec::new(), &mut found)?;
        Ok(found)
    }

    /// Adds what is not `found` yet. `path` has the references that lead here.
    fn collect<'a>(
        &'a self,
        references: &'a [Reference],
        path: &mut Vec<&'a Reference>,
        found: &mut Vec<Referenced>,
    ) -> Result<(), String> {
        for reference in references {
            if found.iter().any(|known| known.name == reference.name) {
                continue;
            }
            let Reference { name, subject, version } = reference;
            let wrong = |why: &str| format!("the reference {name} to version {version} of subject {subject} {why}");
            if path.contains(&reference) {
                return Err(wrong("is circular"));
            }
            if path.len() >= DEPTH_MAX || found.len() >= REFERENCES_MAX {
                return Err(wrong("exceeds the limit on the number or depth of references"));
            }
            let target = self.referenced(reference).and_then(|(_, version)| self.schemas.get(version.id));
            let definition = &target.ok_or_else(|| wrong("does not exist"))?.definition;
            path.push(reference);
            self.collect(&definition.references, path, found)?;
            path.pop();
            found.push(Referenced { name: name.clone(), text: Arc::clone(&definition.text) });
        }
        Ok(())
    }

    /// Returns the schemas that refer to a version, and are in use themselves: by versions in other subjects than `except`.
    pub(crate) fn users_of(&self, of: &SubjectVersion, which: Which, except: &str) -> Vec<SchemaId> {
        let is_used = |user: &SubjectVersion| {
            *user.subject != *except && self.version(user).is_some_and(|version| which.includes(version.is_deleted))
        };
        let users = self.schemas.referring_to(of).filter(|id| {
            let schema = self.schemas.get(*id);
            schema.is_some_and(|schema| schema.versions.iter().any(is_used))
        });
        users.collect()
    }
}
