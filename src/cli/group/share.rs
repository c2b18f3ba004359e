//! What `coreline group` prints about share groups, which have a start offset and a lag in place of a committed offset.

use crate::table::table;
use coreline_client::group_lag::seconds;
use coreline_client::groups::Groups;
use coreline_client::groups::share::age_in_words;
use coreline_formats::Error;
use serde_json::{Value, json};

/// Returns one row for each partition of a share group.
pub(super) fn offsets_json(groups: &mut Groups, name: &str) -> Result<Vec<Value>, Error> {
    let members = groups.describe(name)?.members;
    let rows = groups.share_backlog(name)?.into_iter().map(|((topic, partition), progress)| {
        let readers = members.iter().filter(|member| member.assignment.get(&topic).is_some_and(|own| own.contains(&partition)));
        json!({ "group": name, "topic": topic, "partition": partition, "startOffset": progress.start, "lag": progress.lag,
            "members": readers.count(), "oldestRecordAgeMs": progress.age_ms, "lagSeconds": progress.age_ms.and_then(seconds) })
    });
    Ok(rows.collect())
}

/// Returns a field of a row as the cell of a table.
pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    }
}

/// Returns the rows of [`offsets_json`] as a table.
pub(super) fn offsets_text(groups: &mut Groups, name: &str) -> Result<String, Error> {
    let cells = |row: Value| {
        let age = row["oldestRecordAgeMs"].as_i64().filter(|_| row["lag"] != 0).map(age_in_words);
        let cells = ["group", "topic", "partition", "startOffset", "lag", "members"].map(|key| cell(&row[key]));
        cells.into_iter().chain([cell(&age.into())]).collect()
    };
    let rows: Vec<Vec<String>> = offsets_json(groups, name)?.into_iter().map(cells).collect();
    Ok(format!(
        "\n{}",
        table(&["group", "topic", "partition", "start-offset", "lag", "members", "oldest-record"], 2.., &rows)
    ))
}
