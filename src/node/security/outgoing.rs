//! Connections of this node to others: the client's side of TLS and SASL.

use super::own_login::OwnLogin;
use super::peer_login::{in_words, log_in};
use super::shared_authentication_state::random;
use super::tls::TlsClient;
use super::transport::Transport;
use coreline_formats::{Error, failure};
use coreline_io::sync::Semaphore;
use coreline_io::{IoError, Monotonic, Runtime, Socket, Stream, TaskGroup};
use coreline_security::client_login::ClientExchange;
use coreline_security::settings::{ClientSecurity, TlsSettings};
use coreline_security::tls_errors::{self, is_about_certificate};
use coreline_shards::Blocking;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// For so long, a node that does not trust this one is not asked again. Many tasks want to connect to it, some of them
/// every 50 ms.
const PAUSE: Duration = Duration::from_millis(500);

/// A connection that is ready for requests.
#[derive(Debug)]
pub struct Secured<S> {
    /// The connection.
    pub stream: Transport<S>,
    /// How long to use it: the other node wants another login soon after. `None` for ever.
    pub lifetime: Option<Duration>,
}

/// When and why a connection did not become secure.
#[derive(Debug)]
struct Distrust {
    at: Monotonic,
    why: String,
}

/// How the connections of one shard to other nodes become secure.
#[derive(Debug)]
pub struct Outgoing {
    settings: ClientSecurity,
    /// True if the nodes belong to another cluster, whose versions are not known.
    is_foreign: bool,
    /// Threads for handshakes.
    helpers: Blocking,
    /// Read with the first connection.
    tls: OnceCell<TlsClient>,
    /// Held while the files are read.
    loading: Rc<Semaphore>,
    /// How this node logs in, if it must.
    login: Option<Arc<OwnLogin>>,
    /// A thread that asks another server for what the login needs. It starts with the first login.
    asker: OnceCell<Blocking>,
    /// The nodes that the last attempt has not led to.
    distrust: RefCell<BTreeMap<SocketAddr, Distrust>>,
}

impl Outgoing {
    /// Creates the client's side of these settings.
    pub fn new(settings: ClientSecurity, helpers: Blocking) -> Rc<Self> {
        Self::to(false, settings, helpers)
    }

    /// Does the same for the brokers of another cluster.
    pub fn foreign(settings: ClientSecurity, helpers: Blocking) -> Rc<Self> {
        Self::to(true, settings, helpers)
    }

    fn to(is_foreign: bool, settings: ClientSecurity, helpers: Blocking) -> Rc<Self> {
        let tls = OnceCell::new();
        let loading = Semaphore::new(1);
        let distrust = RefCell::default();
        let login = settings.login.clone().map(|login| Arc::new(OwnLogin::new(login)));
        Rc::new(Self { settings, is_foreign, helpers, tls, loading, login, asker: OnceCell::new(), distrust })
    }

    /// Checks that the node at an address may be asked now.
    ///
    /// # Errors
    /// The connection has just failed to become secure, for the returned reason.
    pub fn check(&self, address: SocketAddr, now: Monotonic) -> Result<(), Error> {
        match self.distrust.borrow().get(&address) {
            Some(Distrust { at, why }) if now.since(*at) < PAUSE => Err(why.as_str().into()),
            _ => Ok(()),
        }
    }

    /// Notes that the node at an address has answered: it trusts this one.
    pub(crate) fn note_trust(&self, address: SocketAddr) {
        self.distrust.borrow_mut().remove(&address);
    }

    /// Notes that a connection did not become secure. Each reason is logged once, until the node answers.
    pub(crate) fn note_distrust(&self, address: SocketAddr, at: Monotonic, why: &str) {
        let before = self.distrust.borrow_mut().insert(address, Distrust { at, why: why.to_owned() });
        if before.is_none_or(|before| before.why != why) {
            tracing::warn!(%address, "failed to establish a secure connection to another node: {why}");
        }
    }

    /// Makes a new connection to the node at `host` secure: encrypts it, and logs in.
    ///
    /// # Errors
    /// Says why the two nodes do not trust each other.
    pub async fn secure(&self, runtime: &Runtime, stream: Socket, host: &str) -> Result<Secured<Socket>, Error> {
        if self.settings == ClientSecurity::default() {
            return Ok(Secured { stream: Transport::Plain(stream), lifetime: None });
        }
        let address = stream.peer_addr();
        let secured = self.try_to_secure(runtime, stream, host).await;
        if let Err(why) = &secured {
            self.note_distrust(address, runtime.now(), why.message());
        }
        secured
    }

