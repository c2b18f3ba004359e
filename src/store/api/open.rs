//! Opens a store: reads its journal, builds its parts from the bottom up, and starts their tasks.

use crate::LogStore;
use crate::append::Appender;
use crate::cache::BatchCache;
use crate::checkpoints::high_watermarks::{HighWatermarks, saved_checkpoints};
use crate::checkpoints::segment_lists::{SegmentLists, check_lists};
use crate::checkpoints::states::StateCheckpoints;
use crate::checkpoints::states::file::SavedStates;
use crate::cleaner_queue::CleanerQueue;
use crate::commit::Committer;
use crate::common::Common;
use crate::compaction::Compactor;
use crate::corrupt_replicas::Damage;
use crate::deletion::Deletion;
use crate::disk_reserve::Reserve;
use crate::files::PartitionFiles;
use crate::files::directories::Directories;
use crate::flush_queue::FlushScheduler;
use crate::flusher::{FLUSH_WORKERS, Flusher};
use crate::hand_over::HandOver;
use crate::indexes::Indexes;
use crate::journal::Journal;
use crate::journal::ring::journal_dir;
use crate::partition::truncation_lock::Turns;
use crate::partition_load::Activity;
use crate::reads::Reader;
use crate::recovery::Loader;
use crate::recovery::journal_replay::replay;
use crate::recovery::refused_partitions::{RefusedRecords, list_refused};
use crate::removals::Removals;
use crate::replicas::Replicas;
use crate::retention::Retention;
use crate::segment_locks::SegmentLocks;
use crate::segments::SegmentWriter;
use crate::shutdown::Shutdown;
use crate::truncation::Truncation;
use crate::types::{StoreError, StoreOptions};
use crate::verification::Verifier;
use coreline_io::{Runtime, TaskGroup};
use std::rc::Rc;

