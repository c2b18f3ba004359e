//! Names the denials that a topic loses when it comes back. ACLs go by name, so `hr.salaries-old` is open to everybody who may read
//! the prefix `hr.`, although `hr.salaries` was not.
//!
//! They are not copied: with `allow.everyone.if.no.acl.found`, the first ACL of a name would lock all other clients out.

use crate::setting::settings_of_a_broker;
use crate::table::shell_word;
use coreline_client::acls::{Entry, Pattern, Resource};
use coreline_client::{Admin, ClusterAccess, error_reason};
use coreline_config::keys;
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_security::Acl;
use coreline_security::acl_binding::{Operation, Permission, ResourceKind, WILDCARD};
use std::collections::BTreeSet;
use std::iter::once;

const OPEN_WITHOUT_ACLS: &str = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name;

/// Returns a sentence for each restriction that a topic loses when it gets the name `to`. `backed_up` are the ACLs of its backup.
///
/// # Errors
/// A sentence that says why the ACLs of the cluster are unknown.
pub(crate) fn lost<'a>(
    access: &ClusterAccess,
    (from, to): (&str, &str),
    backed_up: impl IntoIterator<Item = &'a Acl>,
) -> Result<Vec<String>, Error> {
    let mut before: BTreeSet<Entry> =
        backed_up.into_iter().filter(|acl| acl.is_about(ResourceKind::Topic, from)).map(entry).gather();
    if from == to && before.is_empty() {
        return Ok(Vec::new());
    }
    let unknown = |why: Error| {
        why.about(format_args!("the ACLs could not be read, so check that {to} has the denials of {from}"))
    };
    let mut client = access.connect().map_err(|error| unknown(error.into()))?;
    before.extend(about(&mut client, from).map_err(unknown)?);
    let after = about(&mut client, to).map_err(unknown)?;
    let mut sentences = uncovered(&before, &after).map(|denial| in_words(denial, from, to)).collect::<Vec<_>>();
    let is_open = || {
        let value = settings_of_a_broker(access).and_then(|mut all| all.remove(OPEN_WITHOUT_ACLS)?);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    if !before.is_empty() && after.is_empty() && is_open() {
        sentences.push(format!("{from} had ACLs and {to} has none, so {OPEN_WITHOUT_ACLS} opens it to all clients"));
    }
    Ok(sentences)
}

fn entry(acl: &Acl) -> Entry {
    let (principal, host) = (acl.principal.to_string(), acl.host.clone());
    Entry { principal, host, operation: acl.operation.code(), permission: acl.permission.code() }
}

/// Returns the ACLs that apply to a name. A cluster without an authorizer has none.
fn about(client: &mut Client, name: &str) -> Result<BTreeSet<Entry>, Error> {
    let wanted = Resource { kind: ResourceKind::Topic.code(), name: name.to_owned(), pattern: Pattern::Match as i8 };
    match Admin::new(client).describe_acls(&once(wanted).gather(), error_reason) {
        Err(why) if why.has_code(ErrorCode::SecurityDisabled) => Ok(BTreeSet::new()),
        found => Ok(found?.into_values().flatten().gather()),
    }
}

/// Returns the denials of `before` that no denial of `after` includes.
fn uncovered<'a>(before: &'a BTreeSet<Entry>, after: &'a BTreeSet<Entry>) -> impl Iterator<Item = &'a Entry> {
    let denies = |entry: &Entry| entry.permission == Permission::Deny.code();
    let includes = move |wide: &Entry, denial: &Entry| {
        denies(wide)
            && (wide.principal == denial.principal || wide.principal == "User:*")
            && (wide.host == denial.host || wide.host == WILDCARD)
            && (wide.operation == denial.operation || wide.operation == Operation::All.code())
    };
    before.iter().filter(move |denial| denies(denial) && !after.iter().any(|wide| includes(wide, denial)))
}

fn in_words(denial: &Entry, from: &str, to: &str) -> String {
    let [principal, host, _, operation] = denial.names();
    let of_host = if host == WILDCARD { String::new() } else { format!(" --deny-host {}", shell_word(host)) };
    format!(
        "an ACL denied {principal} {operation} on {from}, but none does on {to}. To keep the denial, first run: coreline acl add \
         --deny-principal {}{of_host} --operation {} --topic {}",
        shell_word(principal),
        operation.replace('_', ""),
        shell_word(to)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_is_lost_unless_an_equal_or_wider_one_applies() {
        let acl = |principal: &str, host: &str, operation: Operation, permission: Permission| {
            let (principal, host) = (principal.to_owned(), host.to_owned());
            Entry { principal, host, operation: operation.code(), permission: permission.code() }
        };
        let (read, deny) = (Operation::Read, Permission::Deny);
        let before = [acl("User:a", "10.0.0.1", read, deny), acl("User:b", "*", read, Permission::Allow)].into();
        let table = [
            (acl("User:a", "10.0.0.1", read, deny), 0),
            (acl("User:*", "*", Operation::All, deny), 0),
            (acl("User:a", "10.0.0.1", read, Permission::Allow), 1),
            (acl("User:b", "*", read, deny), 1),
            (acl("User:a", "10.0.0.2", read, deny), 1),
            (acl("User:a", "*", Operation::Write, deny), 1),
        ];
        for (after, expected) in table {
            assert_eq!(uncovered(&before, &[after.clone()].into()).count(), expected, "{after}");
        }
    }
}
