//! Replaces variables such as `${env:NAME}` in settings, as Kafka's config providers do (KIP-297, KIP-421, KIP-887).
//!
//! ```text
//! config.providers=file                   only variables of the providers that are named here are replaced
//! config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
//! config.providers.file.param.allowed.paths=/etc/coreline
//! broker.rack=${file:/etc/coreline/place.properties:rack}
//! ```

use super::keys;
use super::properties::read_properties;
use super::security_keys::security_key;
use super::value::{ConfigError, items};
use coreline_formats::text;
use coreline_formats::{Error, failure};
use regex::Regex;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// The prefix of the settings that describe providers.
pub(super) const PROVIDERS: &str = keys::CONFIG_PROVIDERS.name;

/// The package of the classes in [`Kind`].
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Texts that only nodes with an authorizer or with logins use. Those about TLS and SASL are in `security_keys`.
const OF_SECURE_NODES: [&str; 2] = ["super.users", "delegation.token.secret.key"];

/// What variables are read from. The caller does the I/O.
pub trait VariableSource {
    /// Returns an environment variable.
    fn environment(&self, name: &str) -> Option<String>;

    /// Reads a file. `None` if there is no regular file with this name.
    ///
    /// # Errors
    /// The file cannot be read.
    fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error>;
}

/// Kafka's providers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// `${name:VARIABLE}`.
    EnvVar,
    /// `${name:/path/to/file.properties:key}`.
    File,
    /// `${name:/path/to/directory:file}`.
    Directory,
}

/// A provider that `config.providers` names.
#[derive(Clone, Debug)]
struct Provider<'a> {
    name: &'a str,
    class: Option<&'a str>,
    settings: &'a BTreeMap<String, String>,
}

/// Replaces the variables in values of settings. A variable of a provider that `config.providers` does not name stays as it is.
///
/// `is_used` tells whether the value of a key matters: variables in other values stay as they are, because Kafka's plugins
/// have providers that do not exist here. Settings about security matter only to nodes that use them: there, `why_unresolved`
/// finds the variables that have no value.
///
/// # Errors
/// All other variables that cannot be replaced. Kafka would go on with the text `${…}` as the value.
pub fn replace_variables(
    settings: &mut BTreeMap<String, String>,
    source: &dyn VariableSource,
    is_used: impl Fn(&str) -> bool,
) -> Result<(), Vec<ConfigError>> {
    replace_variables_of_client(settings, source, is_used).or_else(|mut errors| {
        let is_of_security = |key: &str| security_key(key).is_some() || OF_SECURE_NODES.contains(&key);
        errors.retain(|error| !matches!(error, ConfigError::Variable { key, .. } if is_of_security(key)));
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    })
}

/// As [`replace_variables`], for a client: it uses all its settings of TLS and SASL.
///
/// # Errors
/// A variable has no value.
pub fn replace_variables_of_client(
    settings: &mut BTreeMap<String, String>,
    source: &dyn VariableSource,
    is_used: impl Fn(&str) -> bool,
) -> Result<(), Vec<ConfigError>> {
    let given = settings.clone();
    let names = given.get(PROVIDERS).map(String::as_str).unwrap_or_default();
    let providers: Vec<Provider<'_>> = items(names)
        .map(|name| {
            let class = given.get(&format!("{PROVIDERS}.{name}.class")).map(|class| class.trim());
            Provider { name, class, settings: &given }
        })
        .collect();
    let mut errors = Vec::new();
    for (key, value) in settings.iter_mut().filter(|(key, value)| value.contains("${") && is_used(key)) {
        match replaced(value, &providers, source) {
            Ok(new) => *value = new,
            Err(problem) => errors.push(ConfigError::Variable { key: key.clone(), problem: problem.into_message() }),
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Returns the first variable in a value that belongs to one of these providers, which commas separate.
fn unreplaced<'a>(value: &'a str, providers: &str) -> Option<&'a str> {
    items(providers).find_map(|name| {
        let begin = value.find(&format!("${{{name}:"))?;
        let end = value[begin..].find('}')?;
        Some(&value[begin..=begin + end])
    })
}

/// Returns the name of the provider in the first text of the form `${name:…}`.
fn first_provider(value: &str) -> Option<&str> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    value.match_indices("${").find_map(|(begin, _)| {
        let (name, _) = value[begin + 2..].split_once('}')?.0.split_once(':')?;
        is_name(name).then_some(name)
    })
}

