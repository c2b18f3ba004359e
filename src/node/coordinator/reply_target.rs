//! Where a coordinator's reply goes.

use crate::cores::messages::CoordinatorReply;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_io::sync::OneshotSender;
use coreline_shards::ShardId;

/// Where a coordinator's reply goes.
#[derive(Debug)]
pub(super) enum ReplyTarget<A> {
    /// To a handler of this shard.
    Local(OneshotSender<CoordinatorReply<A>>),
    /// To a handler of this shard that appends records as soon as it has the reply. It may get the reply before the reply
    /// is committed, if its records are joined to the same group commit.
    Append(AppendOnReply<A>),
    /// To another shard, whose request arrived at this time.
    Remote(ShardId, Monotonic),
}

/// Records that follow from a reply, for partitions of this shard.
pub(super) struct AppendOnReply<A> {
    /// The partitions.
    pub(super) partitions: Vec<PartitionId>,
    /// The largest size of the records.
    pub(super) bytes: usize,
    /// Appends the records before it returns, if the reply allows it.
    pub(super) append: Box<dyn FnOnce(Result<A, ErrorCode>)>,
}

impl<A> std::fmt::Debug for AppendOnReply<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppendOnReply").field("partitions", &self.partitions).finish_non_exhaustive()
    }
}
