//! The refusal of a command that would lose or expose records, until a flag says that this is meant. It is the same on a terminal
//! and in a script.

use crate::table::shell_word;
use coreline_client::in_words::printable;
use coreline_config::is_password;

/// Returns the error that says `what` this process's command would do, and prints that command with the `flags` that allow it.
pub(crate) fn refusal(what: &str, flags: &[&str]) -> String {
    let words: Vec<String> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let (what, command) = (printable(what), command_with(&words, flags));
    format!("{what}; nothing was changed. If that is intended, add {}:\n  {}", flags.join(" "), printable(&command))
}

fn command_with(words: &[String], flags: &[&str]) -> String {
    // After `--`, a flag would be taken for a name.
    let (before, after) = words.split_at(words.iter().position(|word| word == "--").unwrap_or(words.len()));
    let all = before.iter().map(String::as_str).chain(flags.iter().copied()).chain(after.iter().map(String::as_str));
    all.fold("coreline".to_owned(), |command, word| command + " " + &shell_word(&without_password(word)))
}

/// The output of scripts ends in logs.
fn without_password(word: &str) -> String {
    match word.split('=').position(|key| is_password(key.trim())) {
        Some(key) => word.split_inclusive('=').take(key + 1).chain(["(hidden)"]).collect(),
        None => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_gets_the_flag_and_shows_no_password() {
        let words = ["restore", "--override=ssl.key.password=a=b", "--", "-t"].map(str::to_owned);
        assert_eq!(
            command_with(&words, &["--force"]),
            "coreline restore '--override=ssl.key.password=(hidden)' --force -- -t"
        );
    }
}
