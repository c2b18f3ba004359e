//! Appends on other shards that wait for other replicas.
//!
//! ```text
//! shard A: Append{id, batches} ─▶ shard B: queues them; … all in-sync replicas have them ─▶ Appended{id, reply} ─▶ A
//!                                          … they are committed here, the others take long ─▶ Committed{id} ─▶ A
//! ```
//!
//! They travel as events. A call keeps one of the mesh's few credits until its reply, and a replica that does not
//! answer may keep an append waiting for half a minute. Calls such as new metadata, which end that wait, would have to
//! wait with it.

use super::messages::{AppendReply, AppendRequest, BrokerMesh, Event};
use super::partition_requests::append;
use crate::Shard;
use coreline_io::TaskGroup;
use coreline_io::sync::{OneshotReceiver, OneshotSender, oneshot};
use coreline_security::time_quota::TimeQuota;
use coreline_shards::{PostPermit, ShardId};
use coreline_store::UntilCommitted;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// An answer that comes within this time also says that the batches are committed. So there is no second message while
/// the replicas answer as usual.
const ANSWERED_SOON: Duration = Duration::from_millis(20);

/// The appends of one shard that wait on others.
#[derive(Debug, Default)]
pub(crate) struct RemoteAppends {
    next_id: Cell<u64>,
    waiting: RefCell<BTreeMap<u64, OneshotSender<AppendReply>>>,
    /// What to drop once the shard of an append has reported that it is committed.
    uncommitted: RefCell<BTreeMap<u64, UntilCommitted>>,
}

impl RemoteAppends {
    /// Sends batches now. The receiver gets the reply. Drops `until_committed` once all batches are committed on the
    /// other shard, or refused.
    pub(crate) fn send(
        &self,
        permit: PostPermit<BrokerMesh>,
        request: AppendRequest,
        until_committed: Option<UntilCommitted>,
    ) -> OneshotReceiver<AppendReply> {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        let (sender, reply) = oneshot();
        let before = self.waiting.borrow_mut().insert(id, sender);
        assert!(before.is_none(), "the id of an append is used once");
        self.uncommitted.borrow_mut().extend(until_committed.map(|until_committed| (id, until_committed)));
        permit.post(Event::Append { id, request: Box::new(request), quota: TimeQuota::of_request() });
        reply
    }

    /// Notes that another shard has committed or refused all batches of an append.
    pub(crate) fn on_committed(&self, id: u64) {
        let committed = self.uncommitted.borrow_mut().remove(&id);
        drop(committed);
    }

    /// Passes on the reply of another shard.
    pub(crate) fn on_appended(&self, id: u64, reply: AppendReply, is_committed: bool) {
        if is_committed {
            self.on_committed(id);
        }
        let sender = self.waiting.borrow_mut().remove(&id);
        if let Some(sender) = sender {
            sender.send(reply);
        }
    }
}

/// Appends the batches of another shard. They are queued in order when this returns.
pub(crate) fn serve(shard: &Shard, from: ShardId, id: u64, request: AppendRequest, quota: &TimeQuota) {
    // The receiver notices that the last batch has dropped the sender.
    let (until_committed, mut committed) = oneshot::<()>();
    let arrived = shard.runtime.now();
    let appending = append(shard, request, arrived, Some(Rc::new(until_committed)));
    quota.count_since(arrived.nanos, || shard.runtime.now().nanos);
    let runtime = shard.runtime.clone();
    let mesh = shard.mesh.clone();
    let _detached = shard.runtime.spawn(TaskGroup::Requests, "replicated-append", async move {
        let mut appending = pin!(appending);
        let takes_long = async {
            runtime.sleep(ANSWERED_SOON).await;
            (&mut committed).await;
        };
        let early = match select(appending.as_mut(), pin!(takes_long)).await {
            Either::Left((reply, _)) => Some(reply),
            Either::Right(_) => None,
        };
        let reply = match early {
            Some(reply) => reply,
            None => {
                // The mesh is closed when the node stops. No client gets an answer then.
                let _ = mesh.post(from, Event::Committed { id }).await;
                appending.await
            }
        };
        let is_committed = (&mut committed).now_or_never().is_some();
        let _ = mesh.post(from, Event::Appended { id, reply: Box::new(reply), is_committed }).await;
        if !is_committed {
            committed.await;
            let _ = mesh.post(from, Event::Committed { id }).await;
        }
    });
}
