//! Keeps the requests of a connection back until its client has authenticated by SASL. The order of messages is that of
//! [`Login`]; this file reads and writes them, and knows the time.

use super::issuer_keys::IssuerKeys;
use super::kerberos::TicketCheck;
use super::password_guard::{PasswordGuard, WITHHELD};
use super::shared_authentication_state::{Logins, random};
use bytes::{BufMut, Bytes, BytesMut};
use coreline_cluster::controller::security::SecurityImage;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::{self, text};
use coreline_formats::protocol::wire::DecodeError;
use coreline_formats::protocol::{ApiKey, Request, ResponseFrame, refusal};
use coreline_io::{Monotonic, Runtime};
use coreline_security::gssapi::GssapiServer;
use coreline_security::oauth::{AccessToken, KeySet, TokenRefusal};
use coreline_security::protocol::ScramHash;
use coreline_security::roles::Roles;
use coreline_security::scram::ScramCredential;
use coreline_security::server_login::{
    Asked, Authenticated, Credentials, Expected, LOGGED_CHARS, Login, Refusal, Step, TokenCredential, Turn,
};
use coreline_security::settings::{ListenerSecurity, SaslSettings, TokenCheck};
use coreline_security::wrong_passwords::{Attempt, Guess};
use coreline_security::{Identity, Mechanism, Principal, Secret};
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// How long a client may take until it has authenticated. Kafka waits for `connections.max.idle.ms`, ten minutes.
pub(crate) const FIRST_LOGIN_WITHIN: Duration = Duration::from_secs(30);
/// A client may authenticate again once within this time, as in Kafka.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The first version of ApiVersions in which clients name their software.
const NAMED_SOFTWARE: i16 = 3;

/// A longer message of PLAIN is not recognized when it is repeated, because hashing it would hold the core.
const GUESS_BYTES_MAX: usize = 4096;

/// What a client has proved. It moves with the connection to another core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggedIn {
    /// With which mechanism.
    pub mechanism: Mechanism,
    /// When the client must have authenticated again; `None` for never.
    pub until: Option<Monotonic>,
}

/// A message of a client that has not authenticated yet, or authenticates again.
#[derive(Debug)]
pub(crate) enum Message<'a> {
    /// A request with its body, and what [`Gate::turn`] has said of it.
    Request(&'a Request, Turn, Bytes),
    /// A token without the header of a request.
    BareToken(Bytes),
}

/// The answer to a [`Message`].
#[derive(Debug)]
pub(crate) struct Answer {
    /// The response; it has no parts if there is none.
    pub frame: ResponseFrame,
    /// Who the client is, once it has authenticated.
    pub client: Option<(Identity, LoggedIn)>,
    /// Why the connection must be closed after the response, for the log; `None` if it goes on.
    pub refusal: Option<String>,
    /// The user that a refused client has named.
    pub user: Option<String>,
}

impl Answer {
    fn of(frame: ResponseFrame) -> Self {
        Self { frame, client: None, refusal: None, user: None }
    }

    /// Ends the connection without an answer.
    fn none(why: impl Into<String>) -> Self {
        Self { refusal: Some(why.into()), ..Self::of(ResponseFrame::default()) }
    }
}

/// What the server has sent back for a token.
struct Progress {
    token: Vec<u8>,
    /// Present once the client has authenticated.
    client: Option<(Identity, LoggedIn)>,
    /// After which time it must authenticate again.
    lifetime: Option<Duration>,
}

/// See the [module](self). Each connection of a listener with SASL has one.
#[derive(Debug)]
pub(crate) struct Gate {
    listener: Arc<ListenerSecurity>,
    /// Shared by all connections of the node.
    logins: Arc<Logins>,
    /// Shared by all connections of the listener.
    passwords: PasswordGuard,
    /// Checks signed access tokens.
    issuer: Option<Arc<IssuerKeys>>,
    /// Checks Kerberos tickets.
    tickets: Option<Arc<TicketCheck>>,
    login: RefCell<Login>,
    /// The client's address.
    source: IpAddr,
    /// The mechanism of the last handshake.
    mechanism: Cell<Option<Mechanism>>,
    /// When the first login must be complete; `None` before the first message.
    first_until: Cell<Option<Monotonic>>,
    /// When the client must have authenticated again; `None` for never.
    until: Cell<Option<Monotonic>>,
    /// When the client has last begun to authenticate again.
    again_at: Cell<Option<Monotonic>>,
    /// Whether an old client, which does not name its software, knows the versions of the APIs.
    knows_versions: Cell<bool>,
}

