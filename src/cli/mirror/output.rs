//! Tables and JSON of `coreline mirror`. Texts may quote the source, so they are made printable.

use crate::table::table;
use coreline_client::in_words::bytes;
use coreline_client::mirrors::dry_run::Outcome;
use coreline_client::mirrors::{lag, remark, seconds};
use coreline_formats::protocol::mirror::{MirrorRow, PartitionRow, TopicRow};
use coreline_mirror::report::Details;
use coreline_mirror::states::Row;
use serde_json::{Value, json};

/// The most names in a row of the table of states. The JSON has more.
const NAMES_SHOWN: usize = 3;

pub(super) fn messages(messages: &[String], is_json: bool) -> String {
    if is_json {
        return format!("{:#}\n", json!({ "messages": messages }));
    }
    crate::table::lines(messages)
}

pub(super) fn dry_run(Outcome { lines, preview }: &Outcome, is_json: bool) -> String {
    let Some(preview) = preview.as_ref().filter(|_| is_json) else { return messages(lines, is_json) };
    let mut value = json!(preview);
    value["messages"] = json!(lines);
    format!("{value:#}\n")
}

pub(super) fn list(mirrors: &[MirrorRow], is_json: bool) -> String {
    if is_json {
        return format!("{:#}\n", Value::from_iter(mirrors.iter().map(|mirror| mirror_json(mirror, false))));
    }
    let row = |mirror: &MirrorRow| {
        let (records, ms) = lag(&mirror.topics);
        let problems = mirror.problems.len() + mirror.topics.iter().filter(|topic| topic.note.is_some()).count();
        let numbers = [mirror.topics.len().to_string(), records.to_string(), seconds(ms), problems.to_string()];
        [mirror.name.clone(), mirror.source.clone(), mirror.state.to_string()].into_iter().chain(numbers).collect()
    };
    let headings = ["name", "source", "state", "topics", "lag", "lag seconds", "problems"];
    table(&headings, 3.., &mirrors.iter().map(row).collect::<Vec<_>>())
}

pub(super) fn describe(mirror: &MirrorRow, details: &Details, has_partitions: bool, is_json: bool) -> String {
    let Details { link: details, states, .. } = details;
    if is_json {
        let mut value = mirror_json(mirror, has_partitions);
        (value["filters"], value["tiered"], value["moved"]) =
            (json!(details.filters), json!(details.tiered), json!(details.moved));
        value["states"] = json!(states);
        return format!("{value:#}\n");
    }
    let throttle =
        if mirror.throttle > 0 { format!("{}/s", bytes(mirror.throttle.unsigned_abs())) } else { "none".to_owned() };
    let mut lines = vec![
        format!("Mirror:    {} ({})", mirror.name, mirror.state),
        format!("Source:    {} (cluster {})", mirror.source, mirror.source_cluster_id),
        format!("Topics:    {}", mirror.pattern),
        format!("Throttle:  {throttle}"),
    ];
    lines.extend(details.settings().iter().map(|setting| format!("Selection: {setting}")));
    lines.extend(details.moved.iter().map(|moved| format!("Moved:     {}", moved.in_words())));
    lines.extend(mirror.problems.iter().map(|problem| format!("Problem:   {problem}")));
    lines.extend(mirror.topics.iter().flat_map(|topic| &topic.set_aside).map(|line| format!("Set aside: {line}")));
    let topic_row = |topic: &TopicRow| {
        let (records, ms) = topic.lag();
        vec![topic.name.clone(), topic.state.to_string(), records.to_string(), seconds(ms), remark(topic)]
    };
    let topics = table(
        &["topic", "state", "lag", "lag seconds", "note"],
        2..4,
        &mirror.topics.iter().map(topic_row).collect::<Vec<_>>(),
    );
    let mut text = format!("{}\n{topics}", messages(&lines, false));
    if !states.is_empty() {
        let row = |row: &Row| {
            let more = if row.count > NAMES_SHOWN as u64 { ", …" } else { "" };
            let names = row.names[..row.names.len().min(NAMES_SHOWN)].join(", ") + more;
            vec![
                format!("{:?}", row.kind).to_lowercase(),
                format!("{:?}", row.state).to_lowercase(),
                row.count.to_string(),
                names,
            ]
        };
        text.push('\n');
        text += &table(&["kind", "state", "count", "names"], 2..3, &states.iter().map(row).collect::<Vec<_>>());
    }
    if has_partitions {
        let known = |offset: i64| if offset < 0 { "-".to_owned() } else { offset.to_string() };
        let rows = mirror.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|p| {
                let name = format!("{}-{}", topic.name, p.index);
                vec![
                    name,
                    p.state.to_string(),
                    known(p.end),
                    known(p.source_end),
                    p.lag().to_string(),
                    seconds(p.lag_ms),
                ]
            })
        });
        text.push('\n');
        text +=
            &table(&["partition", "state", "end", "source end", "lag", "lag seconds"], 2.., &rows.collect::<Vec<_>>());
    }
    text
}

fn mirror_json(mirror: &MirrorRow, has_partitions: bool) -> Value {
    let known = |offset: i64| (offset >= 0).then_some(offset);
    let partition = |p: &PartitionRow| {
        json!({
            "partition": p.index, "state": p.state.as_str(), "end": known(p.end), "source_end": known(p.source_end),
            "lag": p.lag(), "lag_ms": p.lag_ms,
        })
    };
    let topic = |topic: &TopicRow| {
        let (records, ms) = topic.lag();
        let mut value = json!({
            "name": topic.name, "state": topic.state.as_str(), "lag": records, "lag_ms": ms, "note": topic.note,
            "written_at_source": topic.written_at_source, "set_aside": topic.set_aside,
        });
        if has_partitions {
            value["partitions"] = topic.partitions.iter().map(partition).collect();
        }
        value
    };
    let (records, ms) = lag(&mirror.topics);
    json!({
        "name": mirror.name, "state": mirror.state.as_str(), "source": mirror.source,
        "source_cluster_id": mirror.source_cluster_id, "pattern": mirror.pattern, "throttle": mirror.throttle,
        "lag": records, "lag_ms": ms, "problems": mirror.problems,
        "topics": Value::from_iter(mirror.topics.iter().map(topic)),
    })
}
