//! CreateAcls: creates ACLs. One that exists already stays.
//!
//! A broker refuses the cluster's first ACL while another one has no authorizer, because that one would not enforce it.

use super::support::acl_filters::{ANY, UNKNOWN};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_config::AUTHORIZER_KEY;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_node::Shard;
use coreline_node::net::Close;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind};
use coreline_security::acl_matching::check_host;
use coreline_security::{Acl, Principal};
use futures_util::future::join_all;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse, DescribeAclsRequest};
use std::time::Duration;

/// The most ACLs that one request may create, as in Kafka.
const CREATIONS_MAX: usize = 10_000;
/// Kafka's names of the numbers that stand for no value, one or several.
const PLACEHOLDERS: &[&str] = &["UNKNOWN", "ANY", "MATCH"];
/// How long another broker may take to say whether it has an authorizer.
const RESPONSE_WITHIN: Duration = Duration::from_secs(3);

/// `shard` is `None` on the controller listener.
pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    shard: Option<&Shard>,
    request: CreateAclsRequest,
) -> Result<CreateAclsResponse, Close> {
    let codes = |r: &AclCreation| [r.resource_type, r.resource_pattern_type, r.operation, r.permission_type];
    if request.creations.iter().any(|rule| codes(rule).contains(&UNKNOWN)) {
        return Err(Close::because("CreateAcls: a rule has unknown elements"));
    }
    let results = match create(node, shard, &request.creations).await {
        Ok(results) => results.into_iter().map(result).collect(),
        Err(error) => vec![result(Err(error)); request.creations.len()],
    };
    Ok(CreateAclsResponse::default().with_results(results))
}

