//! A key that knows the Rust type of its values, so that a misspelled name or a wrong type does not compile.

use super::key_definition::Definition;
use super::value::list;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

/// A row of [`keys`](crate::keys), whose values have the type `T`: an `Option` if there is no default. `D` tells the keys of
/// brokers from those of topics and groups. It is displayed as its name.
#[derive(Debug)]
pub struct Key<T, D: 'static = Definition> {
    /// The name in files and requests.
    pub name: &'static str,
    /// The rest of the row.
    pub definition: &'static D,
    pub(crate) value: PhantomData<T>,
}

// Derived implementations would ask the same of `T`.
impl<T, D: 'static> Clone for Key<T, D> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, D: 'static> Copy for Key<T, D> {}

impl<T, D: 'static> PartialEq for Key<T, D> {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl<T, D: 'static> Eq for Key<T, D> {}

impl<T, D: 'static> fmt::Display for Key<T, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

/// A key of groups.
pub(crate) type GroupKey<T> = Key<T, GroupDefinition>;

/// A key of groups, with the keys of brokers that apply to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupDefinition {
    pub(crate) key: Definition,
    /// Gives the value of a group that has none of its own.
    pub(crate) inherited: Option<&'static Definition>,
    pub(crate) min: Option<Key<i64>>,
    pub(crate) max: Option<Key<i64>>,
}

/// The type of the values of a [`Key`].
pub trait FromText: Default {
    /// Reads a text that was checked against the rule of its key when it was set; `None` if it has another type.
    fn from_text(text: &str) -> Option<Self>;
}

impl FromText for bool {
    fn from_text(text: &str) -> Option<Self> {
        Some(text.trim().eq_ignore_ascii_case("true"))
    }
}

impl FromText for i64 {
    fn from_text(text: &str) -> Option<Self> {
        text.trim().parse().ok()
    }
}

impl FromText for f64 {
    fn from_text(text: &str) -> Option<Self> {
        text.trim().parse().ok()
    }
}

impl FromText for String {
    fn from_text(text: &str) -> Option<Self> {
        Some(text.trim().to_owned())
    }
}

impl FromText for Vec<String> {
    fn from_text(text: &str) -> Option<Self> {
        Some(list(text.trim()))
    }
}

impl<T: FromText> FromText for Option<T> {
    fn from_text(text: &str) -> Option<Self> {
        T::from_text(text).map(Some)
    }
}

impl Definition {
    /// Returns the value that this key has if it is set to `text`, or else its default.
    pub(crate) fn read<T: FromText>(&self, text: Option<&str>) -> T {
        text.and_then(T::from_text).or_else(|| self.default.and_then(T::from_text)).unwrap_or_default()
    }

    /// Returns the value of this key among these settings, or else its default.
    pub(crate) fn value_in<T: FromText>(&self, settings: &BTreeMap<String, String>) -> T {
        self.read(settings.get(self.name).map(String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use crate::tests::map;
    use crate::{BrokerConfig, DynamicValues, keys};

    #[test]
    fn a_key_yields_its_value_or_its_default_in_its_own_type() {
        let config =
            BrokerConfig::of(&[("delete.topic.enable", "FALSE"), ("group.consumer.assignors", "range, uniform")]);
        assert!(!config.get(keys::DELETE_TOPIC_ENABLE));
        assert_eq!(config.get(keys::GROUP_CONSUMER_ASSIGNORS), ["range", "uniform"]);
        assert_eq!(config.get(keys::CONTROLLER_LISTENER_NAMES), [""; 0]);
        assert_eq!(config.get(keys::NUM_PARTITIONS), 1);
        assert_eq!(config.get(keys::LOG_ROLL_MS), None);
        assert_eq!(BrokerConfig::of(&[("log.roll.ms", "5")]).get(keys::LOG_ROLL_MS), Some(5));
    }

    #[test]
    fn a_stored_value_takes_precedence_if_it_can_be_read() {
        let config = BrokerConfig::of(&[("message.max.bytes", "1")]);
        let for_all = map(&[("message.max.bytes", " 2 ")]);
        let effective = |own: &[(&str, &str)]| {
            let own = map(own);
            config.effective(DynamicValues { broker: Some(&own), default: Some(&for_all) }, keys::MESSAGE_MAX_BYTES)
        };
        assert_eq!(effective(&[]), 2);
        assert_eq!(effective(&[("message.max.bytes", "3")]), 3);
        assert_eq!(effective(&[("message.max.bytes", "many")]), 1);
    }
}
