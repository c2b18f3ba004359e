//! Commands about ACLs, roles, credentials of SCRAM, quotas and delegation tokens. The handler of the request has checked the
//! form; what depends on the metadata is checked here.

use super::{CommandError, Evaluated, Outcome};
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;
use crate::controller::security::SecurityChange;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::roles::USERS_MAX;
use coreline_security::delegation_token::DelegationToken;
use coreline_security::protocol::ScramHash;
use coreline_security::quota::{QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::roles::{GROUPS_MAX, check_membership};
use coreline_security::scram::ScramCredential;
use coreline_security::{Acl, AclFilter, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most ACLs that filters may find, all together, if they are to be deleted. As in Kafka.
const DELETED_ACLS_MAX: usize = 10_000;
/// The most ACLs that filters may examine, all together. One that finds nothing may examine all, and other changes wait.
const EXAMINED_ACLS_MAX: usize = 5_000_000;

/// A change of the credentials of one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramAlteration {
    /// The user's name.
    pub user: String,
    /// The hash function that the credential is for.
    pub hash: ScramHash,
    /// The new credential; `None` removes it.
    pub credential: Option<ScramCredential>,
}

/// A change of the quotas of one entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaAlteration {
    /// Whom they are for.
    pub entity: QuotaEntity,
    /// The new limits; `None` removes one.
    pub limits: Vec<(QuotaKey, Option<QuotaLimit>)>,
}

/// A change of the members of one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleAlteration {
    /// The role.
    pub role: String,
    /// The names of the users.
    pub users: Vec<String>,
    /// True to add them, false to remove them.
    pub are_members: bool,
}

impl RoleAlteration {
    /// Checks that the change can be made for all its users.
    ///
    /// # Errors
    /// A name is invalid, or a limit would be exceeded.
    pub fn check(&self, image: &ClusterImage) -> Result<(), CommandError> {
        let invalid = |message| CommandError::new(ErrorCode::InvalidRequest, message);
        if !(1..=USERS_MAX).contains(&self.users.len()) {
            return Err(invalid(format!(
                "Expected 1 to {USERS_MAX} users in a request, but got {}.",
                self.users.len()
            )));
        }
        for user in &self.users {
            check_membership(&self.role, user).map_err(|why| invalid(why.into_message()))?;
            let roles = image.security.acls.roles().of_user(user);
            if self.are_members && roles.names().len() >= GROUPS_MAX && !roles.contains(&self.role) {
                let message =
                    format!("User {user} has {GROUPS_MAX} roles, which is the limit. Remove it from one first.");
                return Err(CommandError::new(ErrorCode::PolicyViolation, message));
            }
        }
        Ok(())
    }
}

/// A command about security.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurityCommand {
    /// Create ACLs. One that exists already stays.
    CreateAcls(Vec<Acl>),
    /// Delete the ACLs that these filters find. The outcome lists them, or refuses all filters if there are too many.
    DeleteAcls(Vec<AclFilter>),
    /// Change credentials of SCRAM.
    AlterScram(Vec<ScramAlteration>),
    /// Change quotas. What is so already stays.
    AlterQuotas(Vec<QuotaAlteration>),
    /// Add users to a role or remove them, all or none. What is so already stays.
    AlterRole(RoleAlteration),
    /// Store a new delegation token.
    StoreToken(DelegationToken),
    /// Change when a delegation token ends. One that was removed meanwhile does not come back.
    SetTokenEnd {
        /// The token's id.
        id: String,
        /// When it ends, in milliseconds since the Unix epoch.
        expires_ms: i64,
    },
    /// Remove delegation tokens, by their ids.
    RemoveTokens(Vec<String>),
    /// Remove all delegation tokens that have ended.
    RemoveEndedTokens {
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
    },
}

