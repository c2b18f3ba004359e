//! AlterUserScramCredentials: stores what proves that a client knows a user's password, and removes it. The rules are
//! those of Kafka's `ScramControlManager`.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{ScramAlteration, SecurityCommand};
use coreline_cluster::controller::security::ScramUsers;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_config::BrokerConfig;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::{ITERATIONS, ScramCredential};
use coreline_security::{Mechanism, Resource, Secret};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// How long to wait for the newest metadata: another node may have stored the credential that is to be removed.
const NEWEST_WITHIN_MS: i32 = 30_000;
/// The longest salt. Kafka's tools make 26 bytes.
const SALT_BYTES_MAX: usize = 1024;

/// The result for each user: the change to make, or why it is refused.
type Users = BTreeMap<String, Result<ScramAlteration, CommandError>>;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let results = match alter(node, &request).await {
        Ok(results) => results,
        Err(error) => {
            let deleted = request.deletions.iter().map(|deletion| &deletion.name);
            let names = deleted.chain(request.upsertions.iter().map(|upsertion| &upsertion.name));
            names.map(|name| (name.to_string(), Err(error.clone()))).gather()
        }
    };
    let results = results.into_iter().map(|(user, result)| {
        let (code, message) = match result {
            Ok(()) => (ErrorCode::None, None),
            Err(error) => (error.code, Some(text(&error.message))),
        };
        AlterUserScramCredentialsResult::default()
            .with_user(text(&user))
            .with_error_code(code.code())
            .with_error_message(message)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Returns the result for each user, by name. The error is for all of them.
async fn alter(
    node: &MetadataAccess<'_>,
    request: &AlterUserScramCredentialsRequest,
) -> Result<BTreeMap<String, Result<(), CommandError>>, CommandError> {
    let may = node.rights.check(Operation::Alter, Resource::Cluster);
    may.map_err(|code| CommandError::new(code, code.text()))?;
    let image = node.newest_image(NEWEST_WITHIN_MS).await?;
    let mut results = BTreeMap::new();
    let (mut users, mut alterations) = (Vec::new(), Vec::new());
    for (user, checked) in check_all(request, &image.security.scram) {
        match checked.and_then(|alteration| keep_own_login(alteration, node.config)) {
            Ok(alteration) => {
                users.push(user);
                alterations.push(alteration);
            }
            Err(error) => drop(results.insert(user, Err(error))),
        }
    }
    if !alterations.is_empty() {
        let command = Command::Security(SecurityCommand::AlterScram(alterations));
        match node.controller.submit(command).await? {
            Outcome::Items(items) => results.extend(users.into_iter().zip(items)),
            other => unreachable!("expected a result for each user, got {other:?}"),
        }
    }
    Ok(results)
}

/// Checks all changes. A user may be named once: the first error counts, and a second change is one.
fn check_all(request: &AlterUserScramCredentialsRequest, known: &ScramUsers) -> Users {
    let deletions = request.deletions.iter().map(|deletion| (&deletion.name, check_deletion(deletion, known)));
    let upsertions = request.upsertions.iter().map(|upsertion| (&upsertion.name, check_upsertion(upsertion)));
    let mut users = Users::new();
    for (name, checked) in deletions.chain(upsertions) {
        match users.entry(name.to_string()) {
            Entry::Vacant(user) => {
                user.insert(checked);
            }
            Entry::Occupied(mut user) if user.get().is_ok() => {
                let message = "A user credential cannot be altered twice in the same request";
                *user.get_mut() = Err(CommandError::new(ErrorCode::DuplicateResource, message));
            }
            Entry::Occupied(_) => {}
        }
    }
    users
}

fn check_deletion(deletion: &ScramCredentialDeletion, known: &ScramUsers) -> Result<ScramAlteration, CommandError> {
    let (user, hash) = check_user(&deletion.name, deletion.mechanism)?;
    let key = (user, hash);
    if !known.contains_key(&key) {
        let message = "Attempt to delete a user credential that does not exist";
        return Err(CommandError::new(ErrorCode::ResourceNotFound, message));
    }
    Ok(ScramAlteration { user: key.0, hash, credential: None })
}

/// Refuses to delete the credential of the nodes. Their connections would end, and without those it could not be created again.
pub(super) fn keep_own_login(
    alteration: ScramAlteration,
    config: &BrokerConfig,
) -> Result<ScramAlteration, CommandError> {
    let ScramAlteration { user, hash, credential } = &alteration;
    let mut logins = [&config.to_brokers, &config.to_controllers].into_iter().filter_map(|to| to.login.as_ref());
    if credential.is_none() && logins.any(|login| login.user == *user && login.mechanism == Mechanism::Scram(*hash)) {
        let message = format!(
            "Node {} authenticates to other nodes as {user:?} by {}: restart the nodes with another user in sasl.jaas.config first",
            config.node_id,
            hash.name()
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(alteration)
}

fn check_upsertion(upsertion: &ScramCredentialUpsertion) -> Result<ScramAlteration, CommandError> {
    let unacceptable = |message: &str| Err(CommandError::new(ErrorCode::UnacceptableCredential, message));
    let (user, hash) = check_user(&upsertion.name, upsertion.mechanism)?;
    let ScramCredentialUpsertion { salt, salted_password, .. } = upsertion;
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    if iterations < *ITERATIONS.start() {
        return unacceptable("Too few iterations");
    }
    if iterations > *ITERATIONS.end() {
        return unacceptable("Too many iterations");
    }
    if salt.is_empty() || salt.len() > SALT_BYTES_MAX {
        return unacceptable("The salt must be neither empty nor too long");
    }
    if let Err(why) = hash.check_salted(salted_password) {
        return unacceptable(why.message());
    }
    let salted_password = Secret::new(salted_password.to_vec());
    let credential = ScramCredential::from_salted(hash, &salted_password, salt.to_vec(), iterations);
    Ok(ScramAlteration { user, hash, credential: Some(credential) })
}

fn check_user(name: &str, mechanism: i8) -> Result<(String, ScramHash), CommandError> {
    if name.is_empty() {
        return Err(CommandError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"));
    }
    match ScramHash::from_code(mechanism) {
        Some(hash) => Ok((name.to_owned(), hash)),
        None => Err(CommandError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism")),
    }
}
