//! The command that is equivalent to an action, quoted for bash. No I/O.

use maud::{Html, html};
use std::fmt::{self, Display, Write as _};

/// See the [module](self). Its [`Display`] leaves out the standard input, which may hold a record: that is for the log.
#[derive(Clone, Debug, Default)]
pub(in crate::console) struct Command {
    program: &'static str,
    arguments: Vec<String>,
    flags: Vec<String>,
    input: Option<String>,
}

impl Command {
    /// Begins with a program and its subcommands.
    pub(in crate::console) fn new(program: &'static str) -> Self {
        Self { program, ..Self::default() }
    }

    pub(in crate::console) fn argument(mut self, value: impl Display) -> Self {
        self.arguments.push(value.to_string());
        self
    }

    pub(in crate::console) fn switch(mut self, name: &str) -> Self {
        self.flags.push(format!("--{name}"));
        self
    }

    pub(in crate::console) fn flag(self, name: &str, value: impl Display) -> Self {
        self.flags(name, [value])
    }

    /// Adds a flag once for each value.
    pub(in crate::console) fn flags(mut self, name: &str, values: impl IntoIterator<Item = impl Display>) -> Self {
        for value in values.into_iter().map(|value| value.to_string()) {
            self.flags.push(format!("--{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, quoted(&value)));
        }
        self
    }

    /// Sets the text for standard input.
    pub(in crate::console) fn input(self, text: impl Display) -> Self {
        Self { input: Some(text.to_string()), ..self }
    }

    fn with_input(&self) -> String {
        self.input.as_ref().map_or_else(|| self.to_string(), |input| format!("printf %s {} | {self}", quoted(input)))
    }

    /// Returns the section of a preview that shows the command.
    pub(in crate::console) fn section(&self) -> Html {
        html! {
            h2 { "Equivalent command" }
            pre #command .wrap { (self.with_input()) }
        }
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arguments: Vec<String> = self.arguments.iter().map(|argument| quoted(argument)).collect();
        let words = if self.arguments.iter().any(|argument| argument.starts_with('-') && argument != "-") {
            [self.flags.clone(), vec!["--".to_owned()], arguments].concat()
        } else {
            [arguments, self.flags.clone()].concat()
        };
        f.write_str(self.program)?;
        words.iter().try_for_each(|word| write!(f, " {word}"))
    }
}

/// Returns true for characters that are invisible, or change how their neighbours are displayed.
fn is_hidden(character: char) -> bool {
    character.is_control() && character != '\n'
        || matches!(character, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Returns a text as one word of bash, in which every character is visible.
fn quoted(text: &str) -> String {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.,:=/@+".contains(&byte)) {
        return text.to_owned();
    }
    if !text.contains(is_hidden) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut word = "$'".to_owned();
    for character in text.chars() {
        if is_hidden(character) || ['\'', '\\'].contains(&character) {
            character
                .encode_utf8(&mut [0; 4])
                .bytes()
                .for_each(|byte| write!(word, r"\x{byte:02x}").unwrap_or_default());
        } else {
            word.push(character);
        }
    }
    word + "'"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_not_taken_for_flags_and_input_is_not_logged() {
        let command = |name| Command::new("c").argument(name).flag("n", -1).switch("x").input("it's");
        assert_eq!(command("a b").with_input(), r"printf %s 'it'\''s' | c 'a b' --n=-1 --x");
        assert_eq!(command("-a").to_string(), "c --n=-1 --x -- -a");
    }

    #[test]
    fn bash_reads_back_every_word() {
        let words = ["", "a b", "$(echo x) `y` $HOME !", "*", "~", "it's \\", "a\nb", "\u{202e}1'\\\t", "é;#"];
        let script = format!(r"printf '%s\0' {}", words.map(quoted).join(" "));
        assert!(!script.contains(is_hidden), "{script}");
        let output = std::process::Command::new("bash").args(["-c", &script]).output().expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stdout), words.join("\0") + "\0");
    }
}
