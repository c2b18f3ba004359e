//! Responses to requests, for both versions of the protocol.

use super::test_bed::{REQUEST_WAIT_MS, TIMEOUT_MS, TestBed, producer, tp};
use crate::coordinator::ListPart;
use crate::transactions::producer_epoch::LAST_EPOCH;
use crate::transactions::queries::Filters;
use crate::transactions::transaction::State;
use crate::transactions::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};

fn with_epoch(of: Producer, epoch: i16) -> Producer {
    Producer { epoch: ProducerEpoch(epoch), ..of }
}

#[test]
fn a_transaction_is_committed_and_the_next_one_waits_for_it() {
    for v2 in [false, true] {
        let mut bed = TestBed::new();
        let first = bed.init("t", None).expect("answered").expect("new");
        assert_eq!(first, producer(1001, 0));
        assert_eq!(bed.add("t", first, tp("a", 0), v2), Some(ErrorCode::None));
        assert_eq!(bed.add("t", first, tp("a", 1), v2), Some(ErrorCode::None));
        let batches = bed.log.len();
        assert_eq!(bed.add("t", first, tp("a", 1), v2), Some(ErrorCode::None));
        assert_eq!(bed.log.len(), batches, "existing partitions are not written again");
        let next = bed.end("t", first, true, v2).expect("answered").expect("the producer may continue");
        assert_eq!(next, with_epoch(first, i16::from(v2)));
        assert_eq!(bed.state("t"), Some((State::PrepareCommit, next)));
        // A request of the next transaction waits, and continues after the completion.
        let request = Request::AddPartitions {
            id: "t".into(),
            producer: next,
            partitions: vec![tp("b", 0)],
            verify_only: false,
            v2,
        };
        let token = bed.send(request);
        assert_eq!(bed.answer(token), None);
        let order = bed.write_markers();
        assert_eq!((order.producer, order.commit, order.coordinator_epoch), (next, true, 3));
        assert_eq!(order.partitions, [tp("a", 0), tp("a", 1)]);
        assert_eq!(bed.answer(token), Some(Response::AddPartitions(Ok(vec![ErrorCode::None]))));
        assert_eq!(bed.state("t"), Some((State::Ongoing, next)));
        bed.event(Event::MarkersWritten { id: "t".into(), producer: next });
        assert_eq!(bed.state("t"), Some((State::Ongoing, next)), "a repeated report of the previous markers");
        // A late EndTxn of the previous transaction can only be recognized if epochs increase.
        let late = bed.end("t", first, true, v2).expect("answered");
        assert_eq!(late.err(), v2.then_some(ErrorCode::ProducerFenced));
    }
}

/// A connection was cut, and the client has committed through another one. The first copy of its request arrives while the
/// transaction is being completed and the next one wants to begin.
#[test]
fn a_late_copy_that_waits_does_not_end_the_next_transaction() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), false);
    assert_eq!(bed.end("t", me, true, false), Some(Ok(me)));
    let next = Request::AddPartitions {
        id: "t".into(),
        producer: me,
        partitions: vec![tp("b", 0)],
        verify_only: false,
        v2: false,
    };
    let copy = Request::EndTxn { id: "t".into(), producer: me, commit: true, v2: false, fresh: None };
    let (next, copy) = (bed.send(next), bed.send(copy));
    bed.write_markers();
    assert_eq!(bed.answer(copy), Some(Response::EndTxn(Ok(me))));
    assert_eq!(bed.answer(next), Some(Response::AddPartitions(Ok(vec![ErrorCode::None]))));
    assert_eq!(bed.state("t"), Some((State::Ongoing, me)));
}

#[test]
fn requests_that_wait_too_long_get_an_error() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), false);
    bed.end("t", me, false, false);
    let add = Request::AddPartitions {
        id: "t".into(),
        producer: me,
        partitions: vec![tp("b", 0)],
        verify_only: true,
        v2: false,
    };
    let end = Request::EndTxn { id: "t".into(), producer: me, commit: false, v2: false, fresh: None };
    let (first, second, gone) = (bed.send(add.clone()), bed.send(end), bed.send(add));
    bed.event(Event::Gone(gone));
    bed.pass(REQUEST_WAIT_MS - 1);
    assert_eq!(bed.answers, []);
    bed.pass(1);
    let code = ErrorCode::ConcurrentTransactions;
    assert_eq!(bed.answer(first), Some(Response::AddPartitions(Err(code))));
    assert_eq!(bed.answer(second), Some(Response::EndTxn(Err(code))));
    assert_eq!(bed.answers, []);
}

