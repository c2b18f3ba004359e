//! The client's side of SASL, for nodes that connect to others and for command line tools. Whoever calls this sends the
//! tokens: SaslHandshake with the mechanism's name, then SaslAuthenticate until there is no further token.

use super::gssapi::{GssContext, GssapiClient};
use super::oauth::message;
use super::protocol::{Mechanism, ScramHash};
use super::scram::{ITERATIONS, ScramCredential, prove, salted_password};
use super::scram_message::{CODED_HEADER, HEADER, TOKEN_AUTH, escape, extensions, take, take_nonce};
use super::secret::Secret;
use super::server_login::Nonce;
use super::settings::ClientLogin;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coreline_formats::Error;
use std::num::NonZeroU32;

/// One login.
#[derive(Debug)]
pub struct ClientExchange {
    login: ClientLogin,
    state: State,
}

/// What the server must answer next.
#[derive(Debug)]
enum State {
    /// PLAIN: that it accepts the password.
    Plain,
    /// SCRAM: how to hash the password.
    Greeted {
        hash: ScramHash,
        /// The client's part.
        nonce: String,
        /// The client's first message, without its header.
        bare: String,
    },
    /// SCRAM: this signature, which proves that it knows the user's credential.
    Proved(Secret),
    /// OAUTHBEARER: that it accepts the token.
    Token,
    /// GSSAPI: what this side expects.
    Ticket(GssapiClient),
    /// Nothing: the login is complete, or has failed.
    Over,
}

/// What a SCRAM server answers to the first message.
#[derive(Debug, PartialEq, Eq)]
struct Greeting<'a> {
    /// Both parts of the nonce.
    nonce: &'a str,
    salt: Vec<u8>,
    iterations: NonZeroU32,
}

impl<'a> Greeting<'a> {
    /// Reads the message; `None` if it has another form.
    fn read(message: &'a [u8]) -> Option<Self> {
        let mut attributes = std::str::from_utf8(message).ok()?.split(',');
        let nonce = take_nonce(&mut attributes)?;
        let salt = STANDARD.decode(take(&mut attributes, 's')?).ok()?;
        let iterations = take(&mut attributes, 'i')?.parse().ok()?;
        extensions(attributes)?;
        Some(Self { nonce, salt, iterations })
    }
}

fn fail<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::from(why.into()))
}

/// Returns the message with an access token.
fn token_message(login: &ClientLogin) -> Result<Vec<u8>, Error> {
    let token = std::str::from_utf8(login.password.expose()).ok().filter(|token| message::is_token(token));
    let Some(token) = token else { return fail("the access token is empty or contains invalid characters") };
    let extensions = login.tokens.as_ref().map(|tokens| tokens.extensions.clone()).unwrap_or_default();
    Ok(message::write(token, &extensions))
}

impl ClientExchange {
    /// Begins with a password or an access token. Returns the first token, too. `nonce` are random bytes.
    ///
    /// # Errors
    /// No server could accept the user's name, the password or the access token.
    pub fn begin(login: &ClientLogin, nonce: Nonce) -> Result<(Self, Vec<u8>), Error> {
        Self::begin_with(login, STANDARD.encode(nonce))
    }

    /// Begins with a Kerberos ticket, which `context` may have to get from a server. Returns the first token, too.
    ///
    /// # Errors
    /// There is no ticket.
    pub fn with_ticket(login: &ClientLogin, context: Box<dyn GssContext>) -> Result<(Self, Vec<u8>), Error> {
        let (client, token) = GssapiClient::begin(context)?;
        Ok((Self { login: login.clone(), state: State::Ticket(client) }, token))
    }

    fn begin_with(login: &ClientLogin, nonce: String) -> Result<(Self, Vec<u8>), Error> {
        let ClientLogin { mechanism, user, password, by_token, .. } = login;
        let has_user = Mechanism::WITH_PASSWORDS.contains(mechanism);
        if has_user && (user.is_empty() || user.contains('\0') || password.expose().contains(&0)) {
            return fail("the user name must not be empty, and neither it nor the password may contain a NUL byte");
        }
        let (state, token) = match mechanism {
            Mechanism::Plain if *by_token => return fail("delegation tokens require a SCRAM mechanism"),
            Mechanism::Plain => (State::Plain, [&[0][..], user.as_bytes(), &[0], password.expose()].concat()),
            Mechanism::Scram(hash) => {
                let extension = if *by_token { format!(",{TOKEN_AUTH}=true") } else { String::new() };
                let bare = format!("n={},r={nonce}{extension}", escape(user));
                let token = format!("{HEADER}{bare}").into_bytes();
                (State::Greeted { hash: *hash, nonce, bare }, token)
            }
            Mechanism::Oauthbearer => (State::Token, token_message(login)?),
            Mechanism::Gssapi => return fail("GSSAPI needs a Kerberos ticket"),
        };
        Ok((Self { login: login.clone(), state }, token))
    }