/// The users that a listener and the metadata know, for a helper thread.
struct Users {
    listener: Arc<ListenerSecurity>,
    logins: Arc<Logins>,
    image: SecurityImage,
    /// See [`ScramCredential::made_up`].
    secret: Secret,
    /// The keys that check an access token.
    keys: Option<Arc<KeySet>>,
    /// Checks a Kerberos ticket.
    tickets: Option<Arc<TicketCheck>>,
    /// The time since the Unix epoch.
    now_ms: i64,
    /// Why the credential that a client has named cannot be used on this node.
    unreadable: Cell<Option<Refusal>>,
}

impl Credentials for Users {
    fn password(&self, user: &str) -> Option<&Secret> {
        sasl(&self.listener).plain_users.get(user)
    }

    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        let stored = self.image.scram.get(&(user.to_owned(), hash))?;
        let opened = sasl(&self.listener).credential_keys.decrypt_scram(user, hash, stored);
        // As without the keys of an identity provider, the client should try again, or try another broker.
        let refuse = |why| {
            let why = format!("the password of user {user:?} cannot be checked: {why}");
            self.unreadable.set(Some(Refusal { why, is_transient: true, ..Refusal::default() }));
        };
        opened.map_err(refuse).ok()
    }

    fn made_up(&self, hash: ScramHash, user: &str) -> ScramCredential {
        let next = self.image.scram.range((user.to_owned(), hash)..).next();
        let like = next.or_else(|| self.image.scram.first_key_value()).map(|(_, credential)| credential);
        ScramCredential::made_up(&self.secret, hash, user, like)
    }

    fn token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential> {
        let key = sasl(&self.listener).token_key.as_ref()?;
        let token = self.image.tokens.get(id).filter(|token| !token.has_ended(self.now_ms))?;
        // Clients are told the salt. It looks like that of a token that does not exist.
        let credential = self.logins.of_token(hash, token, key, self.made_up(hash, id).salt);
        Some(TokenCredential {
            credential,
            owner: token.owner.clone(),
            groups: token.groups.clone(),
            expires_ms: token.expires_ms,
        })
    }

    fn access_token(&self, token: &str) -> Result<AccessToken, TokenRefusal> {
        let checked = match (&sasl(&self.listener).access_tokens, &self.keys) {
            (Some(TokenCheck::Signed { rules, .. }), Some(keys)) => rules.check(token, keys, self.now_ms),
            (Some(TokenCheck::Unsecured(rules)), _) => rules.check(token, self.now_ms),
            _ => Err(TokenRefusal::because(
                "the identity provider's keys are not available: see the earlier error in the log",
            )),
        };
        checked.inspect(|token| self.logins.missing_claims.check(self.image.acls.roles(), token, self.now_ms))
    }

    fn roles(&self) -> Roles {
        self.image.acls.roles().clone()
    }

    fn kerberos(&self) -> Option<GssapiServer> {
        self.tickets.as_ref().map(|tickets| tickets.begin())
    }
}

fn sasl(listener: &ListenerSecurity) -> &SaslSettings {
    listener.sasl.as_ref().expect("only listeners with SASL have gates")
}

impl Gate {
    /// Creates the gate of a connection.
    pub(super) fn new(
        listener: &Arc<ListenerSecurity>,
        logins: &Arc<Logins>,
        passwords: PasswordGuard,
        issuer: Option<Arc<IssuerKeys>>,
        tickets: Option<Arc<TicketCheck>>,
        before: Option<LoggedIn>,
    ) -> Self {
        let mechanisms = listener.sasl.as_ref().map(|sasl| sasl.mechanisms.clone()).unwrap_or_default();
        let login = match before {
            Some(LoggedIn { mechanism, .. }) => Login::done(mechanisms, mechanism),
            None => Login::new(mechanisms),
        };
        Self {
            listener: Arc::clone(listener),
            logins: Arc::clone(logins),
            passwords,
            issuer,
            tickets,
            login: RefCell::new(login),
            source: Ipv4Addr::UNSPECIFIED.into(),
            mechanism: Cell::default(),
            first_until: Cell::default(),
            until: Cell::new(before.and_then(|before| before.until)),
            again_at: Cell::default(),
            knows_versions: Cell::default(),
        }
    }

    /// Sets the address to which wrong passwords are charged.
    #[must_use]
    pub(crate) fn of_client(self, source: IpAddr) -> Self {
        Self { source, ..self }
    }

