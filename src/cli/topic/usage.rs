//! The use of topics in `coreline topic describe`, `list --unused` and `delete --dry-run`.

use crate::CommonArgs;
use crate::table::lines;
use crate::terminal::note;
use coreline_client::in_words::{counted, printable};
use coreline_client::now_ms;
use coreline_client::topic_use::{Use, Uses};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde_json::Value;
use std::iter::once;
use std::time::Duration;

/// The rest of a description is of use during an outage, so a broker that hangs is not waited for long.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The text names this number of groups, clients or topics; JSON has all.
const NAMED_MAX: usize = 20;

/// Asks for the use of topics, and says what may be missing. A failure is no reason to withhold the rest of the output.
pub(super) fn gather(common: &CommonArgs, names: &[String]) -> Uses {
    let gathered = common.access(TIMEOUT).and_then(|access| Uses::gather(&access, names, true));
    let uses = gathered.unwrap_or_else(|why| Uses { failures: once(why.into_message()).gather(), ..Uses::default() });
    // Kafka tells nothing, which needs no warning each time.
    if uses.topics.is_empty() || uses.topics.values().any(|each| each.times.is_some()) {
        uses.failures
            .iter()
            .for_each(|why| note(format_args!("WARNING: groups and clients may be missing: {}", printable(why))));
    }
    uses
}

fn capped(all: impl Iterator<Item = String>) -> Vec<String> {
    let mut all: Vec<String> = all.map(|line| printable(&line)).collect();
    let more = all.len().saturating_sub(NAMED_MAX);
    all.truncate(NAMED_MAX);
    all.extend((more > 0).then(|| format!("and {more} more")));
    all
}

/// Returns the indented lines about a topic.
pub(super) fn text(used: &Use) -> String {
    let mut sections: Vec<_> =
        used.facts().into_iter().map(|(label, fact)| (label.to_lowercase(), vec![fact])).collect();
    let or_none = |found: Vec<String>| if found.is_empty() { vec!["none".to_owned()] } else { found };
    sections.extend(used.times.map(|_| ("groups".to_owned(), or_none(capped(used.group_lines())))));
    sections.extend(used.clients.as_ref().map(|_| ("clients".to_owned(), or_none(capped(used.client_lines())))));
    let labelled = |(label, lines): (String, Vec<String>)| {
        lines
            .into_iter()
            .enumerate()
            .map(move |(at, line)| format!("  {:<12}{line}", if at == 0 { &label } else { "" }))
    };
    lines(sections.into_iter().flat_map(labelled))
}

/// Says who would notice the deletion of a topic.
pub(super) fn note_users(name: &str, used: &Use) {
    let unseen = match (used.times, &used.clients) {
        (None, _) => "\nIts groups and clients are unknown: no broker tells.",
        (_, None) => "\nIts clients, and groups that you may not describe, are left out.",
        _ => "",
    };
    note(format_args!("The use of {name}:\n{}{unseen}", text(used).trim_end()));
}

/// Returns those of the topics that nobody has used for a time. Each comes with its row for JSON.
pub(super) fn unused(common: &CommonArgs, topics: Vec<(String, Value)>, period_ms: i64) -> Result<String, Error> {
    let (names, since_ms) =
        (Vec::from_iter(topics.iter().map(|(name, _)| name.clone())), now_ms().saturating_sub(period_ms));
    let uses = Uses::times(&common.access(TIMEOUT)?, &names)?;
    if let Some(why) = uses.failures.first() {
        return Err(failure!("the use of topics is unknown, because a broker does not tell: {}", printable(why)));
    }
    let (mut rows, mut unused, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    for (name, mut row) in topics {
        let used = &uses.topics[&name];
        let is_unused = used.is_unused_since(since_ms);
        match (is_unused, used.watched_in_words()) {
            (Some(false), _) => continue,
            (Some(true), _) => unused.push(name),
            (None, Some(watched)) => {
                unknown.push(format!("{name}: unknown; not used in the {watched} that it has been watched"))
            }
            (None, None) => unknown.push(format!("{name}: unknown")),
        }
        (row["state"], row["use"]) = (is_unused.map_or("unknown", |_| "unused").into(), used.to_json());
        row["use"]["groups"] = Value::Null;
        rows.push(row);
    }
    if common.json {
        return Ok(format!("{}\n", Value::Array(rows)));
    }
    // Not to standard output, which may be the input of `topic delete`.
    if !unknown.is_empty() {
        let count = counted(unknown.len(), "topic");
        note(format_args!("Not watched for that long: {count}\n  {}", capped(unknown.into_iter()).join("\n  ")));
    }
    Ok(lines(unused))
}
