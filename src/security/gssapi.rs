//! The mechanism GSSAPI (RFC 4752), both sides. First Kerberos proves who the two are. Then the server offers to send
//! everything as it is, and the client agrees: Kafka's protocol has no other way.
//!
//! ```text
//! client                                          server
//! ticket for the server                        ─▶
//!                                              ◀─ proof of the server, if the client has asked for one
//! nothing                                      ─▶
//!                                              ◀─ signed: what the server offers
//! signed: what the client chooses, and a user  ─▶
//! ```
//!
//! The library behind [`GssContext`] reads files and asks servers: everything here belongs on a thread that may wait.

use super::kerberos_rules::KerberosRules;
use super::server_login::{Authenticated, Credentials, Exchange, Refusal, Step};
use coreline_formats::{Error, failure};
use std::fmt::Debug;
use std::sync::Arc;

/// Nothing is signed or encrypted after the login; so the rest, the largest message, must be 0.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Why the Kerberos library has refused something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GssError {
    /// The reason, in the library's words.
    pub why: String,
    /// Whether another attempt may succeed.
    pub is_transient: bool,
}

/// What the Kerberos library does for one side of a login. Every call may take long.
pub trait GssContext: Debug + Send {
    /// Takes the other side's token; a client begins with an empty one. Returns the answer, which may be empty.
    ///
    /// # Errors
    /// The other side is not who it says, or the own side has no key or no ticket.
    fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, GssError>;

    /// Returns true once the other side has proved who it is.
    fn is_established(&self) -> bool;

    /// Returns the principal of the client, such as `alice@EXAMPLE.ORG`.
    ///
    /// # Errors
    /// The library does not know it.
    fn client(&self) -> Result<String, GssError>;

    /// Returns a message with a signature.
    ///
    /// # Errors
    /// The ticket has ended.
    fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError>;

    /// Returns a message of the other side without its signature.
    ///
    /// # Errors
    /// The other side has not signed it.
    fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>, GssError>;
}

/// What a login waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// A proof of the other side.
    Proof,
    /// The client's answer to the server's proof.
    Confirmation,
    /// At the server, what the client chooses; at the client, that the server agrees.
    Choice,
    /// Nothing: the login is complete, or has failed.
    Over,
}

/// The server's side.
#[derive(Debug)]
pub struct GssapiServer {
    context: Box<dyn GssContext>,
    stage: Stage,
    rules: Arc<KerberosRules>,
}

fn refuse(error: GssError) -> Refusal {
    Refusal { why: error.why, is_transient: error.is_transient, ..Refusal::default() }
}

impl GssapiServer {
    /// Begins. `rules` make the client's name of its principal.
    pub fn new(context: Box<dyn GssContext>, rules: Arc<KerberosRules>) -> Self {
        Self { context, stage: Stage::Proof, rules }
    }

    /// Takes the client's next token.
    ///
    /// # Errors
    /// The client is not who it says, or does not follow the mechanism. The login is over.
    pub fn next(&mut self, token: &[u8]) -> Result<Step, Refusal> {
        match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Proof => {
                let answer = self.context.step(token).map_err(refuse)?;
                let is_established = self.context.is_established();
                if is_established && answer.is_empty() {
                    return self.offer();
                }
                self.stage = if is_established { Stage::Confirmation } else { Stage::Proof };
                Ok(Step::More(answer))
            }
            Stage::Confirmation if token.is_empty() => self.offer(),
            Stage::Choice => self.finish(token),
            Stage::Confirmation | Stage::Over => Err(Refusal::because("the client violated the GSSAPI protocol")),
        }
    }

    fn offer(&mut self) -> Result<Step, Refusal> {
        let offer = self.context.sign(&NO_LAYER).map_err(refuse)?;
        self.stage = Stage::Choice;
        Ok(Step::More(offer))
    }

    /// Takes the client's choice. The user behind it does not count, as in Kafka: clients write there what they like,
    /// and nobody can act for somebody else.
    fn finish(&mut self, token: &[u8]) -> Result<Step, Refusal> {
        let principal = self.context.client().map_err(refuse)?;
        let choice = self.context.verify(token).map_err(|error| refuse(error).of(&principal))?;
        if choice.len() < NO_LAYER.len() || choice[0] != NO_LAYER[0] {
            let why =
                "the client requested GSSAPI message signing or encryption, which the Kafka protocol does not support";
            return Err(Refusal::because(why).of(&principal));
        }
        let user = self.rules.user(&principal).map_err(|why| Refusal::because(why.message()).of(&principal))?;
        let client = Authenticated::user(user);
        Ok(Step::Done(Vec::new(), client))
    }
}

/// One exchange of a [`Login`](super::server_login::Login). It has a server's side from the client's first token on.
#[derive(Debug, Default)]
pub(super) struct GssapiExchange(Option<GssapiServer>);

impl Exchange for GssapiExchange {
    fn next(&mut self, token: &[u8], users: &dyn Credentials) -> Result<Step, Refusal> {
        if self.0.is_none() {
            self.0 = users.kerberos();
        }
        let server = self.0.as_mut().ok_or_else(|| Refusal::because("this listener has no Kerberos key"))?;
        server.next(token)
    }
}

/// The client's side.
#[derive(Debug)]
pub(crate) struct GssapiClient {
    context: Box<dyn GssContext>,
    stage: Stage,
}

fn fail(error: GssError) -> Error {
    Error::from(error.why)
}

