//! The keys of an identity provider, which check the access tokens of clients. A thread of its own gets them, so that no
//! core waits for a file or another server. It ends with the node.

use super::provider_request::ProviderRequest;
use coreline_formats::{Error, failure};
use coreline_security::oauth::KeySet;
use coreline_security::oauth::key_refresh::RefreshPlan;
use coreline_security::settings::{Address, KeySource};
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
pub struct IssuerKeys {
    newest: Arc<Newest>,
    address: Address,
    /// Asks the thread for newer keys.
    asked: Sender<Waiting>,
}

/// What the thread shares with the cores.
#[derive(Debug, Default)]
struct Newest(Mutex<Known>);

#[derive(Clone, Debug, Default)]
struct Known {
    /// The keys as they were last read; `None` before that.
    keys: Option<Arc<KeySet>>,
    /// Why the last attempt has failed, if it has.
    failure: Option<Error>,
}

impl Newest {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn has_keys(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| !keys.is_empty())
    }
}

impl IssuerKeys {
    /// Begins to get keys. A file is read before this returns. A server may answer later: until then, clients wait.
    ///
    /// # Errors
    /// The file cannot be used.
    pub async fn open(source: &KeySource, helpers: &Blocking) -> Result<Arc<Self>, Error> {
        let newest = Arc::<Newest>::default();
        if matches!(source.address, Address::File(_)) {
            let wanted = source.clone();
            let keys = helpers.run(move || fetch(&wanted)).await.map_err(|error| error.to_string())??;
            if let Some(why) = useless(source, &keys) {
                return Err(why);
            }
            newest.known().keys = Some(Arc::new(keys));
        }
        let (asked, receiver) = flume::bounded(WAITING_MAX);
        let keeper = Keeper { source: source.clone(), newest: Arc::clone(&newest) };
        // A thread runs on the cores of the one that starts it. Those of helpers are not bound to one, as this one is.
        let start = move || {
            let thread = std::thread::Builder::new().name("coreline-token-keys".to_owned());
            thread.spawn(move || keeper.run(&receiver)).map(drop)
        };
        let started = helpers.run(start).await.map_err(|error| error.to_string())?;
        started.map_err(|cause| failure!("cannot start the thread that refreshes the JWKS: {cause}"))?;
        Ok(Arc::new(Self { newest, address: source.address.clone(), asked }))
    }

    /// Returns the keys that decide whether an access token is valid. Waits for newer ones if its key is not known;
    /// `sleep` is the timer of the caller's runtime.
    ///
    /// # Errors
    /// The provider's keys are not available, so the token may well be valid.
    pub async fn for_token<F: Future<Output = ()>>(
        &self,
        token: &str,
        sleep: impl FnOnce(Duration) -> F,
    ) -> Result<Arc<KeySet>, Error> {
        let known = self.newest.known().keys.clone();
        if let Some(keys) = known.filter(|keys| keys.may_check(token)) {
            return Ok(keys);
        }
        let (waiting, end) = flume::bounded(1);
        if self.asked.try_send(waiting).is_ok() {
            select(pin!(end.recv_async()), pin!(sleep(WAIT_MAX))).await;
        }
        self.deciding(token)
    }

    /// As [`Self::for_token`], without waiting. An unknown key proves nothing while the provider cannot be asked.
    fn deciding(&self, token: &str) -> Result<Arc<KeySet>, Error> {
        let Known { keys, failure } = self.newest.known().clone();
        let keys = keys.filter(|keys| failure.is_none() || keys.may_check(token));
        keys.ok_or_else(|| self.cause(failure).about("cannot verify the access token"))
    }

    /// Returns the cause and the next step while there is no key at all.
    pub(super) fn missing(&self) -> Option<String> {
        let known = self.newest.known().clone();
        let next = match self.address {
            Address::File(_) => "check the content of the file",
            Address::Url(_) => {
                "check the URL, and that this node can reach it directly or through coreline.oauthbearer.proxy.url"
            }
        };
        (!known.has_keys()).then(|| {
            let cause = self.cause(known.failure);
            format!("OAUTHBEARER clients cannot authenticate: this node has no keys from the identity provider ({cause}); {next}")
        })
    }

    fn cause(&self, failure: Option<Error>) -> Error {
        failure.unwrap_or_else(|| about(&self.address, "it has not responded yet"))
    }
}

/// What the thread has.
struct Keeper {
    source: KeySource,
    newest: Arc<Newest>,
}

