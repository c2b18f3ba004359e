//! Who sends a request. The users of SCRAM and PLAIN have the same names, passwords and rights here as their clients have
//! at the broker. A request proves its user by a password (`Basic`), by an access token (`Bearer`), or by the cookie of a
//! session that began at the console's login page, with a password or at an identity provider.

mod bearer;
mod oidc;
mod sessions;

use super::answer::Refusal;
use super::now;
use super::request::Head;
use crate::tasks;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bearer::{BearerTokens, Rejection};
use coreline_client::now_ms;
use coreline_client::users::fill_randomly;
use coreline_cluster::controller::security::SecurityImage;
use coreline_config::{BrokerConfig, keys};
use coreline_node::net::on_behalf::Asker;
use coreline_node::security::audit;
use coreline_node::security::http_session_disconnects::{Disconnections, LoginMark};
use coreline_node::security::limited_log::LimitedLog;
use coreline_node::security::missing_claim_log::MissingClaimLog;
use coreline_node::security::password_guard::{PasswordGuard, WITHHELD};
use coreline_security::acl_binding::{Operation, ResourceKind};
use coreline_security::authorizer::{AuthorizerRules, ClientRights, Refused};
use coreline_security::keyring::{Keyring, Unreadable};
use coreline_security::protocol::ScramHash;
use coreline_security::scram::ScramCredential;
use coreline_security::server_login::LOGGED_CHARS;
use coreline_security::wrong_passwords::{Attempt, Guess};
use coreline_security::{Groups, Identity, Mechanism, Principal, Resource, Rights, Secret, SecurityProtocol};
use hyper::StatusCode;
use hyper::header::HeaderValue;
use ring::hmac;
use ring::rand::SystemRandom;
use sessions::Sessions;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

pub(super) use oidc::THREADS_MAX as PROVIDER_THREADS_MAX;
pub use oidc::fuzz_single_sign_on;

/// How long a client with a wrong password waits for the answer.
const FAILURE_DELAY: Duration = Duration::from_millis(250);
/// How long a session lasts that began with a password.
const PASSWORD_SESSION: Duration = Duration::from_secs(12 * 3600);
/// Passwords that are checked at a time. Each takes milliseconds of a processor.
pub(super) const CHECKS_MAX: usize = 2;
/// Users whose password is remembered, so that not each request takes that long.
const REMEMBERED_MAX: usize = 1000;

const EXCLUDED_ADVICE: &str =
    "to accept the users of the inter-broker listener, name it in coreline.http.plain.listeners";

/// What a user may do.
#[derive(Clone, Debug)]
enum Granted {
    Nothing,
    Everything,
    ByAcls(ClientRights),
}

/// On what the rights of a user depend who may not do everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    principal: Arc<Principal>,
    address: IpAddr,
    groups: Groups,
    /// The version of the cluster's ACLs and roles.
    acls: u64,
}

/// Who sends a request.
#[derive(Clone, Debug)]
pub struct User {
    principal: Arc<Principal>,
    /// The groups that the user's credential names.
    groups: Groups,
    address: SocketAddr,
    granted: Granted,
    has_session: bool,
    /// The SCRAM credential that the user's password has matched, if it has.
    scram: Option<ScramHash>,
    /// When the user's access token expires, if it has sent one.
    expires_ms: Option<i64>,
    /// `None` without a login.
    login: Option<LoginMark>,
}

impl User {
    /// Somebody who has not logged in, and therefore may see only what everybody may.
    pub fn stranger(address: SocketAddr) -> Self {
        Self {
            principal: Arc::new(Principal::anonymous()),
            groups: Groups::default(),
            address,
            granted: Granted::Nothing,
            has_session: false,
            scram: None,
            expires_ms: None,
            login: None,
        }
    }

    /// Somebody who need not log in, because no client of the broker must.
    pub fn anybody(address: SocketAddr) -> Self {
        Self { granted: Granted::Everything, ..Self::stranger(address) }
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.principal.name
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns true for somebody who must log in, and has not.
    pub(super) fn is_stranger(&self) -> bool {
        matches!(self.granted, Granted::Nothing)
    }

    /// Returns true if the credential with which the user has authenticated no longer exists. A stream outlasts its login.
    pub(super) fn is_deleted(&self, known: &SecurityImage) -> bool {
        self.scram.is_some_and(|hash| !known.scram.contains_key(&(self.name().to_owned(), hash)))
    }

    /// Returns true if the access token with which the user has authenticated has expired.
    pub(super) fn has_expired(&self, now_ms: i64) -> bool {
        self.expires_ms.is_some_and(|expires_ms| now_ms >= expires_ms)
    }

    /// Returns true if the user has come through the login page, and so can log out.
    pub(super) fn has_session(&self) -> bool {
        self.has_session
    }

    /// Returns true if the user may do something with at least one resource of a kind.
    pub(super) fn may_on_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        match &self.granted {
            Granted::Nothing => false,
            Granted::Everything => true,
            Granted::ByAcls(rights) => rights.allow_on_any(operation, kind),
        }
    }

