//! Finds out why a schema does not fit everything that another one has allowed to be written.
//!
//! A schema is a list of conditions, so each condition of the schema that reads is looked at for itself: do the conditions
//! of the other schema, all together, make sure that it holds? Where the other schema has a choice (`anyOf`, `oneOf`), it
//! must hold for each member.
//!
//! ```text
//! other schema     oneOf: [null, {type: object, properties: {a: {type: integer}}}]
//! own schema       oneOf: [null, {type: object, properties: {a: {type: number}}}]
//!                  null fits the first, the object fits the second: nothing to complain about
//! ```
//!
//! Like other registries, this is generous in three points: a required property with a default may be missing, as readers
//! put it in; a value may fit several members of `oneOf`; and a schema with `properties` is meant for objects, even
//! without `type`. Formats and annotations are not compared.
//!
//! References may lead in circles. What is being compared already counts as fine while the rest is looked at; if the rest
//! has a problem, all that was found by relying on it is forgotten.

use super::model::{Choice, Model, Node};
use super::problem::{problem, within};
use super::types::Types;
use super::values::{compare_types, compare_values, listed_steps};
use crate::formats::{Incompatibility, PROBLEMS_MAX};
use regex::Regex;
use std::collections::{BTreeSet, HashMap};

/// A comparison of larger schemas ends: about a second.
const STEPS_MAX: usize = 500_000;
/// So does one that has kept or copied so many bytes of problems.
const PROBLEM_BYTES_MAX: usize = 128 << 20;
/// Schemas that lead deeper than this are not followed: the stack is limited.
const DEPTH_MAX: usize = 150;

/// A schema or subschema of one of both models.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Place {
    is_other: bool,
    position: usize,
}

impl Place {
    /// Returns another place of the same model.
    pub(super) const fn at(self, position: usize) -> Self {
        Self { position, ..self }
    }
}

/// What is known of values: they fit all these schemas.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Written {
    /// Sorted.
    pub(super) parts: Vec<Place>,
    /// The types that they have.
    pub(super) types: Types,
    /// A further limit for the types.
    only: Types,
    /// The choices of which a member is among the parts: the schema, and the position of the choice. Sorted.
    chosen: Vec<(Place, usize)>,
}

impl Written {
    /// Returns what is known of those values that have one of these types.
    pub(super) fn of_types(self, only: Types) -> Self {
        Self { types: self.types.and(only), only: self.only.and(only), ..self }
    }
}

/// What is known of a comparison.
#[derive(Debug)]
enum Outcome {
    /// There is no problem, or it is still being looked for.
    Fits,
    Fails(Vec<Incompatibility>),
}

/// See the [module](self).
pub(super) struct Comparison<'a> {
    own: &'a Model,
    other: &'a Model,
    known: HashMap<(Written, Place), Outcome>,
    /// What was found to fit, in this order: each relies on those before it.
    fitting: Vec<(Written, Place)>,
    /// Regular expressions for names; `None` for those that the crate does not know.
    pub(super) patterns: HashMap<&'a str, Option<Regex>>,
    pub(super) steps: usize,
    problem_bytes: usize,
    depth: usize,
}

/// Returns why `own` cannot read what `other` has written.
pub(super) fn compare(own: &Model, other: &Model) -> Vec<Incompatibility> {
    let (known, fitting, patterns) = (HashMap::new(), Vec::new(), HashMap::new());
    let mut comparison = Comparison { own, other, known, fitting, patterns, steps: 0, problem_bytes: 0, depth: 0 };
    let written = comparison.written(&[Place { is_other: true, position: 0 }]);
    let found = comparison.problems(&written, Place { is_other: false, position: 0 });
    if comparison.is_exhausted() {
        let message = "the schemas are too large or too deeply nested to compare: set the compatibility level to NONE to skip \
             the check";
        return vec![problem("SCHEMA_TOO_COMPLEX", "#/", message)];
    }
    let mut seen = BTreeSet::new();
    let is_new = |found: &Incompatibility| seen.insert((found.kind, found.path.clone()));
    let mut found: Vec<_> = found.into_iter().filter(is_new).collect();
    for Incompatibility { path, .. } in &mut found {
        *path = if path.is_empty() { "#/".to_owned() } else { format!("#{path}") };
    }
    found
}

fn bytes_of(problems: &[Incompatibility]) -> usize {
    size_of_val(problems) + problems.iter().map(|problem| problem.path.len() + problem.message.len()).sum::<usize>()
}

