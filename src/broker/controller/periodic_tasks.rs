//! What the controller does without being asked: Raft's ticks, and looking after brokers and voters.

use super::Controller;
use crate::fatal::ExitReason;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::commands::{SecurityCommand, more_internal_replicas};
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::quorum_followers::Moment;
use coreline_cluster::controller::raft_node::{ELECTION_TICKS, Input, RaftNode};
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::stalls::verdicts::Verdicts;
use coreline_formats::error_code::ErrorCode;
use coreline_io::{IoErrorKind, Runtime};
use std::rc::Rc;
use std::time::Duration;

/// The disk of a leader hangs if for this many ticks it has not stored what most other voters have stored: by default,
/// for three seconds.
const HANGS_AFTER: usize = 4 * ELECTION_TICKS;
/// The pause between two looks at brokers and voters.
const ROUND: Duration = Duration::from_millis(500);
/// If a pause takes this long, the process did not run: its machine was suspended, for example.
const SUSPENDED: Duration = Duration::from_secs(3);
/// The pause before a full disk is asked again for room. It refuses at once, and the log names each refusal.
const FULL_DISK_RETRY: Duration = Duration::from_secs(10);

impl<R: Runtime> Controller<R> {
    /// Gives all brokers and voters time to speak up when this node has become the active controller: it knows nothing
    /// of them yet.
    pub(super) fn begin_term(&self) {
        let (replica, now) = (self.replica(), self.now());
        let term = replica.raft(RaftNode::term);
        if self.begun_term.replace(term) != term {
            self.sessions.borrow_mut().begin(&replica.image(), now);
            self.followers.borrow_mut().begin(now);
            self.verdicts.replace(Verdicts::new(self.thresholds(), now));
        }
    }

    /// Notes which voters have everything, and forgets nodes that do not ask any more.
    fn note_progress(&self) {
        let committed = self.replica().raft(RaftNode::committed);
        let mut followers = self.followers.borrow_mut();
        let voters = self.replica().raft(RaftNode::progress).into_iter();
        voters.filter(|voter| voter.durable >= committed).for_each(|voter| followers.has_everything(voter.id));
        followers.forget_silent(self.now());
    }

    /// Returns the time by both clocks.
    pub(super) fn moment(&self) -> Moment {
        Moment { monotonic: self.now(), wall_ms: self.runtime.wall_ms() }
    }
}

/// Lets time pass for Raft, as long as there are other voters. A quorum of one does nothing while it is idle.
pub(super) async fn tick<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    // The last applied entry, and for how many ticks the disk has held up the next one.
    let (mut applied, mut held_up) = (0, 0);
    loop {
        replica.until(|node| node.is_voter() && !(node.is_sole_voter() && node.leads())).await;
        // A leader is replaced after 10 to 20 ticks: by default, after 0.75 to 1.5 s.
        controller.runtime.sleep(controller.config.quorum.election_timeout * 3 / 40).await;
        if let Some(committed) = replica.raft(|node| node.may_decide().then(|| node.committed())) {
            // A node that stops leading has had everything until then.
            controller.told_committed(committed);
        }
        let (last, lags) = replica.raft(|node| (node.applied(), node.leads() && node.applied() < node.committed()));
        held_up = if lags && last == applied { held_up + 1 } else { 0 };
        // Only in a pause between changes, so that none waits for this write.
        if last == applied && replica.writer.has_room() && !replica.writer.is_short() {
            replica.step(Input::StoreCommit);
        }
        applied = last;
        if held_up >= HANGS_AFTER {
            // This leader cannot answer any command, but still sends heartbeats.
            controller.offer_leadership();
        }
        if !replica.writer.is_blocked() {
            replica.step(Input::Tick);
        } else if replica.raft(RaftNode::leads) {
            // A leader that cannot write must not go on leading, and nobody else should vote for it again.
            controller.offer_leadership();
            replica.step(Input::Tick);
        }
    }
}

