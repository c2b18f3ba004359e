//! `coreline transaction`: lists and describes transactions, and finds and aborts hanging ones. It prints the same columns as
//! `kafka-transactions`.

use super::CommonArgs;
use super::table::tabbed;
use super::terminal::note;
use crate::dry_run::DryRun;
use crate::json_records::object_of;
use crate::units::{MINUTE_MS, milliseconds};
use coreline_client::in_words::{not_found, not_hosted, printable};
use coreline_client::now_ms;
use coreline_client::transactions::{Description, Filter, Listed, Open, Producer, Transactions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// List and describe transactions, and find and abort hanging ones.
#[derive(Debug, clap::Args)]
pub(crate) struct TransactionArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the transactional ids.
    List {
        /// Only ids in this state, such as Ongoing or CompleteCommit; may be repeated.
        #[arg(long)]
        state: Vec<String>,
        /// Only transactions that have been open for longer than this; milliseconds if it has no unit.
        #[arg(long, value_name = "DURATION", value_parser = |text: &str| milliseconds(text, 1))]
        longer_than: Option<i64>,
        /// Only ids that match this regular expression.
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
    },
    /// Print producer, state and partitions of transactional ids.
    Describe {
        /// The transactional ids.
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Print the producers of a partition.
    Producers {
        /// The topic.
        #[arg(long)]
        topic: String,
        /// The partition.
        #[arg(long)]
        partition: i32,
    },
    /// Abort a transaction, either in all partitions by its transactional id, or in the one partition where it hangs.
    Abort {
        /// The transactional id. Its open transaction is aborted in all partitions, and its producer is fenced.
        #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "start_offset"])]
        id: Option<String>,
        /// The topic where the transaction hangs.
        #[arg(long, requires_all = ["partition", "start_offset"])]
        topic: Option<String>,
        /// The partition.
        #[arg(long, requires = "topic")]
        partition: Option<i32>,
        /// The first offset of the transaction in the partition.
        #[arg(long, requires = "topic")]
        start_offset: Option<i64>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Discard the state of a transactional id that its coordinator cannot decode.
    Discard(crate::discard::DiscardArgs),
    /// Find hanging transactions: open transactions that no coordinator will complete. They block read_committed
    /// consumers.
    FindHanging {
        /// Only this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Only this partition of the topic.
        #[arg(long, requires = "topic")]
        partition: Option<i32>,
        /// Only transactions whose last record is older than this; minutes if it has no unit.
        #[arg(long, default_value = "15m", value_name = "DURATION", value_parser = |text: &str| milliseconds(text, MINUTE_MS))]
        older_than: i64,
    },
}

pub(super) const LIST: [&str; 4] = ["TransactionalId", "Coordinator", "ProducerId", "TransactionState"];
pub(super) const DESCRIBE: [&str; 9] = [
    "CoordinatorId",
    "TransactionalId",
    "ProducerId",
    "ProducerEpoch",
    "TransactionState",
    "TransactionTimeoutMs",
    "CurrentTransactionStartTimeMs",
    "TransactionDurationMs",
    "TopicPartitions",
];
pub(super) const PRODUCERS: [&str; 6] = [
    "ProducerId",
    "ProducerEpoch",
    "LatestCoordinatorEpoch",
    "LastSequence",
    "LastTimestamp",
    "CurrentTransactionStartOffset",
];
pub(super) const HANGING: [&str; 8] = [
    "Topic",
    "Partition",
    "ProducerId",
    "ProducerEpoch",
    "CoordinatorEpoch",
    "StartOffset",
    "LastTimestamp",
    "Duration(min)",
];

fn or_none(value: Option<i64>) -> String {
    value.map_or_else(|| "None".to_owned(), |v| v.to_string())
}

pub(super) fn list_rows(found: &[Listed]) -> Vec<[String; 4]> {
    let row = |t: &Listed| [t.id.clone(), t.coordinator.to_string(), t.producer_id.to_string(), t.state.clone()];
    found.iter().map(row).collect()
}

pub(super) fn description_row(t: &Description, now_ms: i64) -> [String; 9] {
    let partitions: Vec<String> = t.partitions.iter().map(|(topic, index)| format!("{topic}-{index}")).collect();
    [
        t.coordinator.to_string(),
        t.id.clone(),
        t.producer_id.to_string(),
        t.producer_epoch.to_string(),
        t.state.clone(),
        t.timeout_ms.to_string(),
        or_none(t.started_ms),
        or_none(t.started_ms.map(|started| now_ms - started)),
        partitions.join(","),
    ]
}

pub(super) fn producer_rows(found: &[Producer]) -> Vec<[String; 6]> {
    let row = |p: &Producer| {
        [
            p.id.to_string(),
            p.epoch.to_string(),
            p.coordinator_epoch.to_string(),
            p.last_sequence.to_string(),
            p.last_timestamp.to_string(),
            or_none(p.open_since),
        ]
    };
    found.iter().map(row).collect()
}

pub(super) fn hanging_rows(found: &[Open], now_ms: i64) -> Vec<[String; 8]> {
    let row = |((topic, index), p): &Open| {
        [
            topic.clone(),
            index.to_string(),
            p.id.to_string(),
            p.epoch.to_string(),
            p.coordinator_epoch.to_string(),
            p.open_since.unwrap_or(-1).to_string(),
            p.last_timestamp.to_string(),
            ((now_ms - p.last_timestamp) / 60_000).to_string(),
        ]
    };
    found.iter().map(row).collect()
}

/// Formats the rows as JSON objects with the columns' names as keys. Cells that are numbers become numbers, and `None`
/// becomes null.
fn objects<const N: usize>(headers: &[&str; N], rows: &[[String; N]]) -> String {
    let value = |header: &str, cell: &String| match cell.parse::<i64>() {
        Ok(number) if !["TransactionalId", "Topic", "TopicPartitions"].contains(&header) => json!(number),
        _ if cell == "None" => Value::Null,
        _ => json!(cell),
    };
    let row =
        |row: &[String; N]| object_of(headers.iter().zip(row).map(|(header, cell)| (*header, value(header, cell))));
    format!("{}\n", Value::Array(rows.iter().map(row).collect()))
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if the transaction does not exist, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &TransactionArgs) -> Result<String, Error> {
    let mut cluster = Transactions::connect(&args.common.bootstrap_server, args.common.options(TIMEOUT)?)?;
    match &args.action {
        Action::List { state, longer_than, pattern } => {
            let (states, pattern) = (state.clone(), pattern.clone());
            let filter = Filter { states, longer_than_ms: *longer_than, pattern, ..Filter::default() };
            Ok(show(args.common.json, &LIST, &list_rows(&cluster.list(&filter)?)))
        }
        Action::Describe { ids } => {
            let mut rows = Vec::new();
            for id in ids {
                let found = cluster.describe(id).map_err(|e| e.about(id))?;
                let found = found.ok_or_else(|| not_found("transactional id", id))?;
                rows.push(description_row(&found, now_ms()));
            }
            Ok(show(args.common.json, &DESCRIBE, &rows))
        }
        Action::Producers { topic, partition } => {
            let found = cluster.producers(&(topic.clone(), *partition), None);
            let found = found.map_err(|why| explained("partition", &format!("{topic}-{partition}"), why))?;
            Ok(show(args.common.json, &PRODUCERS, &producer_rows(&found)))
        }
        Action::Abort { id: Some(id), dry_run, .. } => {
            // To ask for a coordinator would create its topic. A user may see transactions, but not that topic.
            if dry_run.is_on
                && cluster.partitions(Some(STATE_TOPIC), None).is_err()
                && cluster.list(&Filter::default())?.is_empty()
            {
                return Err(not_found("transactional id", id).into());
            }
            let known = cluster.describe(id).map_err(|e| e.about(id))?;
            known.ok_or_else(|| not_found("transactional id", id))?;
            dry_run.or_else(|| cluster.abort_and_fence(id)).map_err(|e| e.about(id))?;
            let (verb, is) = (dry_run.words("aborted", "would abort"), dry_run.words("is", "would be"));
            let text = format!("{verb} the open transaction of {id}, if any; its producer {is} fenced");
            Ok(aborted(args.common.json, &json!({ "TransactionalId": id, "Aborted": true }), &text))
        }
        Action::Abort { topic, partition, start_offset, dry_run, .. } => {
            let (Some(topic), Some(partition), Some(offset)) = (topic, partition, start_offset) else {
                return Err("expected a transactional id, or --topic, --partition and --start-offset".into());
            };
            let at = format!("{topic}-{partition}");
            let open = cluster
                .open_at(&(topic.clone(), *partition), *offset)
                .map_err(|why| explained("partition", &at, why))?;
            let open = open.ok_or_else(|| failure!("{at}: no open transaction starts at offset {offset}"))?;
            dry_run.or_else(|| cluster.abort(&open)).map_err(|e| e.about(&at))?;
            let text = format!(
                "{} the transaction of producer {} in {at}",
                dry_run.words("aborted", "would abort"),
                open.producer_id
            );
            let row =
                json!({ "Topic": topic, "Partition": partition, "ProducerId": open.producer_id, "Aborted": true });
            Ok(aborted(args.common.json, &row, &text))
        }
        Action::Discard(discard) => crate::discard::run(&args.common, discard, true),
        Action::FindHanging { topic, partition, older_than } => {
            let partitions = match (topic, partition) {
                (Some(topic), Some(partition)) => vec![(topic.clone(), *partition)],
                _ => {
                    // To ask for the others would end the search.
                    let (partitions, others) =
                        cluster.partitions_with_leader(topic.as_deref()).map_err(|why| match topic {
                            Some(topic) => explained("topic", topic, why),
                            None => why,
                        })?;
                    if others > 0 {
                        note(format_args!("partitions that were not searched, because they have no leader: {others}"));
                    }
                    partitions
                }
            };
            let now_ms = now_ms();
            let found = cluster.find_hanging(partitions, None, (now_ms, *older_than))?;
            Ok(show(args.common.json, &HANGING, &hanging_rows(&found, now_ms)))
        }
    }
}

/// Explains why a request about a topic or a partition has failed.
fn explained(kind: &str, name: &str, why: Error) -> Error {
    if why.has_code(ErrorCode::UnknownTopicOrPartition) {
        why.reworded(|_| not_hosted(kind, name))
    } else {
        why.about(name)
    }
}

fn aborted(as_json: bool, row: &Value, text: &str) -> String {
    if as_json { format!("{row}\n") } else { printable(text) + "\n" }
}

fn show<const N: usize>(as_json: bool, headers: &[&str; N], rows: &[[String; N]]) -> String {
    if as_json { objects(headers, rows) } else { tabbed(headers, rows) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_partition_is_recognized_by_its_error_code() {
        let explain =
            |code: ErrorCode| explained("partition", "t-0", Error::refused(code.code(), "No.")).into_message();
        assert_eq!(explain(ErrorCode::UnknownTopicOrPartition), not_hosted("partition", "t-0"));
        assert_eq!(explain(ErrorCode::TopicAuthorizationFailed), "t-0: No.");
    }

    #[test]
    fn tables_are_formatted_like_kafkas() {
        let rows = [["a".to_owned(), "12345".to_owned()], ["long".to_owned(), "None".to_owned()]];
        assert_eq!(tabbed(&["Id", "Of"], &rows), "Id  \tOf   \t\na   \t12345\t\nlong\tNone \t\n");
        assert_eq!(objects(&["Topic", "Of"], &rows[..1]), "[{\"Of\":12345,\"Topic\":\"a\"}]\n");
    }
}
