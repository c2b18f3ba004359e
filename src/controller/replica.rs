//! This node's copy of the metadata: Raft, the image after the last applied entry, and the proposal that is under way.
//!
//! [`Replica::step`] never waits. What Raft wants written or sent goes to the [`LogWriter`] and the [`Outbox`], which
//! come back with further events.

mod snapshot_encoding;

use super::log_writer::LogWriter;
use super::outbox::Outbox;
use super::unanswered_commands::UnansweredCommands;
use bytes::Bytes;
use coreline_cluster::controller::image_queue::ImageQueue;
use coreline_cluster::controller::quorum_recovery::advice_for_two_histories;
use coreline_cluster::controller::raft_log::SnapshotFile;
use coreline_cluster::controller::raft_node::{
    Effect, Input, NotLeader, Proposed, RaftNode, VoterChange, VoterChangeError,
};
use coreline_cluster::controller::records::{decode_records, encode_records};
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_io::sync::{Notify, OneshotReceiver, OneshotSender, Semaphore, oneshot};
use coreline_node::exit_codes::{ExitReason, FatalHandler};
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// What became of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is committed, and applied on this node.
    Committed,
    /// Another leader has put something else in its place.
    Lost,
    /// This node has missed so much that it cannot tell.
    Unknown,
}

/// A proposal that is neither committed nor lost.
struct Pending {
    proposed: Proposed,
    /// The image after the proposal, if it was made already.
    image: Option<ClusterImage>,
    done: OneshotSender<Fate>,
}

/// What others may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    applied: u64,
    term: u64,
    leader: Option<u64>,
    may_decide: bool,
    is_changing_voters: bool,
    confirmed: u64,
}

/// See the [module](self).
pub(super) struct Replica {
    node: RefCell<RaftNode>,
    image: RefCell<Arc<ClusterImage>>,
    /// Images that are not published yet, in order. `None` until somebody wants them.
    unpublished: RefCell<Option<ImageQueue>>,
    /// See [`Self::publish_before_stored`].
    publishes_before_stored: Cell<bool>,
    /// The image that was queued for publishing last, while it is newer than `image`.
    ahead: RefCell<Option<Arc<ClusterImage>>>,
    pending: RefCell<Option<Pending>>,
    pub(super) writer: LogWriter,
    pub(super) outbox: Outbox,
    /// Commands that this node has sent to the leader.
    pub(super) unanswered: UnansweredCommands,
    fatal: FatalHandler,
    /// For the advice in a fatal error.
    data_dir: PathBuf,
    /// Notified when something has changed that others may wait for.
    changed: Notify,
    /// How often this node has asked whether it still leads, and the last of these questions that was answered.
    questions: Cell<u64>,
    confirmed: Cell<u64>,
    /// True if a snapshot was asked for.
    needs_snapshot: Cell<bool>,
    /// Held while the first snapshot is encoded.
    first_snapshot: Rc<Semaphore>,
}

impl Replica {
    pub(super) fn new(node: RaftNode, image: ClusterImage, fatal: FatalHandler, data_dir: PathBuf) -> Rc<Self> {
        Rc::new(Self {
            node: RefCell::new(node),
            image: RefCell::new(Arc::new(image)),
            unpublished: RefCell::default(),
            publishes_before_stored: Cell::new(false),
            ahead: RefCell::default(),
            pending: RefCell::default(),
            writer: LogWriter::default(),
            outbox: Outbox::default(),
            unanswered: UnansweredCommands::default(),
            fatal,
            data_dir,
            changed: Notify::default(),
            questions: Cell::new(0),
            confirmed: Cell::new(0),
            needs_snapshot: Cell::new(false),
            first_snapshot: Semaphore::new(1),
        })
    }

    /// Lets Raft handle an event.
    pub(super) fn step(&self, input: Input) {
        let (before, mut effects) = (self.position(), Vec::new());
        self.node.borrow_mut().step(input, &mut effects);
        self.carry_out(effects, before);
    }

    /// Looks at Raft's state.
    pub(super) fn raft<T>(&self, look: impl FnOnce(&RaftNode) -> T) -> T {
        look(&self.node.borrow())
    }

    /// Returns the image after the last applied entry.
    pub(super) fn image(&self) -> Arc<ClusterImage> {
        self.image.borrow().clone()
    }

