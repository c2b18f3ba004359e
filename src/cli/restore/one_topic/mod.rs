//! `coreline restore --topic`: copies one topic from a backup into a running cluster. It only reads the object store.
//!
//! ```text
//! 1. create    the new topic, with a setting that names the backup. Clients cannot use it, and a repeated run continues it
//! 2. set       the positions of groups. Until then, that setting has a suffix, for which their members wait
//! 3. copy      each partition, from the end that its leader reports
//! 4. remove    the setting
//! ```

mod copy;
mod group_offsets;
mod plan;
mod retention;
mod rights;
mod same_name_warnings;
mod source;
mod target;

use super::backup_selection::{Choice, NO_BACKUP, earlier_backup, when};
use super::{RestoreArgs, choose_unchanged};
use crate::refusal_wording::refusal;
use crate::table::{joined, shell_word};
use crate::terminal::note;
use crate::topic::deny_acls_on_undelete;
use coreline_backup::{Archive, Backup, Name, incarnation_index};
use coreline_client::groups_blocking_undelete;
use coreline_client::in_words::{not_found, printable};
use coreline_client::topic_changes::Mode;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::{AWAITS_POSITIONS, is_restoring};
use coreline_config::backup::RESTORING_FROM;
use coreline_config::changes_that_delete_records::KEYS;
use coreline_config::tiering::{ENABLE, is_enabled};
use coreline_config::topic_protection_and_trash::PROTECTION;
use coreline_config::{TOPIC_KEYS, topic_key};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_tiering::{Bucket, Origin};
use group_offsets::Position;
use plan::TopicPlan;
use retention::Expiry;
use source::Source;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use target::Target;

/// Longer than a leader waits for its followers.
const TIMEOUT: Duration = Duration::from_secs(60);

type Settings = BTreeMap<String, String>;

/// Finds a topic by its name, or else the last one that had this name before it went to the trash.
fn find<'a>(image: &'a ClusterImage, name: &str) -> Option<&'a TopicImage> {
    let trashed = image.trash().filter(|(topic, trashed)| &*trashed.name == name || &*topic.name == name);
    let last = trashed.max_by_key(|(_, trashed)| trashed.at_ms).map(|(topic, _)| topic);
    image.topic(name).map(|topic| &**topic).or(last)
}

/// Returns the backup that the flags name. By default, that is the one that an earlier run has begun, or the last one with the topic.
async fn choose(
    args: &RestoreArgs,
    archive: &Archive,
    topic: &str,
    begun: Option<Name>,
) -> Result<(Choice, Backup), Error> {
    let (head, _) = archive.head().await?.ok_or(NO_BACKUP)?;
    let has_topic = |backup: &Backup| backup.image().is_ok_and(|image| find(&image, topic).is_some());
    if let Some(name) = begun
        && let Err(why) = archive.backup(name).await?
    {
        return Err(failure!(
            "the restore has begun from backup {name}, which is no longer kept: {why}. Delete the new topic, and restore it again"
        ));
    }
    let selection = begun.filter(|_| !args.selection.is_given()).map_or(args.selection, Into::into);
    let chosen = choose_unchanged(archive, &head, &selection).await?;
    if args.selection.is_given() || has_topic(&chosen.1) {
        return Ok(chosen);
    }
    // The points are few. After the last one with the topic, only the backups up to the next point can have it.
    let (mut names, points) = (archive.names().await?, head.additions.kept.points.iter().map(|point| point.index));
    if let Some((found, _)) = earlier_backup(archive, &points.clone().gather(), has_topic).await? {
        let next = points.filter(|point| *point > found.index).min();
        names.retain(|name| next.is_none_or(|next| *name < next));
    }
    match earlier_backup(archive, &names, has_topic).await? {
        Some((latest, _)) => choose_unchanged(archive, &head, &latest.index.into()).await,
        None => Err(failure!("{} in any backup", not_found("topic", topic))),
    }
}

/// Returns the settings of the new topic, but for those that it inherits.
fn own_settings(topic: &TopicImage, changes: &Settings) -> Settings {
    // Throttles name the brokers of the old replicas.
    let is_copied = |name: &str| topic_key(name).is_ok() && !name.ends_with(".throttled.replicas");
    let mut settings = topic.configs.clone();
    settings.retain(|name, _| is_copied(name));
    settings.extend(changes.clone());
    settings
}

/// Returns the defaults that decided which records a topic kept in a backup, and that the new topic would not get.
fn lost_defaults(backup: &Backup, own: &Settings, effective: &Settings) -> Settings {
    let keys = TOPIC_KEYS.iter().filter(|key| KEYS.contains(&key.key.name) && !own.contains_key(key.key.name));
    let lost = keys.filter_map(|key| {
        let before = backup.details.as_ref()?.defaults.get(key.synonyms.first()?.0)?;
        (effective.get(key.key.name) != Some(before)).then(|| (key.key.name.to_owned(), before.clone()))
    });
    lost.gather()
}

