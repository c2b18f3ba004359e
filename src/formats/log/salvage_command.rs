//! The command that error messages about corrupt files recommend.

use std::path::Path;

/// Returns the command that discards the corrupt part of `path`, quoted for a shell.
pub fn salvage_command(path: &Path) -> String {
    let path = path.display().to_string();
    let plain = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-+:=@,%".contains(&byte));
    let path = if plain { path } else { format!("'{}'", path.replace('\'', r"'\''")) };
    format!("coreline log salvage {path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_salvage_command_quotes_its_path() {
        let command = |path: &str| salvage_command(Path::new(path));
        assert_eq!(command("/data/journal/shard-0000"), "coreline log salvage /data/journal/shard-0000");
        assert_eq!(command("/my data/it's"), r"coreline log salvage '/my data/it'\''s'");
    }
}
