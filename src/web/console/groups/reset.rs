//! Resets the offsets of a group. First the page shows what that would do; its button then commits exactly these offsets.

use super::{address_of, or_dash};
use crate::User;
use crate::answer::{Answer, Refusal};
use crate::app::{App, Work};
use crate::console::actions::{self, Command, SCOPE};
use crate::console::page_elements::{Tone, notice, number, pager, rows_of_page};
use crate::console::{Page, Tab};
use crate::request::{Asked, Params};
use coreline_client::groups::{Groups, Member, TopicPartition};
use coreline_client::in_words::parse_time;
use coreline_client::offset_reset::{self, Offsets, Plan, Target, state_with_members};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use hyper::StatusCode;
use maud::{Html, html};
use std::collections::BTreeSet;

/// Partitions that are reset at a time.
const PARTITIONS_MAX: usize = 10_000;
/// Members and remarks that are named.
const NAMED_MAX: usize = 20;

/// The choices, with what a user reads.
const TARGETS: [(&str, &str); 5] = [
    ("earliest", "earliest"),
    ("latest", "latest"),
    ("time", "time (UTC)"),
    ("offset", "offset"),
    ("shift", "shift by N, or by -N"),
];

#[derive(Debug)]
struct Preview {
    /// They must stop first.
    members: Vec<Member>,
    committed: Offsets,
    /// `None` until the user has chosen something.
    plan: Option<Plan>,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    actions::check_not_off(app)?;
    let query = asked.query();
    let (name, target) = (query.needed("group")?, target(query)?);
    let (group, topic) = (name.clone(), query.get("topic").map(str::to_owned));
    // The ids are taken first, so that offsets of a deleted topic never get the id of its successor.
    let image = app.metadata().await?;
    let ask = move |work: &Work| preview(work, &group, topic.as_deref(), target);
    let found = app.on_thread(asked.user.asker(), ask).await?.ok_or_else(|| Refusal::not_found(&name))?;
    let ids = found.plan.as_ref().map(|plan| topic_ids(&image, &asked.user, &plan.offsets)).unwrap_or_default();
    let content = show(&found, &name, &ids, query);
    let above = vec![(name.clone(), address_of(&name))];
    Ok(Page { title: "Reset offsets".to_owned(), tab: Tab::Groups, above: Some(above), content, refresh: None })
}

/// Returns what the user has chosen; `None` if that is nothing yet.
fn target(query: &Params) -> Result<Option<Target>, Refusal> {
    let Some(to) = query.get("to") else { return Ok(None) };
    let value = || query.get("value").ok_or_else(|| Refusal::wrong(format!("to={to} needs a value")));
    let number = || value().and_then(|_| query.parsed("value", 0));
    match to {
        "earliest" => Ok(Some(Target::Earliest)),
        "latest" => Ok(Some(Target::Latest)),
        "time" => {
            let (time, expected) = (value()?, "expected a time in UTC, as in 2026-01-31 12:00");
            let wrong = || Refusal::wrong(format!("value={time}: {expected}"));
            parse_time(time).map(|ms| Some(Target::Time(ms))).ok_or_else(wrong)
        }
        "offset" => Ok(Some(Target::Offset(number()?))),
        "shift" => Ok(Some(Target::Shift(number()?))),
        _ => Err(Refusal::wrong(format!("to={to}: expected {}", TARGETS.map(|(name, _)| name).join(", ")))),
    }
}

fn preview(work: &Work, group: &str, topic: Option<&str>, target: Option<Target>) -> Result<Option<Preview>, Error> {
    let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
    let Some(listed) = groups.find(group)? else { return Ok(None) };
    let members = groups.describe_as(&listed.kind, group)?.members;
    let committed = offset_reset::committed(&mut groups, group)?;
    let mut plan = None;
    if let Some(target) = target {
        let partitions = partitions(&mut groups, &committed, topic)?;
        if partitions.len() > PARTITIONS_MAX {
            return Err(failure!("{} partitions are too many for one page: choose a topic", partitions.len()));
        }
        plan = Some(offset_reset::plan(&mut groups, target, &partitions, &committed)?);
    }
    Ok(Some(Preview { members, committed, plan }))
}