    /// Keeps the images from now on, until [`next_image`](Self::next_image) returns them.
    pub(super) fn keep_images(&self) {
        *self.unpublished.borrow_mut() = Some(ImageQueue::after(self.image()));
    }

    /// Returns the next image to publish, if there is one.
    pub(super) fn next_image(&self) -> Option<Arc<ClusterImage>> {
        self.unpublished.borrow_mut().as_mut()?.pop()
    }

    fn set_image(&self, image: ClusterImage) {
        let image = Arc::new(image);
        if self.ahead.borrow().as_ref().is_none_or(|ahead| ahead.index < image.index) {
            self.ahead.take();
            self.queue_image(&image);
        }
        *self.image.borrow_mut() = image;
    }

    fn queue_image(&self, image: &Arc<ClusterImage>) {
        if let Some(unpublished) = &mut *self.unpublished.borrow_mut() {
            unpublished.push(Arc::clone(image));
        }
    }

    /// Sets whether committed entries reach the shards before they are on this node's disk. Raft applies only what is
    /// stored, so a broker with a hung disk would never learn that it has been replaced. This is safe: a majority has
    /// stored the entries, and the next process gets them before it opens any log.
    pub(super) fn publish_before_stored(&self, enabled: bool) {
        self.publishes_before_stored.set(enabled);
        self.queue_committed();
    }

    /// See [`Self::publish_before_stored`].
    pub(super) fn publishes_before_stored(&self) -> bool {
        self.publishes_before_stored.get()
    }

    fn queue_committed(&self) {
        if !self.publishes_before_stored.get() {
            return;
        }
        let mut newest = self.ahead.borrow().clone().unwrap_or_else(|| self.image());
        for (index, term, data) in self.raft(|node| node.committed_after(newest.index)) {
            // Unknown records end the process when their entry is applied.
            let Ok(records) = decode_records(data) else { return };
            let mut image = ClusterImage::clone(&newest);
            records.iter().for_each(|record| image.apply(record));
            (image.index, image.term) = (index, term);
            newest = Arc::new(image);
            self.queue_image(&newest);
            self.ahead.replace(Some(Arc::clone(&newest)));
            self.changed.notify_all();
        }
    }

    /// Waits for a new applied entry, another leader, or the end of a change of the voters.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits until a condition holds.
    pub(super) async fn until(&self, condition: impl Fn(&RaftNode) -> bool) {
        while !self.raft(&condition) {
            self.changed().await;
        }
    }

    /// Asks the other voters whether this node still leads. One that was paused, or is cut off, may not know that
    /// another one does, and that the metadata have changed since.
    pub(super) async fn still_leads(&self) -> bool {
        if self.raft(RaftNode::is_sole_voter) {
            return self.raft(RaftNode::may_decide);
        }
        let (question, term) = (self.questions.get() + 1, self.raft(RaftNode::term));
        self.questions.set(question);
        self.step(Input::Confirm(question));
        while self.confirmed.get() < question {
            if !self.raft(|node| node.may_decide() && node.term() == term) {
                return false;
            }
            self.changed().await;
        }
        true
    }

    /// Proposes encoded records. `context` is kept with them, and `image` is the image after them. At most one proposal
    /// may be under way.
    pub(super) fn propose(
        &self,
        records: Bytes,
        context: &Bytes,
        image: ClusterImage,
    ) -> Result<OneshotReceiver<Fate>, NotLeader> {
        let (before, mut effects) = (self.position(), Vec::new());
        let proposed = self.node.borrow_mut().propose(records, context, &mut effects)?;
        Ok(self.follow(proposed, Some(image), effects, before))
    }

    /// Proposes a change of the voters, and the records that belong to it. At most one proposal may be under way.
    pub(super) fn propose_voters(
        &self,
        change: &VoterChange,
        records: &[MetadataRecord],
    ) -> Result<OneshotReceiver<Fate>, VoterChangeError> {
        let (before, mut effects) = (self.position(), Vec::new());
        let proposed = self.node.borrow_mut().propose_voters(change, &encode_records(records), &mut effects)?;
        Ok(self.follow(proposed, None, effects, before))
    }

    fn follow(
        &self,
        proposed: Proposed,
        image: Option<ClusterImage>,
        effects: Vec<Effect>,
        before: Position,
    ) -> OneshotReceiver<Fate> {
        let (done, fate) = oneshot();
        let earlier = self.pending.borrow_mut().replace(Pending { proposed, image, done });
        // A leader proposes only when it has applied all entries of earlier terms, and so knows what became of them.
        assert!(earlier.is_none(), "one proposal at a time");
        self.carry_out(effects, before);
        fate
    }

