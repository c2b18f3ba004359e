//! What the driver must know about a kind of coordinator: of groups or of transactions.

use crate::cores::messages::{CoordinatorMessage, Event as MeshEvent};
use coreline_cluster::controller::ClusterImage;
use coreline_config::BrokerConfig;
use coreline_coordinators::coordinator::{Client, Effects, InTransaction, Now, Token};
use coreline_coordinators::unreadable::Unreadable;
use coreline_formats::ids::{Offset, ProducerId};
use coreline_formats::protocol::ApiKey;
use coreline_shards::activity::Work;
use std::fmt::{self, Debug};
use std::sync::Arc;

/// A request to a coordinator, and the client that sends it.
pub(crate) type ClientRequest<K> = (Client, <K as Kind>::Request);

/// The effects of one step of a state machine.
pub(crate) type EffectsOf<K> = Effects<<K as Kind>::Response, <K as Kind>::Order>;

/// A step that needs nothing of its shard, so that a helper thread can run it.
pub(crate) type Detached<K> =
    Box<dyn FnOnce(&mut <K as Kind>::Machine, Now, <K as Kind>::Event, &mut EffectsOf<K>) + Send>;

/// Groups or transactions. Each shard has one value of each kind, which holds the view of the cluster that its state machines
/// use.
pub trait Kind: Sized + 'static {
    /// The state machine of one partition of the internal topic: all groups or transactional ids of that partition.
    type Machine: Send + 'static;
    /// A client's request.
    type Request: Debug + Send + 'static;
    /// The response to a request.
    type Response: Debug + Send + 'static;
    /// An action that a state machine orders, for example to write transaction markers. It is carried out once the
    /// records before it are committed, or in the same group commit.
    type Order: Send + 'static;
    /// The input of a state machine.
    type Event: Send + 'static;

    /// The internal topic.
    const TOPIC: &'static str;
    /// The name in log messages, and that of the command: `group`.
    const NAME: &'static str;

    /// Returns how many bytes a load reads from the log at a time.
    fn load_bytes(config: &BrokerConfig) -> usize;
    /// Creates an empty state machine. The seed is new each time; the epoch is the partition's leader epoch.
    fn machine(&self, seed: u64, leader_epoch: i32) -> Self::Machine;
    /// Returns the index of the newest metadata image that [`Kind::follow`] has seen.
    fn seen(&self) -> u64;
    /// Takes a newer metadata image. Returns the events for all state machines, or `None` if nothing has changed that
    /// the state machines or their placement depend on.
    fn follow(&self, image: &Arc<ClusterImage>) -> Option<Vec<Self::Event>>;
    /// Returns true if the log has the content of the event, too: a load reads it there.
    fn is_in_log(event: &Self::Event) -> bool;
    /// Copies an event, for each of several state machines.
    fn copy(event: &Self::Event) -> Self::Event;
    /// Applies a record of the log, in log order.
    fn replay(machine: &mut Self::Machine, record: Replayed<'_>);
    /// Returns the records that the load could not decode, and that are not discarded yet.
    fn unreadable(machine: &Self::Machine) -> &Unreadable;
    /// Completes a load, after the log is read to its end.
    fn loaded(&self, machine: &mut Self::Machine, now: Now, effects: &mut EffectsOf<Self>);
    /// Handles an event.
    fn step(&self, machine: &mut Self::Machine, now: Now, event: Self::Event, effects: &mut EffectsOf<Self>);
    /// Returns the same as [`Kind::step`] for a helper thread, and its name for the log, if the event may take long.
    fn detach(&self, _machine: &Self::Machine, _now: Now, _event: &Self::Event) -> Option<(Detached<Self>, Work)> {
        None
    }
    /// Returns the time at which the next tick is due, in monotonic milliseconds.
    fn next_deadline(machine: &Self::Machine) -> Option<i64>;

    /// Returns the group or transactional id whose state a request needs.
    fn id_of(request: &Self::Request) -> Option<&str>;
    /// Returns the transaction to which the records of a request belong; `None` for requests without such records.
    fn transaction(request: &Self::Request) -> Option<InTransaction>;
    /// Returns the request in an event, for a kind whose requests can wait behind a long step.
    fn request_in(_event: &Self::Event) -> Option<(Token, &Self::Request)> {
        None
    }
    /// Returns the API of a request whose work grows with a group or with the cluster. The log names it if it holds the core.
    fn costly_api(_request: &Self::Request) -> Option<ApiKey> {
        None
    }
    /// Returns true if a request tells that a member is alive. Hardly any of them adds records.
    fn is_heartbeat(request: &Self::Request) -> bool;
    /// Creates the event of a request.
    fn request(token: Token, client: Client, request: Self::Request) -> Self::Event;
    /// Creates the event that a client no longer waits for its response.
    fn cancelled(token: Token) -> Self::Event;
    /// Creates the event that a deadline has passed.
    fn tick() -> Self::Event;
    /// Wraps a message of this kind for the mesh.
    fn event(message: CoordinatorMessage<ClientRequest<Self>, Self::Response>) -> MeshEvent;
}

/// Names a request for the log, if it is [costly](Kind::costly_api).
pub(super) fn name_if_costly<K: Kind>(client: &Client, request: &K::Request) -> Option<Work> {
    let api = K::costly_api(request)?;
    let id = Arc::clone(&client.id);
    let host = Arc::clone(&client.host);
    Some(Arc::new(fmt::from_fn(move |f| write!(f, "a request {} of client {id:?} at {host}", api.name()))))
}

/// What a load reads from the log.
#[derive(Clone, Copy, Debug)]
pub enum Replayed<'a> {
    /// A record.
    Record {
        /// The key.
        key: &'a [u8],
        /// The value; `None` for a tombstone.
        value: Option<&'a [u8]>,
        /// The producer, if the record is part of a transaction. The record is valid only once the transaction is committed.
        producer_id: Option<ProducerId>,
        /// When the record was written, in wall-clock milliseconds.
        written_ms: i64,
    },
    /// An intact batch whose records cannot be read.
    UnreadableBatch {
        /// Its base offset.
        offset: Offset,
        /// What is wrong with it.
        why: &'a str,
    },
    /// The end of a producer's transaction.
    Marker {
        /// The producer.
        producer_id: ProducerId,
        /// Committed, not aborted.
        commit: bool,
    },
}
