//! Loads the settings of a node: the file, environment variables, the overrides, the variables in all of them, and what they
//! need to know of this machine.

use super::container_volume_checks::{Choice, Volumes};
use super::this_host::this_host;
use crate::kerberos_environment::files_of_node;
use crate::log::data_dir::{METADATA, names};
use coreline_cluster::controller::raft_log::has_log;
use coreline_config::{
    BrokerConfig, ConfigError, Mistyped, Origin, Override, Property, Setting, VariableSource, add_variables,
    is_password, is_value_used, keys, read_properties, replace_variables,
};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_node::security::secret_files::warn_if_open;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// A larger file is no configuration file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The settings of a node, and what they mean.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// The settings of the file, of environment variables and of the command line. Each key is there once, with the
    /// value that takes precedence. Variables in the values are replaced.
    pub(crate) settings: Vec<Setting>,
    /// The configuration, or everything that is wrong with the settings.
    pub(crate) config: Result<BrokerConfig, Vec<ConfigError>>,
    /// Environment variables whose names begin like those of settings, but that are no settings.
    pub(crate) other_variables: Vec<String>,
    /// A warning for each file with passwords or keys that every user of this machine may read. Files with the
    /// keys of certificates are checked when the certificates are loaded.
    pub(crate) open_secrets: Vec<String>,
    /// The values that are written as for a shell. They may be the cause of errors in `config`.
    pub(crate) mistyped: Vec<Mistyped>,
    /// Warnings of a data directory that is on no volume, or is not the one that the settings name.
    pub(crate) of_volumes: Vec<String>,
    /// Why no command may fill the data directory: the node would be empty beside its data.
    pub(crate) misplaced: Option<String>,
}

/// Loads the settings for `coreline start` and `coreline config`. Those of the environment variables take precedence over the
/// file, and the overrides over both. Unless an override names the data directory, it is [compared with the
/// volumes](super::container_volume_checks), so that all commands agree on it.
///
/// # Errors
/// The file or a variable cannot be read, or the file is not in the format of Java's properties.
pub(crate) fn load(
    file: Option<&Path>,
    variables: &[(String, String)],
    overrides: &[Override],
) -> Result<Loaded, Error> {
    let volumes = Volumes::of_process();
    let mut loaded = load_on(volumes.as_ref(), file, variables, overrides)?;
    let is_on_volume = |directory: &Path| volumes.as_ref().and_then(|all| all.volume_of(directory)).is_some();
    loaded.of_volumes.extend(loaded.config.as_ref().ok().and_then(|config| config.data_dir_notice(is_on_volume)));
    Ok(loaded)
}

fn load_on(
    volumes: Option<&Volumes>,
    file: Option<&Path>,
    variables: &[(String, String)],
    overrides: &[Override],
) -> Result<Loaded, Error> {
    let loaded = load_as_given(file, variables, overrides)?;
    let has_list = loaded.config.as_ref().is_ok_and(|config| config.explicit(keys::LOG_DIRS.name).is_some());
    let is_decided =
        overrides.iter().any(|(key, _)| key == keys::LOG_DIRS.name || key == keys::LOG_DIR.name && !has_list);
    let (false, Ok(config), Some(volumes)) = (is_decided, &loaded.config, volumes) else {
        return Ok(loaded);
    };
    Ok(match volumes.choose(config) {
        Err(why) => Loaded { misplaced: Some(why.into_message()), ..loaded },
        Ok(Choice { instead: None, warnings }) => Loaded { of_volumes: warnings, ..loaded },
        Ok(Choice { instead: Some(directory), warnings }) => {
            // Only a node with a single directory gets another one, so its metadata must follow.
            let keys = [keys::LOG_DIRS.name]
                .into_iter()
                .chain(config.explicit(keys::METADATA_LOG_DIR.name).map(|_| keys::METADATA_LOG_DIR.name));
            let chosen: Vec<Override> = keys.map(|key| (key.to_owned(), directory.display().to_string())).collect();
            Loaded { of_volumes: warnings, ..load_as_given(file, variables, &[overrides, &chosen].concat())? }
        }
    })
}

