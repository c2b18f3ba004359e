//! The keys of an identity provider, which check the access tokens of clients. A thread of its own gets them, so that no
//! core waits for a file or another server. It ends with the node.

use super::provider_request::ProviderRequest;
use crate::security::oauth::KeySet;
use crate::security::oauth::key_refresh::RefreshPlan;
use crate::security::settings::{Address, KeySource};
use coreline_io::Runtime;
use coreline_shards::Blocking;
use flume::{Receiver, RecvTimeoutError, Sender};
use futures_util::future::select;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long the provider may take to answer, and to accept a connection.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long a client waits for a key that is not there yet: a connection and an answer, and a little more.
const WAIT_MAX: Duration = Duration::from_secs(11);
/// How many clients can wait. Others are refused at once.
const WAITING_MAX: usize = 1000;

/// A client that waits until this is dropped.
type Waiting = Sender<()>;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct IssuerKeys {
    newest: Arc<Newest>,
    /// Asks the thread for newer keys.
    asked: Sender<Waiting>,
}

/// The keys as they were last read; `None` before that.
#[derive(Debug, Default)]
struct Newest(Mutex<Option<Arc<KeySet>>>);

impl Newest {
    fn keys(&self) -> MutexGuard<'_, Option<Arc<KeySet>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl IssuerKeys {
    /// Begins to get keys. A file is read before this returns. A server may answer later: until then, clients wait.
    ///
    /// # Errors
    /// The file cannot be used.
    pub(super) async fn open(source: &KeySource, helpers: &Blocking) -> Result<Arc<Self>, String> {
        let newest = Arc::<Newest>::default();
        if matches!(source.address, Address::File(_)) {
            let wanted = source.clone();
            let keys = helpers.run(move || fetch(&wanted)).await.map_err(|error| error.to_string())??;
            if let Some(why) = useless(source, &keys) {
                return Err(why);
            }
            *newest.keys() = Some(Arc::new(keys));
        }
        let (asked, receiver) = flume::bounded(WAITING_MAX);
        let keeper = Keeper { source: source.clone(), newest: Arc::clone(&newest), failure: None };
        // A thread runs on the cores of the one that starts it. Those of helpers are not bound to one, as this one is.
        let start = move || {
            let thread = std::thread::Builder::new().name("coreline-token-keys".to_owned());
            thread.spawn(move || keeper.run(&receiver)).map(drop)
        };
        let started = helpers.run(start).await.map_err(|error| error.to_string())?;
        started.map_err(|cause| format!("cannot start the thread for the keys of access tokens: {cause}"))?;
        Ok(Arc::new(Self { newest, asked }))
    }

    /// Returns the newest keys, with that of an access token if the provider has it; `None` if there are none.
    pub(super) async fn for_token<R: Runtime>(&self, runtime: &R, token: &str) -> Option<Arc<KeySet>> {
        let known = self.newest.keys().clone();
        if known.as_ref().is_some_and(|keys| keys.may_check(token)) {
            return known;
        }
        let (waiting, end) = flume::bounded(1);
        if self.asked.try_send(waiting).is_ok() {
            select(pin!(end.recv_async()), pin!(runtime.sleep(WAIT_MAX))).await;
        }
        self.newest.keys().clone()
    }
}

/// What the thread has.
struct Keeper {
    source: KeySource,
    newest: Arc<Newest>,
    /// Why the last attempt has failed, if it has.
    failure: Option<String>,
}

