//! Test bed: a coordinator with a clock, a log, and its responses and orders.

use crate::transactions::transaction::State;
use crate::transactions::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};

pub(super) const REQUEST_WAIT_MS: i64 = 100;
pub(super) const TIMEOUT_MS: i32 = 5_000;

pub(super) struct TestBed {
    pub(super) coordinator: Coordinator,
    pub(super) config: TransactionsConfig,
    /// Committed batches.
    pub(super) log: Vec<Vec<Record>>,
    pub(super) now: Now,
    /// Orders that are not carried out yet.
    pub(super) orders: Vec<Order>,
    pub(super) answers: Vec<(Token, Response)>,
    /// The producers that [`Response::Abort`] has named.
    pub(super) aborted: Vec<ProducerId>,
    /// The largest batch that the log takes. The test fails if one is larger.
    pub(super) batch_bytes_max: usize,
    /// All requests, in the order of their tokens, which begin at 1.
    sent: Vec<Request>,
    next_id: i64,
}

pub(super) fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

pub(super) fn tp(topic: &str, index: i32) -> TopicPartition {
    (Arc::from(topic), index)
}

impl TestBed {
    pub(super) fn new() -> Self {
        let config = TransactionsConfig {
            request_wait_ms: REQUEST_WAIT_MS,
            id_expiration_ms: 60_000,
            sweep_interval_ms: 10_000,
            ..TransactionsConfig::default()
        };
        let mut bed = Self {
            coordinator: Coordinator::new(config, 3),
            config,
            log: Vec::new(),
            now: Now { monotonic_ms: 0, wall_ms: 1_000_000 },
            orders: Vec::new(),
            answers: Vec::new(),
            batch_bytes_max: usize::MAX,
            aborted: Vec::new(),
            sent: Vec::new(),
            next_id: 1000,
        };
        bed.crash();
        bed
    }

    /// Restarts the process: a new coordinator loads the log.
    pub(super) fn crash(&mut self) {
        self.orders.clear();
        self.answers.clear();
        self.coordinator = self.loaded();
        let mut effects = Effects::default();
        self.coordinator.loaded(self.now, &mut effects);
        assert!(effects.records.is_empty() && effects.answers.is_empty());
        self.orders = effects.orders;
    }

    /// Replays the log into a new coordinator.
    pub(super) fn loaded(&self) -> Coordinator {
        let mut coordinator = Coordinator::new(self.config, 3);
        for record in self.log.iter().flatten() {
            coordinator.replay(&record.key, record.value.as_deref()).expect("our own records");
        }
        coordinator
    }

    pub(super) fn event(&mut self, event: Event) {
        let mut effects = Effects::within(self.batch_bytes_max);
        self.coordinator.step(self.now, event, &mut effects);
        self.coordinator.assert_invariants();
        assert!(effects.fit(), "the log would refuse the records");
        if !effects.records.is_empty() {
            self.log.push(effects.records);
        }
        self.orders.extend(effects.orders);
        for (token, response) in effects.answers {
            match response {
                // The test bed acts as the handler does.
                Response::NeedsAbort(_) => {
                    let request = self.sent[token.0 as usize - 1].clone();
                    let abort = Request::Abort(Arc::clone(request.id().expect("an InitProducerId")));
                    self.event(Event::Request { token, request: abort });
                    self.event(Event::Request { token, request });
                }
                Response::Abort(producer) => self.aborted.extend(producer),
                response => self.answers.push((token, response)),
            }
        }
    }

    pub(super) fn send(&mut self, request: Request) -> Token {
        self.sent.push(request.clone());
        let token = Token(self.sent.len() as u64);
        self.event(Event::Request { token, request });
        token
    }

    /// The response to a request, if there is one.
    pub(super) fn answer(&mut self, token: Token) -> Option<Response> {
        let at = self.answers.iter().position(|(of, _)| *of == token)?;
        Some(self.answers.remove(at).1)
    }

    /// Sends a request, and repeats it with a new producer id if the coordinator needs one.
    pub(super) fn ask(&mut self, request: Request) -> Option<Response> {
        let token = self.send(request.clone());
        let answer = self.answer(token);
        if answer != Some(Response::NeedsProducerId) {
            return answer;
        }
        self.next_id += 1;
        let id = Some(ProducerId(self.next_id));
        let token = self.send(match request {
            Request::InitProducerId { id: txn, timeout_ms, expected, .. } => {
                Request::InitProducerId { id: txn, timeout_ms, expected, fresh: id }
            }
            Request::EndTxn { id: txn, producer, commit, v2, .. } => {
                Request::EndTxn { id: txn, producer, commit, v2, fresh: id }
            }
            other => unreachable!("{other:?} needs no id"),
        });
        self.answer(token)
    }

    pub(super) fn init(&mut self, id: &str, expected: Option<Producer>) -> Option<Result<Producer, ErrorCode>> {
        let request = Request::InitProducerId { id: Arc::from(id), timeout_ms: TIMEOUT_MS, expected, fresh: None };
        self.ask(request).map(|answer| match answer {
            Response::InitProducerId(outcome) => outcome,
            other => unreachable!("{other:?}"),
        })
    }

    pub(super) fn add(
        &mut self,
        id: &str,
        producer: Producer,
        partition: TopicPartition,
        v2: bool,
    ) -> Option<ErrorCode> {
        let request =
            Request::AddPartitions { id: Arc::from(id), producer, partitions: vec![partition], verify_only: false, v2 };
        self.ask(request).map(|answer| match answer {
            Response::AddPartitions(Ok(codes)) => codes[0],
            Response::AddPartitions(Err(code)) => code,
            other => unreachable!("{other:?}"),
        })
    }

    pub(super) fn end(
        &mut self,
        id: &str,
        producer: Producer,
        commit: bool,
        v2: bool,
    ) -> Option<Result<Producer, ErrorCode>> {
        self.ask(Request::EndTxn { id: Arc::from(id), producer, commit, v2, fresh: None }).map(|answer| match answer {
            Response::EndTxn(outcome) => outcome,
            other => unreachable!("{other:?}"),
        })
    }

    /// Carries out the first order.
    pub(super) fn write_markers(&mut self) -> Order {
        let order = self.orders.remove(0);
        self.event(Event::MarkersWritten { id: Arc::clone(&order.id), producer: order.producer });
        order
    }

    pub(super) fn pass(&mut self, ms: i64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(at) = self.coordinator.next_deadline().filter(|at| *at <= end) {
            self.now.move_to(at);
            self.event(Event::Tick);
        }
        self.now.move_to(end);
    }

    pub(super) fn state(&mut self, id: &str) -> Option<(State, Producer)> {
        match self.ask(Request::Describe(Arc::from(id))) {
            Some(Response::Describe(found)) => found.ok().map(|d| (d.state, d.producer)),
            other => unreachable!("{other:?}"),
        }
    }
}
