//! `coreline topic trash`, `undelete` and `purge`: the deleted topics that the cluster still keeps.

use super::deny_acls_on_undelete;
use crate::dry_run::DryRun;
use crate::refusal_wording::refusal;
use crate::table::{lines, table};
use crate::terminal::note;
use crate::units::setting;
use coreline_client::balance::time_in_words;
use coreline_client::in_words::{counted, printable};
use coreline_client::trash::{Undeletion, id_of, problems};
use coreline_client::{Admin, ClusterAccess, groups_blocking_undelete, now_ms};
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::{decode_id, encode_id};
use coreline_formats::protocol::manage_trash::TrashedTopic;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, clap::Args)]
pub(super) struct UndeleteArgs {
    /// The names that the topics had. All of them come back, or none.
    #[arg(required = true)]
    names: Vec<String>,
    /// Another name for the topic, for example because a new topic has the old one.
    #[arg(long = "as", value_name = "NEW", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// If a newer topic has the name, move it to the trash in the same step, with its records.
    #[arg(long)]
    replace: bool,
    /// Use the name of --as although ACLs that denied access to the old name do not apply to it, or a name to which
    /// a running group subscribes, or replace a topic that has another number of partitions.
    #[arg(long)]
    force: bool,
    /// The id of the topic, if the trash has several with its name.
    #[arg(long, value_parser = parse_id)]
    id: Option<TopicId>,
    /// A setting that changes as the topic comes back, such as retention.ms=-1; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Undelete a topic although it has lost records in an unclean election, or retention would delete all of them.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

impl UndeleteArgs {
    /// Returns the names that the topics get.
    fn next_names(&self) -> Vec<&str> {
        self.names.iter().map(|name| self.new_name.as_ref().unwrap_or(name).as_str()).collect()
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct PurgeArgs {
    /// The names that the topics had. A name stands for every topic in the trash that had it.
    #[arg(required_unless_present = "all")]
    names: Vec<String>,
    /// Purge only the topic with this id.
    #[arg(long, value_parser = parse_id)]
    id: Option<TopicId>,
    /// Purge every topic in the trash.
    #[arg(long, conflicts_with_all = ["names", "id"])]
    all: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Parses an id as `topic trash` or `topic describe` prints it.
fn parse_id(text: &str) -> Result<TopicId, Error> {
    let id = decode_id(text).or_else(|| text.parse().ok().map(TopicId)).filter(|id| !id.0.is_nil());
    id.ok_or_else(|| "expected a topic id, as `coreline topic trash` prints it".into())
}

fn span(ms: i64) -> String {
    time_in_words(Duration::from_millis(ms.max(0).unsigned_abs()))
}

/// Returns when a topic expires; `None` if it never does, as in a rehearsal.
fn expiry_ms(topic: &TrashedTopic) -> Option<i64> {
    Some(topic.expires_ms).filter(|ms| *ms < i64::MAX)
}

fn expires(topic: &TrashedTopic, now_ms: i64) -> String {
    expiry_ms(topic).map_or_else(|| "never".to_owned(), |ms| format!("in {}", span(ms.saturating_sub(now_ms))))
}

fn to_json(topic: &TrashedTopic) -> Value {
    json!({ "name": topic.name, "id": id_of(topic), "deleted_ms": topic.deleted_ms, "expires_ms": expiry_ms(topic),
        "partitions": topic.partitions, "offline_partitions": topic.offline_partitions,
        "has_lost_records": topic.has_lost_records, "was_mirrored": topic.was_mirrored })
}

pub(super) fn list(client: &mut Client, as_json: bool) -> Result<String, Error> {
    let (topics, now_ms) = (Admin::new(client).list_trash()?, now_ms());
    if as_json {
        return Ok(format!("{}\n", topics.iter().map(to_json).collect::<Value>()));
    }
    if topics.is_empty() {
        return Ok("The trash is empty.\n".to_owned());
    }
    let row = |topic: &TrashedTopic| {
        vec![
            topic.name.clone(),
            id_of(topic),
            topic.partitions.to_string(),
            format!("{} ago", span(now_ms.saturating_sub(topic.deleted_ms))),
            expires(topic, now_ms),
            problems(topic).join(", "),
        ]
    };
    let rows: Vec<_> = topics.iter().map(row).collect();
    Ok(table(&["TOPIC", "ID", "PARTITIONS", "DELETED", "EXPIRES", "PROBLEMS"], 2..3, &rows))
}

/// Refuses a name that would lose denials, or that gets another history under a running group, or other partitions.
fn check_names(
    client: &mut Client,
    access: &ClusterAccess,
    args: &UndeleteArgs,
    held: &BTreeMap<String, TopicId>,
) -> Result<(), Error> {
    let mut objections = Vec::new();
    if let ([from], Some(to)) = (&args.names[..], &args.new_name) {
        let lost = deny_acls_on_undelete::lost(access, (from, to), []).unwrap_or_else(|why| vec![why.into_message()]);
        lost.iter().for_each(|sentence| note(format_args!("WARNING: {}", printable(sentence))));
        objections.extend((!lost.is_empty()).then(|| format!("{to} may be open to more clients than {from} was")));
    }
    if args.force {
        return Ok(());
    }
    // Any name may have had another topic since the deletion: a purged one leaves no trace.
    objections.extend(groups_blocking_undelete::objection(access, &args.next_names()));
    if !held.is_empty() {
        let trash = Admin::new(client).list_trash()?;
        let newer = client.metadata(Some(&held.keys().map(String::as_str).collect::<Vec<_>>()))?.topics;
        let is_meant = |one: &&TrashedTopic| args.names.contains(&one.name) && args.id.is_none_or(|id| id.0 == one.id);
        for returning in trash.iter().filter(is_meant) {
            let name = args.new_name.as_ref().unwrap_or(&returning.name);
            let count = newer.get(name).map(|topic| topic.leaders.len()).filter(|count| *count > 0);
            objections.extend(count.filter(|count| i32::try_from(*count) != Ok(returning.partitions)).map(|count| {
                format!(
                    "{name} would have {} instead of {count}, so its running producers would send keys to the wrong ones \
                     for minutes. Stop them first",
                    counted(returning.partitions, "partition")
                )
            }));
        }
    }
    if objections.is_empty() { Ok(()) } else { Err(refusal(&objections.join("; "), &["--force"]).into()) }
}

/// Says what an operator should know about a topic that comes back as `name`.
fn note_effects(topic: &TrashedTopic, name: &str) {
    if !problems(topic).is_empty() {
        note(format_args!("WARNING: {name} has {}. See `coreline status`.", problems(topic).join(" and ")));
    }
    if topic.retention_ms >= 0 {
        note(format_args!(
            "The records of {name} keep their timestamps, so retention.ms={} at once deletes any from before {}. Undeleting \
             with --set retention.ms=-1 keeps them.",
            topic.retention_ms,
            crate::restore::expired_before(topic.retention_ms)
        ));
    }
    if topic.was_mirrored {
        note(format_args!(
            "WARNING: {name} was a mirrored topic, and comes back as an ordinary one. Transactions that were open at \
             its source stay open: see `coreline transaction find-hanging`. Restart producers that \
             have run since before this cluster's first mirror: their IDs may equal those of the source."
        ));
    }
}

/// Returns the ids of the topics that have the wanted names now, by name.
fn holders(client: &mut Client, args: &UndeleteArgs) -> Result<BTreeMap<String, TopicId>, Error> {
    let found =
        client.metadata(Some(&args.next_names()))?.topics.into_iter().filter(|(_, topic)| topic.error_code == 0);
    Ok(found.map(|(name, topic)| (name, TopicId(topic.id))).gather())
}

pub(super) fn undelete(
    client: &mut Client,
    access: &ClusterAccess,
    args: &UndeleteArgs,
    as_json: bool,
) -> Result<String, Error> {
    let settings = args.set.iter().map(|one| setting(one).map(|(key, value)| (key.to_owned(), value)));
    let undeletion = Undeletion {
        names: args.names.clone(),
        id: args.id,
        new_name: args.new_name.clone(),
        replaces: args.replace,
        accepts_loss: args.accept_loss,
        settings: settings.collect::<Result<_, _>>()?,
    };
    let replaced = if args.replace { holders(client, args)? } else { BTreeMap::new() };
    check_names(client, access, args, &replaced)?;
    let topics = Admin::new(client).undelete(undeletion, args.dry_run.mode())?;
    let name_of = |topic: &TrashedTopic| args.new_name.as_ref().unwrap_or(&topic.name).clone();
    topics.iter().for_each(|topic| note_effects(topic, &printable(&name_of(topic))));
    for (name, id) in &replaced {
        note(format_args!(
            "The newer {name} {} the trash. To read its records before it expires there, run: coreline topic undelete {name} \
             --id={} --as {name}-newer",
            args.dry_run.words("is now in", "would go to"),
            encode_id(*id)
        ));
    }
    if as_json {
        let row = |topic: &TrashedTopic| {
            let mut row = to_json(topic);
            row["undeleted_as"] = name_of(topic).into();
            row["replaced_id"] = replaced.get(&name_of(topic)).map(|id| encode_id(*id)).into();
            row
        };
        return Ok(format!("{}\n", topics.iter().map(row).collect::<Value>()));
    }
    let verb = args.dry_run.words("undeleted", "would undelete");
    let renamed = args.new_name.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
    Ok(lines(topics.iter().map(|topic| format!("{verb} {}{renamed}", topic.name))))
}

pub(super) fn purge(client: &mut Client, args: &PurgeArgs, as_json: bool) -> Result<String, Error> {
    let mut admin = Admin::new(client);
    let names =
        if args.all { admin.list_trash()?.into_iter().map(|topic| topic.name).collect() } else { args.names.clone() };
    let topics = if names.is_empty() { Vec::new() } else { admin.purge(names, args.id, args.dry_run.mode())? };
    if !topics.is_empty() {
        note(format_args!("If the cluster keeps backups, they still have the records: see `coreline backup purge`."));
    }
    let verb = args.dry_run.words("purged", "would purge");
    let text = lines(topics.iter().map(|topic| format!("{verb} {} with id {}", topic.name, id_of(topic))));
    Ok(crate::json_or_text(as_json, topics.iter().map(to_json).collect(), text))
}

/// Says which of the topics that were just deleted can come back.
pub(super) fn note_kept(client: &mut Client, deleted: &BTreeSet<TopicId>) {
    if deleted.is_empty() {
        return;
    }
    // The deletion has succeeded, even if this broker has no trash.
    let trash = Admin::new(client).list_trash().unwrap_or_default();
    let kept = trash.into_iter().filter(|topic| deleted.contains(&TopicId(topic.id)));
    let periods: Vec<i64> = kept.map(|topic| topic.expires_ms.saturating_sub(topic.deleted_ms)).collect();
    if let Some(shortest) = periods.iter().min() {
        let (topics, period) = (counted(periods.len(), "topic"), span(*shortest));
        note(format_args!("Moved {topics} to the trash for {period}: see `coreline topic undelete` and `purge`."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_in_the_trash_of_a_rehearsal_never_expires() {
        let [later, never] = [5000, i64::MAX].map(|expires_ms| TrashedTopic { expires_ms, ..TrashedTopic::default() });
        assert_eq!([expires(&later, 1000), expires(&never, 1000)], [format!("in {}", span(4000)), "never".to_owned()]);
        assert_eq!([&to_json(&later)["expires_ms"], &to_json(&never)["expires_ms"]], [&json!(5000), &Value::Null]);
    }
}