    /// Returns true if a snapshot was asked for.
    pub(super) fn needs_snapshot(&self) -> bool {
        self.needs_snapshot.get()
    }

    fn position(&self) -> Position {
        let node = self.node.borrow();
        Position {
            applied: node.applied(),
            term: node.term(),
            leader: node.leader(),
            may_decide: node.may_decide(),
            is_changing_voters: node.is_changing_voters(),
            confirmed: self.confirmed.get(),
        }
    }

    fn carry_out(&self, effects: Vec<Effect>, before: Position) {
        for effect in effects {
            match effect {
                Effect::Send(message) => self.outbox.send(message),
                Effect::Persist(persist) => self.writer.append(persist),
                Effect::Apply { index, term, context, data } => self.apply((index, term), &context, data),
                Effect::Restore(snapshot) => self.restore(&snapshot),
                Effect::StillLeads(question) => self.confirmed.set(self.confirmed.get().max(question)),
                Effect::Contradiction(problem) => {
                    let message = format!(
                        "{problem}. To continue, move meta.properties and __cluster_metadata-0 out of the data \
                         directory, and run `coreline storage format` with the cluster ID (and \
                         --no-initial-controllers, unless the configuration sets controller.quorum.voters): the node \
                         fetches the metadata from the other nodes, and keeps the records of its partitions"
                    );
                    (self.fatal)(ExitReason::Damaged, &message);
                }
                Effect::Diverged(problem) => {
                    let advice = advice_for_two_histories(&self.data_dir.to_string_lossy());
                    (self.fatal)(ExitReason::Damaged, &format!("{problem}. {advice}"));
                }
            }
        }
        self.queue_committed();
        if self.position() != before {
            self.changed.notify_all();
        }
    }

    fn apply(&self, (index, term): (u64, u64), context: &Bytes, data: Bytes) {
        let pending = self.pending.borrow_mut().take_if(|p| term > p.proposed.term || index >= p.proposed.index);
        let (mut image, mut done) = (None, None);
        if let Some(pending) = pending {
            let is_committed = pending.proposed == Proposed { index, term };
            image = pending.image.filter(|_| is_committed);
            done = Some((pending.done, if is_committed { Fate::Committed } else { Fate::Lost }));
        }
        let image = image.or_else(|| self.image_after(data));
        // Without an image the process is ending.
        let Some(mut image) = image else { return };
        (image.index, image.term) = (index, term);
        self.set_image(image);
        if let Some((done, fate)) = done {
            done.send(fate);
        }
        self.unanswered.applied((index, term), context);
    }

    /// Applies records to the image. If nobody shares it, as at a start, it is changed in place: each registration
    /// raises the leader epochs of all partitions of its broker.
    fn image_after(&self, data: Bytes) -> Option<ClusterImage> {
        let records = match decode_records(data) {
            Ok(records) => records,
            Err(error) => {
                let message = format!(
                    "the active controller sent metadata that this version does not support: run the same version on \
                     this node ({error})"
                );
                (self.fatal)(ExitReason::Damaged, &message);
                return None;
            }
        };
        let mut image = Arc::unwrap_or_clone(std::mem::take(&mut *self.image.borrow_mut()));
        records.iter().for_each(|record| image.apply(record));
        Some(image)
    }

    /// Asks for a snapshot, see [`snapshot_schedule`](super::snapshot_schedule).
    pub(super) fn ask_for_snapshot(&self) {
        self.needs_snapshot.set(true);
        self.changed.notify_all();
    }

    fn restore(&self, snapshot: &SnapshotFile) {
        if let Some(pending) = self.pending.take() {
            pending.done.send(Fate::Unknown);
        }
        self.unanswered.entries_missed();
        match decode_records(snapshot.records.clone()) {
            Ok(records) => {
                let mut image = ClusterImage::from_snapshot(snapshot.index, records);
                image.term = snapshot.term;
                self.set_image(image);
            }
            Err(error) => {
                let message = format!(
                    "the active controller sent a snapshot that this version does not support: run the same version \
                     on this node ({error})"
                );
                (self.fatal)(ExitReason::Damaged, &message);
            }
        }
    }
}
