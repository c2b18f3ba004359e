//! Everything that is found out about a plan before its first change.

use super::cluster::Cluster;
use super::{min_in_sync, requests};
use crate::accept_loss_check::{self, Losses};
use crate::setting::settings_of_a_broker;
use coreline_client::topic_changes::Mode;
use coreline_client::users::random_salt;
use coreline_client::{Admin, failed_or_not_coreline};
use coreline_config::changes_that_delete_records::{Changes, Cut, decides};
use coreline_config::{Source, keys};
use coreline_connection::{Client, ConnectOptions};
use coreline_desired_state::lockout_and_exposure_checks::{Rights, User, dormant_denial};
use coreline_desired_state::plan::{Edits, Plan};
use coreline_desired_state::state::{File, Item, Problem, State};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_security::Principal;
use coreline_security::acl_binding::Operation;
use coreline_security::acl_mistakes;
use coreline_security::roles::ENABLE;
use std::net::SocketAddr;

/// The consequences of a plan.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// With any of these, nothing is changed.
    pub(super) problems: Vec<Problem>,
    pub(super) warnings: Vec<Problem>,
    pub(super) losses: Losses,
    /// Where `min.insync.replicas` gets lower.
    pub(super) lowered: Vec<String>,
    pub(super) exposures: Vec<String>,
}

/// Checks a plan that leads from the state `now` to a file. `named` is the user's principal, if the command line has it.
pub(super) fn check(
    cluster: &mut Cluster,
    (file, now): (&File, &State),
    plan: &Plan,
    named: Option<&Principal>,
) -> Result<Findings, Error> {
    let mut found = Findings { problems: plan.problems.clone(), ..Findings::default() };
    if now.acls.is_none() && file.state.acls.as_ref().is_some_and(|acls| !acls.is_empty()) {
        let why = "the cluster has no authorizer: set authorizer.class.name on all nodes, or remove the section acls";
        found.problems.push(file.problem(&Item::Section("acls"), why));
    }
    if now.roles.is_none() && file.state.roles.as_ref().is_some_and(|roles| !roles.is_empty()) {
        found.problems.push(file.problem(&Item::Section("roles"), "Kafka has no roles: remove the section roles"));
    }
    found.problems.extend(requests::send(&mut cluster.client, file, plan, Mode::ValidateOnly)?);
    found.losses = losses(cluster, plan)?;
    found.lowered = min_in_sync::lowered(cluster, plan)?;

    let rights = Rights::of(now, cluster.are_groups_on == Some(true));
    let are_groups_off = cluster.are_groups_on.is_some() && !rights.are_groups_on_after(plan);
    for acl in file.state.acls.iter().flatten() {
        let problem = |why: String| file.problem(&Item::Acl(acl.clone()), why);
        match acl_mistakes::check(acl) {
            Err(why) if plan.added_acls.contains(acl) => found.problems.push(problem(why.into_message())),
            // An export of the cluster must stay applicable.
            Err(why) => found.warnings.push(problem(why.into_message())),
            Ok(()) => match dormant_denial(acl).filter(|_| are_groups_off) {
                Some(why) if plan.added_acls.contains(acl) => {
                    found.exposures.push(format!("adds a denial without effect: {why}"));
                }
                dormant => found.warnings.extend(dormant.map(problem)),
            },
        }
    }
    if are_groups_off && !plan.added_members.is_empty() {
        let why = format!("roles have no effect without the setting {ENABLE}: true");
        found.warnings.push(file.problem(&Item::Section("roles"), why));
    }
    let changes_acls = plan.added_acls.len() + plan.removed_acls.len() > 0;
    let changes_roles = plan.added_members.len() + plan.removed_members.len() > 0 || plan.settings.contains_key(ENABLE);
    if now.acls.is_some() && (changes_acls || changes_roles) {
        found.exposures.extend(rights.exposures(plan));
        let section = Item::Section(if changes_acls { "acls" } else { "roles" });
        found.problems.extend(refusal_of_rights(cluster, &rights, plan, named)?.map(|why| file.problem(&section, why)));
    }
    Ok(found)
}

fn losses(cluster: &mut Cluster, plan: &Plan) -> Result<Losses, Error> {
    let values = |edits: &Edits| -> Changes { edits.iter().map(|(key, edit)| (key.clone(), edit.to.clone())).gather() };
    let of_topics = plan.topic_settings.iter().map(|(name, edits)| (name.clone(), values(edits))).gather();
    let mut cuts = accept_loss_check::cuts(
        &mut cluster.client,
        of_topics,
        (Source::DynamicDefaultBroker, &values(&plan.settings)),
    )?;
    cuts.extend(plan.deleted_topics.iter().map(|name| (name.clone(), Cut::ALL)));
    let mut losses = accept_loss_check::count(&cluster.access, &cuts)?;
    if plan.settings.keys().any(|key| decides(key)) && !accept_loss_check::sees_all_topics(&mut cluster.client)? {
        losses.insert(accept_loss_check::HIDDEN.to_owned(), None);
    }
    Ok(losses)
}

/// Says why the user may not change the rights as planned. The APIs for ACLs cannot validate a request.
fn refusal_of_rights(
    cluster: &mut Cluster,
    rights: &Rights,
    plan: &Plan,
    named: Option<&Principal>,
) -> Result<Option<String>, Error> {
    if !Admin::new(&mut cluster.client).allowed_on_cluster()?.includes(Operation::Alter) {
        return Ok(Some("changing ACLs or roles needs the Alter permission on the cluster".to_owned()));
    }
    let user = user(cluster, named)?;
    Ok(rights.locked_out(plan, &user).map(|who| {
        let remedy = "keep an ACL that allows it Alter on the cluster and none that denies it, or run the command as a super user";
        match &user.principal {
            Some(own) if *own == who => format!("this would lock out your own user {who}: {remedy}"),
            Some(_) => format!("this would lock out {who}, to which you may belong: {remedy}"),
            None => format!("this would lock out {who}, which may be you: name your own user with --principal"),
        }
    }))
}

fn user(cluster: &mut Cluster, named: Option<&Principal>) -> Result<User, Error> {
    let mut user = User { super_users: Some(Vec::new()), ..User::default() };
    // A super user may read the settings. Kafka lists those of its authorizer only if they are set, and hides their values.
    if let Some(mut settings) = settings_of_a_broker(&cluster.access) {
        let mut value = |key: &str| settings.remove(key).unwrap_or(Some(String::new()));
        user.super_users = value(keys::SUPER_USERS.name)
            .map(|all| all.split(';').filter_map(|one| Principal::parse(one.trim())).collect());
        user.is_open =
            value(keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name).map(|text| text.trim().eq_ignore_ascii_case("true"));
    }
    if cluster.is_coreline()? {
        // Only the broker knows what it has made of a certificate or a token, and from which address it sees the client.
        let client_id = format!("coreline-apply-{}", hex::encode(random_salt()?));
        let options = ConnectOptions { client_id: client_id.clone(), ..cluster.access.options.clone() };
        let mut client = Client::connect(&cluster.access.servers, options)?;
        let found = Admin::new(&mut client).describe_connections(&client_id).map_err(failed_or_not_coreline)?;
        if let Some(own) = found.connections.first() {
            user.principal = Principal::parse(&own.principal);
            user.address = own.address.parse().ok().map(|address: SocketAddr| address.ip().to_canonical());
        }
    }
    let security = &cluster.access.options.security;
    let anonymous = (security.login.is_none() && security.tls.is_none()).then(Principal::anonymous);
    user.principal = user.principal.or(named.cloned()).or(anonymous);
    Ok(user)
}
