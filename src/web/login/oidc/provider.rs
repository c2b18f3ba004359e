//! Requests to the identity provider. They block, so each has a thread; the number of threads and of waiting browsers is
//! limited, so that a slow provider delays only the logins that need it.

use super::Failure;
use super::attempt::Attempt;
use super::messages::{AccessClaims, Claims, Metadata, claims_of, user_info_in};
use super::user::{Evidence, User, UserInfo};
use crate::now;
use crate::request::Params;
use crate::tasks;
use coreline_client::now_ms;
use coreline_config::OidcSettings;
use coreline_formats::{Error, failure};
use coreline_io::Monotonic;
use coreline_node::security::provider_request::ProviderRequest;
use coreline_security::Secret;
use coreline_security::oauth::KeySet;
use coreline_security::roles::Roles;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Logins that talk to the provider at a time.
pub(crate) const THREADS_MAX: usize = 8;
/// Browsers that wait at a time, in total and from one address. Each holds one of the server's connections.
const WAITING_MAX: usize = 64;
const WAITING_OF_ADDRESS_MAX: usize = 8;
/// How long a browser waits.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// How long the provider may take to accept a connection, and again to respond.
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);
/// How long its metadata, or the failure to get them, are remembered. The time is short, so that the console and not the
/// browser reports a provider that is down.
const METADATA_KEPT: Duration = Duration::from_secs(3);

type Discovery = Result<Arc<Metadata>, Error>;
/// A user, or why the user is turned away.
type Admission = Result<User, Failure>;
/// The status and the body of a response, or why there is none.
type Response = Result<(u16, Vec<u8>), Error>;

/// See the [module](self).
#[derive(Debug)]
pub(in crate::login) struct Provider {
    pub(super) settings: OidcSettings,
    discovered: Mutex<Option<(Monotonic, Discovery)>>,
    threads: Arc<Semaphore>,
    waiting: Waiting,
}

/// The address of each browser that waits.
#[derive(Debug, Default)]
struct Waiting(Mutex<Vec<IpAddr>>);

struct Place<'a>(&'a Waiting, IpAddr);

impl Waiting {
    fn enter(&self, address: IpAddr) -> Option<Place<'_>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= WAITING_MAX || all.iter().filter(|each| **each == address).count() >= WAITING_OF_ADDRESS_MAX {
            return None;
        }
        all.push(address);
        Some(Place(self, address))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let Self(Waiting(all), address) = self;
        let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
        let at = all.iter().position(|each| each == address).expect("each place has an entry");
        all.swap_remove(at);
    }
}

impl Provider {
    pub(in crate::login) fn new(settings: &OidcSettings) -> Arc<Self> {
        Arc::new(Self {
            settings: settings.clone(),
            discovered: Mutex::default(),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            waiting: Waiting::default(),
        })
    }