    async fn try_to_secure(&self, runtime: &Runtime, stream: Socket, host: &str) -> Result<Secured<Socket>, Error> {
        let stream = match &self.settings.tls {
            None => Transport::Plain(stream),
            Some(settings) => {
                let tls = self.tls(settings).await?;
                let connected = tls.connect(runtime, &self.helpers, stream, host).await;
                Transport::Tls(Box::new(connected.map_err(in_words)?))
            }
        };
        let lifetime = match &self.login {
            None => None,
            Some(login) => {
                let (exchange, token) = self.begin(runtime, login, host).await?;
                log_in(&self.helpers, &stream, login.settings(), self.is_foreign, exchange, token).await?
            }
        };
        Ok(Secured { stream, lifetime })
    }

    /// Begins to log in at the node on `host`. Returns the first token, too. An access token that is good is used while
    /// another one is fetched. If the caller does not wait for what another server issues, the next login finds it.
    async fn begin(
        &self,
        runtime: &Runtime,
        login: &Arc<OwnLogin>,
        host: &str,
    ) -> Result<(ClientExchange, Vec<u8>), Error> {
        let thread = if login.asks_server() { self.asker().await? } else { &self.helpers };
        let login = Arc::clone(login);
        let nonce = random(runtime);
        let now_ms = runtime.wall_ms();
        if let Some((settings, is_due)) = login.with_held_token(now_ms) {
            if is_due {
                let thread = thread.clone();
                drop(runtime.spawn(TaskGroup::Background, "access token", async move {
                    // If this fails, the token stays.
                    let _ = thread.run(move || login.renew_token(now_ms)).await;
                }));
            }
            return ClientExchange::begin(&settings, nonce);
        }
        let host = host.to_owned();
        thread.run(move || login.begin(&host, nonce, now_ms)).await.map_err(|error| error.to_string())?
    }

    /// Returns the thread that asks for access tokens and Kerberos tickets. The others must not wait for that.
    async fn asker(&self) -> Result<&Blocking, Error> {
        if self.asker.get().is_none() {
            // By a helper: what this thread starts would run on its core.
            let started = self.helpers.run(|| Blocking::new(1)).await.map_err(|error| error.to_string())?;
            let started = started.map_err(|cause| failure!("cannot start an authentication thread: {cause}"))?;
            // Another login may have been faster.
            let _ = self.asker.set(started);
        }
        Ok(self.asker.get().expect("just started"))
    }

    /// Returns the certificates, which are read with the first connection.
    async fn tls(&self, settings: &TlsSettings) -> Result<&TlsClient, Error> {
        let _loading = self.loading.acquire(1).await;
        if self.tls.get().is_none() {
            let loaded = TlsClient::load(settings, &self.helpers).await?;
            assert!(self.tls.set(loaded).is_ok(), "one task loads at a time");
        }
        Ok(self.tls.get().expect("just loaded"))
    }
}

/// Returns why another node does not accept the certificate of this one; `None` if the error is another one. With TLS
/// 1.3, that comes in the place of the first answer: this side of the handshake is complete before the other node looks
/// at the certificate. It has read no request then.
pub(crate) fn refused_certificate(error: &IoError) -> Option<String> {
    let cause = tls_errors::cause(&error.cause)?;
    matches!(cause, rustls::Error::AlertReceived(alert) if is_about_certificate(*alert))
        .then(|| tls_errors::in_words(cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_left_alone_for_a_moment() {
        let outgoing = Outgoing::new(ClientSecurity::default(), Blocking::inline());
        let [one, other] = ["10.0.0.1:1", "10.0.0.2:1"].map(|address| address.parse().expect("an address"));
        let at = |ms: u64| Monotonic { nanos: ms * 1_000_000 };
        outgoing.note_distrust(one, at(1000), "why");
        let checks = [(one, 1499), (one, 1500), (other, 1000)].map(|(address, ms)| outgoing.check(address, at(ms)));
        assert_eq!(checks, [Err("why".into()), Ok(()), Ok(())]);
    }
}