/// Looks again and again whether a full disk has room. Otherwise, other controllers would never know that this one
/// can lead.
pub(super) async fn look_for_room<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    loop {
        controller.runtime.sleep(FULL_DISK_RETRY).await;
        match replica.writer.reserve(0, false).await {
            // Without a change, the log needs no more.
            Ok(()) => replica.changed().await,
            Err(error) if error.kind == IoErrorKind::StorageFull => {}
            Err(error) => {
                let message = format!("the metadata log cannot be written: {error}");
                return (controller.fatal)(ExitReason::MetadataFailed, &message);
            }
        }
    }
}

/// Looks after brokers and voters while this node leads: silent brokers are fenced, and nodes that ask for a vote
/// get it.
pub(super) async fn keep_cluster<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    // The term, how often this node's settings had changed, and the number of brokers that might have ended, when
    // leaders were elected last.
    let mut elected_with = (0, 0, 0);
    loop {
        replica.until(RaftNode::may_decide).await;
        controller.begin_term();
        controller.note_progress();
        let current = (replica.raft(RaftNode::term), controller.config.changes(), controller.brokers_in_doubt());
        if elected_with != current && controller.commands.commit(Command::ElectMissingLeaders, None).await.is_ok() {
            elected_with = current;
        }
        let brokers = controller.sessions.borrow().expired(&replica.image(), controller.now());
        if !brokers.is_empty() {
            tracing::warn!(?brokers, "fencing brokers: no heartbeat within broker.session.timeout.ms");
            drop(controller.commands.commit(Command::FenceBrokers { brokers }, None).await);
        }
        if replica.writer.has_room()
            && let Some(command) = more_internal_replicas(&replica.image(), &controller.config)
        {
            drop(controller.commands.commit(command, None).await);
        }
        super::quorum::admit_voters(&controller).await;
        let begun = controller.now();
        controller.runtime.sleep(ROUND).await;
        if controller.now().saturating_sub(begun) > SUSPENDED {
            // Heartbeats may have arrived meanwhile, and nobody has read them.
            controller.sessions.borrow_mut().begin(&replica.image(), controller.now());
        }
    }
}

/// Removes delegation tokens that have ended, while this node leads. Nobody can use them any more.
pub(super) async fn remove_ended_tokens<R: Runtime>(controller: Rc<Controller<R>>) {
    let interval = controller.config.integer("delegation.token.expiry.check.interval.ms").unsigned_abs();
    loop {
        controller.runtime.sleep(Duration::from_millis(interval)).await;
        let now_ms = controller.runtime.wall_ms();
        let ended = controller.image().security.tokens.iter().filter(|(_, token)| token.has_ended(now_ms)).count();
        if ended > 0 && controller.replica().raft(RaftNode::may_decide) {
            tracing::info!("removed {ended} expired delegation tokens");
            let command = Command::Security(SecurityCommand::RemoveEndedTokens { now_ms });
            drop(controller.commands.commit(command, None).await);
        }
    }
}

/// Stores where others reach this voter, and which feature levels it supports, whenever that is not known or has
/// changed.
pub(super) async fn keep_address<R: Runtime>(controller: Rc<Controller<R>>) {
    let (replica, levels) = (Rc::clone(controller.replica()), SupportedLevels::default());
    let is_stored = |me: &Voter| {
        let image = replica.image();
        image.voters.get(&me.id) == Some(me) && image.controllers.get(&me.id) == Some(&levels)
    };
    loop {
        // A directory that is being formatted has no id yet.
        let me = controller.as_voter().filter(|me| !me.directory.is_nil() && replica.raft(RaftNode::is_voter));
        match me.filter(|me| !is_stored(me)) {
            Some(voter) => {
                let stored = controller.submit(Command::UpdateVoter { voter, levels: levels.clone() }).await;
                let is_full = stored.is_err_and(|error| error.code == ErrorCode::KafkaStorageError);
                controller.runtime.sleep(if is_full { FULL_DISK_RETRY } else { ROUND }).await;
            }
            None => replica.changed().await,
        }
    }
}
