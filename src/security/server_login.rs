//! The server's side of SASL on one connection: which message may follow which, and who the client is in the end. The
//! order is that of Kafka's `SaslServerAuthenticator`.
//!
//! ```text
//! (ApiVersions) ─▶ SaslHandshake v1 ─▶ SaslAuthenticate … ─▶ requests ─▶ SaslHandshake (again, KIP-368) …
//!                  SaslHandshake v0 ─▶ tokens without a header … ─▶ requests
//! ```
//!
//! The exchange of a mechanism is an [`Exchange`], which sees the tokens only.

use super::gssapi::{GssapiExchange, GssapiServer};
use super::oauth::exchange::TokenExchange;
use super::oauth::{AccessToken, TokenRefusal};
use super::plain::PlainExchange;
use super::principal::Principal;
use super::protocol::{Mechanism, ScramHash};
use super::roles::{Groups, Roles};
use super::scram::ScramCredential;
use super::scram_server::ScramExchange;
use super::secret::Secret;
use coreline_formats::error_code::ErrorCode;
use std::fmt::{self, Debug};

/// Random bytes of one side for one exchange.
pub type Nonce = [u8; 24];

/// Who a client has proved to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticated {
    /// The client.
    pub principal: Principal,
    /// Whether it has used a delegation token.
    pub by_token: bool,
    /// When the credential ends, in milliseconds since the Unix epoch; `None` for never.
    pub until_ms: Option<i64>,
    /// The groups that the credential names.
    pub groups: Groups,
}

impl Authenticated {
    /// Returns a user whose credential says nothing else.
    pub fn user(name: impl Into<String>) -> Self {
        Self { principal: Principal::user(name), by_token: false, until_ms: None, groups: Groups::default() }
    }
}

/// The server's answer to a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The client must send another token.
    More(Vec<u8>),
    /// The client has authenticated.
    Done(Vec<u8>, Authenticated),
}

/// The server does not let a client in. The display is for the log: the client is only told [`Refusal::told`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    /// What the client is told, which must not tell whether a user exists. Empty: that the credentials are invalid.
    pub told: String,
    /// The user that the client has named.
    pub user: Option<String>,
    /// The reason.
    pub why: String,
    /// Whether another attempt may succeed. As in Kafka, the client is told nothing then, so that it tries again.
    pub is_transient: bool,
}

/// The longest part of a text of a client that is logged.
pub const LOGGED_CHARS: usize = 100;

impl Refusal {
    /// Creates a refusal whose reason the client is not told.
    pub(super) fn because(why: &str) -> Self {
        Self { why: why.to_owned(), ..Self::default() }
    }

    /// Creates a refusal whose reason the client is told.
    pub(super) fn telling(reason: impl Into<String>) -> Self {
        let told = reason.into();
        Self { why: told.clone(), told, ..Self::default() }
    }

    /// Adds the user that the client has named.
    pub(super) fn of(self, user: &str) -> Self {
        Self { user: Some(user.chars().take(LOGGED_CHARS).collect()), ..self }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            // Clients choose the name: as a literal it cannot look like another line of the log.
            Some(user) => write!(f, "user {user:?}: {}", self.why),
            None => f.write_str(&self.why),
        }
    }
}

/// A delegation token, as the exchange of SCRAM needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenCredential {
    /// The credential that belongs to the token's HMAC.
    pub credential: ScramCredential,
    /// Whose rights the token gives.
    pub owner: Principal,
    /// The groups that it has taken over from the owner's access token.
    pub groups: Groups,
    /// When the token ends, in milliseconds since the Unix epoch.
    pub expires_ms: i64,
}