#[test]
fn brokers_do_not_wait_long_for_a_transaction_that_cannot_be_completed() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), true);
    let next = bed.end("t", me, true, true).expect("answered").expect("the producer may continue");
    let add = Request::AddPartitions {
        id: "t".into(),
        producer: next,
        partitions: vec![tp("b", 0)],
        verify_only: false,
        v2: true,
    };
    let refused = Response::AddPartitions(Err(ErrorCode::ConcurrentTransactions));
    bed.pass(REQUEST_WAIT_MS - 1);
    let first = bed.send(add.clone());
    assert_eq!(bed.answer(first), None);
    bed.pass(1);
    assert_eq!(bed.answer(first), Some(refused.clone()));
    let second = bed.send(add);
    bed.pass(0);
    assert_eq!(bed.answer(second), Some(refused));
}

#[test]
fn other_producers_get_errors() {
    let mut bed = TestBed::new();
    let stranger = producer(7, 0);
    assert_eq!(bed.add("t", stranger, tp("a", 0), true), Some(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(bed.end("t", stranger, true, true), Some(Err(ErrorCode::InvalidProducerIdMapping)));
    let old = bed.init("t", None).expect("answered").expect("new");
    let me = bed.init("t", None).expect("answered").expect("again");
    assert_eq!(me, with_epoch(old, 1));
    for v2 in [false, true] {
        assert_eq!(bed.add("t", stranger, tp("a", 0), v2), Some(ErrorCode::InvalidProducerIdMapping));
        assert_eq!(bed.add("t", old, tp("a", 0), v2), Some(ErrorCode::ProducerFenced));
        assert_eq!(bed.end("t", stranger, true, v2), Some(Err(ErrorCode::InvalidProducerIdMapping)));
        assert_eq!(bed.end("t", old, false, v2), Some(Err(ErrorCode::ProducerFenced)));
    }
    assert_eq!(bed.init("t", Some(stranger)), Some(Err(ErrorCode::ProducerFenced)));
    assert_eq!(bed.init("t", Some(old)), Some(Err(ErrorCode::ProducerFenced)));
    let timeout = |timeout_ms| Request::InitProducerId { id: "u".into(), timeout_ms, expected: None, fresh: None };
    for ms in [0, -1, 900_001] {
        let refused = Response::InitProducerId(Err(ErrorCode::InvalidTransactionTimeout));
        assert_eq!(bed.ask(timeout(ms)), Some(refused), "{ms}");
    }
}

#[test]
fn end_txn_depends_on_state_and_version() {
    use ErrorCode::InvalidTxnState as Wrong;
    // Old clients keep their epoch: Empty, CompleteCommit and CompleteAbort.
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    assert_eq!(bed.end("t", me, true, false), Some(Err(Wrong)));
    assert_eq!(bed.end("t", me, false, false), Some(Err(Wrong)));
    for commit in [true, false] {
        bed.add("t", me, tp("a", 0), false);
        assert_eq!(bed.end("t", me, commit, false), Some(Ok(me)));
        bed.write_markers();
        assert_eq!(bed.end("t", me, commit, false), Some(Ok(me)), "a repeated request");
        assert_eq!(bed.end("t", me, !commit, false), Some(Err(Wrong)));
    }
    // New clients.
    let mut me = bed.init("t", None).expect("answered").expect("again");
    assert_eq!(bed.end("t", me, true, true), Some(Err(Wrong)), "nothing to commit");
    me = bed.end("t", me, false, true).expect("answered").expect("an abort without partitions succeeds");
    for commit in [true, false] {
        bed.add("t", me, tp("a", 0), true);
        let next = bed.end("t", me, commit, true).expect("answered").expect("the producer may continue");
        assert_eq!(next, with_epoch(me, me.epoch.0 + 1));
        bed.write_markers();
        assert_eq!(bed.end("t", me, commit, true), Some(Ok(next)), "a repeated request");
        let other = if commit { Wrong } else { ErrorCode::ProducerFenced };
        assert_eq!(bed.end("t", me, !commit, true), Some(Err(other)));
        assert_eq!(bed.end("t", next, true, true), Some(Err(Wrong)), "nothing to commit");
        me = bed.end("t", next, false, true).expect("answered").expect("an abort without partitions succeeds");
    }
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    for v2 in [false, true] {
        let mut bed = TestBed::new();
        let me = bed.init("t", None).expect("answered").expect("new");
        bed.add("t", me, tp("a", 0), v2);
        bed.pass(i64::from(TIMEOUT_MS) - 1);
        assert_eq!(bed.orders, []);
        bed.pass(1);
        let order = bed.write_markers();
        let next = with_epoch(me, 1);
        assert_eq!((order.commit, order.producer), (false, next));
        assert_eq!(bed.add("t", me, tp("a", 0), v2), Some(ErrorCode::ProducerFenced));
        // Kafka Streams goes on after this error, and ends its thread after INVALID_TXN_STATE.
        assert_eq!(bed.end("t", me, true, v2), Some(Err(ErrorCode::ProducerFenced)));
        // As in Kafka 4.2, a newer client may continue after an abort: it has lost nothing that was acknowledged.
        let abort = if v2 { Ok(next) } else { Err(ErrorCode::ProducerFenced) };
        assert_eq!(bed.end("t", me, false, v2), Some(abort));
        assert_eq!(bed.init("t", None), Some(Ok(with_epoch(me, 2))));
        assert_eq!(bed.end("t", me, false, v2), Some(Err(ErrorCode::ProducerFenced)));
    }
}

#[test]
fn a_timeout_continues_after_a_restart() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), false);
    bed.pass(2_000);
    bed.now.monotonic_ms = 0;
    bed.crash();
    bed.pass(i64::from(TIMEOUT_MS) - 2_001);
    assert_eq!(bed.orders, []);
    bed.pass(1);
    assert_eq!(bed.orders.len(), 1);
}

