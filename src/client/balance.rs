//! Gives the balancer tasks, and asks what it is doing.

use super::each_node::NodeClient;
use super::in_words::{bytes, counted};
use super::{Admin, ClusterAccess, check_coreline};
use coreline_connection::host_port;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::protocol::balance::{
    Action, AlterBalanceRequest, DescribeBalanceRequest, DescribeBalanceResponse, MoveRow, Moves, Scope,
};
use kafka_protocol::protocol::Request;
use std::time::Duration;

/// A connection to any broker of a cluster. It outlasts the loss of that broker, and of the bootstrap servers.
#[derive(Debug)]
pub struct Balancer {
    /// The first one is asked.
    brokers: Vec<NodeClient>,
}

impl Balancer {
    /// Finds the brokers. The one that runs the balancer is asked if possible, because it
    /// knows which partitions have just moved.
    pub fn connect(access: &ClusterAccess) -> Result<Self, Error> {
        let mut all = Admin::new(&mut access.connect()?).describe_brokers()?.brokers;
        all.order_by_key(|broker| (broker.is_fenced, broker.broker_id.0));
        let nodes =
            all.iter().map(|b| NodeClient::new(b.broker_id.0, host_port(&b.host, b.port), access.options.clone()));
        Ok(Self { brokers: nodes.collect() })
    }

    /// Sends a request to one broker after the other, until one responds. All requests of the balancer may be repeated.
    fn call<Q: Request>(&mut self, request: &Q) -> Result<Q::Response, Error> {
        let mut first_error = None;
        for _ in 0..self.brokers.len() {
            match self.brokers[0].call(request) {
                Ok(response) => return Ok(response),
                Err(error) => drop(first_error.get_or_insert(error)),
            }
            self.brokers.rotate_left(1);
        }
        Err(first_error.unwrap_or_else(|| "the cluster has no brokers".into()))
    }

    /// Returns the brokers with rates over a window, the moves in progress, and a plan. `broker` is that of
    /// [`Scope::Decommission`].
    pub fn describe(&mut self, scope: Scope, broker: i32, window: Duration) -> Result<DescribeBalanceResponse, Error> {
        let window_ms = i32::try_from(window.as_millis()).unwrap_or(i32::MAX);
        let response = self.call(&DescribeBalanceRequest { scope: scope as i8, broker, window_ms })?;
        check_coreline(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// Asks for an action, or only checks it. Returns true if it has changed something.
    pub fn alter(&mut self, action: Action, broker: i32, validate_only: bool) -> Result<bool, Error> {
        let response = self.call(&AlterBalanceRequest { action: action as i8, broker, validate_only })?;
        check_coreline(response.error_code, response.error_message.as_deref()).map(|()| response.has_changed)
    }
}

/// Returns how long `bytes` take at a rate per second; `None` while nothing is being copied.
pub fn time_left(bytes: i64, rate: i64) -> Option<Duration> {
    (rate > 0).then(|| Duration::from_secs(bytes.max(0).unsigned_abs().div_ceil(rate.unsigned_abs())))
}

/// Formats an estimate: `40 s`, `12 min` or `3.5 h`.
pub fn time_in_words(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{:.1} h", seconds as f64 / 3600.0),
    }
}

/// Formats the size of some moves: `3 moves, 1.20 GiB to copy`.
pub fn moves_in_words(moves: &Moves) -> String {
    format!("{}, {} to copy", counted(moves.count, "move"), bytes(moves.bytes.unsigned_abs()))
}

/// Describes what the balancer has left to do; `None` if that is nothing.
pub fn progress_in_words(state: &DescribeBalanceResponse) -> Option<String> {
    let (moving, planned) = (&state.moving, &state.planned);
    let left = moving.bytes + planned.bytes;
    let time = time_left(left, moving.rate).map(|time| format!(", about {} left", time_in_words(time)));
    (moving.count + planned.count > 0).then(|| {
        let (in_progress, size) = (counted(moving.count, "move"), bytes(left.unsigned_abs()));
        format!("{in_progress} in progress, {} waiting, {size} to copy{}", planned.count, time.unwrap_or_default())
    })
}

/// Returns the partition of a move, its brokers before and afterwards, its bytes, its time left and its reason.
pub fn move_in_words(row: &MoveRow) -> [String; 6] {
    let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let to = if row.from == row.to { "another disk".to_owned() } else { list(&row.to) };
    let time = time_left(row.bytes, row.rate).map_or_else(|| "-".to_owned(), time_in_words);
    let name = format!("{}-{}", row.topic, row.partition);
    [name, list(&row.from), to, bytes(row.bytes.unsigned_abs()), time, row.reason.clone()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_includes_the_moves_that_wait() {
        let moves = |count, mib: i64, rate| Moves { count, bytes: mib << 20, rate, listed: Vec::new() };
        let words =
            |moving, planned| progress_in_words(&DescribeBalanceResponse { moving, planned, ..Default::default() });
        let expected = "2 moves in progress, 5 waiting, 600 MiB to copy";
        assert_eq!(words(moves(2, 100, 1 << 20), moves(5, 500, 0)), Some(format!("{expected}, about 10 min left")));
        assert_eq!(words(moves(2, 100, 0), moves(5, 500, 0)).as_deref(), Some(expected));
        assert_eq!(words(Moves::default(), Moves::default()), None);
    }
}
