//! Logs this node in at another one by SASL: SaslHandshake, then SaslAuthenticate until the mechanism has no further
//! token.

use super::transport::Transport;
use bytes::BytesMut;
use coreline_formats::protocol::client_frame::{decode_answer, encode_request, next_answer};
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::source_versions::{API_VERSIONS_VERSION, SourceVersions, check_response};
use coreline_formats::{Error, failure};
use coreline_io::{IoError, Stream};
use coreline_security::client_login::ClientExchange;
use coreline_security::settings::ClientLogin;
use coreline_security::{Mechanism, tls_errors};
use coreline_shards::Blocking;
use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::VecDeque;
use std::time::Duration;

/// The version of both requests within a cluster: tokens have headers, and the other node says when it wants another login.
const VERSION: i16 = 1;
/// The largest answer that is read.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// Free space for each read.
const READ_BYTES: usize = 1 << 10;
/// No mechanism needs this many tokens.
const TOKENS_MAX: usize = 8;
/// Another connection is opened after this part of the time that the other node allows, in percent.
const RENEWED_AFTER: u64 = 85;
/// After a day, another connection costs nothing.
const LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Says what an error of a connection means for the settings.
pub(super) fn in_words(error: IoError) -> String {
    tls_errors::cause_in_words(&error.cause).unwrap_or_else(|| error.to_string())
}

/// A connection on which nothing else is sent meanwhile.
struct Dialog<'a, S> {
    stream: &'a Transport<S>,
    received: BytesMut,
    next_id: i32,
}

impl<S: Stream> Dialog<'_, S> {
    async fn ask<Q: Request>(&mut self, version: i16, request: &Q) -> Result<Q::Response, Error> {
        let id = self.next_id;
        self.next_id += 1;
        let client_id = StrBytes::from_static_str("coreline");
        let frame = encode_request(&client_id, id, version, request).map_err(|error| error.to_string())?;
        self.stream.write_all(&mut VecDeque::from([frame])).await.map_err(in_words)?;
        loop {
            match next_answer(&mut self.received, ANSWER_BYTES_MAX) {
                Some(Some(mut answer)) if answer[..4] == id.to_be_bytes() => {
                    // It may come from another cluster.
                    check_response(Q::KEY, version, &answer)
                        .map_err(|why| why.about("failed to decode the authentication response"))?;
                    let decoded = decode_answer(&mut answer, version);
                    return decoded.map_err(|error| failure!("failed to decode the authentication response: {error}"));
                }
                Some(_) => {
                    return Err(
                        "unexpected response during authentication: check the security protocol of the listener".into(),
                    );
                }
                None => {}
            }
            self.received.reserve(READ_BYTES);
            let read = self.stream.read(&mut self.received).await.map_err(in_words)?;
            if read == 0 {
                let why = "the other node closed the connection during authentication: check the security protocol of \
                     the listener";
                return Err(why.into());
            }
        }
    }
}

/// Says what to look at if another node does not let this one in.
fn refused(login: &ClientLogin, why: &str) -> String {
    let issued = match login.mechanism {
        Mechanism::Plain | Mechanism::Scram(_) => None,
        Mechanism::Oauthbearer => Some("access token"),
        Mechanism::Gssapi => Some("Kerberos ticket"),
    };
    if let Some(issued) = issued {
        return format!("the {issued} of this node was rejected: {why}; the log of the other node has the reason");
    }
    let is_scram = matches!(login.mechanism, Mechanism::Scram(_));
    let first = if is_scram {
        "; a new cluster has only the users created with `coreline storage format --add-scram`"
    } else {
        ""
    };
    let settings = "check username and password in sasl.jaas.config of the listener";
    format!("authentication of user {} failed: {why}; {settings}{first}", login.user)
}

/// Completes a login, of which the exchange and the first token are there. Returns how long the connection can be used;
/// `None` for ever. Heavy work is done by `helpers`. With `is_foreign`, the versions are negotiated first.
///
/// # Errors
/// Says why the other node does not let this one in, or must not be trusted, and which setting to look at.
pub(super) async fn log_in<S: Stream>(
    helpers: &Blocking,
    stream: &Transport<S>,
    login: &ClientLogin,
    is_foreign: bool,
    mut exchange: ClientExchange,
    mut token: Vec<u8>,
) -> Result<Option<Duration>, Error> {
    let mechanism = login.mechanism.name();
    let mut dialog = Dialog { stream, received: BytesMut::new(), next_id: 0 };
    let mut handshake_version = VERSION;
    let mut token_version = VERSION;
    if is_foreign {
        let versions = SourceVersions::of(&dialog.ask(API_VERSIONS_VERSION, &ApiVersionsRequest::default()).await?)?;
        let choose = |key| versions.choose(key).map_err(|missing| failure!("cannot authenticate with SASL: {missing}"));
        handshake_version = choose(SaslHandshakeRequest::KEY)?;
        token_version = choose(SaslAuthenticateRequest::KEY)?;
    }
    let answer =
        dialog.ask(handshake_version, &SaslHandshakeRequest::default().with_mechanism(text(mechanism))).await?;
    if answer.error_code != 0 {
        let allowed: Vec<&str> = answer.mechanisms.iter().map(|name| name.as_str()).collect();
        if allowed.is_empty() {
            return Err("the listener does not use SASL: check its protocol in listener.security.protocol.map".into());
        }
        return Err(failure!(
            "the listener does not allow {mechanism}, only {}: see sasl.mechanism.inter.broker.protocol, or for a \
             controller sasl.mechanism.controller.protocol",
            allowed.join(", ")
        ));
    }
    for _ in 0..TOKENS_MAX {
        let answer =
            dialog.ask(token_version, &SaslAuthenticateRequest::default().with_auth_bytes(token.into())).await?;
        if answer.error_code != 0 {
            let why = answer.error_message.as_ref().map_or("no reason was given", |message| message.as_str());
            return Err(refused(login, why).into());
        }
        let lifetime_ms = answer.session_lifetime_ms;
        let bytes = answer.auth_bytes;
        let step = helpers.run(move || {
            let next = exchange.next(&bytes);
            (exchange, next)
        });
        let next;
        (exchange, next) = step.await.map_err(|error| error.to_string())?;
        match next.map_err(|error| error.to_string())? {
            Some(next) => token = next,
            None => {
                let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0);
                return Ok(lifetime.map(|ms| Duration::from_millis(ms.min(LIFETIME_MS_MAX) * RENEWED_AFTER / 100)));
            }
        }
    }
    Err(failure!("{mechanism} authentication did not complete"))
}
