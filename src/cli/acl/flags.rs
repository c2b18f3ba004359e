//! The flags of `coreline acl` and `kafka-acls`, and the ACLs that they stand for, with Kafka's rules and messages.

use coreline_client::acls::{Bindings, Entry, Pattern, Resource};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, Permission, ResourceKind, WILDCARD};
use std::collections::BTreeSet;

// The flags that name resources.
#[derive(Debug, clap::Args)]
pub(crate) struct ResourceFlags {
    /// A topic, or * for all; may be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// A group, or * for all; may be repeated.
    #[arg(long)]
    group: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// A transactional id, or * for all; may be repeated.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token, or * for all; may be repeated.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A user principal as the resource, to control who may create or describe delegation tokens for it; may be
    /// repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
    /// The resource pattern type. literal matches the exact name, and prefixed matches all names that start with it.
    /// To list or remove, also: any selects patterns of both types with exactly this name, and match selects all
    /// patterns that apply to the resource.
    #[arg(long, value_enum, ignore_case = true, default_value = "literal", value_name = "TYPE")]
    resource_pattern_type: Pattern,
}

// The flags that say who may do what with them.
#[derive(Debug, clap::Args)]
pub(crate) struct EntryFlags {
    /// The operation to allow or deny: All, Read, Write, Create, Delete, Alter, Describe, ClusterAction,
    /// DescribeConfigs, AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens or TwoPhaseCommit; All by default.
    /// May be repeated.
    #[arg(long)]
    operation: Vec<String>,
    /// The principal to allow, such as User:alice, or User:* for all users; may be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    allow_principal: Vec<String>,
    /// The principal to deny. Deny takes precedence over allow. May be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    deny_principal: Vec<String>,
    /// The address from which --allow-principal may connect, or a CIDR range such as 10.0.0.0/8 (not supported by Kafka
    /// brokers); by default * for any. May be repeated.
    #[arg(long, value_name = "HOST")]
    allow_host: Vec<String>,
    /// The address from which --deny-principal may not connect, or a CIDR range; by default * for any. May be repeated.
    #[arg(long, value_name = "HOST")]
    deny_host: Vec<String>,
    /// The permissions that a producer needs: Write, Describe and Create on --topic, Write and Describe on
    /// --transactional-id.
    #[arg(long)]
    producer: bool,
    /// The permissions that a consumer needs: Read and Describe on --topic, Read on --group.
    #[arg(long)]
    pub(crate) consumer: bool,
    /// With --producer: also IdempotentWrite on the cluster, which older producers need.
    #[arg(long)]
    idempotent: bool,
}

/// Refuses the flags in `others`, because `flag` is set.
pub(crate) fn check_excluded(args: &EntryFlags, flag: &str, others: &[&str]) -> Result<(), Error> {
    let has = |flag: &str| match flag {
        "producer" => args.producer,
        "consumer" => args.consumer,
        "operation" => !args.operation.is_empty(),
        "allow-host" => !args.allow_host.is_empty(),
        "allow-principal" => !args.allow_principal.is_empty(),
        "deny-host" => !args.deny_host.is_empty(),
        _ => !args.deny_principal.is_empty(),
    };
    match others.iter().find(|other| has(other)) {
        Some(other) => Err(Error::usage(format!("Option \"[{flag}]\" can't be used with option \"[{other}]\""))),
        None => Ok(()),
    }
}

/// Checks that the flags about resources and those about their ACLs fit together.
pub(crate) fn check_flags(named: &ResourceFlags, args: &EntryFlags) -> Result<(), Error> {
    let wrong = |why: &str| Err(Error::usage(why));
    for (role, _) in [("producer", args.producer), ("consumer", args.consumer)].iter().filter(|(_, is_set)| *is_set) {
        check_excluded(args, role, &["operation", "deny-principal", "deny-host"])?;
    }
    let (no_topic, no_group) = (named.topic.is_empty(), named.group.is_empty());
    let has_others = !args.producer && (named.cluster || !named.transactional_id.is_empty());
    if args.producer && no_topic {
        return wrong("With --producer you must specify a --topic");
    }
    if args.idempotent && !args.producer {
        return wrong("The --idempotent option is only available if --producer is set");
    }
    if args.consumer && (no_topic || no_group || has_others) {
        return wrong(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option \
             should be specified.",
        );
    }
    Ok(())
}

/// Returns the resources that the flags name. An idempotent producer also needs the cluster.
pub(crate) fn resources(args: &ResourceFlags, is_idempotent: bool) -> BTreeSet<Resource> {
    let pattern = args.resource_pattern_type as i8;
    let named = [
        (ResourceKind::Topic, &args.topic),
        (ResourceKind::Group, &args.group),
        (ResourceKind::TransactionalId, &args.transactional_id),
        (ResourceKind::DelegationToken, &args.delegation_token),
        (ResourceKind::User, &args.user_principal),
    ];
    let of = |(kind, names): (ResourceKind, &Vec<String>)| {
        let resource = |name: &String| Resource { kind: kind.code(), name: name.trim().to_owned(), pattern };
        names.iter().map(resource).collect::<Vec<_>>()
    };
    let mut found: BTreeSet<Resource> = named.into_iter().flat_map(of).gather();
    if args.resource_pattern_type == Pattern::Literal && (args.cluster || is_idempotent) {
        found.insert(cluster());
    }
    found
}

