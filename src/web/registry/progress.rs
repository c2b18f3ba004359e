//! How far the topic with all schemas is read, and who waits for more.

use super::change::Epoch;
use coreline_formats::log::local_schema_logs::LocalLog;
use coreline_formats::{Error, failure};
use coreline_registry::Log;
use flume::{Receiver, Sender, bounded};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use uuid::Uuid;

/// Changes that are remembered, to recognise one whose answer was lost.
const CHANGES_MAX: usize = 64;

/// A place in a topic. The topic may be deleted and made again: then another one begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub log: Log,
    pub name: String,
    /// The id of the topic, and its number of partitions.
    pub topic: (Uuid, usize),
    /// The offset after the last record.
    pub next: i64,
    /// The leader epoch of the last batch that was applied, and the offset after it.
    pub last_batch: Option<(i32, i64)>,
}

/// A place in each topic of the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// In the order of their logs.
    pub places: Vec<Place>,
    /// This cluster's local log, if there is any local log. It may be still to be created.
    pub own: Option<LocalLog>,
}

impl Position {
    /// Returns `None` if the topic does not exist.
    pub(super) fn of(&mut self, log: Log) -> Option<&mut Place> {
        self.places.iter_mut().find(|place| place.log == log)
    }

    /// Returns the log that takes changes. Beside any local log, changes of `_schemas` might be hidden.
    pub(super) fn written(&self) -> Log {
        if self.own.is_some() { Log::Local } else { Log::Main }
    }

    /// Returns true if both have the same topics.
    pub(super) fn is_comparable(&self, other: &Self) -> bool {
        self.places
            .iter()
            .map(|place| (place.log, place.topic))
            .eq(other.places.iter().map(|place| (place.log, place.topic)))
    }

    /// Checks that the records of each topic have one order.
    pub(super) fn check(&self) -> Result<(), Error> {
        let wrong = self.places.iter().find(|place| place.topic.1 != 1);
        wrong.map_or(Ok(()), |place| Err(failure!("{} has {} partitions, expected 1", place.name, place.topic.1)))
    }
}

/// Who has written the records of the log that takes changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Writers {
    /// The epoch of the newest record.
    newest: Option<Epoch>,
    /// The epochs of the newest records that change something, each with their number; the oldest first.
    changes: VecDeque<(Epoch, usize)>,
}

impl Writers {
    /// Notes the next record.
    pub(super) fn note(&mut self, epoch: Epoch, is_change: bool) {
        self.newest = Some(epoch);
        if !is_change {
            return;
        }
        if let Some((_, count)) = self.changes.back_mut().filter(|(newest, _)| *newest == epoch) {
            *count += 1;
            return;
        }
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back((epoch, 1));
    }

    /// Returns the epoch of the newest record.
    pub(super) fn newest(&self) -> Option<Epoch> {
        self.newest
    }

    /// Returns how many records that change something were written in this epoch, if that was a short while ago.
    pub(super) fn changes_in(&self, epoch: Epoch) -> usize {
        self.changes.iter().find(|(known, _)| *known == epoch).map_or(0, |(_, count)| *count)
    }
}

#[derive(Debug, Default)]
struct Reading {
    /// Everything before this place is applied. `None` until that includes what was there at the beginning.
    at: Option<Position>,
    writers: Writers,
    /// Why the topic cannot be read now.
    trouble: Option<String>,
    /// Who waits, and for what. `None` waits for the beginning.
    waiting: Vec<(Option<Position>, Sender<()>)>,
}

impl Reading {
    fn has_reached(&self, goal: Option<&Position>) -> bool {
        match (&self.at, goal) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(at), Some(goal)) => {
                at.is_comparable(goal) && at.places.iter().zip(&goal.places).all(|(at, goal)| at.next >= goal.next)
            }
        }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Progress(Mutex<Reading>);

impl Progress {
    fn lock(&self) -> MutexGuard<'_, Reading> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that everything before `at` is applied, and tells those who wait for it.
    pub(super) fn advance(&self, at: Position, writers: Writers) {
        let mut reading = self.lock();
        (reading.at, reading.writers, reading.trouble) = (Some(at), writers, None);
        let waiting = std::mem::take(&mut reading.waiting);
        for (goal, done) in waiting {
            if reading.has_reached(goal.as_ref()) {
                // There is room for one message. Whoever has waited may have given up.
                let _ = done.try_send(());
            } else if !done.is_disconnected() {
                reading.waiting.push((goal, done));
            }
        }
    }

    /// Notes why nothing more can be read.
    pub(super) fn note_trouble(&self, why: String) {
        self.lock().trouble = Some(why);
    }