/// Works like [`load`], without a look at the volumes.
pub(crate) fn load_as_given(
    file: Option<&Path>,
    variables: &[(String, String)],
    overrides: &[Override],
) -> Result<Loaded, Error> {
    let (mut settings, mut open_secrets) = (Vec::new(), Vec::new());
    if let Some(path) = file {
        let bytes = read_small_file(path)?;
        let found = read_properties(&bytes).map_err(|e| failure!("{}: {e}", path.display()))?;
        open_secrets.extend(secrets_in(&found).and_then(|secrets| warn_if_open(path, &secrets)));
        settings.extend(found.into_iter().map(|p| Setting {
            key: p.key,
            value: coreline_config::founding::with_folder(p.value, path),
            origin: Origin::File(p.line),
        }));
    }
    let other_variables = add_variables(&mut settings, variables, &ThisProcess)?;
    for (key, value) in overrides {
        settings.retain(|setting: &Setting| setting.key != *key);
        settings.push(Setting { key: key.clone(), value: value.clone(), origin: Origin::Override });
    }
    let mut values: BTreeMap<String, String> = settings.iter().map(|s| (s.key.clone(), s.value.clone())).gather();
    open_secrets
        .extend(files_with_secrets(&values).iter().filter_map(|file| warn_if_open(file, "a password or a key")));
    let replaced = replace_variables(&mut values, &ThisProcess, is_value_used);
    for setting in &mut settings {
        setting.value.clone_from(&values[&setting.key]);
    }
    let config = replaced.and_then(|()| config_of(settings.iter().map(|s| (s.key.clone(), s.value.clone()))));
    let home = ThisProcess.environment("HOME");
    let mistyped: Vec<_> = settings.iter().filter_map(|s| Mistyped::find(&s.key, &s.value, home.as_deref())).collect();
    let config = config.and_then(|config| check_data_dir(&config, &mistyped).map(|()| config)).map(find_metadata);
    let of_kerberos = config.as_ref().map(files_of_node).unwrap_or_default();
    open_secrets.extend(of_kerberos.iter().filter_map(|file| warn_if_open(file, "Kerberos keys or tickets")));
    Ok(Loaded { settings, config, other_variables, open_secrets, mistyped, of_volumes: Vec::new(), misplaced: None })
}

/// Returns true if a directory is the data directory of a node.
pub(crate) fn is_formatted(directory: &Path) -> bool {
    directory.join("meta.properties").exists()
}

/// Older versions ignored `metadata.log.dir`. A node that they started with it has its metadata in its only log directory.
fn find_metadata(mut config: BrokerConfig) -> BrokerConfig {
    let has_metadata = |dir: &Path| names(&dir.join(METADATA)).is_ok_and(|files| has_log(&files));
    if config.only_log_dir_apart().is_some_and(has_metadata) && !has_metadata(&config.data_dir) {
        config.ignore_metadata_dir();
    }
    config
}

/// Refuses a mistyped data directory that is new, if the one that was meant has data. Otherwise a warning is enough.
fn check_data_dir(config: &BrokerConfig, mistyped: &[Mistyped]) -> Result<(), Vec<ConfigError>> {
    let is_data_dir =
        |found: &&Mistyped| found.key.starts_with("log.dir") && config.data_dir == Path::new(&found.value);
    match mistyped.iter().find(is_data_dir) {
        Some(Mistyped { key, value, meant, .. })
            if is_formatted(Path::new(meant)) && !is_formatted(&config.data_dir) =>
        {
            Err(vec![ConfigError::Conflict(format!(
                "with {key}={value} the node would start with an empty data directory, although {meant} contains a \
                 node's data: correct the value"
            ))])
        }
        _ => Ok(()),
    }
}

/// Reads settings whose variables are replaced. Of several values for a key the last one counts.
pub(crate) fn config_of(
    settings: impl IntoIterator<Item = (String, String)>,
) -> Result<BrokerConfig, Vec<ConfigError>> {
    BrokerConfig::from_settings_on(&this_host(), settings)
}

/// Returns the keys of a file whose values are secret; `None` if there are none. Variables keep the secrets elsewhere.
fn secrets_in(settings: &[Property]) -> Option<String> {
    let is_secret = |p: &&Property| is_password(&p.key) && !p.value.is_empty() && !p.value.contains("${");
    let keys: Vec<&str> = settings.iter().filter(is_secret).map(|p| p.key.as_str()).collect();
    (!keys.is_empty()).then(|| keys.join(", "))
}

/// Returns the files out of which variables take passwords and keys.
fn files_with_secrets(settings: &BTreeMap<String, String>) -> BTreeSet<PathBuf> {
    let source = FilesRead::default();
    // What cannot be read is an error where the variables are replaced.
    let _ = replace_variables(&mut settings.clone(), &source, is_password);
    source.0.into_inner()
}

/// Returns the environment variables of this process.
pub(crate) fn environment() -> Vec<(String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}

