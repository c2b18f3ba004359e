//! Reads `sasl.jaas.config`, in which Kafka's clients and brokers keep users and passwords.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="x" user_alice="y";
//! ```

use super::secret::Secret;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// The one entry of the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasEntry {
    /// The class of the login module.
    pub module: String,
    /// The options by name.
    pub options: BTreeMap<String, Secret>,
}

/// What is wrong with the text. The message has nothing of it, because it holds passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected MODULE required name=\"value\" …; with a semicolon at the end: {0}")]
pub struct JaasError(&'static str);

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Equals,
    End,
}

impl JaasEntry {
    /// Parses the text.
    ///
    /// # Errors
    /// The text has another form, or more than one entry.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        // Earlier releases knew no comments, and read `//user_bob="x";` as an option and the end of the entry.
        Self::from_tokens(tokens(text, true)).or_else(|error| Self::from_tokens(tokens(text, false)).map_err(|_| error))
    }

    fn from_tokens(tokens: Result<Vec<Token>, JaasError>) -> Result<Self, JaasError> {
        let mut tokens = tokens?.into_iter();
        let Some(Token::Word(module)) = tokens.next() else { return Err(JaasError("the login module is missing")) };
        let flags = ["required", "requisite", "sufficient", "optional"];
        match tokens.next() {
            Some(Token::Word(flag)) if flags.contains(&flag.to_lowercase().as_str()) => {}
            Some(Token::Word(word)) if word.starts_with('{') || module.contains('{') => {
                return Err(JaasError("this is a section of a JAAS file; use only the text between its braces"));
            }
            _ => return Err(JaasError("the word after the login module must be required")),
        }
        let mut options = BTreeMap::new();
        loop {
            let name = match tokens.next() {
                Some(Token::Word(name)) => name,
                Some(Token::End) => break,
                Some(Token::Equals) => return Err(JaasError("a value has no name")),
                None => return Err(JaasError("the semicolon is missing")),
            };
            match (tokens.next(), tokens.next()) {
                (Some(Token::Equals), Some(Token::Word(value))) => drop(options.insert(name, Secret::new(value))),
                _ => return Err(JaasError("an option has no value")),
            }
        }
        match tokens.next() {
            None => Ok(Self { module, options }),
            Some(_) => Err(JaasError("there is more than one entry")),
        }
    }

    /// Returns the option with this name as text.
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.options.get(name)?.expose()).ok()
    }
}

/// Skips a comment; returns false if none begins here.
///
/// In Kafka, every `/` outside quotes begins a comment. Here, an unquoted value may be a path or a URL, so only a
/// complete `/* … */`, or `//` and a space, is a comment where a value is expected.
fn skip_comment(chars: &mut Peekable<Chars<'_>>, expects_value: bool) -> bool {
    let mut rest = chars.clone();
    if rest.next() != Some('/') {
        return false;
    }
    if rest.next_if_eq(&'*').is_some() {
        while let Some(c) = rest.next() {
            if c == '*' && rest.next_if_eq(&'/').is_some() {
                *chars = rest;
                return true;
            }
        }
    } else if rest.next() == Some('/') && rest.next().is_some_and(is_space) || !expects_value {
        while chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
        return true;
    }
    false
}

fn is_space(c: char) -> bool {
    c <= ' ' || c.is_whitespace()
}

/// Splits the text into words, which may stand in quotes, and signs.
fn tokens(text: &str, has_comments: bool) -> Result<Vec<Token>, JaasError> {
    let mut found = Vec::new();
    let mut chars = text.chars().peekable();
    loop {
        let expects_value = found.last() == Some(&Token::Equals);
        if has_comments && skip_comment(&mut chars, expects_value) {
            continue;
        }
        let Some(first) = chars.next() else { return Ok(found) };
        match first {
            c if is_space(c) || c == '\u{feff}' => {}
            '=' => found.push(Token::Equals),
            ';' => found.push(Token::End),
            quote @ ('"' | '\'') => {
                let mut word = String::new();
                loop {
                    match chars.next() {
                        Some('\\') => word.extend(escaped(&mut chars)),
                        Some(c) if c == quote => break,
                        // As in Java. A line break at the end of a file with a password would become a part of that.
                        None | Some('\n') => {
                            return Err(JaasError("a quote is not closed, or a password ends with a line break"));
                        }
                        Some(c) => word.push(c),
                    }
                }
                found.push(Token::Word(word));
            }
            c => {
                let mut word = String::from(c);
                let at_comment = |chars: &Peekable<Chars<'_>>| {
                    let mut rest = chars.clone();
                    has_comments && !expects_value && rest.next() == Some('/') && matches!(rest.next(), Some('/' | '*'))
                };
                while !at_comment(&chars)
                    && let Some(c) = chars.next_if(|c| !is_space(*c) && !"=;\"'".contains(*c))
                {
                    word.push(c);
                }
                found.push(Token::Word(word));
            }
        }
    }
}