/// Says why a value still has a variable; `None` if it has none. The text of a variable is no secret, so it must never
/// become one. `providers` is the value of `config.providers`.
pub(super) fn why_unresolved(value: &str, providers: &str) -> Option<String> {
    if let Some(variable) = unreplaced(value, providers) {
        return Some(format!("expected a value, got {variable}: its provider in {PROVIDERS} cannot resolve it"));
    }
    // The rest is not shown, in case it is a part of a password after all.
    let name = first_provider(value)?;
    let class = match name {
        "env" => "EnvVar",
        "dir" | "directory" => "Directory",
        _ => "File",
    };
    Some(format!(
        "expected a value, got the variable ${{{name}:…}}, which has no provider: add {name} to {PROVIDERS}, and set \
         {PROVIDERS}.{name}.class, for example to {PACKAGE}{class}ConfigProvider"
    ))
}

fn replaced(value: &str, providers: &[Provider<'_>], source: &dyn VariableSource) -> Result<String, Error> {
    let mut text = String::with_capacity(value.len());
    let mut rest = value;
    while let Some(begin) = rest.find("${") {
        let Some(end) = rest[begin..].find('}') else { break };
        let (variable, after) = rest[begin..].split_at(end + 1);
        text.push_str(&rest[..begin]);
        // `${provider:key}` or `${provider:path:key}`; only the key may contain colons.
        let parts = variable[2..variable.len() - 1].split_once(':');
        let provider = parts.and_then(|(name, _)| providers.iter().find(|p| p.name == name));
        match (provider, parts) {
            (Some(provider), Some((_, wanted))) => {
                let (path, key) = wanted.split_once(':').unwrap_or(("", wanted));
                let found = provider.get(path, key, source).map_err(|problem| problem.about(variable))?;
                text.push_str(&found);
            }
            _ => text.push_str(variable),
        }
        rest = after;
    }
    text.push_str(rest);
    Ok(text)
}

impl Provider<'_> {
    fn kind(&self) -> Result<Kind, Error> {
        let (name, class) = (self.name, self.class.unwrap_or_default());
        match class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") => Ok(Kind::EnvVar),
            Some("FileConfigProvider") => Ok(Kind::File),
            Some("DirectoryConfigProvider") => Ok(Kind::Directory),
            _ => Err(failure!(
                "{PROVIDERS}.{name}.class is \"{class}\", expected EnvVarConfigProvider, FileConfigProvider or \
                 DirectoryConfigProvider of {}",
                PACKAGE.trim_end_matches('.')
            )),
        }
    }

    fn parameter(&self, name: &str) -> (String, Option<&str>) {
        let key = format!("{PROVIDERS}.{}.param.{name}", self.name);
        let value = self.settings.get(&key).map(|value| value.trim()).filter(|value| !value.is_empty());
        (key, value)
    }

    fn get(&self, path: &str, key: &str, source: &dyn VariableSource) -> Result<String, Error> {
        match self.kind()? {
            Kind::EnvVar => {
                if !path.is_empty() {
                    return Err(failure!("expected ${{{}:VARIABLE}}, without a path", self.name));
                }
                self.check_name(key)?;
                source.environment(key).ok_or_else(|| failure!("the environment variable {key} is not set"))
            }
            Kind::File => {
                let path = self.allowed_path(path, "FILE:KEY")?;
                let bytes = source.file(&path)?.ok_or_else(|| failure!("there is no file {}", path.display()))?;
                let found = read_properties(&bytes).map_err(|e| failure!("{}: {e}", path.display()))?;
                let property = found.into_iter().find(|p| p.key == key).map(|p| p.value);
                property.ok_or_else(|| failure!("{} has no key {key}", path.display()))
            }
            Kind::Directory => {
                let path = self.allowed_path(path, "DIRECTORY:FILE")?;
                // The key is the name of a file in the directory, never a path to another place.
                let is_name = Path::new(key).components().eq([Component::Normal(key.as_ref())]);
                let bytes = if is_name { source.file(&path.join(key))? } else { None };
                let bytes = bytes.ok_or_else(|| failure!("{} has no file {key}", path.display()))?;
                text::decode(&bytes).map(Cow::into_owned).map_err(|error| failure!("the file {key}: {error}"))
            }
        }
    }

    /// Checks an environment variable's name against `allowlist.pattern`.
    fn check_name(&self, name: &str) -> Result<(), Error> {
        let (parameter, pattern) = self.parameter("allowlist.pattern");
        let Some(pattern) = pattern else { return Ok(()) };
        let allowed = Regex::new(&format!("^(?:{pattern})$")).map_err(|e| failure!("{parameter}={pattern}: {e}"))?;
        if allowed.is_match(name) { Ok(()) } else { Err(failure!("{parameter}={pattern} does not allow {name}")) }
    }

    /// Returns the path if `allowed.paths` allows it.
    fn allowed_path(&self, path: &str, form: &str) -> Result<PathBuf, Error> {
        if path.is_empty() {
            return Err(failure!("expected ${{{}:{form}}}", self.name));
        }
        let (parameter, allowed) = self.parameter("allowed.paths");
        let Some(allowed) = allowed else { return Ok(PathBuf::from(path)) };
        let path = normalized(Path::new(path));
        for place in allowed.split(',').map(|place| normalized(Path::new(place.trim()))) {
            if !place.is_absolute() {
                return Err(failure!("{parameter}: {} is not an absolute path", place.display()));
            }
            if path.starts_with(&place) {
                return Ok(path);
            }
        }
        Err(failure!("{parameter}={allowed} does not allow {}", path.display()))
    }
}

