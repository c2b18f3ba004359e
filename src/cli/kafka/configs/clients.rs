//! Quotas of users, clients and addresses, and the credentials with which users log in by SCRAM. Output and messages
//! are Kafka's, and never show a password. `coreline user` and `coreline quota` send the same requests.

use super::Changes;
use super::entities::{Entities, EntityType};
use crate::kafka::java_exceptions::in_words;
use crate::kafka::message_formatter::java_number;
use crate::kafka::{ToolResult, print};
use coreline_client::Admin;
use coreline_client::in_words::printable;
use coreline_client::quotas::{CLIENT_ID, IP, QuotaFilter, USER};
use coreline_client::topic_changes::Mode;
use coreline_connection::Client;
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use coreline_security::protocol::{Mechanism, ScramHash};
use coreline_security::quota::QuotaKey;
use coreline_security::scram::ITERATIONS;
use kafka_protocol::messages::describe_client_quotas_response::EntryData as Described;
use std::fmt::Write as _;
use std::num::NonZeroU32;

/// Returns the hash function of a mechanism of SCRAM; `None` for other keys.
pub(super) fn scram_hash(key: &str) -> Option<ScramHash> {
    match Mechanism::parse(key)? {
        Mechanism::Scram(hash) => Some(hash),
        Mechanism::Plain | Mechanism::Oauthbearer | Mechanism::Gssapi => None,
    }
}

/// Returns the name of a part of an entity in the protocol, and in the tool's output.
const fn part(kind: EntityType) -> (&'static str, &'static str) {
    match kind {
        EntityType::User => (USER, "user-principal"),
        EntityType::Client => (CLIENT_ID, "client-id"),
        _ => (IP, "ip"),
    }
}

fn filter_of(entities: &Entities) -> QuotaFilter {
    QuotaFilter { types: entities.types.iter().map(|kind| part(*kind).0).collect(), names: entities.names.clone() }
}

/// Prints quotas, and the credentials of users.
pub(super) fn describe(client: &mut Client, entities: &Entities) -> ToolResult {
    let quotas = Admin::new(client).quotas_of(&filter_of(entities), true)?;
    print(&quotas.iter().map(quota_line).collect::<String>());
    let names = &entities.names;
    if !entities.types.contains(&EntityType::User) || entities.types.len() > 1 || names.iter().any(String::is_empty) {
        return Ok(());
    }
    let mut out = String::new();
    for (user, found) in Admin::new(client).credentials_of(names)? {
        let user = printable(&user);
        let _ = match found {
            Ok(credentials) => {
                let credentials = credentials.iter().map(|(hash, iterations)| {
                    format!("{}=iterations={iterations}", hash.map_or("UNKNOWN", ScramHash::name))
                });
                let credentials = credentials.collect::<Vec<_>>().join(", ");
                writeln!(out, "SCRAM credential configs for user-principal '{user}' are {credentials}")
            }
            Err((code, message)) => {
                let why = in_words(code, message.as_deref());
                writeln!(
                    out,
                    "Error retrieving SCRAM credential configs for user-principal '{user}': ExecutionException: {why}"
                )
            }
        };
    }
    print(&out);
    Ok(())
}

fn quota_line(found: &Described) -> String {
    let of = |kind: EntityType| {
        let (key, shown) = part(kind);
        let entity = found.entity.iter().find(|entity| entity.entity_type.as_str() == key)?;
        Some(match &entity.entity_name {
            Some(name) => format!("{shown} '{}'", printable(name)),
            None => format!("the default {shown}"),
        })
    };
    let entities: Vec<String> =
        [EntityType::User, EntityType::Client, EntityType::Ip].into_iter().filter_map(of).collect();
    let value = |value: f64| java_number(&value.to_string(), &format!("{value:e}"));
    let values = found.values.iter().map(|quota| format!("{}={}", quota.key.as_str(), value(quota.value)));
    format!("Quota configs for {} are {}\n", entities.join(", "), values.collect::<Vec<_>>().join(", "))
}

