//! The ACLs that the flags of `kafka-acls` stand for, with Kafka's rules and messages.

use super::{Args, EntryFlags, Failure, ResourceFlags};
use coreline_client::acls::{Bindings, Entry, Pattern, Resource};
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, Permission, ResourceKind, WILDCARD};
use std::collections::BTreeSet;

/// Checks which flags are used together.
pub(super) fn check(args: &Args) -> Result<(), Failure> {
    let wrong = |why: &str| Err(Failure::Plain(why.to_owned()));
    if args.bootstrap_server.is_none() && args.bootstrap_controller.is_none() {
        return wrong("One of --bootstrap-server or --bootstrap-controller must be specified");
    }
    if [args.add, args.remove, args.list].iter().filter(|is_set| **is_set).count() != 1 {
        return wrong("Command must include exactly one action: --list, --add, --remove. ");
    }
    if args.list {
        let others = ["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"];
        check_excluded(&args.entries, "list", &others)?;
    }
    if !args.principal.is_empty() && !args.list {
        return wrong("The --principal option is only available if --list is set");
    }
    check_flags(&args.resources, &args.entries)
}

/// Refuses the flags in `others`, because `flag` is set.
fn check_excluded(args: &EntryFlags, flag: &str, others: &[&str]) -> Result<(), Failure> {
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
        Some(other) => Err(Failure::Plain(format!("Option \"[{flag}]\" can't be used with option \"[{other}]\""))),
        None => Ok(()),
    }
}

/// Checks that the flags about resources and those about their ACLs fit together.
pub(crate) fn check_flags(named: &ResourceFlags, args: &EntryFlags) -> Result<(), Failure> {
    let wrong = |why: &str| Err(Failure::Plain(why.to_owned()));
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
    let mut found: BTreeSet<Resource> = named.into_iter().flat_map(of).collect();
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
pub(crate) fn entries_by_resource(
    named: &ResourceFlags,
    args: &EntryFlags,
    is_added: bool,
) -> Result<Bindings, Failure> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let pattern = named.resource_pattern_type;
    if is_added && !matches!(pattern, Pattern::Literal | Pattern::Prefixed) {
        let pattern = Pattern::name_of(pattern as i8);
        let why = format!("A '--resource-pattern-type' value of '{pattern}' is not valid when adding acls.");
        return Err(Failure::Plain(why));
    }
    let resources = resources(named, args.idempotent);
    if resources.is_empty() {
        let why = "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
                   --delegation-token <Delegation Token ID>";
        return Err(Failure::Plain(why.to_owned()));
    }
    let mut found = Bindings::new();
    let mut add = |resource: &Resource, operations: &[Operation]| -> Result<(), Failure> {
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
        return Err(Failure::Plain(why.to_owned()));
    }
    Ok(found)
}

/// Returns the number of an operation by its name, such as `DescribeConfigs`; 0 for an unknown one.
fn operation(name: &str) -> i8 {
    let is_named = |known: &&Operation| known.name().replace('_', "").eq_ignore_ascii_case(name.trim());
    Operation::ALL.iter().find(is_named).map_or(0, |operation| operation.code())
}

