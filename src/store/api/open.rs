//! Opens a store: reads its journal, builds its parts from the bottom up, and starts their tasks.

use crate::LogStore;
use crate::append::Appender;
use crate::checkpoints::high_watermarks::{HighWatermarks, saved_checkpoints};
use crate::checkpoints::segment_lists::check_lists;
use crate::checkpoints::states::StateCheckpoints;
use crate::checkpoints::states::file::SavedStates;
use crate::commit::Committer;
use crate::common::Common;
use crate::compaction::Compactor;
use crate::deletion::Deletion;
use crate::flusher::{FLUSH_WORKERS, Flusher};
use crate::hand_over::HandOver;
use crate::journal::Journal;
use crate::journal::ring::journal_dir;
use crate::reads::Reader;
use crate::recovery::Loader;
use crate::recovery::journal_replay::replay;
use crate::recovery::refused_partitions::{RefusedRecords, list_refused};
use crate::replicas::Replicas;
use crate::retention::Retention;
use crate::shutdown::Shutdown;
use crate::storage::Storage;
use crate::truncation::Truncation;
use crate::types::{StoreError, StoreOptions};
use crate::verification::Verifier;
use coreline_io::{Runtime, TaskGroup};
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

impl LogStore {
    /// Opens the store of `options.shard` and reads its journal. Partitions are loaded at their first use.
    ///
    /// # Errors
    /// An I/O error, or a journal that is corrupt or missing.
    pub fn open(runtime: Runtime, options: StoreOptions) -> LocalBoxFuture<'static, Result<Rc<Self>, StoreError>> {
        Box::pin(Self::recover_and_start(runtime, options))
    }

    async fn recover_and_start(runtime: Runtime, mut options: StoreOptions) -> Result<Rc<Self>, StoreError> {
        options.journal_file_bytes -= options.journal_file_bytes % coreline_io::BLOCK as u64;
        options.check();
        let common = Common::new(runtime, options);
        let Common { rt, options, lifecycle, .. } = &*common;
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
        let high_watermarks = HighWatermarks::new(&common, saved_checkpoints(rt, options).await?);

        // A part gets handles only to parts that exist already, so calls between them cannot form a cycle.
        let contents = Rc::new(replay.contents);
        let storage = Storage::new(&common, journal, high_watermarks, states);
        let commits = Committer::new(&common, &storage);
        let refused = RefusedRecords::new(&common, &storage.files, &contents, refused_files);
        let loader = Loader::new(&common, &storage, &commits, &contents, &refused);
        let flusher = Flusher::new(&common, &storage, &loader);
        let appender = Appender::new(&common, &commits, &loader);
        let reader = Reader::new(&common, &storage, &commits, &loader);
        let verifier = Verifier::new(&common, &storage, &loader);
        let retention = Retention::new(&common, &storage, &commits, &loader);
        let compactor = Compactor::new(&common, &storage, &loader, &retention);
        let truncation = Truncation::new(&common, &storage, &commits, &loader);
        let deletion = Deletion::new(&common, &storage, &commits, &contents, &refused, &loader);
        let replicas =
            Replicas::new(&common, &storage, &commits, &contents, &refused, &loader, &reader, &retention, &truncation);
        let moves = HandOver::new(&common, &storage, &commits, &loader);
        let closer = Shutdown::new(&common, &storage, &commits, &contents, &loader);

        let Storage { flush_queue, cleaner_queue, high_watermarks, directories, .. } = &*storage;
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

        Ok(Rc::new(Self {
            common,
            storage,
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
            flusher,
        }))
    }

    /// Writes the files of a new journal in the background, if the disk has plenty of space.
    pub fn preallocate_journal(&self) {
        self.commits.preallocate_journal();
    }
}