impl LogStore {
    /// Opens the store of `options.shard` and reads its journal. Partitions are loaded at their first use.
    ///
    /// # Errors
    /// An I/O error, or a journal that is corrupt or missing.
    pub async fn open(runtime: Runtime, mut options: StoreOptions) -> Result<Rc<Self>, StoreError> {
        options.journal_file_bytes -= options.journal_file_bytes % coreline_io::BLOCK as u64;
        options.check();
        let common = Common::new(runtime, options);
        let Common { rt, options, lifecycle, .. } = &common;
        if options.tidies_directory {
            check_lists(rt, &options.data_dir).await?;
        }
        let saved_states = SavedStates::read(rt, &journal_dir(options)).await;
        let replay = replay(rt, options, &|id| saved_states.as_ref()?.end_of(id)).await?;
        // The replay has created the directory, and has synced its own writes.
        rt.watch_file_system(&options.data_dir).await.map_err(StoreError::io("watch the disk for failed writes"))?;
        let journal = Journal::new(&common, replay.ring, replay.costs);
        let refused_files = list_refused(rt, journal.dir()).await?;
        let states = StateCheckpoints::new(&common, journal.dir());
        if let Some(saved) = saved_states {
            states.recover(saved, replay.is_clean).await?;
        }
        let saved_high_watermarks = saved_checkpoints(rt, options).await?;

        // A part gets handles only to parts that exist already, so calls between them cannot form a cycle.
        let contents = Rc::new(replay.contents);
        let activity = Rc::new(Activity::default());
        let turns = Rc::new(Turns::default());
        let reserve = Rc::new(Reserve::new(journal.dir(), options.reserve_bytes));
        let cleaner_queue = Rc::new(CleanerQueue::new(&options.jobs));
        let damage = Damage::new(&common);
        let cache = BatchCache::new(&common);
        let high_watermarks = HighWatermarks::new(&common, saved_high_watermarks);
        let lists = SegmentLists::new(&common, &high_watermarks);
        let files = PartitionFiles::new(&common, &lists, &states);
        let directories = Directories::new(&common, &reserve, &files);
        let flush_queue = FlushScheduler::new(&common, &journal);
        let locks = SegmentLocks::new(&cleaner_queue, &files, &flush_queue);
        let indexes = Indexes::new(&common, &damage, &files, &locks);
        let removals = Removals::new(&common, &files, &locks);
        let segments = SegmentWriter::new(
            &common,
            &reserve,
            &cleaner_queue,
            &cache,
            &journal,
            &lists,
            &states,
            &files,
            &flush_queue,
            &locks,
            &indexes,
        );
        let commits = Committer::new(
            &common,
            &activity,
            &reserve,
            &cleaner_queue,
            &cache,
            &journal,
            &high_watermarks,
            &states,
            &flush_queue,
            &segments,
        );
        let refused = RefusedRecords::new(&common, &files, &contents, refused_files);
        let loader = Loader::new(
            &common,
            &turns,
            &damage,
            &cleaner_queue,
            &journal,
            &high_watermarks,
            &lists,
            &states,
            &files,
            &directories,
            &flush_queue,
            &indexes,
            &removals,
            &segments,
            &commits,
            &contents,
            &refused,
        );
        let flusher = Flusher::new(&common, &turns, &damage, &flush_queue, &locks, &segments, &loader);
        let appender = Appender::new(&common, &commits, &loader);
        let reader = Reader::new(&common, &damage, &cache, &files, &indexes, &commits, &loader);
        let verifier = Verifier::new(&common, &files, &loader);
        let retention = Retention::new(
            &common,
            &reserve,
            &cleaner_queue,
            &states,
            &files,
            &flush_queue,
            &locks,
            &indexes,
            &removals,
            &segments,
            &commits,
            &loader,
        );
        let compactor = Compactor::new(
            &common,
            &damage,
            &cleaner_queue,
            &cache,
            &files,
            &locks,
            &indexes,
            &segments,
            &loader,
            &retention,
            &commits.space,
        );
        let truncation = Truncation::new(
            &common,
            &turns,
            &cache,
            &journal,
            &high_watermarks,
            &files,
            &flush_queue,
            &segments,
            &commits,
            &loader,
        );
        let deletion = Deletion::new(
            &common,
            &turns,
            &damage,
            &cleaner_queue,
            &cache,
            &journal,
            &high_watermarks,
            &lists,
            &states,
            &files,
            &directories,
            &commits,
            &contents,
            &refused,
            &loader,
        );
        let replicas = Replicas::new(
            &common,
            &activity,
            &turns,
            &damage,
            &cleaner_queue,
            &journal,
            &high_watermarks,
            &lists,
            &states,
            &files,
            &directories,
            &locks,
            &segments,
            &commits,
            &contents,
            &refused,
            &loader,
            &reader,
            &retention,
            &truncation,
        );
        let moves = HandOver::new(
            &common,
            &turns,
            &damage,
            &cleaner_queue,
            &cache,
            &journal,
            &high_watermarks,
            &lists,
            &files,
            &flush_queue,
            &locks,
            &segments,
            &commits,
            &loader,
        );
        let closer = Shutdown::new(
            &common,
            &turns,
            &cleaner_queue,
            &journal,
            &high_watermarks,
            &lists,
            &states,
            &locks,
            &segments,
            &commits,
            &contents,
            &loader,
        );

        lifecycle.notify_on_stop(commits.wakeup());
        drop(rt.spawn(TaskGroup::Replication, "journal writer", commits.clone().run()));
        lifecycle.notify_on_stop(flush_queue.wakeup().clone());
        for _ in 0..FLUSH_WORKERS {
            drop(rt.spawn(TaskGroup::Flush, "flusher", flusher.clone().run()));
        }
        lifecycle.notify_on_stop(cleaner_queue.wakeup().clone());
        drop(rt.spawn(TaskGroup::Background, "cleaner", compactor.clone().run()));
        drop(rt.spawn(TaskGroup::Background, "retention", retention.clone().run()));
        lifecycle.notify_on_stop(high_watermarks.wakeup());
        drop(rt.spawn(TaskGroup::Background, "high watermarks", high_watermarks.clone().run()));
        if options.tidies_directory {
            drop(rt.spawn(TaskGroup::Background, "remove leftovers", directories.clone().remove_leftovers()));
        }

        let Common { rt, options, lifecycle, partitions, counters, .. } = common;
        Ok(Rc::new(Self {
            rt,
            options,
            lifecycle,
            partitions,
            counters,
            activity,
            reserve,
            damage,
            cleaner_queue,
            cache,
            journal,
            high_watermarks,
            lists,
            states,
            files,
            directories,
            flush_queue,
            commits,
            contents,
            refused,
            loader,
            appender,
            reader,
            verifier,
            retention,
            compactor,
            truncation,
            deletion,
            replicas,
            moves,
            closer,
            #[cfg(test)]
            locks,
            #[cfg(test)]
            indexes,
            #[cfg(test)]
            segments,
            #[cfg(test)]
            flusher,
        }))
    }

    /// Writes the files of a new journal in the background, if the disk has plenty of space.
    pub fn preallocate_journal(&self) {
        self.commits.preallocate_journal();
    }
}