/// The operations that a role needs on each kind of resource.
type Needed = [(ResourceKind, &'static [Operation])];

fn cluster() -> Resource {
    let (kind, pattern) = (ResourceKind::Cluster.code(), Pattern::Literal as i8);
    Resource { kind, name: CLUSTER_NAME.to_owned(), pattern }
}

/// Returns the ACLs to add or to remove. Resources without any are those of which all are removed.
pub(crate) fn entries_by_resource(named: &ResourceFlags, args: &EntryFlags, is_added: bool) -> Result<Bindings, Error> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let pattern = named.resource_pattern_type;
    if is_added && !matches!(pattern, Pattern::Literal | Pattern::Prefixed) {
        let pattern = Pattern::name_of(pattern as i8);
        let why = format!("A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls.");
        return Err(Error::usage(why));
    }
    let resources = resources(named, args.idempotent);
    if resources.is_empty() {
        let why = "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
                   --delegation-token <Delegation Token ID>";
        return Err(Error::usage(why));
    }
    let mut found = Bindings::new();
    let mut add = |resource: &Resource, operations: &[Operation]| -> Result<(), Error> {
        let codes: Vec<i8> = operations.iter().map(|operation| operation.code()).collect();
        found.entry(resource.clone()).or_default().extend(entries(args, &codes)?);
        Ok(())
    };
    let roles: [(bool, &Needed); 2] = [
        (
            args.producer,
            &[(ResourceKind::Topic, &[Write, Describe, Create]), (ResourceKind::TransactionalId, &[Write, Describe])],
        ),
        (args.consumer, &[(ResourceKind::Topic, &[Read, Describe]), (ResourceKind::Group, &[Read])]),
    ];
    for (_, needed) in roles.iter().filter(|(is_wanted, _)| *is_wanted) {
        for resource in &resources {
            if let Some((_, operations)) = needed.iter().find(|(kind, _)| kind.code() == resource.kind) {
                add(resource, operations)?;
            }
        }
    }
    if args.idempotent {
        add(&cluster(), &[IdempotentWrite])?;
    }
    if !args.producer && !args.consumer {
        let operations = args.operation.iter().map(|name| operation(name)).collect::<Vec<i8>>();
        let operations = if operations.is_empty() { vec![Operation::All.code()] } else { operations };
        for resource in resources {
            found.insert(resource, entries(args, &operations)?);
        }
    }
    check_operations(&found)?;
    if is_added && found.values().any(BTreeSet::is_empty) {
        let why = "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.";
        return Err(Error::usage(why));
    }
    Ok(found)
}

/// Returns the number of an operation by its name, such as `DescribeConfigs`; 0 for an unknown one.
fn operation(name: &str) -> i8 {
    let is_named = |known: &&Operation| known.name().replace('_', "").eq_ignore_ascii_case(name.trim());
    Operation::ALL.iter().find(is_named).map_or(0, |operation| operation.code())
}

/// Returns what the flags say of some operations: for each principal, host and operation.
fn entries(args: &EntryFlags, operations: &[i8]) -> Result<BTreeSet<Entry>, Error> {
    let mut found = BTreeSet::new();
    for (principals, hosts, permission) in [
        (&args.allow_principal, &args.allow_host, Permission::Allow),
        (&args.deny_principal, &args.deny_host, Permission::Deny),
    ] {
        let any = [WILDCARD.to_owned()];
        let hosts = if hosts.is_empty() { &any[..] } else { hosts };
        for principal in parse_principals(principals)? {
            for host in hosts {
                found.extend(operations.iter().map(|operation| Entry {
                    principal: principal.clone(),
                    host: host.trim().to_owned(),
                    operation: *operation,
                    permission: permission.code(),
                }));
            }
        }
    }
    Ok(found)
}

/// Checks that principals have a type and a name.
pub(crate) fn parse_principals(texts: &[String]) -> Result<BTreeSet<String>, Error> {
    let parse = |text: &String| match text.trim() {
        text if text.contains(':') => Ok(text.to_owned()),
        text => Err(failure!("expected a string in format principalType:principalName but got {text}")),
    };
    texts.iter().map(parse).try_gather()
}

fn check_operations(found: &Bindings) -> Result<(), Error> {
    for (resource, entries) in found {
        let kind = ResourceKind::from_code(resource.kind).expect("of a flag");
        let supported = || std::iter::once(&Operation::All).chain(kind.operations());
        if entries.iter().any(|entry| !supported().any(|known| known.code() == entry.operation)) {
            let names: Vec<&str> = supported().map(|operation| operation.name()).collect();
            let why = format!("ResourceType {} only supports operations [{}]", kind.name(), names.join(", "));
            return Err(Error::usage(why));
        }
    }
    Ok(())
}
