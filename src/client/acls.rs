//! Lists, creates and deletes ACLs.

use super::{Admin, str_bytes};
use coreline_connection::ClientResult;
use coreline_formats::Error;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::{Acl, Principal};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Stands for any kind, pattern, operation or permission in a filter.
const ANY: i8 = 1;

/// Formats the error code and message of a response.
pub type Explain = fn(i16, Option<&str>) -> String;

/// How a name stands for resources. The numbers are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Pattern {
    Any = 1,
    Match = 2,
    Literal = 3,
    Prefixed = 4,
}

impl Pattern {
    const ALL: [(Self, &'static str); 4] =
        [(Self::Any, "ANY"), (Self::Match, "MATCH"), (Self::Literal, "LITERAL"), (Self::Prefixed, "PREFIXED")];

    /// Returns Kafka's name of the pattern type with this number.
    pub fn name_of(code: i8) -> &'static str {
        Self::ALL.iter().find(|(pattern, _)| *pattern as i8 == code).map_or("UNKNOWN", |(_, name)| *name)
    }
}

/// Resources, by the numbers of the protocol: a newer broker may know further kinds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    pub kind: i8,
    pub name: String,
    pub pattern: i8,
}

impl Resource {
    /// Returns Kafka's names of the resource type and of the pattern type, and the name.
    pub fn names(&self) -> [&str; 3] {
        let kind = ResourceKind::from_code(self.kind).map_or("UNKNOWN", ResourceKind::name);
        [kind, Pattern::name_of(self.pattern), &self.name]
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kind, pattern, name] = self.names();
        write!(f, "ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})")
    }
}

/// What an ACL says of its resources, by the numbers of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission: i8,
}

