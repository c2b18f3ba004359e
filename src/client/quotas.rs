//! Parses and changes client quotas.

use super::in_words::parse_bytes;
use super::topic_changes::Mode;
use super::{Trouble, check_code, str_bytes};
use coreline_connection::Client;
use coreline_security::quota::QuotaKey;
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

/// Parses the name of a quota.
pub fn parse_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::parse(text.trim())
        .ok_or_else(|| format!("expected one of {}", QuotaKey::ALL.map(QuotaKey::name).join(", ")))
}

/// Parses `QUOTA=VALUE`. A byte rate may have a unit.
pub fn parse_quota(text: &str) -> Result<(QuotaKey, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected QUOTA=VALUE, such as producer_byte_rate=10MiB")?;
    let key = parse_key(key)?;
    let is_bytes = matches!(key, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate);
    let value = if is_bytes { parse_bytes(value).ok().map(|count| count as f64) } else { value.trim().parse().ok() };
    let expected = if is_bytes { "bytes per second, such as 1048576 or 1MiB" } else { "a number above 0" };
    Ok((key, value.filter(|value| value.is_finite() && *value > 0.0).ok_or_else(|| format!("expected {expected}"))?))
}

/// Sets quotas of one entity; `None` deletes one. Each part of the entity has its type, such as `client-id`, and its name,
/// which is empty for the default.
pub fn change_quotas<'a>(
    client: &mut Client,
    entity: impl Iterator<Item = (&'a str, &'a str)>,
    changes: &[(&str, Option<f64>)],
    mode: Mode,
) -> Result<(), Trouble> {
    let part = |(kind, name): (&str, &str)| {
        let name = Some(str_bytes(name)).filter(|name| !name.is_empty());
        EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name)
    };
    let change = |(key, value): &(&str, Option<f64>)| {
        OpData::default().with_key(str_bytes(key)).with_value(value.unwrap_or_default()).with_remove(value.is_none())
    };
    let entry =
        EntryData::default().with_entity(entity.map(part).collect()).with_ops(changes.iter().map(change).collect());
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response = client.call(&request.with_validate_only(mode == Mode::ValidateOnly))?;
    response.entries.iter().try_for_each(|entry| check_code(entry.error_code, entry.error_message.as_ref()))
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
            assert!(parse_quota(wrong).is_err_and(|why| why.starts_with("expected ")), "{wrong}");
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
