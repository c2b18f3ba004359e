//! Aborts a transaction: one of a transactional id with all its partitions, or one that hangs in a single partition. First the
//! page says what that means; its button aborts the transaction that was shown, and no later one.

use super::{held_back, is_open};
use crate::answer::{Answer, Refusal};
use crate::app::{App, Work};
use crate::console::actions::{self, Command};
use crate::console::page_elements::{address, facts, moment, number};
use crate::console::{Page, Tab};
use crate::request::{Asked, Params};
use coreline_client::groups::TopicPartition;
use coreline_client::transactions::{Abort, Description, Transactions};
use coreline_formats::Error;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use hyper::StatusCode;
use maud::{Html, html};

/// What to end.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Which {
    /// What a transactional id has open.
    Id(String),
    /// The transaction that begins at this offset of one partition.
    At(TopicPartition, i64),
}

fn which(params: &Params) -> Result<Which, Refusal> {
    let Some(topic) = params.get("topic") else { return Ok(Which::Id(params.needed("id")?)) };
    let (index, offset) = (params.parsed("partition", -1)?, params.parsed("offset", -1)?);
    if index < 0 || offset < 0 {
        return Err(Refusal::wrong("expected a topic with a partition and an offset, both 0 or more"));
    }
    Ok(Which::At((topic.to_owned(), index), offset))
}

fn gone() -> Refusal {
    Refusal::new(StatusCode::CONFLICT, "this transaction is no longer open: nothing was changed")
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    actions::check_not_off(app)?;
    let content = match which(asked.query())? {
        Which::Id(id) => {
            let find = move |work: &Work| connect(work)?.describe(&id);
            let found = app.on_thread(asked.user.asker(), find).await?;
            of_id(&found.filter(|found| is_open(&found.state)).ok_or_else(gone)?)
        }
        Which::At(partition, offset) => {
            let find = move |work: &Work| -> Result<_, Error> {
                let found = connect(work)?.open_at(&partition, offset)?;
                let held = held_back(work, std::slice::from_ref(&partition))?;
                Ok(found.map(|found| (found, held.get(&partition).copied())))
            };
            let (found, held) = app.on_thread(asked.user.asker(), find).await?.ok_or_else(gone)?;
            in_partition(&found, held, offset)
        }
    };
    let (title, above) = ("Abort a transaction".to_owned(), Some(Vec::new()));
    Ok(Page { title, tab: Tab::Transactions, above, content, refresh: None })
}

fn connect(work: &Work) -> Result<Transactions, Error> {
    Transactions::connect(&work.access.servers, &work.access.options)
}

fn of_id(found: &Description) -> Html {
    html! {
        (facts([
            ("Transactional id", html! { (found.id) }),
            ("Partitions", html! { (found.partitions.len()) }),
            ("Open since", html! { @if let Some(started_ms) = found.started_ms { (moment(started_ms)) } }),
        ]))
        p {
            "All records of this transaction will be aborted: consumers with isolation.level=read_committed skip \
             them and continue with later records. The producer will be fenced: its next request fails, and the \
             application must create a new producer."
        }
        (command(&Which::Id(found.id.clone())).section())
        (button(&[
            ("id", &found.id),
            ("started", &found.started_ms.unwrap_or(-1).to_string()),
            ("producer", &found.producer_id.to_string()),
            ("epoch", &found.producer_epoch.to_string()),
        ]))
    }
}

fn in_partition(found: &Abort, held: Option<i64>, offset: i64) -> Html {
    let (topic, index) = &found.partition;
    html! {
        (facts([
            ("Partition", html! { (topic) "-" (index) }),
            ("Start offset", html! { (offset) }),
            ("Producer", html! { "id " (found.producer_id) ", epoch " (found.producer_epoch) }),
            ("Records held back", html! { @if let Some(held) = held { (number(held)) } }),
        ]))
        p {
            "The transaction's records in this partition will be aborted: consumers with \
             isolation.level=read_committed skip them and continue with later records. Do this only for a hanging \
             transaction, which its coordinator does not know about."
        }
        (command(&Which::At(found.partition.clone(), offset)).section())
        (button(&[
            ("topic", topic),
            ("partition", &index.to_string()),
            ("offset", &offset.to_string()),
            ("producer", &found.producer_id.to_string()),
            ("epoch", &found.producer_epoch.to_string()),
        ]))
    }
}