/// Returns the partitions of a topic, or all that the group has read.
fn partitions(groups: &mut Groups, committed: &Offsets, topic: Option<&str>) -> Result<Vec<TopicPartition>, Error> {
    let Some(topic) = topic else { return Ok(committed.keys().cloned().collect()) };
    let count = groups.partitions(topic)?.ok_or_else(|| failure!("there is no topic {topic}"))?;
    Ok((0..count).map(|partition| (topic.to_owned(), partition)).collect())
}

/// Returns the ids of the topics that have these offsets, with `-` for one that does not exist or that the user may not describe.
fn topic_ids(image: &ClusterImage, user: &User, offsets: &Offsets) -> String {
    let names: BTreeSet<&str> = offsets.keys().map(|(topic, _)| topic.as_str()).gather();
    let id = |name: &str| {
        let topic = image.topic(name).filter(|_| user.may(Operation::Describe, Resource::Topic(name)));
        topic.map_or_else(|| "-".to_owned(), |topic| topic.id.to_string())
    };
    names.into_iter().map(id).collect::<Vec<_>>().join(",")
}

fn show(found: &Preview, group: &str, ids: &str, query: &Params) -> Html {
    html! {
        @if !found.members.is_empty() { (members_to_stop(&found.members)) }
        (form(group, query))
        @if let Some(plan) = &found.plan {
            (changes(plan, &found.committed, query))
            @if found.members.is_empty() && !plan.offsets.is_empty() {
                (command(group, &plan.offsets).section())
                form.stacked method="post" action="/console/groups/reset" {
                    input type="hidden" name="group" value=(group);
                    input type="hidden" name="offsets" value=(to_text(&plan.offsets));
                    input type="hidden" name=(SCOPE) value=(ids);
                    p { button.danger { "Reset offsets" } }
                }
            }
        }
    }
}

fn command(group: &str, offsets: &Offsets) -> Command {
    let lines: String = offsets.iter().map(|((topic, index), offset)| format!("{topic},{index},{offset}\n")).collect();
    Command::new("coreline group reset").argument(group).flag("from-file", "/dev/stdin").switch("execute").input(lines)
}

fn members_to_stop(members: &[Member]) -> Html {
    html! {
        (notice(Tone::Doubtful, "The group has active members. Stop them first, or they will overwrite the new offsets."))
        ul {
            @for member in members.iter().take(NAMED_MAX) { li.wrap { (member.client_id) " at " (member.host) } }
            @if members.len() > NAMED_MAX { li.muted { "and " (members.len() - NAMED_MAX) " more" } }
        }
    }
}

fn form(group: &str, query: &Params) -> Html {
    let value = |name: &str| query.get(name).unwrap_or_default().to_owned();
    html! {
        form method="get" {
            input type="hidden" name="group" value=(group);
            fieldset {
                label {
                    "Reset to"
                    select name="to" {
                        @for (name, meaning) in TARGETS {
                            option value=(name) selected[query.get("to") == Some(name)] { (meaning) }
                        }
                    }
                }
                label {
                    "Time, offset or N"
                    input name="value" value=(value("value")) placeholder="2026-01-31 12:00";
                }
                label { "Topic" input name="topic" value=(value("topic")) placeholder="all"; }
                button { "Preview" }
            }
        }
    }
}

