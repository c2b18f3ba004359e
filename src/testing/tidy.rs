//! Checks the rules of the repository: which module may import which, modules without I/O, the top level, the sizes of
//! files and crates, and words that no source may hold.
//!
//! Cargo enforces the dependencies between crates. The tables below describe those inside a crate.
//! A new import between modules is a decision: add it here, in the same commit as the code that needs it.

#[path = "tidy/features.rs"]
mod features;
#[path = "tidy/imports.rs"]
mod imports;
#[path = "tidy/links.rs"]
mod links;

use imports::Imports;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

/// Files and directories that the top level may hold, besides names that begin with a dot.
const TOP_LEVEL: &[&str] =
    &["Cargo.toml", "Cargo.lock", "CHANGELOG.md", "LICENSE", "README.md", "bench", "io", "scripts", "shards", "src"];

/// Directories that builds and runs create.
const IGNORED_TOP_LEVEL: &[&str] = &["target", "data", "proptest-regressions"];

/// The same at any depth.
const IGNORED: &[&str] = &["target", "node_modules", "corpus", "artifacts", ".pytest_cache"];

const LINES_MAX: usize = 1000;

/// Of product code, with its comments. A larger crate is too much to read, and the compiler needs too much memory for it.
const CRATE_LINES_MAX: usize = 40_000;

/// The crates below `src` without I/O, clock and randomness. They depend on no other crate of the workspace.
const WITHOUT_IO: &[&str] = &[
    "cluster",
    "config",
    "coordinators",
    "desired-state",
    "formats",
    "monitoring",
    "pacing",
    "registry",
    "rest-messages",
    "security",
];

/// The crates below `src` that run in the simulation, and so have I/O, clock and randomness only through their runtime.
const FEATURES: &[&str] = &["audit", "backup", "balancer", "mirror", "scrub", "share-groups", "tiering", "usage"];

/// Which modules of a crate each module there may import, besides itself.
type Edges = &'static [(&'static str, &'static [&'static str])];

/// The crates without I/O that have several parts.
const EDGES_WITHOUT_IO: &[(&str, Edges)] = &[
    (
        "formats/",
        &[
            ("ids", &[]),
            ("id_map", &["ids"]),
            ("error_code", &[]),
            ("error", &["error_code"]),
            ("cold", &[]),
            ("cow_map", &[]),
            ("pattern", &[]),
            ("protobuf_wire", &[]),
            ("sealed", &[]),
            ("internal_topics", &["log", "protocol"]),
            ("text", &[]),
            // `lib` is where the macro `failure!` is exported.
            ("protocol", &["cold", "ids", "error", "error_code", "lib"]),
            ("log", &["cold", "ids", "error", "error_code", "cow_map", "lib", "text"]),
        ],
    ),
    (
        "cluster/",
        &[
            ("disks", &[]),
            ("startup_refusals", &["controller", "settings"]),
            ("settings", &["controller"]),
            ("singleton_tasks", &["controller"]),
            ("stalls", &[]),
            ("controller", &["stalls"]),
            ("replication", &["controller", "stalls"]),
        ],
    ),
    (
        "coordinators/",
        &[
            ("coordinator", &[]),
            ("share_state", &[]),
            ("unreadable", &[]),
            ("groups", &["coordinator", "share_state", "unreadable"]),
            ("transactions", &["coordinator", "unreadable"]),
        ],
    ),
    ("monitoring/", &[("latency", &[]), ("metrics", &[]), ("telemetry", &[]), ("traffic", &[])]),
];

