//! Parses values and checks them against the rule of their key.

use super::connection_settings::address_limits;
use super::key_definition::{Kind, Rule};
use coreline_formats::{Error, failure};
use coreline_security::settings::SettingError;
use std::collections::BTreeSet;

/// What is shown instead of a secret, as in Kafka.
pub(super) const HIDDEN: &str = "[hidden]";

/// Why a setting was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The key does not exist.
    #[error("unknown configuration key \"{key}\"{}", nearest.as_ref().map(|n| format!(": did you mean \"{n}\"?")).unwrap_or_default())]
    Unknown {
        /// The unknown key.
        key: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// Kafka has the key, but this broker does not obey it.
    #[error("configuration key \"{key}\" is not supported: {why}")]
    Unsupported {
        /// The key.
        key: String,
        /// What this broker does instead, or would lose.
        why: &'static str,
    },
    /// Kafka has the key, and losing this value would change what is safe or correct.
    #[error(
        "{key}={value} is not supported by this version of Coreline: {why}. Remove the setting if that is acceptable"
    )]
    Refused {
        /// The key.
        key: String,
        /// The refused value.
        value: String,
        /// What would be lost.
        why: &'static str,
    },
    /// A variable in the value cannot be replaced.
    #[error("{key}: {problem}")]
    Variable {
        /// The key.
        key: String,
        /// The variable, and why it has no value.
        problem: String,
    },
    /// The key does not exist for groups.
    #[error("Unknown group config name: {key}")]
    UnknownGroupKey {
        /// The unknown key.
        key: String,
    },
    /// The key cannot have this value.
    #[error("invalid value {value} for configuration {key}: {expected}")]
    Invalid {
        /// The key.
        key: String,
        /// The refused value.
        value: String,
        /// What was expected.
        expected: String,
    },
    /// A setting about TLS or SASL cannot be used.
    #[error("{0}")]
    Security(#[from] SettingError),
    /// Two settings contradict each other.
    #[error("{0}")]
    Conflict(String),
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `true` or `false`.
    Boolean(bool),
    /// An integer of any of Kafka's integer types.
    Integer(i64),
    /// A floating-point number.
    Double(f64),
    /// Text.
    Text(String),
    /// A comma-separated list.
    List(Vec<String>),
}

/// Parses and checks a value. As in Kafka, surrounding blanks are ignored.
///
/// # Errors
/// [`ConfigError::Invalid`], which tells what was expected.
pub fn parse_value(key: &str, kind: Kind, rule: Rule, text: &str) -> Result<Value, ConfigError> {
    let text = text.trim();
    let shown = if kind == Kind::Password { HIDDEN } else { text };
    let invalid = |expected: String| ConfigError::Invalid { key: key.to_owned(), value: shown.to_owned(), expected };
    let integer = |bits: &str, min: i64, max: i64| {
        let number: i64 = text.parse().map_err(|_| invalid(format!("not a number of type {bits}")))?;
        if number < min || number > max {
            return Err(invalid(format!("not a number of type {bits}")));
        }
        Ok(Value::Integer(number))
    };
    let value = match kind {
        Kind::Boolean if text.eq_ignore_ascii_case("true") => Value::Boolean(true),
        Kind::Boolean if text.eq_ignore_ascii_case("false") => Value::Boolean(false),
        Kind::Boolean => return Err(invalid("expected true or false".to_owned())),
        Kind::Short => integer("SHORT", i64::from(i16::MIN), i64::from(i16::MAX))?,
        Kind::Int => integer("INT", i64::from(i32::MIN), i64::from(i32::MAX))?,
        Kind::Long => integer("LONG", i64::MIN, i64::MAX)?,
        Kind::Double => {
            let number = text.parse().ok().filter(|n: &f64| !n.is_nan());
            Value::Double(number.ok_or_else(|| invalid("not a number of type DOUBLE".to_owned()))?)
        }
        Kind::String | Kind::Password => Value::Text(text.to_owned()),
        Kind::List => Value::List(list(text)),
    };
    check(rule, &value).map_err(|why| invalid(why.into_message()))?;
    Ok(value)
}

/// Returns all items of a comma-separated list.
pub(super) fn list(text: &str) -> Vec<String> {
    if text.is_empty() { Vec::new() } else { text.split(',').map(|item| item.trim().to_owned()).collect() }
}