    /// Takes the server's answer to the last token. Returns the next one; `None` if the login is complete. With SCRAM
    /// this may hash the password, which takes milliseconds, and with GSSAPI it asks the Kerberos library: call it on a
    /// helper thread.
    ///
    /// # Errors
    /// The server does not know the password, and must not be trusted.
    pub fn next(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::Plain | State::Token if answer.is_empty() => Ok(None),
            // The server answers once more, with the same reason as an error.
            State::Token => Ok(Some(message::GIVES_UP.to_vec())),
            State::Greeted { hash, nonce, bare } => self.prove(hash, &nonce, &bare, answer).map(Some),
            State::Proved(signature) => self.check(&signature, answer).map(|()| None),
            State::Ticket(mut client) => {
                let next = client.next(answer)?;
                self.state = State::Ticket(client);
                Ok(next)
            }
            State::Plain | State::Over => {
                fail(format!("the server sent an unexpected {} response", self.login.mechanism.name()))
            }
        }
    }

    /// Returns the proof that this side knows the password.
    fn prove(&mut self, hash: ScramHash, own: &str, bare: &str, answer: &[u8]) -> Result<Vec<u8>, Error> {
        let name = self.login.mechanism.name();
        let Some(Greeting { nonce, salt, iterations }) = Greeting::read(answer) else {
            return fail(format!("the server violated the {name} protocol"));
        };
        if nonce.len() <= own.len() || !nonce.starts_with(own) {
            return fail(format!(
                "the server violated the {name} protocol: its response belongs to another authentication exchange"
            ));
        }
        if !ITERATIONS.contains(&iterations.get()) {
            let (least, most) = ITERATIONS.into_inner();
            let why = format!("expected {least} to {most} iterations, but the server requested {iterations}");
            return fail(format!("{why}: the server may be an impostor"));
        }
        let unproved = format!("c={CODED_HEADER},r={nonce}");
        // What was read is text.
        let exchanged = format!("{bare},{},{unproved}", String::from_utf8_lossy(answer));
        let salted = salted_password(hash, &self.login.password, &salt, iterations);
        let proof = STANDARD.encode(prove(hash, &salted, &exchanged));
        let credential = ScramCredential::from_salted(hash, &salted, salt, iterations.get());
        self.state = State::Proved(credential.signature(hash, &exchanged));
        Ok(format!("{unproved},p={proof}").into_bytes())
    }

    /// Checks that the server knows the user's credential, too.
    fn check(&self, signature: &Secret, answer: &[u8]) -> Result<(), Error> {
        let user = &self.login.user;
        let text = std::str::from_utf8(answer).unwrap_or_default();
        let mut attributes = text.split(',');
        if let Some(error) = text.strip_prefix("e=") {
            return fail(format!("the server rejected the user {user:?}: {error:?}"));
        }
        let told = take(&mut attributes, 'v').and_then(|signature| STANDARD.decode(signature).ok());
        match told {
            Some(told) if signature.is(&told) => Ok(()),
            _ => fail(format!(
                "the server failed to prove that it knows the password of the user {user:?}: it may be an impostor"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scram_server::tests::{EXAMPLES, Example};
    use crate::server_login::tests::client;
    use proptest::prelude::*;

    fn text(token: Result<Option<Vec<u8>>, Error>) -> Result<Option<String>, Error> {
        token.map(|token| token.map(|token| String::from_utf8(token).expect("text")))
    }

    #[test]
    fn the_client_follows_the_examples_of_the_standards() {
        for Example { hash, client_nonce, server_nonce, salt, proof, signature } in EXAMPLES {
            let login = client(Mechanism::Scram(hash), "user", "pencil");
            let begin = || ClientExchange::begin_with(&login, client_nonce.to_owned()).expect("valid");
            let (mut exchange, first) = begin();
            assert_eq!(first, format!("n,,n=user,r={client_nonce}").into_bytes());
            let nonce = format!("{client_nonce}{server_nonce}");
            let greeting = format!("r={nonce},s={salt},i=4096");
            assert_eq!(text(exchange.next(greeting.as_bytes())), Ok(Some(format!("c=biws,r={nonce},p={proof}"))));
            assert_eq!(exchange.next(format!("v={signature}").as_bytes()), Ok(None));
            assert!(exchange.next(format!("v={signature}").as_bytes()).is_err(), "the login is over");

            for wrong in [signature.replacen(&signature[..1], "A", 1).as_str(), "", "AAAA"] {
                let (mut exchange, _) = begin();
                exchange.next(greeting.as_bytes()).expect("a proof");
                let error = exchange.next(format!("v={wrong}").as_bytes()).expect_err("another signature");
                assert!(error.to_string().contains("failed to prove that it knows the password"), "{error}");
                assert!(exchange.next(format!("v={signature}").as_bytes()).is_err(), "there is no second attempt");
            }
        }
    }

    #[test]
    fn a_server_that_does_not_follow_the_mechanism_gets_no_proof() {
        let login = client(Mechanism::Scram(ScramHash::Sha256), "a,b=c", "secret word");
        let table = [
            ("r=ownmore,s=c2FsdA==,i=4096", None),
            ("r=ownmore,s=c2FsdA==,i=4096,x=1,yes=2", None),
            ("r=own,s=c2FsdA==,i=4096", Some("another authentication exchange")),
            ("r=notown,s=c2FsdA==,i=4096", Some("another authentication exchange")),
            ("r=ownmore,s=c2FsdA==,i=4095", Some("expected 4096 to 16384 iterations, but the server requested 4095")),
            ("r=ownmore,s=c2FsdA==,i=4000000000", Some("requested 4000000000")),
            ("r=ownmore,s=c2FsdA==,i=0", Some("violated the SCRAM-SHA-256 protocol")),
            ("r=ownmore,s=c2FsdA==,i=99999999999", Some("violated the")),
            ("r=ownmore,s=!,i=4096", Some("violated the")),
            ("m=x,r=ownmore,s=c2FsdA==,i=4096", Some("violated the")),
            ("e=other-error", Some("violated the")),
            ("", Some("violated the")),
        ];
        for (answer, expected) in table {
            let (mut exchange, first) = ClientExchange::begin_with(&login, "own".to_owned()).expect("valid");
            assert_eq!(first, b"n,,n=a=2Cb=3Dc,r=own");
            match (exchange.next(answer.as_bytes()), expected) {
                (Ok(Some(_)), None) => {}
                (Err(error), Some(expected)) => {
                    let why = error.message();
                    assert!(why.contains(expected) && !why.contains("secret"), "{answer}: {why}");
                }
                (other, _) => panic!("{answer}: {other:?}"),
            }
            assert!(!format!("{exchange:?}").contains("secret"));
        }
    }

    #[test]
    fn plain_sends_the_password_and_a_token_needs_scram() {
        let login = client(Mechanism::Plain, "alice", "a");
        let (mut exchange, first) = ClientExchange::begin(&login, [0; 24]).expect("valid");
        assert_eq!((&first[..], exchange.next(b"")), (&b"\0alice\0a"[..], Ok(None)));
        let (mut exchange, _) = ClientExchange::begin(&login, [0; 24]).expect("valid");
        assert!(exchange.next(b"more").is_err());
        let token = |mechanism| ClientLogin { by_token: true, ..client(mechanism, "id", "hmac") };
        assert!(ClientExchange::begin(&token(Mechanism::Plain), [0; 24]).is_err());
        let (_, first) = ClientExchange::begin(&token(Mechanism::Scram(ScramHash::Sha512)), [0; 24]).expect("valid");
        assert!(first.starts_with(b"n,,n=id,r=AAAA") && first.ends_with(b",tokenauth=true"));
        for (user, password) in [("", "a"), ("a\0b", "a"), ("a", "a\0b")] {
            for mechanism in Mechanism::WITH_PASSWORDS {
                assert!(ClientExchange::begin(&client(mechanism, user, password), [0; 24]).is_err());
            }
        }
    }

    #[test]
    fn an_access_token_is_accepted_or_the_client_gives_up() {
        let login = client(Mechanism::Oauthbearer, "", "a.b.c");
        let begin = || ClientExchange::begin(&login, [0; 24]).expect("valid");
        let (mut exchange, first) = begin();
        assert_eq!((&first[..], exchange.next(b"")), (&b"n,,\x01auth=Bearer a.b.c\x01\x01"[..], Ok(None)));
        let (mut exchange, _) = begin();
        assert_eq!(exchange.next(b"{\"status\":\"invalid_token\"}"), Ok(Some(vec![1])));
        assert!(exchange.next(b"").is_err(), "the server must refuse the login now");
        for wrong in ["", "two words", "a\u{1}b", "é"] {
            assert!(ClientExchange::begin(&client(Mechanism::Oauthbearer, "", wrong), [0; 24]).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_answers_do_not_panic(answers in prop::collection::vec("[rsive=,0-9A-Z]{0,20}", 0..4)) {
            let login = client(Mechanism::Scram(ScramHash::Sha256), "user", "pencil");
            let (mut exchange, _) = ClientExchange::begin(&login, [0; 24]).expect("valid");
            for answer in answers {
                prop_assert!(exchange.next(answer.as_bytes()).is_err());
            }
        }
    }
}
