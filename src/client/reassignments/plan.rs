//! Which replicas partitions are to have: proposals, and the files in the format of `kafka-reassign-partitions`.

use crate::groups::TopicPartition;
use crate::repeated;
use coreline_cluster::controller::replica_placement::{Candidate, place_replicas};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Stands for any data directory of a broker.
const ANY: &str = "any";

/// A partition, and a broker that has a replica or gets one.
pub type Replica = (TopicPartition, i32);

/// The replicas of partitions, by partition.
pub type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// What `--reassignment-json-file` asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Partitions with their replicas, in the order of the file, which may name one twice.
    pub partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The data directories of replicas, where the file names one.
    pub directories: BTreeMap<Replica, String>,
}

impl Plan {
    /// Reads a plan.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut plan = Self::default();
        for entry in entries(text, "partitions")? {
            let wrong = || failure!("{entry}: expected \"topic\", \"partition\" and \"replicas\"");
            let topic = entry.get("topic").and_then(Value::as_str).ok_or_else(wrong)?;
            let index = entry.get("partition").and_then(number).ok_or_else(wrong)?;
            let replicas: Vec<i32> = entry.get("replicas").and_then(|ids| list(ids, number)).ok_or_else(wrong)?;
            let partition = (topic.to_owned(), index);
            if let Some(directories) = entry.get("log_dirs") {
                let text = |directory: &Value| directory.as_str().map(str::to_owned);
                let directories: Vec<String> = list(directories, text)
                    .ok_or_else(|| failure!("{entry}: expected a list of strings as log_dirs"))?;
                if directories.len() != replicas.len() {
                    return Err(failure!(
                        "Size of replicas list {replicas:?} is different from size of log dirs list [{}] for partition \
                         {topic}-{index}",
                        directories.join(", ")
                    ));
                }
                let named = replicas.iter().zip(directories).filter(|(_, directory)| directory != ANY);
                plan.directories.extend(named.map(|(id, directory)| ((partition.clone(), *id), directory)));
            }
            plan.partitions.push((partition, replicas));
        }
        Ok(plan)
    }

    /// Returns the partitions with their replicas. If the file names a partition twice, the last entry counts.
    pub fn replicas(&self) -> Replicas {
        self.partitions.iter().cloned().gather()
    }

    /// Checks that the plan can be carried out. The messages are those of Kafka's tool.
    pub fn check(&self) -> Result<(), Error> {
        if self.partitions.is_empty() {
            return Err("Partition reassignment list cannot be empty".into());
        }
        if self.partitions.iter().any(|(_, replicas)| replicas.is_empty()) {
            return Err("Partition replica list cannot be empty".into());
        }
        let twice = repeated(self.partitions.iter().map(|(partition, _)| in_words(partition)));
        if !twice.is_empty() {
            return Err(failure!("Partition reassignment contains duplicate topic partitions: {}", twice.join(",")));
        }
        let repeats = |(partition, replicas): &(TopicPartition, Vec<i32>)| {
            let twice = repeated(replicas.iter().map(i32::to_string));
            let entries = twice.join(",");
            (!twice.is_empty()).then(|| format!("{} contains multiple entries for {entries}", in_words(partition)))
        };
        let twice: Vec<String> = self.partitions.iter().filter_map(repeats).collect();
        if twice.is_empty() {
            return Ok(());
        }
        Err(failure!("Partition replica lists may not contain duplicate entries: {}", twice.join(". ")))
    }
}

/// Reads the topics of `--topics-to-move-json-file`.
pub fn parse_topics(text: &str) -> Result<Vec<String>, Error> {
    let topic = |entry: Value| match entry.get("topic").and_then(Value::as_str) {
        Some(topic) => Ok(topic.to_owned()),
        None => Err(failure!("{entry}: expected \"topic\"")),
    };
    let topics = entries(text, "topics")?.into_iter().map(topic).collect::<Result<Vec<String>, Error>>()?;
    let twice = repeated(topics.iter().cloned());
    if twice.is_empty() {
        return Ok(topics);
    }
    Err(failure!("List of topics to reassign contains duplicate entries: [{}]", twice.join(", ")))
}

/// Returns the list `name` of a file.
fn entries(text: &str, name: &str) -> Result<Vec<Value>, Error> {
    let root: Value =
        serde_json::from_str(text).map_err(|why| failure!("The input string is not a valid JSON: {why}"))?;
    if let Some(version) = root.get("version").filter(|version| version.as_i64() != Some(1)) {
        return Err(failure!("Not supported version field value {version}"));
    }
    match root.get(name) {
        None if root.is_object() => Ok(Vec::new()),
        Some(Value::Array(entries)) => Ok(entries.clone()),
        _ => Err(failure!("expected an object with the list \"{name}\"")),
    }
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64().and_then(|number| i32::try_from(number).ok())
}

fn list<T>(value: &Value, item: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    value.as_array()?.iter().map(item).collect()
}

/// Returns a partition as Kafka's tools name it.
pub fn in_words((topic, index): &TopicPartition) -> String {
    format!("{topic}-{index}")
}