    /// Checks that the user may do something with at least one resource of a kind: for requests that name theirs in a body,
    /// which is not parsed before this.
    pub(super) fn check_any(&self, operation: Operation, example: Resource<'_>) -> Result<(), Refusal> {
        if self.may_on_any(operation, example.parts().0) { Ok(()) } else { self.check(operation, example) }
    }

    /// Returns true if the user may do something. The broker checks each request by itself: this is for what a page shows
    /// from data that the HTTP side has already.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        match &self.granted {
            Granted::Nothing => false,
            Granted::Everything => true,
            Granted::ByAcls(rights) => rights.allow(operation, resource),
        }
    }

    /// As [`Self::may`], where only ACLs whose names begin with `prefix` can allow it.
    pub(super) fn may_within(&self, prefix: &str, operation: Operation, resource: Resource<'_>) -> bool {
        match &self.granted {
            Granted::ByAcls(rights) => rights.allow_within(prefix, operation, resource),
            _ => self.may(operation, resource),
        }
    }

    /// Checks that the user may do something. The log has a line if not.
    ///
    /// # Errors
    /// Names the missing right.
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Refusal> {
        if self.may(operation, resource) {
            return Ok(());
        }
        self.log_refused(operation, resource);
        let ((kind, name), operation) = (resource.parts(), operation.name());
        let why = format!("{} needs an ACL that allows {operation} on {} {name}", self.principal, kind.name());
        Err(Refusal::new(StatusCode::FORBIDDEN, why))
    }

    /// Logs what the HTTP side refuses the user. What a broker refuses is in its log already.
    pub(super) fn log_refused(&self, operation: Operation, resource: Resource<'_>) {
        audit::log_refused(&self.principal, self.address, "HTTP", vec![Refused::new(operation, resource)]);
    }

    /// Returns what tells this user's rights from those of others, who may see something else; `None` for everybody who may
    /// do everything.
    pub(super) fn limits(&self) -> Option<Limits> {
        let acls = match &self.granted {
            Granted::Everything => return None,
            Granted::Nothing => 0,
            Granted::ByAcls(rights) => rights.version(),
        };
        Some(Limits {
            principal: Arc::clone(&self.principal),
            address: self.address.ip(),
            groups: self.groups.clone(),
            acls,
        })
    }

    /// Returns whose requests to the broker these are.
    pub fn asker(&self) -> Asker {
        Asker::User { principal: Arc::clone(&self.principal), address: self.address, groups: self.groups.clone() }
    }
}

/// What a password has matched, or who else has vouched for a user.
#[derive(Clone, Debug)]
enum Proof {
    /// The settings, which do not change while the node runs.
    Plain,
    Scram(ScramHash, ScramCredential),
    /// The identity provider, which has named these groups. `claim` is where they were looked for; `None` while groups were off.
    Provider {
        groups: Groups,
        claim: Option<String>,
        /// For the logout at the provider.
        id_token: Option<Secret>,
    },
}

impl Proof {
    /// Returns false once the user's password has changed, the user has been deleted, or its groups must be read again.
    fn holds(&self, name: &str, known: &SecurityImage) -> bool {
        match self {
            Self::Plain => true,
            Self::Scram(hash, credential) => known.scram.get(&(name.to_owned(), *hash)) == Some(credential),
            Self::Provider { claim, .. } => {
                let roles = known.acls.roles();
                !roles.are_enabled() || claim.as_deref() == Some(roles.claim())
            }
        }
    }

    fn scram(&self) -> Option<ScramHash> {
        if let Self::Scram(hash, _) = self { Some(*hash) } else { None }
    }

    fn groups(&self) -> Groups {
        match self {
            Self::Provider { groups, .. } => groups.clone(),
            Self::Plain | Self::Scram(..) => Groups::default(),
        }
    }
}

