//! One setting of the cluster: its keys, the one text of all that mean the same, and which of two values is safer.

use crate::key_definition::{Definition, KeyScope, Kind, Safer};
use crate::value::{Value, items, parse_value};
use crate::{BROKER_KEYS, TOPIC_KEYS, broker_key};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// What stands for any value of a setting that [is private](Setting::is_private).
pub(super) const SET: &str = "set";

/// All settings of the cluster that a file can have.
pub(super) static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let is_other_unit = |name| TOPIC_KEYS.iter().flat_map(|topic| topic.synonyms.iter().skip(1)).any(|it| it.0 == name);
    let of_cluster = BROKER_KEYS.iter().filter(|key| key.scope != KeyScope::Node);
    of_cluster.filter(|key| !is_other_unit(key.name) && key.counts_in_file).map(Setting::new).collect()
});

#[derive(Debug)]
pub(super) struct Setting {
    /// The key that takes precedence.
    pub(super) key: &'static Definition,
    /// All its keys in order of precedence, each with the factor to the unit of the first.
    pub(super) keys: Vec<(&'static str, i64)>,
    /// Canonical; empty if there is none.
    pub(super) default: String,
}

impl Setting {
    fn new(key: &'static Definition) -> Self {
        let topic = TOPIC_KEYS.iter().find(|topic| topic.synonyms.first().is_some_and(|(name, _)| *name == key.name));
        let keys = topic.map_or_else(|| vec![(key.name, 1)], |topic| topic.synonyms.to_vec());
        let setting = Self { key, keys, default: String::new() };
        let default = topic.map_or(key.default, |topic| topic.key.default);
        let default = default.map(|text| setting.canonical(key.name, text).expect("a default is valid"));
        Self { default: default.unwrap_or_default(), ..setting }
    }

    /// Returns the setting that has this key.
    pub(super) fn of(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.keys.iter().any(|(key, _)| *key == name))
    }

    /// Returns true if one of two values is the safer one.
    pub(super) const fn protects_records(&self) -> bool {
        self.key.safer.is_some()
    }

    /// Returns true if a value counts that a broker takes over after it has read its file.
    pub(super) const fn is_inherited(&self) -> bool {
        self.protects_records() || self.key.dynamic
    }

    /// Returns true if only its presence is compared. Nodes may reach the same store by different paths, and prove that they do.
    pub(super) fn is_private(&self) -> bool {
        self.key.kind == Kind::Password || self.key.name == crate::tiering::URL
    }

    /// Returns the one text of all that mean the same, in the unit of the first key. `name` is one of the keys.
    pub(super) fn canonical(&self, name: &str, text: &str) -> Result<String, Error> {
        let (_, factor) =
            self.keys.iter().find(|(key, _)| *key == name).ok_or_else(|| failure!("unexpected key {name}"))?;
        let (key, text) = (broker_key(name).map_err(|error| error.to_string())?, text.trim());
        if self.is_private() {
            return Ok(if text.is_empty() { "" } else { SET }.to_owned());
        }
        let value = parse_value(name, key.kind, key.rule, text).map_err(|error| error.to_string())?;
        if let Some(separator) = key.set_separator {
            let set: BTreeSet<&str> = text.split(separator).map(str::trim).filter(|item| !item.is_empty()).gather();
            return Ok(Vec::from_iter(set).join(separator));
        }
        Ok(match value {
            Value::Integer(number) if self.protects_records() => number.saturating_mul(*factor).max(-1).to_string(),
            Value::Integer(number) => number.saturating_mul(*factor).to_string(),
            Value::Boolean(flag) => flag.to_string(),
            Value::Double(number) => number.to_string(),
            Value::List(items) => items.join(","),
            Value::Text(_) if key.ignores_case => text.to_ascii_lowercase(),
            Value::Text(_) => text.to_owned(),
        })
    }

    /// Returns a number that grows with the safety of a canonical value.
    pub(super) fn safety(&self, value: &str) -> i64 {
        let number = || value.parse::<i64>().expect("a canonical number");
        match self.key.safer {
            None => 0,
            Some(Safer::Higher) if number() < 0 => i64::MAX,
            Some(Safer::Higher) => number(),
            Some(Safer::Lower) => -number(),
            Some(Safer::Word(word)) => (value == word).into(),
            Some(Safer::Subset) => -(items(value).count() as i64),
        }
    }

    pub(super) fn is_as_safe(&self, value: &str, other: &str) -> bool {
        match self.key.safer {
            Some(Safer::Subset) => items(value).all(|item| items(other).any(|theirs| theirs == item)),
            _ => self.safety(value) >= self.safety(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_key_of_a_setting_of_the_cluster_says_how_to_compare() {
        let compared =
            BROKER_KEYS.iter().filter(|key| key.safer.is_some() || key.set_separator.is_some() || key.ignores_case);
        for name in compared.map(|key| key.name) {
            let setting = Setting::of(name).expect(name);
            assert!(setting.key.name == name && setting.is_as_safe(&setting.default, &setting.default), "{name}");
        }
    }
}
