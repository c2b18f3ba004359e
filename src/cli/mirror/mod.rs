//! `coreline mirror`: copies topics from another cluster with the same offsets. The brokers and [`coreline_client::mirrors`] do
//! the work.

mod copy_back;
mod output;
mod verify;

use super::CommonArgs;
use crate::client_config::security_of_file;
use crate::dry_run::DryRun;
use crate::units::{duration, size};
use coreline_client::Admin;
use coreline_client::mirrors::{Alteration, NewLink, Operation, Promotion, Source, describe};
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_cluster::controller::mirrors::{Extras, LinkChange};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::mirror::SecuritySettings;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a command may take, besides the wait of a promotion or a reversal. A new mirror creates its topics first.
const TIMEOUT: Duration = Duration::from_secs(180);
const WAIT_SECONDS_MAX: u64 = 65_535;
/// The arguments of `alter`, which needs one of them.
const CHANGES: [&str; 15] = [
    "from",
    "throttle",
    "topics",
    "exclude_topics",
    "groups",
    "exclude_groups",
    "acls",
    "exclude_acls",
    "tiered",
    "no_schemas",
    "forget_topics",
    "forget_groups",
    "forget_users",
    "forget_client_ids",
    "forget_transactional_ids",
];

/// Mirror topics from Kafka or another Coreline cluster with the same offsets, and take them over.
#[derive(Debug, clap::Args)]
pub(crate) struct MirrorArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Show what a mirror would copy and what it would leave out, without changing anything.
    Plan(LinkArgs),
    /// Start to mirror another cluster. Its topics are read-only here until they are promoted.
    Create {
        /// The name of the mirror.
        name: String,
        #[command(flatten)]
        link: LinkArgs,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// List the mirrors.
    List,
    /// Show the lag of each topic of a mirror, and what of its source follows, has moved or is excluded.
    Describe {
        /// The name of the mirror.
        name: String,
        /// Show each partition, too.
        #[arg(long)]
        partitions: bool,
    },
    /// Change the throttle or the filters of a mirror, or the address and the credentials of its source.
    #[command(group(clap::ArgGroup::new("change").args(CHANGES).required(true).multiple(true)))]
    Alter {
        /// The name of the mirror.
        name: String,
        /// Brokers of the source. This also replaces the security settings, with those of --source-config or with none.
        #[arg(long, value_name = "HOST:PORT")]
        from: Option<String>,
        /// A properties file with the Kafka client settings for TLS and SASL at the source.
        #[arg(long, value_name = "FILE", requires = "from")]
        source_config: Option<PathBuf>,
        /// The most bytes per second that all brokers together read from the source, such as 50MiB; 0 for no limit.
        #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
        throttle: Option<i64>,
        /// A regular expression that the whole name of a new topic must match. Topics that are mirrored already stay so.
        #[arg(long, value_name = "PATTERN")]
        topics: Option<String>,
        #[command(flatten)]
        filters: FilterArgs,
        /// Do not begin to copy the topics of the schema registry, such as _schemas.
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        no_schemas: Option<bool>,
        /// Let the application that has moved here with this topic follow the source again. Its topics are copied again once
        /// they are deleted here. Can be repeated.
        #[arg(long = "forget-topic", value_name = "TOPIC")]
        forget_topics: Vec<String>,
        /// The same for the application with this group.
        #[arg(long = "forget-group", value_name = "GROUP")]
        forget_groups: Vec<String>,
        /// The same for the application with this user.
        #[arg(long = "forget-user", value_name = "USER")]
        forget_users: Vec<String>,
        /// The same for the application with this client id.
        #[arg(long = "forget-client-id", value_name = "ID")]
        forget_client_ids: Vec<String>,
        /// The same for the application with this transactional id.
        #[arg(long = "forget-transactional-id", value_name = "ID")]
        forget_transactional_ids: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Stop reading from the source. The topics stay read-only.
    Pause {
        /// The name of the mirror.
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Continue a paused mirror, and check its stopped topics again.
    Resume {
        /// The name of the mirror.
        name: String,
        /// Let stopped topics skip records that the source deleted before they were mirrored.
        #[arg(long)]
        accept_gaps: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Compare the records of both clusters by their checksums. Fails if they differ.
    Verify(verify::VerifyArgs),
    /// Make mirrored topics writable, or move one application, after its producers and consumers at the source have stopped.
    Promote {
        /// The name of the mirror.
        name: String,
        /// Promote only this topic, with the users that write it and the idle groups that have read all of it. Can be repeated.
        #[arg(long = "topic", value_name = "TOPIC")]
        topics: Vec<String>,
        /// Move this group, with its users, its dead-letter topic and the internal topics of Kafka Streams. The topics that it reads stay mirrored. Can
        /// be repeated.
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        /// Move all ACLs and quotas of this user, in place of the users that are found by their ACLs. Can be repeated.
        #[arg(long = "user", value_name = "USER")]
        users: Vec<String>,
        /// Move the quotas of this client id. Can be repeated.
        #[arg(long = "client-id", value_name = "ID")]
        client_ids: Vec<String>,
        /// Move the ACLs on this transactional id, for a user that other applications share. Can be repeated.
        #[arg(long = "transactional-id", value_name = "ID")]
        transactional_ids: Vec<String>,
        /// Do not contact the source: abort open transactions, and print what may be missing.
        #[arg(long)]
        force: bool,
        /// Promote topics even if `describe` shows a warning or something undecided, and move groups that were used here or lack a topic.
        #[arg(long)]
        ignore_warnings: bool,
        /// How long to wait until the source is quiet and the lag is 0; seconds if it has no unit.
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration(0..=WAIT_SECONDS_MAX))]
        timeout: Duration,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// On a former source: mirror the Coreline cluster that has promoted its topics, without copying them again. The topics
    /// become read-only, and their records that were never mirrored are set aside.
    Reverse {
        /// The name of the new mirror.
        name: String,
        #[command(flatten)]
        link: LinkArgs,
        /// How long to wait until the topics follow their new source; seconds if it has no unit. The brokers continue after that.
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration(0..=WAIT_SECONDS_MAX))]
        timeout: Duration,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Roll back an application: append the records that it has written here to the source, and set its groups there. Stop it
    /// first. After any failure, the command can be repeated.
    CopyBack(copy_back::CopyBackArgs),
    /// Delete a mirror. Promoted topics, and the ACLs and quotas that were copied, stay.
    Delete {
        /// The name of the mirror.
        name: String,
        /// Also delete the topics that were not promoted, with their records in this cluster.
        #[arg(long)]
        delete_topics: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

impl Command {
    const fn is_dry_run(&self) -> bool {
        match self {
            Self::Plan(_) | Self::List | Self::Describe { .. } | Self::Verify(_) => false,
            Self::Create { dry_run, .. }
            | Self::Alter { dry_run, .. }
            | Self::Pause { dry_run, .. }
            | Self::Resume { dry_run, .. }
            | Self::Promote { dry_run, .. }
            | Self::Reverse { dry_run, .. }
            | Self::CopyBack(copy_back::CopyBackArgs { dry_run, .. })
            | Self::Delete { dry_run, .. } => dry_run.is_on,
        }
    }
}

/// What to mirror.
#[derive(Debug, clap::Args)]
struct LinkArgs {
    /// Brokers of the source, separated by commas.
    #[arg(long, value_name = "HOST:PORT")]
    from: String,
    /// A properties file with the Kafka client settings for TLS and SASL at the source. Files that it names must exist on
    /// every broker of this cluster. --command-config is for this cluster, and is never sent to the source.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// A regular expression that the whole name of a topic must match.
    #[arg(long, value_name = "PATTERN", default_value = ".*")]
    topics: String,
    #[command(flatten)]
    filters: FilterArgs,
    /// The replication factor of the topics here. By default that of the source or default.replication.factor, whichever is
    /// higher, as far as there are brokers.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// The most bytes per second that all brokers together read from the source, such as 50MiB; 0 for no limit.
    #[arg(long, value_name = "SIZE", default_value_t = 0, value_parser = parse_throttle)]
    throttle: i64,
    /// Do not copy the committed offsets of groups.
    #[arg(long)]
    no_groups: bool,
    /// Do not copy ACLs.
    #[arg(long)]
    no_acls: bool,
    /// Do not copy client quotas.
    #[arg(long)]
    no_quotas: bool,
    /// Do not copy the topic of the schema registry, _schemas.
    #[arg(long)]
    no_schemas: bool,
}

/// What to leave out, and where to keep new topics. An empty pattern removes a filter.
#[derive(Debug, clap::Args)]
struct FilterArgs {
    /// Leave out the topics whose whole name matches this regular expression.
    #[arg(long, value_name = "PATTERN")]
    exclude_topics: Option<String>,
    /// Copy the offsets only of the groups that match this regular expression.
    #[arg(long, value_name = "PATTERN")]
    groups: Option<String>,
    /// Leave out the groups that match this regular expression.
    #[arg(long, value_name = "PATTERN")]
    exclude_groups: Option<String>,
    /// Copy the ACLs only of the principals that match this regular expression, such as 'User:shop-.*'. ACLs that deny are
    /// always copied.
    #[arg(long, value_name = "PATTERN")]
    acls: Option<String>,
    /// Leave out the ACLs of the principals that match this regular expression.
    #[arg(long, value_name = "PATTERN")]
    exclude_acls: Option<String>,
    /// Give new topics tiered storage, unless they are compacted. Their disks keep what those of the source do, or 1 hour.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tiered: Option<bool>,
}

impl FilterArgs {
    fn change(&self, topics: Option<String>) -> LinkChange {
        LinkChange {
            topics,
            exclude_topics: self.exclude_topics.clone(),
            groups: self.groups.clone(),
            exclude_groups: self.exclude_groups.clone(),
            acls: self.acls.clone(),
            exclude_acls: self.exclude_acls.clone(),
            tiers: self.tiered,
            schemas: None,
        }
    }
}

fn parse_throttle(text: &str) -> Result<i64, Error> {
    i64::try_from(size::<u64>(text)?).map_err(|_| "the size is too large".into())
}

fn source(bootstrap: &str, config: Option<&Path>) -> Result<Source, Error> {
    let entries = security_of_file(config)?.into_iter().map(|(key, value)| (key, value.into())).collect();
    Ok(Source { bootstrap: bootstrap.to_owned(), security: SecuritySettings { entries } })
}

fn set(names: &[String]) -> BTreeSet<String> {
    names.iter().cloned().gather()
}

impl LinkArgs {
    fn read(&self) -> Result<NewLink, Error> {
        Ok(NewLink {
            source: source(&self.from, self.source_config.as_deref())?,
            pattern: self.topics.clone(),
            filters: self.filters.change(None),
            extras: Extras {
                groups: !self.no_groups,
                acls: !self.no_acls,
                quotas: !self.no_quotas,
                schemas: !self.no_schemas,
            },
            replication_factor: self.replication_factor,
            throttle: self.throttle,
        })
    }
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if a cluster cannot be reached or refuses the command, or if `verify` finds a difference.
pub(crate) fn run(args: &MirrorArgs) -> Result<String, Error> {
    let lacks_source_config = match &args.command {
        Command::Plan(link) | Command::Create { link, .. } | Command::Reverse { link, .. } => {
            link.source_config.is_none()
        }
        Command::Alter { from, source_config, .. } => from.is_some() && source_config.is_none(),
        _ => false,
    };
    let with_note = |why: &str| {
        format!(
            "{why}\nNote: --command-config is for the connection to this cluster ({}). If the file has the settings for the \
             source, pass it as --source-config.",
            args.common.bootstrap_server
        )
    };
    let may_be_mixed_up = lacks_source_config && args.common.config.has_file();
    execute(args).map_err(|why| if may_be_mixed_up { why.reworded(with_note) } else { why })
}

fn execute(MirrorArgs { command, common }: &MirrorArgs) -> Result<String, Error> {
    let (name, operation) = match command {
        Command::List => return Ok(output::list(&describe(&mut common.connect(TIMEOUT)?, "")?, common.json)),
        Command::Describe { name, partitions } => {
            let (mirror, details) = Admin::new(&mut common.connect(TIMEOUT)?).describe_mirror(name)?;
            return Ok(output::describe(&mirror, &details, *partitions, common.json));
        }
        Command::Verify(args) => {
            let (mirror, details) = Admin::new(&mut common.connect(TIMEOUT)?).describe_mirror(&args.name)?;
            return verify::run(args, &mirror, &details, common);
        }
        Command::CopyBack(args) => return copy_back::run(args, common),
        Command::Plan(link) => ("", Operation::Plan(link.read()?)),
        Command::Create { name, link, .. } => (name.as_str(), Operation::Create(link.read()?)),
        Command::Alter {
            name,
            from,
            source_config,
            throttle,
            topics,
            filters,
            no_schemas,
            forget_topics,
            forget_groups,
            forget_users,
            forget_client_ids,
            forget_transactional_ids,
            ..
        } => {
            let alteration = Alteration {
                source: source(from.as_deref().unwrap_or_default(), source_config.as_deref())?,
                throttle: *throttle,
                change: LinkChange { schemas: no_schemas.map(|no| !no), ..filters.change(topics.clone()) },
                forget: Application {
                    topics: set(forget_topics),
                    groups: set(forget_groups),
                    users: set(forget_users),
                    client_ids: set(forget_client_ids),
                    transactional_ids: set(forget_transactional_ids),
                    ..Application::default()
                },
            };
            (name.as_str(), Operation::Alter(Box::new(alteration)))
        }
        Command::Pause { name, .. } => (name.as_str(), Operation::Pause),
        Command::Resume { name, accept_gaps, .. } => (name.as_str(), Operation::Resume { accepts_gaps: *accept_gaps }),
        Command::Promote {
            name,
            topics,
            groups,
            users,
            client_ids,
            transactional_ids,
            force,
            ignore_warnings,
            timeout,
            ..
        } => {
            let promotion = Promotion {
                topics: topics.clone(),
                named: Application {
                    groups: set(groups),
                    users: set(users),
                    client_ids: set(client_ids),
                    transactional_ids: set(transactional_ids),
                    ..Application::default()
                },
                is_forced: *force,
                ignores_warnings: *ignore_warnings,
                timeout: *timeout,
            };
            (name.as_str(), Operation::Promote(Box::new(promotion)))
        }
        Command::Reverse { name, link, timeout, .. } => {
            (name.as_str(), Operation::Reverse { link: link.read()?, timeout: *timeout })
        }
        Command::Delete { name, delete_topics, .. } => {
            (name.as_str(), Operation::Delete { deletes_topics: *delete_topics })
        }
    };
    alter(name, &operation, command.is_dry_run(), common)
}

fn alter(name: &str, operation: &Operation, is_dry_run: bool, common: &CommonArgs) -> Result<String, Error> {
    let wait = match operation {
        Operation::Promote(promotion) => promotion.timeout,
        Operation::Reverse { timeout, .. } => *timeout,
        _ => Duration::ZERO,
    };
    let mut client = common.connect(TIMEOUT + wait)?;
    let mut admin = Admin::new(&mut client);
    if is_dry_run {
        return Ok(output::dry_run(&admin.dry_run_mirror(name, operation)?, common.json));
    }
    let mut messages = admin.alter_mirror(name, operation)?;
    let done = match operation {
        Operation::Create(_) => Some("created"),
        Operation::Alter(_) => Some("changed"),
        Operation::Pause => Some("paused"),
        Operation::Resume { .. } => Some("resumed"),
        Operation::Delete { .. } => Some("deleted"),
        Operation::Plan(_) | Operation::Promote(_) | Operation::Reverse { .. } => None,
    };
    messages.extend(done.map(|done| format!("Mirror {name} {done}.")));
    Ok(output::messages(&messages, common.json))
}
