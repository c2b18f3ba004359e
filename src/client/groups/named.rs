//! The partitions that a user names as `topic` or `topic:0,1`.

use super::{Groups, TopicPartition};
use coreline_formats::{Error, failure};

/// Parses `topic` or `topic:0,1`. `None` stands for all partitions.
pub fn topic_arg(text: &str) -> Result<(&str, Option<Vec<i32>>), Error> {
    let Some((topic, list)) = text.split_once(':') else { return Ok((text, None)) };
    let wrong = || failure!("Invalid topic partition '{text}': expected TOPIC or TOPIC:0,1,2");
    let partitions = list.split(',').map(|p| p.trim().parse().map_err(|_| wrong())).collect::<Result<_, _>>()?;
    Ok((topic, Some(partitions)))
}

/// Returns the partitions that `--topic` names, and a list of the named topics that do not exist.
pub fn named_partitions(groups: &mut Groups, topics: &[String]) -> Result<(Vec<TopicPartition>, Vec<String>), Error> {
    let (mut found, mut unknown) = (Vec::new(), Vec::new());
    for text in topics {
        let (topic, partitions) = topic_arg(text)?;
        match (groups.partitions(topic)?, partitions) {
            (None, _) => unknown.push(topic.to_owned()),
            (Some(count), None) => found.extend((0..count).map(|p| (topic.to_owned(), p))),
            (Some(_), Some(partitions)) => found.extend(partitions.into_iter().map(|p| (topic.to_owned(), p))),
        }
    }
    Ok((found, unknown))
}
