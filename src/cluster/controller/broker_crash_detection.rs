//! When refused connections prove that the process of a broker has ended.
//!
//! A machine refuses connections to a port on which nobody listens. A firewall may do the same, so refusals count only
//! for a process that has accepted a connection from this node before; and heartbeats prove that it goes on. If one
//! comes after the proof, nothing is proved until the process accepts another connection: otherwise the broker would be
//! fenced again and again. A timeout proves nothing.

use std::time::Duration;

/// The number of refusals in a row that prove it.
const REFUSED_MIN: u32 = 3;

/// What one node knows of the connections to one broker. Times are those of the node's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// The epoch of the registration of the process that has accepted a connection last.
    accepted: Option<i64>,
    /// The number of refusals since, and when the first was.
    refused: Option<(u32, Duration)>,
}

impl Refusals {
    /// Notes that the process with this epoch has accepted a connection.
    pub fn accepted(&mut self, epoch: i64) {
        *self = Self { accepted: Some(epoch), refused: None };
    }

    /// Returns true if the process with this epoch has accepted a connection.
    pub fn has_accepted(&self, epoch: i64) -> bool {
        self.accepted == Some(epoch)
    }

    /// Notes that an attempt to connect has proved nothing.
    pub fn interrupt(&mut self) {
        self.refused = None;
    }

    /// Notes that a connection to the process with this epoch was refused. `heard` is the time of its last heartbeat.
    /// Returns true if the process has ended.
    pub fn refused(&mut self, epoch: i64, heard: Option<Duration>, now: Duration) -> bool {
        if !self.has_accepted(epoch) {
            return false;
        }
        let (count, since) = match self.refused {
            Some((count, since)) if heard.is_none_or(|heard| heard <= since) => (count + 1, since),
            Some((REFUSED_MIN.., _)) => {
                *self = Self::default();
                return false;
            }
            _ => (1, now),
        };
        self.refused = Some((count, since));
        count >= REFUSED_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Event {
        Accepted(i64),
        Nothing,
        /// A refusal, the time of the last heartbeat, and what follows.
        Refused(Option<u64>, bool),
    }

    #[test]
    fn only_refusals_in_a_row_after_an_accepted_connection_prove_the_end() {
        use Event::{Accepted, Nothing, Refused};
        let never = || Refused(None, false);
        // The events of the seconds 1, 2, …; the broker is registered with epoch 5.
        let table: [(&str, Vec<Event>); 7] = [
            ("a firewall", vec![never(), never(), never(), never()]),
            ("an earlier process", vec![Accepted(4), never(), never(), never()]),
            ("gone", vec![Accepted(5), Refused(Some(1), false), never(), Refused(None, true), Refused(Some(1), true)]),
            (
                "a firewall that came later",
                vec![Accepted(5), never(), never(), Refused(None, true), Refused(Some(5), false), never()],
            ),
            (
                "a timeout in between",
                vec![Accepted(5), never(), never(), Nothing, never(), never(), Refused(None, true)],
            ),
            ("a connection in between", vec![Accepted(5), never(), never(), Accepted(5), never(), never()]),
            (
                "a heartbeat since the first refusal",
                vec![Accepted(5), never(), never(), Refused(Some(3), false), never(), Refused(Some(3), true)],
            ),
        ];
        for (what, events) in table {
            let mut refusals = Refusals::default();
            for (second, event) in (1..).zip(events) {
                match event {
                    Accepted(epoch) => refusals.accepted(epoch),
                    Nothing => refusals.interrupt(),
                    Refused(heard, expected) => {
                        let proved = refusals.refused(5, heard.map(Duration::from_secs), Duration::from_secs(second));
                        assert_eq!(proved, expected, "{what}: second {second}");
                    }
                }
            }
        }
    }
}