/// Returns the items of a comma-separated list that are not empty.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn check(rule: Rule, value: &Value) -> Result<(), Error> {
    match (rule, value) {
        (Rule::AtLeast(min), Value::Integer(n)) if *n < min => Err(failure!("must be at least {min}")),
        (Rule::Between(min, max), Value::Integer(n)) if *n < min || *n > max => {
            Err(failure!("must be from {min} to {max}"))
        }
        (Rule::OneOf(words), Value::Text(text)) if !words.contains(&text.as_str()) => {
            Err(failure!("must be one of {}", words.join(", ")))
        }
        (Rule::Share, Value::Double(n)) if !(0.0..=1.0).contains(n) => Err("must be from 0 to 1".into()),
        (Rule::Positive, Value::Double(n)) if *n <= 0.0 => Err("must be above 0".into()),
        (Rule::SomeOf(words), Value::List(items)) => some_of(words, items),
        (Rule::AnyOf(words), Value::List(items)) => any_of(words, items),
        (Rule::GzipLevel, Value::Integer(n)) if *n != -1 && !(1..=9).contains(n) => {
            Err("must be from 1 to 9, or -1 for gzip's default".into())
        }
        (Rule::Replicas, Value::List(items)) => replicas(items),
        (Rule::Paths, Value::List(items)) if *items != ["*"] && !items.iter().all(|item| is_plain_path(item)) => {
            Err("must be *, or a list of absolute paths without wildcards or ..".into())
        }
        (Rule::AddressLimits, Value::Text(text)) if address_limits(text).is_none() => {
            Err("must be a list of address:number, such as 10.0.0.7:100,::1:5; host names are not resolved".into())
        }
        (Rule::NotEmpty, Value::Text(text)) if text.is_empty() => Err("must not be empty".into()),
        (Rule::NotEmpty, Value::List(items)) if items.is_empty() || items.iter().any(String::is_empty) => {
            Err("must not be empty".into())
        }
        (Rule::PositiveOrUnset, Value::Integer(n)) if *n < -1 || *n == 0 => {
            Err("must be positive, or -1 for none".into())
        }
        _ => Ok(()),
    }
}

fn is_plain_path(text: &str) -> bool {
    text.starts_with('/') && !text.contains('*') && text.split('/').all(|part| part != "..")
}

fn replicas(items: &[String]) -> Result<(), Error> {
    let number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let pair =
        |item: &String| item.split_once(':').is_some_and(|(partition, broker)| number(partition) && number(broker));
    if items == ["*"] || items.iter().all(pair) {
        return Ok(());
    }
    Err("must be * or a list of partition:broker, such as 0:1,1:1".into())
}

fn some_of(words: &[&str], items: &[String]) -> Result<(), Error> {
    if items.is_empty() {
        return Err(failure!("must contain one or more of {}", words.join(", ")));
    }
    let mut seen = BTreeSet::new();
    match items.iter().find(|item| !seen.insert(*item)) {
        Some(item) => Err(failure!("{item} is listed twice")),
        None => any_of(words, items),
    }
}

fn any_of(words: &[&str], items: &[String]) -> Result<(), Error> {
    match items.iter().find(|item| !words.contains(&item.as_str())) {
        Some(item) => Err(failure!("{item} is not supported: must contain one or more of {}", words.join(", "))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_parsed_and_checked() {
        let read = |kind, rule, text| parse_value("k", kind, rule, text);
        assert_eq!(read(Kind::Boolean, Rule::Any, " True "), Ok(Value::Boolean(true)));
        assert!(read(Kind::Boolean, Rule::Any, "yes").is_err());
        assert_eq!(read(Kind::Int, Rule::AtLeast(1), "5"), Ok(Value::Integer(5)));
        assert!(read(Kind::Int, Rule::AtLeast(1), "0").is_err());
        assert!(read(Kind::Int, Rule::Any, "3000000000").is_err());
        assert_eq!(read(Kind::Long, Rule::Any, "3000000000"), Ok(Value::Integer(3_000_000_000)));
        assert!(read(Kind::Long, Rule::Any, "1.5").is_err());
        assert_eq!(read(Kind::List, Rule::Any, "a, b"), Ok(Value::List(vec!["a".into(), "b".into()])));
        assert_eq!(read(Kind::String, Rule::OneOf(&["a", "b"]), "a"), Ok(Value::Text("a".into())));
        let error = read(Kind::String, Rule::OneOf(&["a", "b"]), "c").expect_err("not one of them");
        assert_eq!(error.to_string(), "invalid value c for configuration k: must be one of a, b");
        let policy = |text| read(Kind::List, Rule::SomeOf(&["delete", "x"]), text).map_err(|e| e.to_string());
        assert_eq!(policy("delete,x"), Ok(Value::List(vec!["delete".into(), "x".into()])));
        assert!(
            policy("compact")
                .is_err_and(|e| e.contains("compact is not supported: must contain one or more of delete, x"))
        );
        assert!(policy("").is_err() && policy("delete,delete").is_err());
        let any = |text| read(Kind::List, Rule::AnyOf(&["delete", "x"]), text);
        assert!(any("").is_ok() && any("x,delete").is_ok() && any("x,x").is_ok() && any("compact").is_err());
        for (text, valid) in [("-1", true), ("1", true), ("9", true), ("0", false), ("10", false), ("-2", false)] {
            assert_eq!(read(Kind::Int, Rule::GzipLevel, text).is_ok(), valid, "{text}");
        }
        for (text, valid) in
            [("", true), ("*", true), ("0:1,12:3", true), ("0", false), ("*,0:1", false), ("a:1", false)]
        {
            assert_eq!(read(Kind::List, Rule::Replicas, text).is_ok(), valid, "{text}");
        }
        assert_eq!(read(Kind::Double, Rule::Share, "0.25"), Ok(Value::Double(0.25)));
        assert_eq!(read(Kind::Double, Rule::Positive, "1.7976931348623157E308"), Ok(Value::Double(f64::MAX)));
        for (rule, text) in [(Rule::Share, "1.01"), (Rule::Share, "-0.1"), (Rule::Positive, "0"), (Rule::Any, "NaN")] {
            assert!(read(Kind::Double, rule, text).is_err(), "{text}");
        }
        assert!(read(Kind::Long, Rule::PositiveOrUnset, "0").is_err());
        assert!(read(Kind::Long, Rule::PositiveOrUnset, "-1").is_ok());
    }
}
