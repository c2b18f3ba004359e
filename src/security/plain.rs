//! The mechanism PLAIN (RFC 4616): one token with the name and the password.

use super::secret::Secret;
use super::server_login::{Authenticated, Credentials, Exchange, Refusal, Step};
use ring::digest;

/// The server's side.
#[derive(Debug)]
pub(super) struct PlainExchange;

impl Exchange for PlainExchange {
    fn next(&mut self, token: &[u8], users: &dyn Credentials) -> Result<Step, Refusal> {
        let parts: Vec<&[u8]> = token.splitn(4, |byte| *byte == 0).collect();
        let [authorization, user, password] = parts[..] else {
            let message = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len());
            return Err(Refusal::telling(message));
        };
        let name = String::from_utf8_lossy(user);
        let refuse = |why: &str| Err(Refusal::telling(format!("Authentication failed: {why}")).of(&name));
        if user.is_empty() {
            return refuse("username not specified");
        }
        if password.is_empty() {
            return refuse("password not specified");
        }
        let known = std::str::from_utf8(user).ok().and_then(|name| users.password(name));
        // An unknown user takes as long as a wrong password, and a password that is nearly right as long as any other.
        let is_same = hashed(known.map_or(&b""[..], Secret::expose)) == hashed(password);
        if !is_same || known.is_none() {
            // Only for the log: the client must not learn it.
            let why = if known.is_none() { "sasl.jaas.config has no such user" } else { "the password is wrong" };
            return refuse("Invalid username or password").map_err(|told| Refusal { why: why.to_owned(), ..told });
        }
        if !authorization.is_empty() && authorization != user {
            return refuse("Client requested an authorization id that is different from username");
        }
        let client = Authenticated::user(name);
        Ok(Step::Done(Vec::new(), client))
    }
}

fn hashed(password: &[u8]) -> Secret {
    Secret::new(digest::digest(&digest::SHA256, password).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server_login::tests::Users;

    /// The messages are Kafka's.
    #[test]
    fn a_password_is_right_or_the_client_is_told_what_is_wrong() {
        let users = Users::new(&[("alice", "a"), ("", "x"), ("é", "ü")]);
        let invalid = "Authentication failed: Invalid username or password";
        let table: [(&[u8], Result<&str, &str>); 13] = [
            (b"\0alice\0a", Ok("alice")),
            (b"alice\0alice\0a", Ok("alice")),
            ("\0é\0ü".as_bytes(), Ok("é")),
            (b"\0alice\0b", Err(invalid)),
            (b"\0alice\0aa", Err(invalid)),
            (b"\0bob\0a", Err(invalid)),
            (b"\0\xff\0x", Err(invalid)),
            (b"\0\0x", Err("Authentication failed: username not specified")),
            (b"\0alice\0", Err("Authentication failed: password not specified")),
            (
                b"bob\0alice\0a",
                Err("Authentication failed: Client requested an authorization id that is different from username"),
            ),
            (b"", Err("Invalid SASL/PLAIN response: expected 3 tokens, got 1")),
            (b"alice\0a", Err("Invalid SASL/PLAIN response: expected 3 tokens, got 2")),
            (b"\0alice\0a\0\0\0", Err("Invalid SASL/PLAIN response: expected 3 tokens, got 4")),
        ];
        for (token, expected) in table {
            let found = match PlainExchange.next(token, &users) {
                Ok(Step::Done(answer, client)) if answer.is_empty() => Ok(client.principal.name),
                Ok(other) => panic!("{token:?}: {other:?}"),
                Err(refusal) => Err(refusal.told),
            };
            assert_eq!(found.as_deref().map_err(String::as_str), expected, "{token:?}");
        }
        for (token, logged) in [
            (&b"\0alice\0b"[..], "user \"alice\": the password is wrong"),
            (&b"\0bob\0a"[..], "user \"bob\": sasl.jaas.config has no such user"),
        ] {
            let refusal = PlainExchange.next(token, &users).expect_err("neither gets in");
            assert_eq!((refusal.told.as_str(), refusal.to_string().as_str()), (invalid, logged));
        }
    }
}
