//! Tests on a real kernel, a real disk and real sockets. `uring.rs` and `epoll.rs` run them, each on the backend that
//! its `BACKEND` names.

mod disk;
mod idle;
mod net;
mod tasks;
mod zero_copy;

use crate::BACKEND;
use coreline_io::Runtime;
use coreline_io::epoll::EpollRuntime;
use coreline_io::linux::{Backend, DurableWrites, LinuxOptions};
use coreline_io::uring::UringRuntime;
use std::path::PathBuf;

/// Runs `test` on a new executor on this thread.
fn on_executor<T>(test: impl AsyncFnOnce(Runtime) -> T) -> T {
    on_executor_with(LinuxOptions::default(), test)
}

fn on_executor_with<T>(options: LinuxOptions, test: impl AsyncFnOnce(Runtime) -> T) -> T {
    if BACKEND == Backend::Epoll {
        let runtime = EpollRuntime::new(options).expect("descriptors and threads");
        return runtime.block_on(test(runtime.clone().into()));
    }
    let builder = glommio::LocalExecutorBuilder::new(glommio::Placement::Unbound).io_memory(1 << 20);
    builder.make().expect("io_uring").run(async {
        let runtime = UringRuntime::new(options, DurableWrites::start().expect("a thread"));
        let result = runtime.attend(test(runtime.clone().into())).await;
        runtime.finish().await;
        result
    })
}

/// Creates an empty directory in `CORELINE_TEST_DIR` or, if that is not set, in the target directory.
fn directory() -> tempfile::TempDir {
    let root = std::env::var_os("CORELINE_TEST_DIR").map_or_else(|| env!("CARGO_TARGET_TMPDIR").into(), PathBuf::from);
    std::fs::create_dir_all(&root).expect("test directory");
    tempfile::tempdir_in(root).expect("test directory")
}

/// Returns `len` pseudo-random bytes.
fn pattern(len: usize, seed: u64) -> Vec<u8> {
    let mut state = seed | 1;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        bytes.extend_from_slice(&(state ^ (state >> 29)).to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// The suite that every backend must pass.
mod common {
    use coreline_io::Runtime;

    fn run<F: Future<Output = ()>>(case: impl Fn(Runtime, crate::suite::Env) -> F) {
        let dir = super::directory();
        let env = crate::suite::Env { dir: dir.path().to_path_buf(), ip: [127, 0, 0, 1].into() };
        super::on_executor(async |runtime| case(runtime, env).await);
    }

    macro_rules! tests {
        ($($module:ident: [$($case:ident),* $(,)?])*) => {
            $(mod $module {
                $(#[test]
                fn $case() {
                    super::run(crate::suite::$module::$case);
                })*
            })*
        };
    }

    for_each_case!(tests);
}

/// The cases about files and directories again, on a file system without direct I/O.
mod without_direct_io {
    use crate::suite::Env;
    use coreline_io::Runtime;
    use coreline_io::linux::LinuxOptions;
    use std::process::Command;

    /// ramfs cannot reserve space, and does not say how much there is.
    const NOT_ON_RAMFS: [&str; 2] = ["reserve_does_not_change_the_length", "space_is_reported"];

    /// A mounted ramfs. Tmpfs has direct I/O since Linux 6.6.
    struct Ramfs(tempfile::TempDir);

    impl Ramfs {
        /// Returns `None` if this machine does not allow it.
        fn mount() -> Option<Self> {
            let dir = super::directory();
            let mounted = Command::new("mount").args(["-t", "ramfs", "ramfs"]).arg(dir.path()).output();
            mounted.is_ok_and(|done| done.status.success()).then_some(Self(dir))
        }

        fn run<F: Future<Output = ()>>(&self, name: &str, case: impl Fn(Runtime, Env) -> F) {
            if NOT_ON_RAMFS.contains(&name) {
                return;
            }
            eprintln!("{name}");
            let dir = self.0.path().join(name);
            std::fs::create_dir(&dir).expect("a directory for the case");
            let env = Env { dir, ip: [127, 0, 0, 1].into() };
            let options = LinuxOptions { allow_buffered: true, ..LinuxOptions::default() };
            super::on_executor_with(options, async |runtime| case(runtime, env).await);
        }
    }

    impl Drop for Ramfs {
        fn drop(&mut self) {
            drop(Command::new("umount").arg("--lazy").arg(self.0.path()).output());
        }
    }

    #[test]
    fn files_and_directories() {
        let Some(ramfs) = Ramfs::mount() else {
            return coreline_test_features::skip("mount -t ramfs does not work here (it needs root)");
        };
        macro_rules! run_all {
            (files: [$($file:ident),* $(,)?] dirs: [$($dir:ident),* $(,)?] $($others:tt)*) => {
                $(ramfs.run(stringify!($file), crate::suite::files::$file);)*
                $(ramfs.run(stringify!($dir), crate::suite::dirs::$dir);)*
            };
        }
        for_each_case!(run_all);
    }
}
