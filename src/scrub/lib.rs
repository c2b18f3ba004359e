//! The scrubber verifies all replicas of a broker, so that corruption is found while another replica still has the records.
//!
//! One shard drives it for the whole node, so a partition that moves between cores or disks is not missed.
//!
//! | module | purpose |
//! | --- | --- |
//! | `pass` | goes slowly through all replicas, once in each interval |
//! | `requests` | verifies replicas at once, for an operator or another broker |
//! | `repair` | decides when a corrupt replica is fetched again |
//! | `findings` | verifies one replica, and remembers those that are not whole |
//! | `checkpoint` | what the next process needs to continue |

mod checkpoint;
mod findings;
mod pass;
mod repair;
mod requests;

use checkpoint::Checkpoint;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::scrub::{ScrubRequest, ScrubResponse};
use coreline_host::{Host, Metrics};
use coreline_monitoring::metrics::{Family, Page};
use coreline_store::{ReadError, Verified, VerifyFrom};
use findings::Findings;
use futures_util::future::join3;
use requests::Requests;
use std::rc::Rc;

/// What the scrubber needs of the replicas of a broker, on any of its shards.
pub trait ScrubHost: Host {
    /// See [`coreline_store::PartitionLog::verify`].
    fn verify(&self, id: PartitionId, from: VerifyFrom) -> impl Future<Output = Result<Verified, ReadError>>;

    /// See [`coreline_store::PartitionLog::report_corruption`].
    fn report_corruption(&self, id: PartitionId, offset: i64) -> impl Future<Output = ()>;

    /// Returns true if the disk of a replica is offline.
    fn is_offline(&self, id: PartitionId) -> bool;

    /// Returns the bytes of a replica on the disk; 0 if they are unknown.
    fn local_bytes(&self, id: PartitionId) -> impl Future<Output = u64>;
}

/// The scrubber of a node.
pub struct Scrubber<H> {
    findings: Findings<H>,
    requests: Requests,
}

impl<H> std::fmt::Debug for Scrubber<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scrubber").finish_non_exhaustive()
    }
}

impl<H: ScrubHost> Scrubber<H> {
    /// Creates a scrubber that does nothing until it [runs](Self::run).
    pub fn new(host: Rc<H>) -> Self {
        Self { findings: Findings::new(host, Checkpoint::new()), requests: Requests::default() }
    }

    /// Never returns.
    pub async fn run(&self) {
        let findings = &self.findings;
        self.requests.add(findings.checkpoint.load(&*findings.host).await.suspects);
        join3(pass::run(findings), self.requests.serve(findings), repair::run(findings)).await;
    }

    /// Answers an authorized request.
    pub async fn respond(&self, request: &ScrubRequest) -> ScrubResponse {
        self.requests.respond(&self.findings, request).await
    }

    /// Returns its metrics.
    pub fn metrics(&self) -> impl Metrics {
        Counts { bytes: self.findings.bytes.get(), corrupt: self.findings.ids().len() as u64 }
    }
}

#[derive(Debug)]
struct Counts {
    bytes: u64,
    corrupt: u64,
}

impl Metrics for Counts {
    fn write(page: &mut Page, shards: &[&Self]) {
        page.whole(Family::ScrubbedBytes, &[], shards.iter().map(|counts| counts.bytes).sum());
        page.whole(Family::CorruptReplicas, &[], shards.iter().map(|counts| counts.corrupt).sum());
    }
}