impl Keeper {
    fn run(mut self, asked: &Receiver<Waiting>) {
        let begun = Instant::now();
        let mut plan = RefreshPlan::new(self.source.times);
        if self.newest.known().has_keys() {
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
        let mut known = self.newest.known().clone();
        let before = known.failure.take();
        match fetch(&self.source) {
            // Also if there are none: whoever has stolen a key must not get in after it was withdrawn.
            Ok(keys) => known = Known { failure: useless(&self.source, &keys), keys: Some(Arc::new(keys)) },
            Err(why) => known.failure = Some(why),
        }
        match &known.failure {
            // Each reason is logged once.
            Some(why) if known.failure != before => {
                let until = if known.has_keys() {
                    "the cached keys remain in use"
                } else {
                    "OAUTHBEARER clients cannot authenticate"
                };
                tracing::error!("failed to fetch the identity provider's keys: {why}; until a retry succeeds, {until}");
            }
            None if before.is_some() => tracing::info!("fetched the identity provider's keys again"),
            _ => {}
        }
        let is_good = known.failure.is_none();
        *self.newest.known() = known;
        is_good
    }
}

/// Returns an error about the address of keys.
fn about(address: &Address, why: &str) -> Error {
    failure!("sasl.oauthbearer.jwks.endpoint.url: {address}: {why}")
}

/// Returns the error about a key set with which nobody can log in; `None` if it has a key.
fn useless(source: &KeySource, keys: &KeySet) -> Option<Error> {
    let kinds = "RSA with 2048 bits or more, P-256, P-384 or Ed25519";
    keys.is_empty().then(|| about(&source.address, &format!("expected at least one signing key of type {kinds}")))
}

/// Gets the keys from where they are.
fn fetch(source: &KeySource) -> Result<KeySet, Error> {
    let answer = match &source.address {
        Address::File(path) => std::fs::read(path).map_err(|cause| failure!("it cannot be read: {cause}")),
        Address::Url(url) => {
            let connect_within = ANSWER_WITHIN;
            let answer_within = ANSWER_WITHIN;
            let tls = &source.tls;
            let proxy = source.proxy.as_ref();
            let request =
                ProviderRequest { url, tls, proxy, connect_within, answer_within, authorization: None, form: None };
            request.send_for_keys().and_then(|(status, body)| match status {
                200 => Ok(body),
                300..=399 => Err(failure!("it returned HTTP status {status}, and redirects are not followed")),
                401 | 403 => Err(failure!("it returned HTTP status {status}, but must serve keys without credentials")),
                _ => Err(failure!("it returned HTTP status {status}")),
            })
        }
    };
    answer.and_then(|text| KeySet::parse(&text)).map_err(|why| about(&source.address, why.message()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::provider_request::tests::{answer, provider};
    use coreline_security::oauth::key_refresh::RefreshTimes;
    use coreline_security::oauth::test_provider::Provider;
    use coreline_security::settings::TlsSettings;
    use futures_util::FutureExt;
    use serde_json::json;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Returns a source whose keys are fetched once, and then when a client asks for them, but not more often than this.
    fn source(address: Address, hurry_after: Duration) -> KeySource {
        let times = RefreshTimes { every: HOUR, retry_after: HOUR, retry_after_max: HOUR, hurry_after };
        KeySource { address, times, tls: TlsSettings::read(&|_: &str| None).expect("no settings"), proxy: None }
    }

    fn open(source: &KeySource) -> Result<Arc<IssuerKeys>, Error> {
        IssuerKeys::open(source, &Blocking::inline()).now_or_never().expect("nothing to wait for")
    }

    /// Waits as a client does. Returns whether the keys can then check a token.
    fn ask(keys: &IssuerKeys, token: &str) -> bool {
        let (waiting, end) = flume::bounded(1);
        keys.asked.send(waiting).expect("the thread runs");
        assert!(end.recv().is_err(), "nothing is ever sent");
        keys.deciding(token).is_ok_and(|keys| keys.may_check(token))
    }

    #[test]
    fn keys_in_a_file_may_be_replaced() {
        let [one, two] = ["one", "two"].map(Provider::new);
        let file = tempfile::NamedTempFile::new().expect("a file");
        let source = source(Address::File(file.path().to_owned()), Duration::ZERO);
        let error = open(&source).expect_err("the file is empty");
        let path = file.path().display();
        let expected = format!("sasl.oauthbearer.jwks.endpoint.url: {path}: expected a JSON Web Key Set");
        assert!(error.message().starts_with(&expected), "{error}");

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
    fn a_token_is_judged_only_by_keys_that_are_available() {
        let [one, two] = ["one", "two"].map(Provider::new);
        let [known, unknown] = [&one, &two].map(|provider| provider.token(&json!({})));
        let (busy, none) = (answer(503, "busy"), answer(200, "{\"keys\":[]}"));
        let answers = vec![busy.clone(), busy.clone(), answer(200, &Provider::key_set(&[&one])), busy, none];
        let (url, requests) = provider(answers);
        let keys = open(&source(Address::Url(url), Duration::ZERO)).expect("the server need not answer yet");
        assert!(keys.missing().is_some() && keys.deciding(&known).is_err());
        requests.recv().expect("the thread asks at once");
        // After each answer: whether each token is judged, and the cause in the health check.
        for (judged, cause) in [
            ([false, false], Some("HTTP status 503); check the URL")),
            ([true, true], None),
            ([true, false], None),
            ([false, false], Some("expected at least one signing key")),
        ] {
            ask(&keys, &known);
            assert_eq!([&known, &unknown].map(|token| keys.deciding(token).is_ok()), judged, "{cause:?}");
            let missing = keys.missing();
            assert_eq!(missing.is_some(), cause.is_some(), "{missing:?}");
            assert!(missing.unwrap_or_default().contains(cause.unwrap_or_default()), "{cause:?}");
        }
    }

    #[test]
    fn what_is_no_key_set_is_described() {
        for (text, expected) in [
            (answer(404, "{}"), "it returned HTTP status 404"),
            (answer(403, "{}"), "must serve keys without credentials"),
            ("HTTP/1.1 307 X\r\nLocation: /\r\nContent-Length: 0\r\n\r\n".to_owned(), "redirects are not followed"),
            (answer(200, "<html>"), "expected a JSON Web Key Set"),
        ] {
            let (url, _) = provider(vec![text]);
            let error = fetch(&source(Address::Url(format!("{url}/keys?key=secret")), HOUR)).expect_err(expected);
            assert!(
                error.message().starts_with(&format!("sasl.oauthbearer.jwks.endpoint.url: {url}/keys: ")),
                "{error}"
            );
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
