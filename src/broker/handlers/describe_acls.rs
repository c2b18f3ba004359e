//! DescribeAcls: the ACLs that a filter finds. MirrorMaker 2 takes the error of a node without an authorizer as
//! "nothing to copy".

use super::support::acl_filters::{UNKNOWN, filter};
use super::support::metadata_access::MetadataAccess;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::net::Close;
use coreline_security::Acl;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    asked: DescribeAclsRequest,
) -> Result<DescribeAclsResponse, Close> {
    let codes = [asked.resource_type_filter, asked.pattern_type_filter, asked.operation, asked.permission_type];
    if codes.contains(&UNKNOWN) {
        return Err(Close::because("DescribeAcls: the filter has unknown elements"));
    }
    let refuse = |code: ErrorCode, message: &str| {
        let response = DescribeAclsResponse::default().with_error_code(code.code());
        Ok(response.with_error_message(Some(text(message))))
    };
    if !node.rights.are_limited() {
        return refuse(ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker");
    }
    if let Err(error) = node.rights.check_cluster(Operation::Describe) {
        return refuse(error.code, &error.message);
    }
    let asked = DeleteAclsFilter::default()
        .with_resource_type_filter(asked.resource_type_filter)
        .with_resource_name_filter(asked.resource_name_filter)
        .with_pattern_type_filter(asked.pattern_type_filter)
        .with_principal_filter(asked.principal_filter)
        .with_host_filter(asked.host_filter)
        .with_operation(asked.operation)
        .with_permission_type(asked.permission_type);
    // As in Kafka, codes that only a newer version knows find nothing.
    let found = node.list(
        |image| image.security.acls.count(),
        move |image| by_pattern(&filter(&asked).map(|filter| image.security.acls.find(&filter)).unwrap_or_default()),
    );
    Ok(DescribeAclsResponse::default().with_resources(found.await))
}

/// Groups sorted ACLs by their resources.
fn by_pattern(acls: &[&Acl]) -> Vec<DescribeAclsResource> {
    let is_same = |a: &&Acl, b: &&Acl| (a.resource, a.pattern, &a.name) == (b.resource, b.pattern, &b.name);
    let resource = |acls: &[&Acl]| {
        DescribeAclsResource::default()
            .with_resource_type(acls[0].resource.code())
            .with_resource_name(text(&acls[0].name))
            .with_pattern_type(acls[0].pattern.code())
            .with_acls(acls.iter().map(|acl| describe(acl)).collect())
    };
    acls.chunk_by(is_same).map(resource).collect()
}

fn describe(acl: &Acl) -> AclDescription {
    AclDescription::default()
        .with_principal(text(&acl.principal.to_string()))
        .with_host(text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
