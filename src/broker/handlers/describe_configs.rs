//! DescribeConfigs: the settings of topics, brokers and groups, with their sources, types and documentation, and the log
//! levels of this node.

use super::support::broker_loggers;
use super::support::config_resources::{
    BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, check_rights, describe, resource,
};
use super::support::metadata_access::MetadataAccess;
use super::support::repeated_names::remove_repeated;
use coreline_config::{Described, Kind, shared_defaults};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::codec::{LastArray, text};
use coreline_formats::protocol::{Request, ResponseFrame};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;

/// The most groups and client metrics subscriptions of a request. They need not exist, and each takes kilobytes in the response.
const ANY_NAMES_MAX: usize = 50_000;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: &Request,
    mut asked: DescribeConfigsRequest,
) -> ResponseFrame {
    remove_repeated(&mut asked.resources, identity);
    let image = node.image();
    let takes_any_name = |kind| matches!(kind, GROUP | CLIENT_METRICS);
    let any_names = asked.resources.iter().filter(|wanted| takes_any_name(wanted.resource_type)).count();
    let one = |wanted: &DescribeConfigsResource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(wanted.resource_type)
            .with_resource_name(wanted.resource_name.clone());
        let (kind, name) = (wanted.resource_type, wanted.resource_name.as_str());
        let keys: BTreeSet<&str> = wanted.configuration_keys.iter().flatten().map(|key| key.as_str()).gather();
        let is_wanted = |key: &str| keys.is_empty() || keys.contains(key);
        // A broker that joins needs no further permission for the defaults that it must share.
        let is_of_broker = kind == BROKER
            && !keys.is_empty()
            && keys.iter().all(|key| shared_defaults::is_key(key))
            && node.rights.sees(Operation::ClusterAction, Resource::Cluster);
        let allowed = if is_of_broker { Ok(()) } else { check_rights(node, Operation::DescribeConfigs, kind, name) };
        let found = allowed.and_then(|()| {
            if any_names > ANY_NAMES_MAX && takes_any_name(kind) {
                let message = format!("Expected at most {ANY_NAMES_MAX} groups and subscriptions, got {any_names}.");
                return Err(CommandError::new(ErrorCode::InvalidRequest, message));
            }
            if kind == BROKER_LOGGER {
                let loggers = broker_loggers::describe(node, name)?;
                return Ok(loggers.into_iter().filter(|logger| is_wanted(&logger.name)).collect());
            }
            let entries = describe(node, &image, &resource(node, kind, name)?)?;
            Ok(entries.iter().filter(|d| is_wanted(&d.name)).map(|d| entry(&asked, d)).collect())
        });
        match found {
            Err(CommandError { code, message }) => {
                result.with_error_code(code.code()).with_error_message(Some(text(&message)))
            }
            Ok(configs) => result.with_configs(configs),
        }
    };
    // Encoded one by one: there may be thousands, each with dozens of settings.
    let mut results = LastArray::default();
    for wanted in &asked.resources {
        results.extend(request, &[one(wanted)]);
        node.runtime.yield_if_due().await;
    }
    results.end(request, &DescribeConfigsResponse::default())
}

/// Returns what tells a resource from others: its type and name. The names of brokers are numbers: `01` is `1`.
fn identity(resource: &DescribeConfigsResource) -> (i8, Result<i32, StrBytes>) {
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    let number = if matches!(kind, BROKER | BROKER_LOGGER) { name.parse::<i32>().ok() } else { None };
    (kind, number.ok_or_else(|| name.clone()))
}

fn entry(asked: &DescribeConfigsRequest, described: &Described) -> DescribeConfigsResourceResult {
    let synonym = |s: &coreline_config::Synonym| {
        DescribeConfigsSynonym::default()
            .with_name(text(&s.name))
            .with_value(s.value.as_deref().map(text))
            .with_source(s.source.wire())
    };
    let synonyms = if asked.include_synonyms { described.synonyms.iter().map(synonym).collect() } else { Vec::new() };
    DescribeConfigsResourceResult::default()
        .with_name(text(&described.name))
        .with_value(described.value.as_deref().map(text))
        .with_read_only(described.read_only)
        .with_config_source(described.source.wire())
        .with_is_sensitive(described.kind == Kind::Password)
        .with_synonyms(synonyms)
        .with_config_type(described.kind.wire())
        .with_documentation(asked.include_documentation.then(|| text(described.doc)))
}
