//! Logins of this process at brokers: of a node at others, and of command line tools. Whoever calls this sends the
//! tokens.

use super::access_tokens::AccessTokens;
use super::kerberos;
use coreline_formats::Error;
use coreline_security::client_login::ClientExchange;
use coreline_security::server_login::Nonce;
use coreline_security::settings::{ClientLogin, TokenSource};

/// How this process logs in, by any mechanism. All its connections share this.
#[derive(Debug)]
pub struct OwnLogin {
    settings: ClientLogin,
    /// The newest access token, if the mechanism needs one.
    tokens: AccessTokens,
}

impl OwnLogin {
    /// Creates the login with these settings.
    pub fn new(settings: ClientLogin) -> Self {
        Self { settings, tokens: AccessTokens::default() }
    }

    /// Returns the settings.
    pub fn settings(&self) -> &ClientLogin {
        &self.settings
    }

    /// Returns true if another server issues what the login needs: an access token or a Kerberos ticket.
    pub(super) fn asks_server(&self) -> bool {
        let ClientLogin { tokens, kerberos, .. } = &self.settings;
        kerberos.is_some() || tokens.as_ref().is_some_and(|tokens| matches!(tokens.source, TokenSource::Endpoint(_)))
    }

    /// Returns the settings with the access token that this process has, if that is good for a while, and whether it is
    /// time for [`OwnLogin::renew_token`]: see [`AccessTokens::held`]. This never waits.
    pub(super) fn with_held_token(&self, now_ms: i64) -> Option<(ClientLogin, bool)> {
        self.tokens.held(&self.settings, now_ms)
    }

    /// Asks for a newer access token. This waits for a server: call it on a thread that may block.
    pub(super) fn renew_token(&self, now_ms: i64) {
        self.tokens.renew(&self.settings, now_ms);
    }

    /// Begins to log in at the broker on `host`. Returns the first token, too. This may wait for a server, and for
    /// others who wait for it: call it on a thread that may block. `nonce` are random bytes, and `now_ms` is the time
    /// since the Unix epoch.
    ///
    /// # Errors
    /// Says why there is nothing to log in with, and which setting to look at.
    pub fn begin(&self, host: &str, nonce: Nonce, now_ms: i64) -> Result<(ClientExchange, Vec<u8>), Error> {
        if let Some(tickets) = &self.settings.kerberos {
            return kerberos::begin(&self.settings, tickets, host);
        }
        let login = self.tokens.complete(&self.settings, now_ms)?;
        ClientExchange::begin(&login, nonce)
    }
}