/// Finds the topic in the chosen backup, and checks that it can be restored.
fn restorable<'a>(old: &'a ClusterImage, choice: &Choice, from: &str) -> Result<&'a TopicImage, Error> {
    let topic = find(old, from)
        .ok_or_else(|| failure!("{} in the backup of {}", not_found("topic", from), when(choice.latest.time_ms)))?;
    let (from, backup) = (printable(from), choice.latest.index);
    if choice.deleted.contains(&topic.id) {
        return Err(failure!("topic {from} was purged from the backups"));
    }
    if is_restoring(topic) {
        return Err(failure!("topic {from} was itself being restored in backup {backup}: choose another one"));
    }
    Ok(topic)
}

/// The topic that a run creates, or continues.
struct NewTopic {
    /// Its numbers of partitions and replicas.
    shape: (usize, usize),
    /// The value of [`RESTORING_FROM`], without [`AWAITS_POSITIONS`].
    mark: String,
    /// That value as an earlier run has left it.
    begun: Option<String>,
    /// Its settings; if it exists, those that change.
    settings: Settings,
    /// All settings, including those that it inherits.
    effective: Settings,
}

impl NewTopic {
    /// Has the cluster check the topic.
    fn prepare(
        args: &RestoreArgs,
        target: &mut Target,
        (backup, topic): (&Backup, &TopicImage),
        (mark, begun): (String, Option<String>),
    ) -> Result<Self, Error> {
        let change = |text: &String| crate::units::setting(text).map(|(name, value)| (name.to_owned(), value));
        let mut changes: Settings = args.set.iter().map(change).try_gather()?;
        changes.remove(RESTORING_FROM);
        let mut settings = own_settings(topic, &changes);
        let shape = (topic.partitions.len(), replicas_of(topic).min(target.brokers));
        let mut effective;
        if begun.is_some() {
            // Release 0.4.0 sets the protection last.
            settings.retain(|name, _| changes.contains_key(name) || name == PROTECTION);
            target.change(&settings, Mode::ValidateOnly)?;
            effective = target.settings()?;
        } else {
            settings.insert(RESTORING_FROM.to_owned(), mark.clone() + AWAITS_POSITIONS);
            effective = target.create(shape, &settings, Mode::ValidateOnly)?;
            settings.extend(lost_defaults(backup, &settings, &effective));
        }
        effective.extend(settings.clone());
        if target.is_rehearsal && is_enabled(&effective) {
            return Err(failure!(
                "the cluster is a rehearsal, which cannot upload the records of a tiered topic. Add --set {ENABLE}=false"
            ));
        }
        Ok(Self { shape, mark, begun, settings, effective })
    }

    fn awaits_positions(&self) -> bool {
        self.begun.as_ref().is_none_or(|begun| begun.ends_with(AWAITS_POSITIONS))
    }
}

fn replicas_of(topic: &TopicImage) -> usize {
    topic.partitions.first().map_or(1, |partition| partition.target().count())
}

/// Names the permissions that the user lacks to set these positions.
fn missing_rights(target: &Target, positions: &[Position], to: &str) -> Result<Option<String>, Error> {
    let (mut client, mut missing) = (target.client()?, BTreeSet::new());
    for position in positions {
        missing.extend(rights::missing_for_group(&mut client, &position.group, to)?);
    }
    Ok((!missing.is_empty()).then(|| {
        format!("groups would lose their positions, because these permissions are missing: {}", joined(missing, "; "))
    }))
}