fn changes(plan: &Plan, committed: &Offsets, query: &Params) -> Html {
    let all: Vec<_> = plan.offsets.iter().map(|(partition, new)| (partition, committed.get(partition), *new)).collect();
    let shown = rows_of_page(query, all.len());
    let page = all.get(shown.clone()).unwrap_or_default();
    html! {
        h2 { "Preview" }
        p { (effect_in_all(plan, committed)) }
        @for limit in plan.limits.iter().take(NAMED_MAX) { p.muted.wrap { (maud::display(limit)) } }
        @if plan.limits.len() > NAMED_MAX { p.muted { "and " (plan.limits.len() - NAMED_MAX) " more" } }
        div.scroll {
            table {
                tr { th { "Topic" } th.number { "Partition" } th.number { "Committed offset" } th.number { "New offset" } th { "Effect" } }
                @for ((topic, index), old, new) in page {
                    tr {
                        td { (topic) }
                        td.number { (index) }
                        td.number { (or_dash(old.copied())) }
                        td.number { (number(*new)) }
                        td { (effect(old.copied(), *new)) }
                    }
                }
            }
        }
        (pager(query, &shown, all.len()))
    }
}

fn effect(old: Option<i64>, new: i64) -> String {
    match old.map(|old| new.saturating_sub(old)) {
        None => "no committed offset".to_owned(),
        Some(0) => "no change".to_owned(),
        Some(skipped) if skipped > 0 => format!("{} skipped", number(skipped)),
        Some(again) => format!("{} reprocessed", number(again.saturating_neg())),
    }
}

fn effect_in_all(plan: &Plan, committed: &Offsets) -> String {
    let (mut skipped, mut again) = (0_i64, 0_i64);
    for (partition, new) in &plan.offsets {
        let by = new.saturating_sub(committed.get(partition).copied().unwrap_or(*new));
        skipped = skipped.saturating_add(by.max(0));
        again = again.saturating_add(by.min(0).saturating_neg());
    }
    // Offsets count more than records: transactions and compaction leave gaps.
    format!("Records affected, at most: {} reprocessed, {} skipped.", number(again), number(skipped))
}

/// Writes `topic:partition:offset,…`. Names of topics have neither of these characters.
fn to_text(offsets: &Offsets) -> String {
    let one = |((topic, index), offset): (&TopicPartition, &i64)| format!("{topic}:{index}:{offset}");
    offsets.iter().map(one).collect::<Vec<_>>().join(",")
}

fn parse_offsets(text: &str) -> Result<Offsets, Refusal> {
    let one = |part: &str| {
        let mut fields = part.rsplitn(3, ':');
        let offset: i64 = fields.next()?.parse().ok()?;
        let index: i32 = fields.next()?.parse().ok()?;
        let topic = fields.next()?;
        (offset >= 0 && index >= 0).then(|| ((topic.to_owned(), index), offset))
    };
    let wrong = || Refusal::wrong("offsets: expected topic:partition:offset,… as this page sends it");
    if text.split(',').nth(PARTITIONS_MAX).is_some() {
        return Err(Refusal::wrong(format!("offsets: expected at most {PARTITIONS_MAX} partitions")));
    }
    text.split(',').map(|part| one(part).ok_or_else(wrong)).try_gather()
}