async fn create(
    node: &MetadataAccess<'_>,
    shard: Option<&Shard>,
    asked: &[AclCreation],
) -> Result<Vec<Result<(), CommandError>>, CommandError> {
    if !node.rights.are_limited() {
        return Err(CommandError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured."));
    }
    node.rights.check_cluster(Operation::Alter)?;
    if asked.len() > CREATIONS_MAX {
        let message = "Unable to perform excessively large batch operation.";
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    let is_first = node.image().security.acls.iter().next().is_none();
    if let Some(shard) = shard.filter(|_| is_first) {
        // Boxed, because a cluster needs it once.
        Box::pin(check_authorizers(shard)).await?;
    }
    let acls: Vec<Result<Acl, CommandError>> = asked.iter().map(acl).collect();
    let valid = acls.iter().filter_map(|acl| acl.as_ref().ok().cloned()).collect();
    let mut created = match node.controller.submit(Command::Security(SecurityCommand::CreateAcls(valid))).await? {
        Outcome::Items(results) => results.into_iter(),
        other => unreachable!("expected a result for each ACL, got {other:?}"),
    };
    let result = |acl: Result<Acl, CommandError>| {
        acl?;
        created.next().expect("a result for each valid ACL")
    };
    Ok(acls.into_iter().map(result).collect())
}

/// A broker that does not respond holds up nothing: without an authorizer, it shuts down when it learns of the ACL.
async fn check_authorizers(shard: &Shard) -> Result<(), CommandError> {
    let request = DescribeAclsRequest::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let request = &request.with_operation(ANY).with_permission_type(ANY);
    let image = shard.image();
    let others = image.brokers.keys().copied().filter(|id| *id != shard.node_id() && image.is_active(*id));
    let asking = others.map(|id: BrokerId| async move {
        let address = shard.address_of(id)?;
        let response = shard.peers.call_alone(&address, 1, request, RESPONSE_WITHIN).await.ok()?;
        (response.error_code == ErrorCode::SecurityDisabled.code()).then_some(id)
    });
    let responses: Vec<Option<BrokerId>> = join_all(asking).await;
    let Some(id) = responses.into_iter().flatten().next() else { return Ok(()) };
    let message =
        format!("Broker {id} has no authorizer, and would not enforce ACLs. First restart it with {AUTHORIZER_KEY}.");
    Err(CommandError::new(ErrorCode::SecurityDisabled, message))
}

/// Returns the ACL that a request describes, or Kafka's message about what is wrong with it.
fn acl(asked: &AclCreation) -> Result<Acl, CommandError> {
    let invalid = |message: String| CommandError::new(ErrorCode::InvalidRequest, message);
    let unknown = |what: &str, code: i8| {
        let name = usize::try_from(code).ok().and_then(|code| PLACEHOLDERS.get(code));
        invalid(format!("Invalid {what} {}", name.unwrap_or(&PLACEHOLDERS[0])))
    };
    let name = asked.resource_name.as_str();
    let resource = ResourceKind::from_code(asked.resource_type);
    if resource == Some(ResourceKind::Cluster) && name != CLUSTER_NAME {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")));
    }
    if name.is_empty() {
        return Err(invalid("Invalid empty resource name".to_owned()));
    }
    let principal = asked.principal.as_str();
    Ok(Acl {
        resource: resource.ok_or_else(|| unknown("resourceType", asked.resource_type))?,
        pattern: PatternKind::from_code(asked.resource_pattern_type)
            .ok_or_else(|| unknown("patternType", asked.resource_pattern_type))?,
        name: name.to_owned(),
        operation: Operation::from_code(asked.operation).ok_or_else(|| unknown("operation", asked.operation))?,
        permission: Permission::from_code(asked.permission_type)
            .ok_or_else(|| unknown("permissionType", asked.permission_type))?,
        principal: Principal::parse(principal).ok_or_else(|| {
            invalid(format!(
                "Could not parse principal from `{principal}` (no colon is present separating the principal type from \
                 the principal name)"
            ))
        })?,
        host: check_host(&asked.host).map(|()| asked.host.to_string()).map_err(|why| invalid(why.into_message()))?,
    })
}

fn result(created: Result<(), CommandError>) -> AclCreationResult {
    match created {
        Ok(()) => AclCreationResult::default(),
        Err(CommandError { code, message }) => {
            AclCreationResult::default().with_error_code(code.code()).with_error_message(Some(text(&message)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_acls_get_kafkas_messages() {
        let valid = AclCreation::default().with_resource_type(2).with_resource_name(text("t"));
        let valid = valid.with_principal(text("User:a")).with_host(text("*")).with_operation(3).with_permission_type(3);
        assert_eq!(acl(&valid).map(|acl| acl.principal), Ok(Principal::user("a")));
        let table = [
            (valid.clone().with_resource_type(1), "Invalid resourceType ANY"),
            (valid.clone().with_resource_type(99), "Invalid resourceType UNKNOWN"),
            (valid.clone().with_resource_type(4), "The only valid name for the CLUSTER resource is kafka-cluster"),
            (valid.clone().with_resource_name(text("")), "Invalid empty resource name"),
            (valid.clone().with_resource_pattern_type(2), "Invalid patternType MATCH"),
            (valid.clone().with_operation(1), "Invalid operation ANY"),
            (valid.clone().with_permission_type(1), "Invalid permissionType ANY"),
            (
                valid.with_principal(text("alice")),
                "Could not parse principal from `alice` (no colon is present separating the principal type from the \
                 principal name)",
            ),
        ];
        for (asked, message) in table {
            assert_eq!(acl(&asked), Err(CommandError::new(ErrorCode::InvalidRequest, message)));
        }
    }

    #[test]
    fn a_malformed_range_of_addresses_is_rejected() {
        let with_host = |host: &str| {
            let asked = AclCreation::default().with_resource_type(2).with_resource_name(text("t"));
            acl(&asked.with_principal(text("User:*")).with_host(text(host)).with_operation(4).with_permission_type(2))
        };
        for host in ["*", "10.0.0.1", "10.0.0.0/8", "10.1.2.3/32", "2001:db8::/128", "a-name"] {
            assert_eq!(with_host(host).map(|acl| acl.host), Ok(host.to_owned()));
        }
        for host in ["10.0.0.0/33", "10.0.0/24", "10.0.0.0/", "/10.0.0.1", "10.0.0.0/255.0.0.0", "::/129", ""] {
            let error = with_host(host).expect_err(host);
            assert!(error.code == ErrorCode::InvalidRequest && error.message.contains(host), "{host}: {error:?}");
        }
    }
}
