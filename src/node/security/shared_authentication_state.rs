//! What the logins of all connections of a node share.

use super::limited_log::LimitedLog;
use super::missing_claim_log::MissingClaimLog;
use coreline_io::Runtime;
use coreline_security::Secret;
use coreline_security::delegation_token::DelegationToken;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::ScramCredential;
use coreline_shards::Blocking;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// The most delegation tokens whose credentials a node remembers.
const TOKENS_MAX: usize = 10_000;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Logins {
    /// Threads that check the tokens of clients.
    helpers: OnceLock<Blocking>,
    /// Random: with it, the credentials of users who do not exist are made up, as long as there is no user.
    secret: OnceLock<Secret>,
    tokens: Mutex<Remembered>,
    pub(super) failures: LimitedLog,
    pub(super) missing_claims: MissingClaimLog,
}

impl Default for Logins {
    fn default() -> Self {
        let failures = LimitedLog::of("authentication failed");
        let missing_claims = MissingClaimLog::default();
        Self { helpers: OnceLock::new(), secret: OnceLock::new(), tokens: Mutex::default(), failures, missing_claims }
    }
}

/// A delegation token, and the hash function for which it has a credential.
type TokenKey = (String, ScramHash);

/// Credentials of delegation tokens, the oldest of which are forgotten.
#[derive(Debug, Default)]
struct Remembered {
    /// Has the same tokens as `order`.
    credentials: BTreeMap<TokenKey, ScramCredential>,
    order: VecDeque<TokenKey>,
}

impl Remembered {
    fn insert(&mut self, key: TokenKey, credential: ScramCredential) {
        if self.credentials.insert(key.clone(), credential).is_none() {
            self.order.push_back(key);
        }
        if self.order.len() > TOKENS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.credentials.remove(&oldest);
        }
    }
}

/// Returns random bytes.
pub(super) fn random<const LEN: usize>(runtime: &Runtime) -> [u8; LEN] {
    let mut bytes = [0; LEN];
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&runtime.next_u64().to_ne_bytes()[..chunk.len()]);
    }
    bytes
}

impl Logins {
    /// Moves the expensive parts of logins to helper threads.
    pub(super) fn use_helpers(&self, helpers: &Blocking) {
        // A second call changes nothing.
        let _ = self.helpers.set(helpers.clone());
    }

    /// Returns the helper threads. Without any, the caller's core does the work.
    pub(super) fn helpers(&self) -> Blocking {
        self.helpers.get().cloned().unwrap_or_else(Blocking::inline)
    }

    /// Returns the secret with which credentials are made up while the metadata have no user, and no secret for this.
    pub(super) fn secret(&self, runtime: &Runtime) -> &Secret {
        self.secret.get_or_init(|| Secret::new(random::<32>(runtime)))
    }

    fn tokens(&self) -> MutexGuard<'_, Remembered> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the credential of clients that log in with a delegation token. `key` is `delegation.token.secret.key`, and
    /// `salt` is for a token that is used for the first time. That takes milliseconds: call this on a helper thread.
    pub(super) fn of_token(
        &self,
        hash: ScramHash,
        token: &DelegationToken,
        key: &Secret,
        salt: Vec<u8>,
    ) -> ScramCredential {
        let name = (token.id.clone(), hash);
        let known = self.tokens().credentials.get(&name).cloned();
        known.unwrap_or_else(|| {
            let credential = ScramCredential::from_random_password(hash, &token.password(key), salt);
            self.tokens().insert(name, credential.clone());
            credential
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_credentials_are_forgotten() {
        let credential = ScramCredential::made_up(&Secret::new("s"), ScramHash::Sha256, "", None);
        let mut remembered = Remembered::default();
        for id in (0..TOKENS_MAX + 5).chain([TOKENS_MAX]) {
            remembered.insert((id.to_string(), ScramHash::Sha256), credential.clone());
        }
        assert_eq!((remembered.order.len(), remembered.credentials.len()), (TOKENS_MAX, TOKENS_MAX));
        let knows = |id: usize| remembered.credentials.contains_key(&(id.to_string(), ScramHash::Sha256));
        assert_eq!([4, 5, TOKENS_MAX + 4].map(knows), [false, true, true]);
    }
}
