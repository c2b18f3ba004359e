//! DeleteAcls: deletes the ACLs that filters find.

use super::support::acl_filters::{UNKNOWN, filter};
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::net::Close;
use coreline_security::acl_binding::Operation;
use coreline_security::{Acl, AclFilter};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

/// The most filters of a request. It cannot delete more ACLs than that.
const FILTERS_MAX: usize = 10_000;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: DeleteAclsRequest) -> Result<DeleteAclsResponse, Close> {
    let codes = |f: &DeleteAclsFilter| [f.resource_type_filter, f.pattern_type_filter, f.operation, f.permission_type];
    if request.filters.iter().any(|filter| codes(filter).contains(&UNKNOWN)) {
        return Err(Close::because("DeleteAcls: a filter has unknown elements"));
    }
    let results = match delete(node, &request.filters).await {
        Ok(results) => results.into_iter().map(result).collect(),
        Err(error) => vec![result(Err(error)); request.filters.len()],
    };
    Ok(DeleteAclsResponse::default().with_filter_results(results))
}

/// Returns the deleted ACLs for each filter, or why the filter is refused.
async fn delete(
    node: &MetadataAccess<'_>,
    asked: &[DeleteAclsFilter],
) -> Result<Vec<Result<Vec<Acl>, CommandError>>, CommandError> {
    if !node.rights.are_limited() {
        return Err(CommandError::new(ErrorCode::SecurityDisabled, "No Authorizer is configured."));
    }
    node.rights.check_cluster(Operation::Alter)?;
    if asked.len() > FILTERS_MAX {
        let message = format!("Expected at most {FILTERS_MAX} filters, got {}.", asked.len());
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let filters: Vec<Result<AclFilter, &str>> = asked.iter().map(filter).collect();
    let valid = filters.iter().filter_map(|filter| filter.as_ref().ok().cloned()).collect();
    let command = Command::Security(SecurityCommand::DeleteAcls(valid));
    let deleted: Vec<Result<Vec<Acl>, CommandError>> = match node.controller.submit(command).await? {
        Outcome::DeletedAcls(deleted) => deleted.into_iter().map(Ok).collect(),
        Outcome::Items(refused) => refused.into_iter().map(|refused| refused.map(|()| Vec::new())).collect(),
        other => unreachable!("expected the ACLs that were deleted, got {other:?}"),
    };
    let mut deleted = deleted.into_iter();
    let result = |filter: Result<AclFilter, &str>| match filter {
        Ok(_) => deleted.next().expect("a result for each valid filter"),
        Err(message) => Err(CommandError::new(ErrorCode::InvalidRequest, message)),
    };
    Ok(filters.into_iter().map(result).collect())
}

fn result(deleted: Result<Vec<Acl>, CommandError>) -> DeleteAclsFilterResult {
    match deleted {
        Ok(acls) => {
            let acls = acls.iter().map(describe).collect();
            DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(acls)
        }
        Err(CommandError { code, message }) => {
            DeleteAclsFilterResult::default().with_error_code(code.code()).with_error_message(Some(text(&message)))
        }
    }
}

fn describe(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource.code())
        .with_resource_name(text(&acl.name))
        .with_pattern_type(acl.pattern.code())
        .with_principal(text(&acl.principal.to_string()))
        .with_host(text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
