//! Knows when the certificates of a node expire, for `coreline status` and the metrics.
//!
//! It follows the files as the listeners do: a file that cannot be used changes nothing, because the listener keeps its
//! previous certificate, too.

use super::certificate_files::{Versions, read_quietly, versions};
use coreline_config::BrokerConfig;
use coreline_security::certificate_expiry::{Expiry, expiries, near_expiry};
use coreline_security::settings::TlsSettings;
use coreline_security::tls_config::{client_config, server_config};
use coreline_shards::Blocking;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// A certificate is reported for this long before it expires. The alert `CorelineCertificateExpires` has the same limit.
const NOTICE_SECONDS: i64 = 30 * DAY_SECONDS;

/// The certificates of each listener, by its name in lower case.
pub(crate) type Expiries = BTreeMap<String, BTreeSet<Expiry>>;

/// See the [module](self). It has an entry for each of [`BrokerConfig::store_uses`].
#[derive(Debug, Default)]
pub struct ExpiryWatch(Arc<Mutex<Vec<Seen>>>);

#[derive(Debug, Default)]
struct Seen {
    /// The number of dynamic changes and the files from which `expiries` are.
    state: Option<(u64, Versions)>,
    expiries: Vec<Expiry>,
}

impl Seen {
    fn renew(&mut self, settings: &TlsSettings, is_client: bool) {
        let (changes, newest) = settings.current();
        let state = Some((changes, versions(&newest)));
        if state == self.state {
            return;
        }
        if let Some(expiries) = read(&newest, is_client) {
            *self = Self { state, expiries };
        } else if self.expiries.is_empty() {
            // A node starts with the stores of its file if the dynamic ones cannot be loaded.
            self.expiries = read(settings, is_client).unwrap_or_default();
        }
    }
}

/// Returns `None` for stores that the node would not load.
fn read(settings: &TlsSettings, is_client: bool) -> Option<Vec<Expiry>> {
    let files = read_quietly(settings).ok()?;
    let is_usable =
        if is_client { client_config(settings, &files).is_ok() } else { server_config(settings, &files).is_ok() };
    expiries(settings, &files).ok().filter(|_| is_usable)
}

impl ExpiryWatch {
    /// Reads the stores that have changed, on a helper thread. `None` if there is no such thread.
    pub async fn look(&self, config: &Arc<BrokerConfig>, helpers: &Blocking) -> Option<Expiries> {
        if config.store_uses().is_empty() {
            return Some(Expiries::new());
        }
        let all = Arc::clone(&self.0);
        let config = Arc::clone(config);
        let look = move || {
            let uses = config.store_uses();
            let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
            all.resize_with(uses.len(), Seen::default);
            let mut found = Expiries::new();
            for (one, seen) in uses.into_iter().zip(all.iter_mut()) {
                seen.renew(one.settings, one.is_client);
                found.entry(one.listener).or_default().extend(seen.expiries.iter().cloned());
            }
            found
        };
        helpers.run(look).await.ok()
    }
}

/// As [`ExpiryWatch`], for the stores with which mirrors connect to their sources.
#[derive(Debug, Default)]
pub struct MirrorExpiryWatch(BTreeMap<String, (TlsSettings, Seen)>);

impl MirrorExpiryWatch {
    /// Returns a message for each certificate of these mirrors that expires soon. `now` is in seconds since 1970.
    pub async fn warnings(&mut self, mirrors: Vec<(String, TlsSettings)>, helpers: &Blocking, now: i64) -> Vec<String> {
        let mut before = std::mem::take(&mut self.0);
        if mirrors.is_empty() {
            return Vec::new();
        }
        let look = move || -> BTreeMap<String, (TlsSettings, Seen)> {
            let renewed = mirrors.into_iter().map(|(name, settings)| {
                let known = before.remove(&name).filter(|(known, _)| *known == settings);
                let mut seen = known.map(|(_, seen)| seen).unwrap_or_default();
                seen.renew(&settings, true);
                (name, (settings, seen))
            });
            renewed.collect()
        };
        self.0 = helpers.run(look).await.unwrap_or_default();
        let all = self.0.iter().flat_map(|(name, (_, seen))| seen.expiries.iter().map(move |expiry| (name, expiry)));
        let messages = all.filter(|(_, expiry)| expiry.not_after - now < NOTICE_SECONDS).map(|(name, expiry)| {
            format!(
                "the certificate {} (mirror {name}) {}; replace its file on all brokers, or run `coreline mirror alter {name} --from \
                 HOST:PORT --source-config FILE`",
                expiry.subject,
                describe_time_left(expiry.not_after - now)
            )
        });
        messages.collect()
    }
}

/// Returns a message for each certificate that expires soon or has expired. `now` is in seconds since 1970.
pub fn expiry_warnings(expiries: &Expiries, now: i64) -> Vec<String> {
    let mut listeners: BTreeMap<&Expiry, Vec<&str>> = BTreeMap::new();
    for (listener, all) in expiries {
        for expiry in all.iter().filter(|expiry| expiry.not_after - now < NOTICE_SECONDS) {
            listeners.entry(expiry).or_default().push(listener);
        }
    }
    let message = |(expiry, listeners): (&Expiry, Vec<&str>)| {
        let when = describe_time_left(expiry.not_after - now);
        let (kind, next_step) = if expiry.is_authority {
            (
                "CA certificate",
                "replace the CA on all nodes and clients (secrets.md#change-key-stores-and-trust-stores)",
            )
        } else {
            ("certificate", "run `coreline tls renew DIR` or ask your CA for a new one, and replace this node's file")
        };
        format!("the {kind} {} (listener {}) {when}; {next_step}", expiry.subject, listeners.join(", "))
    };
    listeners.into_iter().map(message).collect()
}

/// Returns the name and the time left of a client's certificate in DER, if it expires soon. `now` is in seconds since 1970.
pub(super) fn client_warning(certificate: &[u8], now: i64) -> Option<String> {
    let Expiry { subject, not_after, .. } = near_expiry(certificate, now, NOTICE_SECONDS)?;
    Some(format!("{subject:?} {}", describe_time_left(not_after - now)))
}

/// Rounds up to whole days.
fn describe_time_left(seconds: i64) -> String {
    match seconds {
        ..0 => "has expired".to_owned(),
        0..=DAY_SECONDS => "expires within 1 day".to_owned(),
        _ => format!("expires within {} days", (seconds - 1) / DAY_SECONDS + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_days_are_not_rounded_up() {
        for (seconds, expected) in [
            (-1, "has expired"),
            (0, "expires within 1 day"),
            (DAY_SECONDS, "expires within 1 day"),
            (DAY_SECONDS + 1, "expires within 2 days"),
            (29 * DAY_SECONDS, "expires within 29 days"),
            (29 * DAY_SECONDS + 1, "expires within 30 days"),
        ] {
            assert_eq!(describe_time_left(seconds), expected, "{seconds} s");
        }
    }
}
