//! Reads the files with certificates and keys, and notices when they are replaced.
//!
//! A handshake looks at the files if nobody has for ten seconds: a node without new connections needs no new
//! certificate. After a change of the dynamic settings, all handshakes wait for the new stores.

use crate::security::secret_files::warn_if_open;
use coreline_io::Monotonic;
use coreline_security::settings::{AllowedPaths, Store, StoreSource, TlsSettings};
use coreline_security::tls_config::{CertificateError, SYSTEM_AUTHORITIES, StoreFiles};
use coreline_shards::Blocking;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often the files are looked at.
const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// The largest file that a dynamic setting may name.
const STORE_BYTES_MAX: u64 = 16 << 20;

/// Makes a configuration of rustls.
type Make<C> = fn(&TlsSettings, &StoreFiles) -> Result<Arc<C>, CertificateError>;

/// The configuration of a listener, or of connections to others, as the files were last read. All shards share it.
#[derive(Debug)]
pub(super) struct CertificateFiles<C>(Arc<Shared<C>>);

#[derive(Debug)]
struct Shared<C> {
    settings: TlsSettings,
    make: Make<C>,
    current: Mutex<Current<C>>,
    /// Held while the files are read again, so that a slow reader cannot bring older ones back.
    renewing: Mutex<()>,
    /// When somebody looked at the files, in nanoseconds of the monotonic clock.
    looked_at: AtomicU64,
}

#[derive(Debug)]
struct Current<C> {
    config: Arc<C>,
    /// The files that were read last, also if they were useless: each change gets one warning.
    versions: Versions,
    /// The changes of the dynamic settings that were seen by then.
    changes: u64,
}

/// Tells whether a file was written again, or replaced by another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
    /// Mode, owner and group. A new file is often made by root, who only then lets this process read it.
    rights: (u32, u32, u32),
}

/// The key store and the trust store; `None` for a file that is missing, or not needed.
pub(super) type Versions = [Option<Version>; 2];

impl<C: Send + Sync + 'static> CertificateFiles<C> {
    /// Reads the files that the settings name, on a helper thread.
    ///
    /// # Errors
    /// Names the setting and the file, and says what to do.
    pub(super) async fn load(settings: &TlsSettings, make: Make<C>, helpers: &Blocking) -> Result<Self, String> {
        let settings = settings.clone();
        let read = move || -> Result<Self, String> {
            let (changes, newest) = settings.current();
            let versions = versions(&newest);
            let config = match configure(&newest, make) {
                Err(why) if newest != settings => {
                    tracing::warn!("failed to load a dynamic store; using those of the configuration file: {why}");
                    configure(&settings, make)?
                }
                config => config?,
            };
            let (current, renewing) = (Mutex::new(Current { config, versions, changes }), Mutex::new(()));
            Ok(Self(Arc::new(Shared { settings, make, current, renewing, looked_at: AtomicU64::new(0) })))
        };
        helpers.run(read).await.map_err(|error| error.to_string())?
    }

    /// Returns the newest configuration.
    pub(super) async fn current(&self, now: Monotonic, helpers: &Blocking) -> Arc<C> {
        let looked_at = self.0.looked_at.load(Ordering::Relaxed);
        let is_due = now.since(Monotonic { nanos: looked_at }) >= LOOK_AGAIN;
        // Other handshakes do not wait for the one that looks.
        let turn = || self.0.looked_at.compare_exchange(looked_at, now.nanos, Ordering::Relaxed, Ordering::Relaxed);
        let is_replaced = self.0.current().changes != self.0.settings.dynamic.changes();
        if is_replaced || is_due && turn().is_ok() {
            let shared = Arc::clone(&self.0);
            // If this fails, the certificate stays.
            let _ = helpers.run(move || shared.renew()).await;
        }
        Arc::clone(&self.0.current().config)
    }
}

impl<C> Shared<C> {
    fn current(&self) -> MutexGuard<'_, Current<C>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the files again if they have changed.
    fn renew(&self) {
        let _turn = self.renewing.lock().unwrap_or_else(PoisonError::into_inner);
        let (changes, settings) = self.settings.current();
        // Before the files are read: one that is still being written is then read again.
        let versions = versions(&settings);
        let is_known = |current: &Current<C>| current.versions == versions && current.changes == changes;
        if is_known(&self.current()) {
            return;
        }
        let config = configure(&settings, self.make);
        let mut current = self.current();
        (current.versions, current.changes) = (versions, changes);
        match config {
            Ok(config) => {
                current.config = config;
                tracing::info!("reloaded the certificates; new connections will use them");
            }
            Err(why) => tracing::warn!("failed to reload the certificates; the previous ones remain in use: {why}"),
        }
    }
}

