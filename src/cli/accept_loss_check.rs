//! Counts the records that a change would delete, for `topic alter`, `setting` and `apply`.
//! `coreline_config::changes_that_delete_records` has the rules.

use crate::refusal_wording::refusal;
use crate::table::joined;
use crate::terminal::note;
use coreline_client::acls::acls_of;
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::counted;
use coreline_client::leaders::Leaders;
use coreline_client::{Admin, ClusterAccess, error_reason, grouped, now_ms};
use coreline_config::Source;
use coreline_config::changes_that_delete_records::{Changes, Cut, KEYS, Log, Sources, decides};
use coreline_config::topic_protection_and_trash::{PROTECTION, is_protected, protected_message};
use coreline_connection::{Client, OffsetSpec};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{PatternKind, ResourceKind};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A message names this many topics.
const NAMED_MAX: usize = 10;
/// Records that expire this soon after the change count, too: nobody could undo it in time.
const SOON_MS: i64 = 60_000;
/// The leader of a new partition is ready within moments.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

/// Stands among the [`Losses`] for the topics that no listing shows to the user.
pub(crate) const HIDDEN: &str = "topics that you may not describe";

/// The topics that would lose records, each with their number; `None` if a leader has not told it.
pub(crate) type Losses = BTreeMap<String, Option<i64>>;

/// Returns the topics whose rules get stricter. Changes `of_brokers` reach all topics. If they are for one broker,
/// the client must be connected to it.
pub(crate) fn cuts(
    client: &mut Client,
    mut of_topics: BTreeMap<String, Changes>,
    of_brokers: (Source, &Changes),
) -> Result<BTreeMap<String, Cut>, Error> {
    let matters = |changes: &Changes| changes.keys().any(|key| decides(key));
    let reaches_all = matters(of_brokers.1);
    if reaches_all {
        client.metadata(None)?.topics.into_keys().for_each(|name| _ = of_topics.entry(name).or_default());
    }
    let names = of_topics.iter().filter(|(_, changes)| reaches_all || matters(changes)).map(|(name, _)| name.as_str());
    let mut cuts = BTreeMap::new();
    Admin::new(client).settings_of_topics(&names.collect::<Vec<_>>(), Some(&KEYS), |name, settings| {
        let synonyms = settings.iter().flat_map(|setting| &setting.synonyms);
        let values =
            synonyms.filter_map(|one| Some(((one.name.to_string(), one.source), one.value.as_ref()?.to_string())));
        let before = Sources(values.gather());
        let cut = of_topics.get(name).and_then(|changes| before.cut_by(changes, of_brokers));
        cuts.extend(cut.map(|cut| (name.to_owned(), cut)));
    })?;
    Ok(cuts)
}

