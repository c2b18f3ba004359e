//! Changes of ACLs, credentials and quotas in words, for the log. Secrets are not among them.

use coreline_cluster::controller::Outcome;
use coreline_cluster::controller::commands::{QuotaAlteration, RoleAlteration, ScramAlteration, SecurityCommand};
use coreline_security::Acl;
use coreline_security::protocol::Mechanism;

/// What a change is about, and what it does.
pub(super) type Words = (String, String);

/// Returns the name of a command's changes, and the words for each of its items. Those of deleted ACLs are in the
/// outcome: see [`deleted_acls`]. `None` if the command is not logged.
pub(super) fn in_words(command: &SecurityCommand) -> Option<(&'static str, Vec<Words>)> {
    match command {
        SecurityCommand::CreateAcls(acls) => Some(("ACL created", acls.iter().map(Acl::in_words).collect())),
        SecurityCommand::DeleteAcls(_) => Some(("ACL deleted", Vec::new())),
        SecurityCommand::AlterScram(all) => Some(("credential changed", all.iter().map(of_credential).collect())),
        SecurityCommand::AlterQuotas(all) => Some(("quota changed", all.iter().map(of_quota).collect())),
        SecurityCommand::AlterRole(RoleAlteration { role, users, are_members }) => {
            let done = if *are_members { "added" } else { "removed" };
            Some((
                "role changed",
                users.iter().map(|user| (format!("role {role}"), format!("User:{user} {done}"))).collect(),
            ))
        }
        // The id of a token is its user name. Its password is derived from a key, and is not here.
        SecurityCommand::StoreToken(token) => {
            Some(("token created", vec![of_token(&token.id, format!("for {}", token.owner))]))
        }
        SecurityCommand::SetTokenEnd { id, expires_ms } => {
            Some(("token expiry changed", vec![of_token(id, format!("expires_ms={expires_ms}"))]))
        }
        SecurityCommand::RemoveTokens(ids) => {
            Some(("token removed", ids.iter().map(|id| of_token(id, "removed".to_owned())).collect()))
        }
        SecurityCommand::RemoveEndedTokens { .. } => None,
    }
}

/// Returns the words for ACLs that were deleted.
pub(super) fn deleted_acls(outcome: &Outcome) -> Vec<Words> {
    match outcome {
        Outcome::DeletedAcls(found) => found.iter().flatten().map(Acl::in_words).collect(),
        _ => Vec::new(),
    }
}

fn of_token(id: &str, done: String) -> Words {
    (format!("delegation token {id}"), done)
}

fn of_credential(alteration: &ScramAlteration) -> Words {
    let done = if alteration.credential.is_some() { "set" } else { "removed" };
    (format!("user {}", alteration.user), format!("{} {done}", Mechanism::Scram(alteration.hash).name()))
}

fn of_quota(alteration: &QuotaAlteration) -> Words {
    let limits = alteration.limits.iter().map(|(key, limit)| match limit {
        Some(limit) => format!("{}={}", key.name(), limit.get()),
        None => format!("{} removed", key.name()),
    });
    (alteration.entity.to_string(), limits.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
    use coreline_security::protocol::ScramHash;
    use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
    use coreline_security::scram::ScramCredential;
    use coreline_security::{Principal, Secret};

    #[test]
    fn changes_are_told_without_secrets() {
        let acl = Acl {
            resource: ResourceKind::Topic,
            pattern: PatternKind::Prefixed,
            name: "orders".to_owned(),
            principal: Principal::user("alice"),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let words = |about: &str, what: &str| (about.to_owned(), what.to_owned());
        let of_acl = words("TOPIC PREFIXED orders", "ALLOW READ for User:alice from *");
        let created = in_words(&SecurityCommand::CreateAcls(vec![acl.clone()]));
        assert_eq!(created, Some(("ACL created", vec![of_acl.clone()])));
        assert_eq!(deleted_acls(&Outcome::DeletedAcls(vec![vec![], vec![acl]])), [of_acl]);

        let keys = || Secret::new(b"hidden".to_vec());
        let (stored_key, server_key) = (keys(), keys());
        let credential = Some(ScramCredential { salt: b"salt".to_vec(), stored_key, server_key, iterations: 4096 });
        let set = ScramAlteration { user: "alice".to_owned(), hash: ScramHash::Sha256, credential };
        let removed = ScramAlteration { credential: None, ..set.clone() };
        let (_, found) = in_words(&SecurityCommand::AlterScram(vec![set, removed])).expect("it is logged");
        assert_eq!(found, [words("user alice", "SCRAM-SHA-256 set"), words("user alice", "SCRAM-SHA-256 removed")]);

        let removed = in_words(&SecurityCommand::RemoveTokens(vec!["t".to_owned()]));
        assert_eq!(removed, Some(("token removed", vec![words("delegation token t", "removed")])));

        let entity = QuotaEntity {
            user: Some(EntityPart::Default),
            client_id: Some(EntityPart::Named("app".to_owned())),
            ip: None,
        };
        let limits = vec![(QuotaKey::ProducerByteRate, QuotaLimit::new(1000.0)), (QuotaKey::ConsumerByteRate, None)];
        let (_, found) = in_words(&SecurityCommand::AlterQuotas(vec![QuotaAlteration { entity, limits }])).unwrap();
        let about = "user (default), client-id app";
        assert_eq!(found, [words(about, "producer_byte_rate=1000, consumer_byte_rate removed")]);
    }
}
