//! Fetches the topic with all schemas from its leader, whoever that is by now.

use coreline_client::leaders::{Leaders, trouble};
use coreline_client::record_reader::PARTITION_BYTES;
use coreline_client::{Outage, Trouble};
use coreline_connection::{FetchLimits, FetchedBatches, Positions};
use coreline_registry::access::TOPIC;
use std::collections::BTreeMap;
use std::time::Duration;

/// The pause before a leader is looked for again.
const PAUSE: Duration = Duration::from_millis(100);

/// See the [module](self).
pub(super) struct Reader {
    leaders: Leaders,
    outage: Outage,
}

impl Reader {
    pub(super) fn new(leaders: Leaders) -> Self {
        Self { leaders, outage: Outage::default() }
    }

    /// Returns the metadata, to look up the topic.
    pub(super) fn leaders(&mut self) -> &mut Leaders {
        &mut self.leaders
    }

    /// Returns how long no leader has answered.
    pub(super) fn outage(&self) -> Duration {
        self.outage.duration()
    }

    /// Fetches the batches from an offset on. Waits up to `wait` for the first one. Returns nothing while no leader answers.
    pub(super) fn fetch(&mut self, from: i64, wait: Duration) -> Result<Option<FetchedBatches>, String> {
        match self.ask_leader(from, wait) {
            Ok(fetched) => {
                self.outage.end();
                Ok(fetched)
            }
            Err(Trouble::Refused(_, why) | Trouble::Lasting(why)) => Err(why),
            Err(Trouble::Passing(why)) => {
                self.outage.note(&why);
                std::thread::sleep(PAUSE);
                // If the request fails, the next fetch shows whether the trouble has passed.
                let _ = self.leaders.refresh(Some(&[TOPIC]));
                Ok(None)
            }
        }
    }

    fn ask_leader(&mut self, from: i64, wait: Duration) -> Result<Option<FetchedBatches>, Trouble> {
        let leader = self.leaders.of(TOPIC, 0)?;
        let positions = Positions::from([(TOPIC.to_owned(), BTreeMap::from([(0, from)]))]);
        let limits = FetchLimits { wait, partition_bytes: PARTITION_BYTES };
        let fetched = self.leaders.call(leader, |client| {
            client.read_committed(true);
            client.fetch_batches(&positions, limits)
        });
        // A client that has used up its quota gets an answer without the partition.
        let found = fetched?.into_iter().next();
        match found.as_ref().map_or(0, |found| found.error_code) {
            0 => Ok(found),
            code => Err(trouble(&format!("{TOPIC}-0"), code)),
        }
    }
}
