//! Has a share group deliver the records of its dead letters again.

use super::{Action, Command, Control, Field, Input, Needs, Plan, SCOPE, conflict};
use crate::answer::Refusal;
use crate::app::Work;
use crate::console::Tab;
use crate::console::page_elements::{Tone, address, moment, notice, table};
use coreline_client::groups::dead_letters::{DeadLetter, Source};
use coreline_client::groups::redrive::{Limits, Redrive, Selection, Status, parse_offsets};
use coreline_client::in_words::{counted, parse_date_time};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::share::redrive::Position;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::BTreeMap;
use std::time::Duration;

/// The rows of each table of the preview.
const SHOWN_MAX: usize = 100;
/// The letters take about 200 bytes each of the node's memory.
const LETTERS_MAX: usize = 100_000;
const PATIENCE: Duration = Duration::from_secs(5);

pub(in crate::console) static REDRIVE: Action = Action {
    name: "redrive",
    title: "Redrive dead letters",
    done: "The records are being delivered again.",
    tab: Tab::Groups,
    needs: Needs::Group(Operation::Read),
    fields: &[
        Field("group", "Group", Control::Given),
        Field("topic", "Topic of the records", Control::Line("all")),
        Field("partition", "Partition", Control::Line("all")),
        Field("offset", "Offsets", Control::Line("all, or 7,10-19")),
        Field("since", "Dead since (UTC)", Control::Line("any time, or 2026-01-31 12:00")),
        Field("until", "Dead before (UTC)", Control::Line("any time")),
        Field("max-messages", "Number of records, the oldest first", Control::Line("all")),
    ],
    plan: |input| Box::pin(redrive(input)),
};

/// Returns what the user has chosen, and the equivalent command.
fn selection(input: &Input, group: &str) -> Result<(Selection, Command), Refusal> {
    let form = &input.form;
    let (topic, partition) = (form.get("topic").map(str::trim), form.optional::<i32>("partition")?);
    if topic.is_none() && partition.is_some() {
        return Err(Refusal::wrong("partition: name its topic, too"));
    }
    let offsets = form.get("offset").into_iter().flat_map(|list| list.split(','));
    let offsets =
        offsets.map(|text| parse_offsets(text).map_err(|why| Refusal::wrong(format!("offset={text}: {why}"))));
    let time = |name: &str| {
        let wrong = |text| Refusal::wrong(format!("{name}={text}: expected a time in UTC, as in 2026-01-31 12:00"));
        form.get(name).map(|text| parse_date_time(text).ok_or_else(|| wrong(text))).transpose()
    };
    let selection = Selection {
        topics: Vec::from_iter(topic.map(|name| (name.to_owned(), partition.map(|index| vec![index])))),
        offsets: offsets.collect::<Result<_, _>>()?,
        since_ms: time("since")?,
        until_ms: time("until")?,
        records_max: form.optional("max-messages")?,
        dead_letter_topic: None,
        last_letters: form.get(SCOPE).map(last_letters).transpose()?,
    };
    let topic = topic.map(|name| partition.map_or_else(|| name.to_owned(), |index| format!("{name}:{index}")));
    let command = Command::new("coreline group redrive").argument(group).flags("topic", topic);
    let add = |command: Command, name| command.flags(name, form.get(name).map(str::trim));
    Ok((selection, ["offset", "since", "until", "max-messages"].into_iter().fold(command, add)))
}

/// Identifies letters by their partitions and positions: a checksum of all, then `,PARTITION:EPOCH:OFFSET` of the last in each
/// partition. The confirmation leaves out later letters, and the checksum shows any other difference from the preview.
fn scope(topic: &str, letters: impl Iterator<Item = (i32, Position)>) -> String {
    let text = |partition: i32, Position { epoch, offset }| format!(",{partition}:{epoch}:{offset}");
    let (mut checksum, mut lasts) = (crc32c::crc32c(topic.as_bytes()), BTreeMap::new());
    for (partition, position) in letters {
        checksum = crc32c::crc32c_append(checksum, text(partition, position).as_bytes());
        let last = lasts.entry(partition).or_insert(position);
        *last = position.max(*last);
    }
    lasts.into_iter().fold(checksum.to_string(), |all, (partition, last)| all + &text(partition, last))
}

