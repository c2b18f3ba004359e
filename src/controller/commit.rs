//! Commits commands while this node leads. Commands that wait are evaluated and committed together: one entry, one
//! write, one flush, one image.
//!
//! A response waits until a majority has confirmed this node's leadership, because another leader may have been elected
//! while it was paused. A command can arrive after its sender has restarted, so one that depends on the state of a
//! broker or a partition carries its epoch.

mod delegation_token_expiration;
mod full_disk;
mod planned_leader_changes;
mod policy_violations;

use super::brokers::Brokers;
use super::command_queue::{CommandQueue, Done, NotDone, Waiting, Work};
use super::data_loss_warnings::LostRecords;
use super::first_users::FirstUsers;
use super::hand_over_claims::SharedClaims;
use super::log_comparison::LogComparison;
use super::node::Node;
use super::published_images::Publisher;
use super::quorum::Quorum;
use super::replica::Fate;
use super::snapshot_schedule::{Snapshots, is_slow_to_replay};
use bytes::BytesMut;
use coreline_cluster::controller::automatic_voters::VOTERS_MAX;
use coreline_cluster::controller::broker_sessions::Sessions;
use coreline_cluster::controller::commands::{Context, Evaluation, PolicyCheck, SecurityCommand, delete_acls};
use coreline_cluster::controller::credential_encryption::{self, has_credentials};
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::longest_log_and_unclean_elections::Comparison;
use coreline_cluster::controller::node_messages::encode_outcomes;
use coreline_cluster::controller::raft_node::{RaftNode, VoterChange, VoterChangeError};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::required_levels::{self, keeps_cluster_running};
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, MetadataRecord, Outcome};
use coreline_config::keys;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::sync::{OneshotReceiver, OneshotSender};
use coreline_io::{Blocking, Runtime, TaskGroup};
use coreline_security::keyring::{KEY, KeyId};
use full_disk::is_vital;
use futures_util::future::{Either, select};
use policy_violations::ViolationLog;
use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;

/// An entry takes no more commands once its records have this size: it has to fit into a message to other nodes.
const ENTRY_BYTES: usize = 4 << 20;

/// Commands that were evaluated, each on the image that results from those before it.
struct Evaluated {
    records: Vec<MetadataRecord>,
    encoded: BytesMut,
    image: ClusterImage,
    outcomes: Vec<Outcome>,
    lost: LostRecords,
}

impl Evaluated {
    /// Adds the records of one command. There may be one for each topic.
    async fn add(&mut self, records: Vec<MetadataRecord>, runtime: &Runtime) {
        self.lost.add(&self.image, &records);
        for record in &records {
            self.encoded.extend_from_slice(&encode_records([record]));
            self.image.apply(record);
            runtime.yield_if_due().await;
        }
        self.records.extend(records);
    }
}

/// Where to send the answer, and the outcome to send once the records are committed.
type Answer = (OneshotSender<Done>, Outcome);

/// What was proposed.
struct Proposal {
    records: Vec<MetadataRecord>,
    answers: Vec<Answer>,
    lost: LostRecords,
}

/// Takes commands from the queue, and makes their records.
pub(super) struct Committer {
    node: Rc<Node>,
    commands: Rc<CommandQueue>,
    publisher: Rc<Publisher>,
    snapshots: Rc<Snapshots>,
    quorum: Rc<Quorum>,
    brokers: Rc<Brokers>,
    comparison: Rc<LogComparison>,
    /// Threads for commands that can take seconds.
    long_helpers: Blocking,
    first_users: FirstUsers,
    /// How many leaders this node has made, as the active controller, that may lack records.
    unclean_elections: Cell<u64>,
    violations: RefCell<ViolationLog>,
    claims: Rc<SharedClaims>,
}

