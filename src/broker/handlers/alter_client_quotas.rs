//! AlterClientQuotas: sets and removes quotas of users, client ids and addresses.

use super::describe_client_quotas::{CLIENT_ID, IP, USER, canonical_address};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{QuotaAlteration, SecurityCommand};
use coreline_cluster::controller::{Command, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData as AskedPart, EntryData as Asked};
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use std::collections::BTreeSet;

/// The largest rounding error of a whole number that a client has converted from text.
const FRACTION_MAX: f64 = 1e-6;

/// Changes the quotas of each entity independently.
pub(super) async fn handle(node: &MetadataAccess<'_>, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let may_alter = node.rights.check(Operation::AlterConfigs, Resource::Cluster);
    let may_alter = may_alter.map_err(|code| CommandError::new(code, "Cluster authorization failed."));
    let (mut alterations, mut seen) = (Vec::new(), BTreeSet::new());
    let check = |asked: &Asked| {
        may_alter.clone()?;
        let alteration = parse(asked)?;
        if !seen.insert(alteration.entity.clone()) {
            return refuse(format!("Ignoring duplicate entity {}", alteration.entity));
        }
        alterations.push(alteration);
        Ok(())
    };
    let mut results: Vec<Result<(), CommandError>> = request.entries.iter().map(check).collect();
    if !request.validate_only && !alterations.is_empty() {
        let command = Command::Security(SecurityCommand::AlterQuotas(alterations));
        if let Err(error) = node.controller.submit(command).await {
            results.iter_mut().filter(|result| result.is_ok()).for_each(|result| *result = Err(error.clone()));
        }
    }
    let entries = request.entries.into_iter().zip(results).map(|(asked, result)| answer(asked, &result));
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

fn answer(asked: Asked, result: &Result<(), CommandError>) -> EntryData {
    let part =
        |part: AskedPart| EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name);
    let entry = EntryData::default().with_entity(asked.entity.into_iter().map(part).collect());
    match result {
        Ok(()) => entry.with_error_message(None),
        Err(e) => entry.with_error_code(e.code.code()).with_error_message(Some(text(&e.message))),
    }
}

