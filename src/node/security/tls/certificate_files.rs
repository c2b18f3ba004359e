//! Reads the files with certificates and keys, and notices when they are replaced.
//!
//! A handshake looks at the files if nobody has for ten seconds: a node without new connections needs no new
//! certificate. After a change of the dynamic settings, all handshakes wait for the new stores.
//!
//! If files cannot be loaded, the previous ones stay in use, unless the settings name another trust store by now. The previous one
//! may have a CA that is no longer to be trusted, so handshakes are refused until the new one is there.

use crate::security::secret_files::warn_if_open;
use coreline_formats::{Error, failure};
use coreline_io::Monotonic;
use coreline_security::settings::{AllowedPaths, Store, StoreSource, TlsSettings};
use coreline_security::tls_config::{SYSTEM_AUTHORITIES, StoreFiles};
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
type Make<C> = fn(&TlsSettings, &StoreFiles) -> Result<Arc<C>, Error>;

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
    /// The trust store of `config`.
    trust_store: Option<Store>,
    /// Why `config` may not be used.
    distrust: Option<Error>,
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
    pub(super) async fn load(settings: &TlsSettings, make: Make<C>, helpers: &Blocking) -> Result<Self, Error> {
        let settings = settings.clone();
        let read = move || -> Result<Self, Error> {
            let (changes, newest) = settings.current();
            let versions = versions(&newest);
            let loaded = |from: &TlsSettings| {
                let config = configure(from, make)?;
                let trust_store = from.trust_store.clone();
                Ok::<_, Error>(Current { config, trust_store, distrust: None, versions, changes })
            };
            let current = match loaded(&newest) {
                Err(why) if newest != settings => {
                    let mut of_file = loaded(&settings)?;
                    of_file.fails_to_become(&newest, &why);
                    of_file
                }
                current => current?,
            };
            let current = Mutex::new(current);
            let renewing = Mutex::new(());
            Ok(Self(Arc::new(Shared { settings, make, current, renewing, looked_at: AtomicU64::new(0) })))
        };
        helpers.run(read).await.map_err(|error| error.to_string())?
    }

    /// Returns the newest configuration.
    ///
    /// # Errors
    /// The trust store of the settings cannot be loaded.
    pub(super) async fn current(&self, now: Monotonic, helpers: &Blocking) -> Result<Arc<C>, Error> {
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
        let current = self.0.current();
        current.distrust.clone().map_or_else(|| Ok(Arc::clone(&current.config)), Err)
    }
}

impl<C> Current<C> {
    /// Decides whether the configuration stays in use, although the `wanted` one cannot be loaded.
    fn fails_to_become(&mut self, wanted: &TlsSettings, why: &Error) {
        self.distrust = (wanted.trust_store != self.trust_store)
            .then(|| failure!("connections are refused until the stores of the dynamic settings can be loaded: {why}"));
        match &self.distrust {
            Some(distrust) => tracing::warn!("{distrust}"),
            None => tracing::warn!("failed to reload the certificates; the previous ones remain in use: {why}"),
        }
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
        current.versions = versions;
        current.changes = changes;
        match config {
            Ok(config) => {
                current.config = config;
                current.trust_store = settings.trust_store;
                current.distrust = None;
                tracing::info!("reloaded the certificates; new connections will use them");
            }
            Err(why) => current.fails_to_become(&settings, &why),
        }
    }
}

fn configure<C>(settings: &TlsSettings, make: Make<C>) -> Result<Arc<C>, Error> {
    make(settings, &read_files(settings)?)
}

/// Checks the files that a client names before they are read: a pipe would block the thread, and a device fill the memory.
pub(super) fn check_regular_files(settings: &TlsSettings) -> Result<(), Error> {
    let is_odd =
        |path: &PathBuf| fs::metadata(path).is_ok_and(|found| !found.is_file() || found.len() > STORE_BYTES_MAX);
    match paths(settings).into_iter().flatten().find(is_odd) {
        Some(path) => {
            Err(failure!("{}: expected a regular file of at most {} MiB", path.display(), STORE_BYTES_MAX >> 20))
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
pub(in crate::security) fn read_files(settings: &TlsSettings) -> Result<StoreFiles, Error> {
    let keys = settings.key_store.as_ref().and_then(file_of);
    if let Some(warning) = keys.and_then(|path| warn_if_open(path, "a private key")) {
        tracing::warn!("{warning}");
    }
    read_quietly(settings)
}

/// As [`read_files`], without a warning about their permissions.
pub(super) fn read_quietly(settings: &TlsSettings) -> Result<StoreFiles, Error> {
    let [keys, authorities] = paths(settings);
    let read = |key: &str, path: Option<PathBuf>, is_limited: bool| {
        if let (Some(path), Some(allowed)) = (&path, settings.allowed_paths.as_ref().filter(|_| is_limited)) {
            return read_allowed(path, allowed).map(Some).ok_or_else(|| allowed.refusal(key).to_string());
        }
        let unreadable = |path: &Path, cause: std::io::Error| {
            let advice = "expected a file that is readable by the user of this process";
            format!("{key}: {} cannot be read: {cause}; {advice}", path.display())
        };
        path.map(|path| fs::read(&path).map_err(|cause| unreadable(&path, cause))).transpose()
    };
    let limits_trust = settings.allowed_paths.as_ref().is_some_and(|allowed| allowed.limits_trust_stores);
    Ok(StoreFiles {
        key_store: read("ssl.keystore.location", keys, true)?,
        trust_store: read("ssl.truststore.location", authorities, limits_trust && settings.trust_store.is_some())?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_trust_store_that_was_replaced_is_not_used_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let [old, new] = ["old.pem", "new.pem"].map(|name| directory.path().join(name));
        let with = |path: &Path| {
            let find = |key: &str| match key {
                "ssl.truststore.location" => Some(path.display().to_string()),
                "ssl.truststore.type" => Some("PEM".to_owned()),
                _ => None,
            };
            TlsSettings::read(&find).expect("valid")
        };
        fs::write(&old, "old").expect("written");
        let (settings, helpers) = (with(&old), Blocking::inline());
        let world = coreline_io::sim::SimWorld::new(1, coreline_io::sim::SimOptions::default());
        let make: Make<Vec<u8>> = |_, files| Ok(Arc::new(files.trust_store.clone().unwrap_or_default()));
        let files = world.block_on(CertificateFiles::load(&settings, make, &helpers)).expect("readable");
        let trusted = |seconds| {
            let now = Monotonic::default().plus(Duration::from_secs(seconds));
            world.block_on(files.current(now, &helpers)).map(|text| text.to_vec())
        };
        assert_eq!(trusted(0), Ok(b"old".to_vec()));
        let trust_store = with(&new).trust_store;
        settings.dynamic.set(Some(coreline_security::settings::Stores { key_store: None, trust_store }));
        assert!(trusted(1).is_err_and(|why| why.message().contains("new.pem cannot be read")));
        fs::write(&new, "new").expect("written");
        assert_eq!(trusted(20), Ok(b"new".to_vec()));
        fs::remove_file(&new).expect("removed");
        assert_eq!(trusted(40), Ok(b"new".to_vec()), "it is still the one of the settings");
    }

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