impl Committer {
    #[expect(clippy::too_many_arguments, reason = "one for each part that it uses")]
    pub(super) fn new(
        node: &Rc<Node>,
        commands: &Rc<CommandQueue>,
        publisher: &Rc<Publisher>,
        snapshots: &Rc<Snapshots>,
        quorum: &Rc<Quorum>,
        brokers: &Rc<Brokers>,
        comparison: &Rc<LogComparison>,
        long_helpers: Blocking,
        first_users: FirstUsers,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            commands: Rc::clone(commands),
            publisher: Rc::clone(publisher),
            snapshots: Rc::clone(snapshots),
            quorum: Rc::clone(quorum),
            brokers: Rc::clone(brokers),
            comparison: Rc::clone(comparison),
            long_helpers,
            first_users,
            unclean_elections: Cell::new(0),
            violations: RefCell::new(ViolationLog::new()),
            claims: Rc::default(),
        })
    }

    pub(super) fn first_users(&self) -> &FirstUsers {
        &self.first_users
    }

    pub(super) fn unclean_elections(&self) -> u64 {
        self.unclean_elections.get()
    }

    pub(super) fn policy_violations(&self) -> [u64; 2] {
        self.violations.borrow().counts
    }

    /// Commits commands until the node stops.
    pub(super) async fn commit_commands(self: &Rc<Self>) {
        while let Some(mut batch) = self.commands.next_batch().await {
            match batch.pop() {
                Some(Waiting { work: Work::Voters(add, remove), answer, .. }) => {
                    let changed = self.commit_voters(add, &remove).await;
                    answer.send(changed);
                }
                last => {
                    batch.extend(last);
                    self.commit_batch(batch).await;
                }
            }
        }
        self.commands.end();
    }

    async fn commit_batch(self: &Rc<Self>, mut batch: Vec<Waiting>) {
        let replica = self.node.replica();
        loop {
            if !replica.raft(RaftNode::may_decide) {
                return refuse(batch, &NotDone::NotLeader);
            }
            self.brokers.begin_term();
            let base = replica.image();
            // The sender has seen another leader, and may have sent the command to that one, too.
            let is_current = |waiting: &Waiting| waiting.ticket.is_none_or(|ticket| ticket.term == base.term);
            let (current, outdated) = batch.into_iter().partition(is_current);
            refuse(outdated, &NotDone::NotLeader);
            batch = current;
            if let Some(error) = required_levels::refusal(&base) {
                let is_change =
                    |w: &Waiting| matches!(&w.work, Work::Command(command) if !keeps_cluster_running(command));
                let (changes, others) = batch.into_iter().partition(is_change);
                refuse(changes, &NotDone::Refused(error));
                batch = others;
            }
            if let Some(key) = base.encryption.missing_in(self.node.config.credential_keys.ids()) {
                let is_secret = |w: &Waiting| matches!(&w.work, Work::Command(command) if has_credentials(command));
                let (secret, others) = batch.into_iter().partition(is_secret);
                refuse(secret, &lacks_key(self.node.node_id(), key));
                batch = others;
            }
            if batch.is_empty() {
                return;
            }
            let Evaluated { records, encoded, image, outcomes, lost } = self.evaluate(&base, &mut batch).await;
            if batch.is_empty() {
                return;
            }
            // Another leader may have changed the metadata during a pause.
            if replica.image().index != base.index {
                continue;
            }
            self.commands.put_back(batch.split_off(outcomes.len()));
            if records.is_empty() {
                if !replica.still_leads().await {
                    return refuse(batch, &NotDone::NotLeader);
                }
                let answered = batch.into_iter().zip(outcomes);
                return answered.for_each(|(waiting, outcome)| waiting.answer.send(Ok((outcome, base.index))));
            }
            let tickets = batch.iter().zip(&outcomes).filter_map(|(w, outcome)| Some((w.ticket?.id, outcome.clone())));
            let context = encode_outcomes(&tickets.collect::<Vec<_>>());
            let all_vital = batch.iter().all(is_vital);
            if let Err(why) = self.reserve(encoded.len() + context.len(), all_vital).await {
                if all_vital || why == NotDone::Stopping {
                    return refuse(batch, &why);
                }
                // The vital ones may use the reserve.
                let (vital, others) = batch.into_iter().partition(is_vital);
                refuse(others, &why);
                batch = vital;
                continue;
            }
            // Another leader may have changed the metadata while the disk worked.
            if replica.image().index != base.index || !replica.raft(RaftNode::may_decide) {
                continue;
            }
            // An error means that another voter is about to take over.
            let Ok(fate) = replica.propose(encoded.freeze(), &context, image) else {
                return refuse(batch, &NotDone::NotLeader);
            };
            // The old leaders go on handing over until the records are committed.
            let _claims: Vec<_> = batch.iter_mut().filter_map(|waiting| waiting.claim.take()).collect();
            let answers = batch.into_iter().map(|waiting| waiting.answer).zip(outcomes).collect();
            return self.finish(fate, Proposal { records, answers, lost }).await;
        }
    }

    /// Waits until a proposal is committed, and answers its commands. If this node stops leading meanwhile, the
    /// answers follow as soon as the outcome is known, and the next commands need not wait for it.
    async fn finish(self: &Rc<Self>, fate: OneshotReceiver<Fate>, proposal: Proposal) {
        let has_lost = self.node.replica().until(|node| !node.leads());
        match select(fate, pin!(has_lost)).await {
            Either::Left((fate, _)) => {
                self.answer_commands(fate, proposal);
                if self.node.config.quorum.is_alone() {
                    // Commands that come meanwhile share the next entry.
                    self.publisher.published(self.node.image().index).await;
                }
            }
            Either::Right(((), fate)) => {
                let this = Rc::clone(self);
                drop(self.node.runtime.spawn(TaskGroup::Cluster, "outcome of a command", async move {
                    // A stop must not look as if nothing had happened: the command would be sent again.
                    let fate = match select(fate, pin!(this.node.has_stopped())).await {
                        Either::Left((fate, _)) => fate,
                        Either::Right(_) => None,
                    };
                    this.answer_commands(fate, proposal);
                }));
            }
        }
    }

    fn answer_commands(&self, fate: Option<Fate>, Proposal { records, answers, lost }: Proposal) {
        let result = match fate {
            Some(Fate::Committed) => {
                let replica = self.node.replica();
                if records.iter().any(|record| is_slow_to_replay(record, &replica.image())) {
                    self.snapshots.ask_for_one();
                }
                lost.log();
                self.unclean_elections.set(self.unclean_elections.get() + lost.unclean_elections());
                Ok(replica.image().index)
            }
            Some(Fate::Lost) => Err(NotDone::NotLeader),
            Some(Fate::Unknown) | None => Err(lost_leadership()),
        };
        answers.into_iter().for_each(|(answer, outcome)| answer.send(result.clone().map(|index| (outcome, index))));
    }

    /// Evaluates commands in order, as many as fit into an entry. Takes those out of the batch that must wait for hand-overs.
    async fn evaluate(&self, base: &ClusterImage, batch: &mut Vec<Waiting>) -> Evaluated {
        let (outcomes, lost) = (Vec::with_capacity(batch.len()), LostRecords::default());
        let mut done = Evaluated { records: Vec::new(), encoded: BytesMut::new(), image: base.clone(), outcomes, lost };
        done.add(self.first_users.missing_in(base), &self.node.runtime).await;
        self.comparison.note_log_reports(base, batch);
        let elections = ElectionSettings::of_node(&self.node.config);
        while let Some(waiting) = batch.get_mut(done.outcomes.len()) {
            self.node.runtime.yield_if_due().await;
            let Work::Command(command) = &waiting.work else { unreachable!("voters change alone") };
            let mut defaults = self.node.policy_defaults(&done.image, command);
            defaults.extend(waiting.defaults.clone());
            let policies = PolicyCheck::new(defaults);
            let (mut records, mut outcome) =
                self.evaluate_one((base, &done.image), command, (elections, &policies)).await;
            if let Some(awaited) = self.awaited_hand_over(&done.image, command, &mut waiting.claim, &records) {
                let Some(first) = self.before_late_shutdown(&done.image, command, waiting.claim.as_ref()) else {
                    self.hold_back(batch.remove(done.outcomes.len()), awaited);
                    continue;
                };
                done.add(first, &self.node.runtime).await;
                (records, outcome) = self.evaluate_one((base, &done.image), command, (elections, &policies)).await;
            }
            self.violations.borrow_mut().note(self.node.now(), policies.finish());
            let keys = &self.node.config.credential_keys;
            credential_encryption::convert(&done.image, &mut records, keys, &mut || self.node.runtime.next_u64());
            self.brokers.note_session(command, &outcome);
            done.add(records, &self.node.runtime).await;
            done.outcomes.push(outcome);
            if done.encoded.len() >= ENTRY_BYTES {
                break;
            }
        }
        done
    }

    /// Calls `evaluate` with what this node knows besides the metadata.
    fn with_context<T>(
        &self,
        base: &ClusterImage,
        (elections, policies): (ElectionSettings, &PolicyCheck),
        evaluate: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let mut random = || self.node.runtime.next_u64();
        let now = self.node.now();
        let responds = |voter: u64| voter == self.node.id || self.quorum.followers().is_active(voter, now);
        let is_alive = |id: BrokerId| {
            self.brokers.sessions().is_alive(id, now)
                || !base.brokers.contains_key(&id)
                    && base.voters.values().any(|voter| voter.node == id && responds(voter.id))
        };
        let is_running = |id: BrokerId| self.brokers.is_running(id);
        let may_have_ended = |id: BrokerId| self.brokers.may_have_ended(id);
        let may_serve_soon =
            |id: BrokerId, partition: PartitionId| self.brokers.sessions().may_serve_soon(id, partition, now);
        let salvaged_end = |id: BrokerId, partition: PartitionId| {
            let epoch = base.brokers.get(&id)?.epoch;
            self.brokers.sessions().salvaged_end((id, epoch), partition, now)
        };
        let disk_of = |id: BrokerId| self.brokers.disk_of(id);
        let reports = self.comparison.reports();
        let key = keys::DEFAULT_REPLICATION_FACTOR;
        let factor = self.node.config.explicit(key.name).map(|_| self.node.config.get(key));
        let mut context = Context {
            num_partitions: self.node.config.num_partitions,
            replication_factor: factor.map_or(-1, |factor| i16::try_from(factor).unwrap_or(i16::MAX)),
            delete_topics: self.node.config.delete_topics,
            now_ms: self.node.runtime.wall_ms(),
            elections,
            policies,
            random: &mut random,
            is_alive: &is_alive,
            is_running: &is_running,
            may_have_ended: &may_have_ended,
            may_serve_soon: &may_serve_soon,
            salvaged_end: &salvaged_end,
            disk_of: &disk_of,
            standing_of: &|id| self.brokers.standing_of(id),
            comparison: self.node.config.compares_logs.then_some(Comparison { reports: &reports, now }),
        };
        evaluate(&mut context)
    }

    /// Evaluates a command on `image`, unless its reason is gone since it was sent. `base` is the committed image.
    async fn evaluate_one(
        &self,
        (base, image): (&ClusterImage, &ClusterImage),
        command: &Command,
        rules: (ElectionSettings, &PolicyCheck),
    ) -> (Vec<MetadataRecord>, Outcome) {
        match command {
            Command::RegisterBroker { id, member: Some(member), .. }
                if Sessions::has_registered(image, *id, member) =>
            {
                (Vec::new(), Outcome::Broker(Ok(())))
            }
            Command::Heartbeat { id, epoch, serves: true, .. }
                if self.brokers.sessions().is_shutting_down((*id, *epoch)) =>
            {
                (Vec::new(), Outcome::Done)
            }
            Command::UpdateVoter { voter, .. }
                if !self.node.replica().raft(|node| node.voters().contains(&voter.id)) =>
            {
                (Vec::new(), Outcome::Done)
            }
            Command::Security(SecurityCommand::DeleteAcls(filters)) => {
                let (image, filters) = (image.clone(), filters.clone());
                self.long_helpers.run(move || delete_acls(&image, &filters)).await.expect("a panic ends the process")
            }
            _ => {
                let mut evaluation =
                    self.with_context(base, rules, |context| Evaluation::begin(image, command, context));
                // Meanwhile, this core must send the heartbeats of Raft and serve its clients.
                while self.with_context(base, rules, |context| evaluation.step(context)) {
                    self.node.runtime.yield_if_due().await;
                }
                self.with_context(base, rules, |context| evaluation.finish(context))
            }
        }
    }

    /// Adds and removes voters in one step, and waits until the change is complete.
    async fn commit_voters(&self, add: Vec<Voter>, remove: &[u64]) -> Done {
        let replica = self.node.replica();
        if !replica.raft(RaftNode::may_decide) {
            return Err(NotDone::NotLeader);
        }
        let mut voters = replica.image().voters.clone();
        // The first voter of a cluster that began as a single node may not be there yet.
        if let Some(me) = self.node.as_voter() {
            voters.entry(me.id).or_insert(me);
        }
        let before = voters.len();
        voters.retain(|id, _| !remove.contains(id));
        self.brokers.begin_term();
        self.quorum.check_majority(&voters, add.len())?;
        let change = VoterChange { add: add.iter().map(|voter| voter.id).collect(), remove: remove.to_vec() };
        voters.extend(add.into_iter().map(|voter| (voter.id, voter)));
        if voters.len() > VOTERS_MAX.max(before) {
            // Two requests may have seen room for one more at the same time.
            let message = format!(
                "The voters were not changed: the quorum has {before} voters, and at most {VOTERS_MAX} are \
                     allowed."
            );
            return Err(NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message)));
        }
        let records = [MetadataRecord::VotersChanged { voters: voters.into_values().collect() }];
        // A node with an empty disk, which takes the place of a full one, needs its vote.
        self.reserve(encode_records(&records).len(), true).await?;
        let fate = match replica.propose_voters(&change, &records) {
            Ok(fate) => fate,
            Err(VoterChangeError::NotLeader(_)) => return Err(NotDone::NotLeader),
            Err(refused) => {
                let message = format!("The voters were not changed: {refused}.");
                return Err(NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message)));
            }
        };
        let fate = match select(fate, pin!(replica.until(|node| !node.leads()))).await {
            Either::Left((fate, _)) => fate,
            Either::Right(_) => None,
        };
        match fate {
            Some(Fate::Committed) => {
                replica.until(|node| !node.is_changing_voters() || !node.leads()).await;
                Ok((Outcome::Done, replica.image().index))
            }
            Some(Fate::Lost) => Err(NotDone::NotLeader),
            Some(Fate::Unknown) | None => Err(lost_leadership()),
        }
    }
}

fn refuse(batch: Vec<Waiting>, why: &NotDone) {
    batch.into_iter().for_each(|waiting| waiting.answer.send(Err(why.clone())));
}

/// Returns the refusal of a credential that this node could store only in plain form.
fn lacks_key(node: BrokerId, key: KeyId) -> NotDone {
    let message = format!(
        "Node {node}, the active controller, lacks the encryption key {key}, so it cannot store credentials. Give all nodes \
         the same {KEY}, and unregister brokers that are gone."
    );
    NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message))
}

fn lost_leadership() -> NotDone {
    NotDone::in_doubt("This node is no longer the active controller")
}