/// What the server knows of its users.
pub trait Credentials {
    /// Returns the password of a user of PLAIN.
    fn password(&self, user: &str) -> Option<&Secret>;
    /// Returns the credential of a user of SCRAM.
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;
    /// Returns a credential that looks as if the user or the delegation token existed: see
    /// [`ScramCredential::made_up`].
    fn made_up(&self, hash: ScramHash, user: &str) -> ScramCredential;
    /// Returns a delegation token that has not ended.
    fn token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential>;
    /// Returns whose an access token is.
    ///
    /// # Errors
    /// The token is not valid.
    fn access_token(&self, _token: &str) -> Result<AccessToken, TokenRefusal> {
        Err(TokenRefusal::because("there is no identity provider"))
    }
    /// Returns the cluster's settings about groups.
    fn roles(&self) -> Roles {
        Roles::default()
    }
    /// Begins to check the Kerberos ticket of a client; `None` if there is no key for that.
    fn kerberos(&self) -> Option<GssapiServer> {
        None
    }
}

/// The server's side of one mechanism.
pub(crate) trait Exchange: Debug + Send {
    /// Takes the client's next token.
    ///
    /// # Errors
    /// The client is not who it says, or does not follow the mechanism. The exchange is over.
    fn next(&mut self, token: &[u8], users: &dyn Credentials) -> Result<Step, Refusal>;

    /// Returns the access token in the next message, if that has one.
    fn access_token<'a>(&self, _message: &'a [u8]) -> Option<&'a str> {
        None
    }
}

/// What a connection must send next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// SaslHandshake. ApiVersions is allowed, too.
    Handshake,
    /// SaslAuthenticate with a token.
    Token,
    /// A token without the header of a request.
    BareToken,
    /// Any request.
    Requests,
    /// Nothing: the connection must be closed.
    Nothing,
}

/// A request, as far as the order of messages depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asked {
    /// ApiVersions.
    Versions {
        /// Whether the client knows the versions already.
        again: bool,
    },
    /// SaslHandshake.
    Handshake {
        /// Whether a client that has authenticated may do it again now.
        may_repeat: bool,
    },
    /// SaslAuthenticate.
    Authenticate,
    /// Any other request.
    Other,
}

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The login takes it.
    Login,
    /// Its handler answers it.
    Handler,
    /// It is answered with `ILLEGAL_SASL_STATE`, and the connection goes on.
    TooLate,
    /// It is answered with `ILLEGAL_SASL_STATE` if its API has an error code for it, and the connection ends.
    Refuse,
    /// It is not answered, and the connection ends.
    Close,
}

#[derive(Debug)]
enum State {
    Begun,
    Exchanging { mechanism: Mechanism, exchange: Box<dyn Exchange>, is_bare: bool },
    Done,
    Failed,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Login {
    /// The mechanisms that the listener allows.
    mechanisms: Vec<Mechanism>,
    /// The mechanism with which the client has authenticated. It must keep that when it does so again.
    proved: Option<Mechanism>,
    state: State,
}

impl Login {
    /// Begins with a client that has not authenticated.
    pub fn new(mechanisms: Vec<Mechanism>) -> Self {
        Self { mechanisms, proved: None, state: State::Begun }
    }

    /// Continues with a client that has authenticated on another core.
    pub fn done(mechanisms: Vec<Mechanism>, proved: Mechanism) -> Self {
        Self { mechanisms, proved: Some(proved), state: State::Done }
    }

    /// Returns what the client must send next.
    pub fn expected(&self) -> Expected {
        match self.state {
            State::Begun => Expected::Handshake,
            State::Exchanging { is_bare: true, .. } => Expected::BareToken,
            State::Exchanging { is_bare: false, .. } => Expected::Token,
            State::Done => Expected::Requests,
            State::Failed => Expected::Nothing,
        }
    }

    /// Returns the mechanism with which the client has authenticated last.
    pub fn proved(&self) -> Option<Mechanism> {
        self.proved
    }

    /// Returns the names of the mechanisms that the listener allows.
    pub fn allowed(&self) -> impl Iterator<Item = &'static str> {
        self.mechanisms.iter().map(|mechanism| mechanism.name())
    }

    /// Returns what becomes of a request.
    pub fn turn(&self, asked: Asked) -> Turn {
        match (&self.state, asked) {
            (State::Begun, Asked::Versions { again: false }) => Turn::Handler,
            (State::Begun, Asked::Handshake { .. })
            | (State::Exchanging { .. }, Asked::Handshake { .. } | Asked::Authenticate)
            | (State::Done, Asked::Handshake { may_repeat: true }) => Turn::Login,
            (State::Done, Asked::Handshake { .. } | Asked::Authenticate) => Turn::TooLate,
            (State::Done, Asked::Versions { .. } | Asked::Other) => Turn::Handler,
            (State::Exchanging { .. }, Asked::Versions { .. } | Asked::Other) => Turn::Refuse,
            (State::Begun | State::Failed, _) => Turn::Close,
        }
    }

