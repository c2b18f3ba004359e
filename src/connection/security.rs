//! What makes connections secure. The caller decides whom to trust and how to log in: this package reads no files, and
//! knows no passwords.

use coreline_formats::Error;
use std::fmt;
use std::sync::Arc;

/// How connections are encrypted, and how the client authenticates. The default is neither.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Present if connections are encrypted.
    pub tls: Option<Tls>,
    /// Present if the client logs in by SASL.
    pub login: Option<Arc<dyn Login>>,
}

/// How connections are encrypted.
#[derive(Clone)]
pub struct Tls {
    /// Whom to trust, and the own certificate.
    pub config: Arc<rustls::ClientConfig>,
    /// Returns an error of TLS in words for the user.
    pub explain: fn(&rustls::Error) -> String,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

/// Takes the server's answer to a token. Returns the next token; `None` if the login is complete.
pub type NextToken = Box<dyn FnMut(&[u8]) -> Result<Option<Vec<u8>>, Error>>;

/// Makes the tokens with which the client logs in.
pub trait Login: fmt::Debug + Send + Sync {
    /// Returns the name of the SASL mechanism.
    fn mechanism(&self) -> &str;

    /// Returns what to look at if the server refuses the login.
    fn advice(&self) -> &str {
        "check username and password in sasl.jaas.config"
    }

    /// Begins a login at the broker on `host`. Returns the first token, and what makes the others.
    ///
    /// # Errors
    /// Says why the client cannot log in.
    fn begin(&self, host: &str) -> Result<(Vec<u8>, NextToken), Error>;
}
