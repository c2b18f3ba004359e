//! Compares what two schemas say of the properties of objects, and of the items of arrays.
//!
//! A schema is open if it allows any value under names that it does not know, and closed if it allows none. So a new
//! property may be a problem: an open schema has allowed other values under that name before.
//!
//! ```text
//! other schema                              own schema adds {b: string}
//! open                                      {"b": 1} may have been written: ..._ADDED_TO_OPEN_CONTENT_MODEL
//! additionalProperties: {type: number}      the same:        ..._ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
//! additionalProperties: false               fine: nobody had a b
//! ```

use super::compare::{Comparison, Place, Written};
use super::model::{Members, Node, Rest};
use super::patterns;
use super::problem::{problem, segment, shortened, within};
use crate::formats::Incompatibility;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;
use std::collections::hash_map::Entry;

/// Properties or items, with the kinds of their problems.
pub(super) struct Container {
    members: fn(&Node) -> &Members,
    what: &'static str,
    /// The keyword that allows no further ones if it is `false`.
    closes: &'static str,
    added_to_open: &'static str,
    added_not_covered: &'static str,
    removed_from_closed: &'static str,
    removed_not_covered: &'static str,
}

pub(super) const PROPERTIES: Container = Container {
    members: |node| &node.properties,
    what: "property",
    closes: "additionalProperties",
    added_to_open: "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    added_not_covered: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

pub(super) const ITEMS: Container = Container {
    members: |node| &node.items,
    what: "item",
    closes: "additionalItems",
    added_to_open: "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
    added_not_covered: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

/// The members that are looked at.
#[derive(Clone, Copy)]
pub(super) enum Names<'a> {
    One(&'a str),
    /// All that match a regular expression of a schema, and have no schema by name.
    Matching(&'a str),
    /// All others.
    Rest,
}

/// How much a schema says of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Said {
    /// Nothing: any value is allowed.
    Nothing,
    /// Only what holds for all members without a schema of their own.
    InGeneral,
    ByName,
}

impl<'a> Comparison<'a> {
    /// Compares all members.
    pub(super) fn members(&mut self, written: &Written, own: Place, container: &Container) -> Vec<Incompatibility> {
        let node = (container.members)(self.node(own));
        let parts = self.parts(written);
        let others = parts.iter().flat_map(|part| (container.members)(part).named.keys());
        let names: BTreeSet<&'a str> = node.named.keys().chain(others).map(String::as_str).gather();
        let mut found = Vec::new();
        for name in names {
            if self.is_exhausted() {
                break;
            }
            let (schemas, is_named) = self.schemas_of(own, container, name);
            let path = format!("/{}/{}", node.keyword, segment(name));
            for schema in schemas {
                found.extend(self.member(written, (own.at(schema), is_named), container, Names::One(name), &path));
            }
        }
        // Two regular expressions are taken to match different names.
        let others = parts.iter().flat_map(|part| (container.members)(part).patterns.keys());
        let patterns: BTreeSet<&'a str> = node.patterns.keys().chain(others).map(String::as_str).gather();
        for pattern in patterns {
            if self.is_exhausted() {
                break;
            }
            let by_pattern = node.patterns.get(pattern).map(|schema| (own.at(*schema), true));
            let by_rest = || Some((own.at(self.rest_of(own, container, None)?.schema), false));
            if let Some(schema) = by_pattern.or_else(by_rest) {
                let path = format!("/patternProperties/{}", segment(pattern));
                found.extend(self.member(written, schema, container, Names::Matching(pattern), &path));
            }
        }
        if let Some(rest) = self.rest_of(own, container, None) {
            found.extend(self.rest(written, own, container, rest));
        }
        found
    }

    /// Compares a member, or several, with one of the schemas that they must fit. That has its own path if it is named.
    fn member(
        &mut self,
        written: &Written,
        (own, is_named): (Place, bool),
        container: &Container,
        names: Names<'a>,
        path: &str,
    ) -> Vec<Incompatibility> {
        let (said, values) = self.said_of(written, container, names);
        let problems = self.problems(&values, own);
        if problems.is_empty() {
            return problems;
        }
        let (Names::One(name) | Names::Matching(name)) = names else { return within(path, problems) };
        let (what, name) = (container.what, shortened(name));
        let (kind, message, has_details) = match said {
            Said::ByName if is_named => return within(path, problems),
            Said::ByName if self.node(own).types.is_none() => {
                let message = format!("the {what} {name} is not allowed, but the other schema has it: keep it");
                (container.removed_from_closed, message, false)
            }
            Said::ByName => {
                let message = format!(
                    "the {what} {name} has no schema of its own, and does not match the schema for additional ones"
                );
                (container.removed_not_covered, message, true)
            }
            Said::Nothing => {
                let message = format!(
                    "the {what} {name} has a schema, but the other schema allows any value there: only a schema with \
                     {}=false can get a new {what}",
                    container.closes
                );
                (container.added_to_open, message, false)
            }
            Said::InGeneral => {
                let message =
                    format!("the {what} {name} does not accept all values that the other schema allows there");
                (container.added_not_covered, message, true)
            }
        };
        let mut found = vec![problem(kind, path, message)];
        found.extend(within(path, if has_details { problems } else { Vec::new() }));
        found
    }

    /// Compares the members of which no schema says anything by name.
    fn rest(&mut self, written: &Written, own: Place, container: &Container, rest: &Rest) -> Vec<Incompatibility> {
        let (said, values) = self.said_of(written, container, Names::Rest);
        let (own, path) = (own.at(rest.schema), format!("/{}", rest.keyword));
        let problems = self.problems(&values, own);
        let what = container.what;
        if problems.is_empty() {
            problems
        } else if self.node(own).types.is_none() {
            vec![problem(rest.removed, path, format!("it allows no additional {what}, but the other schema does"))]
        } else if said == Said::Nothing {
            let message = format!("it restricts each additional {what}, but the other schema allows any value");
            vec![problem(rest.narrowed, path, message)]
        } else {
            within(&path, problems)
        }
    }

    /// Returns what the other schema says of members, and what is known of their values.
    pub(super) fn said_of(&mut self, written: &Written, container: &Container, names: Names<'a>) -> (Said, Written) {
        let (mut said, mut schemas) = (Said::Nothing, Vec::new());
        for part in &written.parts {
            let members = (container.members)(self.node(*part));
            let (mut of_part, name, is_named) = match names {
                Names::One(name) => {
                    let (schemas, is_named) = self.by_name(members, name);
                    (schemas, Some(name), is_named)
                }
                Names::Matching(pattern) => (members.patterns.get(pattern).copied().into_iter().collect(), None, true),
                Names::Rest => (Vec::new(), None, false),
            };
            if of_part.is_empty() {
                of_part.extend(self.rest_of(*part, container, name).map(|rest| rest.schema));
            } else if is_named {
                said = Said::ByName;
            }
            if !of_part.is_empty() {
                said = said.max(Said::InGeneral);
            }
            schemas.extend(of_part.into_iter().map(|schema| part.at(schema)));
        }
        self.steps += written.parts.len();
        (said, self.written(&schemas))
    }

    /// Returns the schemas that a member must fit, and whether one of them has its name.
    fn schemas_of(&mut self, own: Place, container: &Container, name: &str) -> (Vec<usize>, bool) {
        let members = (container.members)(self.node(own));
        let (mut schemas, is_named) = self.by_name(members, name);
        if schemas.is_empty() {
            schemas.extend(self.rest_of(own, container, Some(name)).map(|rest| rest.schema));
        }
        (schemas, is_named)
    }

    /// Returns the schema of a member without one of its own, or of all such members.
    fn rest_of(&mut self, own: Place, container: &Container, name: Option<&str>) -> Option<&'a Rest> {
        let members = (container.members)(self.node(own));
        if members.rest.is_some() {
            return members.rest.as_ref();
        }
        members.unevaluated.as_ref().filter(|_| !self.is_evaluated(own, container, name))
    }

    /// Returns the schemas that members have for a name, themselves or by a regular expression, and whether it is the
    /// former.
    fn by_name(&mut self, members: &'a Members, name: &str) -> (Vec<usize>, bool) {
        let named = members.named.get(name).copied();
        let mut schemas: Vec<usize> = named.into_iter().collect();
        for (pattern, schema) in &members.patterns {
            if self.matches(pattern, name) {
                schemas.push(*schema);
            }
        }
        (schemas, named.is_some())
    }

    fn matches(&mut self, pattern: &'a str, name: &str) -> bool {
        if self.is_exhausted() {
            return false;
        }
        self.steps += 1;
        let regex = match self.patterns.entry(pattern) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let (compiled, steps) = patterns::compile(pattern);
                self.steps += steps;
                new.insert(compiled)
            }
        };
        regex.as_ref().is_some_and(|regex| regex.is_match(name))
    }

    /// Returns true if a schema that may apply to the same value says something of a member, or of all. Then
    /// `unevaluated…` does not count.
    fn is_evaluated(&mut self, own: Place, container: &Container, name: Option<&str>) -> bool {
        let (mut seen, mut waiting) = (BTreeSet::new(), vec![own]);
        while let Some(place) = waiting.pop() {
            if !seen.insert(place) || self.is_exhausted() {
                continue;
            }
            let node = self.node(place);
            let members = (container.members)(node);
            if members.rest.is_some() || name.is_some_and(|name| !self.by_name(members, name).0.is_empty()) {
                return true;
            }
            let tested = ["if", "then", "else"].iter().filter_map(|keyword| node.single.get(keyword));
            let chosen = node.choices.iter().flat_map(|choice| &choice.members);
            let dependent = node.fits_with.values().map(|dependency| &dependency.needed);
            let all = node.all.iter().map(|(_, schema)| schema).chain(tested).chain(chosen).chain(dependent);
            waiting.extend(all.map(|schema| place.at(*schema)));
        }
        false
    }
}
