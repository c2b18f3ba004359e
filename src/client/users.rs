//! The users who authenticate by SCRAM. Passwords are salted and hashed here: they are never sent.

use super::{Admin, check_code, refused_with_reason, str_bytes};
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_security::Secret;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::{ITERATIONS, salted_password};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use ring::rand::{SecureRandom, SystemRandom};
use std::num::NonZeroU32;

/// The size of the longest password.
pub const PASSWORD_BYTES_MAX: usize = 4096;

/// The hash function and the iterations of each credential of a user. A newer broker may know other functions.
pub type Credentials = Vec<(Option<ScramHash>, i32)>;

/// A user with its credentials, or with an error code and a message.
pub type DescribedUser = (String, Result<Credentials, (i16, Option<String>)>);

/// Returns the mechanisms that are `named`, each once; without any, those of the `known` credentials, or all for a
/// new user.
pub fn chosen(named: &[ScramHash], known: &Credentials) -> Vec<ScramHash> {
    let is_known = |hash: &ScramHash| known.iter().any(|(known, _)| *known == Some(*hash));
    let is_chosen =
        |hash: &ScramHash| if named.is_empty() { known.is_empty() || is_known(hash) } else { named.contains(hash) };
    ScramHash::ALL.iter().copied().filter(is_chosen).collect()
}

/// Fills bytes from the system's random number generator.
pub fn fill_randomly(bytes: &mut [u8]) -> Result<(), Error> {
    SystemRandom::new().fill(bytes).map_err(|_| "the system's random number generator failed".into())
}

/// Returns random bytes that make equal passwords look different.
pub fn random_salt() -> Result<Vec<u8>, Error> {
    let mut salt = vec![0; 24];
    fill_randomly(&mut salt)?;
    Ok(salt)
}

impl Admin<'_> {
    /// Returns the credentials of those of these users that exist; of all users if none is named.
    pub fn credentials_of(&mut self, names: &[String]) -> Result<Vec<DescribedUser>, Error> {
        let users = names.iter().map(|name| UserName::default().with_name(str_bytes(name))).collect();
        let request = DescribeUserScramCredentialsRequest::default().with_users((!names.is_empty()).then_some(users));
        let response = self.client.call(&request)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        let existing = response.results.iter().filter(|found| found.error_code != ErrorCode::ResourceNotFound.code());
        let users = existing.map(|found| {
            let credentials =
                found.credential_infos.iter().map(|info| (ScramHash::from_code(info.mechanism), info.iterations));
            let error = || (found.error_code, found.error_message.as_deref().map(str::to_owned));
            (found.user.to_string(), if found.error_code == 0 { Ok(credentials.collect()) } else { Err(error()) })
        });
        Ok(users.collect())
    }

    /// Sets and deletes credentials of a user. Each new one has its iterations and its password.
    pub fn change_credentials(
        &mut self,
        user: &str,
        set: &[(ScramHash, NonZeroU32, Secret)],
        delete: &[ScramHash],
    ) -> Result<(), Error> {
        let mut upsertions = Vec::with_capacity(set.len());
        for (hash, iterations, password) in set {
            let salt = random_salt()?;
            let salted = salted_password(*hash, password, &salt, *iterations);
            let upsertion = ScramCredentialUpsertion::default()
                .with_name(str_bytes(user))
                .with_mechanism(hash.code())
                .with_iterations(i32::try_from(iterations.get()).unwrap_or(i32::MAX))
                .with_salt(salt.into())
                .with_salted_password(salted.expose().to_vec().into());
            upsertions.push(upsertion);
        }
        let deletion =
            |hash: ScramHash| ScramCredentialDeletion::default().with_name(str_bytes(user)).with_mechanism(hash.code());
        let deletions = delete.iter().copied().map(deletion).collect();
        let request = AlterUserScramCredentialsRequest::default().with_deletions(deletions).with_upsertions(upsertions);
        let response = self.client.call(&request)?;
        response.results.iter().try_for_each(|r| check_code(r.error_code, r.error_message.as_ref()))
    }

    /// Returns these users, or all if none is named. Fails if the credentials of one cannot be described.
    pub fn users(&mut self, names: &[String]) -> Result<Vec<(String, Credentials)>, Error> {
        let checked = |(name, found): DescribedUser| match found {
            Ok(credentials) => Ok((name, credentials)),
            Err((code, message)) => Err(refused_with_reason(code, message.as_deref())),
        };
        self.credentials_of(names)?.into_iter().map(checked).collect()
    }

    /// Returns the credentials of a user; `None` if there is no such user.
    pub fn credentials(&mut self, name: &String) -> Result<Option<Credentials>, Error> {
        Ok(self.users(std::slice::from_ref(name))?.pop().map(|(_, credentials)| credentials))
    }

    /// Deletes the credentials of a user for these mechanisms.
    pub fn delete_credentials(&mut self, name: &str, mechanisms: &[ScramHash]) -> Result<(), Error> {
        mechanisms.iter().try_for_each(|hash| self.change_credentials(name, &[], &[*hash]))
    }

    /// Gives a user a password for these mechanisms. Without `iterations`, each of the `known` credentials keeps its number.
    pub fn set_password(
        &mut self,
        name: &str,
        known: &Credentials,
        (mechanisms, iterations): (&[ScramHash], Option<NonZeroU32>),
        password: &Secret,
    ) -> Result<(), Error> {
        for hash in mechanisms {
            let before =
                known.iter().find(|(known, _)| *known == Some(*hash)).map(|(_, iterations)| iterations.unsigned_abs());
            let iterations = iterations.or(NonZeroU32::new(before.unwrap_or(*ITERATIONS.start())));
            // Kafka's protocol allows one change of a user in each request.
            self.change_credentials(name, &[(*hash, iterations.unwrap_or(NonZeroU32::MIN), password.clone())], &[])?;
        }
        Ok(())
    }
}
