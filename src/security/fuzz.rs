//! Entry points for fuzzing: SASL messages and certificates of a peer that has no credentials.

use super::certificate_checks::Trust;
use super::client_login::ClientExchange;
use super::gssapi::{GssContext, GssError, GssapiServer};
use super::kerberos_rules::KerberosRules;
use super::key_store::certificates_of;
use super::principal::Principal;
use super::protocol::{Mechanism, ScramHash};
use super::scram::ScramCredential;
use super::secret::Secret;
use super::server_login::{Credentials, Login, Nonce, Step, TokenCredential};
use super::settings::ClientLogin;
use super::tls_config::default_provider;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::sync::Arc;
use std::time::Duration;

/// Stands between two messages. No text in UTF-8 has it.
const BETWEEN: u8 = 0xff;
/// The random bytes of both sides.
const NONCE: Nonce = [0; 24];

/// Stands for the Kerberos library, and believes everything: what is fuzzed is what surrounds it.
#[derive(Debug, Default)]
struct Believer {
    /// The other side's first token that is not empty. It is also the client's name.
    ticket: Vec<u8>,
}

impl GssContext for Believer {
    fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError> {
        self.ticket = token.to_vec();
        // Some clients want the server to prove who it is, and others do not.
        Ok(if token.len().is_multiple_of(2) { b"proof".to_vec() } else { Vec::new() })
    }

    fn is_established(&self) -> bool {
        !self.ticket.is_empty()
    }

    /// Returns a principal of another realm, which the rules make no user of.
    fn client(&self) -> Result<String, GssError> {
        Ok(format!("{}@ELSEWHERE", String::from_utf8_lossy(&self.ticket)))
    }

    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        Ok(message.to_vec())
    }

    fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError> {
        Ok(message.to_vec())
    }
}

/// Knows every user and every token, but no password fits, and nobody with a Kerberos ticket is a user.
struct Users;

impl Credentials for Users {
    fn password(&self, _user: &str) -> Option<&Secret> {
        None
    }

    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        Some(self.made_up(hash, user))
    }

    fn made_up(&self, hash: ScramHash, user: &str) -> ScramCredential {
        ScramCredential::made_up(&Secret::default(), hash, user, None)
    }

    fn token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential> {
        Some(TokenCredential {
            credential: self.made_up(hash, id),
            owner: Principal::anonymous(),
            groups: Default::default(),
            expires_ms: 0,
        })
    }

    fn kerberos(&self) -> Option<GssapiServer> {
        let rules = KerberosRules::parse("DEFAULT", "HERE").ok()?;
        Some(GssapiServer::new(Box::<Believer>::default(), Arc::new(rules)))
    }
}

/// Returns the mechanism that the first byte chooses, and the messages that follow.
fn messages(data: &[u8]) -> Option<(Mechanism, impl Iterator<Item = &[u8]>)> {
    let (first, rest) = data.split_first()?;
    Some((Mechanism::ALL[usize::from(*first) % Mechanism::ALL.len()], rest.split(|byte| *byte == BETWEEN)))
}

/// Returns what [`messages`] reads.
fn seed(mechanism: u8, messages: &[&str]) -> Vec<u8> {
    let messages: Vec<&[u8]> = messages.iter().map(|message| message.as_bytes()).collect();
    [&[mechanism][..], &messages.join(&BETWEEN)].concat()
}

/// Takes messages of a client. Must not panic, and must not let anybody in.
///
/// # Panics
/// If the client has authenticated.
pub fn fuzz_login_as_server(data: &[u8]) {
    let Some((mechanism, messages)) = messages(data) else { return };
    let (mut login, nobody) = (Login::new(Mechanism::ALL.to_vec()), Principal::anonymous());
    assert_eq!(login.handshake(1, mechanism.name(), NONCE), Ok(()));
    for message in messages {
        let _ = login.access_token(message);
        assert!(!matches!(login.token(message, &Users, &nobody), Ok(Step::Done(..))), "nobody may get in");
    }
}

