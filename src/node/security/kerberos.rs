//! Logins by Kerberos, of clients at this node and of this process at others. The library of the system does the work.
//! It reads files and asks servers, so everything here belongs on a thread that may wait.

#[cfg(feature = "gssapi")]
mod library;
#[cfg(not(feature = "gssapi"))]
#[path = "kerberos/without_library.rs"]
mod library;

use super::tls::HandshakePlaces;
use coreline_formats::Error;
use coreline_security::client_login::ClientExchange;
use coreline_security::gssapi::{GssContext, GssapiServer};
use coreline_security::kerberos_rules::KerberosRules;
use coreline_security::settings::{ClientLogin, KerberosLogin, KerberosService};
use coreline_shards::Blocking;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};

/// The key with which the tickets of clients are read.
pub(crate) trait Acceptor: Debug + Send + Sync {
    /// Begins the login of a client.
    fn begin(&self) -> Box<dyn GssContext>;
}

/// Checks the tickets of a listener's clients.
#[derive(Debug)]
pub(super) struct TicketCheck {
    key: Box<dyn Acceptor>,
    rules: Arc<KerberosRules>,
    /// Limits how many logins wait for the library. Those at one listener cannot keep other brokers out, who come to
    /// another one.
    pub(super) places: HandshakePlaces,
}

impl TicketCheck {
    /// Reads the key of a listener.
    ///
    /// # Errors
    /// The key is missing, or a rule for names cannot be used.
    pub(super) async fn load(settings: &KerberosService, helpers: &Blocking) -> Result<Arc<Self>, Error> {
        let settings = settings.clone();
        let read = move || -> Result<Self, Error> {
            let rules = KerberosRules::parse(&settings.rules, &library::default_realm());
            let key = library::accept(&settings.principal).map_err(|why| {
                let file = settings.keytab.as_deref().unwrap_or("the system's keytab");
                why.about(format_args!("sasl.jaas.config: {file} must contain a key for {}", settings.principal))
            })?;
            Ok(Self::new(key, rules.map_err(|error| error.to_string())?))
        };
        helpers.run(read).await.map_err(|error| error.to_string())?.map(Arc::new)
    }

    /// Checks them with this key. `rules` make the names of clients.
    pub(super) fn new(key: Box<dyn Acceptor>, rules: KerberosRules) -> Self {
        Self { key, rules: Arc::new(rules), places: HandshakePlaces::default() }
    }

    /// Begins the login of a client.
    pub(super) fn begin(&self) -> GssapiServer {
        GssapiServer::new(self.key.begin(), Arc::clone(&self.rules))
    }
}

/// Held while this process gets a ticket: all of them are in one place, which the library empties for new ones.
static TICKETS: Mutex<()> = Mutex::new(());

/// Begins to log in at the broker on `host`. Returns the first token, too.
///
/// # Errors
/// Says why there is no ticket.
pub(super) fn begin(
    login: &ClientLogin,
    settings: &KerberosLogin,
    host: &str,
) -> Result<(ClientExchange, Vec<u8>), Error> {
    let _turn = TICKETS.lock().unwrap_or_else(PoisonError::into_inner);
    let service = format!("{}@{host}", settings.service);
    let begun = library::initiate(settings.principal.as_deref(), &service)
        .and_then(|context| ClientExchange::with_ticket(login, context));
    begun.map_err(|why| why.about(format_args!("failed to obtain a Kerberos ticket for {service}")))
}
