//! Sets of tasks.

use coreline_formats::cold::Order;
use coreline_formats::protocol::streams_group::{Assignment, TaskIds};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A subtopology, and partitions with their values.
type Part<T> = (Arc<str>, Vec<(i32, T)>);

/// A set of tasks, each with a value. Subtopologies are ordered by id and have at least one task; partitions ascend.
/// Operations look up each subtopology once, so they compare hardly any strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Tasks<T = ()>(Vec<Part<T>>);

impl<T: Copy> Tasks<T> {
    /// Creates a set from tasks in any order. Of duplicates, the first is kept.
    pub(super) fn from_parts(parts: impl IntoIterator<Item = Part<T>>) -> Self {
        let mut all: BTreeMap<Arc<str>, Vec<(i32, T)>> = BTreeMap::new();
        for (subtopology, mut tasks) in parts.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
            all.entry(subtopology).or_default().append(&mut tasks);
        }
        for tasks in all.values_mut() {
            tasks.order_by_key(|(partition, _)| *partition);
            tasks.dedup_by_key(|(partition, _)| *partition);
        }
        Self(all.into_iter().collect())
    }

    /// Adds a task that follows all others.
    pub(super) fn push(&mut self, subtopology: &Arc<str>, partition: i32, value: T) {
        match self.0.last_mut() {
            Some((last, tasks)) if last == subtopology => tasks.push((partition, value)),
            _ => self.0.push((subtopology.clone(), vec![(partition, value)])),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.iter().map(|(_, tasks)| tasks.len()).sum()
    }

    /// The subtopologies with their tasks.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&Arc<str>, &[(i32, T)])> {
        self.0.iter().map(|(subtopology, tasks)| (subtopology, tasks.as_slice()))
    }

    fn of(&self, subtopology: &str) -> &[(i32, T)] {
        self.0.binary_search_by(|(id, _)| (**id).cmp(subtopology)).map_or(&[], |at| &self.0[at].1)
    }

    /// The value of a task.
    pub(super) fn get(&self, subtopology: &str, partition: i32) -> Option<T> {
        let tasks = self.of(subtopology);
        tasks.binary_search_by_key(&partition, |(partition, _)| *partition).ok().map(|at| tasks[at].1)
    }

    fn select<U: Copy>(&self, other: &Tasks<U>, contained: bool) -> Self {
        let mut rest = &other.0[..];
        let parts = self.0.iter().filter_map(|(subtopology, tasks)| {
            // Both sets are ordered, and often have the same subtopologies.
            if rest.first().is_some_and(|(id, _)| !Arc::ptr_eq(id, subtopology)) {
                rest = &rest[rest.partition_point(|(id, _)| id < subtopology)..];
            }
            let mut others = &[][..];
            if let [(id, found), behind @ ..] = rest
                && (Arc::ptr_eq(id, subtopology) || id == subtopology)
            {
                (others, rest) = (found, behind);
            }
            let is_in = |partition: &i32| others.binary_search_by_key(partition, |(other, _)| *other).is_ok();
            let kept: Vec<_> = tasks.iter().filter(|(partition, _)| is_in(partition) == contained).copied().collect();
            (!kept.is_empty()).then(|| (subtopology.clone(), kept))
        });
        Self(parts.collect())
    }

    /// The tasks that `other` has, too.
    pub(super) fn and<U: Copy>(&self, other: &Tasks<U>) -> Self {
        self.select(other, true)
    }

    /// The tasks that `other` lacks.
    pub(super) fn minus<U: Copy>(&self, other: &Tasks<U>) -> Self {
        self.select(other, false)
    }

    /// The tasks of all sets.
    pub(super) fn union(sets: impl IntoIterator<Item = Self>) -> Self {
        Self::from_parts(sets.into_iter().flat_map(|set| set.0))
    }

    /// The same tasks, all with this value.
    pub(super) fn with<U: Copy>(&self, value: U) -> Tasks<U> {
        let of = |tasks: &[(i32, T)]| tasks.iter().map(|(partition, _)| (*partition, value)).collect();
        Tasks(self.parts().map(|(subtopology, tasks)| (subtopology.clone(), of(tasks))).collect())
    }

    /// The tasks as messages and records have them.
    pub(super) fn ids(&self) -> Vec<TaskIds> {
        let of = |(subtopology, tasks): (&Arc<str>, &[(i32, T)])| TaskIds {
            subtopology_id: subtopology.clone(),
            partitions: tasks.iter().map(|(partition, _)| *partition).collect(),
        };
        self.parts().map(of).collect()
    }
}

impl Tasks {
    pub(super) fn from_ids<'a>(ids: impl IntoIterator<Item = &'a TaskIds>) -> Self {
        let of = |ids: &TaskIds| (ids.subtopology_id.clone(), ids.partitions.iter().map(|p| (*p, ())).collect());
        Self::from_parts(ids.into_iter().map(of))
    }
}

/// Active and standby tasks. Warm-up tasks are never assigned; those that Kafka has assigned count as standby tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Roles<T = ()> {
    pub(super) active: Tasks<T>,
    pub(super) standby: Tasks,
}

impl<T: Copy> Roles<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    /// The tasks as messages and records have them.
    pub(super) fn assignment(&self) -> Assignment {
        Assignment { active_tasks: self.active.ids(), standby_tasks: self.standby.ids(), warmup_tasks: Vec::new() }
    }

    /// The tasks without their values.
    pub(super) fn plain(&self) -> Roles {
        Roles { active: self.active.with(()), standby: self.standby.clone() }
    }
}

impl Roles {
    pub(super) fn from_ids(active: &[TaskIds], standby: &[TaskIds], warmup: &[TaskIds]) -> Self {
        Self { active: Tasks::from_ids(active), standby: Tasks::from_ids(standby.iter().chain(warmup)) }
    }
}