/// Commits the offsets that the page has shown.
pub(super) async fn act(app: &App, asked: &Asked) -> Result<Answer, Refusal> {
    actions::check_not_off(app)?;
    asked.user.check_any(Operation::Read, Resource::Group("*"))?;
    let form = asked.form()?;
    let name = form.needed("group")?;
    asked.user.check(Operation::Read, Resource::Group(&name))?;
    let offsets = parse_offsets(form.get("offsets").unwrap_or_default())?;
    let (group, command) = (name.clone(), command(&name, &offsets));
    // A script confirms without a preview.
    if let Some(previewed) = form.get(SCOPE) {
        let image = app.metadata().await?;
        if previewed != topic_ids(&image, &asked.user, &offsets) {
            let why =
                "Nothing was changed: a topic was deleted or recreated since the preview. Preview the reset again.";
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
    }
    let commit = move |work: &Work| -> Result<Option<String>, Error> {
        let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
        let state = state_with_members(&mut groups, &group)?;
        if state.is_none() {
            coreline_client::offset_reset::apply(&mut groups, &group, &offsets)?;
        }
        Ok(state)
    };
    let result = app.on_thread(asked.user.asker(), commit).await.and_then(|state| match state {
        None => Ok(Answer::see(&address_of(&name))),
        Some(state) => {
            let why = format!("{name} has active members (state {state}): stop them and try again");
            Err(Refusal::new(StatusCode::CONFLICT, why))
        }
    });
    actions::log(&asked.user, "reset-offsets", &command, &result);
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::offset_reset::Limit;
    use proptest::prelude::*;

    fn at(index: i32) -> TopicPartition {
        ("t".to_owned(), index)
    }

    #[test]
    fn a_form_has_no_more_offsets_than_a_page_shows() {
        assert!(parse_offsets(&["t:0:0"; PARTITIONS_MAX].join(",")).is_ok());
        assert!(parse_offsets(&["t:0:0"; PARTITIONS_MAX + 1].join(",")).is_err());
    }

    #[test]
    fn choices_are_read_from_the_address() {
        let target = |query: &str| target(&Params::parse(query.as_bytes())).map_err(|refusal| refusal.why);
        assert_eq!(target("group=g"), Ok(None));
        assert_eq!(target("to=latest&value=7"), Ok(Some(Target::Latest)));
        assert_eq!(target("to=shift&value=-7"), Ok(Some(Target::Shift(-7))));
        assert_eq!(target("to=time&value=1970-01-01T00%3A01"), Ok(Some(Target::Time(60_000))));
        for (wrong, expected) in [
            ("to=offset", "needs a value"),
            ("to=offset&value=x", "expected a number"),
            ("to=time&value=noon", "expected a time"),
            ("to=there", "expected earliest, latest"),
        ] {
            assert!(target(wrong).is_err_and(|why| why.contains(expected)), "{wrong}");
        }
    }

    #[test]
    fn a_page_shows_what_a_reset_does_and_offers_it_only_without_members() {
        let committed = Offsets::from([(at(0), 5000), (at(1), 2), (at(2), 3)]);
        let limits = vec![Limit::NoLaterRecord(at(1))];
        let plan = Plan { offsets: Offsets::from([(at(0), 0), (at(1), 9), (at(2), 3), (at(3), 1)]), limits };
        let mut found = Preview { members: Vec::new(), committed, plan: Some(plan) };
        let page = |found: &Preview| show(found, "\"g\"", "-", &Params::default()).into_string();
        let free = page(&found);
        for expected in [
            "5,000 reprocessed, 7 skipped",
            "<td>5,000 reprocessed</td>",
            "<td>7 skipped</td>",
            "<td>no change</td>",
            ">no committed offset<",
            "t-1 has no record at or after that time",
            "value=\"t:0:0,t:1:9,t:2:3,t:3:1\"",
            "value=\"&quot;g&quot;\"",
        ] {
            assert!(free.contains(expected), "{expected}: {free}");
        }
        found.members.push(Member { client_id: "<app>".to_owned(), ..Member::default() });
        let used = page(&found);
        assert!(used.contains("&lt;app&gt;") && !used.contains("method=\"post\""), "{used}");
    }

    proptest! {
        #[test]
        fn a_form_returns_the_offsets_that_were_shown(
            offsets in prop::collection::btree_map(("[a-zA-Z0-9._-]{1,9}", 0..i32::MAX), 0..i64::MAX, 1..20),
        ) {
            prop_assert_eq!(parse_offsets(&to_text(&offsets)), Ok(offsets));
        }

        #[test]
        fn arbitrary_offsets_are_refused_or_valid(text in "[a:,0-9-]{0,20}") {
            if let Ok(offsets) = parse_offsets(&text) {
                prop_assert!(offsets.iter().all(|((_, index), offset)| *index >= 0 && *offset >= 0));
            }
        }
    }
}
