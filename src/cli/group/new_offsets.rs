//! Plans and formats the new offsets of a group, for `coreline group reset` and the `--reset-offsets` of Kafka's tools.

use super::describe::NAME;
use crate::table::{Layout, fit, fixed, lines};
use crate::terminal::{note, print_or_exit};
use crate::text_input::read_file;
use coreline_client::groups::{Groups, TopicPartition, named_partitions};
use coreline_client::in_words::{not_hosted, parse_date_time};
use coreline_client::now_ms;
use coreline_client::offset_reset::{self, Limit, Offsets, within_logs};
use coreline_client::offsets_csv::{format_line, parse_csv};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// How the new offsets are chosen.
#[derive(Debug, clap::Args)]
#[group(id = "target", multiple = false)]
pub(crate) struct Target {
    /// Reset to this offset, limited to the range of each log.
    #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Reset to the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// Keep committed offsets; partitions without one are reset to the end of the log.
    #[arg(long)]
    to_current: bool,
    /// Reset to the first record at or after a time: YYYY-MM-DDThh:mm:ss.sss, in UTC unless a UTC offset follows.
    #[arg(long, value_name = "TIME")]
    to_datetime: Option<String>,
    /// Reset to the first record that is newer than this duration, such as 2h or PT2H.
    #[arg(long, value_name = "DURATION")]
    by_duration: Option<String>,
    /// Move by N offsets: forward, or back if N is negative.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the offsets of a CSV file with lines of [group,]topic,partition,offset.
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
}

/// What to reset: the topics that `--topic` names, or all partitions for which the group has committed offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope<'a> {
    pub topics: &'a [String],
    pub all_topics: bool,
    /// True if the group is known not to exist, so that its coordinator is not asked.
    pub is_new: bool,
    /// False for Kafka's tools. They ignore the topics if a file has the offsets, and print one warning on standard output.
    pub is_native: bool,
}

/// Returns the group, the topic, the partition and the offset of each new offset.
pub(crate) fn rows(planned: &BTreeMap<String, Offsets>) -> impl Iterator<Item = [String; 4]> {
    planned.iter().flat_map(|(group, plan)| {
        plan.iter()
            .map(move |((topic, index), offset)| [group.clone(), topic.clone(), index.to_string(), offset.to_string()])
    })
}

pub(crate) fn table(planned: &BTreeMap<String, Offsets>) -> String {
    let columns = [fit("GROUP", NAME), fit("TOPIC", NAME), fixed("PARTITION", 10), fixed("NEW-OFFSET", 0)];
    format!("\n{}", Layout::Padded.table(&columns, rows(planned)))
}

/// Formats the offsets as lines that `--from-file` can read. The lines name the group only if there are several groups.
pub(crate) fn export(planned: &BTreeMap<String, Offsets>) -> String {
    let line = |row: [String; 4]| format_line(&row.each_ref().map(String::as_str)[usize::from(planned.len() <= 1)..]);
    lines(rows(planned).map(line)) + "\n"
}

impl Target {
    /// Returns true if a file names the partitions and their offsets.
    pub(crate) fn is_file(&self) -> bool {
        self.from_file.is_some()
    }

    /// Returns where the group reads on, unless a file says it.
    fn parse(&self) -> Result<offset_reset::Target, Error> {
        if self.to_earliest {
            Ok(offset_reset::Target::Earliest)
        } else if self.to_latest {
            Ok(offset_reset::Target::Latest)
        } else if let Some(offset) = self.to_offset {
            Ok(offset_reset::Target::Offset(offset))
        } else if let Some(by) = self.shift_by {
            Ok(offset_reset::Target::Shift(by))
        } else if let Some(time) = &self.to_datetime {
            let wrong = || failure!("--to-datetime {time}: expected YYYY-MM-DDThh:mm:ss.sss");
            parse_date_time(time).map(offset_reset::Target::Time).ok_or_else(wrong)
        } else if let Some(duration) = &self.by_duration {
            let ms = parse_duration(duration).map_err(|why| why.reworded(|why| format!("--by-duration {why}")))?;
            Ok(offset_reset::Target::Time(now_ms() - ms))
        } else {
            // --to-current
            Ok(offset_reset::Target::Current)
        }
    }
}

/// Computes the new offsets of a group. `only` is true if no other group is reset: then a CSV file may leave out the
/// group's name. Prints a warning for each partition that gets another offset than the one that was asked for.
pub(crate) fn plan(
    groups: &mut Groups,
    target: &Target,
    scope: Scope<'_>,
    group: &str,
    only: bool,
) -> Result<Offsets, Error> {
    let plan = if let Some(path) = &target.from_file {
        let mut wanted = parse_csv(&read_file(path)?, group, only).map_err(|why| why.about(path.display()))?;
        if scope.is_native && !scope.topics.is_empty() {
            let named: BTreeSet<TopicPartition> =
                partitions_to_reset(groups, scope, &Offsets::new())?.into_iter().gather();
            wanted.retain(|partition, _| named.contains(partition));
            if wanted.is_empty() {
                return Err(failure!("{}: no offset for --topic {}", path.display(), scope.topics.join(", ")));
            }
        }
        within_logs(groups, &wanted)?
    } else {
        let committed = if scope.is_new { Offsets::new() } else { offset_reset::committed(groups, group)? };
        let partitions = partitions_to_reset(groups, scope, &committed)?;
        offset_reset::plan(groups, target.parse()?, &partitions, &committed)?
    };
    plan.limits.iter().for_each(|limit| warn(limit, scope.is_native));
    Ok(plan.offsets)
}