/// A user of SCRAM who has logged in. That counts until the credential changes.
#[derive(Debug)]
struct Remembered {
    password: hmac::Tag,
    proof: Proof,
}

/// A password that is being checked. If it is dropped with a reason, it is counted and audited as a failure.
struct Unproved<'a> {
    guard: &'a PasswordGuard,
    peer: SocketAddr,
    name: &'a str,
    why: Option<&'static str>,
}

impl Drop for Unproved<'_> {
    fn drop(&mut self) {
        if let Some(why) = self.why {
            self.guard.count_wrong();
            audit::http::login_failed(self.peer, "password", Some(self.name), why);
        }
    }
}

/// Checks passwords, tokens and cookies.
#[derive(Debug)]
pub(super) struct Logins {
    needs_login: bool,
    authorizer: Option<Arc<AuthorizerRules>>,
    /// The users of PLAIN at the listeners for clients.
    plain_users: Vec<(String, Secret)>,
    /// The names of the other users of PLAIN, for the log.
    excluded_users: Vec<String>,
    /// The hash functions of SCRAM whose credentials count.
    hashes: Vec<ScramHash>,
    /// Random. It hashes remembered passwords, and signs the logins that begin at the provider. `None` if the system has no random numbers.
    key: Option<hmac::Key>,
    remembered: Mutex<HashMap<String, Remembered>>,
    checks: Arc<Semaphore>,
    /// Decrypts the credentials of SCRAM.
    credential_keys: Keyring,
    /// Slows wrong passwords, with this interval.
    guard: (PasswordGuard, Duration),
    failures: LimitedLog,
    tokens: BearerTokens,
    missing_claims: MissingClaimLog,
    provider: Option<Arc<oidc::Provider>>,
    node_id: i32,
    sessions: Mutex<Sessions<(Proof, LoginMark)>>,
    disconnections: Disconnections,
    /// The ID tokens of users who have logged out here, and may still log out at the provider.
    logouts: Mutex<Sessions<Secret>>,
    /// It has the node's id, because browsers send a cookie to all ports of a host.
    cookie_name: String,
    is_encrypted: bool,
}

