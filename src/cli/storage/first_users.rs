//! The users of `--add-scram`, who may log in by SCRAM from the first start of a cluster on. The form and the messages
//! are Kafka's, but no message has a part of a password.

use crate::base64;
use crate::secret_text::SecretText;
use coreline_client::users::random_salt;
use coreline_cluster::controller::security::SecurityChange;
use coreline_cluster::controller::{ConfigResource, MetadataRecord};
use coreline_config::{BrokerConfig, founding};
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::protocol::{Mechanism, ScramHash};
use coreline_security::scram::{ITERATIONS, ScramCredential, salted_password};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Returns the records with which a cluster begins: the users of the flags and, if this node's settings found that cluster,
/// their users and dynamic defaults.
pub(super) fn first_changes(
    flags: &[SecretText],
    config: &BrokerConfig,
    cluster_id: &str,
) -> Result<Vec<MetadataRecord>, Error> {
    let (mut users, mut settings) = (Vec::new(), Vec::new());
    if config.founded_cluster() == Some(cluster_id) {
        let listed = config.explicit(founding::USERS).unwrap_or_default().split(';');
        users.extend(listed.filter(|user| !user.trim().is_empty()).map(|user| SecretText(user.to_owned())));
        settings = config.founding_settings()?;
    }
    users.extend_from_slice(flags);
    let stored = |(name, value)| MetadataRecord::ConfigChanged {
        resource: ConfigResource::Broker(None),
        name,
        value: Some(value),
    };
    Ok(first_users(&users)?.into_iter().map(MetadataRecord::Security).chain(settings.into_iter().map(stored)).collect())
}

/// Parses the values of the flag, such as `SCRAM-SHA-256=[name=alice,password=alice-secret]`, and hashes the passwords.
/// Users come with a secret of the cluster: see [`SecurityChange::UnknownUsersSecret`].
fn first_users(flags: &[SecretText]) -> Result<Vec<SecurityChange>, Error> {
    let mut users = flags.iter().map(|flag| first_user(&flag.0)).collect::<Result<Vec<_>, _>>()?;
    if !users.is_empty() {
        users.push(SecurityChange::UnknownUsersSecret(Secret::new(random_salt()?)));
    }
    Ok(users)
}

fn first_user(text: &str) -> Result<SecurityChange, Error> {
    let missing = "Failed to find equals sign in SCRAM argument: expected SCRAM-SHA-256=[name=NAME,password=PASSWORD]";
    let (mechanism, options) = text.trim().split_once('=').ok_or(missing)?;
    let Some(Mechanism::Scram(hash)) = Mechanism::parse(mechanism) else {
        return Err(failure!("The add-scram mechanism {mechanism} is not supported."));
    };
    let options = options.strip_prefix('[').ok_or("Expected configuration string to start with [")?;
    let options = options.strip_suffix(']').ok_or("Expected configuration string to end with ]")?;
    let mut options = parse_options(options)?;
    let mut take = |key: &str| options.remove(key).filter(|value| !value.is_empty());
    let user = take("name").ok_or("You must supply 'name' to add-scram")?;
    let (salt, iterations) = (take("salt"), take("iterations"));
    let (password, salted) = (take("password"), take("saltedpassword"));
    if !options.is_empty() {
        let keys: Vec<String> = options.into_keys().collect();
        return Err(failure!("Unknown SCRAM configurations: {}", keys.join(", ")));
    }
    let iterations = read_iterations(hash, iterations.as_deref())?;
    let salt = match salt {
        Some(text) => Some(base64::decode(&text).ok_or("Failed to decode given salt: expected base64")?),
        None => None,
    };
    let (salted, salt) = match (password, salted, salt) {
        (Some(password), _, salt) => {
            let salt = salt.map_or_else(random_salt, Ok)?;
            (salted_password(hash, &Secret::new(password), &salt, iterations), salt)
        }
        (None, Some(salted), Some(salt)) => {
            let salted = base64::decode(&salted).ok_or("Failed to decode given saltedPassword: expected base64")?;
            hash.check_salted(&salted)?;
            (Secret::new(salted), salt)
        }
        (None, Some(_), None) => return Err("You must supply 'salt' with 'saltedpassword' to add-scram".into()),
        (None, None, _) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".into());
        }
    };
    let credential = ScramCredential::from_salted(hash, &salted, salt, iterations.get());
    Ok(SecurityChange::Scram { user, hash, credential: Some(credential) })
}

/// Parses `name=alice,password="alice-secret"`. A comma cannot be part of a value.
fn parse_options(text: &str) -> Result<BTreeMap<String, String>, Error> {
    let mut options = BTreeMap::new();
    for option in text.split(',') {
        let missing = "No equals sign found in SCRAM component: expected KEY=VALUE, without commas in values";
        let (key, value) = option.split_once('=').ok_or(missing)?;
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        options.insert(key.to_owned(), quoted.unwrap_or(value).to_owned());
    }
    Ok(options)
}

