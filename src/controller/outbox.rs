//! Raft's messages that wait to be sent: a queue for each node, and another one for snapshots, which take long.
//! Messages may get lost: Raft repeats what matters.

use coreline_io::sync::Notify;
use raft::eraftpb::Message;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// Messages that wait for one node. When there are more, the oldest are dropped.
const QUEUE_MAX: usize = 256;
/// The size of the entries and snapshots in one queue. A single message may be larger.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Messages in one request.
const BATCH_MAX: usize = 64;
/// A request takes no more messages once it has this size.
const BATCH_BYTES: usize = 1 << 20;

/// The messages for one node.
#[derive(Default)]
pub(super) struct Queue {
    /// The receiver's number in Raft.
    pub(super) to: u64,
    messages: RefCell<VecDeque<Message>>,
    bytes: Cell<usize>,
    more: Notify,
    has_lost_snapshot: Cell<bool>,
}

/// All queues.
#[derive(Default)]
pub(super) struct Outbox {
    /// By the receiver's number in Raft, and whether it is for snapshots.
    queues: RefCell<BTreeMap<(u64, bool), Rc<Queue>>>,
    /// Queues that no task serves yet.
    new: RefCell<Vec<Rc<Queue>>>,
    added: Notify,
}

impl Outbox {
    /// Queues a message.
    pub(super) fn send(&self, message: Message) {
        let key = (message.to, message.has_snapshot());
        let known = self.queues.borrow().get(&key).cloned();
        let queue = known.unwrap_or_else(|| {
            let queue = Rc::new(Queue { to: message.to, ..Queue::default() });
            self.queues.borrow_mut().insert(key, Rc::clone(&queue));
            self.new.borrow_mut().push(Rc::clone(&queue));
            self.added.notify_all();
            queue
        });
        queue.push(message);
    }

    /// Waits for queues that no task serves yet.
    pub(super) async fn new_queues(&self) -> Vec<Rc<Queue>> {
        loop {
            let new = self.new.take();
            if !new.is_empty() {
                return new;
            }
            self.added.notified().await;
        }
    }
}

impl Queue {
    fn push(&self, message: Message) {
        let size = size_of(&message);
        while self.messages.borrow().len() >= QUEUE_MAX || self.bytes.get() + size > QUEUE_BYTES_MAX {
            let Some(oldest) = self.pop() else { break };
            self.has_lost_snapshot.set(self.has_lost_snapshot.get() || oldest.has_snapshot());
        }
        self.bytes.set(self.bytes.get() + size);
        self.messages.borrow_mut().push_back(message);
        self.more.notify_all();
    }

    fn pop(&self) -> Option<Message> {
        let oldest = self.messages.borrow_mut().pop_front()?;
        self.bytes.set(self.bytes.get() - size_of(&oldest));
        Some(oldest)
    }

    /// Waits for messages, and returns those for one request.
    pub(super) async fn next_batch(&self) -> Vec<Message> {
        while self.messages.borrow().is_empty() {
            self.more.notified().await;
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_MAX && bytes < BATCH_BYTES {
            let Some(message) = self.pop() else { break };
            bytes += size_of(&message);
            batch.push(message);
        }
        batch
    }

    /// Returns true if a snapshot was dropped since the last call. Raft sends no other one until it knows.
    pub(super) fn take_lost_snapshot(&self) -> bool {
        self.has_lost_snapshot.take()
    }
}

/// Returns the size of what is large in a message.
fn size_of(message: &Message) -> usize {
    let entries = message.entries.iter().map(|entry| entry.data.len() + entry.context.len());
    entries.sum::<usize>() + message.get_snapshot().data.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use futures_util::FutureExt;
    use raft::eraftpb::Entry;

    fn message(index: u64, bytes: usize) -> Message {
        let entry = Entry { data: Bytes::from(vec![0; bytes]), ..Entry::default() };
        Message { to: 7, index, entries: vec![entry].into(), ..Message::default() }
    }

    fn indexes(queue: &Queue) -> Vec<u64> {
        queue.next_batch().now_or_never().unwrap_or_default().iter().map(|message| message.index).collect()
    }

    #[test]
    fn a_request_takes_a_limited_size_and_the_oldest_messages_are_dropped() {
        let outbox = Outbox::default();
        (0..5).for_each(|index| outbox.send(message(index, BATCH_BYTES / 2)));
        let queues = outbox.new_queues().now_or_never().expect("a new queue");
        assert_eq!((queues.len(), queues[0].to), (1, 7));
        assert_eq!([(); 4].map(|()| indexes(&queues[0])), [vec![0, 1], vec![2, 3], vec![4], vec![]]);
        (0..QUEUE_MAX as u64 + 3).for_each(|index| outbox.send(message(index, 1)));
        assert_eq!(indexes(&queues[0])[0], 3);
        outbox.send(message(1000, QUEUE_BYTES_MAX + 1));
        assert_eq!(indexes(&queues[0]), [1000], "a large message takes the place of all others");
        assert_eq!(queues[0].bytes.get(), 0);
        assert!(outbox.new_queues().now_or_never().is_none(), "the queue is known");
    }

    #[test]
    fn snapshots_have_a_queue_of_their_own_and_lost_ones_are_told() {
        let snapshot = |index: u64| {
            let mut message = Message { to: 7, index, ..Message::default() };
            message.mut_snapshot().data = Bytes::from(vec![0; QUEUE_BYTES_MAX / 2 + 1]);
            message
        };
        let outbox = Outbox::default();
        outbox.send(message(1, 1));
        outbox.send(snapshot(2));
        let queues = outbox.new_queues().now_or_never().expect("new queues");
        assert_eq!(queues.iter().map(|queue| indexes(queue)).collect::<Vec<_>>(), [[1], [2]]);
        assert!(!queues[1].take_lost_snapshot());
        outbox.send(snapshot(3));
        outbox.send(snapshot(4));
        assert_eq!(indexes(&queues[1]), [4]);
        assert!(queues[1].take_lost_snapshot() && !queues[1].take_lost_snapshot());
    }
}
