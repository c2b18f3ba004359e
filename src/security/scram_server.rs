//! The server's side of SCRAM (RFC 5802, RFC 7677), with Kafka's extension for delegation tokens. The messages are
//! described in `scram_message`.

use super::protocol::ScramHash;
use super::scram::ScramCredential;
use super::scram_message::{CODED_HEADER, TOKEN_AUTH, extensions, take, take_nonce, unescape};
use super::server_login::{Authenticated, Credentials, Exchange, Nonce, Refusal, Step, TokenCredential};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// A client's message may not be longer: what it says first is kept until it has proved who it is.
const MESSAGE_BYTES_MAX: usize = 8 << 10;

/// Returns a message as text; `None` if it is none, or too long.
fn text(message: &[u8]) -> Option<&str> {
    if message.len() <= MESSAGE_BYTES_MAX { std::str::from_utf8(message).ok() } else { None }
}

/// One exchange.
#[derive(Debug)]
pub(super) struct ScramExchange {
    hash: ScramHash,
    /// The server's part of the nonce.
    nonce: String,
    /// Present once the client has said who it is.
    begun: Option<Begun>,
}

/// What both sides know after their first messages.
#[derive(Debug)]
struct Begun {
    user: String,
    /// Made up if the user does not exist.
    credential: ScramCredential,
    /// Who the client is if it proves it; `None` if the user does not exist.
    client: Option<Authenticated>,
    /// The client's header in base64.
    header: String,
    /// Both parts of the nonce.
    nonce: String,
    /// The two messages, as both sides sign them.
    exchanged: String,
}

/// The client's first message.
#[derive(Debug)]
struct First<'a> {
    /// The beginning of the message, which is not signed.
    header: &'a str,
    /// The rest.
    bare: &'a str,
    /// For whom the client wants to act, if it says so.
    authorization: Option<String>,
    /// The user, or the id of a delegation token.
    user: String,
    by_token: bool,
    nonce: &'a str,
}

impl<'a> First<'a> {
    /// Reads the message; `None` if it has another form.
    fn read(message: &'a [u8]) -> Option<Self> {
        let message = text(message)?;
        let (authorization, bare) = message.strip_prefix("n,")?.split_once(',')?;
        let authorization = match authorization {
            "" => None,
            name => Some(unescape(name.strip_prefix("a=")?)?),
        };
        let mut attributes = bare.split(',');
        let (user, nonce) = (unescape(take(&mut attributes, 'n')?)?, take_nonce(&mut attributes)?);
        let extensions = extensions(attributes)?;
        let mut by_token = extensions.iter().filter(|(name, _)| *name == TOKEN_AUTH).map(|(_, value)| *value);
        let (is_token, again) = (by_token.next(), by_token.next());
        if again.is_some() {
            return None;
        }
        let by_token = is_token.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let header = &message[..message.len() - bare.len()];
        Some(Self { header, bare, authorization, user, by_token, nonce })
    }
}

impl ScramExchange {
    /// Begins an exchange, with random bytes of the server.
    pub(super) fn begin(hash: ScramHash, nonce: Nonce) -> Self {
        Self { hash, nonce: STANDARD.encode(nonce), begun: None }
    }

    /// Answers the client's first message.
    fn greet(&mut self, message: &[u8], users: &dyn Credentials) -> Result<Vec<u8>, Refusal> {
        let first = First::read(message).ok_or_else(|| Refusal::because("the first message of SCRAM is malformed"))?;
        let First { header, bare, authorization, user, by_token, nonce } = first;
        if authorization.is_some_and(|name| name != user) {
            let reason = "Client requested an authorization id that is different from username";
            return Err(Refusal::telling(format!("Authentication failed: {reason}")).of(&user));
        }
        // Made up for each client, so that an unknown user takes as long as a known one.
        let made_up = users.made_up(self.hash, &user);
        let (credential, client) = if by_token {
            let of_token = |TokenCredential { credential, owner, groups, expires_ms }| {
                (credential, Authenticated { principal: owner, by_token, until_ms: Some(expires_ms), groups })
            };
            users.token(self.hash, &user).map(of_token).unzip()
        } else {
            let of_user = |credential| (credential, Authenticated::user(&*user));
            users.scram(self.hash, &user).map(of_user).unzip()
        };
        let credential = credential.unwrap_or(made_up);
        let nonce = format!("{nonce}{}", self.nonce);
        let answer = format!("r={nonce},s={},i={}", STANDARD.encode(&credential.salt), credential.iterations);
        let (header, exchanged) = (STANDARD.encode(header), format!("{bare},{answer}"));
        self.begun = Some(Begun { user, credential, client, header, nonce, exchanged });
        Ok(answer.into_bytes())
    }
}

