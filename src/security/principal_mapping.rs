//! `ssl.principal.mapping.rules`: how the subject of a client's certificate becomes the name of its principal.
//!
//! ```text
//! RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L,DEFAULT
//! CN=Duke,OU=ServiceUsers,C=US ─▶ duke
//! CN=Duke,OU=Sales,C=US        ─▶ CN=Duke,OU=Sales,C=US
//! ```
//!
//! The first rule whose pattern matches the whole subject counts, and replaces all of it. Patterns and replacements are those of Java, except
//! that the crate `regex` has no look-around and no back-references in patterns.

use super::java_regex::{Case, MissingGroup, Pattern, Replacement};
use super::settings::SettingError;

const KEY: &str = "ssl.principal.mapping.rules";

/// See the [module](self).
#[derive(Debug)]
pub struct PrincipalMapping(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: the subject is the name.
    Default,
    /// `RULE:pattern/replacement/`, with `L` or `U` behind it.
    Replace { pattern: Pattern, replacement: Replacement, case: Case },
}

impl PrincipalMapping {
    /// Reads the rules, which commas separate. Empty ones are ignored.
    ///
    /// # Errors
    /// Tells which rule is wrong, and what was expected.
    pub fn parse(text: &str) -> Result<Self, SettingError> {
        let (mut rules, mut rest, mut number) = (Vec::new(), text.trim(), 0);
        while !rest.is_empty() {
            number += 1;
            let wrong = |what: &str| SettingError::new(KEY, format!("rule {number}: {what}"));
            let (rule, after) = next_rule(rest).map_err(wrong)?;
            rules.extend(rule);
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => {
                    return Err(wrong("expected DEFAULT or RULE:pattern/replacement/, optionally followed by L or U"));
                }
            };
        }
        Ok(Self(rules))
    }

    /// Returns the name of the client with this subject; `None` if no rule applies.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { pattern, replacement, case } => {
                replacement.replace_whole(pattern, subject).map(|name| case.apply(name))
            }
        })
    }
}

/// Reads the rule at the start of a text, if there is one. Returns the rest, too.
fn next_rule(text: &str) -> Result<(Option<Rule>, &str), &'static str> {
    if let Some((pattern, rest)) = text.strip_prefix("RULE:").and_then(until_slash)
        && let Some((replacement, rest)) = until_slash(rest)
    {
        let (case, rest) = match rest.as_bytes().first() {
            Some(b'L') => (Case::Lower, &rest[1..]),
            Some(b'U') => (Case::Upper, &rest[1..]),
            _ => (Case::Kept, rest),
        };
        let pattern = Pattern::new(pattern)?;
        // As in Kafka, which takes the number of a group that the pattern does not have for text here.
        let replacement = Replacement::parse(replacement, &pattern, MissingGroup::Text)?;
        return Ok((Some(Rule::Replace { pattern, replacement, case }), rest));
    }
    match text.strip_prefix("DEFAULT") {
        Some(rest) => Ok((Some(Rule::Default), rest)),
        None => Ok((None, text)),
    }
}

/// Splits a text at its first slash that no backslash precedes.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c: char| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn mapping(text: &str) -> PrincipalMapping {
        PrincipalMapping::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn the_first_rule_that_matches_counts() {
        let rules = mapping(
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=(.*?),C=(.*?)$/$1@$2/, \
             RULE:^cn=(.*?),dc=(.*?)$/$1@$2/U, RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT",
        );
        let table = [
            ("CN=Duke,OU=ServiceUsers,O=Org,C=US", "duke"),
            ("CN=Duke,OU=Sales,O=Org,C=US", "Duke@Sales"),
            ("cn=duke,dc=org", "DUKE@ORG"),
            ("O=Org,cN=duke.a", "DUKE.A"),
            ("OU=Sales,O=Org", "OU=Sales,O=Org"),
        ];
        for (subject, name) in table {
            assert_eq!(rules.name(subject).as_deref(), Some(name), "{subject}");
        }
        assert_eq!(mapping("RULE:a/b/").name("c"), None);
        assert_eq!(mapping("").name("c"), None);
    }

    #[test]
    fn patterns_and_replacements_are_those_of_java() {
        let table = [
            // Slashes and commas may be part of a rule.
            (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/", r"CN=Tkac\, Adam,OU=A", Some(r"Tkac\, Adam")),
            (r"RULE:a\/b/c\/d/", "a/b", Some("c/d")),
            // Java's classes have ASCII only.
            (r"RULE:^CN=(\w+).*$/$1/", "CN=Jürgen", Some("J")),
            (r"RULE:[\d.]+/n/", "1.2", Some("n")),
            // The group 12 is missing, so this is group 1 and a 2; group 4 is missing, so this is text.
            ("RULE:(a)(b)/$12$4$0/", "ab", Some("a2$4ab")),
            ("RULE:(?<x>a)(b)/${x}/", "ab", Some("a")),
            ("RULE:a(b)?/<$1>/", "a", Some("<>")),
            // The whole subject is replaced once, although the pattern also matches parts of it.
            ("RULE:[ab]*/x/", "ab", Some("x")),
            ("RULE:a|b|ab/x/", "ab", Some("x")),
            ("RULE:CN=(.*?)/$1@eu/", "CN=a,CN=b", Some("a,CN=b@eu")),
            // The pattern must match everything.
            ("RULE:a/x/", "ab", None),
            (r"RULE:\<a\>/x/", "<a>", Some("x")),
        ];
        for (rule, subject, name) in table {
            assert_eq!(mapping(rule).name(subject).as_deref(), name, "{rule}");
        }
    }

    #[test]
    fn wrong_rules_are_named() {
        for wrong in [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "RULE:CN=(.*?),OU=A.*/$1",
            "rule:a/b/",
            "RULE:a/b/L/U",
            "RULE:a/b/LU",
            "RULE:a/b",
            "RULE:(a/b/",
            "RULE:(?=a)/b/",
            "RULE:a/$1/",
            "RULE:a/$/",
            "RULE:(a)/${x}/",
        ] {
            let error = PrincipalMapping::parse(&format!(",DEFAULT , {wrong}")).expect_err(wrong).to_string();
            assert!(error.starts_with("ssl.principal.mapping.rules: rule 3: expected "), "{wrong}: {error}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_mapping_or_an_error(
            rules in "(DEFAULT|RULE:|[a\\\\/$1{}(),LU ]){0,12}",
            subject in "[a1,]{0,5}",
        ) {
            if let Ok(mapping) = PrincipalMapping::parse(&rules) {
                let _ = mapping.name(&subject);
            }
        }
    }
}