fn command(which: &Which) -> Command {
    let command = Command::new("coreline transaction abort");
    match which {
        Which::Id(id) => command.argument(id),
        Which::At((topic, index), offset) => {
            command.flag("topic", topic).flag("partition", index).flag("start-offset", offset)
        }
    }
}

fn button(fields: &[(&str, &str)]) -> Html {
    html! {
        form.stacked method="post" action="/console/transactions/end" {
            @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
            p { button.danger { "Abort the transaction" } }
        }
    }
}

/// Ends the transaction that the page has shown.
pub(super) async fn act(app: &App, asked: &Asked) -> Result<Answer, Refusal> {
    actions::check_not_off(app)?;
    // The brokers accept the marker of a hanging transaction with either permission.
    if ![Operation::Alter, Operation::ClusterAction].into_iter().any(|wanted| asked.user.may(wanted, Resource::Cluster))
    {
        asked.user.check_any(Operation::Write, Resource::TransactionalId("*"))?;
    }
    let form = asked.form()?;
    let which = which(&form)?;
    let shown: (i64, i16) = (form.parsed("producer", -1)?, form.parsed("epoch", -1)?);
    let started_ms = form.optional("started")?;
    let to = match &which {
        Which::Id(id) => address(&["console", "transactions", "one"], &[("id", id)]),
        Which::At((topic, _), _) => address(&["console", "transactions", "hanging"], &[("topic", topic)]),
    };
    let command = command(&which);
    let end = move |work: &Work| end(&mut connect(work)?, &which, shown, started_ms);
    let has_ended = app.on_thread(asked.user.asker(), end).await;
    let result = has_ended.and_then(|has_ended| if has_ended { Ok(Answer::see(&to)) } else { Err(gone()) });
    actions::log(&asked.user, "abort-transaction", &command, &result);
    result
}

/// Returns false if there is another transaction than the one of this producer id, epoch and start, or none.
fn end(cluster: &mut Transactions, which: &Which, shown: (i64, i16), started_ms: Option<i64>) -> Result<bool, Error> {
    match which {
        Which::Id(id) => {
            let found = cluster.describe(id)?.filter(|found| is_open(&found.state));
            // Before version 2 of the protocol, all transactions of a producer have the same epoch.
            let found = found.filter(|found| started_ms.is_none_or(|shown| found.started_ms.unwrap_or(-1) == shown));
            if found.is_none_or(|found| (found.producer_id, found.producer_epoch) != shown) {
                return Ok(false);
            }
            cluster.abort_and_fence(id)?;
        }
        Which::At(partition, offset) => {
            let found = cluster.open_at(partition, *offset)?;
            let Some(found) = found.filter(|found| (found.producer_id, found.producer_epoch) == shown) else {
                return Ok(false);
            };
            cluster.abort(&found)?;
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_an_id_or_a_place() {
        let which = |query: &str| which(&Params::parse(query.as_bytes())).ok();
        assert_eq!(which("id=a%26b"), Some(Which::Id("a&b".to_owned())));
        assert_eq!(which("topic=t&partition=1&offset=2"), Some(Which::At(("t".to_owned(), 1), 2)));
        for wrong in
            ["", "topic=t", "topic=t&partition=1", "topic=t&partition=x&offset=1", "topic=t&partition=-1&offset=1"]
        {
            assert_eq!(which(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_button_sends_what_was_shown() {
        let found = Abort { partition: ("t".to_owned(), 3), producer_id: 7, producer_epoch: 2, coordinator_epoch: 0 };
        let page = in_partition(&found, Some(1234), 42).into_string();
        for field in [
            "\"partition\" value=\"3\"",
            "\"offset\" value=\"42\"",
            "\"producer\" value=\"7\"",
            "\"epoch\" value=\"2\"",
        ] {
            assert!(page.contains(field), "{field}: {page}");
        }
        assert!(page.contains("1,234") && page.contains("method=\"post\""), "{page}");
    }
}
