//! The rules of the command line. Each test walks the whole tree, so a new command cannot miss one.

use super::*;
use clap::{Arg, FromArgMatches};

/// The commands that change nothing.
const READ_ONLY: &str = "acl list, audit, backup list, backup verify, bench page, bench table, broker list, config check, \
    config show, disk list, export, \
    feature list, group describe, group list, group members, group state, latency, log dump, log stray list, log verify, \
    mirror describe, mirror list, mirror plan, mirror verify, partition describe, quorum describe, quota list, \
    reassignment list, reassignment plan, schema check, schema list, schema show, setting list, status, \
    storage feature-dependencies, storage info, storage random-uuid, storage version-mapping, tier set-aside, tier status, \
    tier verify, top, topic describe, topic list, topic trash, transaction describe, transaction find-hanging, \
    transaction list, transaction producers, user list, role list";
/// Servers, and commands that only write their result to files.
const WITHOUT_PREVIEW: [&str; 6] = ["start", "demo", "dev", "registry", "debug-bundle", "manual"];
/// The commands whose dry runs the brokers validate in full.
const VALIDATED: &str = "broker decommission, broker maintenance, broker recommission, cluster balance, feature downgrade, \
    feature upgrade, log-level, mirror create, mirror reverse, quota delete, quota set, self-test, setting reset, \
    setting set, rack lower, rack restore, topic create, topic purge, topic undelete, role add, role delete, \
    role remove, log scrub";

/// Returns all commands that do something, each with the words that name it.
fn commands() -> Vec<(String, Command)> {
    let mut tree = tree();
    tree.build();
    let (mut found, mut rest) = (Vec::new(), vec![(String::new(), &tree)]);
    while let Some((path, command)) = rest.pop() {
        let below = command.get_subcommands().filter(|below| below.get_name() != "help");
        rest.extend(below.map(|below| (format!("{path} {}", below.get_name()).trim_start().to_owned(), below)));
        if !command.is_subcommand_required_set() {
            found.push((path, command.clone()));
        }
    }
    assert!(found.len() > 90, "{}", found.len());
    found
}

fn has_flag(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|flag| flag.get_long() == Some(name))
}

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    thread_local!(static TREE: std::cell::RefCell<Command> = tree().into());
    let words = ["coreline"].into_iter().chain(line.split(' '));
    Arguments::from_arg_matches(&TREE.with_borrow_mut(|tree| tree.try_get_matches_from_mut(words))?)
}

#[test]
fn the_arguments_are_consistent() {
    tree().debug_assert();
}

#[test]
fn every_command_has_a_description_and_examples_that_parse() {
    for (path, command) in commands() {
        assert!(command.get_about().is_some(), "{path}");
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples: Vec<&str> = help.lines().filter_map(|line| line.strip_prefix("  coreline ")).collect();
        assert!(!examples.is_empty(), "{path}: add an example to examples.rs");
        for example in examples {
            parse(example).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
    let import = tree().find_subcommand("import").and_then(Command::get_long_about).map(ToString::to_string);
    assert!(import.is_some_and(|about| about.contains("run it again to resume")));
}

#[test]
fn every_command_that_changes_something_takes_dry_run() {
    for (path, command) in commands() {
        let is_exempt = READ_ONLY.split(", ").chain(WITHOUT_PREVIEW).any(|known| known == path);
        assert_ne!(has_flag(&command, "dry-run"), is_exempt, "{path}: flatten DryRun into it, or list it in READ_ONLY");
    }
    for line in ["group reset g --all-topics --to-latest --execute", "tune --undo", "cluster balance --cancel"] {
        assert!(parse(&format!("{line} --dry-run")).is_ok(), "{line}");
    }
}

#[test]
fn every_dry_run_is_validated_or_says_what_it_has_not_checked() {
    for (path, _) in commands().into_iter().filter(|(_, command)| has_flag(command, "dry-run")) {
        let is_validated = VALIDATED.split(", ").any(|known| known == path);
        assert_eq!(crate::dry_run::not_checked(&path).is_none(), is_validated, "{path}: add it to NOT_CHECKED");
    }
}

#[test]
fn every_command_with_a_result_can_print_json() {
    // Servers, and commands whose result is a document.
    let without = ["start", "demo", "registry", "manual", "bench table", "bench page"];
    for (path, command) in commands() {
        assert!(has_flag(&command, "json") || without.contains(&path.as_str()), "{path}");
    }
}

#[test]
fn the_file_of_a_node_is_always_given_with_config() {
    for (path, command) in commands() {
        for flag in command.get_arguments().filter(|flag| flag.get_action().takes_values()) {
            let is_file = flag.get_help().is_some_and(|help| help.to_string().contains("configuration file"));
            assert!(!is_file || flag.get_long() == Some("config"), "{path}: {}", flag.get_id());
        }
    }
    assert!(parse("config check a").is_err() && parse("quorum add").is_err());
    assert!(parse("config show a").is_ok() && parse("config show --config a b").is_err());
}

#[test]
fn all_durations_and_sizes_take_units() {
    let durations = ["seconds", "timeout", "warmup", "every", "than", "days", "interval"];
    for (path, command) in commands() {
        for flag in command.get_arguments().filter(|flag| flag.get_action().takes_values()) {
            let has =
                |words: &[&str]| flag.get_long().is_some_and(|name| name.split('-').any(|part| words.contains(&part)));
            let name = flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
            let sample = match name {
                _ if has(&durations) => "1h",
                "DURATION" | "SECONDS" | "MINUTES" | "MS" => "1h",
                "SIZE" | "BYTES" => "1MiB",
                _ if has(&["bytes", "size", "throttle"]) => "1MiB",
                _ => continue,
            };
            let alone = Command::new("alone").arg(Arg::new("value").value_parser(flag.get_value_parser().clone()));
            assert!(
                alone.try_get_matches_from(["alone", sample]).is_ok(),
                "{path}: {} refuses {sample}",
                flag.get_id()
            );
        }
    }
}

#[test]
fn the_help_lists_every_command_once_below_a_task() {
    let help = tree().render_help().to_string();
    let listed: Vec<&str> =
        help.lines().skip_while(|line| *line != "Commands:").take_while(|line| !line.is_empty()).collect();
    for name in tree().get_subcommands().map(Command::get_name) {
        assert_eq!(listed.iter().filter(|line| line.starts_with(&format!("  {name} "))).count(), 1, "{name}: {help}");
    }
    assert!(GROUPS.iter().all(|(heading, _)| listed.contains(&format!(" {heading}").as_str())), "{help}");
}

#[test]
fn numbers_without_a_unit_have_their_usual_one() {
    for (old, new) in [
        ("bench suite --seconds 90", "bench suite --seconds 1m30s"),
        ("bench groups commits --seconds 0.5", "bench groups commits --seconds 500ms"),
        ("bench --topic table --bytes 1024 produce", "bench produce --topic table --bytes 1KiB"),
        ("produce t --timeout 60", "produce t --timeout 1m"),
        ("transaction list --longer-than 2000", "transaction list --longer-than 2s"),
        ("transaction find-hanging --older-than 60", "transaction find-hanging --older-than 1h"),
        ("mirror promote m --timeout 120", "mirror promote m --timeout 2m"),
        ("tls init d --days 14 --host h", "tls init d --days 336h --host h"),
    ] {
        let parsed = |line| format!("{:?}", parse(line).unwrap_or_else(|error| panic!("{line}: {error}")));
        assert_eq!(parsed(old), parsed(new));
    }
}