fn read_iterations(hash: ScramHash, text: Option<&str>) -> Result<NonZeroU32, Error> {
    let (min, max) = (*ITERATIONS.start(), *ITERATIONS.end());
    let Some(text) = text else { return Ok(NonZeroU32::new(min).expect("Kafka's minimum is 4096")) };
    let count: i32 = text.parse().map_err(|_| failure!("Failed to parse iterations count: {text}"))?;
    let mechanism = Mechanism::Scram(hash).name().replace('-', "_");
    let wrong = |relation: &str, limit: u32| {
        failure!("The 'iterations' value must be {relation} {limit} for add-scram using {mechanism}")
    };
    let count = u32::try_from(count).ok().filter(|count| *count >= min).ok_or_else(|| wrong(">=", min))?;
    NonZeroU32::new(count).filter(|count| count.get() <= max).ok_or_else(|| wrong("<=", max))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The salted password of a test of Kafka, whose salt it also has.
    const SALTED: &str = "SCRAM-SHA-256=[name=alice,salt=\"MWx2NHBkbnc0ZndxN25vdGN4bTB5eTFrN3E=\",\
                          saltedpassword=\"mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE=\"]";

    #[test]
    fn a_password_may_be_salted_before() {
        let Ok(SecurityChange::Scram { user, hash, credential: Some(credential) }) = first_user(SALTED) else {
            panic!("a user")
        };
        assert_eq!((user.as_str(), hash, credential.iterations), ("alice", ScramHash::Sha256, 4096));
        assert_eq!(credential.salt, b"1lv4pdnw4fwq7notcxm0yy1k7q");
        let salted = base64::decode("mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE=").expect("base64");
        let expected = ScramCredential::from_salted(hash, &Secret::new(salted), credential.salt.clone(), 4096);
        assert_eq!(credential, expected);
    }

    #[test]
    fn a_password_is_salted_here() {
        let credential = |text: &str| match first_user(text) {
            Ok(SecurityChange::Scram { credential: Some(credential), .. }) => credential,
            other => panic!("{other:?}"),
        };
        let [one, two] = [(); 2].map(|()| credential("SCRAM-SHA-512=[name=a,password=p=1,iterations=8192]"));
        assert!(one.salt != two.salt && one.stored_key != two.stored_key && one.iterations == 8192);
        let iterations = NonZeroU32::new(8192).expect("not 0");
        let salted = salted_password(ScramHash::Sha512, &Secret::new("p=1"), &one.salt, iterations);
        assert_eq!(one, ScramCredential::from_salted(ScramHash::Sha512, &salted, one.salt.clone(), 8192));
    }

    #[test]
    fn errors_are_kafkas_and_have_no_password() {
        for (text, expected) in [
            ("hunter2", "Failed to find equals sign in SCRAM argument"),
            ("SCRAM-MD5=[name=a,password=hunter2]", "The add-scram mechanism SCRAM-MD5 is not supported."),
            ("PLAIN=[name=a,password=hunter2]", "The add-scram mechanism PLAIN is not supported."),
            ("SCRAM-SHA-256=name=a,password=hunter2", "Expected configuration string to start with ["),
            ("SCRAM-SHA-256=[name=a,password=hunter2", "Expected configuration string to end with ]"),
            ("SCRAM-SHA-256=[password=hunter2]", "You must supply 'name' to add-scram"),
            ("SCRAM-SHA-256=[name=a,hunter2]", "No equals sign found in SCRAM component"),
            ("SCRAM-SHA-256=[name=a]", "You must supply one of 'password' or 'saltedpassword' to add-scram"),
            ("SCRAM-SHA-256=[name=a,password=]", "You must supply one of 'password' or 'saltedpassword'"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=hunter2]", "You must supply 'salt' with 'saltedpassword'"),
            ("SCRAM-SHA-256=[name=a,salt=YQ==,saltedpassword=YWJj]", "expected a salted password of 32 bytes"),
            ("SCRAM-SHA-256=[name=a,salt=YQ==,saltedpassword=hunter!2]", "Failed to decode given saltedPassword"),
            ("SCRAM-SHA-256=[name=a,salt=!,password=hunter2]", "Failed to decode given salt"),
            ("SCRAM-SHA-256=[name=a,password=hunter2,x=1,y=2]", "Unknown SCRAM configurations: x, y"),
            ("SCRAM-SHA-256=[name=a,password=hunter2,iterations=many]", "Failed to parse iterations count: many"),
            (
                "SCRAM-SHA-256=[name=a,password=hunter2,iterations=4095]",
                "The 'iterations' value must be >= 4096 for add-scram using SCRAM_SHA_256",
            ),
            (
                "SCRAM-SHA-512=[name=a,password=hunter2,iterations=16385]",
                "The 'iterations' value must be <= 16384 for add-scram using SCRAM_SHA_512",
            ),
        ] {
            let error = first_user(text).expect_err(expected);
            assert!(error.message().starts_with(expected) && !error.message().contains("hunter"), "{text}: {error}");
        }
    }
}