    /// Ends the login: nothing may follow.
    pub fn fail(&mut self) {
        self.state = State::Failed;
    }

    /// Takes a SaslHandshake. In version 0, tokens without a header follow.
    ///
    /// # Errors
    /// `ILLEGAL_SASL_STATE` if another message was expected, `UNSUPPORTED_SASL_MECHANISM` if the listener does not
    /// allow the mechanism. Answer, then close the connection.
    pub fn handshake(&mut self, version: i16, mechanism: &str, nonce: Nonce) -> Result<(), ErrorCode> {
        let may_begin = matches!(self.state, State::Begun | State::Done);
        self.state = State::Failed;
        if !may_begin {
            return Err(ErrorCode::IllegalSaslState);
        }
        let known = Mechanism::parse(mechanism).filter(|known| self.mechanisms.contains(known));
        let mechanism = known.ok_or(ErrorCode::UnsupportedSaslMechanism)?;
        let exchange: Box<dyn Exchange> = match (self.proved, mechanism) {
            (Some(before), _) if before != mechanism => Box::new(OtherMechanism { before, asked: mechanism }),
            (_, Mechanism::Plain) => Box::new(PlainExchange),
            (_, Mechanism::Scram(hash)) => Box::new(ScramExchange::begin(hash, nonce)),
            (_, Mechanism::Oauthbearer) => Box::new(TokenExchange::default()),
            (_, Mechanism::Gssapi) => Box::new(GssapiExchange::default()),
        };
        self.state = State::Exchanging { mechanism, exchange, is_bare: version == 0 };
        Ok(())
    }

    /// Returns the access token that [`Credentials::access_token`] must check for the next [`Login::token`].
    pub fn access_token<'a>(&self, message: &'a [u8]) -> Option<&'a str> {
        match &self.state {
            State::Exchanging { exchange, .. } => exchange.access_token(message),
            _ => None,
        }
    }

    /// Moves the login out, so that another thread can take a token. Nothing may follow until it is back.
    pub fn lend(&mut self) -> Self {
        let meanwhile = Self { mechanisms: Vec::new(), proved: self.proved, state: State::Failed };
        std::mem::replace(self, meanwhile)
    }

    /// Takes a token. This may take milliseconds, and Kerberos reads files: call it on a helper thread. `client` is who
    /// has authenticated on the connection before, if anybody has.
    ///
    /// # Errors
    /// The client has not authenticated. Answer, then close the connection.
    pub fn token(&mut self, token: &[u8], users: &dyn Credentials, client: &Principal) -> Result<Step, Refusal> {
        let State::Exchanging { mechanism, mut exchange, is_bare } = std::mem::replace(&mut self.state, State::Failed)
        else {
            return Err(Refusal::telling("a SASL token was received before SaslHandshake"));
        };
        let step = exchange.next(token, users).map_err(|refusal| self.complete(refusal, mechanism))?;
        match &step {
            Step::More(_) => self.state = State::Exchanging { mechanism, exchange, is_bare },
            Step::Done(_, Authenticated { principal, .. }) => {
                if self.proved.is_some() && principal != client {
                    let (was, is) = (in_words(client), in_words(principal));
                    let message = format!("Cannot change principals during re-authentication from {was}: {is}");
                    return Err(Refusal::telling(message));
                }
                self.proved = Some(mechanism);
                self.state = State::Done;
            }
        }
        Ok(step)
    }

    /// Adds the message of clients that are told nothing else. All of them get the same one.
    fn complete(&self, refusal: Refusal, mechanism: Mechanism) -> Refusal {
        if !refusal.told.is_empty() {
            return refusal;
        }
        let during = if self.proved.is_some() { "re-authentication" } else { "authentication" };
        let reason = format!("due to invalid credentials with SASL mechanism {}", mechanism.name());
        Refusal { told: format!("Authentication failed during {during} {reason}"), ..refusal }
    }
}