impl Logins {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let sasl = config.http_plain_listeners().filter_map(|listener| listener.security.sasl.as_ref());
        let plain_users = sasl.flat_map(|sasl| sasl.plain_users.clone());
        // As at the broker, nobody logs in without a name or a password: a variable in the settings may have been empty.
        let plain_users = plain_users.filter(|(name, password)| !name.is_empty() && !password.expose().is_empty());
        let plain_users: Vec<(String, Secret)> = plain_users.collect();
        let is_excluded = |name: &String| config.http_plain_listeners().all(|accepted| accepted.name != *name);
        let excluded = config
            .listeners
            .iter()
            .filter(|listener| is_excluded(&listener.name))
            .filter_map(|listener| listener.security.sasl.as_ref());
        let names = excluded.flat_map(|sasl| &sasl.plain_users).map(|(name, _)| name.clone());
        let excluded_users: Vec<String> =
            names.filter(|name| plain_users.iter().all(|(known, _)| known != name)).collect();
        // Clients then probably share the inter-broker listener.
        let has_sasl = config.http_plain_listeners().any(|listener| listener.security.sasl.is_some());
        if config.http_listener.is_some() && !has_sasl && !excluded_users.is_empty() {
            tracing::warn!("the HTTP listener accepts no PLAIN user: {EXCLUDED_ADVICE}");
        }
        Self {
            needs_login: config.http_listener.as_ref().is_some_and(|http| http.needs_login),
            authorizer: config.authorizer().map(Arc::new),
            plain_users,
            excluded_users,
            hashes: hashes_of(config),
            key: hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).ok(),
            remembered: Mutex::default(),
            checks: Arc::new(Semaphore::new(CHECKS_MAX)),
            credential_keys: config.credential_keys.clone(),
            guard: (
                PasswordGuard::default(),
                Duration::from_millis(config.get(keys::FAILED_AUTHENTICATION_INTERVAL_MS).unsigned_abs()),
            ),
            failures: LimitedLog::of("console authentication failed"),
            tokens: BearerTokens::new(config),
            missing_claims: MissingClaimLog::default(),
            provider: config.oidc().map(oidc::Provider::new),
            node_id: config.node_id,
            sessions: Mutex::default(),
            disconnections: Disconnections::default(),
            logouts: Mutex::default(),
            cookie_name: format!("coreline-session-{}", config.node_id),
            is_encrypted: config.http_listener.as_ref().is_some_and(|http| http.tls.is_some()),
        }
    }

    /// Counts wrong passwords where the node's metrics find them.
    pub(super) fn with_guard(mut self, guard: PasswordGuard) -> Self {
        self.guard.0 = guard;
        self
    }

    /// Ends logins when the cores say so.
    pub(super) fn with_disconnections(self, disconnections: Disconnections) -> Self {
        Self { disconnections, ..self }
    }

    /// Returns true if a user has been disconnected since its login. A stream outlasts that.
    pub(super) fn is_disconnected(&self, user: &User) -> bool {
        user.login.is_some_and(|login| self.disconnections.has_ended(&user.principal, login))
    }

    /// Returns true if users must log in.
    pub(super) fn are_needed(&self) -> bool {
        self.needs_login
    }

    fn remembered(&self) -> MutexGuard<'_, HashMap<String, Remembered>> {
        self.remembered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sessions(&self) -> MutexGuard<'_, Sessions<(Proof, LoginMark)>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn logouts(&self) -> MutexGuard<'_, Sessions<Secret>> {
        self.logouts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Finds out who has sent a request. A cookie counts only without an `Authorization` header.
    pub(super) async fn log_in(&self, head: &Head, known: &SecurityImage) -> Result<User, Refusal> {
        if let Some(token) = authorization(head, "bearer") {
            return self.check_token(head, token, known).await;
        }
        if let Some((name, password)) = credentials(head) {
            let scram = self.check_password(head, &name, &password, known).await?.scram();
            return Ok(User { scram, ..self.user(name, known, head.peer) });
        }
        let sessions = self.sessions();
        let session = cookie(head, &self.cookie_name).and_then(|cookie| sessions.find(cookie, now()));
        let session = session.filter(|(name, (proof, login))| {
            proof.holds(name, known) && !self.disconnections.has_ended(&Principal::user(*name), *login)
        });
        match session.filter(|_| head.header("authorization").is_none()) {
            Some((name, (proof, _))) => {
                let user = self.user_in(name.to_owned(), proof.groups(), known, head.peer);
                Ok(User { has_session: true, scram: proof.scram(), ..user })
            }
            // Credentials that could not be read must not fall back to another user.
            None => match head.certified_user.as_deref().filter(|_| !head.headers.contains_key("authorization")) {
                Some(name) => Ok(self.user(name.to_owned(), known, head.peer)),
                None => Err(unauthorized("authentication required: log in with the credentials of a SASL user")),
            },
        }
    }

    /// Checks a password, and begins a session. Returns its `Set-Cookie` header.
    pub(super) async fn begin_session(
        &self,
        head: &Head,
        name: &str,
        password: &Secret,
        known: &SecurityImage,
    ) -> Result<HeaderValue, Refusal> {
        let (proof, mut random) = (self.check_password(head, name, password, known).await?, [0; 32]);
        fill_randomly(&mut random).map_err(|why| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why.into_message()))?;
        self.end_session(head);
        tracing::info!(user = name, client = %head.peer, "console login");
        let login = (proof, self.disconnections.mark());
        Ok(self.session_cookie(head, &self.sessions().begin(name, login, random, now().plus(PASSWORD_SESSION))))
    }

    /// Ends the session of a request, if it has one. Returns the `Set-Cookie` header that deletes its cookie.
    pub(super) fn end_session(&self, head: &Head) -> HeaderValue {
        if let Some(cookie) = cookie(head, &self.cookie_name) {
            self.sessions().end(cookie);
            self.logouts().end(cookie);
        }
        self.session_cookie(head, "; Max-Age=0")
    }

    fn session_cookie(&self, head: &Head, value: &str) -> HeaderValue {
        // Behind a proxy that terminates TLS, only the origin tells.
        let is_secure = self.is_encrypted || head.header("origin").is_some_and(|origin| origin.starts_with("https://"));
        set_cookie(&self.cookie_name, value, is_secure)
    }

    async fn check_token(&self, head: &Head, token: &str, known: &SecurityImage) -> Result<User, Refusal> {
        let checked = self.tokens.user_of(token, head.is_forwarded()).await.and_then(|token| {
            let groups = known.acls.roles().groups_in(&token.claims).map_err(Rejection::Invalid)?;
            self.missing_claims.check(known.acls.roles(), &token, now_ms());
            Ok(User { expires_ms: Some(token.expires_ms), ..self.user_in(token.user, groups, known, head.peer) })
        });
        let (why, refusal) = match checked {
            Ok(user) => {
                audit::http::logged_in(head.peer, "bearer token", user.name());
                return Ok(user);
            }
            Err(Rejection::Invalid(why)) => (why, unauthorized("invalid bearer token: the node's log has the reason")),
            Err(Rejection::NoKeys(why)) => {
                let told = "the bearer token cannot be checked: the identity provider's keys are not available";
                (why, Refusal::new(StatusCode::SERVICE_UNAVAILABLE, told))
            }
        };
        audit::http::login_failed(head.peer, "bearer token", None, why.message());
        self.fail(head, &format!("bearer token: {why}")).await;
        Err(refusal)
    }

    async fn check_password(
        &self,
        head: &Head,
        name: &str,
        password: &Secret,
        known: &SecurityImage,
    ) -> Result<Proof, Refusal> {
        let plain = self.is_plain_user(name, password).then_some(Proof::Plain);
        let quick = plain.or_else(|| self.remembered_proof(name, password, known));
        if quick.is_none()
            && let Some(why) = self.why_unreadable(name, known)
        {
            let why = format!("the password of user {name:?} cannot be checked: {why}");
            audit::http::login_failed(head.peer, "password", Some(name), &why);
            self.fail(head, &why).await;
            let told = "the password cannot be checked: this node lacks the key that decrypts the user's credential";
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, told));
        }
        // A password that needs a hash counts as wrong until that is done. Otherwise a right one that needs none would overtake any
        // number of guesses, and their sender could hang up before they count.
        let guess = || Guess::of(&[&name.len().to_be_bytes(), name.as_bytes(), password.expose()].concat());
        let attempt = if quick.is_some() { Attempt::Right } else { Attempt::Wrong(Some(guess())) };
        let (guard, interval) = &self.guard;
        let Some((wait, charge)) = guard.charge(now(), *interval, head.peer.ip(), name, attempt) else {
            audit::http::login_failed(head.peer, "password", Some(name), WITHHELD);
            self.fail(head, WITHHELD).await;
            let why = "too many wrong passwords have come from this address: try again in a few seconds";
            return Err(Refusal::new(StatusCode::TOO_MANY_REQUESTS, why));
        };
        let mut unproved = Unproved { guard, peer: head.peer, name, why: Some("the client left during the check") };
        let proof = match quick {
            None => self.scram_proof(name, password, known).await,
            quick => quick,
        };
        unproved.why = proof.is_none().then_some("unknown user or invalid password");
        // Before the wait, during which the client may hang up, too.
        drop(unproved);
        if let Some(charge) = charge.filter(|_| proof.is_some()) {
            guard.refund(*interval, charge);
        }
        if !wait.is_zero() {
            sleep(wait).await;
        }
        if proof.is_none() {
            let why = match self.excluded_users.iter().any(|user| user == name) {
                true => format!("the PLAIN user {name:?} is not accepted by HTTP: {EXCLUDED_ADVICE}"),
                false => wrong_login(name),
            };
            self.fail(head, &why).await;
        } else {
            audit::http::logged_in(head.peer, "password", name);
        }
        proof.ok_or_else(|| unauthorized("invalid user name or password"))
    }

    /// Logs a failed authentication, and makes its client wait.
    async fn fail(&self, head: &Head, why: &str) {
        if let Some(rest) = self.failures.note(now(), head.peer, why) {
            let failures = self.failures.clone();
            tasks::spawn_local(async move {
                sleep(rest).await;
                failures.log_others(now());
            });
        }
        sleep(FAILURE_DELAY).await;
    }

    fn user(&self, name: String, known: &SecurityImage, address: SocketAddr) -> User {
        self.user_in(name, Groups::default(), known, address)
    }

    /// Returns a user whose token names groups: those that [`coreline_security::roles::Roles::groups_in`] finds in its claims.
    fn user_in(&self, name: String, groups: Groups, known: &SecurityImage, address: SocketAddr) -> User {
        let principal = Arc::new(Principal::user(name));
        let rights = self.authorizer.as_ref().and_then(|rules| {
            let (principal, protocol) = (Arc::clone(&principal), SecurityProtocol::SaslPlaintext);
            let identity = Identity { principal, protocol, by_token: false, groups: groups.clone() };
            let host = Arc::from(format!("/{}", address.ip()));
            Rights::new(rules, &known.acls, &identity, &host).of_client()
        });
        User {
            principal,
            groups,
            address,
            granted: rights.map_or(Granted::Everything, Granted::ByAcls),
            has_session: false,
            scram: None,
            expires_ms: None,
            login: Some(self.disconnections.mark()),
        }
    }

    fn is_plain_user(&self, name: &str, password: &Secret) -> bool {
        self.plain_users.iter().any(|(user, known)| user == name && known == password)
    }

    /// Returns why no password of a user can be checked. If one of them can, a failure must count as a wrong password, or
    /// guesses at that one would not be slowed.
    fn why_unreadable(&self, name: &str, known: &SecurityImage) -> Option<Unreadable> {
        if self.plain_users.iter().any(|(user, _)| user == name) {
            return None;
        }
        let stored = self.hashes.iter().filter_map(|hash| Some((*hash, known.scram.get(&(name.to_owned(), *hash))?)));
        let failures = stored.map(|(hash, stored)| self.credential_keys.decrypt_scram(name, hash, stored).err());
        failures.collect::<Option<Vec<_>>>()?.pop()
    }

    fn remembered_proof(&self, name: &str, password: &Secret, known: &SecurityImage) -> Option<Proof> {
        let remembered = self.remembered();
        let (last, key) = (remembered.get(name)?, self.key.as_ref()?);
        let is_right =
            last.proof.holds(name, known) && hmac::verify(key, password.expose(), last.password.as_ref()).is_ok();
        is_right.then(|| last.proof.clone())
    }

    async fn scram_proof(&self, name: &str, password: &Secret, known: &SecurityImage) -> Option<Proof> {
        let place = Arc::clone(&self.checks).acquire_owned().await.ok()?;
        let (credentials, asked) = (credentials_of(&self.hashes, name, known), password.clone());
        let (keys, user) = (self.credential_keys.clone(), name.to_owned());
        let checked = tasks::spawn_blocking(move || {
            let _place = place;
            credentials.into_iter().find(|(hash, stored)| {
                keys.decrypt_scram(&user, *hash, stored).is_ok_and(|credential| credential.is_of(*hash, &asked))
            })
        });
        let proof = checked.await.ok()?.map(|(hash, credential)| Proof::Scram(hash, credential))?;
        if let Some(key) = &self.key {
            let mut remembered = self.remembered();
            if remembered.len() >= REMEMBERED_MAX {
                remembered.clear();
            }
            let password = hmac::sign(key, password.expose());
            remembered.insert(name.to_owned(), Remembered { password, proof: proof.clone() });
        }
        Some(proof)
    }
}

