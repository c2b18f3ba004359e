//! DescribeClientQuotas: lists the quotas that a filter finds.

use super::support::metadata_access::MetadataAccess;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";

/// Match types: the entity with a name, the default entity, or any entity of the type.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let may_describe = node.rights.check(Operation::DescribeConfigs, Resource::Cluster);
    let may_describe = may_describe.map_err(|code| (code, "Cluster authorization failed.".to_owned()));
    if let Err((code, message)) = may_describe.and_then(|()| check(&request.components)) {
        return DescribeClientQuotasResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(text(&message)))
            .with_entries(None);
    }
    let entries = node.list(
        |image| image.security.quotas.iter().size_hint().0,
        move |image| {
            let found = image.security.quotas.iter().filter(|(entity, _)| finds(&request, entity));
            found.map(|(entity, limits)| entry(entity, limits)).collect()
        },
    );
    DescribeClientQuotasResponse::default().with_error_message(None).with_entries(Some(entries.await))
}

/// Returns the text of an IP address that all its spellings have in common; `None` if it is none.
pub(super) fn canonical_address(address: &str) -> Option<String> {
    Some(address.parse::<IpAddr>().ok()?.to_canonical().to_string())
}

/// Returns the parts that an entity has, with their types.
fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, &EntityPart)> {
    let all = [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &entity.ip)];
    all.into_iter().filter_map(|(kind, part)| Some((kind, part.as_ref()?)))
}

/// Returns true if an entity has all parts that the request wants; if the request is strict, then no others.
fn finds(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    let fits = |wanted: &ComponentData| {
        let part = parts(entity).find(|(kind, _)| *kind == wanted.entity_type.as_str());
        match (part, wanted._match.as_ref().map(|name| name.as_str())) {
            (Some((IP, EntityPart::Named(address))), Some(wanted)) => {
                canonical_address(wanted).as_ref() == Some(address)
            }
            (Some((_, EntityPart::Named(name))), Some(wanted)) => name == wanted,
            (Some((_, EntityPart::Default)), None) => true,
            (Some((_, EntityPart::Named(_))), None) => wanted.match_type == ANY,
            (Some((_, EntityPart::Default)), Some(_)) | (None, _) => false,
        }
    };
    let components = &request.components;
    (!request.strict || parts(entity).count() == components.len()) && components.iter().all(fits)
}

fn entry(entity: &QuotaEntity, limits: &BTreeMap<QuotaKey, QuotaLimit>) -> EntryData {
    let part = |(kind, part): (&str, &EntityPart)| {
        let name = match part {
            EntityPart::Default => None,
            EntityPart::Named(name) => Some(text(name)),
        };
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name)
    };
    let value = |(key, limit): (&QuotaKey, &QuotaLimit)| {
        ValueData::default().with_key(text(key.name())).with_value(limit.get())
    };
    EntryData::default().with_entity(parts(entity).map(part).collect()).with_values(limits.iter().map(value).collect())
}

fn check(components: &[ComponentData]) -> Result<(), (ErrorCode, String)> {
    let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
    let mut types = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return invalid("Invalid empty entity type.".to_owned());
        }
        if !types.insert(kind) {
            return invalid(format!("Entity type {kind} cannot appear more than once in the filter."));
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
        }
        match (component.match_type, component._match.is_some()) {
            (EXACT, true) | (DEFAULT | ANY, false) => {}
            (EXACT, false) => return invalid(format!("The filter for an exact {kind} has no name.")),
            (DEFAULT | ANY, true) => return invalid(format!("The filter for {kind} has a name, but is not exact.")),
            (other, _) => return invalid(format!("Unknown match type {other}")),
        }
    }
    if types.contains(IP) && types.len() > 1 {
        return invalid("The filter for ip cannot be combined with one for user or client-id.".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A part of a filter: the type of the entity, the kind of match, and a name.
    type Part = (&'static str, i8, Option<&'static str>);

    fn request(filter: &[Part]) -> DescribeClientQuotasRequest {
        let component = |(kind, match_type, name): &Part| {
            let component = ComponentData::default().with_entity_type(text(kind)).with_match_type(*match_type);
            component.with_match(name.map(text))
        };
        DescribeClientQuotasRequest::default().with_components(filter.iter().map(component).collect())
    }

    #[test]
    fn wrong_filters_are_refused() {
        let table: [(&[Part], ErrorCode); 7] = [
            (&[("", EXACT, Some("a"))], ErrorCode::InvalidRequest),
            (&[(USER, EXACT, None)], ErrorCode::InvalidRequest),
            (&[(USER, DEFAULT, Some("a"))], ErrorCode::InvalidRequest),
            (&[(USER, 7, None)], ErrorCode::InvalidRequest),
            (&[(USER, ANY, None), (USER, DEFAULT, None)], ErrorCode::InvalidRequest),
            (&[(USER, ANY, None), (IP, ANY, None)], ErrorCode::InvalidRequest),
            (&[("group", ANY, None)], ErrorCode::UnsupportedVersion),
        ];
        for (filter, code) in table {
            assert_eq!(check(&request(filter).components).expect_err("refused").0, code, "{filter:?}");
        }
    }

    #[test]
    fn filters_find_entities_as_in_kafka() {
        let part = |name: &str| match name {
            "" => None,
            "*" => Some(EntityPart::Default),
            name => Some(EntityPart::Named(name.to_owned())),
        };
        let entity = |user, client_id, ip| QuotaEntity { user: part(user), client_id: part(client_id), ip: part(ip) };
        let entities = [
            entity("alice", "", ""),
            entity("alice", "app", ""),
            entity("alice", "*", ""),
            entity("*", "", ""),
            entity("", "app", ""),
            entity("", "", "10.0.0.1"),
            entity("", "", "*"),
        ];
        let exact = |kind, name| (kind, EXACT, Some(name));
        // The filter, and the places of what it finds: strictly, and otherwise.
        let table: [(&[Part], &[usize], &[usize]); 8] = [
            (&[], &[], &[0, 1, 2, 3, 4, 5, 6]),
            (&[exact(USER, "alice")], &[0], &[0, 1, 2]),
            (&[(USER, DEFAULT, None)], &[3], &[3]),
            (&[(USER, ANY, None)], &[0, 3], &[0, 1, 2, 3]),
            (&[(USER, ANY, None), (CLIENT_ID, DEFAULT, None)], &[2], &[2]),
            (&[exact(CLIENT_ID, "app")], &[4], &[1, 4]),
            (&[exact(IP, "::ffff:10.0.0.1")], &[5], &[5]),
            (&[exact(IP, "somewhere")], &[], &[]),
        ];
        for (filter, strictly, otherwise) in table {
            let request = request(filter);
            assert_eq!(check(&request.components), Ok(()));
            for (strict, expected) in [(true, strictly), (false, otherwise)] {
                let request = request.clone().with_strict(strict);
                let found = (0..entities.len()).filter(|place| finds(&request, &entities[*place]));
                assert_eq!(found.collect::<Vec<_>>(), expected, "{filter:?}, strict: {strict}");
            }
        }
    }
}