    /// Runs work that needs the provider and its metadata, for the browser at an address.
    pub(super) async fn ask<T: Send + 'static>(
        self: &Arc<Self>,
        address: IpAddr,
        work: impl FnOnce(&Self, &Metadata) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let Some(_place) = self.waiting.enter(address) else {
            return Err(Failure::Unavailable("too many logins are waiting for the identity provider".into()));
        };
        let done = timeout(WAIT_MAX, async {
            let (thread, this) = (Arc::clone(&self.threads).acquire_owned().await.ok()?, Arc::clone(self));
            let task = tasks::spawn_blocking(move || {
                let _thread = thread;
                let metadata = this.metadata().map_err(Failure::Unavailable)?;
                work(&this, &metadata)
            });
            task.await.ok()
        });
        let late = || failure!("the identity provider has not responded within {} s", WAIT_MAX.as_secs());
        done.await.ok().flatten().unwrap_or_else(|| Err(Failure::Unavailable(late())))
    }

    fn request<'a>(&'a self, url: &'a str, authorization: Option<Secret>, form: Option<String>) -> ProviderRequest<'a> {
        let (tls, proxy, within) = (&self.settings.tls, self.settings.proxy.as_ref(), RESPONSE_WITHIN);
        ProviderRequest { url, tls, proxy, connect_within: within, answer_within: within, authorization, form }
    }

    pub(super) fn metadata(&self) -> Discovery {
        // Locked during the request, whose result serves all who come meanwhile.
        let mut last = self.discovered.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, found)) = last.as_ref().filter(|(at, _)| now().since(*at) < METADATA_KEPT) {
            return found.clone();
        }
        let issuer = &self.settings.issuer;
        let url = Metadata::address(issuer);
        let found = document(&url, self.request(&url, None, None).send(), |body| Metadata::parse(body, issuer));
        let found = found.map(Arc::new);
        *last = Some((now(), found.clone()));
        found
    }

    /// Returns the [claimed name](Evidence::claimed_name), the admission and the ID token of the user whose browser has come
    /// back with a response. Fails if that yields no valid ID token.
    pub(super) fn user_of(
        &self,
        metadata: &Metadata,
        attempt: &Attempt,
        response: &Params,
        roles: &Roles,
    ) -> Result<(String, Admission, Secret), Failure> {
        use Failure::{Rejected, Unavailable};
        let settings = &self.settings;
        let post =
            |url: &str, authorization, form| unless_outage(url, self.request(url, authorization, Some(form)).send());
        let tokens = metadata.exchange(settings, attempt, metadata.code_in(response).map_err(Rejected)?, post)?;
        // Only users whom the provider knows get this far, so the keys need no cache: new and withdrawn ones count at once.
        let keys = self.request(&metadata.jwks_uri, None, None).send_for_keys();
        let keys = document(&metadata.jwks_uri, keys, KeySet::parse).map_err(Unavailable)?;
        let id_token = claims_of(&tokens.id, &keys, settings, &attempt.nonce, now_ms()).map_err(Rejected)?;
        let mut evidence = Evidence {
            settings,
            roles,
            access_token: AccessClaims::of(&tokens.access, &id_token, &keys, now_ms()),
            id_token,
            user_info: UserInfo::NotAsked,
            scope: tokens.scope,
        };
        // A provider may keep all claims of the scopes for its UserInfo endpoint.
        if let Some(url) = metadata.userinfo_endpoint.as_ref().filter(|_| evidence.needs_user_info()) {
            match self.user_info(url, &tokens.access, &evidence.id_token) {
                Ok(user_info) => evidence.user_info = user_info,
                Err(why) => return Ok((evidence.claimed_name(), Err(Unavailable(why)), Secret::new(tokens.id))),
            }
        }
        Ok((evidence.claimed_name(), evidence.user().map_err(Rejected), Secret::new(tokens.id)))
    }

    /// Fails only for an outage. A refusal would be the same at each further login.
    fn user_info(&self, url: &str, access_token: &str, id_token: &Claims) -> Result<UserInfo, Error> {
        let bearer = Secret::new(format!("Bearer {access_token}"));
        Ok(match unless_outage(url, self.request(url, Some(bearer), None).send())? {
            (200, body) => {
                user_info_in(&body, id_token).map_or_else(|why| UserInfo::Refused(why.into_message()), UserInfo::Claims)
            }
            (status, _) => UserInfo::Refused(format!("it returned HTTP status {status}")),
        })
    }
}

/// Makes an error of the server count as no response.
fn unless_outage(url: &str, response: Response) -> Response {
    match response {
        Ok((status @ (408 | 429 | 500..), _)) => Err(failure!("{url}: it returned HTTP status {status}")),
        other => other.map_err(|why| why.about(url)),
    }
}

/// Parses the body of a response that must be a success.
fn document<T>(url: &str, response: Response, parse: impl FnOnce(&[u8]) -> Result<T, Error>) -> Result<T, Error> {
    let parsed = response.and_then(|(status, body)| match status {
        200 => parse(&body),
        _ => Err(failure!("it returned HTTP status {status}")),
    });
    parsed.map_err(|why| why.about(url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_room_for_others() {
        let waiting = Waiting::default();
        let enter = |host: u8| waiting.enter(IpAddr::from([192, 0, 2, host]));
        let greedy: Vec<_> = (0..100).filter_map(|_| enter(0)).collect();
        let others: Vec<_> = (1..100).filter_map(enter).collect();
        assert_eq!((greedy.len(), others.len()), (WAITING_OF_ADDRESS_MAX, WAITING_MAX - WAITING_OF_ADDRESS_MAX));
        drop(greedy);
        assert!(enter(0).is_some());
    }
}
