//! Positions where readers of a log stopped. The next read from there needs no index.

use serde::{Deserialize, Serialize};

/// Where a sequential reader continues: the batch that holds `offset` begins at `position` of `segment`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Hint {
    pub(crate) segment: i64,
    pub(crate) offset: i64,
    pub(crate) position: u64,
}

/// The last few places where readers stopped. Takes no room in the logs that nobody reads from the disk: most of them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Hints(Option<Box<Places>>);

#[derive(Debug, Default, Serialize, Deserialize)]
struct Places {
    places: [Option<Hint>; 3],
    next: usize,
}

impl Hints {
    pub(crate) fn find(&self, segment: i64, offset: i64) -> Option<u64> {
        let mut known = self.0.as_ref()?.places.iter().flatten();
        known.find(|h| h.segment == segment && h.offset == offset).map(|h| h.position)
    }

    pub(crate) fn add(&mut self, hint: Hint) {
        let Places { places, next } = &mut **self.0.get_or_insert_default();
        places[*next] = Some(hint);
        *next = (*next + 1) % places.len();
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}
