//! Checks which features Cargo chooses for the dependencies.

use super::{report, root};
use std::collections::BTreeSet;
use std::process::Command;

/// Returns a line for each package of a build, with its features.
fn packages(arguments: &[&str]) -> BTreeSet<String> {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(root()).args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]"]).args(arguments);
    let output = command.output().expect("cargo runs");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().filter(|line| !line.is_empty());
    let packages: BTreeSet<_> = lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect();
    assert!(packages.len() > 20, "{command:?} lists only {packages:?}");
    packages
}

fn name(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

#[test]
fn the_tests_of_one_crate_share_the_build_of_all() {
    let all = packages(&[]);
    let mut problems = Vec::new();
    for member in packages(&["--depth=0"]).iter().map(|line| name(line)) {
        for other in packages(&["--package", member]).difference(&all) {
            problems.push(format!(
                "the tests of {member} alone would build {other} again: they need coreline-test-features, which \
                 must name each dependency with all features that any crate wants"
            ));
        }
    }
    report(&problems);
}

#[test]
fn a_build_without_the_default_feature_has_no_glommio() {
    let has_glommio = |flag| {
        packages(&["--package=coreline", "--edges=normal,build", flag]).iter().any(|line| name(line) == "glommio")
    };
    assert!(has_glommio("--features=uring"));
    assert!(!has_glommio("--no-default-features"));
}
