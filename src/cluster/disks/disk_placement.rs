//! Which disks a core uses, and on which disk a new replica goes.
//!
//! Each pair of a core and a disk that is in use has a journal and buffers of its own, so there should be few pairs. Each core
//! has *home* disks, and uses another one only if these lack space:
//!
//! ```text
//! 32 cores, 4 disks    each core has 1 home disk, and each disk 8 cores
//! 4 cores, 8 disks     each core has 2 home disks
//! 2 cores, 4 disks     few pairs in all: every disk is a home disk of both cores
//! ```

/// Up to this number of pairs, every core uses every disk.
const ALL_PAIRS_MAX: usize = 16;

/// Returns the home disks of each core. `cores` and `disks` hold the NUMA node of each, if it is known. Every core has a disk,
/// and every disk a core. They are on the same NUMA node as far as the disks then still get equal numbers of cores.
pub fn homes(cores: &[Option<u32>], disks: &[Option<u32>]) -> Vec<Vec<u16>> {
    let all = || (0..).zip(disks).map(|(disk, _)| disk);
    if cores.len() * disks.len() <= ALL_PAIRS_MAX {
        return vec![all().collect(); cores.len()];
    }
    let mut homes = vec![Vec::new(); cores.len()];
    if cores.len() >= disks.len() {
        for (core, disk) in pair(cores, disks).into_iter().enumerate() {
            homes[core].extend(all().nth(disk));
        }
    } else {
        for (disk, core) in all().zip(pair(disks, cores)) {
            homes[core].push(disk);
        }
    }
    homes
}

/// Gives each of `many` one of `few`, in rounds, so that these get equal numbers.
fn pair(many: &[Option<u32>], few: &[Option<u32>]) -> Vec<usize> {
    let turns = (0..many.len()).map(|turn| turn % few.len());
    let (mut partners, mut without_neighbour) = (vec![None; many.len()], Vec::new());
    for turn in turns {
        match (0..many.len()).find(|at| partners[*at].is_none() && many[*at] == few[turn]) {
            Some(neighbour) => partners[neighbour] = Some(turn),
            None => without_neighbour.push(turn),
        }
    }
    let mut rest = without_neighbour.into_iter();
    partners.into_iter().map(|partner| partner.or_else(|| rest.next()).expect("a turn for each")).collect()
}

/// A disk that can take a new replica.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Candidate {
    /// The index of the disk.
    pub disk: u16,
    /// It is a home disk of the replica's core.
    pub is_home: bool,
    /// It is in `cordoned.log.dirs`, full, or slow: it gets a replica only if all others are, too.
    pub is_last_resort: bool,
    /// Its free space in bytes.
    pub free_bytes: u64,
    /// Its size in bytes.
    pub size_bytes: u64,
    /// The replicas that it holds.
    pub replicas: u64,
    /// The bytes per second that are being written to it.
    pub load: u64,
}

/// Returns the disk for a new replica: the one with the fewest replicas for its free space, where the busiest disk counts twice.
/// A home disk is preferred unless its share of free space is less than half of the best one.
pub fn choose(candidates: &[Candidate]) -> Option<u16> {
    let free_share = |disk: &Candidate| disk.free_bytes as f64 / disk.size_bytes.max(1) as f64;
    let best_share = candidates.iter().filter(|disk| !disk.is_last_resort).map(free_share).fold(0.0, f64::max);
    let load_max = candidates.iter().map(|disk| disk.load).max()?.max(LOAD_MIN) as f64;
    let rank = |disk: &Candidate| (disk.is_last_resort, free_share(disk) < best_share / 2.0, !disk.is_home);
    let cost = |disk: &Candidate| {
        (disk.replicas + 1) as f64 * (1.0 + disk.load as f64 / load_max) / disk.free_bytes.max(1) as f64
    };
    candidates.iter().min_by(|a, b| rank(a).cmp(&rank(b)).then(cost(a).total_cmp(&cost(b)))).map(|best| best.disk)
}

/// A disk with less than this many bytes per second is not busy, even if it is the busiest one.
const LOAD_MIN: u64 = 50 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn cores_get_the_disks_of_their_numa_node() {
        let cores: Vec<_> = (0..8).map(|core| Some(core / 4)).collect();
        let found = homes(&cores, &[Some(1), Some(0), Some(1), Some(0)]);
        assert_eq!(found, [1, 3, 1, 3, 0, 2, 0, 2].map(|disk| vec![disk]));
        assert_eq!(homes(&[None; 2], &[None; 3]), [[0, 1, 2]; 2]);
    }

    #[test]
    fn a_new_replica_goes_where_there_is_space_and_little_load() {
        let disk = Candidate { is_home: true, free_bytes: 800, size_bytes: 1000, replicas: 9, ..Candidate::default() };
        for (first, expected, why) in [
            (disk, 0, "equal"),
            (Candidate { replicas: 10, ..disk }, 1, "more replicas"),
            (Candidate { free_bytes: 700, ..disk }, 1, "less space"),
            (Candidate { load: 100 << 20, replicas: 6, ..disk }, 1, "busy"),
            (Candidate { load: 1 << 20, replicas: 8, ..disk }, 0, "hardly used"),
            (Candidate { is_last_resort: true, replicas: 0, ..disk }, 1, "cordoned"),
            (Candidate { is_home: false, replicas: 0, ..disk }, 1, "it would need another journal"),
        ] {
            assert_eq!(choose(&[first, Candidate { disk: 1, ..disk }]), Some(expected), "{why}");
        }
        let filling = Candidate { free_bytes: 300, replicas: 0, ..disk };
        assert_eq!(choose(&[filling, Candidate { disk: 1, is_home: false, ..disk }]), Some(1));
        assert_eq!((choose(&[Candidate { is_last_resort: true, ..disk }]), choose(&[])), (Some(0), None));
    }

    proptest! {
        #[test]
        fn every_disk_has_a_core_and_there_are_few_pairs(
            cores in prop::collection::vec(prop::option::of(0..2_u32), 1..130),
            disks in prop::collection::vec(prop::option::of(0..2_u32), 1..25),
        ) {
            let found = homes(&cores, &disks);
            let users = |disk: u16| found.iter().filter(|homes| homes.contains(&disk)).count();
            let counts: Vec<usize> = (0..disks.len() as u16).map(users).collect();
            let (least, most) = (*counts.iter().min().unwrap(), *counts.iter().max().unwrap());
            prop_assert!(least >= 1 && most - least <= 1 && found.iter().all(|homes| !homes.is_empty()));
            prop_assert!(counts.iter().sum::<usize>() <= cores.len().max(disks.len()).max(ALL_PAIRS_MAX));
        }
    }
}