impl GssapiClient {
    /// Begins. Returns the first token, too.
    ///
    /// # Errors
    /// There is no ticket for the server.
    pub(crate) fn begin(mut context: Box<dyn GssContext>) -> Result<(Self, Vec<u8>), Error> {
        let token = context.step(&[]).map_err(fail)?;
        Ok((Self { context, stage: Stage::Proof }, token))
    }

    /// Takes the server's answer to the last token. Returns the next one; `None` if the login is complete.
    ///
    /// # Errors
    /// The server must not be trusted, or does not follow the mechanism.
    pub(crate) fn next(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Proof if !self.context.is_established() => {
                let token = self.context.step(answer).map_err(fail)?;
                self.stage = Stage::Proof;
                Ok(Some(token))
            }
            Stage::Proof => {
                let offer = self.context.verify(answer).map_err(fail)?;
                if offer.len() < NO_LAYER.len() || offer[0] & NO_LAYER[0] == 0 {
                    return Err(failure!("the server requested GSSAPI message signing or encryption"));
                }
                self.stage = Stage::Choice;
                self.context.sign(&NO_LAYER).map(Some).map_err(fail)
            }
            Stage::Choice if answer.is_empty() => Ok(None),
            _ => Err(failure!("the server violated the GSSAPI protocol")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_kerberos::FakeContext;
    use proptest::prelude::*;

    fn server(key: &'static [u8], is_mutual: bool, rules: &str) -> GssapiServer {
        let rules = KerberosRules::parse(rules, "HERE").expect("valid");
        GssapiServer::new(FakeContext::of_server(key, is_mutual), Arc::new(rules))
    }

    /// Returns how many tokens the client has sent, and who it is; or the reason of the side that gives up.
    fn log_in(mut server: GssapiServer, context: Box<dyn GssContext>) -> Result<(usize, String), Error> {
        let (mut client, mut token) = GssapiClient::begin(context)?;
        for sent in 1.. {
            let step = server.next(&token).map_err(|refusal| refusal.to_string())?;
            let (Step::More(answer) | Step::Done(answer, _)) = &step;
            match (client.next(answer)?, step) {
                (Some(next), Step::More(_)) => token = next,
                (None, Step::Done(_, client)) => return Ok((sent, client.principal.name)),
                (next, step) => panic!("the sides do not agree: {next:?}, {step:?}"),
            }
        }
        unreachable!("the loop has no end")
    }

    #[test]
    fn both_sides_agree_that_nothing_is_encrypted() {
        for (is_mutual, tokens) in [(false, 2), (true, 3)] {
            let done = log_in(server(b"k", is_mutual, "DEFAULT"), FakeContext::of_client(b"k", is_mutual));
            assert_eq!(done, Ok((tokens, "alice".to_owned())));
            let other = log_in(server(b"k", is_mutual, "DEFAULT"), FakeContext::of_client(b"other", is_mutual));
            assert_eq!(other, Err("the key is wrong".into()));
            let nobody = log_in(server(b"k", is_mutual, "RULE:[1:$1]"), FakeContext::of_client(b"k", is_mutual));
            let start = "user \"alice/laptop@HERE\": no rule of ";
            assert!(nobody.as_ref().is_err_and(|why| why.message().starts_with(start)), "{nobody:?}");
        }
    }

    /// What clients send after their ticket, and whether the last message lets them in.
    #[test]
    fn only_the_right_choice_lets_in() {
        let table: [(bool, &[&[u8]], bool); 9] = [
            (false, &[b"\x01\0\0\0k"], true),
            (false, &[b"\x01\0\0\0boss@HEREk"], true),
            (false, &[b"\x01\0\0\0"], false),
            (false, &[b"\x04\x01\0\0k"], false),
            (false, &[b"\x01k"], false),
            (false, &[b"", b"\x01\0\0\0k"], false),
            (true, &[b"", b"\x01\0\0\0k"], true),
            (true, &[b"\x01\0\0\0k"], false),
            (true, &[b"", b"\x01\0\0\0", b"\x01\0\0\0k"], false),
        ];
        for (is_mutual, messages, is_right) in table {
            let mut server = server(b"k", is_mutual, "DEFAULT");
            assert!(matches!(server.next(b"ticketk"), Ok(Step::More(_))));
            let mut is_in = false;
            for message in messages {
                is_in = matches!(server.next(message), Ok(Step::Done(..)));
            }
            assert_eq!(is_in, is_right, "{messages:?}");
            assert!(server.next(b"\x01\0\0\0k").is_err(), "the login is over");
        }
    }

    #[test]
    fn an_error_that_passes_is_marked() {
        let refusal = |token: &[u8]| server(b"k", false, "DEFAULT").next(token).expect_err("no ticket").is_transient;
        assert_eq!((refusal(b"later"), refusal(b"never")), (true, false));
    }

    proptest! {
        #[test]
        fn nobody_gets_in_without_the_key(
            tokens in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..8), 0..5), is_mutual in any::<bool>(),
        ) {
            let mut server = server(b"a longer key", is_mutual, "DEFAULT");
            for token in &tokens {
                prop_assert!(server.next(token).is_err());
            }
            let context = FakeContext::of_client(b"a longer key", is_mutual);
            let (mut client, _) = GssapiClient::begin(context).expect("begins");
            for token in &tokens {
                prop_assert!(client.next(token).is_err());
            }
        }
    }
}