pub(crate) fn read_small_file(path: &Path) -> Result<Vec<u8>, Error> {
    let fail = |what: &str| failure!("{}: {what}", path.display());
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|e| fail(&e.to_string()))?;
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|e| fail(&e.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(fail("too large for a configuration file: expected at most 16 MiB"));
    }
    Ok(bytes)
}

/// The environment and the files of this process.
pub(crate) struct ThisProcess;

impl VariableSource for ThisProcess {
    fn environment(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
        if path.is_file() { read_small_file(path).map(Some) } else { Ok(None) }
    }
}

/// Reads what [`ThisProcess`] reads, and notes the files.
#[derive(Default)]
struct FilesRead(RefCell<BTreeSet<PathBuf>>);

impl VariableSource for FilesRead {
    fn environment(&self, name: &str) -> Option<String> {
        ThisProcess.environment(name)
    }

    fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
        self.0.borrow_mut().insert(path.to_owned());
        ThisProcess.file(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn variables_and_overrides_count() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, more) = (dir.path().join("server.properties"), dir.path().join("more.properties"));
        std::fs::write(&more, "rack=r1\n").expect("written");
        let provider = "org.apache.kafka.common.config.provider.FileConfigProvider";
        let text = format!(
            "config.providers=f\r\nconfig.providers.f.class={provider}\r\nnum.partitions=2\r\nbroker.rack=${{f:{}:rack}}\r\n",
            more.display()
        );
        std::fs::write(&file, text).expect("written");
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let variables =
            [pair("KAFKA_NUM_PARTITIONS", "4"), pair("KAFKA_FETCH_MAX_BYTES", "5000"), pair("KAFKA_HOME", "/opt")];
        let loaded = load(Some(&file), &variables, &[pair("num.partitions", "3")]).expect("readable");
        let config = loaded.config.expect("valid");
        assert_eq!((config.rack.as_deref(), config.num_partitions, config.fetch_bytes_max), (Some("r1"), 3, 5000));
        let origins: Vec<Origin> = loaded.settings.iter().rev().take(2).map(|s| s.origin).collect();
        assert_eq!(
            (origins, loaded.other_variables),
            (vec![Origin::Override, Origin::Variable], vec!["KAFKA_HOME".into()])
        );

        std::fs::remove_file(&more).expect("removed");
        let errors = load(Some(&file), &[], &[]).expect("readable").config.expect_err("the variable has no value");
        assert!(errors[0].to_string().contains("there is no file"), "{errors:?}");
        assert!(load(Some(&more), &[], &[]).is_err_and(|e| e.message().contains("more.properties")));
        assert!(load(Some(dir.path()), &[], &[]).is_err(), "a directory");
    }

    #[test]
    fn a_file_with_secrets_that_everybody_may_read_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("server.properties");
        let warnings = |text: &str, mode: u32| {
            std::fs::write(&file, text).expect("written");
            std::fs::set_permissions(&file, Permissions::from_mode(mode)).expect("the owner may change it");
            load(Some(&file), &[], &[]).expect("readable").open_secrets
        };
        let passwords = "ssl.key.password=hunter2\nlistener.name.a.plain.sasl.jaas.config=hunter2\n";
        let named = warnings(passwords, 0o644);
        let expected =
            "server.properties contains ssl.key.password, listener.name.a.plain.sasl.jaas.config and is world";
        assert!(named.len() == 1 && named[0].contains(expected) && !named[0].contains("hunter2"), "{named:?}");
        let none: [(&str, u32); 4] = [
            (passwords, 0o640),
            ("ssl.key.password=${file:/run/secrets/kafka:password}\n", 0o644),
            ("ssl.keystore.certificate.chain=x\n", 0o644),
            ("num.partitions=2\n", 0o644),
        ];
        for (text, mode) in none {
            assert_eq!(warnings(text, mode), Vec::<String>::new(), "{text}");
        }

        let other = dir.path().join("other.properties");
        std::fs::write(&other, "password=hunter2\nrack=r1\n").expect("written");
        std::fs::set_permissions(&other, Permissions::from_mode(0o644)).expect("the owner may change it");
        let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
        let provider = format!("config.providers=f\nconfig.providers.f.class={class}\n");
        let with =
            |key: &str, name: &str| warnings(&format!("{provider}{key}=${{f:{}:{name}}}\n", other.display()), 0o644);
        let named = with("ssl.key.password", "password");
        let expected = "other.properties contains a password or a key and is world-readable";
        assert!(named.len() == 1 && named[0].contains(expected) && !named[0].contains("hunter2"), "{named:?}");
        assert_eq!(with("broker.rack", "rack"), Vec::<String>::new());
    }
}
