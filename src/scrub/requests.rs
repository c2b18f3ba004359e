//! Verifies replicas on request, one after the other.

use crate::findings::Findings;
use crate::replicas::is_offline;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::scrub::{ScrubRequest, ScrubResponse};
use coreline_io::sync::Notify;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// The most findings in a response.
const FINDINGS_MAX: usize = 1000;
/// The most bytes of a finding's message.
const MESSAGE_BYTES_MAX: usize = 2000;

#[derive(Default)]
pub(crate) struct Requests {
    waiting: RefCell<BTreeSet<PartitionId>>,
    current: Cell<Option<PartitionId>>,
    added: Notify,
}

impl Requests {
    pub(crate) fn add(&self, ids: impl IntoIterator<Item = PartitionId>) {
        self.waiting.borrow_mut().extend(ids);
        self.added.notify_all();
    }

    pub(crate) async fn serve(&self, findings: &Findings) {
        loop {
            self.current.set(self.waiting.borrow_mut().pop_first());
            match self.current.get() {
                Some(id) => findings.check(id).await,
                None => self.added.notified().await,
            }
        }
    }

    pub(crate) async fn respond(&self, findings: &Findings, request: &ScrubRequest) -> ScrubResponse {
        let (image, mut response) = (findings.shard.image(), ScrubResponse::default());
        response.broker_epoch = image.last_epoch_of(findings.shard.node_id()).unwrap_or(-1);
        let has_partition = |topic: usize| usize::try_from(request.partition).ok().is_none_or(|index| index < topic);
        if !request.topic.is_empty()
            && !image.topic_or_trashed(&request.topic).is_some_and(|topic| has_partition(topic.partitions.len()))
        {
            response.error_code = ErrorCode::UnknownTopicOrPartition.code();
        }
        let is_named = |id: &PartitionId| request.partition < 0 || id.index.0 == request.partition;
        for id in findings.replicas(&request.topic).await.into_iter().filter(is_named) {
            if request.begin {
                self.add([id]);
            }
            response.replicas += 1;
            response.pending += i64::from(self.current.get() == Some(id) || self.waiting.borrow().contains(&id));
            let offline =
                is_offline(&findings.shard, id).then(|| "it cannot be verified: its disk is offline".to_owned());
            let found = offline.or_else(|| Some(findings.get(id)?.message.clone()));
            if let Some((found, topic)) = found.zip(image.topic_by_id(id.topic))
                && response.findings.len() < FINDINGS_MAX
            {
                let message = &found[..found.floor_char_boundary(MESSAGE_BYTES_MAX)];
                response.findings.push(((topic.name.to_string(), id.index.0), message.to_owned()));
            }
            findings.shard.runtime.yield_if_due().await;
        }
        response
    }
}