/// Returns the character that follows a backslash, as Java reads it: `\t` is a tab, `\101` the letter A.
fn escaped(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    let first = chars.next()?;
    let Some(digit) = first.to_digit(8) else {
        return Some(match first {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            other => other,
        });
    };
    // At most three digits, up to 377.
    let (mut code, more) = (digit, if digit <= 3 { 2 } else { 1 });
    for _ in 0..more {
        let Some(digit) = chars.next_if(|c| c.is_digit(8)).and_then(|c| c.to_digit(8)) else { break };
        code = code * 8 + digit;
    }
    char::from_u32(code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn users_and_passwords_are_read() {
        let text = "a.b.PlainLoginModule required username=\"admin\"\n  password=\"a=b;\\\"c\" user_bob=x ;";
        let entry = JaasEntry::parse(text).expect("valid");
        assert_eq!(entry.module, "a.b.PlainLoginModule");
        assert_eq!(
            ["username", "password", "user_bob", "no"].map(|name| entry.text(name)),
            [Some("admin"), Some("a=b;\"c"), Some("x"), None]
        );
        assert!(!format!("{entry:?}").contains("admin"));
    }

    #[test]
    fn comments_are_skipped_with_any_line_ending() {
        let options = |text: &str| {
            let entry = JaasEntry::parse(text).expect(text);
            let option = |name: &String| format!("{name}={}", entry.text(name).expect("text"));
            entry.options.keys().map(option).collect::<Vec<_>>().join(" ")
        };
        for (text, expected) in [
            ("/* it's ; */ M required a=\"1\" /* b=\"2\"\n c=3 */ d=4; // end", "a=1 d=4"),
            ("// head\nM required// why\n a=1\n //b=\"2\" c=\"3\"\n / e=5\n d=4;", "a=1 d=4"),
            ("M/**/required a=/* x */\"1\" b= // y\n \"2\";", "a=1 b=2"),
            ("M required a=\"/* 1 */\" b='//2';", "a=/* 1 */ b=//2"),
            // Kafka rejects or truncates these, but earlier releases read them.
            ("M required a=/etc/k b=https://h/p\n c=/*d user_e/f=g\n;", "a=/etc/k b=https://h/p c=/*d user_e/f=g"),
            ("M required a=1 //b=2;", "//b=2 a=1"),
        ] {
            for ending in ["\n", "\r\n", "\r"] {
                assert_eq!(options(&text.replace('\n', ending)), expected, "{text} {ending:?}");
            }
        }
        let error = JaasEntry::parse("KafkaServer { M required a=1; };").expect_err("a file");
        assert!(error.to_string().contains("between its braces"), "{error}");
    }

    #[test]
    fn escapes_are_those_of_java() {
        for (written, expected) in [
            ("a\\tb", "a\tb"),
            ("dom\\\\user", "dom\\user"),
            ("dom\\user", "domuser"),
            ("\\1012\\0\\79", "A2\0\u{7}9"),
            ("\\477", "'7"),
            ("\\\"\\'", "\"'"),
        ] {
            let entry = JaasEntry::parse(&format!("M required p=\"{written}\";")).expect("valid");
            assert_eq!(entry.text("p"), Some(expected), "{written}");
        }
    }

    #[test]
    fn errors_hold_nothing_of_the_text() {
        for text in [
            "",
            "secret",
            "M secret user=x;",
            "M required user=\"secret",
            "M required secret",
            "M required secret;",
            "M required user=secret",
            "M required =secret;",
            "M required a=b; M required secret=x;",
            "M required password=\"secret\n\";",
        ] {
            let error = JaasEntry::parse(text).expect_err(text).to_string();
            assert!(!error.contains("secret") && error.contains("semicolon"), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn written_options_are_read_again(options in prop::collection::btree_map("[a-z_]{1,8}", ".{0,12}", 0..5)) {
            let quoted = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
            let written: String = options.iter().map(|(name, value)| format!(" {name}=\"{}\"", quoted(value))).collect();
            let entry = JaasEntry::parse(&format!("M required{written};")).expect("valid");
            let options: BTreeMap<_, _> = options.into_iter().map(|(name, value)| (name, Secret::new(value))).collect();
            prop_assert_eq!(entry.options, options);
        }

        #[test]
        fn arbitrary_text_does_not_panic(text in "(.|[/*=;\n]){0,60}") {
            let _ = JaasEntry::parse(&text);
        }
    }
}