    fn sasl(&self) -> &SaslSettings {
        sasl(&self.listener)
    }

    /// Returns what the client must send next.
    pub(crate) fn expected(&self) -> Expected {
        self.login.borrow().expected()
    }

    /// Returns the largest message that the client may send now; `None` for the limit of authenticated clients.
    pub(crate) fn request_bytes_max(&self) -> Option<usize> {
        (self.expected() != Expected::Requests).then(|| self.sasl().receive_bytes_max)
    }

    /// Returns how long the client may still take for its first login; `None` once it has authenticated.
    pub(crate) fn time_left(&self, runtime: &Runtime) -> Option<Duration> {
        if self.login.borrow().proved().is_some() {
            return None;
        }
        let now = runtime.now();
        let until = self.first_until.get().unwrap_or_else(|| now.plus(FIRST_LOGIN_WITHIN));
        self.first_until.set(Some(until));
        Some(until.since(now))
    }

    /// Returns what becomes of a request: unless its handler answers it, [`Gate::answer`] must. `is_known` says that
    /// the client has named its software.
    pub(crate) fn turn(&self, request: &Request, is_known: bool, now: Monotonic) -> Turn {
        let asked = match request.api.key {
            ApiKey::ApiVersions => Asked::Versions { again: is_known || self.knows_versions.get() },
            ApiKey::SaslHandshake => {
                let is_soon = self.again_at.get().is_some_and(|last| now.since(last) < AGAIN_AFTER);
                Asked::Handshake { may_repeat: self.until.get().is_some() && !is_soon }
            }
            ApiKey::SaslAuthenticate => Asked::Authenticate,
            _ => Asked::Other,
        };
        let turn = self.login.borrow().turn(asked);
        if turn == Turn::Handler && self.is_over(now) {
            return Turn::Close;
        }
        if turn == Turn::Handler && !request.fallback && request.header.api_version < NAMED_SOFTWARE {
            self.knows_versions.set(true);
        }
        turn
    }

    /// Returns true if the client has not authenticated again in time.
    fn is_over(&self, now: Monotonic) -> bool {
        self.until.get().is_some_and(|until| now > until)
    }

    /// Answers a message. `client` is who the client is so far. A client that is refused waits for
    /// `connection.failed.authentication.delay.ms`; nothing else is held meanwhile.
    pub(crate) async fn answer(
        &self,
        runtime: &Runtime,
        message: Message<'_>,
        client: &Identity,
        image: SecurityImage,
    ) -> Answer {
        let answer = self.reply(runtime, message, client, image).await;
        if answer.refusal.is_some() {
            self.login.borrow_mut().fail();
            runtime.sleep(self.sasl().failure_delay).await;
        }
        answer
    }

    async fn reply(&self, runtime: &Runtime, message: Message<'_>, client: &Identity, image: SecurityImage) -> Answer {
        match message {
            Message::BareToken(token) => self.take_bare(runtime, token, client, image).await,
            Message::Request(request, Turn::Login, body) => {
                let taken = self.take(runtime, request, body, client, image).await;
                taken.unwrap_or_else(|error| Answer::none(format!("{}: {error}", request.api.key.name())))
            }
            Message::Request(request, Turn::TooLate, _) => too_late(request),
            Message::Request(request, Turn::Refuse, _) => {
                let why = format!("{} during SASL authentication: expected SaslAuthenticate", request.api.key.name());
                Answer { refusal: Some(why), ..Answer::of(refusal::refuse(request, ErrorCode::IllegalSaslState)) }
            }
            Message::Request(request, Turn::Handler | Turn::Close, _) => {
                let name = request.api.key.name();
                Answer::none(if self.is_over(runtime.now()) {
                    format!("{name} after the session expired: the client did not re-authenticate in time")
                } else {
                    format!("{name} before the client has authenticated: check its security.protocol")
                })
            }
        }
    }

    /// Logs why the connection of a client that has not authenticated was closed.
    pub(crate) fn log_failure(&self, runtime: &Runtime, peer: SocketAddr, why: &str) {
        self.logins.failures.log(runtime, peer, why);
    }

