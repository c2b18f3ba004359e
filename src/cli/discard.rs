//! `coreline group discard` and `coreline transaction discard`: delete the records that a coordinator cannot decode.

use super::CommonArgs;
use super::table::lines;
use crate::dry_run::DryRun;
use coreline_client::each_node::{NodeClient, on_each};
use coreline_client::error_reason;
use coreline_client::in_words::printable;
use coreline_client::topic_use::active_brokers;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArgs {
    /// The id that `coreline status` names. Without it, the records that belong to no id.
    id: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

/// Runs the command. Returns its output.
pub(crate) fn run(common: &CommonArgs, args: &DiscardArgs, of_transactions: bool) -> Result<String, Error> {
    let discard = |broker: &mut NodeClient| {
        broker.ask(|admin| admin.discard_unreadable(of_transactions, args.id.clone(), args.dry_run.mode()))
    };
    let (mut brokers, mut records, mut failures) = (active_brokers(&common.access(TIMEOUT)?)?, Vec::new(), Vec::new());
    for response in on_each(&mut brokers, discard) {
        match response {
            Ok(response) => {
                failures.extend((response.error_code != 0).then(|| error_reason(response.error_code, None)));
                records.extend(response.records);
            }
            Err(why) => failures.push(why.into_message()),
        }
    }
    let verb = args.dry_run.words("discarded", "would discard");
    let done = lines(records.iter().map(|record| format!("{verb} {record}")));
    if let Some(why) = failures.first() {
        let text = format!("not all brokers have looked for unreadable records: {why}\n{done}");
        return Err(text.trim_end().into());
    }
    if records.is_empty() {
        let whose = args.id.as_deref().map_or_else(|| "without an id".to_owned(), |id| format!("of {}", printable(id)));
        return Err(failure!("there is no unreadable record {whose}; `coreline status` names those that there are"));
    }
    let next_step = match (&args.id, of_transactions) {
        (None, _) => "",
        (Some(_), true) => "Its last transaction may hang: look for it with `coreline transaction find-hanging`.\n",
        (Some(_), false) => {
            "Before you start its consumers, set the positions that it lacks with `coreline group reset`.\n"
        }
    };
    Ok(crate::json_or_text(common.json, json!({ "id": args.id, "discarded": records }), done + next_step))
}
