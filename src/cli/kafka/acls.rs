//! `kafka-acls`: creates, deletes and prints ACLs. What the flags stand for is in `bindings`. `coreline acl` has the
//! same flags, and sends the same requests.

pub(crate) mod bindings;

use super::client_config::connect_options;
use super::java_exceptions::in_words;
use super::{Failure, ToolResult, print};
use bindings::{check, entries_by_resource, parse_principals, resources};
use clap::Parser;
use coreline_client::Admin;
use coreline_client::acls::{Bindings, Entry, Pattern, Resource};
use coreline_client::in_words::printable;
use coreline_client::quorum::connect_to_any;
use coreline_connection::Client;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::BufRead;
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

pub(super) fn run(args: &Args) -> ToolResult {
    execute(args).map_err(|failure| match failure {
        Failure::Plain(why) => why,
        Failure::Error(why) => {
            print(&format!("Error while executing ACL command: {why}\n"));
            String::new()
        }
    })
}

fn execute(args: &Args) -> Result<(), Failure> {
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
    let done = if args.add { add(&mut client, wanted) } else { remove(&mut client, wanted, args.force) };
    Ok(done?)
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

fn add(client: &mut Client, wanted: Bindings) -> Result<(), String> {
    for (resource, entries) in wanted {
        let known = Admin::new(client)
            .describe_acls(&BTreeSet::from([resource.clone()]), in_words)?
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

fn remove(client: &mut Client, wanted: Bindings, is_forced: bool) -> Result<(), String> {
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
fn confirm(question: &str, input: &mut impl BufRead) -> Result<bool, String> {
    print(question);
    let mut answer = String::new();
    match input.read_line(&mut answer) {
        Ok(0) => {
            Err("no confirmation was received, so these ACLs are kept; use --force to remove ACLs without confirmation"
                .to_owned())
        }
        Ok(_) => Ok(answer.trim().eq_ignore_ascii_case("y")),
        Err(cause) => Err(format!("failed to read standard input: {cause}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(confirm("", &mut "".as_bytes()).is_err_and(|why| why.contains("--force")), "a script must notice");
    }
}
