//! Connects the decisions of [`coreline_security`] to sockets, files and clocks.
//!
//! | file | job |
//! | --- | --- |
//! | `transport` | a connection, encrypted or not |
//! | `tls` | handshakes, and encryption |
//! | `sasl_gate` | keeps requests back until their client has authenticated by SASL |
//! | `shared_authentication_state` | what the logins of all connections share |
//! | `password_guard` | slows and counts wrong passwords |
//! | `http_session_disconnects` | ends the sessions and streams of a user at the HTTP side |
//! | `limited_log` | a few lines in the log for what anybody can cause, such as failed logins |
//! | `missing_claim_log` | warns of access tokens without the claim for groups |
//! | `issuer_keys` | the keys of identity providers, which check access tokens |
//! | `kerberos` | checks Kerberos tickets, and gets those of this process |
//! | `outgoing` | connections of this node to others |
//! | `peer_login` | logs this node in at another one |
//! | `own_login`, `access_tokens` | begin logins of this process; get the access tokens for that |
//! | `provider_request` | a request to an identity provider |
//! | `secret_files` | finds files with secrets that everybody may read |
//! | `quota_usage` | what a request uses of its client's quotas |
//! | `quota_ledger` | what clients have used of their quotas, over all shards |
//! | `audit` | a line in the log for what was refused |

mod access_tokens;
pub mod audit;
pub mod http_session_disconnects;
pub mod issuer_keys;
pub(super) mod kerberos;
pub mod limited_log;
pub mod missing_claim_log;
pub mod outgoing;
pub mod own_login;
pub mod password_guard;
mod peer_login;
pub mod provider_request;
pub(crate) mod quota_ledger;
pub mod quota_usage;
pub(crate) mod sasl_gate;
pub mod secret_files;
mod shared_authentication_state;
pub mod tls;
pub(crate) mod transport;

use coreline_config::ListenerId;
use coreline_formats::Error;
use coreline_io::{IoResult, Monotonic, Runtime, Socket};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::quota::{QuotaKey, Quotas};
use coreline_security::quota_throttling::QuotaWindows;
use coreline_security::settings::{ListenerSecurity, TokenCheck};
use coreline_security::{Acls, Identity, Mechanism, Rights};
use coreline_shards::Blocking;
use issuer_keys::IssuerKeys;
use kerberos::TicketCheck;
use limited_log::LimitedLog;
use password_guard::{PasswordCounts, PasswordGuard};
use quota_ledger::Ledger;
use quota_usage::{HttpTurns, KnownQuotas, Received, Usage};
use sasl_gate::{Gate, LoggedIn};
use shared_authentication_state::Logins;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tls::TlsServer;
use transport::Transport;

/// What the files of a node's settings hold, once they are read.
#[derive(Debug)]
struct Loaded {
    /// Threads for handshakes.
    helpers: Blocking,
    /// The certificates, by listener; `None` for one without TLS.
    tls: Vec<Option<TlsServer>>,
    /// The keys of identity providers, by listener; `None` for one without signed access tokens.
    issuers: Vec<Option<Arc<IssuerKeys>>>,
    /// What checks Kerberos tickets, by listener; `None` for one without GSSAPI.
    tickets: Vec<Option<Arc<TicketCheck>>>,
}

/// Guards some listeners of a node. All its shards share it.
#[derive(Debug)]
pub struct ServerSecurity {
    /// By [`ListenerId`]. Empty if all listeners are PLAINTEXT.
    listeners: Vec<Arc<ListenerSecurity>>,
    /// The settings of the authorizer; `None` if there is none.
    authorizer: Option<Arc<AuthorizerRules>>,
    loaded: OnceLock<Loaded>,
    logins: Arc<Logins>,
    /// By [`ListenerId`], so that clients cannot slow other brokers that have the same address.
    passwords: Vec<PasswordGuard>,
    /// That of the HTTP side, only for its numbers.
    http_passwords: OnceLock<PasswordGuard>,
    /// Ends logins at the HTTP side, if the node has one.
    pub http_logins: OnceLock<http_session_disconnects::Disconnections>,
    /// Names clients whose connections were closed because of what they had sent.
    closed: LimitedLog,
    /// What the clients have used of their quotas.
    ledger: Arc<Ledger>,
    /// What the quotas remember of the users of the REST proxy between their requests.
    pub http_turns: HttpTurns,
}

