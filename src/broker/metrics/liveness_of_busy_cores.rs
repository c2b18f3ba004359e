//! Tells a busy core from a stopped one for the liveness check. A restart does not help against a costly request: its client
//! would send it to the next node.
//!
//! The cores are listed for the whole process, because the HTTP side has to ask while core 0 does not respond. Simulated
//! nodes list none.

use coreline_shards::ShardId;
use coreline_shards::activity::Activity;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A core that has computed for this long without a response is taken for stuck in a loop.
const BUSY_MAX: Duration = Duration::from_secs(300);

static CORES: Mutex<BTreeMap<ShardId, Core>> = Mutex::new(BTreeMap::new());

struct Core {
    activity: Activity,
    /// Its processor time when it first missed a check; `None` if it has responded since.
    silent_since: Option<Duration>,
}

fn cores() -> MutexGuard<'static, BTreeMap<ShardId, Core>> {
    CORES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lists the thread of a core.
pub fn register(core: ShardId, activity: Activity) {
    cores().insert(core, Core { activity, silent_since: None });
}

/// Notes that the cores for which `has_responded` is true have passed a check.
pub(super) fn note_responses(has_responded: impl Fn(ShardId) -> bool) {
    cores().iter_mut().filter(|(id, _)| has_responded(**id)).for_each(|(_, core)| core.silent_since = None);
}

/// A core that has missed a check, and its processor time at that moment.
#[derive(Debug)]
pub struct SilentCore {
    id: ShardId,
    cpu_time: Duration,
}

impl SilentCore {
    /// Begins to watch a core. Returns `None` if its processor time is unknown, so that it counts as stopped.
    pub fn watch(id: ShardId) -> Option<Self> {
        let mut cores = cores();
        let core = cores.get_mut(&id)?;
        let cpu_time = core.activity.look().0?;
        core.silent_since.get_or_insert(cpu_time);
        Some(Self { id, cpu_time })
    }

    /// Does the same for core 0.
    pub fn watch_first() -> Option<Self> {
        Self::watch(ShardId(0))
    }

    /// Says what the core is busy with, if it has run since [`Self::watch`]. The clock of a core ticks every 10 ms.
    pub fn busy_with(&self) -> Option<String> {
        let cores = cores();
        let core = cores.get(&self.id)?;
        let (cpu_time, work) = core.activity.look();
        let silent_since = core.silent_since.unwrap_or(self.cpu_time);
        cpu_time.filter(|now| *now > self.cpu_time && now.saturating_sub(silent_since) < BUSY_MAX)?;
        Some(format!("core {} is busy{}", self.id, work.map(|work| format!(" with {work}")).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_shards::activity::{Work, step};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[test]
    fn a_core_that_runs_is_busy_but_not_for_ever() {
        let (id, seconds) = (ShardId(60_000), Arc::new(AtomicU64::new(7)));
        assert!(SilentCore::watch(id).is_none());
        let clock = Arc::clone(&seconds);
        Activity::own().set_cpu_clock(Some(Arc::new(move || Some(Duration::from_secs(clock.load(Ordering::Relaxed))))));
        register(id, Activity::own());
        let check = |runs: u64| {
            let silent = SilentCore::watch(id).expect("it has a clock");
            seconds.fetch_add(runs, Ordering::Relaxed);
            silent.busy_with()
        };
        assert_eq!(check(0), None);
        let work: Work = Arc::new("a request");
        assert_eq!(step(&work, || 0, || check(1)).as_deref(), Some("core 60000 is busy with a request"));
        assert!(check(298).is_some() && check(1).is_none());
        note_responses(|core| core == id);
        assert_eq!(check(1).as_deref(), Some("core 60000 is busy"));
        Activity::own().set_cpu_clock(None);
    }
}