/// Returns the records of a command, and its outcome: one result for each item, in their order.
pub(super) fn evaluate(image: &ClusterImage, command: &SecurityCommand) -> Evaluated {
    let security = &image.security;
    let all = |changes: Vec<SecurityChange>, items: usize| -> Evaluated {
        (changes.into_iter().map(MetadataRecord::Security).collect(), Outcome::Items(vec![Ok(()); items]))
    };
    match command {
        SecurityCommand::CreateAcls(acls) => {
            let new: BTreeSet<&Acl> = acls.iter().filter(|acl| !security.acls.contains(acl)).gather();
            let changes = new.into_iter().map(|acl| SecurityChange::Acl { acl: acl.clone(), exists: true });
            all(changes.collect(), acls.len())
        }
        SecurityCommand::DeleteAcls(filters) => delete_acls(image, filters),
        SecurityCommand::AlterScram(alterations) => alter_scram(image, alterations),
        SecurityCommand::AlterQuotas(alterations) => {
            let changes = alterations.iter().flat_map(|QuotaAlteration { entity, limits }| {
                let there = security.quotas.of(entity);
                let is_new = move |(key, limit): &&(QuotaKey, Option<QuotaLimit>)| {
                    there.and_then(|limits| limits.get(key)) != limit.as_ref()
                };
                limits.iter().filter(is_new).map(move |(key, limit)| SecurityChange::Quota {
                    entity: entity.clone(),
                    key: *key,
                    limit: *limit,
                })
            });
            all(changes.collect(), alterations.len())
        }
        SecurityCommand::AlterRole(alteration @ RoleAlteration { role, users, are_members }) => {
            if let Err(error) = alteration.check(image) {
                return (Vec::new(), Outcome::Items(vec![Err(error); users.len().max(1)]));
            }
            let is_new = |user: &&String| security.acls.roles().of_user(user).contains(role) != *are_members;
            let change = |user: &String| SecurityChange::Membership {
                role: role.clone(),
                user: user.clone(),
                exists: *are_members,
            };
            all(users.iter().filter(is_new).map(change).collect(), users.len())
        }
        SecurityCommand::StoreToken(token) => all(vec![SecurityChange::Token(token.clone())], 1),
        SecurityCommand::SetTokenEnd { id, expires_ms } => match security.tokens.get(id) {
            Some(token) => {
                let token = DelegationToken { expires_ms: *expires_ms, ..token.clone() };
                all(vec![SecurityChange::Token(token)], 1)
            }
            None => {
                let code = ErrorCode::DelegationTokenNotFound;
                (Vec::new(), Outcome::Items(vec![Err(CommandError::new(code, code.text()))]))
            }
        },
        SecurityCommand::RemoveEndedTokens { now_ms } => {
            let ended = security.tokens.iter().filter(|(_, token)| token.has_ended(*now_ms));
            all(ended.map(|(id, _)| SecurityChange::TokenRemoved { id: id.clone() }).collect(), 0)
        }
        SecurityCommand::RemoveTokens(ids) => {
            let known = ids.iter().filter(|id| security.tokens.contains_key(*id));
            all(known.map(|id| SecurityChange::TokenRemoved { id: id.clone() }).collect(), ids.len())
        }
    }
}

/// Gives the cluster its secret about users who do not exist, if one of these records brings the first user of SCRAM.
pub(super) fn add_unknown_users_secret(
    image: &ClusterImage,
    records: &mut Vec<MetadataRecord>,
    random: &mut dyn FnMut() -> u64,
) {
    let is_user = |record: &MetadataRecord| {
        matches!(record, MetadataRecord::Security(SecurityChange::Scram { credential: Some(_), .. }))
    };
    if image.security.unknown_users_secret.is_none() && records.iter().any(is_user) {
        let secret: Vec<u8> = (0..4).flat_map(|_| random().to_ne_bytes()).collect();
        records.push(MetadataRecord::Security(SecurityChange::UnknownUsersSecret(Secret::new(secret))));
    }
}

