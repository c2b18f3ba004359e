//! How a client asks an identity provider for an access token: with its id and its secret (RFC 6749, section 4.4).

use super::signed_token::expiry_ms;
use crate::secret::Secret;
use crate::server_login::LOGGED_CHARS;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coreline_formats::{Error, failure};
use serde_json::Value;
use std::fmt::Write as _;

/// The credentials of a client, and what it wants to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCredentials {
    /// `sasl.oauthbearer.client.credentials.client.id`.
    pub id: String,
    /// `sasl.oauthbearer.client.credentials.client.secret`.
    pub secret: Secret,
    /// `sasl.oauthbearer.scope`.
    pub scope: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`.
    pub encodes: bool,
}

impl ClientCredentials {
    /// Returns the value of the header `Authorization`.
    pub fn authorization(&self) -> Secret {
        let secret = String::from_utf8_lossy(self.secret.expose());
        let pair = format!("{}:{}", self.written(&self.id), self.written(&secret));
        Secret::new(format!("Basic {}", STANDARD.encode(pair)))
    }

    /// Returns the body of the request, which is a form.
    pub fn body(&self) -> String {
        let scope = self.scope.as_ref().map(|scope| format!("&scope={}", self.written(scope)));
        format!("grant_type=client_credentials{}", scope.unwrap_or_default())
    }

    /// Writes a text for the provider. Kafka leaves it as it is unless a setting says otherwise, and some providers
    /// expect that.
    fn written(&self, text: &str) -> String {
        if self.encodes { encoded(text) } else { text.to_owned() }
    }
}

/// Writes a text as browsers do in forms.
fn encoded(text: &str) -> String {
    let mut written = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b' ' => written.push('+'),
            b'.' | b'-' | b'*' | b'_' => written.push(char::from(byte)),
            _ if byte.is_ascii_alphanumeric() => written.push(char::from(byte)),
            _ => {
                let _ = write!(written, "%{byte:02X}");
            }
        }
    }
    written
}

/// An access token, and when it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedToken {
    /// The token.
    pub token: Secret,
    /// When it ends, in milliseconds since the Unix epoch.
    pub expires_ms: i64,
}

/// Reads what an identity provider answers.
///
/// # Errors
/// There is no token that can be used. The message has none either.
pub fn read_answer(status: u16, body: &[u8]) -> Result<IssuedToken, Error> {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    if !matches!(status, 200 | 201) {
        let part = |name: &str| answer.get(name).and_then(Value::as_str).unwrap_or_default();
        let why = [part("error"), part("error_description")].join(" ");
        let why: String = why.trim().chars().take(LOGGED_CHARS).collect();
        return Err(failure!("it returned HTTP status {status} {why:?}"));
    }
    let find = |name: &str| answer.get(name)?.as_str().map(str::trim).filter(|token| !token.is_empty());
    let token = find("access_token").or_else(|| find("id_token")).ok_or("its response has no access_token")?;
    let expires_ms = expiry_ms(token).ok_or("its access token is not a JSON Web Token with an exp claim")?;
    Ok(IssuedToken { token: Secret::new(token), expires_ms })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oauth::signed_token::unsigned;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn requests_are_those_of_kafka() {
        let (id, secret, scope) = ("a:b c".to_owned(), Secret::new("ü/*"), Some("read write".to_owned()));
        let plain = ClientCredentials { id, secret, scope, encodes: false };
        let decoded = |client: &ClientCredentials| {
            let header = client.authorization();
            let (scheme, pair) = header.expose().split_at(6);
            assert_eq!(scheme, b"Basic ");
            String::from_utf8(STANDARD.decode(pair).expect("base64")).expect("text")
        };
        assert_eq!(
            (decoded(&plain).as_str(), plain.body().as_str()),
            ("a:b c:ü/*", "grant_type=client_credentials&scope=read write")
        );
        let encoding = ClientCredentials { encodes: true, ..plain.clone() };
        assert_eq!(
            (decoded(&encoding).as_str(), encoding.body().as_str()),
            ("a%3Ab+c:%C3%BC%2F*", "grant_type=client_credentials&scope=read+write")
        );
        let any = ClientCredentials { scope: None, ..plain };
        assert_eq!(any.body(), "grant_type=client_credentials");
        assert!(!format!("{any:?}").contains('ü'));
    }

    #[test]
    fn answers_have_a_token_or_a_reason() {
        let token = unsigned(&json!({"alg": "none"}), &json!({"exp": 7}));
        let issued = Ok(IssuedToken { token: Secret::new(&*token), expires_ms: 7000 });
        for (status, body) in [
            (200, json!({"access_token": token, "id_token": "x"})),
            (201, json!({"access_token": " ", "id_token": format!(" {token}\n")})),
        ] {
            assert_eq!(read_answer(status, body.to_string().as_bytes()), issued);
        }
        let refused = json!({"error": "invalid_client", "error_description": "x\ny".repeat(100)}).to_string();
        for (status, body, expected) in [
            (401, refused.as_str(), "HTTP status 401 \"invalid_client x\\ny"),
            (302, "", "HTTP status 302 \"\""),
            (200, "{}", "no access_token"),
            (200, "secret", "no access_token"),
            (200, r#"{"access_token":"secret"}"#, "not a JSON Web Token"),
        ] {
            let why = read_answer(status, body.as_bytes()).expect_err(expected);
            assert!(
                why.message().contains(expected) && !why.message().contains("secret") && why.message().len() < 300,
                "{why}"
            );
        }
    }

    proptest! {
        #[test]
        fn an_encoded_text_has_no_sign_of_forms(text in ".{0,20}") {
            let written = encoded(&text);
            prop_assert!(written.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+%.-*_".contains(&byte)));
            let length = text.len();
            prop_assert!((length..=3 * length).contains(&written.len()));
        }
    }
}
