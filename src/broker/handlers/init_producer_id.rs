//! InitProducerId: gives ids to producers. The ids come from blocks that the controller allocates. A producer with a
//! transactional id gets its id from the coordinator.

use super::support::response_of::response_of;
use super::support::transaction_client::{check, fenced_since};
use coreline_audit::{Action, Changes, Status, Verb};
use coreline_cluster::controller::commands::PRODUCER_ID_BLOCK;
use coreline_cluster::controller::{Command, Outcome};
use coreline_coordinators::coordinator::Client;
use coreline_coordinators::transactions::{Producer, Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_io::sync::Notify;
use coreline_io::{TaskGroup, within};
use coreline_node::Shard;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_node::security::audit;
use coreline_security::acl_binding::{Operation, ResourceKind};
use coreline_security::{Resource, Rights};
use futures_util::future::{Either, select};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a producer waits for a new block. While the cluster has no active controller, there is none.
const ALLOCATED_WITHIN: Duration = Duration::from_secs(5);
/// In a cluster, the next block is allocated once no more ids than these are left: a tenth of a block, as in Kafka. New
/// producers can then begin while there is no active controller.
const LEFT_MIN: i64 = PRODUCER_ID_BLOCK / 10;

/// The unused ids of this shard's blocks. Ids that are left when the node stops are never used.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    /// What is left of the block in use.
    current: RefCell<Range<i64>>,
    /// The block after that; empty until it is allocated.
    next: RefCell<Range<i64>>,
    is_allocating: Cell<bool>,
    /// Notified when an allocation has ended.
    allocated: Notify,
}

impl ProducerIds {
    /// Allocates the next block if few ids are left. A node that is a cluster of its own waits until it needs one: it
    /// always has an active controller.
    pub(super) fn allocate_ahead(self: &Rc<Self>, shard: &Shard) {
        if !shard.config.quorum.is_alone() && self.left() <= LEFT_MIN {
            self.allocate(shard);
        }
    }

    fn left(&self) -> i64 {
        let count = |block: &RefCell<Range<i64>>| block.borrow().end - block.borrow().start;
        count(&self.current) + count(&self.next)
    }

    fn take(&self) -> Option<i64> {
        let mut current = self.current.borrow_mut();
        if current.is_empty() {
            *current = self.next.take();
        }
        current.next()
    }

    fn add(&self, block: Range<i64>) {
        let is_higher = block.start >= self.current.borrow().end;
        assert!(is_higher, "each block of producer ids is new and higher than those before");
        let before = self.next.replace(block);
        assert!(before.is_empty(), "there is no third block");
    }

    /// Allocates a block in the background, unless that is being done.
    fn allocate(self: &Rc<Self>, shard: &Shard) {
        if self.is_allocating.replace(true) {
            return;
        }
        let (ids, controller, stop) = (Rc::clone(self), shard.controller.clone(), shard.shutdown.requested());
        drop(shard.runtime.spawn(TaskGroup::Requests, "producer ids", async move {
            match select(pin!(controller.submit(Command::AllocateProducerIds)), pin!(stop)).await {
                Either::Left((Ok(Outcome::ProducerIds(first)), _)) => ids.add(first..first + PRODUCER_ID_BLOCK),
                Either::Left((Ok(other), _)) => unreachable!("expected a block of producer ids, got {other:?}"),
                Either::Left((Err(error), _)) => {
                    tracing::warn!("failed to allocate a block of producer IDs: {}", error.message);
                }
                Either::Right(_) => {}
            }
            ids.is_allocating.set(false);
            ids.allocated.notify_all();
        }));
    }

    /// Returns an id that no producer has.
    async fn new_id(self: &Rc<Self>, shard: &Shard) -> Result<ProducerId, ErrorCode> {
        // A mirrored log may know a producer of its source under one of these ids, and take a new batch for a duplicate.
        let early = shard.controller.look(|image| image.mirrors.early_producer_ids).unwrap_or(0);
        for mut block in [self.current.borrow_mut(), self.next.borrow_mut()] {
            block.start = early.clamp(block.start, block.end);
        }
        if self.left() == 0 {
            let allocated = self.allocated.notified();
            self.allocate(shard);
            within(&shard.runtime, ALLOCATED_WITHIN, allocated).await;
        }
        // As in Kafka: the client tries again after this error.
        let id = self.take().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        self.allocate_ahead(shard);
        Ok(ProducerId(id))
    }
}

