//! Appends that are not in the log yet. They wait until the log is loaded, until a helper thread has validated or
//! recompressed their records, or for earlier appends that do.

use super::boxed_option::BoxedOption;
use crate::types::{
    AppendError, AppendOrigin, Appended, CommitTimes, MirroredBatches, TxnAppend, TxnMarker, UntilCommitted,
};
use coreline_formats::log::append_validation::Accepted;
use coreline_io::Monotonic;
use coreline_io::sync::OneshotSender;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The answer to an append, and when its commit took place.
pub(crate) type AppendResult = Result<(Appended, CommitTimes), AppendError>;

/// Sends the answer to an append.
#[derive(Debug)]
pub(crate) struct AnswerSender {
    sender: OneshotSender<AppendResult>,
    until_committed: Option<UntilCommitted>,
}

impl AnswerSender {
    pub(crate) fn new(sender: OneshotSender<AppendResult>, until_committed: Option<UntilCommitted>) -> Self {
        Self { sender, until_committed }
    }

    pub(crate) fn send(self, answer: AppendResult) {
        self.sender.send(answer);
    }

    /// Returns true if nobody waits for the answer any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Notes that the batch is committed here. The answer may have to wait for other replicas.
    pub(crate) fn committed(&mut self) {
        drop(self.until_committed.take());
    }
}

/// Data to append. `B` is a batch: the received bytes before validation, [`Accepted`] after it.
#[derive(Debug)]
pub(crate) enum Payload<B> {
    Batch(B, TxnAppend),
    /// A transaction marker.
    Marker(TxnMarker),
    /// Batches of another cluster.
    Mirrored(Box<MirroredBatches>),
}

/// A validated append. It is queued if the log is not loaded yet.
#[derive(Debug)]
pub(crate) struct QueuedAppend {
    pub(crate) payload: Payload<Accepted>,
    pub(crate) origin: AppendOrigin,
    /// When the append could enter the log, if it had to wait for validation or a load; otherwise zero.
    pub(crate) entered: Monotonic,
    pub(crate) sender: AnswerSender,
}

impl QueuedAppend {
    pub(crate) fn new(payload: Payload<Accepted>, origin: AppendOrigin, sender: AnswerSender) -> Self {
        Self { payload, origin, entered: Monotonic::default(), sender }
    }
}

/// A validated append, or the error of a refused one and where to send it.
pub(crate) type Outcome = Result<QueuedAppend, (AppendError, AnswerSender)>;
/// An append's place in the queue; empty while a helper thread validates the append.
pub(crate) type Place = Rc<RefCell<Option<Outcome>>>;

/// Appends of a partition that a helper thread validates, and the appends that arrived after them.
#[derive(Debug, Default)]
pub(crate) struct PendingAppends(BoxedOption<VecDeque<Place>>);

impl PendingAppends {
    pub(crate) fn is_empty(&self) -> bool {
        !self.0.is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.get().map_or(0, |queue| queue.len())
    }

    pub(crate) fn push(&self, outcome: Option<Outcome>) -> Place {
        let place = Rc::new(RefCell::new(outcome));
        self.0.with(|queue| queue.get_or_insert_default().push_back(place.clone()));
        place
    }

    /// Removes the first append and returns it, if its validation is done.
    pub(crate) fn take_ready(&self) -> Option<Outcome> {
        self.0.with(|queue| {
            let places = queue.as_mut()?;
            let outcome = places.front()?.borrow_mut().take()?;
            places.pop_front();
            queue.take_if(|places| places.is_empty());
            Some(outcome)
        })
    }
}
