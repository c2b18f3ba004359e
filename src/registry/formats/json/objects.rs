//! Compares the keywords by which two schemas restrict objects and arrays as a whole.

use super::compare::{Comparison, Place, Written};
use super::members::{ITEMS, Names, PROPERTIES, Said};
use super::problem::{problem, segment, shortened, within};
use super::types::Types;
use super::values::LISTED_IN_STEP;
use crate::formats::Incompatibility;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

impl<'a> Comparison<'a> {
    /// Compares all keywords for objects.
    pub(super) fn object(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let mut found = self.required(written, own);
        found.extend(self.members(written, own, &PROPERTIES));
        found.extend(self.required_with(written, own));
        found.extend(self.fits_with(written, own));
        if let Some(names) = self.node(own).single.get("propertyNames") {
            let others = written.parts.iter().filter_map(|part| {
                let names = self.node(*part).single.get("propertyNames")?;
                Some(part.at(*names))
            });
            let others: Vec<Place> = others.collect();
            let values = self.written(&others).of_types(Types::STRING);
            found.extend(within("/propertyNames", self.problems(&values, own.at(*names))));
        }
        found
    }

    /// Compares all keywords for arrays.
    pub(super) fn array(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let (node, mut found) = (self.node(own), self.members(written, own, &ITEMS));
        let Some(contained) = node.single.get("contains").map(|schema| own.at(*schema)) else { return found };
        if node.plain.get("minContains").is_some_and(|min| min.as_f64() == Some(0.0)) {
            return found;
        }
        for part in &written.parts {
            let Some(other) = self.node(*part).single.get("contains") else { continue };
            let values = self.written(&[part.at(*other)]);
            if self.problems(&values, contained).is_empty() {
                return found;
            }
        }
        let message = "arrays must contain certain items, which those of the other schema may lack";
        found.push(problem("SCHEMA_ADDED", "/contains", message));
        found
    }

    /// Compares `required`: the properties that objects must have.
    fn required(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let (node, parts, mut found) = (self.node(own), self.parts(written), Vec::new());
        for name in &node.required {
            if self.is_exhausted() {
                break;
            }
            self.steps += parts.len();
            if parts.iter().any(|part| part.required.contains(name)) || self.has_default(own, name) {
                continue;
            }
            let message = format!(
                "the property {} is required, but objects of the other schema may lack it: give it a default, or do not \
                 require it",
                shortened(name)
            );
            // Other registries have a kind of their own for a property that the other schema does not define, although it
            // restricts those that it does not define.
            let is_new = self.said_of(written, &PROPERTIES, Names::One(name)).0 == Said::InGeneral;
            found.push(if is_new {
                let path = format!("/properties/{}", segment(name));
                problem("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path, message)
            } else {
                problem("REQUIRED_ATTRIBUTE_ADDED", format!("/required/{}", segment(name)), message)
            });
        }
        found
    }

    /// Returns true if the schema of a property has a default, which readers put in where the property is missing.
    fn has_default(&mut self, own: Place, name: &str) -> bool {
        let Some(schema) = self.node(own).properties.named.get(name) else { return false };
        let schemas = self.written(&[own.at(*schema)]);
        self.parts(&schemas).iter().any(|part| part.plain.contains_key("default"))
    }

    /// Compares `dependentRequired`: the properties that objects must have if they have another one.
    fn required_with(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let (parts, mut found) = (self.parts(written), Vec::new());
        for (name, dependency) in &self.node(own).required_with {
            let others: Vec<_> = parts.iter().filter_map(|part| Some(&part.required_with.get(name)?.needed)).collect();
            let always = parts.iter().map(|part| &part.required);
            let known: BTreeSet<&'a String> = others.iter().copied().chain(always).flatten().gather();
            self.steps += 1 + (parts.len() + known.len()) / LISTED_IN_STEP;
            if self.is_exhausted() {
                break;
            }
            if dependency.needed.iter().all(|needed| known.contains(needed)) {
                continue;
            }
            let kind = if others.is_empty() {
                "DEPENDENCY_ARRAY_ADDED"
            } else if others.iter().all(|other| other.is_subset(&dependency.needed)) {
                "DEPENDENCY_ARRAY_EXTENDED"
            } else {
                "DEPENDENCY_ARRAY_CHANGED"
            };
            let message = format!("objects with {} need more properties than in the other schema", shortened(name));
            found.push(problem(kind, &*dependency.path, message));
        }
        found
    }

    /// Compares `dependentSchemas`: the schemas that objects must fit if they have a property.
    fn fits_with(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        for (name, dependency) in &self.node(own).fits_with {
            if self.is_exhausted() {
                break;
            }
            let others = written.parts.iter().filter_map(|part| {
                let other = self.node(*part).fits_with.get(name)?;
                Some(part.at(other.needed))
            });
            let others: Vec<Place> = others.collect();
            let values = self.written_and(written, &others);
            let problems = self.problems(&values, own.at(dependency.needed));
            if others.is_empty() && !problems.is_empty() {
                let message = format!("objects with {} must match a schema that the other one lacks", shortened(name));
                found.push(problem("DEPENDENCY_SCHEMA_ADDED", &*dependency.path, message));
            } else {
                found.extend(within(&dependency.path, problems));
            }
        }
        found
    }
}
