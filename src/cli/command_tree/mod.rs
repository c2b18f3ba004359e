//! The tree of all commands, as `coreline` parses it, and as the help, the man pages and the completions show it: grouped by
//! task, and with examples. `tests` has the rules that every command follows.

mod examples;
#[cfg(test)]
mod tests;

use super::Arguments;
use super::units::{duration, size};
use clap::builder::{TypedValueParser, ValueParser};
use clap::{Command, CommandFactory};
use examples::EXAMPLES;
use std::fmt::Write as _;

/// The commands by task.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Set up and run a node", &["start", "demo", "dev", "config", "storage", "tune", "registry", "manual"]),
    ("Work with topics and their clients", &["topic", "produce", "consume", "group", "transaction", "schema"]),
    (
        "Operate the cluster",
        &["cluster", "broker", "rack", "disk", "setting", "feature", "reassignment", "quorum", "partition"],
    ),
    ("Secure it", &["tls", "user", "role", "acl", "quota", "audit"]),
    ("Keep topics and rights in a file", &["export", "apply"]),
    ("Monitor and repair it", &["status", "top", "latency", "log-level", "debug-bundle", "log"]),
    ("Migrate, tier and restore", &["import", "mirror", "tier", "backup", "restore"]),
    ("Measure", &["self-test", "bench"]),
];

pub(super) fn tree() -> Command {
    let tree = with_examples(Arguments::command(), "").mut_subcommand("bench", with_units);
    let tree = tree.mut_subcommand("produce", with_units);
    let template = grouped(&tree);
    tree.help_template(template).after_help("Each command shows examples with --help, such as: coreline topic --help")
}

/// Adds examples to the subcommands. `path` has the names that lead to them, each followed by a blank.
fn with_examples(command: Command, path: &str) -> Command {
    command.mut_subcommands(|command| {
        let path = format!("{path}{} ", command.get_name());
        let own = EXAMPLES.iter().filter(|example| example.starts_with(&path) || **example == path.trim_end());
        let own: String = own.map(|example| format!("\n  coreline {example}")).collect();
        let header = *command.get_styles().get_header();
        with_examples(command.after_help(format!("{header}Examples:{header:#}{own}")), &path)
    })
}

/// Lets the flags of the load generator and of `produce` take units. Their fields are plain numbers, which the results of
/// benchmarks store.
fn with_units(command: Command) -> Command {
    let with_unit = |flag: clap::Arg| {
        let (name, parser): (_, ValueParser) = match flag.get_id().as_str() {
            "seconds" | "warmup" => ("DURATION", duration(0..=1_000_000).map(|time| time.as_secs_f64()).into()),
            "timeout" | "probe_timeout" => {
                ("DURATION", duration(0..=u64::MAX).map(|time| time.as_millis().div_ceil(1000) as u64).into())
            }
            "record_size" | "batch_bytes" | "request_bytes" => ("SIZE", size::<usize>.into()),
            "bytes" => ("SIZE", size::<u64>.into()),
            _ => return flag,
        };
        flag.value_name(name).value_parser(parser)
    };
    command.mut_args(with_unit).mut_subcommands(with_units)
}

/// Returns the template of `coreline --help`. Clap has no headings among subcommands, so it formats one flat list, which
/// gets them afterwards.
fn grouped(tree: &Command) -> String {
    let (mut list, mut headings) =
        (Command::new("list").disable_help_subcommand(true).help_template("{subcommands}"), Vec::new());
    for (heading, names) in GROUPS {
        // A build without the broker lacks some commands.
        headings.extend(names.iter().find(|name| tree.find_subcommand(name).is_some()).map(|first| (*first, heading)));
        for name in names {
            let about = tree.find_subcommand(name).and_then(Command::get_about);
            list = list.subcommands(about.map(|about| Command::new(*name).about(about.clone())));
        }
    }
    let (header, mut text) = (tree.get_styles().get_header(), String::new());
    for line in list.render_help().to_string().lines() {
        let name = line.strip_prefix("  ").and_then(|rest| rest.split(' ').next());
        if let Some((_, heading)) = headings.iter().find(|(first, _)| Some(*first) == name) {
            // Scripts read the commands up to the first empty line, so the line between groups has a blank.
            let _ = writeln!(text, "{} {header}{heading}{header:#}", if text.is_empty() { "" } else { " \n" });
        }
        let _ = writeln!(text, "{line}");
    }
    format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{header}Commands:{header:#}\n{text}\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    )
}