/// Evaluates [`SecurityCommand::DeleteAcls`]. A filter may examine all ACLs. It needs no [`Context`](super::Context), so
/// that another thread can do it.
pub fn delete_acls(image: &ClusterImage, filters: &[AclFilter]) -> (Vec<MetadataRecord>, Outcome) {
    let mut found: Vec<Vec<Acl>> = Vec::with_capacity(filters.len());
    let refuse = |message: String| -> Evaluated {
        let error = CommandError::new(ErrorCode::InvalidRequest, message);
        (Vec::new(), Outcome::Items(vec![Err(error); filters.len()]))
    };
    let (mut left, mut examined) = (DELETED_ACLS_MAX, 0);
    for (count, acls) in image.security.acls.find_each(filters) {
        let Some(after) = left.checked_sub(acls.len()) else {
            return refuse(format!("Cannot remove more than {DELETED_ACLS_MAX} acls in a single delete operation."));
        };
        examined += count;
        if examined > EXAMINED_ACLS_MAX {
            return refuse(format!(
                "The filters examine more than {EXAMINED_ACLS_MAX} ACLs. Send fewer, or name resources and principals."
            ));
        }
        left = after;
        found.push(acls.into_iter().cloned().collect());
    }
    let deleted: BTreeSet<&Acl> = found.iter().flatten().gather();
    let change = |acl: &Acl| SecurityChange::Acl { acl: acl.clone(), exists: false };
    let records = deleted.into_iter().map(change).map(MetadataRecord::Security).collect();
    (records, Outcome::DeletedAcls(found))
}