/// Takes messages of a server. Must not panic, and must not trust it: it does not know the password.
///
/// # Panics
/// If a login by SCRAM is complete, or any login cannot begin.
pub fn fuzz_login_as_client(data: &[u8]) {
    let Some((mechanism, messages)) = messages(data) else { return };
    // It could be an access token, too.
    let password = Secret::new("a-password-that-no-server-knows");
    let user = "user".to_owned();
    let login = ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos: None };
    let begun = match mechanism {
        Mechanism::Gssapi => ClientExchange::with_ticket(&login, Box::<Believer>::default()),
        _ => ClientExchange::begin(&login, NONCE),
    };
    let (mut exchange, _) = begun.expect("the login is possible");
    for message in messages {
        let is_complete = exchange.next(message) == Ok(None);
        // With the others the server proves nothing, or only to the Kerberos library.
        assert!(!is_complete || !matches!(mechanism, Mechanism::Scram(_)), "the server does not know the password");
    }
}

/// Returns messages of a client for [`fuzz_login_as_server`], valid but for the password.
pub fn seeds_of_clients() -> Vec<Vec<u8>> {
    // In base64, these are the random bytes of one side, and a proof of zeros.
    let (nonce, proof) = ("A".repeat(32), "A".repeat(43) + "=");
    let last = format!("c=biws,r={nonce}{nonce},p={proof}");
    let mut seeds = vec![
        seed(0, &["\0alice\0secret"]),
        seed(0, &["alice\0alice\0secret"]),
        seed(3, &["n,a=alice,\u{1}auth=Bearer a.b.c\u{1}trace=7\u{1}\u{1}", "\u{1}"]),
        seed(4, &["alice", "\u{1}\0\0\0alice"]),
        seed(4, &["alice/laptop", "", "\u{1}\0\0\0"]),
    ];
    for header in ["n,,n=alice", "n,a=a=2Cb,n=a=2Cb"] {
        for extension in ["", ",tokenauth=true"] {
            seeds.push(seed(1, &[&format!("{header},r={nonce}{extension}"), &last]));
        }
    }
    seeds
}

/// Returns messages of a server for [`fuzz_login_as_client`], valid but for the signature.
pub fn seeds_of_servers() -> Vec<Vec<u8>> {
    let greeting = format!("r={},s=c2FsdA==,i=4096", "A".repeat(64));
    vec![
        seed(0, &[""]),
        seed(1, &[&greeting, "v=c2lnbmF0dXJl"]),
        seed(2, &[&greeting, "e=other-error"]),
        seed(3, &[""]),
        seed(3, &["{\"status\":\"invalid_token\"}", ""]),
        seed(4, &["proof", "\u{1}\0\0\0", ""]),
    ]
}

/// Returns the certificates of a PEM text, in DER.
pub fn certificates_in(pem: &str) -> Vec<Vec<u8>> {
    certificates_of(pem).iter().map(|certificate| certificate.to_vec()).collect()
}

/// Verifies `data` as the certificate of `localhost` in the year 2096. `issued` has a CA, and then all that it has issued.
///
/// # Panics
/// If another certificate is accepted, or `issued` is empty.
pub fn fuzz_peer_certificate(data: &[u8], issued: &[Vec<u8>]) {
    let (mut roots, configured) = (RootCertStore::empty(), vec![CertificateDer::from(issued[0].clone())]);
    roots.add_parsable_certificates(configured.clone());
    let trust = Trust { roots, configured, algorithms: default_provider().signature_verification_algorithms };
    let (host, now) =
        (ServerName::try_from("localhost").ok(), UnixTime::since_unix_epoch(Duration::from_secs(4_000_000_000)));
    let verified = trust.verify(&data.into(), &[], webpki::KeyUsage::server_auth(), host.as_ref(), now);
    assert!(verified.is_err() || issued.iter().any(|known| known == data), "the CA has not issued this certificate");
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn seeds_reach_the_last_message() {
        for seed in seeds_of_clients() {
            fuzz_login_as_server(&seed);
            let Some((mechanism, mut messages)) = messages(&seed) else { panic!("a mechanism") };
            let mut login = Login::new(Mechanism::ALL.to_vec());
            assert_eq!(login.handshake(1, mechanism.name(), NONCE), Ok(()));
            let first = login.token(messages.next().expect("a message"), &Users, &Principal::anonymous());
            assert_eq!(first.is_ok(), mechanism != Mechanism::Plain, "{seed:?}");
        }
        seeds_of_servers().iter().for_each(|seed| fuzz_login_as_client(seed));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(data in prop::collection::vec(any::<u8>(), 0..80)) {
            fuzz_login_as_server(&data);
            fuzz_login_as_client(&data);
        }
    }
}
