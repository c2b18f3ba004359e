//! The Kerberos library of the system. It takes keytab, tickets and `krb5.conf` from where the environment says:
//! `src/cli/kerberos_environment.rs` checks that this is what the settings say.

use super::Acceptor;
use coreline_formats::Error;
use coreline_security::gssapi::{GssContext, GssError};
use libgssapi::context::{ClientCtx, CtxFlags, SecurityContext, ServerCtx};
use libgssapi::credential::{Cred, CredUsage};
use libgssapi::error::Error as LibraryError;
use libgssapi::name::Name;
use libgssapi::oid::{GSS_MECH_KRB5, GSS_NT_HOSTBASED_SERVICE, GSS_NT_USER_NAME, OidSet};
use libgssapi::util::Buf;
use std::fmt;

/// Errors after which another attempt may succeed, as in Kafka: the ticket is not valid yet, or looks like one that
/// came before (`KRB5KRB_AP_ERR_TKT_NYV` and `KRB5KRB_AP_ERR_REPEAT`).
const TRANSIENT: [i32; 2] = [-1_765_328_351, -1_765_328_350];

/// Describes an error. The library keeps the details for the thread on which it has occurred.
fn described(error: LibraryError) -> GssError {
    GssError { why: error.to_string(), is_transient: TRANSIENT.contains(&error.minor.cast_signed()) }
}

/// Returns the realm of principals that are written without one; empty if there is none.
pub(super) fn default_realm() -> String {
    let any = Name::new(b"any", Some(GSS_NT_USER_NAME)).and_then(|name| name.canonicalize(Some(GSS_MECH_KRB5)));
    let Ok(shown) = any.and_then(|name| name.display_name()) else { return String::new() };
    let shown = String::from_utf8_lossy(&shown);
    shown.split_once('@').map_or_else(String::new, |(_, realm)| realm.to_owned())
}

/// Returns the key or the tickets of a principal.
fn credentials(principal: Option<&str>, usage: CredUsage) -> Result<Cred, LibraryError> {
    let name = principal.map(|principal| Name::new(principal.as_bytes(), Some(GSS_NT_USER_NAME))).transpose()?;
    Cred::acquire(name.as_ref(), None, usage, Some(&OidSet::singleton(GSS_MECH_KRB5)?))
}

struct Key(Cred);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

impl Acceptor for Key {
    fn begin(&self) -> Box<dyn GssContext> {
        Box::new(Side {
            context: ServerCtx::new(Some(self.0.clone())),
            take: |context, token| context.step(token, None),
        })
    }
}

/// Finds the key with which tickets for a principal are read.
pub(super) fn accept(principal: &str) -> Result<Box<dyn Acceptor>, Error> {
    let key = credentials(Some(principal), CredUsage::Accept).map_err(|error| error.to_string())?;
    Ok(Box::new(Key(key)))
}

/// Begins to log in at a service, such as `kafka@one.example.org`.
pub(super) fn initiate(principal: Option<&str>, service: &str) -> Result<Box<dyn GssContext>, Error> {
    let target = Name::new(service.as_bytes(), Some(GSS_NT_HOSTBASED_SERVICE)).map_err(|error| error.to_string())?;
    let own = credentials(principal, CredUsage::Initiate).map_err(|error| error.to_string())?;
    let flags = CtxFlags::GSS_C_MUTUAL_FLAG | CtxFlags::GSS_C_INTEG_FLAG;
    let context = ClientCtx::new(Some(own), target, flags, Some(GSS_MECH_KRB5));
    Ok(Box::new(Side { context, take: |context, token| context.step((!token.is_empty()).then_some(token), None) }))
}

/// One side of a login.
struct Side<C> {
    context: C,
    /// Lets the context take a token.
    take: fn(&mut C, &[u8]) -> Result<Option<Buf>, LibraryError>,
}

impl<C> fmt::Debug for Side<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Side")
    }
}

impl<C: SecurityContext + Send> GssContext for Side<C> {
    fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        let answer = (self.take)(&mut self.context, token).map_err(described)?;
        Ok(answer.map_or_else(Vec::new, |answer| answer.to_vec()))
    }

    fn is_established(&self) -> bool {
        self.context.is_complete()
    }

    fn client(&self) -> Result<String, GssError> {
        let name = self.context.source_name().and_then(|name| name.display_name()).map_err(described)?;
        let other = |_| GssError { why: "the client principal is not valid UTF-8".to_owned(), is_transient: false };
        String::from_utf8(name.to_vec()).map_err(other)
    }

    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        self.context.wrap(false, message).map(|signed| signed.to_vec()).map_err(described)
    }

    fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        self.context.unwrap(message).map(|message| message.to_vec()).map_err(described)
    }
}
