//! A login that has begun at the console, and continues at the identity provider. No I/O.
//!
//! The node stores nothing about it, so anonymous clients can neither fill its memory nor displace the logins of others. The
//! browser has a random cookie, the parameter `state` carries everything else, and a key of the node ties the two together:
//!
//! ```text
//! body     = node . expiry . random . next page
//! state    = body . HMAC("state", cookie, body)     is accepted only from the browser with the cookie
//! nonce    = HMAC("nonce", cookie, body)            must be in the ID token
//! verifier = HMAC("verifier", cookie, body)         of PKCE (RFC 7636); only the provider ever sees it
//! ```

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use ring::hmac;

/// How long a user may take at the provider.
pub(super) const MINUTES_MAX: i64 = 15;

/// The values of one login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub state: String,
    pub nonce: String,
    pub verifier: String,
    /// The page that the user wanted.
    pub next: String,
}

/// Returns the cookie for a new login. A browser keeps the one that it has, so that it can log in from several tabs.
pub(super) fn cookie(present: Option<&str>, random: [u8; 32]) -> String {
    let is_valid = |cookie: &&str| BASE64.decode(cookie).is_ok_and(|bytes| bytes.len() == random.len());
    present.filter(is_valid).map_or_else(|| BASE64.encode(random), str::to_owned)
}

/// Begins and recognizes the logins of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempts<'a> {
    pub key: &'a hmac::Key,
    pub node: i32,
}

impl Attempts<'_> {
    fn attempt(self, cookie: &str, body: &str, next: String) -> Attempt {
        // No header holds a line break, so the parts cannot be confused.
        let derive =
            |purpose: &str| BASE64.encode(hmac::sign(self.key, format!("{purpose}\n{cookie}\n{body}").as_bytes()));
        let state = format!("{body}.{}", derive("state"));
        Attempt { state, nonce: derive("nonce"), verifier: derive("verifier"), next }
    }

    pub(super) fn begin(self, cookie: &str, next: &str, random: [u8; 32], now_ms: i64) -> Attempt {
        let expires_ms = now_ms + MINUTES_MAX * 60_000;
        let body = format!("{}.{expires_ms}.{}.{}", self.node, BASE64.encode(random), BASE64.encode(next));
        self.attempt(cookie, &body, next.to_owned())
    }

    /// Returns the login that a browser has begun. The error has no text from `state`, which anybody can put into a link.
    pub(super) fn resume(self, cookie: Option<&str>, state: &str, now_ms: i64) -> Result<Attempt, Error> {
        let read = || {
            let (body, _) = state.rsplit_once('.')?;
            let mut parts = body.split('.');
            let (node, expires_ms) = (parts.next()?.parse::<i32>().ok()?, parts.next()?.parse::<i64>().ok()?);
            Some((body, node, expires_ms, String::from_utf8(BASE64.decode(parts.nth(1)?).ok()?).ok()?))
        };
        let (body, node, expires_ms, next) = read().ok_or("the response has no valid state: log in again")?;
        if node != self.node {
            return Err(failure!(
                "it began on node {node}, but the response came to node {}: the load balancer needs session affinity",
                self.node
            ));
        }
        if now_ms >= expires_ms {
            return Err(failure!("it took more than {MINUTES_MAX} minutes: log in again"));
        }
        let attempt = cookie.map(|cookie| self.attempt(cookie, body, next));
        let attempt = attempt.filter(|attempt| Secret::new(state).is(attempt.state.as_bytes()));
        let why = "it did not begin in this browser, or the node has restarted since: allow cookies, and log in again";
        attempt.ok_or_else(|| why.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(text: &str) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes())
    }

    #[test]
    fn a_login_ends_in_time_and_in_the_browser_and_process_where_it_began() {
        let (first, second) = (key("first"), key("second"));
        let node = Attempts { key: &first, node: 1 };
        let own = cookie(Some("not; valid"), [1; 32]);
        assert_eq!((own.len(), cookie(Some(&own), [2; 32])), (43, own.clone()));
        let (begun, other) = (node.begin(&own, "/a", [3; 32], 0), cookie(None, [2; 32]));
        assert_eq!(node.resume(Some(&own), &begun.state, 899_999).as_ref(), Ok(&begun));
        assert!(!begun.state.contains(&begun.verifier) && begun.nonce != begun.verifier);
        assert_ne!(node.begin(&own, "/a", [4; 32], 0).nonce, begun.nonce);
        let extended = begun.state.replace(".900000.", ".999999.");
        for (resumed, expected) in [
            (node.resume(Some(&own), &begun.state, 900_000), "more than 15 minutes"),
            (node.resume(Some(&own), &extended, 0), "not begin in this browser"),
            (node.resume(Some(&other), &begun.state, 0), "not begin in this browser"),
            (node.resume(None, &begun.state, 0), "not begin in this browser"),
            (Attempts { key: &second, node: 1 }.resume(Some(&own), &begun.state, 0), "has restarted"),
            (Attempts { key: &second, node: 2 }.resume(Some(&own), &begun.state, 0), "session affinity"),
            (node.resume(Some(&own), "", 0), "no valid state"),
        ] {
            let why = resumed.expect_err(expected);
            assert!(why.message().contains(expected), "{why}");
        }
    }

    proptest! {
        #[test]
        fn only_the_unchanged_state_is_accepted(next in ".{0,20}", at in 0..100_usize, other in "[a-zA-Z0-9.+_é-]") {
            let key = key("key");
            let node = Attempts { key: &key, node: 1 };
            let begun = node.begin("cookie", &next, [0; 32], 0);
            prop_assert_eq!(node.resume(Some("cookie"), &begun.state, 0).map(|attempt| attempt.next), Ok(next));
            let (mut changed, at) = (begun.state.clone(), at % begun.state.len());
            changed.replace_range(at..=at, &other);
            prop_assert_eq!(node.resume(Some("cookie"), &changed, 0).is_ok(), changed == begun.state);
        }
    }
}
