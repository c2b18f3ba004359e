//! Finds values that are written as for a shell: in quotes, with a comment behind them, or with `~` for the home directory.
//!
//! In Java's properties format all of that is part of the value, and it stays so here: a node may have its data in a
//! directory that is named `"data"`, quotes included. So a mistake is reported and never corrected.

use super::key_definition::Kind;
use super::unknown_key_checks::obeyed_key;
use std::fmt;

/// Quotes that people type, and those that word processors make of them.
pub(super) const QUOTES: [char; 8] = ['"', '\'', '`', '“', '”', '„', '‘', '’'];
/// Names of the home directory in a shell.
const HOMES: [&str; 3] = ["~", "$HOME", "${HOME}"];

/// A value that almost certainly does not say what its author meant. It is never a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistyped {
    /// The key.
    pub key: String,
    /// The value as it counts.
    pub value: String,
    /// The value as a shell would read it.
    pub meant: String,
    /// What is taken literally; not empty.
    mistakes: Vec<&'static str>,
}

impl Mistyped {
    /// Examines a setting of a broker. `home` is the user's home directory, if it is known.
    pub fn find(key: &str, value: &str, home: Option<&str>) -> Option<Self> {
        // Any character may be meant in a password, and in the regular expressions of mapping rules.
        obeyed_key(key).filter(|definition| definition.kind != Kind::Password)?;
        let is_pattern = key.ends_with(".rules");
        let value = value.trim();
        let (mut meant, mut mistakes) = (value.to_owned(), Vec::new());
        if let Some(at) = comment_start(value).filter(|_| !is_pattern) {
            value[..at].trim_end().clone_into(&mut meant);
            mistakes.push("a comment must be on its own line");
        }
        if meant.starts_with(QUOTES) {
            meant.retain(|c| !QUOTES.contains(&c));
            mistakes.push("quotes are part of the value");
        }
        let below = |name| meant.strip_prefix(name).filter(|rest: &&str| rest.is_empty() || rest.starts_with('/'));
        if let Some(rest) = HOMES.into_iter().find_map(below) {
            meant = format!("{}{rest}", home.unwrap_or("/home/USER").trim_end_matches('/'));
            mistakes.push("the home directory is not expanded");
        }
        (!mistakes.is_empty()).then(|| Self { key: key.to_owned(), value: value.to_owned(), meant, mistakes })
    }
}

/// Returns where a comment begins: at `#` or `//` after a blank, or at a `#` that is all there is of the value.
fn comment_start(value: &str) -> Option<usize> {
    if value == "#" || value.starts_with("# ") {
        return Some(0);
    }
    let mut blanks = value.match_indices([' ', '\t']).map(|(at, _)| at);
    blanks.find(|at| ["#", "//"].iter().any(|mark| value[at + 1..].starts_with(mark)))
}

impl fmt::Display for Mistyped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, value, meant, mistakes } = self;
        write!(f, "{key}={value} is taken literally ({}); did you mean {key}={meant}?", mistakes.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn values_that_are_written_for_a_shell_are_found() {
        let table = [
            ("log.dirs", "\"data\"", Some("data")),
            ("log.dirs", " 'my data' ", Some("my data")),
            ("log.dirs", "“data”", Some("data")),
            ("log.dirs", "data # the fast disk", Some("data")),
            ("log.dir", "/data\t// the fast disk", Some("/data")),
            ("log.dirs", "~/data", Some("/home/a/data")),
            ("log.dirs", "\"$HOME/data\"  #fast", Some("/home/a/data")),
            ("num.partitions", "3 # enough", Some("3")),
            ("broker.rack", "# none yet", Some("")),
            ("super.users", "\"User:a\";\"User:b\"", Some("User:a;User:b")),
            ("listener.name.a.ssl.keystore.location", "~/a.pem", Some("/home/a/a.pem")),
            ("log.dirs", "/data/disk#1", None),
            ("log.dirs", "~data", None),
            ("log.dirs", "/home/o'neil/~/data", None),
            ("listeners", "A://:1, B://:2", None),
            ("super.users", "User:CN=a,O=\"B, Inc.\"", None),
            ("ssl.principal.mapping.rules", "RULE:^CN=(.*) #.*$/$1/", None),
            ("ssl.key.password", "\"secret\" # 1", None),
            ("a.plugin.secret", "\"secret\"", None),
        ];
        for (key, value, meant) in table {
            let found = Mistyped::find(key, value, Some("/home/a/"));
            assert_eq!(found.as_ref().map(|found| found.meant.as_str()), meant, "{key}={value}");
        }
    }

    #[test]
    fn the_message_names_each_mistake_and_the_correction() {
        let found = Mistyped::find("log.dirs", "\"data\" # fast", None).expect("mistyped");
        let expected = "log.dirs=\"data\" # fast is taken literally (a comment must be on its own line, quotes are \
             part of the value); did you mean log.dirs=data?";
        assert_eq!(found.to_string(), expected);
    }

    proptest! {
        #[test]
        fn a_suggestion_differs_from_the_value(value in "[a ~/#\t\"“ä$]{0,12}") {
            prop_assert!(Mistyped::find("log.dirs", &value, Some("/h")).is_none_or(|found| found.meant != found.value));
        }
    }
}