impl Begun {
    /// Answers the client's last message, if that proves who the client is.
    fn finish(&self, hash: ScramHash, message: &[u8]) -> Result<Step, Refusal> {
        let refuse = |why: &str| Refusal::because(why).of(&self.user);
        let malformed = || refuse("the last message of SCRAM is malformed");
        let (unproved, proof) = text(message).and_then(|text| text.rsplit_once(",p=")).ok_or_else(malformed)?;
        let mut attributes = unproved.split(',');
        let (header, nonce) = (take(&mut attributes, 'c'), take_nonce(&mut attributes));
        let (_, proof) = extensions(attributes).zip(STANDARD.decode(proof).ok()).ok_or_else(malformed)?;
        // Some clients send the short form in any case, and Kafka accepts it.
        if header.is_none_or(|header| header != CODED_HEADER && header != self.header) {
            return Err(refuse("the header of the first message has changed"));
        }
        if nonce != Some(self.nonce.as_str()) {
            // librdkafka repeated its own part of the nonce.
            return Err(refuse("the client sent an invalid nonce, as librdkafka before 2.6.1 does: upgrade it"));
        }
        let exchanged = format!("{},{unproved}", self.exchanged);
        let is_proved = self.credential.is_proved(hash, &exchanged, &proof);
        match &self.client {
            Some(client) if is_proved => {
                let signature = STANDARD.encode(self.credential.signature(hash, &exchanged).expose());
                Ok(Step::Done(format!("v={signature}").into_bytes(), client.clone()))
            }
            Some(_) => Err(refuse("the password is wrong")),
            None => Err(refuse("the user does not exist for this mechanism, or the delegation token no longer exists")),
        }
    }
}

