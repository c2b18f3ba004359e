//! `kafka-acls`: creates, deletes and prints ACLs. What the flags stand for is in `acl::flags`, because
//! `coreline acl` has the same ones.

use super::connection::connect_options;
use super::java_exceptions::in_words;
use super::{ToolResult, already_printed, print};
use crate::acl::flags::{
    EntryFlags, ResourceFlags, check_excluded, check_flags, entries_by_resource, parse_principals, resources,
};
use clap::Parser;
use coreline_client::Admin;
use coreline_client::acls::{Bindings, Entry, Resource};
use coreline_client::in_words::printable;
use coreline_client::quorum::connect_to_any;
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, ErrorKind, failure};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::BufRead;
use std::iter::once;
use std::path::PathBuf;

/// Create, delete and list ACLs for authorization.
#[derive(Debug, Parser)]
#[command(name = "kafka-acls", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to, separated by commas, instead of brokers.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_controller: Option<String>,
    /// A properties file with settings of the client: client.id, request.timeout.ms, security.protocol, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Create ACLs.
    #[arg(long)]
    add: bool,
    /// Delete ACLs; without a principal, all ACLs of the given resources.
    #[arg(long)]
    remove: bool,
    /// List ACLs; without a resource, all ACLs of the cluster.
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    resources: ResourceFlags,
    #[command(flatten)]
    entries: EntryFlags,
    /// With --list: only the ACLs of this principal; may be repeated.
    #[arg(long, value_name = "PRINCIPAL")]
    principal: Vec<String>,
    /// Remove without asking for confirmation.
    #[arg(long)]
    force: bool,
}

pub(super) fn run(args: &Args) -> ToolResult {
    execute(args).map_err(|why| {
        if why.kind() == ErrorKind::Usage {
            return why;
        }
        print(&format!("Error while executing ACL command: {why}\n"));
        already_printed()
    })
}

fn execute(args: &Args) -> ToolResult {
    check(args)?;
    let (brokers, controllers) = (args.bootstrap_server.as_deref(), args.bootstrap_controller.as_deref());
    let connect = || connect_to_any(brokers, controllers, &connect_options(args.command_config.as_deref())?);
    if args.list {
        let (wanted, principals) = (resources(&args.resources, false), parse_principals(&args.principal)?);
        print(&listed(&Admin::new(&mut connect()?).describe_acls(&wanted, in_words)?, &principals));
        return Ok(());
    }
    let wanted = entries_by_resource(&args.resources, &args.entries, args.add)?;
    let mut client = connect()?;
    if args.add { add(&mut client, wanted) } else { remove(&mut client, wanted, args.force) }
}

/// Checks which flags are used together.
fn check(args: &Args) -> ToolResult {
    let wrong = |why: &str| Err(Error::usage(why));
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

/// Formats ACLs. If there are `principals`, only theirs.
fn listed(found: &Bindings, principals: &BTreeSet<String>) -> String {
    if principals.is_empty() {
        return shown(found, None);
    }
    let of = |principal: &String| format!("ACLs for principal `{principal}`\n{}", shown(found, Some(principal)));
    principals.iter().map(of).collect()
}

/// Formats the ACLs of a principal, or of all.
fn shown(found: &Bindings, principal: Option<&str>) -> String {
    let mut out = String::new();
    for (resource, entries) in found {
        let is_shown = |entry: &&Entry| principal.is_none_or(|principal| entry.principal == principal);
        let lines = lines(entries.iter().filter(is_shown));
        if !lines.is_empty() {
            let _ = writeln!(out, "Current ACLs for resource `{}`:\n{lines}\n", printable(&resource.to_string()));
        }
    }
    out
}

fn add(client: &mut Client, wanted: Bindings) -> Result<(), Error> {
    for (resource, entries) in wanted {
        let known = Admin::new(client)
            .describe_acls(&once(resource.clone()).gather(), in_words)?
            .remove(&resource)
            .unwrap_or_default();
        for entry in entries.intersection(&known) {
            print(&format!("Acl (pattern={resource}, entry={entry}) already exists.\n"));
        }
        let new = &entries - &known;
        if !new.is_empty() {
            print(&format!("Adding ACLs for resource `{resource}`: \n {}\n\n", lines(new.iter())));
            Admin::new(client).create_acls(&resource, &new, in_words)?;
        }
    }
    Ok(())
}

fn remove(client: &mut Client, wanted: Bindings, is_forced: bool) -> Result<(), Error> {
    for (resource, entries) in wanted {
        if is_forced || confirm(&question(&resource, &entries), &mut std::io::stdin().lock())? {
            Admin::new(client).delete_acls(&resource, &entries, in_words)?;
        }
    }
    Ok(())
}

fn lines<'a>(entries: impl Iterator<Item = &'a Entry>) -> String {
    entries.map(|entry| format!("\t{}", printable(&entry.to_string()))).collect::<Vec<_>>().join("\n")
}