/// Writes replicas as [`Plan::parse`] reads them, on one line, with the fields in the order of Kafka's tool.
pub fn to_json(replicas: &Replicas, directories: &BTreeMap<Replica, String>) -> String {
    let one = |(partition, ids): (&TopicPartition, &Vec<i32>)| {
        let directory = |id: &i32| directories.get(&(partition.clone(), *id)).map_or(ANY, String::as_str);
        let directories: Vec<&str> = ids.iter().map(directory).collect();
        format!(
            r#"{{"topic":{},"partition":{},"replicas":{},"log_dirs":{}}}"#,
            json!(partition.0),
            partition.1,
            json!(ids),
            json!(directories)
        )
    };
    let partitions: Vec<String> = replicas.iter().map(one).collect();
    format!(r#"{{"version":1,"partitions":[{}]}}"#, partitions.join(","))
}

/// Places the partitions of topics anew, on these brokers only. As in Kafka, a topic keeps the number of replicas of
/// its first partition.
pub fn propose(current: &Replicas, brokers: &[Candidate<'_>]) -> Result<Replicas, Error> {
    let mut topics: BTreeMap<&str, Vec<&Vec<i32>>> = BTreeMap::new();
    current.iter().for_each(|((topic, _), replicas)| topics.entry(topic).or_default().push(replicas));
    let mut proposed = Replicas::new();
    for (topic, partitions) in topics {
        let placed = place_replicas(brokers, topic, &[], partitions.len(), partitions[0].len())?;
        let placed = placed.into_iter().map(|replicas| replicas.into_iter().map(|id| id.0).collect());
        proposed.extend((0..).zip(placed).map(|(index, replicas)| ((topic.to_owned(), index), replicas)));
    }
    Ok(proposed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn partition(topic: &str, index: i32) -> TopicPartition {
        (topic.to_owned(), index)
    }

    #[test]
    fn a_plan_names_replicas_and_perhaps_directories() {
        let text = r#"{"version": 1, "partitions": [{"topic": "a", "partition": 1, "replicas": [3, 2]},
                       {"topic": "a", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "/data"]}]}"#;
        let plan = Plan::parse(text).expect("valid");
        assert_eq!(plan.check(), Ok(()));
        assert_eq!(plan.replicas(), BTreeMap::from([(partition("a", 0), vec![1, 2]), (partition("a", 1), vec![3, 2])]));
        assert_eq!(plan.directories, BTreeMap::from([((partition("a", 0), 2), "/data".to_owned())]));
        let entries = [
            r#"{"topic":"a","partition":0,"replicas":[1,2],"log_dirs":["any","/data"]}"#,
            r#"{"topic":"a","partition":1,"replicas":[3,2],"log_dirs":["any","any"]}"#,
        ];
        let expected = format!(r#"{{"version":1,"partitions":[{}]}}"#, entries.join(","));
        assert_eq!(to_json(&plan.replicas(), &plan.directories), expected);
    }

    #[test]
    fn wrong_plans_are_refused_as_kafkas_tool_does() {
        let of = |partitions: &str| format!(r#"{{"partitions": [{partitions}]}}"#);
        let entry = |index: i32, more: &str| format!(r#"{{"topic": "a", "partition": {index}, {more}}}"#);
        let both = [entry(0, r#""replicas": [1]"#), entry(0, r#""replicas": [2]"#)].join(",");
        let table = [
            ("nonsense".to_owned(), "The input string is not a valid JSON"),
            (r#"{"version": 2, "partitions": []}"#.to_owned(), "Not supported version field value 2"),
            (of(""), "Partition reassignment list cannot be empty"),
            (of(&entry(0, r#""replicas": []"#)), "Partition replica list cannot be empty"),
            (of(&entry(0, r#""replica": [1]"#)), "expected \"topic\", \"partition\" and \"replicas\""),
            (of(&entry(0, r#""replicas": [1, 2], "log_dirs": ["any"]"#)), "Size of replicas list [1, 2] is different"),
            (of(&both), "Partition reassignment contains duplicate topic partitions: a-0"),
            (of(&entry(3, r#""replicas": [1, 2, 1]"#)), "duplicate entries: a-3 contains multiple entries for 1"),
        ];
        for (text, problem) in table {
            let refused = Plan::parse(&text).and_then(|plan| plan.check()).expect_err(&text);
            assert!(refused.message().contains(problem), "{text}: {refused}");
        }
    }

    #[test]
    fn topics_to_move_are_named_once() {
        let parse = |names: &[&str]| {
            let topics: Vec<Value> = names.iter().map(|name| json!({ "topic": name })).collect();
            parse_topics(&json!({ "topics": topics }).to_string())
        };
        assert_eq!(parse(&["a", "b"]), Ok(vec!["a".to_owned(), "b".to_owned()]));
        let refused = parse(&["a", "b", "a"]);
        assert_eq!(refused, Err("List of topics to reassign contains duplicate entries: [a]".into()));
        assert!(parse_topics(r#"{"topics": ["a"]}"#).is_err() && parse_topics("[]").is_err());
    }

    proptest! {
        #[test]
        fn what_is_written_can_be_read(
            partitions in prop::collection::vec(("[a-z\"\\\\]{1,5}", 0..99_i32), 0..6),
            ids in prop::collection::vec(0..9_i32, 0..4),
        ) {
            let replicas: Replicas = partitions.into_iter().map(|partition| (partition, ids.clone())).collect();
            let plan = Plan::parse(&to_json(&replicas, &BTreeMap::new())).expect("our own");
            prop_assert_eq!((plan.replicas(), plan.directories), (replicas, BTreeMap::new()));
        }
    }
}