/// Returns the last letter in each partition of a [`scope`].
fn last_letters(scope: &str) -> Result<BTreeMap<i32, Position>, Refusal> {
    let parse = |text: &str| {
        let (partition, position) = text.split_once(':')?;
        let (epoch, offset) = position.split_once(':')?;
        Some((partition.parse::<i32>().ok()?, Position { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? }))
    };
    let wrong = || Refusal::wrong(format!("{SCOPE}: expected the value of a preview. Preview the action again"));
    scope.split(',').skip(1).map(|text| parse(text).ok_or_else(wrong)).try_gather()
}

fn within_limits<T>(work: &Work, run: impl FnOnce(Limits<'_>) -> Result<T, Error>) -> Result<T, Error> {
    run(Limits { patience: PATIENCE, letters_max: LETTERS_MAX, may_go_on: &|| work.may_go_on() })
}

async fn redrive(input: Input) -> Result<Plan, Refusal> {
    let name = input.form.needed("group")?;
    let ((selection, command), group) = (selection(&input, &name)?, name.clone());
    let plan = move |work: &Work| within_limits(work, |limits| Redrive::plan(&work.access, &group, &selection, limits));
    let mut found = input.work(plan).await?;
    if found.count(|status| *status != Status::Earlier) == 0 {
        let earlier = counted(found.count(|_| true), "selected letter");
        return Err(conflict(format!("there is nothing to redrive in {}; redriven before: {earlier}", found.topic)));
    }
    let ready = found.letters().filter(|(.., status)| **status == Status::Ready);
    let scope = scope(&found.topic, ready.map(|(source, letter, _)| (source.letters_partition, letter.position)));
    let effect = effect(&found, &name);
    let apply = input.work(move |work| {
        within_limits(work, |limits| found.apply(&work.access, limits))?;
        found.check_complete()?;
        if found.count(|status| *status == Status::Redriven) > 0 {
            Ok(())
        } else {
            Err("no record was redriven".into())
        }
    });
    Ok(Plan::leading_to(address(&["console", "groups", "one"], &[("group", &name)]), effect, command, apply)
        .bound_to(scope))
}

fn effect(found: &Redrive, group: &str) -> Html {
    let (ready, earlier) =
        (found.count(|status| *status == Status::Ready), found.count(|status| *status == Status::Earlier));
    let is_skipped = |status: &Status| matches!(status, Status::Gone(_) | Status::Left(_));
    let skipped = found.count(is_skipped);
    html! {
        p {
            "The records of " strong { (counted(ready, "letter")) } " in " (found.topic) " will be delivered again, only to "
            strong.wrap { (group) } ", with a fresh delivery count."
        }
        @if earlier > 0 { p.muted { "Redriven before, and not listed: " (counted(earlier, "letter")) "." } }
        @if found.invalid > 0 { p.muted { "Ignored because of invalid headers: " (counted(found.invalid, "record")) "." } }
        (letters(found, "Cause", |status| *status == Status::Ready))
        @if skipped > 0 {
            (notice(Tone::Doubtful, format!("{} cannot be redriven.", counted(skipped, "letter"))))
            (letters(found, "Reason", is_skipped))
        }
    }
}

fn letters(found: &Redrive, heading: &str, select: impl Fn(&Status) -> bool) -> Html {
    let row = |(source, letter, status): (&Source, &DeadLetter, &Status)| {
        let why = match status {
            Status::Gone(why) => why,
            Status::Left(why) => &**why,
            _ if letter.is_rejected => "rejected",
            _ => "delivery limit",
        };
        [
            html! { (source.topic) "-" (source.partition) },
            html! { (letter.record.offset) },
            html! { (letter.key.as_deref().unwrap_or("–")) },
            moment(letter.time_ms),
            html! { @if let Some(count) = letter.deliveries { (count) } },
            html! { (why) },
        ]
    };
    let (count, rows) = (found.count(&select), found.letters().filter(|(.., status)| select(status)));
    html! {
        @if count > 0 { (table(["Partition", "Offset", "Key", "Dead since", "Deliveries", heading], rows.take(SHOWN_MAX).map(row))) }
        @if count > SHOWN_MAX { p.muted { "and " (count - SHOWN_MAX) " more, which the command lists with --dry-run" } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_scope_has_the_last_letters(letters in prop::collection::btree_set((0..3, 0..3, 0..i64::MAX), 0..9), junk in "[0-9,:x-]{0,12}") {
            let letters = letters.iter().map(|&(partition, epoch, offset)| (partition, Position { epoch, offset }));
            prop_assert_eq!(last_letters(&scope("dlq", letters.clone().rev())).ok(), Some(letters.collect()));
            prop_assert!(last_letters(&format!("1,x{junk}")).is_err(), "{}", junk);
        }
    }
}