impl Entry {
    /// Returns the principal, the host, and Kafka's names of the permission and of the operation.
    pub fn names(&self) -> [&str; 4] {
        let operation = Operation::from_code(self.operation).map_or("UNKNOWN", Operation::name);
        let permission = Permission::from_code(self.permission).map_or("UNKNOWN", Permission::name);
        [&self.principal, &self.host, permission, operation]
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [principal, host, permission, operation] = self.names();
        write!(f, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}

/// ACLs by their resources.
pub type Bindings = BTreeMap<Resource, BTreeSet<Entry>>;

/// Returns `None` for an ACL with a part that this version does not know.
pub fn acl_of(resource: &Resource, entry: &Entry) -> Option<Acl> {
    Some(Acl {
        resource: ResourceKind::from_code(resource.kind)?,
        pattern: PatternKind::from_code(resource.pattern)?,
        name: resource.name.clone(),
        principal: Principal::parse(&entry.principal)?,
        host: entry.host.clone(),
        operation: Operation::from_code(entry.operation)?,
        permission: Permission::from_code(entry.permission)?,
    })
}

pub fn acls_of(bindings: &Bindings) -> impl Iterator<Item = Acl> {
    bindings.iter().flat_map(|(resource, entries)| entries.iter().filter_map(move |entry| acl_of(resource, entry)))
}

/// The inverse of [`acl_of`].
pub fn binding_of(acl: &Acl) -> (Resource, Entry) {
    let resource = Resource { kind: acl.resource.code(), name: acl.name.clone(), pattern: acl.pattern.code() };
    let entry = Entry {
        principal: acl.principal.to_string(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission: acl.permission.code(),
    };
    (resource, entry)
}

impl Admin<'_> {
    /// Returns the ACLs of some resources; of all if none is named.
    pub fn describe_acls(&mut self, wanted: &BTreeSet<Resource>, explain: Explain) -> Result<Bindings, Error> {
        let all = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let of = |resource: &Resource| {
            all.clone()
                .with_resource_type_filter(resource.kind)
                .with_resource_name_filter(Some(str_bytes(&resource.name)))
                .with_pattern_type_filter(resource.pattern)
        };
        let requests = if wanted.is_empty() { vec![all.clone()] } else { wanted.iter().map(of).collect() };
        let mut found = Bindings::new();
        for request in requests {
            let response = self.client.call(&request)?;
            if response.error_code != 0 {
                return Err(Error::refused(
                    response.error_code,
                    explain(response.error_code, response.error_message.as_deref()),
                ));
            }
            for described in response.resources {
                let name = described.resource_name.to_string();
                let resource = Resource { kind: described.resource_type, name, pattern: described.pattern_type };
                let entry = |acl: &kafka_protocol::messages::describe_acls_response::AclDescription| Entry {
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: acl.operation,
                    permission: acl.permission_type,
                };
                found.entry(resource).or_default().extend(described.acls.iter().map(entry));
            }
        }
        Ok(found)
    }

    /// Creates ACLs in one request. Returns the result of each, in their order.
    pub fn create_each_acl(&mut self, acls: &[(&Resource, &Entry)]) -> ClientResult<Vec<AclCreationResult>> {
        let creations = acls.iter().map(|(resource, entry)| {
            AclCreation::default()
                .with_resource_type(resource.kind)
                .with_resource_name(str_bytes(&resource.name))
                .with_resource_pattern_type(resource.pattern)
                .with_principal(str_bytes(&entry.principal))
                .with_host(str_bytes(&entry.host))
                .with_operation(entry.operation)
                .with_permission_type(entry.permission)
        });
        Ok(self.client.call(&CreateAclsRequest::default().with_creations(creations.collect()))?.results)
    }

    /// Creates ACLs of one resource.
    pub fn create_acls(
        &mut self,
        resource: &Resource,
        entries: &BTreeSet<Entry>,
        explain: Explain,
    ) -> Result<(), Error> {
        let acls: Vec<_> = entries.iter().map(|entry| (resource, entry)).collect();
        let refused = self.create_each_acl(&acls)?.into_iter().find(|result| result.error_code != 0);
        refused.map_or(Ok(()), |refused| {
            Err(Error::refused(refused.error_code, explain(refused.error_code, refused.error_message.as_deref())))
        })
    }

    /// Deletes ACLs in one request; without an entry, all of the resources that a filter selects. Returns the result of each
    /// filter, in their order.
    pub fn delete_each_acl(
        &mut self,
        filters: &[(&Resource, Option<&Entry>)],
    ) -> ClientResult<Vec<DeleteAclsFilterResult>> {
        let filters = filters.iter().map(|&(resource, entry)| {
            DeleteAclsFilter::default()
                .with_resource_type_filter(resource.kind)
                .with_resource_name_filter(Some(str_bytes(&resource.name)))
                .with_pattern_type_filter(resource.pattern)
                .with_principal_filter(entry.map(|entry| str_bytes(&entry.principal)))
                .with_host_filter(entry.map(|entry| str_bytes(&entry.host)))
                .with_operation(entry.map_or(ANY, |entry| entry.operation))
                .with_permission_type(entry.map_or(ANY, |entry| entry.permission))
        });
        Ok(self.client.call(&DeleteAclsRequest::default().with_filters(filters.collect()))?.filter_results)
    }

    /// Deletes ACLs of the resources that `resource` selects; all of them if `entries` is empty. Returns those that existed.
    pub fn delete_acls(
        &mut self,
        resource: &Resource,
        entries: &BTreeSet<Entry>,
        explain: Explain,
    ) -> Result<Vec<(Resource, Entry)>, Error> {
        let filters = if entries.is_empty() {
            vec![(resource, None)]
        } else {
            entries.iter().map(|entry| (resource, Some(entry))).collect()
        };
        let check = |code, message: &Option<StrBytes>| {
            if code == 0 { Ok(()) } else { Err(Error::refused(code, explain(code, message.as_deref()))) }
        };
        let mut deleted = Vec::new();
        for result in self.delete_each_acl(&filters)? {
            check(result.error_code, &result.error_message)?;
            for acl in result.matching_acls {
                check(acl.error_code, &acl.error_message)?;
                let (name, principal, host) =
                    (acl.resource_name.to_string(), acl.principal.to_string(), acl.host.to_string());
                let entry = Entry { principal, host, operation: acl.operation, permission: acl.permission_type };
                deleted.push((Resource { kind: acl.resource_type, name, pattern: acl.pattern_type }, entry));
            }
        }
        Ok(deleted)
    }
}
