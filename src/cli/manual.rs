//! `coreline manual`: manual pages, and completions for shells, made from the definitions of the commands.

use super::command_tree::tree;
use super::kafka;
use clap_complete::Shell;
use coreline_formats::{Error, failure};
use std::io;
use std::path::{Path, PathBuf};

/// Where `man` finds pages, below a directory such as `/usr/share` or `~/.local/share`.
const PAGES: &str = "man/man1";
/// Where shells find completions there.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions/coreline"),
    (Shell::Zsh, "zsh/site-functions/_coreline"),
    (Shell::Fish, "fish/vendor_completions.d/coreline.fish"),
];

/// Write man pages and shell completions.
///
/// `man` and the shells (bash, zsh and fish) look for them under ~/.local/share for one user, and under
/// /usr/local/share for all users.
#[derive(Debug, clap::Args)]
pub(crate) struct ManualArgs {
    /// The target directory. Missing subdirectories are created.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Runs the command. Returns its output.
///
/// # Errors
/// A file or directory cannot be written.
pub(crate) fn run(args: &ManualArgs) -> Result<String, Error> {
    write_pages(&args.directory.join(PAGES))?;
    for (shell, name) in COMPLETIONS {
        write_completion(shell, &args.directory.join(name))?;
    }
    Ok(format!("wrote man pages and shell completions to {}\n", args.directory.display()))
}

/// Writes a page for each command, and for each of Kafka's tools.
fn write_pages(directory: &Path) -> Result<(), Error> {
    let failed = |cause: io::Error| failure!("{}: {cause}", directory.display());
    std::fs::create_dir_all(directory).map_err(failed)?;
    for command in std::iter::once(tree()).chain(kafka::commands()) {
        clap_mangen::generate_to(command, directory).map_err(failed)?;
    }
    Ok(())
}

fn write_completion(shell: Shell, file: &Path) -> Result<(), Error> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut tree(), "coreline", &mut script);
    let directory = file.parent().unwrap_or(file);
    let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(file, script));
    written.map_err(|cause| failure!("{}: {cause}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page_and_every_shell_its_completions() {
        let directory = tempfile::tempdir().expect("a directory");
        let args = ManualArgs { directory: directory.path().join("share") };
        run(&args).expect("written");
        let read = |name: &str| std::fs::read_to_string(args.directory.join(name)).expect(name);
        for name in ["coreline", "coreline-topic", "coreline-topic-create", "kafka-topics", "kafka-consumer-groups"] {
            let page = read(&format!("{PAGES}/{name}.1"));
            assert!(page.contains(&format!(".TH {name} 1")), "{page}");
        }
        assert!(read(&format!("{PAGES}/coreline-bench-suite.1")).contains("coreline bench suite \\-\\-compare"));
        for (_, name) in COMPLETIONS {
            assert!(read(name).contains("bootstrap-server"), "{name}");
        }
        let file = ManualArgs { directory: args.directory.join(PAGES).join("coreline.1") };
        assert!(run(&file).is_err_and(|problem| problem.message().contains("coreline.1")), "a file is no directory");
    }
}