    /// Answers a SaslHandshake or SaslAuthenticate.
    async fn take(
        &self,
        runtime: &Runtime,
        request: &Request,
        body: Bytes,
        client: &Identity,
        image: SecurityImage,
    ) -> Result<Answer, DecodeError> {
        if request.api.key == ApiKey::SaslHandshake {
            return Ok(self.handshake(runtime, request, &codec::decode(request, body)?));
        }
        let asked: SaslAuthenticateRequest = codec::decode(request, body)?;
        let response = SaslAuthenticateResponse::default();
        Ok(match self.step(runtime, asked.auth_bytes, client, image).await {
            Ok(Progress { token, client, lifetime }) => {
                let response = response.with_auth_bytes(token.into());
                let lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64);
                let has_lifetime = request.header.api_version >= 1;
                let response = if has_lifetime { response.with_session_lifetime_ms(lifetime_ms) } else { response };
                Answer { client, ..Answer::of(codec::encode(request, &response)) }
            }
            Err(refusal) if refusal.is_transient => {
                Answer { user: refusal.user.clone(), ..Answer::none(refusal.to_string()) }
            }
            Err(refusal) => {
                let response = response.with_error_code(ErrorCode::SaslAuthenticationFailed.code());
                let response = response.with_error_message(Some(text(&refusal.told)));
                Answer {
                    refusal: Some(refusal.to_string()),
                    user: refusal.user,
                    ..Answer::of(codec::encode(request, &response))
                }
            }
        })
    }

    fn handshake(&self, runtime: &Runtime, request: &Request, asked: &SaslHandshakeRequest) -> Answer {
        let mut login = self.login.borrow_mut();
        if login.expected() == Expected::Requests {
            self.again_at.set(Some(runtime.now()));
        }
        let begun = login.handshake(request.header.api_version, &asked.mechanism, random(runtime));
        self.mechanism.set(Mechanism::parse(&asked.mechanism));
        let code = begun.err().unwrap_or(ErrorCode::None);
        // As in Kafka, a client that has broken the order learns nothing else.
        let allowed = login.allowed().filter(|_| code != ErrorCode::IllegalSaslState);
        let response =
            SaslHandshakeResponse::default().with_error_code(code.code()).with_mechanisms(allowed.map(text).collect());
        let named: String = asked.mechanism.chars().take(LOGGED_CHARS).collect();
        let refusal = begun.err().map(|code| format!("SASL mechanism {named:?}: {}", code.name()));
        Answer { refusal, ..Answer::of(codec::encode(request, &response)) }
    }

    /// Answers a token without a header: the answer has none either, and there is none for a client that has not
    /// authenticated.
    async fn take_bare(&self, runtime: &Runtime, token: Bytes, client: &Identity, image: SecurityImage) -> Answer {
        match self.step(runtime, token, client, image).await {
            // As in Kafka, whose clients expect nothing after their last token of GSSAPI.
            Ok(Progress { client: client @ Some((_, LoggedIn { mechanism: Mechanism::Gssapi, .. })), .. }) => {
                Answer { client, ..Answer::of(ResponseFrame::default()) }
            }
            Ok(Progress { token, client, .. }) => {
                let mut frame = BytesMut::with_capacity(4 + token.len());
                frame.put_u32(u32::try_from(token.len()).expect("tokens are short"));
                frame.put_slice(&token);
                Answer { client, ..Answer::of(ResponseFrame::single(frame.freeze())) }
            }
            Err(refusal) => Answer { user: refusal.user.clone(), ..Answer::none(refusal.to_string()) },
        }
    }

    /// Takes a token. Returns the server's, and who the client is if that was the last one.
    async fn step(
        &self,
        runtime: &Runtime,
        token: Bytes,
        client: &Identity,
        image: SecurityImage,
    ) -> Result<Progress, Refusal> {
        let keys = self.keys_for(runtime, &token).await?;
        let secret = image.unknown_users_secret.clone().unwrap_or_else(|| self.logins.secret(runtime).clone());
        let users = Users {
            listener: Arc::clone(&self.listener),
            logins: Arc::clone(&self.logins),
            image,
            secret,
            keys,
            tickets: self.tickets.clone(),
            now_ms: runtime.wall_ms(),
            unreadable: Cell::default(),
        };
        let (token, proved) = match self.take_token(runtime, token, users, &client.principal).await? {
            Step::More(token) => return Ok(Progress { token, client: None, lifetime: None }),
            Step::Done(token, proved) => (token, proved),
        };
        let Authenticated { principal, by_token, until_ms, groups } = proved;
        let mechanism = self.login.borrow().proved().expect("the client has just authenticated");
        let left =
            until_ms.map(|until| Duration::from_millis(until.saturating_sub(runtime.wall_ms()).max(0).unsigned_abs()));
        let lifetime = [left, self.sasl().reauth_within(mechanism)].into_iter().flatten().min();
        let until = lifetime.map(|lifetime| runtime.now().plus(lifetime));
        self.until.set(until);
        let identity = Identity { principal: Arc::new(principal), protocol: self.listener.protocol, by_token, groups };
        Ok(Progress { token, client: Some((identity, LoggedIn { mechanism, until })), lifetime })
    }

    /// Holds the result of a check of a password back, for as long as its source must [wait](coreline_security::wrong_passwords).
    /// `before` is who has authenticated on this connection before.
    ///
    /// # Errors
    /// The client must not learn the result.
    async fn slow_down(
        &self,
        runtime: &Runtime,
        step: &Result<Step, Refusal>,
        before: Option<&Principal>,
        guess: Option<Guess>,
    ) -> Result<(), Refusal> {
        let (user, attempt) = match step {
            _ if !matches!(self.mechanism.get(), Some(Mechanism::Plain | Mechanism::Scram(_))) => return Ok(()),
            Ok(Step::More(_)) | Err(Refusal { is_transient: true, .. }) => return Ok(()),
            Ok(Step::Done(_, proved)) => (proved.principal.name.as_str(), Attempt::Right),
            Err(refusal) => (refusal.user.as_deref().unwrap_or_default(), Attempt::Wrong(guess)),
        };
        // The right password of another user is refused without a name, and must not wait less than a wrong one.
        let charged_user = before.map_or(user, |before| before.name.as_str());
        let interval = self.sasl().failure_interval;
        let Some(wait) = self.passwords.judge(runtime.now(), interval, self.source, charged_user, attempt) else {
            let user = Some(user.chars().take(LOGGED_CHARS).collect());
            return Err(Refusal { user, why: WITHHELD.to_owned(), is_transient: true, ..Refusal::default() });
        };
        if !wait.is_zero() {
            runtime.sleep(wait).await;
        }
        Ok(())
    }

    /// Lets the login take a token, on a helper thread: passwords are hashed, signatures checked and files read for it.
    /// `client` is who has authenticated before.
    async fn take_token(
        &self,
        runtime: &Runtime,
        token: Bytes,
        users: Users,
        client: &Arc<Principal>,
    ) -> Result<Step, Refusal> {
        let place = match &self.tickets {
            Some(tickets) => Some(tickets.places.take(runtime).await),
            None => None,
        };
        let before = self.login.borrow().proved().map(|_| &**client);
        let has_password = self.mechanism.get() == Some(Mechanism::Plain) && token.len() <= GUESS_BYTES_MAX;
        let guess = has_password.then(|| Guess::of(&token));
        let mut login = self.login.borrow_mut().lend();
        let client = Arc::clone(client);
        let work = move || {
            let step = login.token(&token, &users, &client);
            (login, users.unreadable.take().map_or(step, Err))
        };
        let done = self.logins.helpers().run(work).await;
        let (login, step) = done.map_err(|error| Refusal { why: error.to_string(), ..Refusal::default() })?;
        drop(place);
        self.slow_down(runtime, &step, before, guess).await?;
        *self.login.borrow_mut() = login;
        step
    }

    /// Returns the keys that check the access token in a message; `None` if there is no such token.
    ///
    /// # Errors
    /// The keys are not available. The connection is then closed without a response: clients give up after
    /// SASL_AUTHENTICATION_FAILED, but retry or try another broker after a disconnect.
    async fn keys_for(&self, runtime: &Runtime, message: &[u8]) -> Result<Option<Arc<KeySet>>, Refusal> {
        let token = self.login.borrow().access_token(message);
        let Some((issuer, token)) = self.issuer.as_ref().zip(token) else { return Ok(None) };
        let keys = issuer.for_token(token, |wait| runtime.sleep(wait)).await;
        keys.map(Some).map_err(|why| Refusal { why: why.into_message(), is_transient: true, ..Refusal::default() })
    }
}

/// Refuses a client that wants to authenticate again where it need not, or too soon. The connection goes on.
fn too_late(request: &Request) -> Answer {
    let code = ErrorCode::IllegalSaslState.code();
    Answer::of(if request.api.key == ApiKey::SaslHandshake {
        codec::encode(request, &SaslHandshakeResponse::default().with_error_code(code))
    } else {
        let message = "SaslAuthenticate request received after successful authentication";
        let response = SaslAuthenticateResponse::default().with_error_code(code);
        codec::encode(request, &response.with_error_message(Some(text(message))))
    })
}
