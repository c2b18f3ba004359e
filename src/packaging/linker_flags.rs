//! The build script: asks the linker for a smaller and faster program in release builds.
//!
//! Not every linker knows these flags, and not every C library starts the result. So each is first tried on a program
//! that does nothing.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Functions with the same code are there once. This needs lld.
const MERGE_EQUAL_FUNCTIONS: &str = "-Wl,--icf=all";
/// Addresses that the loader fills in are listed as a bitmap. This needs glibc 2.36.
const PACK_RELOCATIONS: &str = "-Wl,-z,pack-relative-relocs";
/// With the value `off`, relocations are not packed: the wheel must also run on systems that are older than this one.
const PACK_RELOCATIONS_SWITCH: &str = "CORELINE_PACK_RELOCATIONS";

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Returns true if a program that is linked with `flag` runs on this machine.
fn works(flag: &str, scratch: &Path) -> bool {
    let (source, program) = (scratch.join("empty.rs"), scratch.join("empty"));
    let mut compile = Command::new(variable("RUSTC"));
    compile.arg(&source).arg("-o").arg(&program).arg(format!("-Clink-arg={flag}"));
    compile.args(variable("CARGO_ENCODED_RUSTFLAGS").split('\x1f').filter(|flag| !flag.is_empty()));
    compile.args(env::var("RUSTC_LINKER").ok().map(|linker| format!("-Clinker={linker}")));
    let succeeds = |command: &mut Command| command.output().is_ok_and(|output| output.status.success());
    std::fs::write(&source, "fn main() {}").is_ok() && succeeds(&mut compile) && succeeds(&mut Command::new(program))
}

fn main() {
    println!("cargo::rerun-if-changed=src/packaging/linker_flags.rs");
    println!("cargo::rerun-if-env-changed={PACK_RELOCATIONS_SWITCH}");
    // A program for another kind of machine cannot be tried here.
    if variable("PROFILE") != "release" || variable("HOST") != variable("TARGET") {
        return;
    }
    let scratch = PathBuf::from(variable("OUT_DIR"));
    let add = |flag: &str| {
        if works(flag, &scratch) {
            println!("cargo::rustc-link-arg-bins={flag}");
        }
    };
    add(MERGE_EQUAL_FUNCTIONS);
    // The packages of scripts/packaging/release, the only builds with level 3, also run on systems that are older than this one.
    if variable("OPT_LEVEL") != "3" && variable(PACK_RELOCATIONS_SWITCH) != "off" {
        add(PACK_RELOCATIONS);
    }
}
