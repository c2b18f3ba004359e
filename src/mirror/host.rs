//! What mirrors need of the broker that runs them, beyond what every feature gets.

use coreline_config::Endpoint;
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::protocol::source_versions::SourceVersions;
use coreline_host::{LogHost, NoResponse};
use coreline_io::Monotonic;
use coreline_security::settings::ClientSecurity;
use coreline_store::{AppendError, Appended, MirroredBatches, ProducerInfo, ReadError};
use kafka_protocol::protocol::Request as Api;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A shard that runs mirrors.
pub trait MirrorHost: LogHost {
    /// The connections of the shard to one source.
    type Connections: Connections;

    /// Creates an empty set of connections to another cluster.
    fn connections(&self, security: ClientSecurity, client_id: String) -> Self::Connections;

    /// Returns the way to the schema registry of this node.
    fn schemas(&self) -> KnownSchemas;

    /// Returns true while a partition moves to another shard. Nothing may be written to it then.
    fn is_moving(&self, id: PartitionId) -> bool;

    /// Returns false while a new leader does not know how far consumers could read before its epoch.
    fn is_end_known(&self, id: PartitionId) -> bool;

    /// Begins to load a log.
    fn start_load(&self, id: PartitionId);

    /// Returns the producers that a log knows.
    fn producers(&self, id: PartitionId) -> impl Future<Output = Result<Vec<ProducerInfo>, ReadError>>;

    /// Appends batches with their own offsets, before it returns. The result waits until they are durable on this broker.
    fn append(
        &self,
        id: PartitionId,
        batches: MirroredBatches,
        now_ms: i64,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<Self>;

    /// Moves the start of a log, and returns the new one.
    fn delete_records(&self, id: PartitionId, to: Offset) -> impl Future<Output = Result<Offset, ReadError>>;

    /// Copies the end of a log to a directory of its own. Returns that, and the offsets in it.
    fn set_aside(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        from: Offset,
    ) -> impl Future<Output = Result<(PathBuf, Range<Offset>), ReadError>>;

    /// Removes the end of a log that this shard leads.
    fn rewind(&self, id: PartitionId, epoch: LeaderEpoch, to: Offset) -> impl Future<Output = Result<(), ReadError>>;

    /// Creates `__consumer_offsets`, unless it exists.
    fn create_offsets_topic(&self) -> impl Future<Output = Result<(), ErrorCode>>;

    /// Returns true if this broker is the coordinator of a group.
    fn coordinates(&self, group: &str) -> bool;

    /// Asks all group coordinators of this broker, in steps. `take` returns the group after which the next step begins.
    fn list_groups(
        &self,
        client: &Client,
        step: impl Fn(Option<Arc<str>>) -> Request,
        take: impl FnMut(Response) -> Option<Arc<str>>,
    ) -> impl Future<Output = Result<(), ErrorCode>>;
}

/// Connections to the brokers of another cluster, whose responses are checked before they are decoded.
pub trait Connections: 'static {
    /// A connection that its user does not share.
    type Own: Connection;

    /// Returns the versions that a broker has offered on the shared connection to it, which is opened if necessary.
    fn versions(
        &self,
        to: &Endpoint,
        timeout: Duration,
    ) -> impl Future<Output = Result<Rc<SourceVersions>, NoResponse>>;

    /// Sends a request on the shared connection to a broker.
    fn call<Q: Api>(
        &self,
        to: &Endpoint,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> impl Future<Output = Result<Q::Response, NoResponse>>;

    /// Opens a connection for one user.
    fn open(&self, to: &Endpoint, timeout: Duration) -> impl Future<Output = Result<Self::Own, NoResponse>>;
}

/// The connection of a fetcher.
pub trait Connection: 'static {
    /// Returns the versions that the broker has offered on this connection.
    fn versions(&self) -> Rc<SourceVersions>;

    /// Sends a request. The connection is closed after `timeout`, and at a response of more than `bytes_max`.
    fn fetch<Q: Api>(
        &self,
        version: i16,
        request: &Q,
        timeout: Duration,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Q::Response, FetchFailure>>;

    /// Returns true if the connection is open, and the broker will soon close it unless the client authenticates again.
    fn needs_new_login(&self) -> bool;
}

/// Why a fetch has no response.
#[derive(Debug)]
pub struct FetchFailure {
    /// What has happened.
    pub error: NoResponse,
    /// When the source last sent something.
    pub last_heard: Monotonic,
    /// True if the response was above the limit.
    pub is_oversize: bool,
}