/// Returns the question before ACLs are removed.
fn question(resource: &Resource, entries: &BTreeSet<Entry>) -> String {
    if entries.is_empty() {
        return format!("Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)\n");
    }
    let entries = lines(entries.iter());
    format!("Are you sure you want to remove ACLs: \n {entries}\n from resource filter `{resource}`? (y/n)\n")
}

/// Asks a question. Only `y` is a yes.
///
/// # Errors
/// There is no answer. A script must not take the ACLs for removed then.
fn confirm(question: &str, input: &mut impl BufRead) -> Result<bool, Error> {
    print(question);
    let mut answer = String::new();
    match input.read_line(&mut answer) {
        Ok(0) => {
            Err("no confirmation was received, so these ACLs are kept; use --force to remove ACLs without confirmation"
                .into())
        }
        Ok(_) => Ok(answer.trim().eq_ignore_ascii_case("y")),
        Err(cause) => Err(failure!("failed to read standard input: {cause}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::acls::Pattern;
    use coreline_security::acl_binding::{Operation, Permission, ResourceKind};

    fn entry(principal: &str) -> Entry {
        Entry { principal: principal.to_owned(), host: "*".to_owned(), operation: 3, permission: 3 }
    }

    fn topic() -> Resource {
        Resource { kind: 2, name: "t".to_owned(), pattern: 3 }
    }

    #[test]
    fn acls_are_printed_like_kafkas() {
        let found = Bindings::from([(topic(), BTreeSet::from([entry("User:bob"), entry("User:alice")]))]);
        let resource = "ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)";
        let line = |user: &str| format!("\t(principal=User:{user}, host=*, operation=READ, permissionType=ALLOW)\n");
        let expected = format!("Current ACLs for resource `{resource}`:\n{}{}\n", line("alice"), line("bob"));
        assert_eq!(listed(&found, &BTreeSet::new()), expected);
        let principals = ["User:bob", "User:eve"].map(str::to_owned).into();
        let of_bob = format!("Current ACLs for resource `{resource}`:\n{}\n", line("bob"));
        let expected = format!("ACLs for principal `User:bob`\n{of_bob}ACLs for principal `User:eve`\n");
        assert_eq!(listed(&found, &principals), expected);
    }

    #[test]
    fn only_a_yes_removes() {
        let resource = "ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)";
        let all = format!("Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)\n");
        assert_eq!(question(&topic(), &BTreeSet::new()), all);
        let one = format!(
            "Are you sure you want to remove ACLs: \n \t(principal=User:a, host=*, operation=READ, \
             permissionType=ALLOW)\n from resource filter `{resource}`? (y/n)\n"
        );
        assert_eq!(question(&topic(), &BTreeSet::from([entry("User:a")])), one);
        for (answer, expected) in [("y\n", true), ("Y\r\n", true), ("yes\n", false), ("n\n", false), ("\n", false)] {
            assert_eq!(confirm("", &mut answer.as_bytes()), Ok(expected), "{answer:?}");
        }
        assert!(
            confirm("", &mut "".as_bytes()).is_err_and(|why| why.message().contains("--force")),
            "a script must notice"
        );
    }

    fn args(line: &str) -> Args {
        let line = format!("kafka-acls --bootstrap-server b:1 {line}");
        Args::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the ACLs of a command, each as `resource name pattern: principal host operation permission`.
    fn bindings(line: &str) -> Result<Vec<String>, Error> {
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
                Err(why) if why.kind() == ErrorKind::Usage => {
                    assert!(why.message().starts_with(expected), "{line}: {why}")
                }
                other => panic!("{line}: {other:?}"),
            }
        }
        let alice = bindings("--add --topic t --allow-principal alice");
        let why = "expected a string in format principalType:principalName but got alice";
        assert_eq!(alice, Err(why.into()));
    }
}
