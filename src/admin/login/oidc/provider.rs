//! Requests to the identity provider. They block, so each has a thread; the number of threads and of waiting browsers is
//! limited, so that a slow provider delays only the logins that need it.

use super::Failure;
use super::attempt::Attempt;
use super::messages::{Claims, Metadata, Tokens, add_user_info, claimed_name, claims_of, lacks_name, name_in};
use crate::now;
use crate::request::Params;
use coreline_broker::security::provider_request::ProviderRequest;
use coreline_client::now_ms;
use coreline_config::OidcSettings;
use coreline_io::Monotonic;
use coreline_security::oauth::KeySet;
use coreline_security::roles::Roles;
use coreline_security::{Groups, Secret};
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

type Discovery = Result<Arc<Metadata>, String>;
/// The name and the groups of a user, or why the user is turned away.
type Admission = Result<(String, Groups), Failure>;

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
            return Err(Failure::Unavailable("too many logins are waiting for the identity provider".to_owned()));
        };
        let done = timeout(WAIT_MAX, async {
            let (thread, this) = (Arc::clone(&self.threads).acquire_owned().await.ok()?, Arc::clone(self));
            let task = tokio::task::spawn_blocking(move || {
                let _thread = thread;
                let metadata = this.metadata().map_err(Failure::Unavailable)?;
                work(&this, &metadata)
            });
            task.await.ok()
        });
        let late = || format!("the identity provider has not responded within {} s", WAIT_MAX.as_secs());
        done.await.ok().flatten().unwrap_or_else(|| Err(Failure::Unavailable(late())))
    }

    /// Sends a request. An error of the server counts as no response.
    fn send(&self, url: &str, authorization: Option<Secret>, form: Option<String>) -> Result<(u16, Vec<u8>), String> {
        let (tls, proxy, within) = (&self.settings.tls, self.settings.proxy.as_ref(), RESPONSE_WITHIN);
        let request =
            ProviderRequest { url, tls, proxy, connect_within: within, answer_within: within, authorization, form };
        match request.send() {
            Ok((status @ (429 | 500..), _)) => Err(format!("{url}: it returned HTTP status {status}")),
            sent => sent.map_err(|why| format!("{url}: {why}")),
        }
    }

    fn get<T>(
        &self,
        url: &str,
        authorization: Option<Secret>,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<T, String> {
        let parsed = match self.send(url, authorization, None)? {
            (200, body) => parse(&body),
            (status, _) => Err(format!("it returned HTTP status {status}")),
        };
        parsed.map_err(|why| format!("{url}: {why}"))
    }

    pub(super) fn metadata(&self) -> Discovery {
        // Locked during the request, whose result serves all who come meanwhile.
        let mut last = self.discovered.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, found)) = last.as_ref().filter(|(at, _)| now().since(*at) < METADATA_KEPT) {
            return found.clone();
        }
        let issuer = &self.settings.issuer;
        let found = self.get(&Metadata::address(issuer), None, |body| Metadata::parse(body, issuer)).map(Arc::new);
        *last = Some((now(), found.clone()));
        found
    }

    /// Returns the [`claimed_name`] and the admission of the user whose browser has come back with a response. Fails if that
    /// yields no valid ID token.
    pub(super) fn user_of(
        &self,
        metadata: &Metadata,
        attempt: &Attempt,
        response: &Params,
        roles: &Roles,
    ) -> Result<(String, Admission), Failure> {
        use Failure::{Rejected, Unavailable};
        let settings = &self.settings;
        let post = |url: &str, authorization, form| self.send(url, authorization, Some(form));
        let tokens = metadata.exchange(settings, attempt, metadata.code_in(response).map_err(Rejected)?, post)?;
        // Only users whom the provider knows get this far, so the keys need no cache: new and withdrawn ones count at once.
        let keys = self.get(&metadata.jwks_uri, None, KeySet::parse).map_err(Unavailable)?;
        let mut claims = claims_of(&tokens.id, &keys, settings, &attempt.nonce, now_ms()).map_err(Rejected)?;
        let admission = self.admit(metadata, &tokens, &mut claims, roles);
        Ok((claimed_name(&claims, settings), admission))
    }

    /// Completes the claims of a valid ID token, and reads the user from them.
    fn admit(&self, metadata: &Metadata, tokens: &Tokens, claims: &mut Claims, roles: &Roles) -> Admission {
        use Failure::{Rejected, Unavailable};
        let settings = &self.settings;
        // A provider may keep all claims of the scopes for its UserInfo endpoint.
        let uses_groups = roles.are_enabled() && !roles.claim().is_empty();
        let lacks_groups = uses_groups
            && !claims.contains_key(roles.claim())
            && roles.groups_in(claims).is_ok_and(|groups| groups.is_empty());
        let is_incomplete = lacks_groups || lacks_name(claims, settings);
        if let Some(url) = metadata.userinfo_endpoint.as_ref().filter(|_| is_incomplete) {
            let bearer = Secret::new(format!("Bearer {}", tokens.access));
            self.get(url, Some(bearer), |body| add_user_info(claims, body)).map_err(Unavailable)?;
        }
        let groups = if uses_groups {
            roles.groups_in(claims).map_err(|why| Rejected(format!("the user's groups cannot be read: {why}")))?
        } else {
            Groups::unknown()
        };
        let has_all_scopes = tokens.confirm_scopes(settings);
        let groups = if groups.is_empty() && !has_all_scopes { Groups::unknown() } else { groups };
        Ok((name_in(claims, settings, has_all_scopes).map_err(Rejected)?, groups))
    }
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