/// Changes quotas, or the credentials of a user.
pub(super) fn alter(client: &mut Client, entities: &Entities, changes: &Changes) -> ToolResult {
    check_keys(entities, changes)?;
    let is_scram = |key: &String| scram_hash(key).is_some();
    if changes.set.keys().any(is_scram) || changes.delete.iter().any(is_scram) {
        alter_credentials(client, &entities.names[0], changes)?;
    } else {
        Admin::new(client).set_and_delete_quotas(&filter_of(entities), &changes.set, &changes.delete, Mode::Apply)?;
    }
    super::print_completed(entities.types[0].name(), &entities.names[0]);
    Ok(())
}

/// Checks that the keys are quotas of the entities, or credentials of one user.
fn check_keys(Entities { types, names }: &Entities, Changes { set, delete }: &Changes) -> ToolResult {
    let is_quota = |key: &str| match QuotaKey::parse(key) {
        Some(QuotaKey::ConnectionCreationRate) => types[0] == EntityType::Ip,
        Some(_) => types[0] != EntityType::Ip,
        None => false,
    };
    let is_one_user = types[..] == [EntityType::User];
    let is_wrong = |key: &&String| !(is_quota(key) || is_one_user && scram_hash(key).is_some());
    let listed = |keys: Vec<&String>| keys.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let (to_add, to_delete) = (set.keys().filter(is_wrong).collect(), delete.iter().filter(is_wrong).collect());
    for (keys, done) in [(listed(to_add), "added"), (listed(to_delete), "deleted")] {
        if !keys.is_empty() {
            let (known, kind) = match types[..] {
                [EntityType::Ip] => ("connection quota", "ips"),
                [EntityType::User] => ("quota and SCRAM credential", "users"),
                _ => ("quota", "clients"),
            };
            return Err(failure!(
                "Only {known} configs can be {done} for '{kind}' using --bootstrap-server. Unexpected config names: \
                 {keys}"
            ));
        }
    }
    let all = || set.keys().chain(delete);
    if all().any(|key| scram_hash(key).is_some()) {
        if names.iter().any(String::is_empty) {
            let why = "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using \
                       --bootstrap-server.";
            return Err(why.into());
        }
        if all().any(|key| is_quota(key)) {
            let why = "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using \
                       --bootstrap-server.";
            return Err(why.into());
        }
    }
    Ok(())
}

fn alter_credentials(client: &mut Client, user: &str, Changes { set, delete }: &Changes) -> ToolResult {
    let credential = |(key, text): (&String, &String)| {
        let (iterations, password) = parse_credential(key, text)?;
        Ok((scram_hash(key).expect("the keys are checked"), iterations, password))
    };
    let set = set.iter().map(credential).collect::<Result<Vec<_>, Error>>()?;
    Admin::new(client).change_credentials(
        user,
        &set,
        &delete.iter().filter_map(|key| scram_hash(key)).collect::<Vec<_>>(),
    )
}