/// Removes `.` and `..` from a path without looking at the disk.
fn normalized(path: &Path) -> PathBuf {
    let mut found = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir => {
                found.pop();
            }
            other => found.push(other),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    struct Machine;

    impl VariableSource for Machine {
        fn environment(&self, name: &str) -> Option<String> {
            [("RACK", "r1"), ("PORT", "9092")].iter().find(|(known, _)| *known == name).map(|(_, v)| (*v).to_owned())
        }

        fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
            match path.to_str() {
                Some("/etc/c/place.properties") => Ok(Some(b"rack=r2\na\\:b = r3".to_vec())),
                Some("/etc/c/secrets/rack") => Ok(Some(b"r4\n".to_vec())),
                Some("/etc/c/locked") => Err("/etc/c/locked cannot be read".into()),
                _ => Ok(None),
            }
        }
    }

    /// Replaces the variables in the value of `broker.rack`, with one provider of each kind and one of a plugin.
    fn rack(value: &str, more: Pairs<'_>) -> Result<String, Error> {
        let settings = [
            ("config.providers", "env, file,dir,vault,gone"),
            ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
            ("config.providers.file.class", "org.apache.kafka.common.config.provider.FileConfigProvider"),
            ("config.providers.dir.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
            ("config.providers.vault.class", "com.example.VaultProvider"),
            ("ssl.key.password", "${vault:a:b}"),
            ("broker.rack", value),
        ];
        let all = settings.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let mut settings: BTreeMap<String, String> = all.collect();
        let done = replace_variables(&mut settings, &Machine, |key| key == "broker.rack");
        assert_eq!(settings["ssl.key.password"], "${vault:a:b}", "its value does not matter");
        done.map_err(|errors| errors[0].to_string())?;
        Ok(settings["broker.rack"].clone())
    }

    #[test]
    fn variables_of_named_providers_are_replaced() {
        let table = [
            ("${env:RACK}", "r1"),
            ("a-${env:RACK}-${env:PORT}", "a-r1-9092"),
            ("${file:/etc/c/place.properties:rack}", "r2"),
            ("${file:/etc/c/place.properties:a:b}", "r3"),
            ("${dir:/etc/c/secrets:rack}", "r4\n"),
            ("${other:RACK}", "${other:RACK}"),
            ("${HOME}/${env:RACK", "${HOME}/${env:RACK"),
            ("$}{${", "$}{${"),
        ];
        for (value, expected) in table {
            assert_eq!(rack(value, &[]).as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn errors_tell_why_a_variable_cannot_be_replaced() {
        let paths = [
            ("config.providers.file.param.allowed.paths", "/srv,/etc/c"),
            ("config.providers.dir.param.allowed.paths", "c"),
        ];
        let names = [("config.providers.env.param.allowlist.pattern", "KAFKA_.*|PORT")];
        let table: [(&str, Pairs<'_>, &str); 11] = [
            ("${env:NO}", &[], "broker.rack: ${env:NO}: the environment variable NO is not set"),
            ("${env:a:RACK}", &[], "expected ${env:VARIABLE}, without a path"),
            ("${env:RACK}", &names, "param.allowlist.pattern=KAFKA_.*|PORT does not allow RACK"),
            ("${file:rack}", &[], "expected ${file:FILE:KEY}"),
            ("${file:/etc/c/no:rack}", &[], "there is no file /etc/c/no"),
            ("${file:/etc/c/locked:rack}", &[], "/etc/c/locked cannot be read"),
            ("${file:/etc/c/place.properties:no}", &[], "/etc/c/place.properties has no key no"),
            ("${file:/etc/c/../d/place.properties:rack}", &paths, "does not allow /etc/d/place.properties"),
            ("${dir:/etc/c/secrets:rack}", &paths, "param.allowed.paths: c is not an absolute path"),
            ("${dir:/etc/c/secrets:../place.properties}", &[], "/etc/c/secrets has no file ../place.properties"),
            ("${vault:a:b}", &[], "config.providers.vault.class is \"com.example.VaultProvider\", expected EnvVar"),
        ];
        for (value, more, expected) in table {
            let error = rack(value, more).expect_err(value);
            assert!(error.message().contains(expected), "{value}: {error}");
        }
        assert!(rack("${gone:a}", &[]).is_err_and(|e| e.message().contains("config.providers.gone.class is \"\"")));
        assert_eq!(rack("${env:PORT}", &names).as_deref(), Ok("9092"));
        assert_eq!(rack("${file:/etc/c/./place.properties:rack}", &paths).as_deref(), Ok("r2"));
    }

    #[test]
    fn settings_about_security_keep_variables_without_a_value() {
        let (password, key) = ("listener.name.a.ssl.key.password", "ssl.keystore.key");
        let settings = [
            ("config.providers", "vault, env"),
            ("config.providers.vault.class", "com.example.VaultProvider"),
            ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
            (password, "x${vault:a:b}"),
            (key, "${env:NO}"),
            ("super.users", "User:${env:NO}"),
            ("delegation.token.secret.key", "${env:NO}"),
        ];
        let mut settings = BTreeMap::from(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert_eq!(replace_variables(&mut settings, &Machine, |_| true), Ok(()));
        assert_eq!(unreplaced(&settings[password], "env, vault"), Some("${vault:a:b}"));
        assert_eq!(unreplaced(&settings[key], "env, vault"), Some("${env:NO}"));
        assert_eq!(unreplaced("${HOME}${vault", "vault"), None);
    }

    #[test]
    fn a_variable_without_a_provider_is_found_and_not_shown() {
        let why = why_unresolved("M required user_a=\"${file:/run/hidden:a}\";", "env").expect("a variable");
        assert!(why.contains("add file to config.providers") && !why.contains("hidden"), "{why}");
        for plain in ["${HOME}", "a${b:c", "${:a}", "${a b:c}", "$file:a}", "RULE:^(?<n>.*)$/${n}:x/"] {
            assert_eq!(why_unresolved(plain, ""), None, "{plain}");
        }
    }

    proptest! {
        #[test]
        fn a_variable_is_found_in_any_text(before in "([aä:}{$]|\\$\\{){0,9}", after in "[aä:}{$]{0,9}") {
            let text = before + "${file:/a:b}" + &after;
            prop_assert!(why_unresolved(&text, "").is_some());
        }

        #[test]
        fn text_without_a_named_provider_stays_as_it_is(text in "([a-z:}{$]|\\$\\{){0,40}") {
            prop_assert_eq!(replaced(&text, &[], &Machine), Ok(text));
        }
    }
}
