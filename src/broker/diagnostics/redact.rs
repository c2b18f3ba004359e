//! Removes credentials from URLs. Settings of the type `password` are never shown, but a URL in any other setting, or in
//! a log line about it, may contain a password or a token.

const HIDDEN: &str = "[hidden]";

/// Replaces the user information and the query of each URL in a text.
pub fn without_url_credentials(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once("://") {
        let word = after.split(|c: char| c.is_whitespace() || c == '"').next().unwrap_or_default();
        // In JSON, a backslash before the quote escapes it, and must stay.
        let (url, following) = after.split_at(word.trim_end_matches('\\').len());
        // A password may contain any character that somebody has not escaped, so the last `@` counts.
        let (query_at, host_at) = (url.find('?'), url.rfind('@'));
        out.extend([before, "://"]);
        match (host_at, query_at) {
            (Some(host), Some(query)) if query < host => out.push_str(HIDDEN),
            _ => {
                out.extend(host_at.map(|_| HIDDEN));
                out.push_str(&url[host_at.unwrap_or(0)..query_at.unwrap_or(url.len())]);
                out.extend(query_at.into_iter().flat_map(|_| ["?", HIDDEN]));
            }
        }
        rest = following;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn only_credentials_are_removed() {
        for (text, expected) in [
            ("listeners=A://:1,B://host:2\nuser=a@b?\n", "listeners=A://:1,B://host:2\nuser=a@b?\n"),
            ("url=\"https://me:pass@idp/keys\" failed", "url=\"https://[hidden]@idp/keys\" failed"),
            ("http://idp/keys?token=t and http://a:b@c?d", "http://idp/keys?[hidden] and http://[hidden]@c?[hidden]"),
            ("https://idp/keys?mail=a@b&token=t", "https://[hidden]"),
            (r#""at \"a://b?c\"""#, r#""at \"a://b?[hidden]\"""#),
        ] {
            assert_eq!(without_url_credentials(text), expected);
        }
    }

    proptest! {
        #[test]
        fn a_password_in_a_url_never_remains(before in "[a:/@?é ]{0,9}", odd in "[:/@?#é]{0,3}", after in "[a:/@?é ]{0,9}") {
            for url in [format!("https://me:{odd}SECRET{odd}@idp"), format!("https://idp/?key={odd}SECRET")] {
                let redacted = without_url_credentials(&format!("{before}{url}{after}"));
                prop_assert!(!redacted.contains("SECRET"), "{}", redacted);
            }
        }
    }
}
