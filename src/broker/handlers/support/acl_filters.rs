//! Filters for ACLs, as DescribeAcls and DeleteAcls send them.

use coreline_security::AclFilter;
use coreline_security::acl_binding::{Operation, PatternFilter, PatternKind, Permission, ResourceKind};
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;

/// The code of an unknown resource type, pattern type, operation or permission.
pub(in crate::handlers) const UNKNOWN: i8 = 0;
/// The code that stands for any of them.
pub(in crate::handlers) const ANY: i8 = 1;
/// The pattern type that finds all ACLs about a resource.
const MATCH: i8 = 2;

/// Returns the filter of a request. Codes that only a newer Kafka knows are refused with its message.
pub(in crate::handlers) fn filter(asked: &DeleteAclsFilter) -> Result<AclFilter, &'static str> {
    let (of_pattern, of_entry) = ("Unknown patternFilter.", "Unknown entryFilter.");
    let pattern = match asked.pattern_type_filter {
        ANY => PatternFilter::Any,
        MATCH => PatternFilter::Match,
        code => PatternFilter::Is(PatternKind::from_code(code).ok_or(of_pattern)?),
    };
    Ok(AclFilter {
        resource: any_or(asked.resource_type_filter, ResourceKind::from_code).ok_or(of_pattern)?,
        pattern,
        name: asked.resource_name_filter.as_ref().map(ToString::to_string),
        principal: asked.principal_filter.as_ref().map(ToString::to_string),
        host: asked.host_filter.as_ref().map(ToString::to_string),
        operation: any_or(asked.operation, Operation::from_code).ok_or(of_entry)?,
        permission: any_or(asked.permission_type, Permission::from_code).ok_or(of_entry)?,
    })
}

/// Returns `Some(None)` for any value, and `None` for an unknown one.
fn any_or<T>(code: i8, from_code: fn(i8) -> Option<T>) -> Option<Option<T>> {
    if code == ANY { Some(None) } else { from_code(code).map(Some) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_stand_for_any_value_for_one_or_for_none() {
        let any = DeleteAclsFilter::default().with_resource_type_filter(1).with_pattern_type_filter(1);
        let any = any.with_operation(1).with_permission_type(1);
        let all = filter(&any).expect("a valid filter");
        assert_eq!((all.resource, all.pattern, all.operation, all.permission), (None, PatternFilter::Any, None, None));
        let one = any.clone().with_resource_type_filter(2).with_pattern_type_filter(4).with_operation(3);
        let one = filter(&one).expect("a valid filter");
        assert_eq!((one.resource, one.operation), (Some(ResourceKind::Topic), Some(Operation::Read)));
        assert_eq!(one.pattern, PatternFilter::Is(PatternKind::Prefixed));
        assert_eq!(filter(&any.clone().with_pattern_type_filter(9)), Err("Unknown patternFilter."));
        assert_eq!(filter(&any.with_permission_type(9)), Err("Unknown entryFilter."));
    }
}