impl<'a> Comparison<'a> {
    pub(super) const fn is_exhausted(&self) -> bool {
        self.steps > STEPS_MAX || self.problem_bytes > PROBLEM_BYTES_MAX
    }

    pub(super) fn node(&self, place: Place) -> &'a Node {
        let model = if place.is_other { self.other } else { self.own };
        &model.nodes[place.position]
    }

    pub(super) fn parts(&self, written: &Written) -> Vec<&'a Node> {
        written.parts.iter().map(|part| self.node(*part)).collect()
    }

    /// Returns what is known of values that fit all these schemas.
    pub(super) fn written(&mut self, schemas: &[Place]) -> Written {
        let (mut parts, mut waiting) = (BTreeSet::new(), schemas.to_vec());
        while let Some(place) = waiting.pop().filter(|_| !self.is_exhausted()) {
            if parts.insert(place) {
                waiting.extend(self.node(place).all.iter().map(|(_, position)| place.at(*position)));
            }
        }
        self.steps += parts.len();
        // Without bare ones, a circle of references leads back to the same parts.
        let parts: Vec<Place> = parts.into_iter().filter(|part| !self.node(*part).is_bare).collect();
        let allowed = parts.iter().fold(Types::ALL, |types, part| types.and(self.node(*part).types));
        let meant = parts.iter().fold(Types::NONE, |types, part| types.or(self.node(*part).meant));
        let types = if allowed == Types::ALL && !meant.is_none() { meant } else { allowed };
        Written { parts, types, only: Types::ALL, chosen: Vec::new() }
    }

    /// Returns what is known of the same values if they fit further schemas, too.
    pub(super) fn written_and(&mut self, written: &Written, schemas: &[Place]) -> Written {
        let known = if self.is_exhausted() { &[] } else { written.parts.as_slice() };
        let all = self.written(&[known, schemas].concat());
        let types = all.types.and(written.only);
        Written { types, only: written.only, chosen: written.chosen.clone(), ..all }
    }

    /// Returns why values do not fit a schema.
    pub(super) fn problems(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        if written.types.is_none() || self.is_exhausted() {
            return Vec::new();
        }
        let pair = (written.clone(), own);
        match self.known.get(&pair) {
            Some(Outcome::Fits) => return Vec::new(),
            Some(Outcome::Fails(found)) => {
                self.problem_bytes += bytes_of(found);
                return found.clone();
            }
            None => {}
        }
        self.steps += if self.depth < DEPTH_MAX { 1 + written.parts.len() } else { STEPS_MAX + 1 };
        let relied_on = self.fitting.len();
        self.known.insert(pair.clone(), Outcome::Fits);
        self.fitting.push(pair.clone());
        self.depth += 1;
        let mut found = self.conditions(written, own);
        if !found.is_empty() {
            found = self.by_choice(written, own, found);
        }
        self.depth -= 1;
        if !found.is_empty() {
            found.truncate(PROBLEMS_MAX);
            for pair in self.fitting.drain(relied_on..) {
                self.known.remove(&pair);
            }
            self.problem_bytes += bytes_of(&found);
            self.known.insert(pair, Outcome::Fails(found.clone()));
        }
        found
    }

    /// Looks at each condition of a schema.
    fn conditions(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let (node, parts) = (self.node(own), self.parts(written));
        let mut found = compare_types(written.types, node);
        if !found.is_empty() {
            // The others would only say the same again.
            return found;
        }
        self.steps += listed_steps(&parts, node);
        found.extend(compare_values(&parts, written.types, node));
        for (path, schema) in &node.all {
            found.extend(within(path, self.problems(written, own.at(*schema))));
        }
        for choice in &node.choices {
            found.extend(self.choice(written, own, choice));
        }
        found.extend(self.negation(written, own));
        found.extend(self.condition(written, own));
        if written.types.meets(Types::OBJECT) {
            found.extend(self.object(written, own));
        }
        if written.types.meets(Types::ARRAY) {
            found.extend(self.array(written, own));
        }
        found
    }

    /// Looks again with each member of each choice that the other schema has: one of them applies. Returns the problems
    /// of the first member that does not fit, which tell more than `found`.
    fn by_choice(&mut self, written: &Written, own: Place, mut found: Vec<Incompatibility>) -> Vec<Incompatibility> {
        for part in &written.parts {
            for (position, choice) in self.node(*part).choices.iter().enumerate() {
                let chosen = (*part, position);
                let Err(at) = written.chosen.binary_search(&chosen) else { continue };
                let mut of_member = Vec::new();
                for member in &choice.members {
                    let mut written = self.written_and(written, &[part.at(*member)]);
                    written.chosen.insert(at, chosen);
                    of_member = self.problems(&written, own);
                    if !of_member.is_empty() {
                        break;
                    }
                }
                if of_member.is_empty() {
                    return Vec::new();
                }
                found = of_member;
            }
        }
        found
    }

    /// Looks for a member of a choice that values fit.
    fn choice(&mut self, written: &Written, own: Place, choice: &Choice) -> Vec<Incompatibility> {
        let Some((nearest, problems)) = self.nearest(written, own, choice) else { return Vec::new() };
        // A list of types is a choice, too.
        let types = written.types.each();
        let mut each = types.iter().map(|only| written.clone().of_types(*only));
        if types.len() > 1 && each.all(|written| self.nearest(&written, own, choice).is_none()) {
            return Vec::new();
        }
        let others = written.chosen.iter().filter_map(|(part, position)| self.node(*part).choices.get(*position));
        let kind = match others.map(|other| other.members.len()).max() {
            None => "TYPE_CHANGED",
            Some(others) if others > choice.members.len() => "SUM_TYPE_NARROWED",
            Some(_) => "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
        };
        let keyword = choice.keyword;
        let message =
            format!("some values of the other schema match no subschema of {keyword}; the closest is {nearest}");
        let mut found = vec![problem(kind, "", message)];
        found.extend(within(&format!("/{keyword}/{nearest}"), problems));
        found
    }

    /// Returns the member of a choice that values fit best, and why they do not fit it; `None` if they fit one.
    fn nearest(&mut self, written: &Written, own: Place, choice: &Choice) -> Option<(usize, Vec<Incompatibility>)> {
        let mut failed = Vec::with_capacity(choice.members.len());
        for (index, member) in choice.members.iter().enumerate() {
            let found = self.problems(written, own.at(*member));
            if found.is_empty() {
                return None;
            }
            failed.push((index, found));
        }
        // A problem with the member itself, such as another type, is worse than many with its parts.
        failed.into_iter().min_by_key(|(_, found)| (found.iter().any(|found| found.path.is_empty()), found.len()))
    }

    /// Looks at `not`: the other schema must exclude the same values.
    fn negation(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let Some(excluded) = self.node(own).single.get("not").map(|schema| own.at(*schema)) else { return Vec::new() };
        if !self.node(excluded).types.meets(written.types) {
            return Vec::new();
        }
        let values = self.written(&[excluded]);
        for part in &written.parts {
            if let Some(schema) = self.node(*part).single.get("not")
                && self.problems(&values, part.at(*schema)).is_empty()
            {
                return Vec::new();
            }
        }
        vec![problem("NOT_TYPE_EXTENDED", "/not", "it excludes values that the other schema allows")]
    }

    /// Looks at `then` and `else`. What the other schema says there helps if it has the same `if`.
    fn condition(&mut self, written: &Written, own: Place) -> Vec<Incompatibility> {
        let node = self.node(own);
        let Some(test) = node.single.get("if").map(|schema| own.at(*schema)) else { return Vec::new() };
        let mut found = Vec::new();
        let same = written.parts.iter().copied().find(|part| {
            let other = self.node(*part).single.get("if").map(|schema| part.at(*schema));
            other.is_some_and(|other| self.are_equal(test, other))
        });
        for (keyword, path) in [("then", "/then"), ("else", "/else")] {
            let Some(schema) = node.single.get(keyword) else { continue };
            let other = same.and_then(|part| Some(part.at(*self.node(part).single.get(keyword)?)));
            let fits_test = (keyword == "then").then_some(test);
            let written = self.written_and(written, &other.into_iter().chain(fits_test).collect::<Vec<_>>());
            found.extend(within(path, self.problems(&written, own.at(*schema))));
        }
        found
    }

    /// Returns true if two schemas allow the same values.
    fn are_equal(&mut self, a: Place, b: Place) -> bool {
        let [of_a, of_b] = [a, b].map(|place| self.written(&[place]));
        self.problems(&of_a, b).is_empty() && self.problems(&of_b, a).is_empty()
    }
}