/// Which folders and files of `src/node` each folder or file there may import, besides itself. An entry such as
/// `net/timeline` allows that file only.
const NODE_EDGES: Edges = &[
    ("exit_codes", &[]),
    ("incomplete_new_replicas", &[]),
    ("leader_lease", &[]),
    ("logging_rate_limit", &[]),
    ("long_work", &[]),
    ("move_pace", &[]),
    ("latency_objective", &[]),
    ("producer_id_throttle", &[]),
    ("write_refusals", &[]),
    ("disks", &["exit_codes"]),
    ("apply_image", &["disks"]),
    ("security", &["logging_rate_limit"]),
    ("peers", &["security"]),
    ("controller_handle", &["cores/messages"]),
    (
        "shard",
        &[
            "controller_handle",
            "cores/core_brokers",
            "cores/messages",
            "cores/partition_gate",
            "disks",
            "incomplete_new_replicas",
            "leader_lease",
            "long_work",
            "metrics",
            "move_pace",
            "net/timeline",
            "latency_objective",
            "peers",
            "producer_id_throttle",
            "security",
            "write_refusals",
        ],
    ),
    ("advertised_brokers", &["cores/core_brokers", "shard"]),
    ("metrics", &["shard"]),
    ("cores", &["controller_handle", "disks", "exit_codes", "leader_lease", "metrics", "shard"]),
    (
        "net",
        &[
            "cores/connection_hand_over",
            "cores/connection_steering",
            "logging_rate_limit",
            "metrics",
            "latency_objective",
            "security",
        ],
    ),
    ("requests", &["advertised_brokers", "net", "shard"]),
    ("replication", &["disks", "leader_lease", "peers", "shard"]),
    ("coordinator", &["cores", "logging_rate_limit", "net/timeline", "shard"]),
    ("produce", &["coordinator/transactions", "cores", "net", "requests", "security", "shard", "write_refusals"]),
    ("fetch", &["cores", "metrics", "net", "requests", "shard"]),
    ("replica_fetch", &["metrics", "net", "replication"]),
    ("forward", &["net"]),
    ("feature", &["cores/messages", "metrics", "net", "requests"]),
    (
        "dispatch",
        &[
            "coordinator",
            "cores",
            "feature",
            "fetch",
            "forward",
            "net",
            "produce",
            "replica_fetch",
            "replication",
            "requests",
            "security",
            "shard",
        ],
    ),
];

/// The same for `src/broker`.
const BROKER_EDGES: Edges = &[
    ("diagnostics", &[]),
    ("disks", &[]),
    ("metrics", &[]),
    ("self_test", &[]),
    ("telemetry", &[]),
    ("features", &["disks", "telemetry"]),
    ("handlers", &["diagnostics", "features", "metrics", "self_test"]),
    ("controller_service", &["handlers", "metrics/page_source", "open_listeners"]),
    ("open_listeners", &[]),
    ("http_link", &["handlers", "metrics/http_queries"]),
    ("server", &["features", "handlers", "http_link", "metrics", "controller_service", "open_listeners", "self_test"]),
];

const EDGES_WITH_IO: &[(&str, Edges)] = &[("node/", NODE_EDGES), ("broker/", BROKER_EDGES)];

/// The modules of `src/controller`, lowest first. Each may import only those before it. `lib` defines `Controller`, and those
/// after it have its methods.
const CONTROLLER_LAYERS: &[&str] = &[
    "error",
    "helper_threads",
    "log",
    "log_writer",
    "outbox",
    "unanswered_commands",
    "replica",
    "meta_properties",
    "data_directory",
    "node",
    "hand_over_claims",
    "command_queue",
    "published_images",
    "node_connections",
    "contacts",
    "lag",
    "snapshot_schedule",
    "observer_fetch",
    "quorum",
    "brokers",
    "log_comparison",
    "first_users",
    "data_loss_warnings",
    "commit",
    "submit",
    "level_upgrade",
    "rack_defaults",
    "credential_keys",
    "dynamic_key_stores",
    "registration",
    "stall_watch",
    "lib",
    "new_cluster",
    "open",
    "peer_requests",
    "listener",
    "image_publishing_task",
    "hand_over_lists",
    "status",
    "stuck_jobs",
];

/// The modules of `src/store`, lowest first. Each may import only those before it.
const STORE_LAYERS: &[&str] = &[
    "shared",
    "types",
    "file_names",
    "frame_reader",
    "request_queue",
    "counters",
    "partition_load",
    "partition",
    "producer_lifetime",
    "read_budget",
    "lifecycle",
    "common",
    "disk_reserve",
    "failing_partitions",
    "corrupt_replicas",
    "cleaner_queue",
    "cache",
    "journal",
    "checkpoints",
    "files",
    "flush_queue",
    "full_disk_write_refusals",
    "segment_locks",
    "indexes",
    "delayed_file_deletion",
    "segments",
    "storage",
    "commit",
    "recovery",
    "flusher",
    "append",
    "reads",
    "verification",
    "retention",
    "truncation",
    "deletion",
    "compaction",
    "replicas",
    "hand_over",
    "shutdown",
    "api",
];

/// The crates that are checked for circles of imports.
const CIRCLE_FOLDERS: &[&str] = &["node/", "controller/", "broker/"];

/// The maximum number of files there that all import each other, directly or not. They must be in one folder.
const CIRCLE_FILES_MAX: usize = 4;