fn alter_scram(image: &ClusterImage, alterations: &[ScramAlteration]) -> Evaluated {
    let (mut records, mut results) = (Vec::new(), Vec::with_capacity(alterations.len()));
    for ScramAlteration { user, hash, credential } in alterations {
        if credential.is_none() && !image.security.scram.contains_key(&(user.clone(), *hash)) {
            let message = "Attempt to delete a user credential that does not exist";
            results.push(Err(CommandError::new(ErrorCode::ResourceNotFound, message)));
            continue;
        }
        let (user, credential) = (user.clone(), credential.clone());
        records.push(MetadataRecord::Security(SecurityChange::Scram { user, hash: *hash, credential }));
        results.push(Ok(()));
    }
    (records, Outcome::Items(results))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::Principal;
    use coreline_security::acl_binding::{Operation, PatternFilter, PatternKind, Permission, ResourceKind};
    use coreline_security::quota::EntityPart;

    fn acl(topic: &str) -> Acl {
        Acl {
            resource: ResourceKind::Topic,
            pattern: PatternKind::Literal,
            name: topic.to_owned(),
            principal: Principal::user("alice"),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    fn carry_out(image: &mut ClusterImage, command: SecurityCommand) -> (usize, Outcome) {
        let (records, outcome) = evaluate(image, &command);
        records.iter().for_each(|record| image.apply(record));
        (records.len(), outcome)
    }

    #[test]
    fn acls_are_created_once_and_deleted_by_filters() {
        let mut image = ClusterImage::default();
        let both = || SecurityCommand::CreateAcls(vec![acl("a"), acl("b"), acl("a")]);
        assert_eq!(carry_out(&mut image, both()), (2, Outcome::Items(vec![Ok(()); 3])));
        assert_eq!(carry_out(&mut image, both()).0, 0, "they exist");
        let named = |name: Option<&str>| AclFilter {
            resource: None,
            pattern: PatternFilter::Any,
            name: name.map(str::to_owned),
            principal: None,
            host: None,
            operation: None,
            permission: None,
        };
        let deleted = carry_out(&mut image, SecurityCommand::DeleteAcls(vec![named(Some("b")), named(None)]));
        assert_eq!(deleted, (2, Outcome::DeletedAcls(vec![vec![acl("b")], vec![acl("a"), acl("b")]])));
        assert_eq!(image, ClusterImage::default());
    }

    #[test]
    fn a_role_changes_for_all_named_users_or_for_none() {
        let mut image = ClusterImage::default();
        let alter = |image: &mut ClusterImage, role: &str, users: &[&str], are_members| {
            let (role, users) = (role.to_owned(), users.iter().map(|user| (*user).to_owned()).collect());
            let (records, outcome) =
                evaluate(image, &SecurityCommand::AlterRole(RoleAlteration { role, users, are_members }));
            records.iter().for_each(|record| image.apply(record));
            let Outcome::Items(results) = outcome else { panic!("{outcome:?}") };
            (records.len(), results[0].clone().map_err(|error| error.code))
        };
        assert_eq!(alter(&mut image, "r", &["a", "*"], true), (0, Err(ErrorCode::InvalidRequest)));
        assert_eq!(alter(&mut image, "r", &[], true), (0, Err(ErrorCode::InvalidRequest)));
        assert_eq!(alter(&mut image, "r", &["a"], true), (1, Ok(())));
        assert_eq!(alter(&mut image, "r", &["a", "b"], true), (1, Ok(())));
        (1..GROUPS_MAX).for_each(|role| assert_eq!(alter(&mut image, &role.to_string(), &["a"], true), (1, Ok(()))));
        assert_eq!(alter(&mut image, "s", &["b", "a"], true), (0, Err(ErrorCode::PolicyViolation)));
        assert_eq!(alter(&mut image, "r", &["a", "c"], false), (1, Ok(())));
        let (resource, name) =
            (crate::controller::ConfigResource::Broker(None), coreline_security::roles::ENABLE.to_owned());
        image.apply(&MetadataRecord::ConfigChanged { resource, name, value: Some("true".to_owned()) });
        let restored = ClusterImage::from_snapshot(image.index, image.to_records());
        assert!(restored.security == image.security && restored.security.acls.roles().are_enabled());
    }

    #[test]
    fn a_token_that_was_removed_does_not_come_back() {
        let alice = Principal::user("alice");
        let token = |id: &str, expires_ms| DelegationToken {
            id: id.to_owned(),
            owner: alice.clone(),
            requester: alice.clone(),
            renewers: Vec::new(),
            groups: Default::default(),
            issued_ms: 0,
            expires_ms,
            max_ms: 100,
        };
        let mut image = ClusterImage::default();
        let done = || Outcome::Items(vec![Ok(())]);
        for new in [token("a", 10), token("b", 20), token("c", 30)] {
            assert_eq!(carry_out(&mut image, SecurityCommand::StoreToken(new)), (1, done()));
        }
        let renew = |id: &str| SecurityCommand::SetTokenEnd { id: id.to_owned(), expires_ms: 50 };
        assert_eq!(carry_out(&mut image, renew("a")), (1, done()));
        let (records, _) = carry_out(&mut image, SecurityCommand::RemoveEndedTokens { now_ms: 25 });
        let left = |image: &ClusterImage| image.security.tokens.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>();
        assert_eq!((records, left(&image)), (1, vec!["a".to_owned(), "c".to_owned()]));
        assert_eq!(carry_out(&mut image, SecurityCommand::RemoveTokens(vec!["a".to_owned()])), (1, done()));
        let Outcome::Items(results) = carry_out(&mut image, renew("a")).1 else { panic!("one result") };
        assert!(results[0].as_ref().is_err_and(|error| error.code == ErrorCode::DelegationTokenNotFound));
        assert_eq!(left(&image), ["c"]);
    }

    #[test]
    fn only_quotas_that_differ_are_written() {
        let entity = QuotaEntity { user: Some(EntityPart::Default), ..QuotaEntity::default() };
        let alter = |limits: &[(QuotaKey, f64)]| {
            let limits = limits.iter().map(|(key, value)| (*key, QuotaLimit::new(*value))).collect();
            SecurityCommand::AlterQuotas(vec![QuotaAlteration { entity: entity.clone(), limits }])
        };
        let mut image = ClusterImage::default();
        let (bytes, percent) = (QuotaKey::ProducerByteRate, QuotaKey::RequestPercentage);
        // Zero removes a limit.
        let table = [
            (alter(&[(bytes, 0.0)]), 0),
            (alter(&[(bytes, 1.0), (percent, 2.0)]), 2),
            (alter(&[(bytes, 1.0), (percent, 3.0)]), 1),
            (alter(&[(bytes, 0.0), (percent, 0.0)]), 2),
        ];
        for (command, records) in table {
            assert_eq!(carry_out(&mut image, command), (records, Outcome::Items(vec![Ok(())])));
        }
        assert_eq!(image, ClusterImage::default());
    }

    #[test]
    fn filters_examine_a_limited_number_of_acls() {
        let mut image = ClusterImage::default();
        carry_out(&mut image, SecurityCommand::CreateAcls((0..5000).map(|topic| acl(&topic.to_string())).collect()));
        let (resource, pattern, name, principal) = (None, PatternFilter::Any, None, None);
        let (host, operation, permission) = (None, Some(Operation::Write), None);
        let in_vain = AclFilter { resource, pattern, name, principal, host, operation, permission };
        let mut filters = vec![in_vain.clone(); EXAMINED_ACLS_MAX / 5000];
        filters.insert(0, AclFilter { name: Some("7".to_owned()), operation: None, ..in_vain });
        let (records, outcome) = delete_acls(&image, &filters);
        let Outcome::Items(results) = outcome else { panic!("expected that the filters are refused") };
        assert_eq!((records.len(), results.len()), (0, filters.len()));
        assert!(results[0].as_ref().is_err_and(|error| error.message.contains("examine more than")));
    }

    #[test]
    fn a_command_deletes_a_limited_number_of_acls() {
        let mut image = ClusterImage::default();
        let all = (0..=DELETED_ACLS_MAX).map(|topic| acl(&topic.to_string())).collect();
        carry_out(&mut image, SecurityCommand::CreateAcls(all));
        let delete = |operation| {
            let (resource, pattern, name, principal) = (None, PatternFilter::Any, None, None);
            let (host, permission) = (None, None);
            AclFilter { resource, pattern, name, principal, host, operation, permission }
        };
        let both = SecurityCommand::DeleteAcls(vec![delete(Some(Operation::Write)), delete(None)]);
        let (records, outcome) = carry_out(&mut image, both);
        let Outcome::Items(results) = outcome else { panic!("expected that the filters are refused") };
        assert_eq!((records, results.len()), (0, 2));
        assert!(results[0].as_ref().is_err_and(|error| error.message.contains("more than 10000 acls")));
        let one = AclFilter { name: Some("7".to_owned()), ..delete(None) };
        carry_out(&mut image, SecurityCommand::DeleteAcls(vec![one]));
        assert_eq!(carry_out(&mut image, SecurityCommand::DeleteAcls(vec![delete(None)])).0, DELETED_ACLS_MAX);
    }

    #[test]
    fn the_first_user_brings_a_secret_that_stays() {
        let credential = Some(ScramCredential::from_salted(ScramHash::Sha256, &Secret::new("s"), vec![1], 4096));
        let (user, hash) = ("a".to_owned(), ScramHash::Sha256);
        let set = SecurityCommand::AlterScram(vec![ScramAlteration { user: user.clone(), hash, credential }]);
        let delete = SecurityCommand::AlterScram(vec![ScramAlteration { user, hash, credential: None }]);
        let mut image = ClusterImage::default();
        let mut number = 0;
        let mut run = |command: &SecurityCommand| {
            let (mut records, _) = evaluate(&image, command);
            add_unknown_users_secret(&image, &mut records, &mut || {
                number += 1;
                number
            });
            records.iter().for_each(|record| image.apply(record));
            (records.len(), image.security.unknown_users_secret.clone())
        };
        assert_eq!(run(&SecurityCommand::CreateAcls(vec![acl("a")])), (1, None), "nobody can log in by SCRAM");
        let (records, secret) = run(&set);
        let expected: Vec<u8> = [1_u64, 2, 3, 4].iter().flat_map(|number| number.to_ne_bytes()).collect();
        assert!(records == 2 && secret.as_ref().is_some_and(|secret| secret.is(&expected)));
        for command in [set, delete] {
            assert_eq!(run(&command), (1, secret.clone()));
        }
    }

    #[test]
    fn only_a_credential_that_exists_can_be_deleted() {
        let delete = ScramAlteration { user: "a".to_owned(), hash: ScramHash::Sha256, credential: None };
        let (records, outcome) = evaluate(&ClusterImage::default(), &SecurityCommand::AlterScram(vec![delete]));
        let Outcome::Items(results) = outcome else { panic!("expected a result for each item") };
        assert!(
            records.is_empty() && results[0].as_ref().is_err_and(|error| error.code == ErrorCode::ResourceNotFound)
        );
    }
}
