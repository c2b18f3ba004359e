//! Checks the links of README, changelog and manual: to files, to headings, and source paths in code style. In all
//! other files, checks the names of scripts, and the sections that messages, alerts and comments name.

use super::{TOP_LEVEL, report, root, walk};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Text in code style that begins with one of these is a path, which must exist.
const PATHS: [&str; 5] = ["src/", "io/", "shards/", "bench/", "scripts/"];

/// The table of contents of the manual. Repository browsers show a file of this name below the list of its directory.
const INDEX: &str = "README.md";

struct Page {
    path: PathBuf,
    /// The text of the page, without fenced blocks.
    text: String,
}

impl Page {
    fn read(path: PathBuf) -> Self {
        let text = fs::read_to_string(&path).expect("a readable page");
        Self { path, text: without_blocks(&text) }
    }

    fn is_in_manual(&self) -> bool {
        self.path.parent().is_some_and(|dir| dir.ends_with("src/docs"))
    }

    fn name(&self) -> String {
        self.path.strip_prefix(root()).unwrap_or(&self.path).display().to_string()
    }
}

fn without_blocks(text: &str) -> String {
    let (mut out, mut inside) = (String::new(), false);
    for line in text.lines() {
        let fence = line.trim_start().starts_with("```");
        inside ^= fence;
        if !inside && !fence {
            out.push_str(line);
        }
        out.push('\n');
    }
    out
}

fn pages() -> Vec<Page> {
    let mut pages: Vec<PathBuf> = vec![root().join("README.md"), root().join("CHANGELOG.md")];
    let docs = fs::read_dir(root().join("src/docs")).expect("the manual").flatten().map(|e| e.path());
    pages.extend(docs.filter(|p| p.extension().is_some_and(|e| e == "md")));
    pages.sort();
    pages.into_iter().map(Page::read).collect()
}

/// Returns the text between backticks, line by line.
fn code_spans(text: &str) -> Vec<&str> {
    text.lines().flat_map(|line| line.split('`').skip(1).step_by(2)).collect()
}

fn without_code(text: &str) -> String {
    let plain = |line: &str| line.split('`').step_by(2).collect::<Vec<_>>().join("·");
    text.lines().map(|line| plain(line) + "\n").collect()
}

/// Returns the text after each `open`, up to the next `close`.
fn between<'a>(text: &'a str, open: &str, close: char) -> Vec<&'a str> {
    text.match_indices(open).filter_map(|(at, _)| text[at + open.len()..].split(close).next()).collect()
}

/// Returns the label and the target of each `[label]: target`.
fn definitions(text: &str) -> Vec<(&str, &str)> {
    text.lines()
        .filter_map(|line| line.strip_prefix('[')?.split_once("]:"))
        .map(|(label, target)| (label, target.trim()))
        .collect()
}

/// Returns the anchor of a heading, as GitHub makes it.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    kept.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c)).map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn anchors(text: &str) -> BTreeSet<String> {
    text.lines().filter(|l| l.starts_with('#')).map(|l| anchor(l.trim_start_matches('#'))).collect()
}

/// Returns the reason why a link on `page` is dead; `None` if the link works.
fn dead(page: &Page, target: &str) -> Option<String> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }
    let (file, fragment) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.path.clone() } else { page.path.parent().unwrap_or(Path::new("")).join(file) };
    if !path.exists() {
        return Some(format!("{}: a link to {target}, which does not exist", page.name()));
    }
    let known = |path: PathBuf| anchors(&Page::read(path).text).contains(fragment);
    (!fragment.is_empty() && !known(path)).then(|| format!("{}: a link to {target}: no such heading", page.name()))
}

fn problems_of(page: &Page) -> Vec<String> {
    let mut problems = Vec::new();
    let plain = without_code(&page.text);
    let defined = definitions(&plain);
    let inline = between(&plain, "](", ')');
    problems.extend(inline.iter().chain(defined.iter().map(|(_, t)| t)).filter_map(|t| dead(page, t)));
    for label in between(&plain, "][", ']') {
        if !defined.iter().any(|(known, _)| *known == label) {
            problems.push(format!("{}: [{label}] is used, but not defined at the end of the page", page.name()));
        }
    }
    for span in code_spans(&page.text) {
        let path = span.split([' ', ':']).next().unwrap_or_default();
        let is_path = PATHS.iter().any(|p| path.starts_with(p))
            && path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
        if is_path && !root().join(path).exists() {
            problems.push(format!("{}: names {path}, which does not exist", page.name()));
        }
    }
    problems
}