/// The first version whose clients know `PRODUCER_FENCED`.
const PRODUCER_FENCED: i16 = 4;

const ABORTED: Action = Action::new(Verb::Update, "transactional id", "transaction aborted");

pub(super) async fn handle(
    ids: &Rc<ProducerIds>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let version = context.request.header.api_version;
    match init(ids, transactions, context, request).await {
        Ok(producer) => InitProducerIdResponse::default()
            .with_producer_id(producer.id.0.into())
            .with_producer_epoch(producer.epoch.0),
        Err(code) => InitProducerIdResponse::default()
            .with_error_code(fenced_since(PRODUCER_FENCED, version, code).code())
            .with_producer_id((-1).into())
            .with_producer_epoch(-1),
    }
}

async fn init(
    ids: &Rc<ProducerIds>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    match &request.transactional_id {
        Some(id) => check(context, Operation::Write, id)?,
        None => check_idempotent(&context.rights)?,
    }
    // Id and epoch must be given together.
    if (request.producer_id.0 == -1) != (request.producer_epoch == -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(id) = &request.transactional_id else {
        let (shard, client_id) = (transactions.shard(), context.request.header.client_id.as_deref());
        let delay = shard.producer_ids.delay(&context.session.borrow().host, client_id.unwrap_or_default());
        if let Some(delay) = delay {
            shard.runtime.sleep(delay).await;
        }
        let id = ids.new_id(transactions.shard()).await?;
        return Ok(Producer { id, epoch: ProducerEpoch(0) });
    };
    let id: Arc<str> = Arc::from(&***id);
    let expected = Producer { id: ProducerId(request.producer_id.0), epoch: ProducerEpoch(request.producer_epoch) };
    let init = |fresh| Request::InitProducerId {
        id: Arc::clone(&id),
        timeout_ms: request.transaction_timeout_ms,
        expected: (expected.id.0 != -1).then_some(expected),
        fresh,
    };
    loop {
        match call_with_new_id(ids, transactions, &id, init).await {
            Ok(Response::NeedsAbort(producer)) => abort(transactions, context, &id, producer).await?,
            result => return response_of!(result, transactions::InitProducerId).flatten(),
        }
    }
}

/// Aborts the transaction that `producer` had open a moment ago, and audits that. Tools abort transactions this way, too.
async fn abort(
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    id: &Arc<str>,
    producer: ProducerId,
) -> Result<(), ErrorCode> {
    let result = transactions.call(id, &Client::default(), Request::Abort(Arc::clone(id))).await;
    let result = response_of!(result, transactions::Abort);
    let (status, producer) = match result {
        Ok(None) => return Ok(()),
        Ok(Some(aborted)) => (Status::Done, aborted),
        Err(_) => (Status::Unknown, producer),
    };
    let mut changes = Changes::default();
    changes.add(ABORTED, id, status, format_args!("of producer {}", producer.0));
    audit::changed(transactions.shard().audit.as_ref(), &context.actor(), changes);
    result.map(drop)
}

/// Checks that the client may write as an idempotent producer. Who may write to some topic may do it so.
fn check_idempotent(rights: &Rights) -> Result<(), ErrorCode> {
    if rights.sees(Operation::IdempotentWrite, Resource::Cluster)
        || rights.may_on_any(Operation::Write, ResourceKind::Topic)
    {
        return Ok(());
    }
    rights.check(Operation::IdempotentWrite, Resource::Cluster)
}

/// Calls the coordinator, and calls it again with a new producer id if it needs one.
pub(super) async fn call_with_new_id(
    ids: &Rc<ProducerIds>,
    transactions: &Rc<Transactions>,
    id: &str,
    request: impl Fn(Option<ProducerId>) -> Request,
) -> Result<Response, ErrorCode> {
    match transactions.call(id, &Client::default(), request(None)).await {
        Ok(Response::NeedsProducerId) => {
            let new_id = ids.new_id(transactions.shard()).await?;
            transactions.call(id, &Client::default(), request(Some(new_id))).await
        }
        result => result,
    }
}