impl ServerSecurity {
    /// Guards nothing: all listeners are PLAINTEXT, and clients may do everything.
    pub fn plaintext() -> Arc<Self> {
        Self::new(Vec::new(), None)
    }

    /// Guards listeners, by their [`ListenerId`].
    pub fn new(listeners: Vec<ListenerSecurity>, authorizer: Option<AuthorizerRules>) -> Arc<Self> {
        let passwords = listeners.iter().map(|_| PasswordGuard::default()).collect();
        let is_plain = listeners.iter().all(|listener| *listener == ListenerSecurity::default());
        let listeners = if is_plain { Vec::new() } else { listeners.into_iter().map(Arc::new).collect() };
        let authorizer = authorizer.map(Arc::new);
        let loaded = OnceLock::new();
        let closed = LimitedLog::of("connection closed");
        Arc::new(Self {
            listeners,
            authorizer,
            loaded,
            logins: Arc::default(),
            passwords,
            http_passwords: OnceLock::new(),
            http_logins: OnceLock::new(),
            closed,
            ledger: Arc::default(),
            http_turns: HttpTurns::default(),
        })
    }

    /// Sets the windows of quotas.
    ///
    /// # Panics
    /// If the guard is shared already.
    pub fn with_quota_windows(mut self: Arc<Self>, windows: QuotaWindows) -> Arc<Self> {
        Arc::get_mut(&mut self).expect("nobody shares it yet").ledger = Arc::new(Ledger::new(windows));
        self
    }

    /// Counts what clients use of their quotas together with another guard: a client may use the listeners of both.
    ///
    /// # Panics
    /// If the guard is shared already.
    pub fn counting_with(mut self: Arc<Self>, other: &Self) -> Arc<Self> {
        Arc::get_mut(&mut self).expect("nobody shares it yet").ledger = Arc::clone(&other.ledger);
        self
    }