impl Exchange for ScramExchange {
    fn next(&mut self, token: &[u8], users: &dyn Credentials) -> Result<Step, Refusal> {
        match self.begun.take() {
            None => self.greet(token, users).map(Step::More),
            Some(begun) => begun.finish(self.hash, token),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::Principal;
    use crate::client_login::ClientExchange;
    use crate::protocol::Mechanism;
    use crate::scram::salted_password;
    use crate::secret::Secret;
    use crate::server_login::tests::{Users, client, log_in};
    use crate::server_login::{Expected, Login};
    use proptest::prelude::*;
    use std::num::NonZeroU32;

    /// An exchange that a standard describes. The user is `user`, the password `pencil`.
    pub(crate) struct Example {
        pub(crate) hash: ScramHash,
        pub(crate) client_nonce: &'static str,
        pub(crate) server_nonce: &'static str,
        pub(crate) salt: &'static str,
        pub(crate) proof: &'static str,
        pub(crate) signature: &'static str,
    }

    /// From RFC 7677, and from the draft about SCRAM-SHA-512. (The example of RFC 5802 uses SHA-1, which Kafka has
    /// not.)
    pub(crate) const EXAMPLES: [Example; 2] = [
        Example {
            hash: ScramHash::Sha256,
            client_nonce: "rOprNGfwEbeRWgbNEkqO",
            server_nonce: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
            salt: "W22ZaJ0SNY7soEsUEjb6gQ==",
            proof: "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
            signature: "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
        },
        Example {
            hash: ScramHash::Sha512,
            client_nonce: "rOprNGfwEbeRWgbNEkqO",
            server_nonce: "02431b08-2f89-4bad-a4e6-80c0564ec865",
            salt: "Yin2FuHTt/M0kJWb0t9OI32n2VmOGi3m+JfjOvuDF88=",
            proof: "Hc5yec3NmCD7t+kFRw4/3yD6/F3SQHc7AVYschRja+Bc3sbdjlA0eH1OjJc0DD4ghn1tnXN5/Wr6qm9xmaHt4A==",
            signature: "BQuhnKHqYDwQWS5jAw4sZed+C9KFUALsbrq81bB0mh+bcUUbbMPNNmBIupnS2AmyyDnG5CTBQtkjJ9kyY4kzmw==",
        },
    ];

    /// Knows one credential, for every user.
    struct One(ScramCredential);

    impl Credentials for One {
        fn password(&self, _: &str) -> Option<&Secret> {
            None
        }

        fn scram(&self, _: ScramHash, _: &str) -> Option<ScramCredential> {
            Some(self.0.clone())
        }

        fn made_up(&self, _: ScramHash, _: &str) -> ScramCredential {
            self.0.clone()
        }

        fn token(&self, _: ScramHash, _: &str) -> Option<TokenCredential> {
            None
        }
    }

    #[test]
    fn the_server_follows_the_examples_of_the_standards() {
        for Example { hash, client_nonce, server_nonce, salt, proof, signature } in EXAMPLES {
            let salt_bytes = STANDARD.decode(salt).expect("base64");
            let iterations = NonZeroU32::new(4096).expect("not zero");
            let salted = salted_password(hash, &Secret::new("pencil"), &salt_bytes, iterations);
            let users = One(ScramCredential::from_salted(hash, &salted, salt_bytes, 4096));
            let mut server = ScramExchange { hash, nonce: server_nonce.to_owned(), begun: None };
            let first = server.next(format!("n,,n=user,r={client_nonce}").as_bytes(), &users);
            let nonce = format!("{client_nonce}{server_nonce}");
            assert_eq!(first, Ok(Step::More(format!("r={nonce},s={salt},i=4096").into_bytes())));
            let last = server.next(format!("c=biws,r={nonce},p={proof}").as_bytes(), &users);
            let user = Authenticated::user("user");
            assert_eq!(last, Ok(Step::Done(format!("v={signature}").into_bytes(), user)));
        }
    }

    #[test]
    fn first_messages_are_read_as_in_the_standards() {
        let read = |message: &str| {
            let first = First::read(message.as_bytes())?;
            Some((first.header.to_owned(), first.user, first.by_token, first.authorization))
        };
        let some = |header: &str, user: &str, by_token, authorization: Option<&str>| {
            Some((header.to_owned(), user.to_owned(), by_token, authorization.map(str::to_owned)))
        };
        let long = format!("n,,n=user,r={}", "x".repeat(MESSAGE_BYTES_MAX));
        let table = [
            ("n,,n=user,r=fyko+d2lbbFgONRv9qkxdawL", some("n,,", "user", false, None)),
            ("n,a=a=2Cb,n=a=2Cb,r=x", some("n,a=a=2Cb,", "a,b", false, Some("a,b"))),
            ("n,,n=id,r=x,tokenauth=TRUE", some("n,,", "id", true, None)),
            ("n,,n=id,r=x,other=1,tokenauth=false", some("n,,", "id", false, None)),
            ("n,,n=id,r=x,tokenauth=true,tokenauth=true", None),
            ("y,,n=user,r=x", None),
            ("p=tls-unique,,n=user,r=x", None),
            ("n,user,n=user,r=x", None),
            ("n,,m=x,n=user,r=x", None),
            ("n,,n=user,r=x,r=y", None),
            ("n,,n=,r=x", None),
            ("n,,n=us=er,r=x", None),
            ("n,,r=x,n=user", None),
            ("n,,n=user", None),
            ("", None),
            (long.as_str(), None),
        ];
        for (message, expected) in table {
            assert_eq!(read(message), expected, "{message:.60}");
        }
    }

    #[test]
    fn a_delegation_token_gives_the_rights_of_its_owner() {
        let users = Users::new(&[("a-token", "not a token")]);
        let nobody = Principal::anonymous();
        for hash in [ScramHash::Sha256, ScramHash::Sha512] {
            let login = || Login::new(Mechanism::ALL.to_vec());
            let mut token = client(Mechanism::Scram(hash), "a-token", "an hmac");
            assert!(log_in(&mut login(), &token, &users, &nobody).is_err(), "no user has this password");
            token.by_token = true;
            let groups = ["staff"].iter().collect();
            let expected = Authenticated { by_token: true, until_ms: Some(77), groups, ..Authenticated::user("alice") };
            assert_eq!(log_in(&mut login(), &token, &users, &nobody), Ok(expected));
            token.password = Secret::new("not a token");
            assert!(log_in(&mut login(), &token, &users, &nobody).is_err());
        }
    }

    /// Both messages of a client that knows the password, and what the server answers to changed ones.
    struct Recorded {
        users: Users,
        first: Vec<u8>,
        last: Vec<u8>,
    }

    impl Recorded {
        fn new(user: &str, password: &str) -> Self {
            let users = Users::new(&[(user, password)]);
            let login = client(Mechanism::Scram(ScramHash::Sha256), user, password);
            let (mut client, first) = ClientExchange::begin(&login, [1; 24]).expect("a valid user");
            let Ok(Step::More(answer)) = Self::server().next(&first, &users) else { panic!("the user exists") };
            let last = client.next(&answer).expect("a valid answer").expect("a proof");
            Self { users, first, last }
        }

        /// Returns a server that chooses the same nonce each time.
        fn server() -> ScramExchange {
            ScramExchange::begin(ScramHash::Sha256, [2; 24])
        }

        fn lets_in(&self, first: &[u8], last: &[u8]) -> bool {
            let mut server = Self::server();
            matches!(server.next(first, &self.users), Ok(Step::More(_)))
                && matches!(server.next(last, &self.users), Ok(Step::Done(..)))
        }
    }

    #[test]
    fn a_client_that_leaves_out_or_repeats_a_part_is_refused() {
        let recorded = Recorded::new("user", "pencil");
        assert!(recorded.lets_in(&recorded.first, &recorded.last));
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
        let (first, last) = (text(&recorded.first), text(&recorded.last));
        let changed = |message: &str| -> Vec<String> {
            let parts: Vec<&str> = message.split(',').collect();
            let without = |n: usize| [&parts[..n], &parts[n + 1..]].concat().join(",");
            let twice = |n: usize| [&parts[..=n], &parts[n..]].concat().join(",");
            (0..parts.len()).flat_map(|n| [without(n), twice(n)]).collect()
        };
        for wrong in changed(&first) {
            assert!(!recorded.lets_in(wrong.as_bytes(), last.as_bytes()), "{wrong}");
        }
        for wrong in changed(&last) {
            assert!(!recorded.lets_in(first.as_bytes(), wrong.as_bytes()), "{wrong}");
        }
        assert!(!recorded.lets_in(first.as_bytes(), first.as_bytes()));
    }

    proptest! {
        // Each case hashes passwords thousands of times.
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn only_the_right_password_lets_in(
            user in "[^\0]{1,12}", password in "[^\0]{0,12}", other in "[^\0]{0,12}", is_long in any::<bool>(),
        ) {
            let hash = if is_long { ScramHash::Sha512 } else { ScramHash::Sha256 };
            let users = Users::new(&[(&user, &password)]);
            for given in [&password, &other] {
                let mut login = Login::new(vec![Mechanism::Scram(hash)]);
                let client = client(Mechanism::Scram(hash), &user, given);
                let done = log_in(&mut login, &client, &users, &Principal::anonymous());
                let is_in = done.is_ok_and(|client| client.principal == Principal::user(&*user));
                prop_assert_eq!(is_in, *given == password);
                prop_assert_eq!(login.expected() == Expected::Requests, *given == password);
            }
        }

        #[test]
        fn a_changed_byte_lets_nobody_in(
            at in any::<prop::sample::Index>(), with in any::<u8>(), is_last in any::<bool>(),
        ) {
            let recorded = Recorded::new("user", "pencil");
            let (mut first, mut last) = (recorded.first.clone(), recorded.last.clone());
            let changed = if is_last { &mut last } else { &mut first };
            let at = at.index(changed.len());
            let is_same = std::mem::replace(&mut changed[at], with) == with;
            prop_assert_eq!(recorded.lets_in(&first, &last), is_same);
        }

        #[test]
        fn arbitrary_messages_do_not_panic(messages in prop::collection::vec("[a-z,=0-9]{0,30}", 0..4)) {
            let users = Users::new(&[]);
            let mut server = Recorded::server();
            for message in messages {
                prop_assert!(!matches!(server.next(message.as_bytes(), &users), Ok(Step::Done(..))));
            }
        }
    }
}