fn cookie<'a>(head: &'a Head, wanted: &str) -> Option<&'a str> {
    // Other applications on the host may have set cookies that are not ASCII.
    let all = head.headers.get_all("cookie").iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut all = all.filter_map(|cookie| std::str::from_utf8(cookie).ok()?.trim().split_once('='));
    all.find_map(|(name, value)| (name == wanted).then_some(value))
}

/// With `SameSite=Strict`, a browser would leave the cookie out when it comes back from the identity provider.
fn set_cookie(name: &str, value: &str, is_secure: bool) -> HeaderValue {
    let secure = if is_secure { "; Secure" } else { "" };
    let header = format!("{name}={value}; Path=/; HttpOnly; SameSite=Lax{secure}");
    HeaderValue::try_from(header).expect("a cookie is ASCII")
}

fn unauthorized(why: &str) -> Refusal {
    Refusal::new(StatusCode::UNAUTHORIZED, why)
}

/// Returns what follows the scheme in the `Authorization` header; `None` for another scheme.
pub(super) fn authorization<'a>(head: &'a Head, scheme: &str) -> Option<&'a str> {
    let (found, rest) = head.header("authorization")?.split_once(' ')?;
    found.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// Returns what the log says of a wrong user name or password. Anybody can send a name with thousands of characters.