    /// Reads the files that the settings name. Call this before the first connection; without it, listeners with TLS
    /// accept none. `helpers` run what is heavy in handshakes.
    ///
    /// # Errors
    /// Says what is wrong with a file, and what to do.
    pub async fn load(&self, helpers: &Blocking) -> Result<(), Error> {
        let mut tls = Vec::with_capacity(self.listeners.len());
        let mut issuers = Vec::new();
        let mut tickets = Vec::new();
        for settings in &self.listeners {
            tls.push(match &settings.tls {
                Some(settings) => Some(TlsServer::load(settings, helpers).await?),
                None => None,
            });
            issuers.push(match settings.sasl.as_ref().and_then(|sasl| sasl.access_tokens.as_ref()) {
                Some(TokenCheck::Signed { source, .. }) => Some(IssuerKeys::open(source, helpers).await?),
                _ => None,
            });
            tickets.push(match settings.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref()) {
                Some(settings) => Some(TicketCheck::load(settings, helpers).await?),
                None => None,
            });
        }
        self.logins.use_helpers(helpers);
        // A second call changes nothing.
        let _ = self.loaded.set(Loaded { helpers: helpers.clone(), tls, issuers, tickets });
        Ok(())
    }

    /// Returns a sentence with the cause and the next step while a listener has no keys of its identity provider, and
    /// therefore cannot authenticate OAUTHBEARER clients. It has no secret, so health checks may show it.
    pub fn missing_provider_keys(&self) -> Option<String> {
        self.loaded.get()?.issuers.iter().flatten().find_map(|issuer| issuer.missing())
    }

    /// Includes the HTTP side in [`Self::password_counts`].
    pub fn count_http_passwords(&self, guard: &PasswordGuard) {
        self.http_passwords.get_or_init(|| guard.clone());
    }

    /// Returns the numbers of wrong passwords at these listeners, and at the HTTP side.
    pub fn password_counts(&self) -> [PasswordCounts; 2] {
        [PasswordGuard::counts(&self.passwords), PasswordGuard::counts(self.http_passwords.get())]
    }

    /// Lets clients of the only listener log in by Kerberos, with a key that a test has made.
    #[cfg(test)]
    pub(crate) fn accept_tickets(&self, key: Box<dyn kerberos::Acceptor>) {
        let rules = coreline_security::kerberos_rules::KerberosRules::parse("DEFAULT", "HERE").expect("valid rules");
        let tickets = vec![Some(Arc::new(TicketCheck::new(key, rules)))];
        let loaded = Loaded { helpers: Blocking::inline(), tls: vec![None], issuers: vec![None], tickets };
        assert!(self.loaded.set(loaded).is_ok(), "a test does it once");
    }

    /// Returns how clients of a listener connect; `None` if all listeners are PLAINTEXT.
    fn of(&self, listener: ListenerId) -> Option<&Arc<ListenerSecurity>> {
        if self.listeners.is_empty() { None } else { Some(&self.listeners[listener.0]) }
    }

    /// Returns true if a listener lets clients authenticate by SCRAM.
    pub(crate) fn accepts_scram(&self) -> bool {
        let mut mechanisms =
            self.listeners.iter().filter_map(|listener| listener.sasl.as_ref()).flat_map(|sasl| &sasl.mechanisms);
        mechanisms.any(|mechanism| matches!(mechanism, Mechanism::Scram(_)))
    }

    /// Returns true if a client of the listener begins with a TLS handshake.
    pub(crate) fn uses_tls(&self, listener: ListenerId) -> bool {
        self.of(listener).is_some_and(|settings| settings.tls.is_some())
    }

    /// Returns true while no further handshake may begin at a listener: new connections should wait in the kernel's
    /// backlog.
    pub(crate) fn has_no_place(&self, listener: ListenerId) -> bool {
        let tls = self.loaded.get().and_then(|loaded| loaded.tls.get(listener.0)?.as_ref());
        tls.is_some_and(TlsServer::has_no_place)
    }

    /// Returns the identity of a client of a listener that has not authenticated.
    pub fn stranger(&self, listener: ListenerId) -> Identity {
        Identity::anonymous(self.of(listener).map_or_else(Default::default, |settings| settings.protocol))
    }

    /// Completes the TLS handshake of a client. Returns the encrypted connection and who the client is: its certificate
    /// may say it.
    ///
    /// # Errors
    /// As [`TlsServer::accept`]. The connection is closed.
    pub async fn accept(
        &self,
        runtime: &Runtime,
        stream: Socket,
        listener: ListenerId,
    ) -> IoResult<(Transport<Socket>, Identity)> {
        let loaded = self.loaded.get().and_then(|loaded| Some((loaded, loaded.tls.get(listener.0)?.as_ref()?)));
        let (loaded, tls) = loaded.ok_or_else(|| tls::refused("no certificate was loaded for this listener"))?;
        let (stream, principal) = tls.accept(runtime, &loaded.helpers, stream).await?;
        let stranger = self.stranger(listener);
        let identity = principal.map(|principal| Identity { principal: Arc::new(principal), ..stranger.clone() });
        Ok((Transport::Tls(Box::new(stream)), identity.unwrap_or(stranger)))
    }

    /// Returns the gate of a connection; `None` if the listener does not use SASL. `before` is what the client has proved
    /// on another core.
    pub(crate) fn gate(&self, listener: ListenerId, before: Option<LoggedIn>) -> Option<Gate> {
        let settings = self.of(listener).filter(|settings| settings.sasl.is_some())?;
        let issuer = self.loaded.get().and_then(|loaded| loaded.issuers.get(listener.0)?.clone());
        let tickets = self.loaded.get().and_then(|loaded| loaded.tickets.get(listener.0)?.clone());
        Some(Gate::new(settings, &self.logins, self.passwords[listener.0].clone(), issuer, tickets, before))
    }

    /// Returns the rights of a client for one request. `acls` returns the newest ACLs on this shard.
    pub fn rights(&self, identity: &Identity, host: &Arc<str>, acls: impl FnOnce() -> Arc<Acls>) -> Rights {
        match &self.authorizer {
            None => Rights::unlimited(),
            Some(rules) => Rights::new(rules, &acls(), identity, host),
        }
    }

    /// Begins to count what a request uses of its client's quotas. `quotas` are the newest ones on this shard, and
    /// `known` belongs to the connection.
    pub fn usage(&self, clock: &Runtime, quotas: &Arc<Quotas>, known: &KnownQuotas, received: Received<'_>) -> Usage {
        Usage::begin(clock, &self.ledger, quotas, known, received)
    }

    /// Counts a new connection from an address.
    ///
    /// # Errors
    /// The address has opened too many in the last seconds. The connection must be closed after this time.
    pub(crate) fn count_connection(&self, quotas: &Quotas, address: IpAddr, now: Monotonic) -> Result<(), Duration> {
        let limit = if quotas.is_empty() { None } else { quotas.of_address(address) };
        let Some(limit) = limit else { return Ok(()) };
        let owner = self.ledger.owner(QuotaKey::ConnectionCreationRate, limit, address);
        self.ledger.try_spend(&owner, now, 1.0, 1.0)
    }

    /// Logs why the connection of a client was closed that had authenticated, or need not.
    pub(crate) fn log_closed(&self, runtime: &Runtime, peer: SocketAddr, why: &str) {
        self.closed.log(runtime, peer, why);
    }

    /// Returns the number of clients that have used something of a quota lately.
    #[doc(hidden)] // For the tests of other crates.
    pub fn accounts(&self) -> usize {
        self.ledger.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::acl_binding::Operation;
    use coreline_security::quota::{EntityPart, QuotaEntity, QuotaLimit};
    use coreline_security::{Resource, SecurityProtocol};

    /// On a node that is broker and controller, clients of both listeners come from the same addresses.
    #[test]
    fn guards_that_count_together_give_a_quota_once() {
        let (mut quotas, address, now) = (Quotas::default(), IpAddr::from([10, 0, 0, 1]), Monotonic::default());
        let entity = QuotaEntity { ip: Some(EntityPart::Named(address.to_string())), ..QuotaEntity::default() };
        quotas.set(&entity, QuotaKey::ConnectionCreationRate, QuotaLimit::new(1.0));
        let (clients, alone) = (ServerSecurity::plaintext(), ServerSecurity::plaintext());
        let nodes = ServerSecurity::plaintext().counting_with(&clients);
        while clients.count_connection(&quotas, address, now).is_ok() {}
        let is_refused = |guard: &ServerSecurity| guard.count_connection(&quotas, address, now).is_err();
        assert_eq!((is_refused(&nodes), is_refused(&alone)), (true, false));
    }

    #[test]
    fn only_sasl_has_a_gate_and_only_an_authorizer_limits_rights() {
        let listener = |protocol| ListenerSecurity { protocol, ..ListenerSecurity::default() };
        let plain = ServerSecurity::new(vec![ListenerSecurity::default(); 2], None);
        assert!(!plain.uses_tls(ListenerId(5)) && plain.gate(ListenerId(5), None).is_none());
        let rules = Some(AuthorizerRules::default());
        let mixed = ServerSecurity::new(vec![ListenerSecurity::default(), listener(SecurityProtocol::Ssl)], rules);
        let stranger = mixed.stranger(ListenerId(1));
        assert_eq!(stranger.protocol, SecurityProtocol::Ssl);
        let host = Arc::from("/10.0.0.1");
        let may = |security: &ServerSecurity| {
            let rights = security.rights(&stranger, &host, Arc::default);
            rights.sees(Operation::Describe, Resource::Cluster)
        };
        assert_eq!((may(&plain), may(&mixed)), (true, false));
    }
}
