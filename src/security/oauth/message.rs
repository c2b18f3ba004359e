//! The messages of OAUTHBEARER. `^A` is the byte 1.
//!
//! ```text
//! client   n,,^Aauth=Bearer eyJhbGciOi…^Atraceid=7^A^A     traceid is an extension
//! server   nothing, if it accepts the token; otherwise {"status":"invalid_token"}
//! client   ^A, and the login has failed
//! ```

use crate::scram_message::unescape;
use std::collections::BTreeMap;

/// Stands between the parts of a message.
const SEPARATOR: char = '\u{1}';
/// What a client answers if its token is not accepted.
pub(crate) const GIVES_UP: &[u8] = b"\x01";
/// The part with the token. No extension has this name.
const AUTH: &str = "auth";

/// The first message of a client. It has no `Debug`, because tokens must not be shown.
pub(super) struct ClientMessage<'a> {
    /// For whom the client wants to act, if it says so.
    pub(super) authorization: Option<String>,
    /// The access token.
    pub(super) token: &'a str,
}

impl<'a> ClientMessage<'a> {
    /// Reads the message; `None` if it has another form.
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let (authorization, parts) = std::str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(",\u{1}")?;
        let authorization = match authorization {
            "" => None,
            name => Some(unescape(name.strip_prefix("a=")?)?),
        };
        let mut token = None;
        for part in parts.strip_suffix("\u{1}\u{1}")?.split(SEPARATOR) {
            match part.split_once('=')? {
                (AUTH, value) if token.is_none() => token = Some(bearer(value)?),
                (name, value) if is_extension(name, value) => {}
                _ => return None,
            }
        }
        Some(Self { authorization, token: token? })
    }
}

/// Writes the first message of a client. The token and the extensions must have the form that [`is_token`] and
/// [`is_extension`] check.
pub(crate) fn write(token: &str, extensions: &BTreeMap<String, String>) -> Vec<u8> {
    let extensions: String = extensions.iter().map(|(name, value)| format!("{SEPARATOR}{name}={value}")).collect();
    format!("n,,{SEPARATOR}{AUTH}=Bearer {token}{extensions}{SEPARATOR}{SEPARATOR}").into_bytes()
}

/// Returns the token in `Bearer TOKEN`.
fn bearer(value: &str) -> Option<&str> {
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    (scheme.eq_ignore_ascii_case("bearer") && is_token(token)).then_some(token)
}

/// Returns true if a text can be sent as a token.
pub(crate) fn is_token(text: &str) -> bool {
    let text = text.trim_end_matches('=');
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_~+/.".contains(&byte))
}

/// Returns true if a client can send an extension with this name and value.
pub(crate) fn is_extension(name: &str, value: &str) -> bool {
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value = !value.is_empty() && value.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n'));
    is_name && name != AUTH && is_value
}

/// Returns the server's answer to a token that it does not accept. `scope` is what the token lacks.
pub(super) fn refusal(scope: Option<&str>) -> String {
    match scope {
        None => "{\"status\":\"invalid_token\"}".to_owned(),
        Some(scope) => format!("{{\"status\":\"insufficient_scope\", \"scope\":\"{scope}\"}}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn messages_are_read_as_in_kafka() {
        let read = |message: &str| {
            let message = message.replace('^', "\u{1}");
            ClientMessage::read(message.as_bytes()).map(|read| (read.authorization, read.token.to_owned()))
        };
        let some =
            |authorization: Option<&str>, token: &str| Some((authorization.map(str::to_owned), token.to_owned()));
        let table = [
            ("n,,^auth=Bearer a.b.c^^", some(None, "a.b.c")),
            ("n,,^auth=bEARER   -_~+/.9==^^", some(None, "-_~+/.9==")),
            ("n,a=ali=2Cce,^auth=Bearer t^^", some(Some("ali,ce"), "t")),
            ("n,,^traceID=1 2^auth=Bearer t^z=~^^", some(None, "t")),
            ("n,,^auth=Bearer t^auth=Bearer t^^", None),
            ("n,,^auth=Basic t^^", None),
            ("n,,^auth=Bearer^^", None),
            ("n,,^auth=Bearer a b^^", None),
            ("n,,^auth=Bearer ==^^", None),
            ("n,,^auth=Bearer t^", None),
            ("n,,^auth=Bearer t^1=x^^", None),
            ("n,,^auth=Bearer t^x=^^", None),
            ("n,,^auth=Bearer t^x=é^^", None),
            ("n,,^x=1^^", None),
            ("n,,^^", None),
            ("n,alice,^auth=Bearer t^^", None),
            ("y,,^auth=Bearer t^^", None),
            ("n,^auth=Bearer t^^", None),
            ("^", None),
            ("", None),
        ];
        for (message, expected) in table {
            assert_eq!(read(message), expected, "{message}");
        }
        assert!(ClientMessage::read(b"n,,\x01auth=Bearer t\x01x=\xff\x01\x01").is_none(), "no text");
    }

    #[test]
    fn a_refusal_is_written_as_in_kafka() {
        assert_eq!(refusal(None), r#"{"status":"invalid_token"}"#);
        assert_eq!(refusal(Some("[a, b]")), r#"{"status":"insufficient_scope", "scope":"[a, b]"}"#);
    }

    proptest! {
        #[test]
        fn written_messages_are_read_again(
            token in "[-_~+/.a-zA-Z0-9]{1,40}={0,2}",
            extensions in prop::collection::btree_map("[a-zA-Z]{1,3}", "[ -~\t\r\n]{1,9}", 0..4),
        ) {
            let message = write(&token, &extensions);
            let read = ClientMessage::read(&message).map(|read| (read.authorization, read.token));
            prop_assert_eq!(read, Some((None, token.as_str())));
        }

        #[test]
        fn arbitrary_messages_do_not_panic(message in "[n,a=\u{1}Ber uth.é]{0,40}") {
            let _ = ClientMessage::read(message.as_bytes());
        }
    }
}