/// Parses `iterations=8192,password=secret`; 4096 iterations without the first part.
fn parse_credential(mechanism: &str, text: &str) -> Result<(NonZeroU32, Secret), Error> {
    let invalid =
        || failure!("Invalid credential property {mechanism}: expected [iterations=NUMBER,password=PASSWORD]");
    let (iterations, password) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').ok_or_else(invalid)?,
        None => ("-1", text),
    };
    let password = password.strip_prefix("password=").filter(|password| !password.is_empty()).ok_or_else(invalid)?;
    let min = *ITERATIONS.start();
    let iterations: i32 = iterations.parse().map_err(|_| invalid())?;
    let iterations = if iterations == -1 { min } else { u32::try_from(iterations).unwrap_or_default() };
    let iterations = NonZeroU32::new(iterations).filter(|iterations| iterations.get() >= min);
    let too_few = || failure!("Iterations are fewer than the minimum {min} required for {mechanism}");
    Ok((iterations.ok_or_else(too_few)?, Secret::new(password)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::str_bytes;
    use kafka_protocol::messages::describe_client_quotas_response::{EntityData, ValueData};

    #[test]
    fn quotas_are_printed_like_kafkas() {
        let entity = |kind: &str, name: Option<&str>| {
            EntityData::default().with_entity_type(str_bytes(kind)).with_entity_name(name.map(str_bytes))
        };
        let value = |key: &str, value: f64| ValueData::default().with_key(str_bytes(key)).with_value(value);
        let line = |entity: Vec<EntityData>, values: Vec<ValueData>| {
            quota_line(&Described::default().with_entity(entity).with_values(values))
        };
        let both = vec![entity("client-id", None), entity("user", Some("alice"))];
        let values = vec![value("producer_byte_rate", 1024.0), value("consumer_byte_rate", 10_485_760.0)];
        let expected = "Quota configs for user-principal 'alice', the default client-id are producer_byte_rate=1024.0, \
                        consumer_byte_rate=1.048576E7\n";
        assert_eq!(line(both, values), expected);
        let ip = line(vec![entity("ip", Some("10.0.0.1"))], vec![value("connection_creation_rate", 5.0)]);
        assert_eq!(ip, "Quota configs for ip '10.0.0.1' are connection_creation_rate=5.0\n");
    }

    #[test]
    fn keys_fit_the_entities() {
        let check = |types: &[EntityType], name: &str, set: &[&str], delete: &[&str]| {
            let names = vec![name.to_owned(); types.len()];
            let changes = Changes {
                set: set.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect(),
                delete: delete.iter().map(|key| (*key).to_owned()).collect(),
            };
            check_keys(&Entities { types: types.to_vec(), names }, &changes)
        };
        use EntityType::{Client, Ip, User};
        let (rate, connections, scram) = ("producer_byte_rate", "connection_creation_rate", "SCRAM-SHA-256");
        for (types, name, set, delete) in [
            (&[User][..], "a", &[rate][..], &["request_percentage"][..]),
            (&[User], "", &[rate], &[]),
            (&[User], "a", &[scram], &["SCRAM-SHA-512"]),
            (&[User, Client], "a", &[rate], &[]),
            (&[Ip], "", &[connections], &[]),
        ] {
            assert_eq!(check(types, name, set, delete), Ok(()), "{types:?} {set:?} {delete:?}");
        }
        for (types, name, set, delete, expected) in [
            (
                &[User][..],
                "a",
                &["x"][..],
                &[][..],
                "Only quota and SCRAM credential configs can be added for 'users' using",
            ),
            (
                &[User, Client],
                "a",
                &[scram],
                &[],
                "Only quota configs can be added for 'clients' using --bootstrap-server.",
            ),
            (&[Client], "a", &[], &["x"], "Only quota configs can be deleted for 'clients' using --bootstrap-server."),
            (
                &[Ip],
                "a",
                &[rate],
                &[],
                "Only connection quota configs can be added for 'ips' using --bootstrap-server.",
            ),
            (&[User], "", &[scram], &[], "The use of --entity-default or --user-defaults is not allowed with"),
            (&[User], "a", &[scram, rate], &[], "Cannot alter both quota and SCRAM credential configs simultaneously"),
        ] {
            let why = check(types, name, set, delete).expect_err(expected);
            assert!(why.message().starts_with(expected), "{types:?} {set:?} {delete:?}: {why}");
        }
    }

    #[test]
    fn credentials_are_parsed_and_not_shown() {
        let parse = |text: &str| parse_credential("SCRAM-SHA-256", text);
        for (text, iterations, password) in [
            ("password=a=b,c", 4096, "a=b,c"),
            ("iterations=8192,password=iterations=1", 8192, "iterations=1"),
            ("iterations=-1,password=x", 4096, "x"),
        ] {
            let (found, secret) = parse(text).expect("valid");
            assert!(found.get() == iterations && secret.is(password.as_bytes()), "{text}");
        }
        for wrong in [
            "hunter2",
            "password=",
            "iterations=8192",
            "iterations=x,password=hunter2",
            "iterations=1,password=hunter2",
        ] {
            assert!(parse(wrong).is_err_and(|error| !error.message().contains("hunter")), "{wrong}");
        }
    }
}