pub(super) async fn run(args: &RestoreArgs, (from, to): (&str, &str), store: (&Bucket, &Archive)) -> Result<(), Error> {
    crate::dry_run::check_not_internal(to)?;
    let access = args.common.access(TIMEOUT)?;
    let mut target = Target::connect(args.common.access(TIMEOUT)?, to)?;
    let begun = target.begun_from()?;
    let begun_backup = begun.as_ref().and_then(|mark| Name::parse(mark.split_once('/')?.0));
    let (choice, backup) = choose(args, store.1, from, begun_backup).await?;
    let (old, name) = (backup.image()?, choice.latest.index);
    let topic = restorable(&old, &choice, from)?;
    let mark = format!("{name}/{}", topic.id);
    if let Some(begun) = begun.as_ref().filter(|begun| begun.trim_end_matches(AWAITS_POSITIONS) != mark) {
        let (to, begun) = (printable(to), printable(begun));
        return Err(failure!(
            "topic {to} is being restored from {begun}, not from {mark}. Delete it, or choose another name"
        ));
    }
    let is_guessed = !args.selection.is_given() && begun.is_none();
    let namesakes =
        if is_guessed { same_name_warnings::warnings(store.1, from, (name, topic.id)).await? } else { Vec::new() };
    let new = NewTopic::prepare(args, &mut target, (&backup, topic), (mark, begun))?;
    let sources =
        Source::of_topic(store, (Origin::new(incarnation_index(&old), &old, topic.id), &backup), topic).await?;
    let expiry = Expiry::of(&sources, &new.effective).await?;
    let (positions, unread) = match new.awaits_positions() && !args.no_groups {
        true => group_offsets::read((store.1, &backup), (&old, topic), &sources).await?,
        false => Default::default(),
    };
    let (missing, had_replicas) = (missing_rights(&target, &positions, to)?, replicas_of(topic));
    let fewer = (new.shape.1 < had_replicas)
        .then(|| format!("the topic had {had_replicas} replicas, but the cluster has fewer brokers"));
    let mut warnings = namesakes.clone();
    warnings.extend(choice.losses.iter().map(|loss| format!("this lacks {loss}")));
    warnings.extend([choice.warning.clone(), fewer, unread.clone(), missing.clone()].into_iter().flatten());
    let had_name = topic.trashed.as_ref().map_or(&topic.name, |trashed| &trashed.name);
    let lost_denials = deny_acls_on_undelete::lost(&access, (had_name, to), old.security.acls.iter())
        .unwrap_or_else(|why| vec![why.into_message()]);
    let mut objections = Vec::from_iter(
        (!lost_denials.is_empty()).then(|| format!("{to} may be open to more clients than {had_name} was")),
    );
    warnings.extend(lost_denials);
    // Once the topic exists, its consumers wait for it.
    let running = new.begun.is_none().then(|| groups_blocking_undelete::objection(&access, &[to])).flatten();
    warnings.extend(running.clone());
    objections.extend(running);
    warnings.extend(expiry.warnings.clone());
    let (sources, positions) = (&sources[..], &positions[..]);
    let plan = TopicPlan { choice: &choice, topic, to, new: &new, sources, positions, expiry, warnings };
    // A restore goes on even if its plan cannot be printed.
    let _ = crate::finish(Ok((if args.common.json { plan.json() } else { plan.text() }, true)));
    if !args.execute {
        if !args.dry_run.is_on {
            let which = if namesakes.is_empty() { "" } else { " the newest topic of this name" };
            note(format_args!(
                "\nNothing was changed. To restore{which}, repeat the command with --backup {name} --execute."
            ));
        }
        return Ok(());
    }
    let loses_records = !choice.losses.is_empty() || sources.iter().any(|source| !source.losses.is_empty());
    if loses_records && !args.accept_loss {
        return Err(refusal(super::WOULD_LOSE, &["--accept-loss"]).into());
    }
    // A group without a position skips its backlog by default.
    if let Some(unread) = unread.filter(|_| !args.accept_loss) {
        return Err(refusal(&unread, &["--accept-loss"]).into());
    }
    if !namesakes.is_empty() {
        let what = "this restores the newest of several topics with this name, and the plan names the others";
        return Err(refusal(what, &["--backup", &name.to_string()]).into());
    }
    if let Some(missing) = missing {
        return Err(refusal(&missing, &["--no-groups"]).into());
    }
    if !objections.is_empty() && !args.force {
        return Err(refusal(&objections.join("; "), &["--force"]).into());
    }
    if !plan.expiry.warnings.is_empty() && !args.accept_loss {
        return Err(refusal(&plan.expiry.warnings.join("; "), &["--accept-loss"]).into());
    }
    if args.dry_run.is_on { Ok(()) } else { carry_out(&plan, target, args).await }
}

async fn carry_out(plan: &TopicPlan<'_>, mut target: Target, args: &RestoreArgs) -> Result<(), Error> {
    let TopicPlan { new, to, .. } = plan;
    if new.begun.is_none() {
        target.create(new.shape, &new.settings, Mode::Apply)?;
    } else {
        target.change(&new.settings, Mode::Apply)?;
    }
    let fill = async {
        if new.awaits_positions() {
            let refused = target.set_positions(plan.positions)?;
            if let Some((Position { group, .. }, why)) = refused.first().filter(|_| !args.force) {
                return Err(failure!(
                    "the position of group {} cannot be set: {}. Stop its consumers, or add --force to go on without it",
                    printable(group),
                    why.trim_end_matches('.')
                ));
            }
            refused.iter().for_each(|(position, why)| note_refused(position, to, why));
            target.mark(Some(&new.mark))?;
        }
        copy::partitions(&target, plan.sources, args.accept_loss).await?;
        target.mark(None)
    };
    let to = printable(to);
    fill.await.map_err(|why| {
        let advice = "Repeat the command, or delete the topic";
        why.reworded(|why| format!("{why}\nTopic {to} is incomplete, and clients cannot use it. {advice}"))
    })?;
    note(format_args!("Topic {to} is restored."));
    Ok(())
}

fn note_refused(Position { group, places, .. }: &Position, topic: &str, why: &str) {
    note(format_args!(
        "WARNING: the position of group {} is not restored: {}. After the restore, stop its consumers, and run:",
        printable(group),
        why.trim_end_matches('.')
    ));
    let group = printable(&shell_word(group));
    for (index, place) in places {
        note(format_args!(
            "  coreline group reset {group} --topic {topic}:{index} --to-offset {} --execute",
            place.offset
        ));
    }
}
