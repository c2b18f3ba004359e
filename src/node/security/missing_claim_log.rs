//! Warns of access tokens without the claim for groups. Their users get the denials of all groups, and this warning says why.

use coreline_security::oauth::AccessToken;
use coreline_security::roles::{CLAIM, Roles};
use coreline_security::server_login::LOGGED_CHARS;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// How long a user is not named again. Clients of HTTP send their token with each request.
const SPAN_MS: u64 = 3_600_000;
/// The most users who are named within that time.
const USERS_MAX: usize = 100;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct MissingClaimLog(Mutex<Warned>);

/// The users who were named since a time, for one claim.
#[derive(Debug, Default)]
struct Warned {
    since_ms: i64,
    claim: String,
    users: BTreeSet<String>,
}

impl Warned {
    fn is_due(&mut self, claim: &str, user: &str, now_ms: i64) -> bool {
        if self.claim != claim || now_ms.abs_diff(self.since_ms) >= SPAN_MS {
            *self = Self { since_ms: now_ms, claim: claim.to_owned(), users: BTreeSet::new() };
        }
        self.users.len() < USERS_MAX && self.users.insert(user.to_owned())
    }
}

impl MissingClaimLog {
    /// Logs a warning if a valid token lacks the claim. `now_ms` is the time since the Unix epoch.
    pub fn check(&self, roles: &Roles, token: &AccessToken, now_ms: i64) {
        if !roles.is_claim_missing(&token.claims) {
            return;
        }
        let claim = roles.claim();
        let user = token.user.chars().take(LOGGED_CHARS).collect::<String>();
        if self.0.lock().unwrap_or_else(PoisonError::into_inner).is_due(claim, &user, now_ms) {
            tracing::warn!(
                user = user.as_str(),
                "the access token has no claim {claim}, so the denials of all groups apply to this user; check {CLAIM}, or \
                 have the provider send an empty claim for users without groups"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_named_once_an_hour_and_after_a_change_of_the_claim() {
        let mut warned = Warned::default();
        for (claim, user, now_ms, expected) in [
            ("groups", "ada", 0, true),
            ("groups", "bob", 1, true),
            ("groups", "ada", 3_599_999, false),
            ("groups", "ada", 3_600_000, true),
            ("roles", "ada", 3_600_001, true),
        ] {
            assert_eq!(warned.is_due(claim, user, now_ms), expected, "{user} at {now_ms}");
        }
        assert_eq!((0..1000).filter(|user| warned.is_due("other", &user.to_string(), 0)).count(), USERS_MAX);
    }
}