fn refuse<T>(message: String) -> Result<T, CommandError> {
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

fn parse(asked: &Asked) -> Result<QuotaAlteration, CommandError> {
    let entity = parse_entity(&asked.entity)?;
    let (mut names, mut limits) = (BTreeSet::new(), Vec::new());
    for change in &asked.ops {
        let name = change.key.as_str();
        if !names.insert(name) {
            return refuse(format!("Duplicate quota key {name}"));
        }
        let is_for_entity = |key: &QuotaKey| (*key == QuotaKey::ConnectionCreationRate) == entity.ip.is_some();
        match QuotaKey::parse(name).filter(is_for_entity) {
            Some(key) if change.remove => limits.push((key, None)),
            Some(key) => limits.push((key, Some(parse_limit(key, change.value)?))),
            // It cannot be there, so it is removed already.
            None if change.remove => {}
            None => return refuse(format!("Invalid configuration key {name}")),
        }
    }
    Ok(QuotaAlteration { entity, limits })
}

fn parse_entity(parts: &[AskedPart]) -> Result<QuotaEntity, CommandError> {
    let mut entity = QuotaEntity::default();
    for part in parts {
        let kind = part.entity_type.as_str();
        let place = match kind {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            _ => return refuse(format!("Unhandled client quota entity type: {kind}")),
        };
        let name = match part.entity_name.as_ref().map(|name| name.as_str()) {
            None => EntityPart::Default,
            Some("") => return refuse(format!("Empty {kind} not supported")),
            Some(address) if kind == IP => match canonical_address(address) {
                Some(address) => EntityPart::Named(address),
                None => return refuse(format!("{address} is not a valid IP. Quotas do not support host names.")),
            },
            Some(name) => EntityPart::Named(name.to_owned()),
        };
        if place.replace(name).is_some() {
            return refuse(format!("Invalid client quota entity, duplicate entity entry {kind}"));
        }
    }
    match entity {
        QuotaEntity { user: None, client_id: None, ip: None } => refuse("Invalid empty client quota entity".to_owned()),
        QuotaEntity { user: None, client_id: None, .. } | QuotaEntity { ip: None, .. } => Ok(entity),
        _ => refuse("Invalid quota entity combination: ip cannot be combined with user or client-id".to_owned()),
    }
}

/// Checks the value as Kafka does: rates of bytes and of connections are whole numbers.
fn parse_limit(key: QuotaKey, value: f64) -> Result<QuotaLimit, CommandError> {
    let name = key.name();
    if value <= 0.0 {
        return refuse(format!("Quota {name} must be greater than 0"));
    }
    let integer = match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => Some((i64::MAX as f64, "a LONG")),
        QuotaKey::ConnectionCreationRate => Some((f64::from(i32::MAX), "an INT")),
        QuotaKey::RequestPercentage | QuotaKey::ControllerMutationRate => None,
    };
    match integer {
        Some((most, kind)) if value > most => refuse(format!("Proposed value for {name} is too large for {kind}.")),
        Some(_) if value.fract() > FRACTION_MAX => refuse(format!("{name} cannot be a fractional value.")),
        _ => QuotaLimit::new(value).map_or_else(|| refuse(format!("Quota {name} must be a finite number")), Ok),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::alter_client_quotas_request::OpData;

    fn asked(entity: &[(&str, Option<&str>)], ops: &[(&str, f64, bool)]) -> Asked {
        let part = |(kind, name): &(&str, Option<&str>)| {
            AskedPart::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
        };
        let op = |(key, value, remove): &(&str, f64, bool)| {
            OpData::default().with_key(text(key)).with_value(*value).with_remove(*remove)
        };
        Asked::default().with_entity(entity.iter().map(part).collect()).with_ops(ops.iter().map(op).collect())
    }

    #[test]
    fn entities_are_users_client_ids_or_addresses() {
        let named = |name: &str| Some(EntityPart::Named(name.to_owned()));
        let (user, client_id) = ((USER, Some("alice")), (CLIENT_ID, None));
        let both = QuotaEntity { user: named("alice"), client_id: Some(EntityPart::Default), ip: None };
        let address = |ip| QuotaEntity { ip, ..QuotaEntity::default() };
        let valid = [
            (vec![user, client_id], both.clone()),
            (vec![client_id, user], both),
            (vec![(IP, Some("::ffff:10.0.0.1"))], address(named("10.0.0.1"))),
            (vec![(IP, Some("2001:DB8:0::1"))], address(named("2001:db8::1"))),
            (vec![(IP, None)], address(Some(EntityPart::Default))),
        ];
        for (parts, entity) in valid {
            assert_eq!(parse(&asked(&parts, &[])), Ok(QuotaAlteration { entity, limits: Vec::new() }));
        }
        let refused = [
            (vec![], "Invalid empty client quota entity"),
            (vec![("group", Some("g"))], "Unhandled client quota entity type: group"),
            (vec![(USER, Some(""))], "Empty user not supported"),
            (vec![user, user], "Invalid client quota entity, duplicate entity entry user"),
            (vec![(IP, None), user], "Invalid quota entity combination"),
            (vec![(IP, Some("localhost"))], "localhost is not a valid IP"),
        ];
        for (parts, message) in refused {
            let error = parse(&asked(&parts, &[])).expect_err(message);
            assert_eq!(error.code, ErrorCode::InvalidRequest);
            assert!(error.message.starts_with(message), "{error}");
        }
    }

    #[test]
    fn limits_have_kafkas_types() {
        let limits = |parts: &[(&str, Option<&str>)], ops: &[(&str, f64, bool)]| parse(&asked(parts, ops));
        let (user, address) = ([(USER, None)], [(IP, None)]);
        let ops = [("producer_byte_rate", 1024.0, false), ("request_percentage", 0.5, false), ("x", 1.0, true)];
        let expected = [(QuotaKey::ProducerByteRate, 1024.0), (QuotaKey::RequestPercentage, 0.5)];
        let expected = expected.map(|(key, value)| (key, QuotaLimit::new(value)));
        assert_eq!(limits(&user, &ops).expect("valid").limits, expected);
        let removed = limits(&address, &[("connection_creation_rate", 0.0, true)]).expect("valid");
        assert_eq!(removed.limits, [(QuotaKey::ConnectionCreationRate, None)]);

        let refused = [
            (user, "x", 1.0, "Invalid configuration key x"),
            (user, "connection_creation_rate", 1.0, "Invalid configuration key connection_creation_rate"),
            (address, "producer_byte_rate", 1.0, "Invalid configuration key producer_byte_rate"),
            (user, "producer_byte_rate", 0.0, "Quota producer_byte_rate must be greater than 0"),
            (user, "producer_byte_rate", 1.5, "producer_byte_rate cannot be a fractional value."),
            (user, "consumer_byte_rate", 1e19, "Proposed value for consumer_byte_rate is too large for a LONG."),
            (address, "connection_creation_rate", 3e9, "Proposed value for connection_creation_rate is too large"),
            (user, "request_percentage", -1.0, "Quota request_percentage must be greater than 0"),
            (user, "request_percentage", f64::NAN, "Quota request_percentage must be a finite number"),
            (user, "producer_byte_rate", f64::NAN, "Quota producer_byte_rate must be a finite number"),
            (user, "controller_mutation_rate", f64::INFINITY, "Quota controller_mutation_rate must be a finite number"),
        ];
        for (entity, key, value, message) in refused {
            let error = limits(&entity, &[(key, value, false)]).expect_err(message);
            assert!(error.message.starts_with(message), "{error}");
        }
        let twice = [("producer_byte_rate", 1.0, false), ("producer_byte_rate", 1.0, true)];
        assert_eq!(limits(&user, &twice).expect_err("twice").message, "Duplicate quota key producer_byte_rate");
    }
}