impl Keeper {
    fn run(mut self, asked: &Receiver<Waiting>) {
        let (begun, mut plan) = (Instant::now(), RefreshPlan::new(self.source.times));
        if self.newest.keys().is_some() {
            plan.fetched(Duration::ZERO, true);
        }
        loop {
            let waiting = match asked.recv_timeout(plan.wait(begun.elapsed())) {
                Ok(waiting) => Some(waiting),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if waiting.is_none() || plan.may_hurry(begun.elapsed()) {
                let is_good = self.renew();
                plan.fetched(begun.elapsed(), is_good);
            }
        }
    }

    /// Gets the keys. Returns false if there are none that can be used. Those that are known stay if nobody says which
    /// ones the provider has.
    fn renew(&mut self) -> bool {
        let failure = match fetch(&self.source) {
            Ok(keys) => {
                let failure = useless(&self.source, &keys);
                // Also if there are none: whoever has stolen a key must not get in after it was withdrawn.
                *self.newest.keys() = Some(Arc::new(keys));
                failure
            }
            Err(why) => Some(why),
        };
        match &failure {
            // Each reason is logged once.
            Some(why) if failure != self.failure => {
                let known = self.newest.keys().as_ref().is_some_and(|keys| !keys.is_empty());
                let until = if known { "the keys that are known stay" } else { "nobody can log in by OAUTHBEARER" };
                tracing::error!("{why}; until that is mended, {until}");
            }
            None if self.failure.is_some() => tracing::info!("the keys of access tokens can be read again"),
            _ => {}
        }
        self.failure = failure;
        self.failure.is_none()
    }
}

/// Returns an error about the address of keys.
fn about(source: &KeySource, why: &str) -> String {
    format!("sasl.oauthbearer.jwks.endpoint.url: {}: {why}", source.address)
}

/// Returns the error about a key set with which nobody can log in; `None` if it has a key.
fn useless(source: &KeySource, keys: &KeySet) -> Option<String> {
    let kinds = "RSA with 2048 bits or more, P-256, P-384 or Ed25519";
    keys.is_empty().then(|| about(source, &format!("expected at least one key for signatures, of {kinds}")))
}

/// Gets the keys from where they are.
fn fetch(source: &KeySource) -> Result<KeySet, String> {
    let answer = match &source.address {
        Address::File(path) => std::fs::read(path).map_err(|cause| format!("it cannot be read: {cause}")),
        Address::Url(url) => {
            let (connect_within, answer_within) = (ANSWER_WITHIN, ANSWER_WITHIN);
            let request = ProviderRequest { url, tls: &source.tls, connect_within, answer_within, form: None };
            request.send().and_then(|(status, body)| match status {
                200 => Ok(body),
                300..400 => Err(format!("it answers with the status {status}, and redirects are not followed")),
                _ => Err(format!("it answers with the status {status}")),
            })
        }
    };
    answer.and_then(|text| KeySet::parse(&text)).map_err(|why| about(source, &why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::security::provider_request::tests::{answer, provider};
    use crate::security::oauth::key_refresh::RefreshTimes;
    use crate::security::oauth::test_provider::Provider;
    use crate::security::settings::TlsSettings;
    use futures_util::FutureExt;
    use serde_json::json;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Returns a source whose keys are fetched once, and then when a client asks for them, but not more often than this.
    fn source(address: Address, hurry_after: Duration) -> KeySource {
        let times = RefreshTimes { every: HOUR, retry_after: HOUR, retry_after_max: HOUR, hurry_after };
        KeySource { address, times, tls: TlsSettings::read(&|_: &str| None).expect("no settings") }
    }

    fn open(source: &KeySource) -> Result<Arc<IssuerKeys>, String> {
        IssuerKeys::open(source, &Blocking::inline()).now_or_never().expect("nothing to wait for")
    }

    /// Waits as a client does. Returns whether the keys can then check a token.
    fn ask(keys: &IssuerKeys, token: &str) -> bool {
        let (waiting, end) = flume::bounded(1);
        keys.asked.send(waiting).expect("the thread runs");
        assert!(end.recv().is_err(), "nothing is ever sent");
        keys.newest.keys().as_ref().is_some_and(|keys| keys.may_check(token))
    }

    #[test]
    fn keys_in_a_file_may_be_replaced() {
        let [one, two] = ["one", "two"].map(Provider::new);
        let file = tempfile::NamedTempFile::new().expect("a file");
        let source = source(Address::File(file.path().to_owned()), Duration::ZERO);
        let error = open(&source).expect_err("the file is empty");
        let path = file.path().display();
        let expected = format!("sasl.oauthbearer.jwks.endpoint.url: {path}: expected a JSON Web Key Set");
        assert!(error.starts_with(&expected), "{error}");

        let write = |text: String| std::fs::write(file.path(), text).expect("written");
        write(Provider::key_set(&[&one]));
        let keys = open(&source).expect("a key");
        let token = two.token(&json!({}));
        assert!(!ask(&keys, &token));
        write(Provider::key_set(&[&two]));
        assert!(ask(&keys, &token));
        write("{}".to_owned());
        assert!(ask(&keys, &token), "a file that is no key set does not take the place of good keys");
        write("{\"keys\":[]}".to_owned());
        assert!(!ask(&keys, &token), "the provider has withdrawn its keys");
    }

    #[test]
    fn keys_of_a_server_may_come_later() {
        let [one, two] = ["one", "two"].map(Provider::new);
        let good = answer(200, &Provider::key_set(&[&one]));
        let (url, requests) = provider(vec![answer(503, "busy"), good.clone()]);
        let keys = open(&source(Address::Url(url), Duration::ZERO)).expect("the server need not answer yet");
        requests.recv().expect("the thread asks at once");
        assert!(ask(&keys, &one.token(&json!({}))));

        let (url, requests) = provider(vec![good.clone(), good]);
        let keys = open(&source(Address::Url(url), HOUR)).expect("the server need not answer yet");
        requests.recv().expect("the thread asks at once");
        for _ in 0..3 {
            assert!(!ask(&keys, &two.token(&json!({}))));
        }
        assert_eq!(requests.try_iter().count(), 0, "anybody can make tokens with unknown keys");
    }

    #[test]
    fn what_is_no_key_set_is_described() {
        for (text, expected) in [
            (answer(404, "{}"), "it answers with the status 404"),
            ("HTTP/1.1 307 X\r\nLocation: /\r\nContent-Length: 0\r\n\r\n".to_owned(), "redirects are not followed"),
            (answer(200, "<html>"), "expected a JSON Web Key Set"),
        ] {
            let (url, _) = provider(vec![text]);
            let error = fetch(&source(Address::Url(format!("{url}/keys?key=secret")), HOUR)).expect_err(expected);
            assert!(error.starts_with(&format!("sasl.oauthbearer.jwks.endpoint.url: {url}/keys: ")), "{error}");
            assert!(error.contains(expected), "{error}");
        }
    }
}
