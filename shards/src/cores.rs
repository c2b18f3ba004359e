//! Selects the cores for the shards: shard `i` runs on the `i`-th core of [`CoreSelection::resolve`].

use crate::Topology;
use crate::cpu_quota::Quota;
use core_affinity::CoreId;
use std::collections::BTreeSet;
use std::str::FromStr;

/// The cores to run on: the value of a setting such as `all`, `4` or `0,2,4-7`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CoreSelection {
    /// All cores that this process may use, but no more than the CPU quota of its control group allows.
    #[default]
    All,
    /// This many cores: the [best ones](Topology::best_first) that this process may use.
    Count(usize),
    /// These cores, by the kernel's numbers, in this order. Only the cpuset limits them, not the inherited affinity.
    List(Vec<usize>),
}

/// The reason why a selection of cores is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CoreError {
    /// The text is not a selection.
    #[error("`{text}` does not name cores: expected `all`, a count such as `4`, or a list such as `0,2,4-7`")]
    Syntax {
        /// The text.
        text: String,
    },
    /// The allowed cores cannot be determined.
    #[error("cannot determine which cores this process may use (sched_getaffinity)")]
    Unknown,
    /// The selection is empty.
    #[error("no cores were requested: at least one is required")]
    None,
    /// The process may not use that many cores.
    #[error("{wanted} cores were requested, but this process may use only {}: {allowed:?}. \
             Request fewer, or widen its CPU set (taskset, cgroup cpuset, AllowedCPUs= of systemd)", allowed.len())]
    TooMany {
        /// The requested number.
        wanted: usize,
        /// The cores that the process may use.
        allowed: Vec<usize>,
    },
    /// The core does not exist, or the process may not use it.
    #[error(
        "core {core} was requested, but this process may use only {allowed:?}. Remove it from the list, or widen the \
             process's CPU set (cgroup cpuset, AllowedCPUs= of systemd)"
    )]
    NotAllowed {
        /// The core.
        core: usize,
        /// The cores that the process may use.
        allowed: Vec<usize>,
    },
    /// The list contains a core twice.
    #[error("core {core} was requested twice: each shard needs its own core")]
    Twice {
        /// The core.
        core: usize,
    },
}

impl CoreSelection {
    /// Returns the selected cores, out of those that this process may use now.
    pub fn resolve(&self) -> Result<Vec<usize>, CoreError> {
        self.resolve_near(&[])
    }

    /// Works like [`CoreSelection::resolve`], but prefers cores on these NUMA nodes.
    pub fn resolve_near(&self, numa_nodes: &[u32]) -> Result<Vec<usize>, CoreError> {
        let mut allowed = inherited_cores()?;
        if let Self::List(cores) = self {
            // No process inherits the cores of `isolcpus`, but each may move to them.
            let others = BTreeSet::from_iter(cores.iter().copied().filter(|core| !allowed.contains(core)));
            allowed.extend(others.into_iter().filter(|&core| is_in_cpuset(core)));
        }
        allowed.sort_unstable();
        let mut allowed = Topology::of_machine().best_first(&allowed, numa_nodes);
        if let (Self::All, Some(quota)) = (self, Quota::of_process()) {
            allowed.truncate(quota.cores());
        }
        self.resolve_among(&allowed)
    }

    /// Works like [`CoreSelection::resolve`], but selects from `allowed`, which has the best cores first.
    pub(crate) fn resolve_among(&self, allowed: &[usize]) -> Result<Vec<usize>, CoreError> {
        if allowed.is_empty() {
            return Err(CoreError::Unknown);
        }
        let sorted = |cores: &[usize]| Vec::from_iter(BTreeSet::from_iter(cores.iter().copied()));
        match self {
            Self::All => Ok(sorted(allowed)),
            Self::Count(0) => Err(CoreError::None),
            Self::Count(wanted) => match allowed.get(..*wanted) {
                Some(cores) => Ok(sorted(cores)),
                None => Err(CoreError::TooMany { wanted: *wanted, allowed: sorted(allowed) }),
            },
            Self::List(cores) => {
                let mut seen = BTreeSet::new();
                for &core in cores {
                    if !allowed.contains(&core) {
                        return Err(CoreError::NotAllowed { core, allowed: sorted(allowed) });
                    }
                    if !seen.insert(core) {
                        return Err(CoreError::Twice { core });
                    }
                }
                if cores.is_empty() { Err(CoreError::None) } else { Ok(cores.clone()) }
            }
        }
    }
}

/// Returns the cores in the affinity of the calling thread.
pub(crate) fn inherited_cores() -> Result<Vec<usize>, CoreError> {
    Ok(core_affinity::get_core_ids().ok_or(CoreError::Unknown)?.into_iter().map(|core| core.id).collect())
}

