//! The sessions of browsers that have used the login page. They are in the memory of one node, and end with it. No I/O.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coreline_io::Monotonic;
use ring::digest::{SHA256, digest};
use std::collections::HashMap;

/// A further session of a user ends that user's oldest one, so that one user cannot displace the sessions of others.
const OF_USER_MAX: usize = 20;
/// A further session ends the one of all that has the least time left.
const SESSIONS_MAX: usize = 10_000;

#[derive(Debug)]
struct Session<P> {
    user: String,
    proof: P,
    ends: Monotonic,
}

/// See the [module](self). `P` is what the user has proved to know.
#[derive(Debug)]
pub(super) struct Sessions<P> {
    /// By the hash of the cookie, so that the time of a lookup reveals nothing about valid cookies.
    open: HashMap<Vec<u8>, Session<P>>,
}

impl<P> Default for Sessions<P> {
    fn default() -> Self {
        Self { open: HashMap::new() }
    }
}

fn key_of(cookie: &str) -> Vec<u8> {
    digest(&SHA256, cookie.as_bytes()).as_ref().to_vec()
}

impl<P> Sessions<P> {
    /// Begins a session. Returns the value of its cookie.
    pub(super) fn begin(&mut self, user: &str, proof: P, random: [u8; 32], ends: Monotonic) -> String {
        self.make_room(OF_USER_MAX, |session| session.user == user);
        self.make_room(SESSIONS_MAX, |_| true);
        let cookie = BASE64_URL_SAFE_NO_PAD.encode(random);
        self.open.insert(key_of(&cookie), Session { user: user.to_owned(), proof, ends });
        cookie
    }

    fn make_room(&mut self, limit: usize, counts: impl Fn(&Session<P>) -> bool) {
        let counted = || self.open.iter().filter(|(_, session)| counts(session));
        let oldest = counted().min_by_key(|(_, session)| session.ends).map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| counted().count() >= limit) {
            self.open.remove(&oldest);
        }
    }

    /// Returns the user and the proof of a session that has not ended.
    pub(super) fn find(&self, cookie: &str, now: Monotonic) -> Option<(&str, &P)> {
        let session = self.open.get(&key_of(cookie)).filter(|session| now < session.ends)?;
        Some((&session.user, &session.proof))
    }

    pub(super) fn end(&mut self, cookie: &str) {
        self.open.remove(&key_of(cookie));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_by_logout_by_age_or_for_newer_ones_of_its_user() {
        let (mut sessions, at) = (Sessions::default(), |nanos| Monotonic { nanos });
        let of_ada = sessions.begin("ada", (), [99; 32], at(200));
        let of_bob: Vec<_> =
            (0..=OF_USER_MAX as u8).map(|n| sessions.begin("bob", (), [n; 32], at(201 + u64::from(n)))).collect();
        sessions.end(&of_bob[1]);
        let user = |cookie: &str, now| sessions.find(cookie, now).map(|(user, ())| user);
        let found = [&of_ada, &of_bob[0], &of_bob[1], &of_bob[2]].map(|cookie| user(cookie, at(100)));
        assert_eq!(found, [Some("ada"), None, None, Some("bob")]);
        assert_eq!([user(&of_ada, at(200)), user("", at(100))], [None; 2]);
    }
}
