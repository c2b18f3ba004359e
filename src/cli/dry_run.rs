//! `--dry-run`, the flag of every command that changes something. A dry run refuses what the command would refuse, as far
//! as it can know that, and names the rest.

use crate::terminal::note;
use coreline_client::groups::Groups;
use coreline_client::mirrors::describe;
use coreline_client::refused_with_reason;
use coreline_client::topic_changes::Mode;
use coreline_cluster::controller::mirrors::read_only_message;
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::{OFFSETS_TOPIC, STATE_TOPIC};
use coreline_formats::{Error, failure};

/// What the dry runs of commands cannot check, because the API has no way to validate a request, or because only the change
/// itself shows it. The first entry with which a command begins applies. A test lists the commands that need none.
const NOT_CHECKED: &[(&str, &str)] = &[
    ("acl add", "the Alter permission on the cluster, and whether the broker accepts the names and hosts"),
    ("acl remove", "the Alter permission on the cluster"),
    ("apply", "the permissions to delete topics and to reassign partitions, and changes that depend on other changes"),
    ("backup create", "the Alter permission on the cluster, and whether a backup can complete"),
    ("backup", "the checksums of records, and whether the object store can be written"),
    ("bench", "whether the cluster accepts the load"),
    ("cluster init", "whether the directory can be written"),
    (
        "consume",
        "the Read permission on a group, and what its other members take; a share group skips finished records",
    ),
    ("disk drain", "the Alter permission on the cluster, and whether the replicas can be read and copied"),
    ("group redrive", "whether the partitions have room for the records now"),
    ("group", "the permission to change the group, and subscriptions without assigned partitions"),
    ("import", "the checksums of records, and whether the directories can be written"),
    ("log compact", "the permission to compact the topic"),
    ("log salvage", "whether the directory can be written"),
    ("log stray", "whether the directory can be written"),
    (
        "mirror alter",
        "the Alter permission on the cluster, patterns, names to forget, and a new address with its credentials",
    ),
    ("mirror promote", "the Alter permission on the cluster, and whether the groups have been used in this cluster"),
    ("mirror copy-back", "the permissions to write to the source, and whether it accepts the records"),
    ("mirror pause", "the Alter permission on the cluster"),
    ("mirror resume", "the Alter permission on the cluster"),
    ("mirror delete", "the Alter permission on the cluster, and delete.topic.enable"),
    ("partition move", "the Alter permission on the cluster, and whether the other replicas allow a move now"),
    (
        "produce",
        "the Write permission, the sizes, timestamps and schemas of records, and whether a topic may be created",
    ),
    ("quorum recover", "whether the directory can be written"),
    ("quorum", "the Alter permission on the cluster, and whether the controllers are ready for the change"),
    ("reassignment", "the permissions for the change, and whether the controller accepts it"),
    (
        "restore",
        "the checksums of records, and whether the directories, the object store or the new topic can be written",
    ),
    ("schema", "whether the change can be written to the topic _schemas"),
    ("storage", "whether the directories can be written"),
    ("tier", "whether the object store can be written"),
    ("tls", "whether the directory can be written"),
    ("topic alter", "the permission to reassign partitions, which only --replication-factor needs"),
    ("topic delete-records", "the Delete permission on the topic"),
    ("topic delete", "the Delete permission on the topic, and delete.topic.enable"),
    ("transaction", "the permission to abort the transaction"),
    ("tune", "whether the kernel accepts the values"),
    ("user disconnect", "whether the user can authenticate again"),
    ("user", "the Alter permission on the cluster, and whether the broker accepts the credential"),
];

/// Returns what the dry run of a command, such as `topic delete`, does not check.
pub(crate) fn not_checked(command: &str) -> Option<&'static str> {
    NOT_CHECKED.iter().find(|(words, _)| format!("{command} ").starts_with(&format!("{words} "))).map(|(_, what)| *what)
}

/// Makes a command print what it would do. It wins over `--execute`, `--yes` and `--apply`, so that it can be added to any
/// command line.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct DryRun {
    /// Check the command and print what it would do, without changing anything.
    #[arg(id = "dry_run", long = "dry-run")]
    pub(crate) is_on: bool,
}

impl DryRun {
    /// Returns whether the broker makes a change or only validates it, for the APIs that can do both.
    pub(crate) const fn mode(self) -> Mode {
        if self.is_on { Mode::ValidateOnly } else { Mode::Apply }
    }

    /// Returns the words for what was done, or for what would be.
    pub(crate) const fn words<'a>(self, done: &'a str, planned: &'a str) -> &'a str {
        if self.is_on { planned } else { done }
    }

    /// Fails if some deletions have `failed`. The message also names the others, which cannot be taken back.
    pub(crate) fn check_deletions<'a>(
        self,
        done: impl Iterator<Item = &'a String>,
        failed: &[String],
    ) -> Result<(), Error> {
        self.check_changes(("deleted", "would delete"), done, failed)
    }

    /// Fails if some changes have `failed`. The message also names the others, after one of the [words](Self::words).
    pub(crate) fn check_changes<'a>(
        self,
        (made, planned): (&str, &str),
        done: impl Iterator<Item = &'a String>,
        failed: &[String],
    ) -> Result<(), Error> {
        let done: Vec<_> = done.map(String::as_str).collect();
        match (failed, &done[..]) {
            ([], _) => Ok(()),
            (_, []) => Err(failed.join("; ").into()),
            _ => Err(failure!("{}; {} {}", failed.join("; "), self.words(made, planned), done.join(", "))),
        }
    }

    /// Makes a change, unless this is a dry run.
    pub(crate) fn or_else<E>(self, change: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if self.is_on { Ok(()) } else { change() }
    }
}

/// Returns false if the cluster has no groups yet. A dry run must then ask for no coordinator: that creates the offsets topic.
pub(crate) fn has_groups(groups: &mut Groups) -> Result<bool, Error> {
    // A user may see groups, but not their topic.
    Ok(groups.partitions(OFFSETS_TOPIC)?.is_some() || !groups.list(&[], &[])?.is_empty())
}

/// Refuses the topics of coordinators, whose records clients cannot change.
pub(crate) fn check_not_internal(topic: &str) -> Result<(), Error> {
    if ![OFFSETS_TOPIC, STATE_TOPIC].contains(&topic) {
        return Ok(());
    }
    Err(refused_with_reason(ErrorCode::InvalidTopicException.code(), Some(&format!("{topic} is an internal topic."))))
}

/// Refuses a topic whose records cannot be written or deleted. It takes the connection, because a broker without mirrors closes it.
pub(crate) fn check_writable(mut client: Client, topic: &str) -> Result<(), Error> {
    check_not_internal(topic)?;
    let mirrors = describe(&mut client, "").unwrap_or_else(|why| {
        note(format_args!("Not checked: whether a mirror keeps {topic} read-only: {why}"));
        Vec::new()
    });
    match mirrors.iter().find(|mirror| mirror.topics.iter().any(|row| row.name == topic && row.is_read_only())) {
        Some(mirror) => {
            Err(refused_with_reason(ErrorCode::PolicyViolation.code(), Some(&read_only_message(topic, &mirror.name))))
        }
        None => Ok(()),
    }
}