/// Returns true if a thread can be pinned to the core. The kernel refuses that outside the cpuset.
fn is_in_cpuset(core: usize) -> bool {
    // The size of `cpu_set_t`, beyond which `set_for_current` panics.
    const CORES_MAX: usize = 1024;
    let pin = move || core < CORES_MAX && core_affinity::set_for_current(CoreId { id: core });
    std::thread::Builder::new().spawn(pin).is_ok_and(|thread| thread.join().unwrap_or(false))
}

impl FromStr for CoreSelection {
    type Err = CoreError;

    /// Parses `all`, a count (`4`), or a list with a comma or a range (`0,1`, `2-5`, `3,` for only core 3).
    fn from_str(text: &str) -> Result<Self, CoreError> {
        // No machine has more cores. Without a limit, a long range would use up all memory.
        const CORE_MAX: usize = 65_535;
        let text = text.trim();
        let wrong = || CoreError::Syntax { text: text.to_string() };
        let number = |part: &str| match part.trim().parse::<usize>() {
            Ok(number) if number <= CORE_MAX => Ok(number),
            _ => Err(wrong()),
        };
        if text.eq_ignore_ascii_case("all") {
            return Ok(Self::All);
        }
        if !text.contains([',', '-']) {
            return Ok(Self::Count(number(text)?));
        }
        let mut cores = Vec::new();
        for part in text.strip_suffix(',').unwrap_or(text).split(',') {
            match part.split_once('-') {
                Some((first, last)) => {
                    let (first, last) = (number(first)?, number(last)?);
                    if first > last || cores.len() > CORE_MAX {
                        return Err(wrong());
                    }
                    cores.extend(first..=last);
                }
                None => cores.push(number(part)?),
            }
        }
        Ok(Self::List(cores))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn selections_are_parsed() {
        for (text, expected) in [
            ("all", CoreSelection::All),
            (" ALL ", CoreSelection::All),
            ("4", CoreSelection::Count(4)),
            ("0,1", CoreSelection::List(vec![0, 1])),
            ("3,", CoreSelection::List(vec![3])),
            ("0, 4-6 ,2", CoreSelection::List(vec![0, 4, 5, 6, 2])),
        ] {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        for text in ["", "some", "-1", "1-", "3-1", ",", "1,,2", "0x1", "99999999999999999999", "0-99999999999"] {
            assert_eq!(text.parse::<CoreSelection>(), Err(CoreError::Syntax { text: text.to_string() }), "{text}");
        }
    }

    #[test]
    fn invalid_selections_are_explained() {
        let allowed = [0, 2, 4];
        let resolve = |selection: CoreSelection| selection.resolve_among(&allowed);
        assert_eq!(resolve(CoreSelection::All), Ok(vec![0, 2, 4]));
        assert_eq!(resolve(CoreSelection::Count(2)), Ok(vec![0, 2]));
        assert_eq!(resolve(CoreSelection::List(vec![4, 0])), Ok(vec![4, 0]));
        assert_eq!(resolve(CoreSelection::Count(0)), Err(CoreError::None));
        assert_eq!(resolve(CoreSelection::List(vec![])), Err(CoreError::None));
        assert_eq!(resolve(CoreSelection::List(vec![2, 2])), Err(CoreError::Twice { core: 2 }));
        let error = resolve(CoreSelection::Count(4)).unwrap_err().to_string();
        assert!(error.starts_with("4 cores were requested, but this process may use only 3: [0, 2, 4]."), "{error}");
        let error = resolve(CoreSelection::List(vec![0, 3])).unwrap_err().to_string();
        assert!(error.starts_with("core 3 was requested, but this process may use only [0, 2, 4]."), "{error}");
        assert_eq!(CoreSelection::All.resolve_among(&[]), Err(CoreError::Unknown));
    }

    #[test]
    fn a_count_selects_among_the_cores_of_this_machine() {
        let (all, one) = (CoreSelection::All.resolve().unwrap(), CoreSelection::Count(1).resolve().unwrap());
        assert!(one.len() == 1 && all.contains(&one[0]), "{one:?} of {all:?}");
    }

    #[test]
    fn only_a_list_reaches_beyond_the_inherited_cores() {
        let all = inherited_cores().unwrap();
        let confined = std::thread::spawn(move || {
            assert!(core_affinity::set_for_current(CoreId { id: all[0] }));
            assert_eq!(CoreSelection::All.resolve(), Ok(vec![all[0]]));
            assert_eq!(CoreSelection::List(all.clone()).resolve(), Ok(all.clone()));
            assert_eq!(inherited_cores(), Ok(vec![all[0]]), "the thread itself has not moved");
            for core in [1023, 1024] {
                let refused = CoreError::NotAllowed { core, allowed: vec![all[0]] };
                assert_eq!(CoreSelection::List(vec![core]).resolve(), Err(refused));
            }
        });
        confined.join().unwrap();
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[0-9,\\- al]{0,20}|.{0,20}") {
            let _ = text.parse::<CoreSelection>();
        }
    }
}