/// Returns a principal as Kafka names it here.
fn in_words(principal: &Principal) -> String {
    format!("{}.{}", principal.kind, principal.name)
}

/// Refuses a client that authenticates again with another mechanism. As in Kafka, the handshake succeeds all the same.
#[derive(Debug)]
struct OtherMechanism {
    before: Mechanism,
    asked: Mechanism,
}

impl Exchange for OtherMechanism {
    fn next(&mut self, _token: &[u8], _users: &dyn Credentials) -> Result<Step, Refusal> {
        let (asked, before) = (self.asked.name(), self.before.name());
        let asked = format!("SASL mechanism '{asked}' requested by client");
        Err(Refusal::telling(format!("{asked} is not supported for re-authentication of mechanism '{before}'")))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::client_login::ClientExchange;
    use crate::kerberos_rules::KerberosRules;
    use crate::settings::ClientLogin;
    use crate::test_kerberos::FakeContext;
    use coreline_formats::Error;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    /// Users with their passwords. Each can log in with every mechanism, and there is one delegation token.
    pub(crate) struct Users {
        passwords: BTreeMap<String, Secret>,
        token: (String, Secret),
    }

    impl Users {
        pub(crate) fn new(passwords: &[(&str, &str)]) -> Self {
            let passwords = passwords.iter().map(|(user, password)| ((*user).to_owned(), Secret::new(*password)));
            Self { passwords: passwords.collect(), token: ("a-token".to_owned(), Secret::new("an hmac")) }
        }
    }

    fn credential(hash: ScramHash, password: &Secret) -> ScramCredential {
        ScramCredential::from_random_password(hash, password, b"salt".to_vec())
    }

    impl Credentials for Users {
        fn password(&self, user: &str) -> Option<&Secret> {
            self.passwords.get(user)
        }

        fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
            Some(credential(hash, self.passwords.get(user)?))
        }

        fn made_up(&self, hash: ScramHash, user: &str) -> ScramCredential {
            ScramCredential::made_up(&Secret::new("s"), hash, user, None)
        }

        fn token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential> {
            let credential = (self.token.0 == id).then(|| credential(hash, &self.token.1))?;
            Some(TokenCredential {
                credential,
                owner: Principal::user("alice"),
                groups: ["staff"].iter().collect(),
                expires_ms: 77,
            })
        }

        /// Accepts `token-of-NAME`, but for two names.
        fn access_token(&self, token: &str) -> Result<AccessToken, TokenRefusal> {
            let refusal = TokenRefusal::because("it is a test");
            match token.strip_prefix("token-of-") {
                None | Some("nobody") => Err(refusal),
                Some("guest") => Err(TokenRefusal { scope: Some("[a]".to_owned()), ..refusal }),
                Some(user) => {
                    let claims = [("groups".to_owned(), "staff".into())].into_iter().collect();
                    Ok(AccessToken { user: user.to_owned(), expires_ms: 99, claims })
                }
            }
        }

        /// Knows the key `k`.
        fn kerberos(&self) -> Option<GssapiServer> {
            let rules = KerberosRules::parse("DEFAULT", "HERE").expect("valid rules");
            Some(GssapiServer::new(FakeContext::of_server(b"k", true), Arc::new(rules)))
        }
    }

