//! DescribeBalance and AlterBalance, APIs of Coreline's own: what `coreline cluster balance` and `coreline broker` send.
//! Each message consists of its fields in the order in which they are declared here.

use super::own_api_codec::{encoded_as_fields, own_api};

pub use super::own_api_codec::Appended;

/// The most moves in each list of a response. The totals count all.
pub(crate) const LISTED_MOVES_MAX: usize = 10_000;

/// Which plan a [`DescribeBalanceRequest`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// What the balancer has left to do.
    Current = 0,
    /// What it would do with `coreline.cluster.balance=on`.
    Automatic = 1,
    /// What it would do after [`Action::Balance`].
    Balance = 2,
    /// What it would do after [`Action::Decommission`].
    Decommission = 3,
}

impl Scope {
    /// Returns the scope with this number.
    pub fn from_wire(number: i8) -> Option<Self> {
        [Self::Current, Self::Automatic, Self::Balance, Self::Decommission].into_iter().find(|s| *s as i8 == number)
    }
}

/// Asks for the brokers, the moves in progress and a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeBalanceRequest {
    /// The number of a [`Scope`].
    pub scope: i8,
    /// The broker of [`Scope::Decommission`].
    pub broker: i32,
    /// How long to measure rates, in milliseconds. With 0, all rates are 0.
    pub window_ms: i32,
}

/// The state of the balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeBalanceResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// True with `coreline.cluster.balance=on`.
    pub is_automatic: bool,
    /// True during a balancing run.
    pub is_running: bool,
    /// The registered brokers, and unregistered ones that are still listed as replicas.
    pub brokers: Vec<BrokerRow>,
    /// The reassignments in progress, those of operators included, and moves between disks.
    pub moving: Moves,
    /// The moves that have not started.
    pub planned: Moves,
    /// The number of partitions whose preferred leader could lead, but does not.
    pub displaced_leaders: i64,
    /// Why the plan has no moves that only improve the balance; `None` if it may have them.
    pub paused: Option<String>,
    /// Why replicas that have to move cannot.
    pub obstacles: Vec<String>,
    /// The last decisions, the oldest first: milliseconds since the Unix epoch, and what was decided.
    pub decisions: Vec<(i64, String)>,
    /// What the reassignments in `moving` wait for, in the same order, in words that follow "waits for". Moves between disks
    /// come after them, and have no entry.
    pub waits: Appended<Vec<String>>,
}

/// One broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerRow {
    /// Its node id.
    pub id: i32,
    /// Its rack.
    pub rack: Option<String>,
    /// `active`, `fenced` or `unregistered`.
    pub state: String,
    /// `maintenance`, `decommissioning`, `unstable`, or none.
    pub mode: Option<String>,
    /// True if it is a voter of the controller quorum.
    pub is_voter: bool,
    /// True if it has reported the bytes and rates below. Otherwise they are 0.
    pub has_reported: bool,
    /// The number of its replicas.
    pub replicas: i64,
    /// The number of partitions that it leads.
    pub leaders: i64,
    /// The size of its logs.
    pub bytes: i64,
    /// The free space of its log directories.
    pub free_bytes: i64,
    /// Bytes per second from producers.
    pub bytes_in: i64,
    /// Bytes per second to consumers.
    pub bytes_out: i64,
}

/// Some moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Their number.
    pub count: i64,
    /// The bytes that remain to be copied.
    pub bytes: i64,
    /// How fast that number is falling, per second.
    pub rate: i64,
    /// The first [`LISTED_MOVES_MAX`] of them.
    pub listed: Vec<MoveRow>,
}

impl Moves {
    /// Adds a move.
    pub fn add(&mut self, row: MoveRow) {
        self.count += 1;
        self.bytes += row.bytes;
        self.rate += row.rate;
        if self.listed.len() < LISTED_MOVES_MAX {
            self.listed.push(row);
        }
    }
}

/// One move. If `from` and `to` are the same broker, the replica moves between the disks of that broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveRow {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The replicas before.
    pub from: Vec<i32>,
    /// The replicas afterwards.
    pub to: Vec<i32>,
    /// Why, in words that follow "because".
    pub reason: String,
    /// The bytes that remain to be copied.
    pub bytes: i64,
    /// How fast that number is falling, per second.
    pub rate: i64,
}

/// What an [`AlterBalanceRequest`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Begin a balancing run.
    Balance = 0,
    /// Cancel it.
    CancelBalance = 1,
    /// Decommission a broker.
    Decommission = 2,
    /// Cancel that, or let a decommissioned broker join again.
    CancelDecommission = 3,
    /// Begin the maintenance of a broker.
    BeginMaintenance = 4,
    /// End it.
    EndMaintenance = 5,
    /// Decommission a node id, even if no broker has ever registered with it.
    DecommissionUnknown = 6,
}

impl Action {
    /// Returns the action with this number.
    pub fn from_wire(number: i8) -> Option<Self> {
        use Action::*;
        let all = [Balance, CancelBalance, Decommission, CancelDecommission, BeginMaintenance, EndMaintenance];
        all.into_iter().chain([DecommissionUnknown]).find(|action| *action as i8 == number)
    }
}

/// Gives the balancer a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AlterBalanceRequest {
    /// The number of an [`Action`].
    pub action: i8,
    /// The broker, for actions that have one.
    pub broker: i32,
    /// Check the request without carrying it out.
    pub validate_only: bool,
}

/// The result of an [`AlterBalanceRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterBalanceResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The reason for an error.
    pub error_message: Option<String>,
    /// False if the request has found its result in place, or was only validated.
    pub has_changed: bool,
}

encoded_as_fields!(DescribeBalanceRequest { scope, broker, window_ms });
encoded_as_fields!(DescribeBalanceResponse {
    error_code,
    error_message,
    is_automatic,
    is_running,
    brokers,
    moving,
    planned,
    displaced_leaders,
    paused,
    obstacles,
    decisions,
    waits
});
encoded_as_fields!(BrokerRow {
    id,
    rack,
    state,
    mode,
    is_voter,
    has_reported,
    replicas,
    leaders,
    bytes,
    free_bytes,
    bytes_in,
    bytes_out
});
encoded_as_fields!(Moves { count, bytes, rate, listed });
encoded_as_fields!(MoveRow { topic, partition, from, to, reason, bytes, rate });
own_api!(DescribeBalance: DescribeBalanceRequest => DescribeBalanceResponse);
encoded_as_fields!(AlterBalanceRequest { action, broker, validate_only });
encoded_as_fields!(AlterBalanceResponse { error_code, error_message, has_changed });
own_api!(AlterBalance: AlterBalanceRequest => AlterBalanceResponse);
