//! `kafka-get-offsets`: prints offsets of partitions, by time.

use super::connection::ConnectionArgs;
use super::{IncludeList, ToolResult, print};
use crate::terminal::note;
use clap::Parser;
use coreline_connection::{Client, OffsetSpec, list_offsets_request};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The time that asks for the first offset that is not in tiered storage yet (KIP-1023), and the version of ListOffsets that has it.
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const PENDING_UPLOAD_VERSION: i16 = 11;

/// Print the first or last offsets of partitions, or the offsets at a time.
#[derive(Debug, Parser)]
#[command(name = "kafka-get-offsets", version)]
#[command(mut_arg("bootstrap_server", |flag| flag.alias("broker-list")))]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Topics, as a regular expression; by default all.
    #[arg(long, conflicts_with = "topic_partitions")]
    topic: Option<String>,
    /// Only these partitions: 0,1,5-7.
    #[arg(long, conflicts_with = "topic_partitions")]
    partitions: Option<String>,
    /// Topics and partitions: TOPIC:0,TOPIC:1-3,…; each topic is a regular expression.
    #[arg(long)]
    topic_partitions: Option<String>,
    /// -1 or latest, -2 or earliest, -3 or max-timestamp, -4 or earliest-local, -5 or latest-tiered, -6 or
    /// earliest-pending-upload, or milliseconds since the epoch. Partitions without such an offset are left out.
    #[arg(long, default_value = "latest", allow_hyphen_values = true)]
    time: String,
    /// Skip internal topics.
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// A range of partitions: `0`, `1-3`, `-3` or `2-`. As in Kafka's tool, the end is not part of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Indexes {
    from: i32,
    to: i32,
}

impl Indexes {
    fn parse(text: &str) -> Result<Self, Error> {
        let wrong = || failure!("Invalid rule: {text}: expected a partition, FROM-TO, FROM- or -TO");
        let number = |s: &str, default: i32| if s.is_empty() { Ok(default) } else { s.parse().map_err(|_| wrong()) };
        match text.trim().split_once('-') {
            _ if text.trim().is_empty() => Ok(Self { from: 0, to: i32::MAX }),
            None => text.trim().parse().map(|p: i32| Self { from: p, to: p.saturating_add(1) }).map_err(|_| wrong()),
            Some((from, to)) => Ok(Self { from: number(from, 0)?, to: number(to, i32::MAX)? }),
        }
    }

    const fn has(self, index: i32) -> bool {
        index >= self.from && index < self.to
    }
}

/// The topics (`None` for all) and partitions that a filter selects.
type Rule = (Option<IncludeList>, Vec<Indexes>);

/// Parses the rules of the command line. A partition is selected if it matches at least one of them.
fn rules(args: &Args) -> Result<Vec<Rule>, Error> {
    if let Some(list) = &args.topic_partitions {
        let rule = |one: &str| {
            let (topic, indexes) = one.split_once(':').unwrap_or((one, ""));
            let topic = if topic.is_empty() { None } else { Some(IncludeList::new(topic)?) };
            Ok((topic, vec![Indexes::parse(indexes)?]))
        };
        return list.split(',').map(rule).collect();
    }
    let topic = args.topic.as_deref().map(IncludeList::new).transpose()?;
    let indexes =
        args.partitions.as_deref().unwrap_or_default().split(',').map(Indexes::parse).collect::<Result<_, _>>()?;
    Ok(vec![(topic, indexes)])
}

fn timestamp(time: &str) -> Result<i64, Error> {
    Ok(match time {
        "latest" => -1,
        "earliest" => -2,
        "max-timestamp" => -3,
        "earliest-local" => -4,
        "latest-tiered" => -5,
        "earliest-pending-upload" => EARLIEST_PENDING_UPLOAD,
        number => number.parse().map_err(|_| {
            failure!("Malformed time argument {number}. Please use -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp")
        })?,
    })
}

