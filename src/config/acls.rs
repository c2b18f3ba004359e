//! What the settings about ACLs mean.

use super::config_providers::why_unresolved;
use super::key_definition::Definition;
use super::keys;
use super::unknown_key_checks::Unused;
use super::unsupported_kafka_keys::key_of_listener;
use super::value::ConfigError;
use coreline_security::Principal;
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::roles;
use std::collections::BTreeMap;

/// The setting that enables authorization.
pub const AUTHORIZER_KEY: &str = keys::AUTHORIZER_CLASS_NAME.name;
const CLASS: &str = AUTHORIZER_KEY;
const SUPER_USERS: &str = keys::SUPER_USERS.name;
const ALLOW_EVERYONE: &str = keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name;
const PRINCIPAL_BUILDER: &str = keys::PRINCIPAL_BUILDER_CLASS.name;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const DEFAULT_BUILDER: &str = keys::PRINCIPAL_BUILDER_CLASS.definition.default.expect("it has a default");

/// Returns true for `principal.builder.class`, also of one listener.
fn is_builder(key: &str) -> bool {
    key_of_listener(key).unwrap_or(key) == PRINCIPAL_BUILDER
}

/// Returns the definition of a key about ACLs for one listener; `None` for other keys.
pub(super) fn acl_key_of_listener(key: &str) -> Option<&'static Definition> {
    is_builder(key).then_some(keys::PRINCIPAL_BUILDER_CLASS.definition)
}

/// Reads the settings of the authorizer; `None` if there is none.
///
/// # Errors
/// Another authorizer or principal builder than Kafka's own, or a text that is no principal.
pub(super) fn authorizer(set: &BTreeMap<String, String>) -> Result<Option<AuthorizerRules>, ConfigError> {
    let text = |key: &str| set.get(key).map_or("", |text| text.trim());
    let refused = |key: &str, why: &'static str| {
        let (key, value) = (key.to_owned(), text(key).to_owned());
        ConfigError::Refused { key, value, why }
    };
    let invalid = |key: &str, expected: String| {
        let (key, value) = (key.to_owned(), text(key).to_owned());
        ConfigError::Invalid { key, value, expected }
    };
    // To ignore it would leave the denials for groups without effect.
    if let Some(key) = roles::SETTINGS.into_iter().find(|key| set.contains_key(*key)) {
        let why = "all nodes must have the same value, so remove it from the settings of this node, and set it with \
                   `coreline setting set` while the cluster runs";
        return Err(refused(key, why));
    }
    match text(CLASS) {
        "" => return Ok(None),
        STANDARD_AUTHORIZER => {}
        _ => {
            let why = "the only supported authorizer is org.apache.kafka.metadata.authorizer.StandardAuthorizer, \
                       which uses ACLs; without an authorizer, all clients are allowed all operations";
            return Err(refused(CLASS, why));
        }
    }
    if let Some(key) = set.keys().find(|key| is_builder(key) && !["", DEFAULT_BUILDER].contains(&text(key))) {
        return Err(refused(
            key,
            "clients would get different principals than this class assigns, and therefore different permissions",
        ));
    }
    if let Some(expected) = why_unresolved(text(SUPER_USERS), text(keys::CONFIG_PROVIDERS.name)) {
        return Err(invalid(SUPER_USERS, expected));
    }
    let principals = text(SUPER_USERS).split(';').map(str::trim).filter(|principal| !principal.is_empty());
    let principal = |text: &str| {
        let expected = format!("expected a string in format principalType:principalName but got {text}");
        Principal::parse(text).ok_or_else(|| invalid(SUPER_USERS, expected))
    };
    let allows_without_acl = match text(ALLOW_EVERYONE).to_ascii_lowercase().as_str() {
        "true" => true,
        "false" | "" => false,
        _ => return Err(invalid(ALLOW_EVERYONE, "expected true or false".to_owned())),
    };
    Ok(Some(AuthorizerRules { super_users: principals.map(principal).collect::<Result<_, _>>()?, allows_without_acl }))
}

/// Returns the settings about ACLs that have no effect, because there is no authorizer.
pub(super) fn unused_acl_keys(set: &BTreeMap<String, String>) -> Vec<Unused> {
    let has_authorizer = set.get(CLASS).is_some_and(|class| !class.trim().is_empty());
    let is_about_acls = |key: &str| [SUPER_USERS, ALLOW_EVERYONE].contains(&key) || is_builder(key);
    let unused = set.keys().filter(|key| !has_authorizer && is_about_acls(key));
    unused.map(|key| Unused { key: key.clone(), why: "authorizer.class.name is not set".to_owned() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use coreline_formats::{Error, failure};

    fn read(settings: &[(&str, &str)]) -> Result<Option<AuthorizerRules>, Error> {
        authorizer(&map(settings)).map_err(|error| failure!("{error}"))
    }

    #[test]
    fn without_an_authorizer_the_other_keys_may_have_any_value() {
        let odd = [(CLASS, ""), (SUPER_USERS, "admin"), (ALLOW_EVERYONE, "x"), (PRINCIPAL_BUILDER, "com.acme.Builder")];
        assert_eq!(read(&odd), Ok(None));
        let unused: Vec<String> = unused_acl_keys(&map(&odd)).into_iter().map(|unused| unused.key).collect();
        assert_eq!(unused, [ALLOW_EVERYONE, PRINCIPAL_BUILDER, SUPER_USERS]);
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let users = "User:admin; User:CN=node,O=acme;";
        let rules = read(&[(CLASS, STANDARD_AUTHORIZER), (SUPER_USERS, users), (ALLOW_EVERYONE, "True")]);
        let super_users = vec![Principal::user("admin"), Principal::user("CN=node,O=acme")];
        assert_eq!(rules, Ok(Some(AuthorizerRules { super_users, allows_without_acl: true })));
        let default = read(&[(CLASS, STANDARD_AUTHORIZER), (PRINCIPAL_BUILDER, DEFAULT_BUILDER)]);
        assert_eq!(default, Ok(Some(AuthorizerRules::default())));
    }

    #[test]
    fn what_would_change_the_rights_of_clients_is_refused() {
        let standard = (CLASS, STANDARD_AUTHORIZER);
        let of_listener = "listener.name.external.principal.builder.class";
        let (vault, variable) = (("config.providers", "env,vault"), (SUPER_USERS, "User:a;User:${vault:x:y}"));
        let table: [(&[(&str, &str)], &str); 7] = [
            (&[standard, (roles::ENABLE, "true")], "set it with `coreline setting set`"),
            (&[(CLASS, "com.acme.Opa")], "authorizer.class.name=com.acme.Opa is not supported"),
            (&[standard, (PRINCIPAL_BUILDER, "B")], "principal.builder.class=B is not supported"),
            (&[standard, (of_listener, "B")], "listener.name.external.principal.builder.class=B is not supported"),
            (&[standard, (SUPER_USERS, "User:a;bob")], "format principalType:principalName but got bob"),
            (&[standard, vault, variable], "super.users: expected a value, got ${vault:x:y}"),
            (&[standard, (ALLOW_EVERYONE, "yes")], "expected true or false"),
        ];
        for (settings, expected) in table {
            let error = read(settings).expect_err("it must be refused");
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
