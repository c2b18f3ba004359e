//! Parses, describes and changes client quotas.

use super::in_words::parse_bytes;
use super::topic_changes::Mode;
use super::{Admin, check_code, str_bytes};
use coreline_connection::ClientResult;
use coreline_formats::{Error, failure};
use coreline_security::quota::QuotaKey;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response::EntryData as Altered;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::EntryData as Described;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use std::collections::BTreeMap;

/// The types of the parts of an entity, as the protocol names them.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// How DescribeClientQuotas compares a part of an entity: its name, the default, or any.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// Selects entities. The first name is for the first type; types without a name stand for all of their entities. The empty
/// name stands for the default.
#[derive(Clone, Debug, Default)]
pub struct QuotaFilter {
    pub types: Vec<&'static str>,
    pub names: Vec<String>,
}

/// The changes of one entity.
#[derive(Clone, Debug)]
pub struct QuotaChange<'a> {
    /// The type and the name of each part; no name for the default.
    pub entity: Vec<(&'a str, Option<&'a str>)>,
    /// The new values; `None` deletes a quota.
    pub quotas: Vec<(&'a str, Option<f64>)>,
}

/// Parses the name of a quota.
pub fn parse_key(text: &str) -> Result<QuotaKey, Error> {
    QuotaKey::parse(text.trim())
        .ok_or_else(|| failure!("expected one of {}", QuotaKey::ALL.map(QuotaKey::name).join(", ")))
}

/// Parses `QUOTA=VALUE`. A byte rate may have a unit.
pub fn parse_quota(text: &str) -> Result<(QuotaKey, f64), Error> {
    let (key, value) = text.split_once('=').ok_or("expected QUOTA=VALUE, such as producer_byte_rate=10MiB")?;
    let key = parse_key(key)?;
    let is_bytes = matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate);
    let value = if is_bytes { parse_bytes(value).ok().map(|count| count as f64) } else { value.trim().parse().ok() };
    let expected = if is_bytes { "bytes per second, such as 1048576 or 1MiB" } else { "a number above 0" };
    Ok((key, value.filter(|value| value.is_finite() && *value > 0.0).ok_or_else(|| failure!("expected {expected}"))?))
}

impl Admin<'_> {
    /// Returns the quotas of these entities. Unless `is_strict`, also those of entities that have further parts.
    pub fn quotas_of(&mut self, filter: &QuotaFilter, is_strict: bool) -> Result<Vec<Described>, Error> {
        let names = filter.names.iter().map(Some).chain(std::iter::repeat(None));
        let component = |(kind, name): (&&str, Option<&String>)| {
            let (match_type, name) = match name.map(String::as_str) {
                None => (SPECIFIED, None),
                Some("") => (DEFAULT, None),
                Some(name) => (EXACT, Some(str_bytes(name))),
            };
            ComponentData::default().with_entity_type(str_bytes(kind)).with_match_type(match_type).with_match(name)
        };
        let components = filter.types.iter().zip(names).map(component).collect();
        let request = DescribeClientQuotasRequest::default().with_components(components).with_strict(is_strict);
        let response = self.client.call(&request)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        Ok(response.entries.unwrap_or_default())
    }

    /// Changes the quotas of several entities. Returns the result of each; Kafka returns them in another order.
    pub fn alter_quotas(&mut self, changes: &[QuotaChange<'_>], mode: Mode) -> ClientResult<Vec<Altered>> {
        let part = |&(kind, name): &(&str, Option<&str>)| {
            EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name.map(str_bytes))
        };
        let operation = |&(key, value): &(&str, Option<f64>)| {
            OpData::default()
                .with_key(str_bytes(key))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        };
        let entry = |change: &QuotaChange<'_>| {
            EntryData::default()
                .with_entity(change.entity.iter().map(part).collect())
                .with_ops(change.quotas.iter().map(operation).collect())
        };
        let request = AlterClientQuotasRequest::default()
            .with_entries(changes.iter().map(entry).collect())
            .with_validate_only(mode == Mode::ValidateOnly);
        Ok(self.client.call(&request)?.entries)
    }

    /// Sets quotas of one entity; `None` deletes one. Each part of the entity has its type, such as `client-id`, and its name,
    /// which is empty for the default.
    pub fn change_quotas<'a>(
        &mut self,
        entity: impl Iterator<Item = (&'a str, &'a str)>,
        changes: &[(&str, Option<f64>)],
        mode: Mode,
    ) -> Result<(), Error> {
        let entity: Vec<_> = entity.map(|(kind, name)| (kind, (!name.is_empty()).then_some(name))).collect();
        let results = self.alter_quotas(&[QuotaChange { entity, quotas: changes.to_vec() }], mode)?;
        results.iter().try_for_each(|result| check_code(result.error_code, result.error_message.as_ref()))
    }

    /// As [`Self::change_quotas`], with the values as text. Refuses to delete a quota that the entity does not have. The
    /// messages are those of `kafka-configs`.
    pub fn set_and_delete_quotas(
        &mut self,
        entity: &QuotaFilter,
        set: &BTreeMap<String, String>,
        delete: &[String],
        mode: Mode,
    ) -> Result<(), Error> {
        let known = self.quotas_of(entity, true)?;
        let is_known =
            |key: &&String| known.iter().flat_map(|entry| &entry.values).any(|value| value.key.as_str() == **key);
        let unknown: Vec<&str> = delete.iter().filter(|key| !is_known(key)).map(String::as_str).collect();
        if !unknown.is_empty() {
            return Err(failure!("Invalid config(s): {}", unknown.join(",")));
        }
        let mut ops = Vec::with_capacity(set.len() + delete.len());
        for (key, text) in set {
            let wrong = || failure!("Cannot parse quota configuration value for {key}: {text}");
            let value = text.trim().parse().map_err(|_| wrong())?;
            ops.push((key.as_str(), Some(value)));
        }
        ops.extend(delete.iter().map(|key| (key.as_str(), None)));
        let parts = entity.types.iter().zip(&entity.names).map(|(kind, name)| (*kind, name.as_str()));
        self.change_quotas(parts, &ops, mode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn byte_rates_may_have_a_unit() {
        for (text, expected) in [
            ("producer_byte_rate=1.5MiB", 1_572_864.0),
            ("consumer_byte_rate=2 MB", 2e6),
            ("request_percentage=0.5", 0.5),
        ] {
            assert_eq!(parse_quota(text).map(|(_, value)| value), Ok(expected), "{text}");
        }
        for wrong in
            ["producer_byte_rate", "producer_byte_rate=1M", "request_percentage=1KiB", "rate=1", "consumer_byte_rate=0"]
        {
            assert!(parse_quota(wrong).is_err_and(|why| why.message().starts_with("expected ")), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn every_accepted_value_is_a_positive_number(value in "(inf|NaN|[-0-9.e]{0,6})(GiB|kB)?") {
            if let Ok((_, value)) = parse_quota(&format!("producer_byte_rate={value}")) {
                prop_assert!(value.is_finite() && value >= 1.0 && value.fract() == 0.0);
            }
        }
    }
}