/// Returns false if the cluster can have topics that the user may not describe, and that [`cuts`] therefore misses.
///
/// Metadata refuses such a name whether or not it has a topic. Names that match the same ACLs fare alike, so one of each kind is tried.
pub(crate) fn sees_all_topics(client: &mut Client) -> Result<bool, Error> {
    let all = match Admin::new(client).describe_acls(&BTreeSet::new(), error_reason) {
        Err(error) if error.has_code(ErrorCode::SecurityDisabled) => return Ok(true),
        Err(error) if error.has_code(ErrorCode::ClusterAuthorizationFailed) => return Ok(false),
        all => all?,
    };
    // No topic has a tilde, so such a name matches only prefixes and the wildcard.
    let mut names: BTreeSet<String> = std::iter::once("~".to_owned()).gather();
    for acl in acls_of(&all).filter(|acl| acl.resource == ResourceKind::Topic) {
        names.insert(if acl.pattern == PatternKind::Prefixed { acl.name + "~" } else { acl.name });
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let topics = client.metadata(Some(&names))?.topics;
    Ok(topics.values().all(|topic| topic.error_code != ErrorCode::TopicAuthorizationFailed.code()))
}

/// Asks the leaders how many records the cuts put at risk.
pub(crate) fn count(access: &ClusterAccess, cuts: &BTreeMap<String, Cut>) -> Result<Losses, Error> {
    if cuts.is_empty() {
        return Ok(Losses::new());
    }
    let mut leaders = Leaders::connect(&access.servers, &access.options)?;
    let (partitions, starts) = log_starts(&mut leaders, &cuts.keys().map(String::as_str).collect::<Vec<_>>())?;
    let reached: Vec<TopicPartition> = starts.keys().cloned().collect();
    let cut_of = |at: &TopicPartition| cuts.get(&at.0).copied().unwrap_or(Cut::ALL);
    let ends = leaders.offsets(&reached, OffsetSpec::Latest, false).known();
    let sized: Vec<TopicPartition> = reached.iter().filter(|at| cut_of(at).bytes.is_some()).cloned().collect();
    let (sizes, mut young) = (leaders.sizes(&sized).known(), BTreeMap::new());
    for (age_ms, some) in grouped(reached.iter().filter_map(|at| Some((cut_of(at).age_ms?, at.clone())))) {
        let since = OffsetSpec::At((now_ms() + SOON_MS).saturating_sub(age_ms).max(0));
        young.extend(leaders.offsets(&some, since, false).known());
    }
    let records = |at: &TopicPartition| {
        let first_young = young.get(at).copied().filter(|offset| *offset >= 0);
        let bytes = sizes.get(at).map(|size| size.local.saturating_add(size.remote.unwrap_or(0)));
        Some(cut_of(at).records(Log { start: *starts.get(at)?, end: *ends.get(at)?, first_young, bytes }))
    };
    let by_topic = grouped(partitions.iter().map(|at| (at.0.as_str(), records(at))));
    let sum = |name: &str| by_topic.get(name)?.iter().try_fold(0_i64, |sum, one| Some(sum.saturating_add((*one)?)));
    Ok(cuts.keys().map(|name| (name.clone(), sum(name))).filter(|(_, records)| *records != Some(0)).gather())
}

/// Refuses losses unless they are accepted, and then prints them.
pub(crate) fn check_accepted(client: &mut Client, losses: &Losses, is_accepted: bool) -> Result<(), Error> {
    if losses.is_empty() {
        return Ok(());
    }
    let named = losses.iter().take(NAMED_MAX).map(|(name, records)| in_words(name, *records));
    let more =
        (losses.len() > NAMED_MAX).then(|| format!("affects {}", counted(losses.len() - NAMED_MAX, "further topic")));
    let what = format!("this change {}", joined(named.chain(more), ", and "));
    // The controller refuses it for a protected topic, so the flag would be the wrong advice.
    let (names, mut protected) = (Vec::from_iter(losses.keys().map(String::as_str)), None);
    Admin::new(client).settings_of_topics(&names, Some(&[PROTECTION]), |name, settings| {
        let values = settings.iter().filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
        if is_protected(&values.gather()) {
            protected.get_or_insert_with(|| protected_message(name));
        }
    })?;
    if let Some(why) = protected {
        return Err(failure!("{what}; nothing was changed. {why}"));
    }
    if !is_accepted {
        return Err(refusal(&what, &["--accept-loss"]).into());
    }
    note(format_args!("WARNING: {what}."));
    Ok(())
}

type Offsets = BTreeMap<TopicPartition, i64>;

/// Returns the partitions of topics, and the log start offsets of those whose leaders respond.
fn log_starts(leaders: &mut Leaders, names: &[&str]) -> Result<(Vec<TopicPartition>, Offsets), Error> {
    let mut attempt = 1;
    loop {
        let topics = leaders.refresh(Some(names))?.topics.iter();
        let partitions: Vec<TopicPartition> = topics
            .flat_map(|(name, topic)| (0..).zip(&topic.leaders).map(|(index, _)| (name.clone(), index)))
            .collect();
        let starts = leaders.offsets(&partitions, OffsetSpec::Earliest, false);
        let may_pass = starts.partitions.values().any(|start| start.as_ref().is_err_and(Error::is_transient));
        if !may_pass || starts.unanswered.is_some() || attempt == ATTEMPTS {
            return Ok((partitions, starts.known()));
        }
        attempt += 1;
        std::thread::sleep(PAUSE);
    }
}

/// Returns a loss in words, such as `deletes up to 100 records of orders`.
pub(crate) fn in_words(topic: &str, records: Option<i64>) -> String {
    match records {
        Some(records) => format!("deletes up to {} of {topic}", counted(records, "record")),
        None => format!("may delete records of {topic}, which could not be counted"),
    }
}