fn configure<C>(settings: &TlsSettings, make: Make<C>) -> Result<Arc<C>, String> {
    make(settings, &read_files(settings)?).map_err(|error| error.to_string())
}

/// Checks the files that a client names before they are read: a pipe would block the thread, and a device fill the memory.
pub(super) fn check_regular_files(settings: &TlsSettings) -> Result<(), String> {
    let is_odd =
        |path: &PathBuf| fs::metadata(path).is_ok_and(|found| !found.is_file() || found.len() > STORE_BYTES_MAX);
    match paths(settings).into_iter().flatten().find(is_odd) {
        Some(path) => {
            Err(format!("{}: expected a regular file of at most {} MiB", path.display(), STORE_BYTES_MAX >> 20))
        }
        None => Ok(()),
    }
}

/// Returns the file of a store; `None` if the store is in the settings.
fn file_of(store: &Store) -> Option<&Path> {
    match &store.source {
        StoreSource::File(path) => Some(path),
        StoreSource::Settings { .. } => None,
    }
}

/// Returns the files of the key store and of the trust store. Without a trust store, the second is that of the system.
fn paths(settings: &TlsSettings) -> [Option<PathBuf>; 2] {
    let system = || SYSTEM_AUTHORITIES.iter().map(PathBuf::from).find(|path| path.is_file());
    [
        settings.key_store.as_ref().and_then(file_of).map(Path::to_owned),
        settings.trust_store.as_ref().map_or_else(system, |store| file_of(store).map(Path::to_owned)),
    ]
}

pub(super) fn versions(settings: &TlsSettings) -> Versions {
    paths(settings).map(|path| version(&path?))
}

fn version(path: &Path) -> Option<Version> {
    let found = fs::metadata(path).ok()?;
    Some(Version {
        inode: found.ino(),
        bytes: found.len(),
        modified: (found.mtime(), found.mtime_nsec()),
        rights: (found.mode(), found.uid(), found.gid()),
    })
}

/// Reads a file if it is within the allowed paths once the symbolic links on both sides are resolved.
fn read_allowed(path: &Path, allowed: &AllowedPaths) -> Option<Vec<u8>> {
    let real = fs::canonicalize(path).ok()?;
    let is_inside =
        allowed.paths.iter().filter_map(|path| fs::canonicalize(path).ok()).any(|top| real.starts_with(top));
    // A pipe would block the helper thread for ever.
    (is_inside && real.is_file()).then(|| fs::read(&real).ok())?
}

/// Reads the files of both stores.
pub(in crate::security) fn read_files(settings: &TlsSettings) -> Result<StoreFiles, String> {
    let keys = settings.key_store.as_ref().and_then(file_of);
    if let Some(warning) = keys.and_then(|path| warn_if_open(path, "a private key")) {
        tracing::warn!("{warning}");
    }
    read_quietly(settings)
}

/// As [`read_files`], without a warning about their permissions.
pub(super) fn read_quietly(settings: &TlsSettings) -> Result<StoreFiles, String> {
    let [keys, authorities] = paths(settings);
    let read = |key: &str, path: Option<PathBuf>, is_named: bool| {
        if let (Some(path), Some(allowed)) = (&path, settings.allowed_paths.as_ref().filter(|_| is_named)) {
            return read_allowed(path, allowed).map(Some).ok_or_else(|| allowed.refusal(key).to_string());
        }
        let unreadable = |path: &Path, cause: std::io::Error| {
            let advice = "expected a file that is readable by the user of this process";
            format!("{key}: {} cannot be read: {cause}; {advice}", path.display())
        };
        path.map(|path| fs::read(&path).map_err(|cause| unreadable(&path, cause))).transpose()
    };
    Ok(StoreFiles {
        key_store: read("ssl.keystore.location", keys, true)?,
        trust_store: read("ssl.truststore.location", authorities, settings.trust_store.is_some())?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Otherwise, a file that could not be read would never be read again.
    #[test]
    fn a_file_that_may_be_read_now_counts_as_another_one() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let with_mode = |mode: u32| {
            fs::set_permissions(file.path(), fs::Permissions::from_mode(mode)).expect("the owner may change it");
            version(file.path()).expect("the file is there")
        };
        let hidden = with_mode(0o000);
        assert_ne!(with_mode(0o400), hidden);
        assert_eq!(with_mode(0o000), hidden, "nothing else has changed");
    }
}
