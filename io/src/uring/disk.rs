//! Opens files, and runs blocking calls on glommio's thread pool.

mod template;

use super::UringRuntime;
use super::file::{Handle, UringFile, cause_of};
use crate::counters::add;
use crate::disk::OpenOptions;
use crate::error::{IoError, IoResult};
use crate::linux::{OtherDisk, check_directory, parent_of};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use template::Template;

/// How files below a directory are opened.
#[derive(Clone, Debug)]
pub(super) enum Mode {
    /// With O_DIRECT.
    Direct(Rc<Template>),
    /// Through the page cache.
    Buffered,
}

impl UringRuntime {
    /// Runs `job` on a thread of the pool while the executor continues.
    pub(crate) async fn run_blocking<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        add(&self.0.counters.blocking_jobs, 1);
        let _under_way = self.0.idle.in_ring();
        let is_ending = Arc::clone(&self.0.is_ending);
        let job = move || (!is_ending.load(Ordering::SeqCst)).then(job);
        match self.0.abandoned.run(async move { glommio::executor().spawn_blocking(job).await }).await {
            Some(result) => result,
            // Only a task that is about to be dropped gets here.
            None => std::future::pending().await,
        }
    }

    /// As [`Self::run_blocking`], on the thread for `disk` if there is one.
    pub(crate) async fn run_blocking_for<T: Send + 'static>(
        &self,
        disk: Option<&Rc<OtherDisk>>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let Some(threads) = disk.and_then(|disk| disk.threads()) else { return self.run_blocking(job).await };
        add(&self.0.counters.blocking_jobs, 1);
        let _helped = self.0.idle.in_helper();
        threads.helpers.run(job).await.expect("calls on files do not panic")
    }

    /// Returns how files in `directory` are opened. The first call for a file system checks it, by a write to an
    /// unnamed file.
    async fn mode_of(&self, directory: &Path) -> IoResult<Mode> {
        let known = |prepared: &[(PathBuf, Mode)]| {
            prepared.iter().find(|(path, _)| directory.starts_with(path)).map(|(_, mode)| mode.clone())
        };
        if let Some(mode) = known(&self.0.prepared.borrow()) {
            return Ok(mode);
        }
        let (root, options) = (self.0.options.root_of(directory), &self.0.options);
        let checked = root.clone();
        let checked = self.run_blocking_for(self.0.other_disks.of(&root), move || check_directory(&checked)).await;
        let mode = if options.is_direct(&root, checked)? {
            let template = self.0.abandoned.run(Template::new()).await;
            Mode::Direct(Rc::new(template.map_err(|cause| IoError::new("open", cause).on(&root))?))
        } else {
            Mode::Buffered
        };
        self.0.prepared.borrow_mut().push((root, mode.clone()));
        Ok(mode)
    }

    /// Implements [`crate::Runtime::open`].
    pub(crate) async fn open(&self, path: &Path, options: OpenOptions) -> IoResult<UringFile> {
        let _under_way = self.0.idle.in_ring();
        self.0.lender.free_returned();
        let mode = self.mode_of(parent_of(path)).await?;
        let _turn = self.0.other_disks.of(path).map_or(&self.0.opening, |disk| &disk.opening).acquire(1).await;
        match self.0.abandoned.run(open_file(path.to_path_buf(), options, mode)).await {
            Ok(handle) => Ok(UringFile::new(self.clone(), handle, path)),
            Err(cause) => Err(IoError::new("open", cause).on(path)),
        }
    }

    /// Returns how many bytes this shard's buffers take. Frees those that other threads returned.
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.0.lender.free_returned();
        self.0.lender.held()
    }
}

/// Opens a file through the ring. glommio then looks up the path once more; if the file was renamed in between, the open
/// fails with `NotFound`, as if the rename had come first.
async fn open_file(path: PathBuf, options: OpenOptions, mode: Mode) -> io::Result<Handle> {
    let direct = if matches!(mode, Mode::Direct(_)) { libc::O_DIRECT } else { 0 };
    let opened = translate(options, direct).buffered_open(&path).await.map_err(cause_of)?;
    match mode {
        Mode::Buffered => Ok(Handle::Buffered(Rc::new(opened))),
        Mode::Direct(template) => {
            let held = template.adopt(&opened).map(|file| Handle::Direct(Rc::new(file)));
            // Close explicitly: a dropped file stays open until the executor next submits to its rings.
            opened.close().await.map_err(cause_of)?;
            held
        }
    }
}

/// Converts options to those of glommio. `flags` are further flags for `open`.
fn translate(options: OpenOptions, flags: i32) -> glommio::io::OpenOptions {
    let mut translated = glommio::io::OpenOptions::new();
    translated.read(true).write(!options.read_only);
    translated.create(options.create).create_new(options.create_new).truncate(options.truncate);
    translated.custom_flags(flags);
    translated
}
