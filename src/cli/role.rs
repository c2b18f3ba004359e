//! `coreline role`: lists and changes the members of roles, to whom the ACLs for `Group:ROLE` apply.

use super::table::{joined, table};
use super::{CommonArgs, terminal};
use crate::dry_run::DryRun;
use coreline_client::in_words::{not_found, printable};
use coreline_client::{Admin, grouped};
use coreline_formats::protocol::roles::{DescribeRolesResponse, USERS_MAX};
use coreline_formats::{Error, failure};
use coreline_security::roles::ENABLE;
use serde_json::{Value, json};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// List and change the members of roles. ACLs name a role as Group:ROLE.
#[derive(Debug, clap::Args)]
pub(crate) struct RoleArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the roles with their members. Groups from access tokens are not listed.
    List {
        /// List only this role.
        #[arg(value_parser = parse_role)]
        role: Option<String>,
        /// List only the roles of this user.
        #[arg(long, value_parser = parse_user)]
        user: Option<String>,
    },
    /// Add users to a role, which exists from then on. It applies to open connections, too.
    Add(MemberArgs),
    /// Remove users from a role. They lose what it allows, and are no longer denied what it denies.
    Remove(MemberArgs),
    /// Remove all users from a role. Its ACLs remain.
    Delete {
        /// The name of the role.
        #[arg(value_parser = parse_role)]
        role: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
struct MemberArgs {
    /// The name of the role.
    #[arg(value_parser = parse_role)]
    role: String,
    /// The users, as in ACLs, with or without User:.
    #[arg(required = true, value_parser = parse_user)]
    users: Vec<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Returns a name without its type. `other` is the type that would show swapped arguments.
fn parse_name(text: &str, kind: &str, other: &str) -> Result<String, Error> {
    match text.strip_prefix(kind).unwrap_or(text) {
        name if name.is_empty() || text.starts_with(other) => Err(failure!("expected NAME or {kind}NAME")),
        name => Ok(name.to_owned()),
    }
}

fn parse_role(text: &str) -> Result<String, Error> {
    parse_name(text, "Group:", "User:")
}

fn parse_user(text: &str) -> Result<String, Error> {
    parse_name(text, "User:", "Group:")
}

fn note_if_disabled(described: &DescribeRolesResponse) {
    if !described.is_enabled {
        terminal::note(format!("Roles have no effect until you run 'coreline setting set {ENABLE}=true'."));
    }
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &RoleArgs) -> Result<String, Error> {
    let mut client = args.common.connect(TIMEOUT)?;
    let mut admin = Admin::new(&mut client);
    let (role, named, dry_run) = match &args.action {
        Action::List { role, user } => {
            let [role, user] = [role, user].map(|name| name.as_deref().unwrap_or_default());
            let described = admin.describe_roles(role, user)?;
            note_if_disabled(&described);
            return Ok(listed(described.members, args.common.json));
        }
        Action::Add(members) | Action::Remove(members) => (&members.role, Some(&members.users), members.dry_run),
        Action::Delete { role, dry_run } => (role, None, *dry_run),
    };
    let (described, adds) = (admin.describe_roles(role, "")?, matches!(args.action, Action::Add(_)));
    let members: Vec<String> = described.members.iter().map(|(_, user)| user.clone()).collect();
    let users = named.unwrap_or(&members);
    if !adds {
        // A misspelt name would leave the real user in the role.
        if members.is_empty() {
            return Err(failure!("{}; 'coreline role list' shows all roles", not_found("role", role)));
        }
        if let Some(user) = users.iter().find(|user| members.binary_search(user).is_err()) {
            return Err(failure!("{} in role {}", not_found("user", user), printable(role)));
        }
    }
    for some in users.chunks(USERS_MAX) {
        admin.alter_role(role, some, adds, dry_run.mode())?;
    }
    note_if_disabled(&described);
    let (done, direction) = if adds {
        (dry_run.words("Added", "Would add"), "to")
    } else {
        (dry_run.words("Removed", "Would remove"), "from")
    };
    let text = format!("{done} {} {direction} role {}.\n", printable(&joined(users, "; ")), printable(role));
    Ok(crate::json_or_text(args.common.json, json!({ "name": role, "users": users }), text))
}

fn listed(members: Vec<(String, String)>, as_json: bool) -> String {
    if as_json {
        let roles = grouped(members).into_iter().map(|(name, users)| json!({ "name": name, "users": users }));
        return format!("{}\n", roles.collect::<Value>());
    }
    table(&["Role", "User"], 2.., &members.into_iter().map(|(role, user)| vec![role, user]).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_its_own_type_but_not_the_other_one() {
        assert_eq!(
            ["a", "Group:a", "User:a", "Group:"].map(|text| parse_role(text).ok()),
            [Some("a".into()), Some("a".into()), None, None]
        );
        assert_eq!([parse_user("User:CN=a").ok(), parse_user("Group:a").ok()], [Some("CN=a".into()), None]);
    }
}