/// On a full disk, the log refuses the abort, and the coordinator is loaded again.
#[test]
fn an_overdue_transaction_is_not_aborted_right_after_a_load() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), true);
    bed.now.wall_ms += 10 * i64::from(TIMEOUT_MS);
    bed.crash();
    bed.pass(999);
    assert_eq!(bed.orders, []);
    bed.pass(1);
    assert_eq!(bed.orders.len(), 1);
}

#[test]
fn a_failure_of_many_producers_needs_no_larger_batch_than_the_log_takes() {
    let mut bed = TestBed::new();
    bed.batch_bytes_max = 400;
    let ids: Vec<String> = (0..100).map(|n| format!("t{n}")).collect();
    for id in &ids {
        let me = bed.init(id, None).expect("answered").expect("new");
        assert_eq!(bed.add(id, me, tp("a", 0), true), Some(ErrorCode::None));
    }
    bed.crash();
    bed.pass(i64::from(TIMEOUT_MS));
    assert_eq!(bed.orders.len(), ids.len(), "all are aborted");
    while !bed.orders.is_empty() {
        bed.write_markers();
    }
    bed.pass(10 * 60_000);
    assert_eq!(bed.state("t0"), None, "all have expired");
}

#[test]
fn a_transaction_gets_only_partitions_with_which_it_can_end() {
    for one_topic in [false, true] {
        let mut bed = TestBed::new();
        bed.batch_bytes_max = 1_000;
        let me = bed.init("t", None).expect("answered").expect("new");
        let partition = |n: i32| if one_topic { tp("a", n) } else { tp(&format!("topic-{n}"), 0) };
        let added = (0..1_000).take_while(|n| bed.add("t", me, partition(*n), true) == Some(ErrorCode::None)).count();
        assert!((20..250).contains(&added), "{added}");
        let refused = bed.add("t", me, partition(added as i32), true);
        assert_eq!(refused, Some(ErrorCode::UnknownServerError));
        assert!(bed.end("t", me, true, true).is_some_and(|ended| ended.is_ok()));
        assert_eq!(bed.write_markers().partitions.len(), added, "the refused partition was not added");
    }
}

#[test]
fn a_new_producer_instance_aborts_the_ongoing_transaction() {
    let mut bed = TestBed::new();
    let old = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", old, tp("a", 0), true);
    let request = Request::InitProducerId { id: "t".into(), timeout_ms: TIMEOUT_MS, expected: None, fresh: None };
    let token = bed.send(request);
    assert_eq!(bed.answer(token), None, "after the abort is complete");
    assert_eq!(bed.aborted, [old.id]);
    assert!(!bed.orders[0].commit);
    bed.write_markers();
    assert_eq!(bed.answer(token), Some(Response::InitProducerId(Ok(with_epoch(old, 2)))));
    assert_eq!(bed.end("t", old, true, true), Some(Err(ErrorCode::ProducerFenced)));
}

#[test]
fn the_abort_of_a_transaction_that_began_while_the_request_waited_is_reported() {
    let mut bed = TestBed::new();
    let old = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", old, tp("a", 0), true);
    let next = bed.end("t", old, true, true).expect("answered").expect("committed");
    assert_eq!(bed.add("t", next, tp("a", 0), true), None, "it waits for the markers");
    assert_eq!(bed.init("t", None), None);
    bed.send(Request::Abort("t".into()));
    assert!(bed.aborted.is_empty(), "a commit that is decided is not aborted");
    assert!(bed.write_markers().commit);
    assert_eq!(bed.aborted, [old.id]);
    assert!(!bed.write_markers().commit);
}