/// Calls that a pure module must not make.
const IMPURE: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::thread",
    "std::time::Instant",
    "thread_rng",
    "rand::rng",
    "getrandom",
];

/// Words that no source may hold: unfinished code is not committed.
const STUBS: &[&str] = &["todo!(", "unimplemented!(", "FIXME", "XXX", "#[ignore"];

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

#[derive(Clone)]
struct Source {
    /// Path from the repository's root, with `/`.
    path: String,
    text: String,
}

impl Source {
    /// Returns the text before the unit tests.
    fn body(&self) -> &str {
        match self.text.rfind("\n#[cfg(test)]\nmod ") {
            Some(end) if self.text[end + 1..].lines().nth(1).is_some_and(|l| l.ends_with('{')) => &self.text[..end],
            _ => &self.text,
        }
    }

    /// Returns the text before the unit tests, without comments.
    fn code(&self) -> String {
        let body = self.body();
        let mut code = String::with_capacity(body.len());
        for line in body.lines() {
            let line = line.split("//").next().unwrap_or_default();
            code.push_str(line);
            code.push('\n');
        }
        code
    }

    fn is_test(&self) -> bool {
        let file = self.path.rsplit('/').next().unwrap_or_default();
        self.path.contains("/tests/") || file.contains("tests") || self.path.starts_with("src/testing/")
    }

    /// Returns true for this file, which names the words that it forbids.
    fn is_this(&self) -> bool {
        self.path == "src/testing/tidy.rs"
    }
}

fn walk(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a directory of the repository").flatten() {
        let path = entry.path();
        let name = entry.file_name();
        if IGNORED.iter().any(|ignored| name == *ignored) {
            continue;
        }
        if path.is_dir() {
            walk(&path, found);
        } else {
            found.push(path);
        }
    }
}

fn sources() -> Vec<Source> {
    let root = root();
    let mut paths = Vec::new();
    for dir in ["src", "io", "shards", "bench"] {
        walk(&root.join(dir), &mut paths);
    }
    paths.retain(|path| path.extension().is_some_and(|e| e == "rs"));
    paths.sort();
    assert!(paths.len() >= 10, "only {} source files were found", paths.len());
    paths
        .into_iter()
        .map(|p| Source {
            text: fs::read_to_string(&p).expect("a source file"),
            path: p.strip_prefix(&root).expect("below the root").to_string_lossy().into_owned(),
        })
        .collect()
}

fn report(problems: &[String]) {
    let mut text = String::new();
    for problem in problems {
        let _ = writeln!(text, "  {problem}");
    }
    assert!(problems.is_empty(), "the repository breaks its rules:\n{text}");
}

#[test]
fn the_top_level_is_as_agreed() {
    let mut problems = Vec::new();
    for entry in fs::read_dir(root()).expect("the root").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let known = TOP_LEVEL.contains(&name.as_str()) || IGNORED_TOP_LEVEL.contains(&name.as_str());
        if !known && !name.starts_with('.') {
            problems.push(format!("{name}: not allowed at the top level, which holds {TOP_LEVEL:?}"));
        }
    }
    report(&problems);
}

#[test]
fn no_file_is_too_long() {
    let mut problems = Vec::new();
    for source in sources() {
        let lines = source.text.lines().count();
        if lines > LINES_MAX {
            problems.push(format!("{}: {lines} lines, the limit is {LINES_MAX}: split the file", source.path));
        }
    }
    report(&problems);
}

#[test]
fn no_crate_is_too_large() {
    let sources = sources();
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for source in sources.iter().filter(|source| !source.is_test()) {
        let name = first_component(source.path.trim_start_matches("src/"));
        *sizes.entry(name).or_default() += source.body().lines().count();
    }
    let mut problems = Vec::new();
    for (name, lines) in sizes {
        if lines > CRATE_LINES_MAX {
            problems.push(format!(
                "{name}: {lines} lines of product code, the limit is {CRATE_LINES_MAX}: split the crate"
            ));
        }
    }
    report(&problems);
}

/// Returns the first component of a file's path: `node` for `node/net/frames`.
fn first_component(file: &str) -> &str {
    file.split('/').next().unwrap_or(file)
}