/// Returns what the flags say of some operations: for each principal, host and operation.
fn entries(args: &EntryFlags, operations: &[i8]) -> Result<BTreeSet<Entry>, String> {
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
pub(crate) fn parse_principals(texts: &[String]) -> Result<BTreeSet<String>, String> {
    let parse = |text: &String| match text.trim() {
        text if text.contains(':') => Ok(text.to_owned()),
        text => Err(format!("expected a string in format principalType:principalName but got {text}")),
    };
    texts.iter().map(parse).collect()
}

fn check_operations(found: &Bindings) -> Result<(), Failure> {
    for (resource, entries) in found {
        let kind = ResourceKind::from_code(resource.kind).expect("of a flag");
        let supported = || std::iter::once(&Operation::All).chain(kind.operations());
        if entries.iter().any(|entry| !supported().any(|known| known.code() == entry.operation)) {
            let names: Vec<&str> = supported().map(|operation| operation.name()).collect();
            let why = format!("ResourceType {} only supports operations [{}]", kind.name(), names.join(", "));
            return Err(Failure::Plain(why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn args(line: &str) -> Args {
        let line = format!("kafka-acls --bootstrap-server b:1 {line}");
        Args::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the ACLs of a command, each as `resource name pattern: principal host operation permission`.
    fn bindings(line: &str) -> Result<Vec<String>, Failure> {
        let args = args(line);
        check(&args)?;
        let mut found = Vec::new();
        for (resource, entries) in entries_by_resource(&args.resources, &args.entries, args.add)? {
            let kind = ResourceKind::from_code(resource.kind).expect("known").name();
            let resource = format!("{kind} {} {}", resource.name, Pattern::name_of(resource.pattern));
            if entries.is_empty() {
                found.push(format!("{resource}: all"));
            }
            for entry in entries {
                let operation = Operation::from_code(entry.operation).expect("known").name();
                let permission = Permission::from_code(entry.permission).expect("known").name();
                found.push(format!("{resource}: {} {} {operation} {permission}", entry.principal, entry.host));
            }
        }
        Ok(found)
    }

    #[test]
    fn flags_stand_for_acls_as_in_kafka() {
        let table: [(&str, &[&str]); 7] = [
            ("--add --topic t --allow-principal User:a", &["TOPIC t LITERAL: User:a * ALL ALLOW"]),
            (
                "--add --topic t --allow-principal User:a --allow-host h1 --allow-host h2 --operation describeConfigs",
                &[
                    "TOPIC t LITERAL: User:a h1 DESCRIBE_CONFIGS ALLOW",
                    "TOPIC t LITERAL: User:a h2 DESCRIBE_CONFIGS ALLOW",
                ],
            ),
            (
                "--add --cluster --group g --deny-principal User:CN=b,O=c --operation Describe",
                &[
                    "GROUP g LITERAL: User:CN=b,O=c * DESCRIBE DENY",
                    "CLUSTER kafka-cluster LITERAL: User:CN=b,O=c * DESCRIBE DENY",
                ],
            ),
            (
                "--add --producer --idempotent --topic t --transactional-id x --resource-pattern-type prefixed \
                 --allow-principal User:a",
                &[
                    "TOPIC t PREFIXED: User:a * WRITE ALLOW",
                    "TOPIC t PREFIXED: User:a * CREATE ALLOW",
                    "TOPIC t PREFIXED: User:a * DESCRIBE ALLOW",
                    "CLUSTER kafka-cluster LITERAL: User:a * IDEMPOTENT_WRITE ALLOW",
                    "TRANSACTIONAL_ID x PREFIXED: User:a * WRITE ALLOW",
                    "TRANSACTIONAL_ID x PREFIXED: User:a * DESCRIBE ALLOW",
                ],
            ),
            (
                "--add --producer --consumer --topic t --group g --allow-principal User:a",
                &[
                    "TOPIC t LITERAL: User:a * READ ALLOW",
                    "TOPIC t LITERAL: User:a * WRITE ALLOW",
                    "TOPIC t LITERAL: User:a * CREATE ALLOW",
                    "TOPIC t LITERAL: User:a * DESCRIBE ALLOW",
                    "GROUP g LITERAL: User:a * READ ALLOW",
                ],
            ),
            ("--remove --topic t --resource-pattern-type MATCH", &["TOPIC t MATCH: all"]),
            (
                "--remove --user-principal User:a --delegation-token d",
                &["DELEGATION_TOKEN d LITERAL: all", "USER User:a LITERAL: all"],
            ),
        ];
        for (line, expected) in table {
            assert_eq!(bindings(line), Ok(expected.iter().map(|acl| (*acl).to_owned()).collect()), "{line}");
        }
    }

    #[test]
    fn wrong_flags_have_kafkas_messages() {
        for (line, expected) in [
            ("--topic t", "Command must include exactly one action: --list, --add, --remove. "),
            ("--add --list --topic t", "Command must include exactly one action: --list, --add, --remove. "),
            ("--list --producer --topic t", "Option \"[list]\" can't be used with option \"[producer]\""),
            ("--add --consumer --operation Read", "Option \"[consumer]\" can't be used with option \"[operation]\""),
            ("--add --topic t --principal User:a", "The --principal option is only available if --list is set"),
            ("--add --producer", "With --producer you must specify a --topic"),
            ("--add --idempotent --topic t", "The --idempotent option is only available if --producer is set"),
            ("--add --consumer --topic t", "With --consumer you must specify a --topic and a --group and no --cluster"),
            (
                "--add --consumer --topic t --group g --cluster",
                "With --consumer you must specify a --topic and a --group",
            ),
            ("--add --topic t", "You must specify one of: --allow-principal, --deny-principal when trying"),
            ("--add --allow-principal User:a", "You must provide at least one resource: --topic <topic>"),
            (
                "--add --topic t --resource-pattern-type any --allow-principal User:a",
                "A '--resource-pattern-type' value of 'ANY' is not valid when adding acls.",
            ),
            (
                "--add --group g --operation Write --allow-principal User:a",
                "ResourceType GROUP only supports operations [ALL, READ, DELETE, DESCRIBE,",
            ),
            ("--add --topic t --operation Fly --allow-principal User:a", "ResourceType TOPIC only supports operations"),
        ] {
            match bindings(line) {
                Err(Failure::Plain(why)) => assert!(why.starts_with(expected), "{line}: {why}"),
                other => panic!("{line}: {other:?}"),
            }
        }
        let alice = bindings("--add --topic t --allow-principal alice");
        let why = "expected a string in format principalType:principalName but got alice";
        assert_eq!(alice, Err(Failure::Error(why.to_owned())));
    }
}
