//! What the messages of SCRAM consist of, for both sides: attributes with one letter, separated by commas.
//!
//! ```text
//! client   n,,n=alice,r=ABC             n,, is a header; ABC and XYZ are random
//! server   r=ABCXYZ,s=c2FsdA==,i=4096
//! client   c=biws,r=ABCXYZ,p=…          biws is the header in base64; the proof of the client
//! server   v=…                          the signature of the server
//! ```

/// The header of a client that does not bind the login to an encrypted connection.
pub(super) const HEADER: &str = "n,,";
/// [`HEADER`] in base64.
pub(super) const CODED_HEADER: &str = "biws";
/// Kafka's extension with which a client says that it logs in with a delegation token.
pub(super) const TOKEN_AUTH: &str = "tokenauth";

/// Writes a name so that it can stand in a message.
pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Reads a name that [`escape`] has written; `None` for other texts, and for an empty name.
pub(super) fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let sign = if part.starts_with("3D") { '=' } else { part.starts_with("2C").then_some(',')? };
        name.push(sign);
        name.push_str(&part[2..]);
    }
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}

/// Takes the value of the attribute `key`, which must be the next one, and not be empty.
pub(super) fn take<'a>(attributes: &mut impl Iterator<Item = &'a str>, key: char) -> Option<&'a str> {
    attributes.next()?.strip_prefix(key)?.strip_prefix('=').filter(|value| !value.is_empty())
}

/// Takes the attribute `r`: random printable characters.
pub(super) fn take_nonce<'a>(attributes: &mut impl Iterator<Item = &'a str>) -> Option<&'a str> {
    take(attributes, 'r').filter(|nonce| nonce.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// Reads what follows the last attribute: extensions, each with a name and a value. `None` if one has another form, or
/// the name of an attribute.
pub(super) fn extensions<'a>(attributes: impl Iterator<Item = &'a str>) -> Option<Vec<(&'a str, &'a str)>> {
    const ATTRIBUTES: [&str; 10] = ["a", "c", "e", "i", "m", "n", "p", "r", "s", "v"];
    let is_valid = |(name, value): &(&str, &str)| {
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_name && !ATTRIBUTES.contains(name) && !value.is_empty()
    };
    attributes.map(|attribute| attribute.split_once('=').filter(is_valid)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn attributes_are_taken_in_order() {
        let mut attributes = "n=a=2Cb,r=x y,r=x+y,s=,v=1".split(',');
        assert_eq!(take(&mut attributes, 'n').and_then(unescape).as_deref(), Some("a,b"));
        assert_eq!((take_nonce(&mut attributes), take_nonce(&mut attributes)), (None, Some("x+y")));
        assert_eq!((take(&mut attributes, 's'), take(&mut attributes, 'x')), (None, None));
        assert_eq!(take(&mut attributes, 'v'), None, "there are no more");
        let table = [
            ("tokenauth=true,x=a=b", Some(vec![("tokenauth", "true"), ("x", "a=b")])),
            ("r=again", None),
            ("tokenauth", None),
            ("token auth=true", None),
            ("x=", None),
            ("", None),
        ];
        for (text, expected) in table {
            assert_eq!(extensions(text.split(',')), expected, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn any_name_comes_back(name in "[^\0]{1,20}") {
            let written = escape(&name);
            prop_assert!(!written.contains(','));
            prop_assert_eq!(unescape(&written), Some(name));
        }

        #[test]
        fn what_is_read_is_written_again(text in "[a=,23CD\0é]{0,12}") {
            if let Some(name) = unescape(&text).filter(|_| !text.contains(',')) {
                prop_assert_eq!(escape(&name), text);
            }
        }
    }
}