fn wrong_login(name: &str) -> String {
    let beginning: String = name.chars().take(LOGGED_CHARS).collect();
    format!("unknown user {beginning:?} or invalid password")
}

/// Returns the hash functions whose credentials count: those with which clients can log in. A credential for another one may
/// have an old password that nobody thinks of. If no client uses SCRAM, such passwords are for the HTTP side alone.
fn hashes_of(config: &BrokerConfig) -> Vec<ScramHash> {
    let sasl = || config.listeners.iter().filter_map(|listener| listener.security.sasl.as_ref());
    let is_enabled = |hash: &ScramHash| sasl().any(|sasl| sasl.mechanisms.contains(&Mechanism::Scram(*hash)));
    let enabled: Vec<ScramHash> = ScramHash::ALL.iter().copied().filter(is_enabled).collect();
    if enabled.is_empty() { ScramHash::ALL.to_vec() } else { enabled }
}

/// Returns the credentials that a password may belong to. There is one for each hash function, made up if the user has none:
/// a wrong password takes the same time for each user, and for one who does not exist.
fn credentials_of(hashes: &[ScramHash], name: &str, known: &SecurityImage) -> Vec<(ScramHash, ScramCredential)> {
    let like = known.scram.first_key_value().map(|(_, credential)| credential);
    let credential = |hash: &ScramHash| {
        let found = known.scram.get(&(name.to_owned(), *hash)).cloned();
        (*hash, found.unwrap_or_else(|| ScramCredential::made_up(&Secret::default(), *hash, name, like)))
    };
    hashes.iter().map(credential).collect()
}