/// Returns the imports below `folder` that `edges` does not allow, and the files whose module `edges` does not list.
fn wrong_edges(imports: &Imports, folder: &str, edges: &[(&str, &[&str])]) -> Vec<String> {
    let mut problems = Vec::new();
    for (file, imported) in imports.below(folder) {
        let (from, to) = (file.trim_start_matches(folder), imported.trim_start_matches(folder));
        let (module, target) = (first_component(from), first_component(to));
        if module == target || module == "lib" {
            continue;
        }
        match edges.iter().find(|(known, _)| *known == module) {
            None => problems.push(format!("{folder}{from}: {module} is not in the table of allowed imports")),
            Some((_, allowed)) if !allowed.iter().any(|allowed| is_within(to, allowed)) => {
                problems.push(format!("{folder}{from}: {module} must not import {folder}{to}"));
            }
            Some(_) => {}
        }
    }
    problems
}

/// Returns true if `file` is `allowed` or below it: `net/timeline` is within `net`, and within `net/timeline`.
fn is_within(file: &str, allowed: &str) -> bool {
    file.strip_prefix(allowed).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[test]
fn modules_import_only_what_they_may() {
    let sources = sources();
    let imports = Imports::with_tests(&sources);
    let mut problems: Vec<_> =
        EDGES_WITHOUT_IO.iter().flat_map(|(folder, edges)| wrong_edges(&imports, folder, edges)).collect();
    let imports = Imports::read(&sources);
    problems.extend(EDGES_WITH_IO.iter().flat_map(|(folder, edges)| wrong_edges(&imports, folder, edges)));
    report(&problems);
}

/// Returns the imports below `folder` that do not go to an earlier one of `layers`.
fn upward_edges(folder: &str, layers: &[&str]) -> Vec<String> {
    let edges: Vec<_> = layers.iter().enumerate().map(|(at, module)| (*module, &layers[..at])).collect();
    wrong_edges(&Imports::read(&sources()), folder, &edges)
}

#[test]
fn calls_between_the_parts_of_the_controller_go_one_way() {
    report(&upward_edges("controller/", CONTROLLER_LAYERS));
}

#[test]
fn calls_between_the_parts_of_the_store_go_one_way() {
    let mut problems = upward_edges("store/", STORE_LAYERS);
    // The crate root defines `LogStore`, and `api` has its methods.
    problems.retain(|problem| !problem.ends_with("api must not import store/lib"));
    report(&problems);
}

/// Returns the circles of imports below `root` that are too large, or reach from one of its folders into another.
fn wrong_circles(imports: &Imports, root: &str) -> Vec<String> {
    let mut problems = Vec::new();
    for circle in imports.circles(root) {
        let folder = |file: &&str| first_component(file.trim_start_matches(root)).to_owned();
        let folders: BTreeSet<String> = circle.iter().map(folder).collect();
        if circle.len() <= CIRCLE_FILES_MAX && folders.len() == 1 {
            continue;
        }
        let limit = format!("the limit is {CIRCLE_FILES_MAX} files of one folder");
        problems.push(format!("{} files in {folders:?} import each other, {limit}:", circle.len()));
        let inside = imports.below(root).filter(|(file, other)| circle.contains(file) && circle.contains(other));
        problems.extend(inside.map(|(file, other)| format!("  {file} imports {other}")));
    }
    problems
}

#[test]
fn files_do_not_import_each_other_in_large_circles() {
    let imports = Imports::read(&sources());
    report(&CIRCLE_FOLDERS.iter().flat_map(|root| wrong_circles(&imports, root)).collect::<Vec<_>>());
}

#[test]
fn every_rule_has_a_module() {
    let mut problems = Vec::new();
    let root = root();
    let exists = |path: &str| root.join("src").join(path).is_dir() || root.join(format!("src/{path}.rs")).is_file();
    let paths = EDGES_WITHOUT_IO.iter().chain(EDGES_WITH_IO).flat_map(|(folder, edges)| {
        let names = edges.iter().flat_map(|(module, allowed)| std::iter::once(module).chain(*allowed));
        names.map(move |name| format!("{folder}{name}"))
    });
    for path in paths.filter(|path| !exists(path)) {
        problems.push(format!("a rule names src/{path}, which does not exist: remove the name"));
    }
    report(&problems);
}

#[test]
fn pure_modules_do_no_io() {
    let mut problems = Vec::new();
    for source in sources() {
        let pure = WITHOUT_IO.iter().chain(FEATURES).any(|name| source.path.starts_with(&format!("src/{name}/")));
        if !pure || source.is_test() {
            continue;
        }
        let code = source.code();
        for call in IMPURE {
            if code.contains(call) {
                problems
                    .push(format!("{}: {call} in a module without I/O: take the value as an argument", source.path));
            }
        }
    }
    report(&problems);
}

#[test]
fn crates_without_io_depend_on_none_with_io() {
    let mut problems = Vec::new();
    for name in WITHOUT_IO {
        let manifest = fs::read_to_string(root().join(format!("src/{name}/Cargo.toml"))).expect("a manifest");
        let (_, rest) = manifest.split_once("[dependencies]\n").expect("the manifest has dependencies");
        let lines = rest.lines().take_while(|line| !line.starts_with('['));
        for other in lines.filter_map(|line| line.strip_prefix("coreline-")?.split(['.', ' ']).next()) {
            if !WITHOUT_IO.contains(&other) {
                problems.push(format!("src/{name} has no I/O, and must not depend on coreline-{other}"));
            }
        }
    }
    report(&problems);
}

#[test]
fn kafka_stays_out_of_io_and_shards() {
    let mut problems = Vec::new();
    for source in sources() {
        if !(source.path.starts_with("shards/src") || source.path.starts_with("io/src")) {
            continue;
        }
        for (number, line) in source.code().lines().enumerate() {
            if line.to_lowercase().contains("kafka") {
                problems.push(format!("{}:{}: this package must not know Kafka", source.path, number + 1));
            }
        }
    }
    report(&problems);
}

#[test]
fn unsafe_code_stays_in_io_and_shards() {
    let mut problems = Vec::new();
    for source in sources() {
        let low = source.path.starts_with("io/") || source.path.starts_with("shards/");
        if low || source.is_this() {
            continue;
        }
        let code = source.code();
        if ["unsafe {", "unsafe fn", "unsafe impl"].iter().any(|word| code.contains(word)) {
            problems.push(format!("{}: unsafe outside io and shards", source.path));
        }
    }
    report(&problems);
}

/// Returns true if the second generic argument is `String`. `rest` is the code after the `<`.
fn has_string_as_error(rest: &str) -> bool {
    let mut depth = 0;
    let mut arguments = vec![String::new()];
    let mut previous = '<';
    for next in rest.chars().filter(|next| !next.is_whitespace()) {
        match next {
            '>' if previous == '-' => {}
            '>' if depth == 0 => break,
            '<' | '(' | '[' => depth += 1,
            '>' | ')' | ']' => depth -= 1,
            _ => {}
        }
        match next {
            ',' if depth == 0 => arguments.push(String::new()),
            _ => arguments.last_mut().expect("there is a first one").push(next),
        }
        previous = next;
    }
    arguments.get(1).is_some_and(|error| error == "String")
}

/// Returns the numbers of the lines on which a `Result<_, String>` begins.
fn string_errors(code: &str) -> Vec<usize> {
    let starts = ["Result<", "Result::<", "Ok::<", "Err::<"].into_iter().flat_map(|start| code.match_indices(start));
    let found = starts.filter(|(at, start)| has_string_as_error(&code[at + start.len()..]));
    found.map(|(at, _)| code[..at].matches('\n').count() + 1).collect()
}

/// A caller could decide about a `String` only by parsing it. `io` and `shards` do not know `coreline_formats`.
#[test]
fn errors_are_not_strings() {
    let mut problems = Vec::new();
    for source in sources() {
        if source.path.starts_with("io/") || source.path.starts_with("shards/") || source.is_test() {
            continue;
        }
        for line in string_errors(&source.code()) {
            problems.push(format!("{}:{line}: Result<_, String>: use coreline_formats::Error", source.path));
        }
    }
    report(&problems);
}

#[test]
fn a_string_as_an_error_is_found() {
    for (code, lines) in [
        ("fn f() -> Result<(), String> {", &[1][..]),
        ("type A = u8;\ntype B = Result<\n    Vec<(u8, [u8; 2])>,\n    String,\n>;", &[2]),
        ("Result<Result<u8, String>, Error>", &[1]),
        ("Result<Box<dyn Fn(u8, u8) -> u8>, String>", &[1]),
        ("Ok::<_, String>(())", &[1]),
        ("Result<String, Error>", &[]),
        ("Result<BTreeMap<String, String>, Error>", &[]),
        ("fn f(a: IoResult<(u8, String)>, b: Map<u8, String>)", &[]),
    ] {
        assert_eq!(string_errors(code), lines, "{code}");
    }
}

/// Otherwise the library does not build without the feature `uring`. The fuzz targets need that build.
#[test]
fn only_the_start_of_a_node_needs_the_backends_of_a_real_machine() {
    let mut problems = Vec::new();
    for source in sources() {
        let is_start = source.path.starts_with("src/cli/start") || source.path == "src/broker/server/linux.rs";
        if !source.path.starts_with("src/") || is_start || source.is_test() {
            continue;
        }
        let code = source.code();
        for module in ["coreline_io::epoll", "coreline_io::linux", "coreline_io::uring", "coreline_shards::threads"] {
            if code.contains(module) {
                problems.push(format!("{}: {module} outside src/cli/start", source.path));
            }
        }
    }
    report(&problems);
}

#[test]
fn commands_do_not_import_from_kafkas_tools() {
    let imports = Imports::read(&sources());
    // These two list all commands and tools.
    let is_outside = |file: &str| !is_within(file, "cli/kafka") && !["cli/lib", "cli/manual"].contains(&file);
    let wrong = imports.below("cli/").filter(|(file, imported)| is_outside(file) && is_within(imported, "cli/kafka"));
    report(&Vec::from_iter(wrong.map(|(file, imported)| format!("{file} must not import {imported}"))));
}

#[test]
fn pages_show_everything_as_text() {
    let sources = sources();
    let unescaped = sources.iter().filter(|s| s.path.starts_with("src/web/") && s.code().contains("_already_escaped"));
    report(
        &unescaped.map(|s| format!("{}: unescaped HTML would let a record add to a page", s.path)).collect::<Vec<_>>(),
    );
}

#[test]
fn the_manual_explains_warnings_that_exist() {
    let manual = fs::read_to_string(root().join("src/docs/troubleshooting.md")).expect("a page of the manual");
    let (_, section) = manual.split_once("\n## Warnings in the log\n").expect("the page has the section");
    let rows = section.split("\n## ").next().unwrap_or_default().lines().filter_map(|line| line.strip_prefix("| `"));
    let names = rows.filter_map(|row| row.split(" | ").next());
    let warnings: Vec<&str> = names.flat_map(|names| names.split('`').step_by(2)).collect();
    assert!(!warnings.is_empty(), "the section has a table of warnings");
    let sources = sources();
    let is_written = |warning: &str| sources.iter().any(|source| !source.is_test() && source.text.contains(warning));
    let unknown = warnings.into_iter().filter(|warning| !is_written(warning));
    let problem = |warning: &str| format!("troubleshooting.md explains {warning:?}, which no code logs");
    report(&unknown.map(problem).collect::<Vec<_>>());
}

#[test]
fn nothing_is_left_half_done() {
    let mut problems = Vec::new();
    for source in sources().iter().filter(|s| !s.is_this()) {
        for (number, line) in source.text.lines().enumerate() {
            for stub in STUBS {
                if line.contains(stub) {
                    problems.push(format!("{}:{}: {stub}", source.path, number + 1));
                }
            }
        }
    }
    report(&problems);
}

#[test]
fn forbidden_imports_are_found() {
    let text = "use crate::protocol::X; // std::fs\n\n#[cfg(test)]\nmod tests {\n use std::fs; }\n";
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let batch = source("src/formats/log/batch.rs", text);
    assert!(!batch.code().contains("std::fs"));
    let frames =
        source("src/node/net/frames.rs", "use crate::cores::connection_steering::Y;\nuse super::super::produce::Z;");
    let others = ["lib", "net/mod", "cores/mod", "cores/connection_steering", "produce/mod"]
        .map(|file| source(&format!("src/node/{file}.rs"), ""));
    let imports =
        Imports::read(&[vec![batch, frames, source("src/formats/protocol/mod.rs", "")], others.into()].concat());
    assert_eq!(
        wrong_edges(&imports, "formats/", EDGES_WITHOUT_IO[0].1),
        ["formats/log/batch: log must not import formats/protocol/mod"]
    );
    let in_node = wrong_edges(&imports, "node/", NODE_EDGES);
    assert_eq!(in_node, ["node/net/frames: net must not import node/produce/mod"]);
}

#[test]
fn a_circle_through_two_folders_is_found() {
    let source = |file: &str, text: &str| Source { path: format!("src/node/{file}.rs"), text: text.to_owned() };
    let (root, net) = (source("lib", ""), source("net/mod", "use crate::cores::X;"));
    let circles =
        |cores: &str| wrong_circles(&Imports::read(&[root.clone(), net.clone(), source("cores/mod", cores)]), "node/");
    assert_eq!(circles("use coreline_formats::ids::Y;"), [""; 0]);
    let found = circles("use crate::net::Y;");
    assert_eq!(found[1..], ["  node/cores/mod imports node/net/mod", "  node/net/mod imports node/cores/mod"]);
}
