//! Evaluates a command in steps. The registration, fencing or demotion of a broker examines all partitions, which takes
//! too long for a core that also sends the heartbeats of Raft and serves clients.

use super::partition_sweep::Sweep;
use super::{Command, Context, Evaluated, Outcome, decide, internal_topic_replication, reassignments};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::MetadataRecord;
use crate::controller::unclean_election_history;

/// What a command has decided before it examines the partitions.
#[derive(Debug)]
pub(super) struct Decision {
    /// Its records precede the others.
    pub(super) sweep: Option<Sweep>,
    pub(super) records: Vec<MetadataRecord>,
    pub(super) outcome: Outcome,
}

impl From<Evaluated> for Decision {
    fn from((records, outcome): Evaluated) -> Self {
        Self { sweep: None, records, outcome }
    }
}

/// A command that is being evaluated against one image. The context may differ from step to step: each topic is decided
/// with what is known when its turn comes.
#[derive(Debug)]
pub struct Evaluation<'a> {
    image: &'a ClusterImage,
    decision: Decision,
    /// The topics that the sweep has yet to examine, in reverse order.
    topics: Vec<&'a TopicImage>,
    swept: Vec<MetadataRecord>,
    marks_unclean_elections: bool,
}

impl<'a> Evaluation<'a> {
    /// Checks a command against an image.
    pub fn begin(image: &'a ClusterImage, command: &Command, context: &mut Context<'_>) -> Self {
        let decision = decide(image, command, context);
        let mut topics: Vec<&TopicImage> =
            decision.sweep.iter().flat_map(|_| image.topics()).map(AsRef::as_ref).collect();
        topics.reverse();
        // A follower that leads after its refusal gives up no records: another one that has still more may refuse in turn.
        let marks_unclean_elections = !matches!(command, Command::RefuseTruncations { .. });
        Self { image, decision, topics, swept: Vec::new(), marks_unclean_elections }
    }

    /// Examines the next topic. Returns false if there was none.
    pub fn step(&mut self, context: &Context<'_>) -> bool {
        let Some((sweep, topic)) = self.decision.sweep.as_ref().zip(self.topics.pop()) else { return false };
        self.swept.extend(sweep.visit(self.image, topic, context));
        true
    }

    /// Takes the remaining steps. Returns the records to commit, and the result to report once they are committed.
    pub fn finish(mut self, context: &Context<'_>) -> (Vec<MetadataRecord>, Outcome) {
        while self.step(context) {}
        let mut records = self.swept;
        records.append(&mut self.decision.records);
        if self.marks_unclean_elections {
            unclean_election_history::record(self.image, &mut records);
        }
        reassignments::complete_all(self.image, &mut records, context);
        internal_topic_replication::add_to_new_broker(self.image, &mut records, context);
        (records, self.decision.outcome)
    }
}