#[test]
fn a_producer_may_continue_with_its_epoch() {
    for v2 in [false, true] {
        for (crash, timeout) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut bed = TestBed::new();
            let me = bed.init("t", None).expect("answered").expect("new");
            bed.add("t", me, tp("a", 0), v2);
            if timeout {
                bed.pass(i64::from(TIMEOUT_MS));
            }
            if crash {
                bed.crash();
            }
            let expected = Some(me);
            let token =
                bed.send(Request::InitProducerId { id: "t".into(), timeout_ms: TIMEOUT_MS, expected, fresh: None });
            assert_eq!(bed.answer(token), None, "after its transaction is aborted");
            assert!(bed.aborted.is_empty(), "the transaction was its own");
            let order = bed.write_markers();
            let next = with_epoch(me, 1);
            assert_eq!(bed.answer(token), Some(Response::InitProducerId(Ok(next))));
            // The marker has the epoch of the next transaction, and `v2` says that it ends the previous one.
            assert_eq!((order.producer, order.v2, order.commit), (next, true, false));
            assert_eq!(bed.add("t", next, tp("a", 0), v2), Some(ErrorCode::None));
            // A fenced producer cannot end the transaction.
            assert_eq!(bed.init("t", Some(me)), Some(Err(ErrorCode::ProducerFenced)));
            assert_eq!(bed.state("t"), Some((State::Ongoing, next)));
        }
    }
}

#[test]
fn a_lost_response_is_repeated() {
    let mut bed = TestBed::new();
    let first = bed.init("t", None).expect("answered").expect("new");
    let second = bed.init("t", Some(first)).expect("answered").expect("again");
    assert_eq!(second, with_epoch(first, 1));
    assert_eq!(bed.init("t", Some(first)), Some(Ok(second)));
    // A new instance fences all older ones.
    bed.init("t", None);
    assert_eq!(bed.init("t", Some(first)), Some(Err(ErrorCode::ProducerFenced)));
    assert_eq!(bed.init("t", Some(second)), Some(Err(ErrorCode::ProducerFenced)));
}

/// A producer with the highest epoch of its id.
fn at_the_last_epoch(bed: &mut TestBed) -> Producer {
    let mut me = bed.init("t", None).expect("answered").expect("new");
    while me.epoch < LAST_EPOCH {
        me = bed.init("t", Some(me)).expect("answered").expect("again");
    }
    bed.log = bed.log.split_off(bed.log.len() - 1);
    me
}

#[test]
fn a_new_producer_id_follows_the_last_epoch() {
    let mut bed = TestBed::new();
    let me = at_the_last_epoch(&mut bed);
    let next = bed.init("t", Some(me)).expect("answered").expect("with another id");
    assert_eq!(next.epoch, ProducerEpoch(0));
    assert_ne!(next.id, me.id);
    assert_eq!(bed.init("t", Some(me)), Some(Ok(next)), "the answer was lost");

    // At the end of a transaction.
    let mut bed = TestBed::new();
    let me = at_the_last_epoch(&mut bed);
    bed.add("t", me, tp("a", 0), true);
    let next = bed.end("t", me, true, true).expect("answered").expect("with another id");
    assert_eq!((next.epoch, next.id != me.id), (ProducerEpoch(0), true));
    let add = Request::AddPartitions {
        id: "t".into(),
        producer: next,
        partitions: vec![tp("b", 0)],
        verify_only: false,
        v2: true,
    };
    bed.crash();
    let token = bed.send(add);
    let order = bed.write_markers();
    assert_eq!(order.producer, with_epoch(me, i16::MAX));
    assert_eq!(bed.answer(token), Some(Response::AddPartitions(Ok(vec![ErrorCode::None]))));

    // After a timeout, the highest epoch is only used for fencing, and no client gets it: the producer goes on with
    // another id, by an abort or by InitProducerId.
    for (crash, aborts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut bed = TestBed::new();
        let me = at_the_last_epoch(&mut bed);
        bed.add("t", me, tp("a", 0), true);
        bed.pass(i64::from(TIMEOUT_MS));
        if crash {
            bed.crash();
        }
        bed.write_markers();
        assert_eq!(bed.end("t", me, true, true), Some(Err(ErrorCode::ProducerFenced)));
        assert_eq!(bed.add("t", with_epoch(me, i16::MAX), tp("a", 0), true), Some(ErrorCode::ProducerFenced));
        let mut go_on = || if aborts { bed.end("t", me, false, true) } else { bed.init("t", Some(me)) };
        let next = go_on().expect("answered").expect("with another id");
        assert_eq!((next.epoch, next.id != me.id), (ProducerEpoch(0), true));
        assert_eq!(go_on(), Some(Ok(next)), "the answer was lost");
    }
}