/// Returns the user name and the password that a request has by HTTP's `Basic`; `None` without them.
fn credentials(head: &Head) -> Option<(String, Secret)> {
    let decoded = BASE64_STANDARD.decode(authorization(head, "basic")?).ok()?;
    let text = String::from_utf8(decoded).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), Secret::new(password)))
}

#[cfg(test)]
mod tests {
    use super::super::request::tests::head;
    use super::*;
    use futures_util::future::join_all;
    use hyper::Method;
    use std::collections::BTreeMap;
    use tokio::task::LocalSet;

    const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

    fn logins(mechanisms: &str) -> Logins {
        let users = format!("{MODULE} user_ada=\"one:two\" user_max=\"\" user_=\"x\";");
        let settings = [
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("coreline.http.listener", "127.0.0.1:0"),
            ("sasl.enabled.mechanisms", mechanisms),
            ("listener.name.sasl_plaintext.plain.sasl.jaas.config", users.as_str()),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ada"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Logins::new(&BrokerConfig::from_settings(settings).expect("valid"))
    }

    fn with_scram(user: &str, password: &str) -> SecurityImage {
        let (hash, password) = (ScramHash::Sha512, Secret::new(password));
        let credential = ScramCredential::from_random_password(hash, &password, b"salt".to_vec());
        let scram = BTreeMap::from([((user.to_owned(), hash), credential)]);
        SecurityImage { scram: Arc::new(scram), ..SecurityImage::default() }
    }

    async fn ask(logins: &Logins, known: &SecurityImage, authorization: Option<&str>) -> Result<User, Refusal> {
        let headers: Vec<_> = authorization.iter().map(|value| ("authorization", *value)).collect();
        logins.log_in(&head(Method::GET, "/", &headers), known).await
    }

    fn run<T>(task: impl Future<Output = T>) -> T {
        let runtime = super::super::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, task)
    }

    fn log_in(logins: &Logins, known: &SecurityImage, authorization: Option<&str>) -> Result<User, Refusal> {
        run(ask(logins, known, authorization))
    }

    fn basic(user: &str, password: &str) -> String {
        format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
    }

    #[test]
    fn users_of_the_broker_log_in_with_their_passwords() {
        let (logins, known) = (logins("PLAIN"), with_scram("bob", "é"));
        assert!(logins.are_needed());
        let may_alter = |user: &User| user.may(Operation::Alter, Resource::Cluster);
        let ada = log_in(&logins, &known, Some(&basic("ada", "one:two"))).expect("a user of PLAIN");
        assert!(ada.name() == "ada" && may_alter(&ada));
        for time in ["checked", "remembered"] {
            let bob = log_in(&logins, &known, Some(&basic("bob", "é"))).expect(time);
            let refusal = bob.check(Operation::Alter, Resource::Cluster).expect_err("there is no ACL");
            assert_eq!(refusal.why, "User:bob needs an ACL that allows ALTER on CLUSTER kafka-cluster");
        }
        let new_password = with_scram("bob", "new");
        let refused = [
            (&known, None),
            (&known, Some(basic("bob", "e"))),
            (&known, Some(basic("eve", "é"))),
            (&known, Some(basic("ada", "one"))),
            (&known, Some(basic("max", ""))),
            (&known, Some(basic("", "x"))),
            (&known, Some(basic("bob", "é").replace("Basic", "Bearer"))),
            (&known, Some("Basic :".to_owned())),
            (&new_password, Some(basic("bob", "é"))),
        ];
        // All at once, because each wrong password has to wait.
        let asked = refused.iter().map(|(known, authorization)| ask(&logins, known, authorization.as_deref()));
        for ((_, authorization), answer) in refused.iter().zip(run(join_all(asked))) {
            let refusal = answer.expect_err("refused");
            assert_eq!(refusal.status, StatusCode::UNAUTHORIZED, "{authorization:?}");
        }
    }

