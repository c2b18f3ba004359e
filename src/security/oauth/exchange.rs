//! The server's side of OAUTHBEARER.

use super::TokenRefusal;
use super::message::{ClientMessage, refusal};
use crate::principal::Principal;
use crate::server_login::{Authenticated, Credentials, Exchange, Refusal, Step};

/// One exchange.
#[derive(Debug, Default)]
pub(crate) struct TokenExchange {
    /// Why the token is not accepted. The client knows it, and must answer before the login has failed.
    refused: Option<Refusal>,
}

impl Exchange for TokenExchange {
    fn next(&mut self, message: &[u8], users: &dyn Credentials) -> Result<Step, Refusal> {
        // Whatever the client answers, there is no second attempt.
        if let Some(refusal) = self.refused.take() {
            return Err(refusal);
        }
        let malformed = || Refusal::because("the first message of OAUTHBEARER is malformed");
        let ClientMessage { authorization, token } = ClientMessage::read(message).ok_or_else(malformed)?;
        let checked = users.access_token(token).and_then(|client| {
            let groups =
                users.roles().groups_in(&client.claims).map_err(|why| TokenRefusal::because(why.into_message()))?;
            Ok((client, groups))
        });
        let (client, groups) = match checked {
            Ok(found) => found,
            Err(reason) => {
                let told = refusal(reason.scope.as_deref());
                let why = format!("the access token was rejected: {}", reason.why);
                self.refused = Some(Refusal { told: told.clone(), why, ..Refusal::default() });
                return Ok(Step::More(told.into_bytes()));
            }
        };
        if let Some(name) = authorization.filter(|name| *name != client.user) {
            let is = format!("that is different from the token's principal name ({})", client.user);
            let message = format!("Authentication failed: Client requested an authorization id ({name}) {is}");
            // The log gets nothing that a client has written: it could look like other lines.
            let refusal =
                Refusal::because("the requested authorization ID differs from the principal of the access token");
            return Err(Refusal { told: message, ..refusal }.of(&client.user));
        }
        let (principal, until_ms) = (Principal::user(client.user), Some(client.expires_ms));
        Ok(Step::Done(Vec::new(), Authenticated { principal, by_token: false, until_ms, groups }))
    }

    fn access_token<'a>(&self, message: &'a [u8]) -> Option<&'a str> {
        ClientMessage::read(message).filter(|_| self.refused.is_none()).map(|message| message.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server_login::tests::Users;

    /// The messages are Kafka's.
    #[test]
    fn a_client_is_let_in_or_must_hear_why_not() {
        let next = |exchange: &mut TokenExchange, message: &str| {
            let message = message.replace('^', "\u{1}");
            exchange.next(message.as_bytes(), &Users::new(&[]))
        };
        let message = |authorization: &str, user: &str| format!("n,{authorization},^auth=Bearer token-of-{user}^^");
        let groups = ["staff"].iter().collect::<crate::Groups>().with_claim(Some("groups"));
        let alice = Authenticated { until_ms: Some(99), groups, ..Authenticated::user("alice") };
        for authorization in ["", "a=alice"] {
            let done = next(&mut TokenExchange::default(), &message(authorization, "alice"));
            assert_eq!(done, Ok(Step::Done(Vec::new(), alice.clone())));
        }
        let refusal = next(&mut TokenExchange::default(), &message("a=bob", "alice")).expect_err("another name");
        let expected = "Authentication failed: Client requested an authorization id (bob) that is different from the \
                        token's principal name (alice)";
        assert!(refusal.told == expected && !refusal.to_string().contains("bob"), "{refusal:?}");
        let error = next(&mut TokenExchange::default(), "n,,^auth=Basic alice^^").expect_err("no token");
        assert!(error.told.is_empty() && error.why.contains("malformed"), "{error}");

        for (user, json) in [
            ("nobody", r#"{"status":"invalid_token"}"#),
            ("guest", r#"{"status":"insufficient_scope", "scope":"[a]"}"#),
        ] {
            // The second one would be let in if it came first.
            for answer in ["^", &message("", "alice")] {
                let mut exchange = TokenExchange::default();
                assert_eq!(next(&mut exchange, &message("", user)), Ok(Step::More(json.as_bytes().to_vec())));
                assert_eq!(exchange.access_token(b"n,,\x01auth=Bearer t\x01\x01"), None);
                let refusal = next(&mut exchange, answer).expect_err("the login has failed");
                assert_eq!(refusal.told, json);
                assert!(refusal.why.ends_with("rejected: it is a test"), "{refusal}");
            }
        }
    }
}