/// The selected partitions by topic, for each leader's node id.
type ByLeader<'a> = BTreeMap<i32, BTreeMap<&'a str, Vec<i32>>>;

pub(super) fn run(args: &Args) -> ToolResult {
    let (rules, time) = (rules(args)?, timestamp(&args.time)?);
    let options = args.connection.options()?;
    let mut client = Client::connect(&args.connection.bootstrap_server, &options)?;
    let cluster = client.metadata(None)?;
    let mut wanted = ByLeader::new();
    for (name, topic) in cluster.topics.iter().filter(|(_, t)| !(args.exclude_internal_topics && t.internal)) {
        for (partition, leader) in (0..).zip(&topic.leaders) {
            let passes = |(list, indexes): &Rule| {
                list.as_ref().is_none_or(|l| l.has(name)) && indexes.iter().any(|i| i.has(partition))
            };
            if rules.iter().any(passes) {
                wanted.entry(*leader).or_default().entry(name.as_str()).or_default().push(partition);
            }
        }
    }
    if wanted.is_empty() {
        return Err("Error occurred: Could not match any topic-partitions with the specified filters".into());
    }
    let mut found = BTreeMap::new();
    for (leader, topics) in wanted {
        let listed = match cluster.address_of(leader) {
            Some(address) => Client::connect(address, &options)
                .map_err(Error::from)
                .and_then(|mut client| list_offsets(&mut client, &topics, time, &mut found)),
            None => Err("it has no leader".into()),
        };
        // A broker that is gone must not keep the offsets of the others back.
        if let Err(why) = listed {
            let partitions = topics.iter().flat_map(|(topic, all)| all.iter().map(move |p| format!("{topic}-{p}")));
            partitions
                .for_each(|p| note(format_args!("Skip getting offsets for topic-partition {p} due to error: {why}")));
        }
    }
    let mut out = String::new();
    for ((topic, partition), offset) in found {
        let _ = writeln!(out, "{topic}:{partition}:{offset}");
    }
    print(&out);
    Ok(())
}

fn list_offsets(
    client: &mut Client,
    topics: &BTreeMap<&str, Vec<i32>>,
    time: i64,
    found: &mut BTreeMap<(String, i32), i64>,
) -> ToolResult {
    let request = list_offsets_request(topics, OffsetSpec::At(time), false).with_timeout_ms(super::TIMEOUT_MS);
    let response = match time {
        EARLIEST_PENDING_UPLOAD => client.call_requiring(&request, PENDING_UPLOAD_VERSION)?,
        _ => client.call(&request)?,
    };
    for topic in &response.topics {
        for p in &topic.partitions {
            let name = topic.name.0.to_string();
            if p.error_code != ErrorCode::None.code() {
                let error = coreline_client::error_name(p.error_code);
                note(format_args!(
                    "Skip getting offsets for topic-partition {name}-{} due to error: {error}",
                    p.partition_index
                ));
                continue;
            }
            // Without a record that has such a timestamp, there is no offset.
            if p.offset >= 0 {
                found.insert((name, p.partition_index), p.offset);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_numbers_and_ranges() {
        let has = |text: &str| (0..6).filter(|p| Indexes::parse(text).expect("valid").has(*p)).collect::<Vec<_>>();
        assert_eq!(has("3"), [3]);
        assert_eq!(has("1-3"), [1, 2]);
        assert_eq!(has("-2"), [0, 1]);
        assert_eq!(has("4-"), [4, 5]);
        assert_eq!(has(""), [0, 1, 2, 3, 4, 5]);
        assert!(Indexes::parse("x").is_err() && Indexes::parse("1-x").is_err());
    }

    #[test]
    fn times_have_names() {
        assert_eq!(timestamp("earliest"), Ok(-2));
        assert_eq!(timestamp("-3"), Ok(-3));
        assert!(timestamp("yesterday").is_err());
    }
}