    #[test]
    fn a_session_lasts_until_logout_or_a_new_password() {
        let (logins, known) = (logins("PLAIN"), with_scram("bob", "old"));
        let (form, password) = (head(Method::POST, "/", &[("origin", "https://a")]), Secret::new("old"));
        let header = run(logins.begin_session(&form, "bob", &password, &known)).expect("the right password");
        let (cookie, attributes) = header.to_str().ok().and_then(|text| text.split_once("; ")).expect("a cookie");
        assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Lax; Secure");
        let request = head(Method::GET, "/", &[("cookie", &format!("other=é; {cookie}"))]);
        let name = |known| run(logins.log_in(&request, known)).ok().map(|user| user.name().to_owned());
        let changed = with_scram("bob", "new");
        assert_eq!([name(&known), name(&changed)], [Some("bob".to_owned()), None]);
        logins.end_session(&request);
        assert_eq!(name(&known), None);
    }

    #[test]
    fn unsigned_tokens_count_only_on_loopback_and_until_they_expire() {
        let part = |json: String| base64::prelude::BASE64_URL_SAFE_NO_PAD.encode(json);
        let claims = format!(r#"{{"sub":"ada","exp":{}}}"#, coreline_client::now_ms() / 1000 + 3600);
        let header = format!("Bearer {}.{}.", part(r#"{"alg":"none"}"#.to_owned()), part(claims));
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                      unsecuredValidatorPrincipalClaimName=\"sub\";";
        // Only the settings are read: nothing listens.
        let gets_in = |(address, proxies, more): (&str, &str, &'static str)| {
            let logins = Logins::new(&BrokerConfig::of(&[
                ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
                ("coreline.http.listener", address),
                ("coreline.http.trusted.proxies", proxies),
                ("sasl.enabled.mechanisms", "OAUTHBEARER"),
                ("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config", module),
            ]));
            let request = head(Method::GET, "/", &[("authorization", header.as_str()), (more, "192.0.2.7")]);
            let user = run(logins.log_in(&request, &SecurityImage::default()));
            user.is_ok_and(|user| !user.has_expired(now_ms()) && user.has_expired(now_ms() + 3_600_000))
        };
        let (local, other) = ("127.0.0.1:0", "x-other");
        let ways =
            [(local, "", other), ("0.0.0.0:0", "", other), (local, "::1", other), (local, "", "x-forwarded-for")];
        assert_eq!(ways.map(gets_in), [true, false, false, false]);
    }

    #[test]
    fn a_wrong_password_takes_as_much_work_for_a_user_who_does_not_exist() {
        let known = with_scram("bob", "secret");
        let work = |user: &str| {
            let credentials = credentials_of(ScramHash::ALL, user, &known).into_iter();
            credentials.map(|(hash, credential)| (hash, credential.iterations)).collect::<Vec<_>>()
        };
        assert_eq!(work("eve"), work("bob"));
    }

    #[test]
    fn the_log_has_only_the_beginning_of_a_long_name() {
        assert_eq!(wrong_login("bob"), "unknown user \"bob\" or invalid password");
        assert!(wrong_login(&"é".repeat(10_000)).chars().count() < 200);
    }

    /// Users often have a credential for each hash function, and get a new password for the one that clients use.
    #[test]
    fn a_password_that_lets_in_no_client_is_refused() {
        let known = with_scram("bob", "old");
        let gets_in = |mechanisms: &str| log_in(&logins(mechanisms), &known, Some(&basic("bob", "old"))).is_ok();
        let mechanisms = ["PLAIN,SCRAM-SHA-512", "PLAIN,SCRAM-SHA-256", "PLAIN"];
        assert_eq!(mechanisms.map(gets_in), [true, false, true]);
    }

    #[test]
    fn only_who_need_not_log_in_may_do_everything_without_it() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let sees = |user: User| user.may(Operation::Describe, Resource::Topic("t"));
        assert!(sees(User::anybody(address)) && !sees(User::stranger(address)));
    }
}