    /// Returns what gets a message once everything before `goal` is applied; with `None`, once anything can be answered.
    pub(super) fn when(&self, goal: Option<Position>) -> Receiver<()> {
        let (done, when_done) = bounded(1);
        let mut reading = self.lock();
        if reading.has_reached(goal.as_ref()) {
            let _ = done.try_send(());
        } else {
            reading.waiting.retain(|(_, done)| !done.is_disconnected());
            reading.waiting.push((goal, done));
        }
        when_done
    }

    /// Returns true if somebody waits for a place in another topic than those that are being read.
    pub(super) fn is_other_topic_awaited(&self) -> bool {
        let reading = self.lock();
        let mut goals =
            reading.waiting.iter().filter(|(_, done)| !done.is_disconnected()).filter_map(|(goal, _)| goal.as_ref());
        goals.any(|goal| reading.at.as_ref().is_some_and(|at| !at.is_comparable(goal)))
    }

    /// Returns how far the topic is applied; `None` while the beginning is read.
    pub(super) fn position(&self) -> Option<Position> {
        self.lock().at.clone()
    }

    /// Returns who has written what is applied.
    pub(super) fn writers(&self) -> Writers {
        self.lock().writers.clone()
    }

    /// Returns true if the topic cannot be read now.
    pub(super) fn has_trouble(&self) -> bool {
        self.lock().trouble.is_some()
    }

    /// Says why there are no answers yet.
    pub(super) fn why_not_yet(&self) -> String {
        let why = self.lock().trouble.clone();
        why.unwrap_or_else(|| "the schemas are still loading: try again shortly".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(topic: u128, next: i64) -> Position {
        Position {
            places: vec![Place {
                log: Log::Main,
                name: String::new(),
                topic: (Uuid::from_u128(topic), 1),
                next,
                last_batch: None,
            }],
            own: None,
        }
    }

    #[test]
    fn whoever_waits_is_told_once_the_place_is_reached() {
        let progress = Progress::default();
        let goals = [None, Some(at(1, 3)), Some(at(1, 5)), Some(at(2, 1))];
        let waiting = goals.map(|goal| progress.when(goal));
        let told = || waiting.each_ref().map(|when| when.try_recv().is_ok());
        assert_eq!(told(), [false; 4]);
        progress.advance(at(1, 4), Writers::default());
        assert_eq!(told(), [true, true, false, false]);
        assert!(progress.when(Some(at(1, 4))).try_recv().is_ok(), "it is there already");
        progress.advance(at(2, 1), Writers::default());
        assert_eq!(
            told(),
            [false, false, false, true],
            "the topic was made again, so nobody gets further in the old one"
        );
    }

    #[test]
    fn a_place_in_the_local_log_is_not_reached_without_it() {
        let progress = Progress::default();
        let with_local = |next| Position { places: [at(2, next).places, at(1, 4).places].concat(), own: None };
        progress.advance(at(1, 4), Writers::default());
        let waiting = progress.when(Some(with_local(2)));
        assert!(progress.is_other_topic_awaited());
        progress.advance(with_local(1), Writers::default());
        assert!(waiting.is_empty() && !progress.is_other_topic_awaited());
        progress.advance(with_local(2), Writers::default());
        assert!(waiting.try_recv().is_ok());
    }

    #[test]
    fn those_who_gave_up_are_forgotten() {
        let progress = Progress::default();
        (0..100).for_each(|next| drop(progress.when(Some(at(1, next)))));
        assert!(progress.lock().waiting.len() <= 1);
    }

    #[test]
    fn the_reason_is_told_until_it_has_passed() {
        let progress = Progress::default();
        assert!(progress.why_not_yet().contains("still loading"));
        assert!(!progress.has_trouble(), "that only takes its time");
        progress.note_trouble("no broker answers".to_owned());
        assert!(progress.has_trouble());
        assert_eq!(progress.why_not_yet(), "no broker answers");
        progress.advance(Position::default(), Writers::default());
        assert_ne!(progress.why_not_yet(), "no broker answers");
    }

    #[test]
    fn only_changes_are_recognised() {
        let (mut writers, epoch) = (Writers::default(), |number| Epoch { producer: 1, number });
        (0..2).for_each(|_| writers.note(epoch(1), true));
        writers.note(epoch(2), false);
        let known = [1, 2].map(|number| writers.changes_in(epoch(number)));
        assert_eq!((known, writers.newest()), ([2, 0], Some(epoch(2))));
        (3..200).for_each(|number| writers.note(epoch(number), true));
        assert!(writers.changes_in(epoch(1)) == 0 && writers.changes.len() == CHANGES_MAX);
    }
}