/// Prints a warning like Kafka's tool.
fn warn(limit: &Limit, is_native: bool) {
    match limit {
        Limit::OfLog { partition: (topic, index), wanted, given } => {
            let side = if given > wanted { "lower than earliest" } else { "higher than latest" };
            note(format_args!(
                "WARN New offset ({wanted}) is {side} offset for topic partition {topic}-{index}. Value will be set to {given}"
            ));
        }
        Limit::NoLaterRecord((topic, index)) if is_native => {
            note(format_args!("WARN {topic}-{index} has no record from that time on, so it is reset to its end"));
        }
        Limit::NoLaterRecord((topic, index)) => print_or_exit(&format!(
            "\nWarn: Partition {index} from topic {topic} is empty. Falling back to latest known offset.\n"
        )),
    }
}

fn partitions_to_reset(
    groups: &mut Groups,
    scope: Scope<'_>,
    committed: &Offsets,
) -> Result<Vec<TopicPartition>, Error> {
    if scope.all_topics {
        return Ok(committed.keys().cloned().collect());
    }
    if scope.topics.is_empty() {
        return Err("One of the reset scopes should be defined: --all-topics, --topic.".into());
    }
    let (found, unknown) = named_partitions(groups, scope.topics)?;
    if let Some(topic) = unknown.first() {
        return Err(not_hosted("topic", topic).into());
    }
    let mut missing = Vec::new();
    for (topic, partition) in &found {
        if !(0..groups.partitions(topic)?.unwrap_or(0)).contains(partition) {
            missing.push(format!("{topic}-{partition}"));
        }
    }
    if missing.is_empty() { Ok(found) } else { Err(failure!("The partitions \"{}\" do not exist", missing.join(","))) }
}

/// Parses a duration to milliseconds. The error quotes it.
fn parse_duration(text: &str) -> Result<i64, Error> {
    crate::units::parse_age(text).map_err(|why| why.about(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(list: &[(&str, i32, i64)]) -> Offsets {
        list.iter().map(|(t, p, o)| (((*t).to_owned(), *p), *o)).collect()
    }

    #[test]
    fn durations_are_iso_8601() {
        assert_eq!(parse_duration("PT1H"), Ok(3_600_000));
        assert_eq!(parse_duration("P1DT1M"), Ok(86_460_000));
        assert!(parse_duration("-2h").is_err() && parse_duration("2h ago").is_err());
        assert!(parse_duration("P1M").is_err() && parse_duration("soon").is_err());
    }

    #[test]
    fn exported_offsets_can_be_imported() {
        let plan = offsets(&[("a", 0, 20), ("a", 1, 0)]);
        let one = BTreeMap::from([("g".to_owned(), plan.clone())]);
        assert_eq!(export(&one), "a,0,20\na,1,0\n\n");
        assert_eq!(parse_csv(&export(&one), "g", true), Ok(plan.clone()));
        let two = BTreeMap::from([("g".to_owned(), plan.clone()), ("h".to_owned(), offsets(&[("b", 2, 3)]))]);
        assert_eq!(parse_csv(&export(&two), "g", false), Ok(plan));
        assert_eq!(parse_csv(&export(&two), "h", false), Ok(offsets(&[("b", 2, 3)])));
        for wrong in ["a,0", "a,x,1", "a,0,y", "a,0,1", "\"a,0,1"] {
            assert!(parse_csv(wrong, "g", false).is_err(), "{wrong}");
        }
    }

    #[test]
    fn files_of_other_programs_can_be_imported() {
        let plan = offsets(&[("a-topic-with-a-very-long-name", 0, 20), ("b", 1, 0)]);
        let one = BTreeMap::from([("g".to_owned(), plan.clone())]);
        assert_eq!(export(&one), "\"a-topic-with-a-very-long-name\",0,20\nb,1,0\n\n", "quotes as in Kafka's export");
        for file in [
            export(&one),
            "\"a-topic-with-a-very-long-name\",\"0\",\"20\"\r\n\r\nb,1,0,\r\n,,\r\n".to_owned(),
            "a-topic-with-a-very-long-name;0;20\n;;\nb;1;0\n".to_owned(),
            "g,a-topic-with-a-very-long-name,0,20,\nother,b,7,7\n\"g\", b, 1, 0".to_owned(),
        ] {
            for ending in ["\n", "\r"] {
                let file = file.replace("\r\n", "\n").replace('\n', ending);
                assert_eq!(parse_csv(&file, "g", true), Ok(plan.clone()), "{file:?}");
            }
            assert_eq!(parse_csv(&file, "g", true), Ok(plan.clone()), "{file}");
        }
    }

    #[test]
    fn a_file_must_have_offsets_of_the_only_group() {
        for file in ["", "misspelled,a,0,1\n"] {
            assert!(parse_csv(file, "g", true).is_err_and(|why| why.message().contains("group g")), "{file:?}");
            assert_eq!(parse_csv(file, "g", false), Ok(Offsets::new()), "{file:?}");
        }
    }

    #[test]
    fn the_table_is_like_kafkas() {
        let planned = BTreeMap::from([("new".to_owned(), offsets(&[("a", 0, 20)]))]);
        let expected =
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\nnew             a               0          20\n";
        assert_eq!(table(&planned), expected);
    }
}
