//! `coreline acl`: lists, adds and removes ACLs. It has the flags of `kafka-acls`, and prints a table or JSON.

pub(crate) mod flags;

use super::CommonArgs;
use super::table::{joined, table};
use crate::dry_run::DryRun;
use crate::json_records::object_of;
use crate::refusal_wording::refusal;
use coreline_client::acls::{Bindings, Entry, Resource, acls_of};
use coreline_client::in_words::{not_found, printable};
use coreline_client::{Admin, error_reason, is_coreline};
use coreline_connection::Client;
use coreline_desired_state::lockout_and_exposure_checks::dormant_denial;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{PatternKind, ResourceKind};
use coreline_security::{Acl, acl_mistakes};
use flags::{EntryFlags, ResourceFlags, check_flags, entries_by_resource, parse_principals, resources};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Stands for all operations in a filter.
const ANY_OPERATION: i8 = 1;
/// The name in JSON and the heading of each column.
const COLUMNS: [(&str, &str); 7] = [
    ("principal", "Principal"),
    ("host", "Host"),
    ("permission", "Permission"),
    ("operation", "Operation"),
    ("resource_type", "Resource"),
    ("pattern_type", "Pattern"),
    ("resource_name", "Name"),
];

/// List, add and remove ACLs.
#[derive(Debug, clap::Args)]
pub(crate) struct AclArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List all ACLs, or those of some resources or principals.
    List {
        #[command(flatten)]
        resources: ResourceFlags,
        /// Only the ACLs of this principal, such as User:alice; may be repeated.
        #[arg(long)]
        principal: Vec<String>,
    },
    /// Add ACLs, and print them. Adding one that exists is not an error.
    Add {
        #[command(flatten)]
        resources: ResourceFlags,
        #[command(flatten)]
        entries: EntryFlags,
        /// Also add a denial for a group while groups are off, so that it applies from the moment when they are enabled.
        #[arg(long)]
        accept_exposure: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Remove ACLs, and print them. It is an error if none matches.
    Remove {
        #[command(flatten)]
        resources: ResourceFlags,
        #[command(flatten)]
        entries: EntryFlags,
        /// Remove all ACLs of the resources, whatever their principals and operations.
        #[arg(long, conflicts_with = "EntryFlags")]
        all: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &AclArgs) -> Result<String, Error> {
    let connect = || args.common.connect(TIMEOUT);
    let (done, acls) = match &args.action {
        Action::List { resources: flags, principal } => {
            let principals = parse_principals(principal)?;
            let mut found = Admin::new(&mut connect()?).describe_acls(&resources(flags, false), error_reason)?;
            for entries in found.values_mut().filter(|_| !principals.is_empty()) {
                entries.retain(|entry| principals.contains(&entry.principal));
            }
            ("", found)
        }
        Action::Add { resources, entries, accept_exposure, dry_run } => {
            let wanted = wanted(resources, entries, true)?;
            check_meaning(&wanted, entries)?;
            if !accept_exposure {
                check_denials(connect, &wanted)?;
            }
            let mut client = connect()?;
            if dry_run.is_on {
                // This fails if the cluster has no authorizer.
                Admin::new(&mut client).describe_acls(&wanted.keys().cloned().gather(), error_reason)?;
            } else {
                wanted.iter().try_for_each(|(resource, entries)| {
                    Admin::new(&mut client).create_acls(resource, entries, error_reason)
                })?;
            }
            (dry_run.words("Added:\n", "Would add:\n"), wanted)
        }
        Action::Remove { resources, entries, all, dry_run } => {
            let wanted = wanted(resources, entries, false)?;
            if !all && wanted.values().any(BTreeSet::is_empty) {
                return Err(
                    "give --allow-principal or --deny-principal, or --all to remove all ACLs of the resources".into()
                );
            }
            (dry_run.words("Removed:\n", "Would remove:\n"), remove(&mut connect()?, &wanted, *dry_run)?)
        }
    };
    let rows = acls.iter().flat_map(|(resource, entries)| {
        entries.iter().map(|entry| entry.names().into_iter().chain(resource.names()).map(str::to_owned).collect())
    });
    let mut rows: Vec<Vec<String>> = rows.collect();
    rows.order();
    if args.common.json {
        let objects = rows.into_iter().map(|row| object_of(COLUMNS.iter().map(|(key, _)| *key).zip(row)));
        return Ok(format!("{}\n", objects.collect::<Value>()));
    }
    Ok(format!("{done}{}", table(&COLUMNS.map(|(_, heading)| heading), 0..0, &rows)))
}

/// Refuses ACLs whose effect is not what their flags seem to say. `kafka-acls` adds them, as the original does.
fn check_meaning(added: &Bindings, flags: &EntryFlags) -> Result<(), Error> {
    acls_of(added).try_for_each(|acl| acl_mistakes::check(&acl)).map_err(|why| why.reworded(printable))?;
    match acls_of(added).find(|acl| acl.resource == ResourceKind::Group && acl.pattern == PatternKind::Prefixed) {
        Some(Acl { name, .. }) if flags.consumer => Err(failure!(
            "with --consumer, the pattern type would also allow every group whose name begins with {name}. Use --operation \
             Read instead, in one command for the topics and in another for --group {name}; give that one \
             --resource-pattern-type prefixed only if you mean all these groups",
            name = printable(&name)
        )),
        _ => Ok(()),
    }
}

/// Refuses a denial for a group while groups are off.
fn check_denials(connect: impl Fn() -> Result<Client, Error>, added: &Bindings) -> Result<(), Error> {
    let Some((why, role)) = acls_of(added).find_map(|acl| Some((dormant_denial(&acl)?, acl.principal.name))) else {
        return Ok(());
    };
    // Kafka's authorizer may be one that knows groups.
    if !is_coreline(connect()?)? {
        return Ok(());
    }
    let why = match Admin::new(&mut connect()?).describe_roles(&role, "") {
        Ok(roles) if roles.is_enabled => return Ok(()),
        Ok(_) => why,
        Err(refused) if refused.code().is_some() => {
            format!("a denial for a group has no effect while groups are off, and that cannot be checked: {refused}")
        }
        Err(error) => return Err(error),
    };
    Err(refusal(&why, &["--accept-exposure"]).into())
}

fn wanted(resources: &ResourceFlags, entries: &EntryFlags, is_added: bool) -> Result<Bindings, Error> {
    check_flags(resources, entries)?;
    entries_by_resource(resources, entries, is_added)
}

/// Returns the ACLs that [`delete`] would delete.
fn matching(
    client: &mut Client,
    filter: &Resource,
    entries: &BTreeSet<Entry>,
) -> Result<Vec<(Resource, Entry)>, Error> {
    let matches = |found: &Entry| {
        entries.is_empty()
            || entries.contains(found)
            || entries.contains(&Entry { operation: ANY_OPERATION, ..found.clone() })
    };
    let found = Admin::new(client).describe_acls(&std::iter::once(filter.clone()).gather(), error_reason)?.into_iter();
    let found = found.flat_map(|(resource, all)| all.into_iter().map(move |entry| (resource.clone(), entry)));
    Ok(found.filter(|(_, entry)| matches(entry)).collect())
}

fn remove(client: &mut Client, wanted: &Bindings, dry_run: DryRun) -> Result<Bindings, Error> {
    let mut removed = Bindings::new();
    for (filter, entries) in wanted {
        let found = if dry_run.is_on {
            matching(client, filter, entries)?
        } else {
            Admin::new(client).delete_acls(filter, entries, error_reason)?
        };
        for (resource, entry) in found {
            removed.entry(resource).or_default().insert(entry);
        }
    }
    if removed.is_empty() {
        let (resource, entries) = wanted.first_key_value().expect("the flags name a resource");
        let row = joined(entries.first().into_iter().flat_map(Entry::names).chain(resource.names()), " ");
        return Err(failure!(
            "{}: operation, host and pattern type must be those that 'coreline acl list' shows",
            not_found("ACL", row)
        ));
    }
    Ok(removed)
}