    /// Returns the settings of a client.
    pub(crate) fn client(mechanism: Mechanism, user: &str, password: &str) -> ClientLogin {
        let (user, password) = (user.to_owned(), Secret::new(password));
        ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos: None }
    }

    /// Logs a client in, both sides as they are in the product. Returns the server's answer to the last token, or the
    /// text of the side that gives up.
    pub(crate) fn log_in(
        login: &mut Login,
        client: &ClientLogin,
        users: &Users,
        before: &Principal,
    ) -> Result<Authenticated, Error> {
        let name = client.mechanism.name();
        login.handshake(1, name, [7; 24]).map_err(|code| code.name().to_owned())?;
        let begun = match client.mechanism {
            Mechanism::Gssapi => {
                let key: &[u8] = if client.password.is(b"k") { b"k" } else { b"other" };
                ClientExchange::with_ticket(client, FakeContext::of_client(key, true))
            }
            _ => ClientExchange::begin(client, [8; 24]),
        };
        let (mut exchange, mut token) = begun.map_err(|error| error.to_string())?;
        loop {
            let step = login.token(&token, users, before).map_err(|refusal| refusal.told)?;
            let (Step::More(answer) | Step::Done(answer, _)) = &step;
            let next = exchange.next(answer).map_err(|error| error.to_string())?;
            match (step, next) {
                (Step::Done(_, client), None) => return Ok(client),
                (Step::More(_), Some(next)) => token = next,
                (step, next) => panic!("the sides do not agree: {step:?}, {next:?}"),
            }
        }
    }

    fn all() -> Login {
        Login::new(Mechanism::ALL.to_vec())
    }

    #[test]
    fn a_client_authenticates_and_does_it_again() {
        let users = Users::new(&[("alice", "a"), ("bob", "b")]);
        let (alice, nobody) = (Principal::user("alice"), Principal::anonymous());
        for mechanism in Mechanism::WITH_PASSWORDS {
            let mut login = all();
            for before in [&nobody, &alice] {
                let done =
                    log_in(&mut login, &client(mechanism, "alice", "a"), &users, before).expect("right password");
                assert_eq!((done.principal, done.by_token, done.until_ms), (alice.clone(), false, None));
                assert_eq!((login.expected(), login.proved()), (Expected::Requests, Some(mechanism)));
            }
            let as_bob = log_in(&mut login, &client(mechanism, "bob", "b"), &users, &alice);
            let message = "Cannot change principals during re-authentication from User.alice: User.bob";
            assert_eq!((as_bob, login.expected()), (Err(message.into()), Expected::Nothing));
        }
    }

    #[test]
    fn a_client_authenticates_with_an_access_token() {
        let (users, nobody) = (Users::new(&[]), Principal::anonymous());
        let token = |text: &str| client(Mechanism::Oauthbearer, "", text);
        let mut login = all();
        let done = log_in(&mut login, &token("token-of-alice"), &users, &nobody).expect("the token is valid");
        let alice = Principal::user("alice");
        assert_eq!((&done.principal, done.by_token, done.until_ms), (&alice, false, Some(99)));
        assert_eq!((login.expected(), login.proved()), (Expected::Requests, Some(Mechanism::Oauthbearer)));
        // The client answers the server's reason, and hears it once more.
        let refused = log_in(&mut login, &token("other"), &users, &alice);
        assert_eq!(refused, Err(r#"{"status":"invalid_token"}"#.into()));
        assert_eq!(login.expected(), Expected::Nothing);

        assert_eq!(all().access_token(b"n,,\x01auth=Bearer t\x01\x01"), None);
        let mut login = all();
        assert_eq!(login.handshake(1, "OAUTHBEARER", Nonce::default()), Ok(()));
        assert_eq!(login.access_token(b"n,,\x01auth=Bearer t\x01\x01"), Some("t"));
    }

    #[test]
    fn a_client_authenticates_with_a_ticket() {
        let (users, nobody) = (Users::new(&[]), Principal::anonymous());
        let mut login = all();
        let done = log_in(&mut login, &client(Mechanism::Gssapi, "", "k"), &users, &nobody).expect("a valid ticket");
        assert_eq!((done.principal, done.until_ms), (Principal::user("alice"), None));
        assert_eq!((login.expected(), login.proved()), (Expected::Requests, Some(Mechanism::Gssapi)));
        let refused = log_in(&mut all(), &client(Mechanism::Gssapi, "", "another"), &users, &nobody);
        let told = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";
        assert_eq!(refused, Err(told.into()));

        // Another thread takes the tokens.
        let mut login = all();
        assert_eq!(login.handshake(1, "GSSAPI", Nonce::default()), Ok(()));
        let lent = login.lend();
        assert_eq!([&login, &lent].map(Login::expected), [Expected::Nothing, Expected::Token]);
    }

    #[test]
    fn a_client_keeps_its_mechanism() {
        let (users, alice) = (Users::new(&[("alice", "a")]), Principal::user("alice"));
        let mut login = Login::done(Mechanism::ALL.to_vec(), Mechanism::Plain);
        let other = client(Mechanism::Scram(ScramHash::Sha512), "alice", "a");
        let message = "SASL mechanism 'SCRAM-SHA-512' requested by client is not supported for re-authentication of \
                       mechanism 'PLAIN'";
        assert_eq!(log_in(&mut login, &other, &users, &alice), Err(message.into()));
        let mut login = Login::done(Mechanism::ALL.to_vec(), Mechanism::Plain);
        let wrong = log_in(&mut login, &client(Mechanism::Plain, "alice", "b"), &users, &alice);
        assert_eq!((wrong.is_err(), login.expected()), (true, Expected::Nothing), "the second login counts, too");
    }

    /// Each state of a connection, and what becomes of each request.
    #[test]
    fn every_message_has_its_place() {
        use Turn::{Close, Handler, Login as Take, Refuse, TooLate};
        let users = Users::new(&[("alice", "a")]);
        let begun = all();
        let (mut exchanging, mut bare, mut failed) = (all(), all(), all());
        assert_eq!(exchanging.handshake(1, "SCRAM-SHA-256", Nonce::default()), Ok(()));
        assert_eq!(bare.handshake(0, "PLAIN", Nonce::default()), Ok(()));
        assert_eq!(failed.handshake(1, "CRAM-MD5", Nonce::default()), Err(ErrorCode::UnsupportedSaslMechanism));
        let done = Login::done(Mechanism::ALL.to_vec(), Mechanism::Plain);
        let asked = [
            Asked::Versions { again: false },
            Asked::Versions { again: true },
            Asked::Handshake { may_repeat: false },
            Asked::Handshake { may_repeat: true },
            Asked::Authenticate,
            Asked::Other,
        ];
        let table = [
            (&begun, Expected::Handshake, [Handler, Close, Take, Take, Close, Close]),
            (&exchanging, Expected::Token, [Refuse, Refuse, Take, Take, Take, Refuse]),
            (&bare, Expected::BareToken, [Refuse, Refuse, Take, Take, Take, Refuse]),
            (&done, Expected::Requests, [Handler, Handler, TooLate, Take, TooLate, Handler]),
            (&failed, Expected::Nothing, [Close; 6]),
        ];
        for (login, expected, turns) in table {
            assert_eq!((login.expected(), asked.map(|asked| login.turn(asked))), (expected, turns));
        }
        // Whoever breaks the order is out, and stays out.
        assert_eq!(exchanging.handshake(1, "PLAIN", Nonce::default()), Err(ErrorCode::IllegalSaslState));
        for mut login in [begun, exchanging, failed] {
            assert!(login.token(b"\0alice\0a", &users, &Principal::anonymous()).is_err());
            assert_eq!(login.expected(), Expected::Nothing);
        }
        assert!(bare.token(b"\0alice\0b", &users, &Principal::anonymous()).is_err());
        assert!(bare.token(b"\0alice\0a", &users, &Principal::anonymous()).is_err(), "there is no second attempt");
    }

    #[test]
    fn clients_learn_nothing_of_users_and_the_log_nothing_of_passwords() {
        let users = Users::new(&[("alice", "correct horse")]);
        for mechanism in Mechanism::WITH_PASSWORDS {
            let refusal = |user: &str| {
                let mut login = all();
                let told =
                    log_in(&mut login, &client(mechanism, user, "battery staple"), &users, &Principal::anonymous());
                assert!(!format!("{login:?}").contains("horse"));
                told.expect_err("the password is wrong")
            };
            assert_eq!(refusal("alice"), refusal("mallory"), "{mechanism:?}");
            assert!(!refusal("alice").message().contains("staple"));
        }
        let refusal = Refusal::because("the password is wrong").of(&"x\n".repeat(500)).to_string();
        assert!(refusal.len() < 400 && !refusal.contains('\n') && refusal.ends_with(": the password is wrong"));
    }
}
