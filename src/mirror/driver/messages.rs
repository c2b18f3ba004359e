//! The messages between cores about mirrors.

use crate::options::LastCopy;
use coreline_formats::Error;
use coreline_formats::protocol::mirror::Progress;
use coreline_node::cores::messages::ShardCall;

/// A request about mirrors.
#[derive(Debug)]
pub enum MirrorCall {
    /// What the receiver knows about the mirror with this name.
    Progress(String),
    /// To the last shard: copy the group offsets of the mirror with this name now, for the promotion of all of it or of an
    /// application.
    CopyOffsets(String, Option<Box<LastCopy>>),
    /// To the last shard: name the groups of this broker and their topics.
    ListGroups,
    /// To the last shard: move the group offsets of these topics back, for a reversal.
    RewindOffsets(Vec<String>),
    /// Which of these topics the mirror with this name has had a copy of.
    CopiedNames(String, Vec<String>),
    /// The bytes per second that the receiver needs of the throttle of the mirror with this name.
    Demand(String),
    /// The receiver's share of that throttle; `None` if the demands are unknown.
    Share(String, Option<u64>),
}

impl ShardCall for MirrorCall {
    type Reply = MirrorReply;

    fn is_long(&self) -> bool {
        !matches!(self, Self::CopiedNames(..))
    }
}

/// The response to a [`MirrorCall`].
#[derive(Debug)]
pub enum MirrorReply {
    /// To `Progress`.
    Progress(Progress),
    /// To `Demand`.
    Demand(u64),
    /// To `CopiedNames`.
    Names(Vec<String>),
    /// To `Share`.
    Done,
    /// To the others: notes for the operator, or why some offsets were not committed.
    Copied(Result<Vec<String>, Error>),
}