#[test]
fn a_response_lost_in_a_crash_is_repeated() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    bed.add("t", me, tp("a", 0), true);
    let next = bed.end("t", me, true, true).expect("answered").expect("the producer may continue");
    bed.crash();
    let token = bed.send(Request::EndTxn { id: "t".into(), producer: me, commit: true, v2: true, fresh: None });
    assert_eq!(bed.answer(token), None);
    bed.write_markers();
    assert_eq!(bed.answer(token), Some(Response::EndTxn(Ok(next))));
}

#[test]
fn only_partitions_of_the_transaction_are_verified() {
    let mut bed = TestBed::new();
    let me = bed.init("t", None).expect("answered").expect("new");
    let verify = Request::AddPartitions {
        id: "t".into(),
        producer: me,
        partitions: vec![tp("a", 0), tp("a", 1)],
        verify_only: true,
        v2: false,
    };
    let no = ErrorCode::TransactionAbortable;
    assert_eq!(bed.ask(verify.clone()), Some(Response::AddPartitions(Ok(vec![no, no]))));
    bed.add("t", me, tp("a", 1), false);
    assert_eq!(bed.ask(verify), Some(Response::AddPartitions(Ok(vec![no, ErrorCode::None]))));
}

#[test]
fn unused_transactional_ids_expire() {
    let mut bed = TestBed::new();
    let idle = bed.init("idle", None).expect("answered").expect("new");
    bed.pass(30_000);
    let busy = bed.init("busy", None).expect("answered").expect("new");
    bed.pass(29_999);
    assert!(bed.state("idle").is_some());
    bed.pass(10_000);
    assert_eq!(bed.state("idle"), None);
    assert_eq!(bed.add("idle", idle, tp("a", 0), true), Some(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(bed.state("busy"), Some((State::Empty, busy)));
    bed.crash();
    assert_eq!(bed.state("idle"), None, "with a tombstone");
}

/// Returns some of the ids after one, and the id after which the next request goes on.
fn list_after(bed: &mut TestBed, filters: Filters, after: Option<Arc<str>>) -> (Vec<String>, Option<Arc<str>>) {
    match bed.ask(Request::List { filters: Arc::new(filters), after }) {
        Some(Response::List(ListPart { entries, rest_after })) => {
            (entries.iter().map(|listed| listed.id.to_string()).collect(), rest_after)
        }
        other => unreachable!("{other:?}"),
    }
}

/// Fails if one request lists all ids.
#[test]
fn many_ids_are_listed_in_short_steps() {
    let mut bed = TestBed::new();
    let ids: Vec<String> = (0..1000).map(|n| format!("t{n:04}")).collect();
    for id in &ids {
        bed.init(id, None);
    }
    let (mut found, mut after, mut steps) = (Vec::new(), None, 0);
    loop {
        let any = Filters { longer_than_ms: -1, ..Filters::default() };
        let (some, rest_after) = list_after(&mut bed, any, after);
        found.extend(some);
        (after, steps) = (rest_after, steps + 1);
        if after.is_none() {
            break;
        }
    }
    assert!(steps >= 4, "{steps} steps");
    assert_eq!(found, ids);
}

#[test]
fn lists_by_state_producer_age_and_pattern() {
    let mut bed = TestBed::new();
    let a = bed.init("a", None).expect("answered").expect("new");
    bed.add("a", a, tp("x", 0), true);
    bed.pass(1_000);
    let b = bed.init("bb", None).expect("answered").expect("new");
    bed.add("bb", b, tp("x", 0), true);
    bed.init("c", None);
    let mut list = |filters: Filters| list_after(&mut bed, filters, None).0.concat();
    let any = Filters { longer_than_ms: -1, ..Filters::default() };
    assert_eq!(list(any.clone()), "abbc");
    assert_eq!(list(Filters { states: vec![State::Ongoing], ..any.clone() }), "abb");
    assert_eq!(list(Filters { producer_ids: [ProducerId(a.id.0)].into(), ..any.clone() }), "a");
    // As in Kafka, ids without any transaction count as old.
    assert_eq!(list(Filters { longer_than_ms: 999, ..any.clone() }), "ac");
    assert_eq!(list(Filters { longer_than_ms: 1_000, ..any }), "c");
}