#[test]
fn no_link_of_a_page_is_dead() {
    report(&pages().iter().flat_map(problems_of).collect::<Vec<_>>());
}

/// Returns the paths of scripts in a text, also in code blocks and comments.
fn named_scripts(text: &str) -> impl Iterator<Item = &str> {
    let begins_word = |at: &usize| !text[..*at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
    text.match_indices("scripts/").map(|(at, _)| at).filter(begins_word).map(|at| {
        let mut words = text[at..].split(|c: char| !c.is_ascii_lowercase() && !"./-".contains(c));
        words.next().unwrap_or_default().trim_end_matches('.')
    })
}

fn all_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in TOP_LEVEL.iter().chain(&[".cargo", ".ci"]).map(|name| root().join(name)) {
        if path.is_dir() { walk(&path, &mut files) } else { files.push(path) }
    }
    files
}

/// Returns each `PAGE.md#ANCHOR` in a text.
fn named_sections(text: &str) -> impl Iterator<Item = &str> {
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
    text.match_indices(".md#").filter_map(move |(at, mark)| {
        let start = text[..at].trim_end_matches(is_part).len();
        let end = text.len() - text[at + mark.len()..].trim_start_matches(is_part).len();
        (start < at).then(|| &text[start..end])
    })
}

#[test]
fn every_section_that_a_message_or_an_alert_names_exists() {
    let index = Page::read(root().join("src/docs").join(INDEX));
    let (mut named, mut problems) = (0, Vec::new());
    // The links of pages are checked above, and this file has examples of dead ones.
    for file in all_files().iter().filter(|f| f.extension().is_none_or(|e| e != "md") && !f.ends_with("tidy/links.rs"))
    {
        for section in named_sections(&fs::read_to_string(file).unwrap_or_default()) {
            named += 1;
            if dead(&index, section).is_some() {
                problems.push(format!("{}: names {section}, which the manual lacks", file.display()));
            }
        }
    }
    assert!(named > 40, "only {named} sections were found");
    let alerts = fs::read_to_string(root().join("scripts/prometheus-alerts.yml")).expect("the alert rules");
    let without = alerts.split("- alert: ").skip(1).filter(|rule| named_sections(rule).next().is_none());
    problems.extend(without.filter_map(|rule| Some(format!("the alert {} names no section", rule.lines().next()?))));
    report(&problems);
}

/// Many scripts run only in `scripts/test --long`, where a wrong name would show late.
#[test]
fn every_script_that_is_named_exists() {
    let (mut named, mut problems) = (0, Vec::new());
    for file in all_files() {
        // Binary files name no scripts.
        let text = fs::read_to_string(&file).unwrap_or_default();
        for script in named_scripts(&text) {
            named += 1;
            if !root().join(script).exists() {
                problems.push(format!("{}: names {script}, which does not exist", file.display()));
            }
        }
    }
    assert!(named > 100, "only {named} names of scripts were found");
    report(&problems);
}

#[test]
fn every_page_is_in_the_table_of_contents() {
    let index = Page::read(root().join("src/docs").join(INDEX));
    let listed = between(&index.text, "][", ']');
    let mut problems = Vec::new();
    for page in pages().iter().filter(|p| p.is_in_manual()) {
        let file = page.path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if file != INDEX && !listed.contains(&file) {
            problems.push(format!("{}: add it to {}", page.name(), index.name()));
        }
    }
    report(&problems);
}

#[test]
fn dead_links_are_found() {
    let page = |text: &str| Page { path: root().join("src/docs/architecture.md"), text: without_blocks(text) };
    let count = |text: &str| problems_of(&page(text)).len();
    assert_eq!(count("[a][cores.md]\n\n[cores.md]: cores.md\n"), 0);
    assert_eq!(count("[a][cores.md]\n"), 1, "no definition");
    assert_eq!(count("[cores.md]: core.md\n"), 1, "no file");
    assert_eq!(count("[x]: cores.md#connection-steering\n"), 0);
    assert_eq!(count("[x]: cores.md#steering\n"), 1, "the other page does not have this heading");
    assert_eq!(count("[a](../../README.md) [b](README.txt)\n"), 1, "inline");
    assert_eq!(count("[a](https://example.org/x.md) `[a](b.md)`\n```text\n[a](b.md)\n```\n"), 0);
    assert_eq!(count("# One thing\n[x]: #one-thing\n"), 1, "the file does not have this heading");
    assert_eq!(count("`src/main.rs` `src/no.rs` `src/{a,b}`\n"), 1);
    assert_eq!(anchor(" The `log`: one, two"), "the-log-one-two");
}
