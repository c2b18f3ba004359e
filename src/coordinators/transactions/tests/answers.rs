//! Every request in every state of a transaction, from the current producer and from others, gets the same response as
//! from Kafka 4.2.
//!
//! `testdata/answers.txt` has the decisions of Kafka's own coordinator, printed by
//! `src/testing/clients/java/kafka/TransactionAnswers.java`. The first column is the state; `-timeout` means that the broker
//! has aborted the transaction, `-recovered` that the producer got its epoch from an InitProducerId with its previous
//! epoch. The second column is the version of the client that started and ended the transaction. The third is the
//! request: `init-as` is an InitProducerId with the producer's id and epoch, `-1` and `-2` are versions of EndTxn. The
//! other columns are the senders: with the current epoch, the previous one, the one before that, the next one, and with
//! another producer id. `+1` means that the response has a new epoch.

use super::test_bed::{REQUEST_WAIT_MS, TIMEOUT_MS, TestBed, tp};
use crate::transactions::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use std::collections::BTreeMap;

const ANSWERS: &str = include_str!("../testdata/answers.txt");
const COLUMNS: [&str; 5] = ["now", "before", "older", "next", "other"];

/// State, version, request, sender.
type Case<'a> = (&'a str, &'a str, &'a str, &'a str);

fn answers() -> BTreeMap<Case<'static>, &'static str> {
    let mut answers = BTreeMap::new();
    for line in ANSWERS.lines().skip(1) {
        let mut words = line.split_whitespace();
        let mut word = || words.next().expect("state, version, request");
        let (state, version, request) = (word(), word(), word());
        answers.extend(COLUMNS.into_iter().zip(words).map(|(who, answer)| ((state, version, request, who), answer)));
    }
    assert_eq!(answers.len(), 16 * (7 * 5 + 1), "every line has its columns");
    answers
}

/// Cases in which Coreline responds differently on purpose.
fn intended_difference((state, _, request, who): Case<'_>, crashed: bool) -> Option<&'static str> {
    match (state, request, who) {
        // Kafka aborts the ongoing transaction for a fenced producer, and refuses the producer when it retries.
        ("Ongoing", "init-as", "before" | "older" | "next") => Some("fenced"),
        // The previous epoch is not in records, and after a crash the current one may belong to a new instance.
        ("Empty-recovered", "init-as", "before") if crashed => Some("fenced"),
        // The transaction was aborted without its client. Kafka's answer ends the threads of Kafka Streams.
        ("CompleteAbort" | "CompleteAbort-timeout", "commit-2", "before") => Some("fenced"),
        _ => None,
    }
}

/// A test bed with a transactional id in this state, and its producer.
fn bed_in(state: &str, version: &str) -> (TestBed, Producer) {
    let (mut bed, v2) = (TestBed::new(), version == "v2");
    let mut me = bed.init("t", None).expect("answered").expect("new");
    for _ in 1..5 {
        me = bed.init("t", None).expect("answered").expect("again");
    }
    if state == "Empty-recovered" {
        bed.init("t", Some(me));
    }
    if !state.starts_with("Empty") {
        bed.add("t", me, tp("a", 0), v2);
        if state.ends_with("timeout") {
            bed.pass(i64::from(TIMEOUT_MS));
        } else if state != "Ongoing" {
            bed.end("t", me, state.contains("Commit"), v2);
        }
        if state.starts_with("Complete") {
            bed.write_markers();
        }
    }
    let (found, producer) = bed.state("t").expect("it is there");
    assert_eq!(Some(found.name()), state.split('-').next());
    (bed, producer)
}

fn request(what: &str, producer: Producer, v2: bool) -> Request {
    let (id, partitions) = (Arc::from("t"), vec![tp("a", 0)]);
    let expected = (what == "init-as").then_some(producer);
    match what {
        "init" | "init-as" => Request::InitProducerId { id, timeout_ms: TIMEOUT_MS, expected, fresh: None },
        "add" | "verify" => Request::AddPartitions { id, producer, partitions, verify_only: what == "verify", v2 },
        _ => {
            let (commit, v2) = (what.starts_with("commit"), what.ends_with('2'));
            Request::EndTxn { id, producer, commit, v2, fresh: None }
        }
    }
}

fn as_sender(who: &str, Producer { id, epoch }: Producer) -> Producer {
    let by = [0, -1, -2, 1, 0][COLUMNS.iter().position(|column| *column == who).expect("a column")];
    let id = if who == "other" { ProducerId(77) } else { id };
    Producer { id, epoch: ProducerEpoch(epoch.0 + by) }
}

/// The response as written in the table.
fn word(response: &Response, before: Producer) -> String {
    let outcome = match response {
        Response::InitProducerId(outcome) | Response::EndTxn(outcome) => {
            outcome.map(|now| now.epoch.0 - before.epoch.0)
        }
        Response::AddPartitions(Ok(codes)) if codes[0] == ErrorCode::None => Ok(0),
        Response::AddPartitions(Ok(codes)) => Err(codes[0]),
        Response::AddPartitions(Err(code)) => Err(*code),
        other => panic!("{other:?}"),
    };
    match outcome {
        Ok(0) => "ok".to_owned(),
        Ok(by) => format!("ok+{by}"),
        Err(ErrorCode::ConcurrentTransactions) => "concurrent".to_owned(),
        Err(ErrorCode::ProducerFenced) => "fenced".to_owned(),
        Err(ErrorCode::InvalidProducerIdMapping) => "mapping".to_owned(),
        Err(ErrorCode::InvalidTxnState) => "state".to_owned(),
        Err(ErrorCode::TransactionAbortable) => "abortable".to_owned(),
        Err(code) => code.to_string(),
    }
}

#[test]
fn every_request_in_every_state_is_answered_as_by_kafka() {
    let answers = answers();
    let mut wrong = Vec::new();
    for (case, theirs) in &answers {
        let (state, version, what, who) = *case;
        for crashed in [false, true] {
            let expected = intended_difference(*case, crashed).unwrap_or(theirs);
            let ask = || {
                let (mut bed, before) = bed_in(state, version);
                if crashed {
                    bed.crash();
                }
                let token = bed.send(request(what, as_sender(who, before), version == "v2"));
                (bed, before, token)
            };
            // The previous transaction is not completed.
            let (mut bed, before, token) = ask();
            let at_once = bed.answer(token);
            let waited = at_once.is_none();
            bed.pass(if waited { REQUEST_WAIT_MS } else { 0 });
            let found = at_once.or_else(|| bed.answer(token)).map(|response| word(&response, before));
            if found.as_deref() != Some(expected) {
                wrong.push(format!("{case:?}, crashed: {crashed}: {found:?}, expected {expected}"));
            }
            if !waited || state == "Ongoing" {
                continue;
            }
            // The transaction is completed: the response must be what a client of Kafka gets when it retries.
            let (mut bed, before, token) = ask();
            bed.write_markers();
            let completed = state.replace("Prepare", "Complete");
            let retried = (completed.as_str(), version, what, who);
            let expected = intended_difference(retried, crashed).unwrap_or(answers[&retried]);
            let found = bed.answer(token).map(|response| word(&response, before));
            if found.as_deref() != Some(expected) {
                wrong.push(format!("{case:?}, crashed: {crashed}, then completed: {found:?}, expected {expected}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{} answers are not Kafka's:\n{}", wrong.len(), wrong.join("\n"));
}
