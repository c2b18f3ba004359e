//! Tests of the store. All but `real_disk` run in the simulator.
//!
//! | module | its tests |
//! | --- | --- |
//! | `harness` | none; it opens stores, builds batches and reads logs |
//! | `basic` | single behaviours |
//! | `budget` | the length of the journal |
//! | `cache` | the memory for flushed batches |
//! | `commits` | what counts as committed in a log that has other replicas |
//! | `compression` | batches that helper threads compress again |
//! | `direct_writes` | which appends go past the journal |
//! | `faults` | disks that fail, fill up, or lose files; a damaged journal, or end of a log |
//! | `flush_pace` | how much flushes write between two group commits |
//! | `follower_truncation` | logs that part from those of their leaders |
//! | `full_disk` | a disk that is full before the start |
//! | `guards` | crashes that random seeds hardly ever find |
//! | `indexes`, `sealed_indexes` | missing and damaged indexes |
//! | `joined` | appends that are committed together |
//! | `journal_erasure` | overwriting what the journal's files still hold |
//! | `left_out` | flushed batches that a recovery does not keep in memory |
//! | `marks` | loads that do not read the flushed part of a segment |
//! | `states` | loads that do not read the partition's directory; repeated flushes; stops; lost segments; directories without a topic |
//! | `moves`, `replica_moves` | partitions and replicas that move between shards |
//! | `offers` | batches that a leader offers, and a follower receives, while a commit is in progress |
//! | `packed_logs` | idle logs that take little memory |
//! | `reading` | reads from disk |
//! | `replicas` | logs that have other replicas: who may append, what consumers see, how a follower follows |
//! | `replica_simulation` | two replicas that take turns as leader, over many seeds |
//! | `retention`, `producer_expiry` | deletion of old segments, expiry of idle producers |
//! | `short_logs` | logs that come back with less than they had acknowledged; topics that become `durable` |
//! | `unchecked_bytes` | wrong bytes from a disk or a client |
//! | `unreadable` | logs in use whose old records cannot be read, while other replicas have them |
//! | `untimed_segments` | records without timestamps |
//! | `write_guard` | changes of files that the guard or an assertion refuses |
//! | `simulation` | all acknowledged records, over many seeds |
//! | `compaction` | the same for compacted topics |
//! | `compaction_rounds` | what compaction may remove, compared with a model |
//! | `compaction_on_demand` | the answers to a request for a compaction |
//! | `shared_cleaner` | stores that share the memory and the rate for compaction |
//! | `compacted_replicas` | replicas that copy a compacted log |
//! | `tiered` | leaders that skip the records which only the object store has |
//! | `txn` | transactions |
//! | `txn_simulation`, `txn_compaction` | transactions over crashes and compactions |
//! | `real_disk` | a real disk, with io_uring and without |

mod basic;
mod budget;
mod cache;
mod commit_pause;
mod commits;
mod compacted_replicas;
mod compaction;
mod compaction_on_demand;
mod compaction_rounds;
mod compression;
mod direct_writes;
mod fair_share;
mod faults;
mod flush_pace;
mod follower_truncation;
mod full_disk;
mod guards;
mod harness;
mod indexes;
mod joined;
mod journal_erasure;
mod left_out;
mod marks;
mod moves;
mod offers;
mod packed_logs;
mod producer_expiry;
mod read_ahead;
mod reading;
mod real_disk;
mod replica_moves;
mod replica_simulation;
mod replicas;
mod retention;
mod routes;
mod sealed_indexes;
mod shared_cleaner;
mod short_logs;
mod simulation;
mod states;
mod tiered;
mod txn;
mod txn_compaction;
mod txn_simulation;
mod unchecked_bytes;
mod unreadable;
mod untimed_segments;
mod write_guard;
