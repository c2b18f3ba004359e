//! `coreline top`, `self-test`, `debug-bundle` and `log-level` with real nodes. What they need of permissions, and the
//! secrets that a bundle must not have, are in `security/on_call.rs`.

use super::features::tool;
use super::harness::{Cluster, NODES, eventually};
use super::metrics::{endpoint, scrape, sum};
use super::{Node, coreline, directory, http, metrics, text};
use coreline_connection::Client;
use coreline_formats::protocol::self_test::{SelfTestRequest, Step};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

fn rows<'a>(found: &'a Value, key: &str) -> &'a [Value] {
    found[key].as_array().unwrap_or_else(|| panic!("no list {key} in {found}"))
}

/// Runs `work` while a client with this id writes to the topic `orders` again and again, at most 5,000 times.
fn while_producing<T>(node: &Node, dir: &Path, client_id: &str, work: impl FnOnce() -> T) -> T {
    struct Ends<'a>(&'a AtomicBool);
    impl Drop for Ends<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let settings = dir.join("producer.properties");
    fs::write(&settings, format!("client.id={client_id}\n")).expect("written");
    let (has_ended, address, records) = (AtomicBool::new(false), &node.address, dir.join("records"));
    fs::write(&records, format!("{}\n", "x".repeat(99)).repeat(1000)).expect("written");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..5000).take_while(|_| !has_ended.load(Ordering::Relaxed)) {
                let mut command = coreline();
                command
                    .args(["produce", "orders", "--bootstrap-server", address])
                    .env("CORELINE_COMMAND_CONFIG", &settings);
                command.stdin(fs::File::open(&records).expect("readable")).output().expect("the binary runs");
            }
        });
        let _ends = Ends(&has_ended);
        work()
    })
}

#[test]
fn top_the_console_and_the_metrics_name_the_client_that_causes_the_load() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2", metrics::ANY_PORT, http::ANY_PORT]);
    node.ok(&["topic", "create", "orders", "quiet", "--partitions", "2"], "");
    while_producing(&node, dir.path(), "<b>\\u001b[2Jbulk", || {
        let id = "<b>\x1b[2Jbulk";
        let found = eventually("no load is shown", || {
            let found = node.json(&["top", "--json"]);
            let is_loaded = |key, column| found[key][0][column].as_f64() > Some(10_000.0);
            (is_loaded("topics", "bytes_in_per_second") && is_loaded("disks", "written_bytes_per_second"))
                .then_some(found)
        });
        let (client, user) = (&found["clients"][0], &found["users"][0]);
        assert_eq!([&client["client_id"], &client["principal"], &client["host"]], [id, "User:ANONYMOUS", "127.0.0.1"]);
        assert!(client["bytes_in_per_second"].as_f64() > client["bytes_out_per_second"].as_f64(), "{client}");
        assert!(user["bytes_in_per_second"].as_f64() > client["bytes_in_per_second"].as_f64(), "top is a client, too");
        assert_eq!(rows(&found, "topics").iter().map(|topic| &topic["topic"]).collect::<Vec<_>>(), ["orders"]);
        assert_eq!((rows(&found, "cores").len(), &found["errors"]), (2, &json!([])));
        assert_eq!(found["disks"][0]["directory"], dir.path().join("data").to_str().expect("text"));

        let shown = node.ok(&["top", "--by", "client", "--limit", "1"], "");
        assert!(
            shown.starts_with("CLIENT ") && shown.contains("\n<b>\\u{1b}[2Jbulk  User:") && shown.ends_with(" more)\n"),
            "{shown}"
        );
        let (status, page) = http::send(&node, "GET", "/console/load?by=clients&sort=in&node=1", "");
        assert!(status == 200 && page.contains("<td>&lt;b&gt;") && !page.contains("<b>"), "{page}");
        assert!(sum(&scrape(endpoint(&node)), "coreline_user_bytes_per_second", &[("direction", "in")]) > 1000.0);
    });
    // Responses count for their client, and the page stays bounded however many there are.
    let listed = eventually("the consumer is not in the metrics", || {
        for number in 0..15 {
            let options =
                coreline_connection::ConnectOptions { client_id: format!("app-{number}"), ..super::PATIENCE.into() };
            Client::connect(&node.address, options).expect("connects");
        }
        node.ok(&["consume", "orders", "-n", "1000"], "");
        let found = scrape(endpoint(&node));
        let listed =
            found.samples.iter().filter(|sample| sample.metric == "coreline_client_requests_per_second").count();
        (sum(&found, "coreline_client_bytes_per_second", &[("direction", "out")]) > 10_000.0 && listed >= 10)
            .then_some(listed)
    });
    assert_eq!(listed, 10);
    assert_eq!(http::send(&node, "GET", "/console/load?by=nothing", "").0, 400);
    assert!(node.fails(&["top", "--broker", "7"], "").contains("broker \"7\" does not exist: the cluster has 1"));
    node.stop();
}

fn names_in(dir: &Path) -> Vec<String> {
    fs::read_dir(dir).expect("a directory").flatten().map(|entry| text(entry.file_name().as_encoded_bytes())).collect()
}

#[test]
fn a_self_test_refuses_a_busy_node_and_a_second_test_and_leaves_no_file_after_a_crash() {
    let dir = directory();
    let (node, data) = (Node::start(dir.path(), &["coreline.cores=2"]), dir.path().join("data"));
    node.ok(&["topic", "create", "orders"], "");
    while_producing(&node, dir.path(), "bulk", || {
        let refused = eventually("the load is not noticed", || {
            let output = node.run(&["self-test", "--seconds", "1"], "");
            (!output.status.success()).then(|| text(&output.stderr))
        });
        assert!(refused.contains("the cluster is busy: clients write ") && refused.contains("--force"), "{refused}");
        let forced = node.ok(&["self-test", "--seconds", "1", "--force"], "");
        assert!(forced.contains("FSYNC P50") && forced.contains("\nPassed."), "{forced}");
    });
    assert!(node.fails(&["self-test", "--only", "network", "--force"], "").contains("at least 2 brokers"));

    let connect = || Client::connect(&node.address, super::PATIENCE).expect("connects");
    let request =
        |step, target, duration_ms| SelfTestRequest { step, target, duration_ms, ..SelfTestRequest::default() };
    let refusal = |request: SelfTestRequest| {
        connect().call_version(&request, 0).expect("a response").error_message.unwrap_or_default()
    };
    let (fsync, send) = (Step::Fsync as i8, Step::Send as i8);
    for (wrong, expected) in [
        (request(9, 0, 1), "step 9 is unknown"),
        (request(fsync, 0, i32::MAX), "expected 1 to 10000 ms"),
        (request(fsync, -1, 1), "directory -1: expected 0 to 0"),
        (request(send, 7, 1), "broker 7 is not registered"),
    ] {
        assert!(refusal(wrong).ends_with(expected), "{expected}");
    }
    let has_open_file = || {
        let targets = fs::read_dir(format!("/proc/{}/fd", node.pid))
            .ok()?
            .flatten()
            .filter_map(|fd| fs::read_link(fd.path()).ok());
        targets.into_iter().find(|target| target.ends_with(".self-test (deleted)"))
    };
    let _running = eventually("a second test is not refused", || {
        let mut running = connect();
        running.send_only(&request(Step::Write as i8, 0, 10_000), 0).expect("sent");
        eventually("the test does not begin", has_open_file);
        refusal(request(fsync, 0, 1)).starts_with("another self-test is running").then_some(running)
    });
    node.kill();
    let has_file = || names_in(&data).iter().any(|name| name.contains("self-test"));
    assert!(!has_file());
    // What a crash between creating and unlinking the file leaves.
    fs::write(data.join(".self-test"), "").expect("written");
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    eventually("the file is not removed", || (!has_file()).then_some(()));
    node.stop();
}

/// Runs `coreline debug-bundle` through `run`, and unpacks the archive with `tar`. Returns the output and the files.
pub(super) fn bundle(dir: &Path, run: impl FnOnce(&[&str]) -> String) -> (Value, BTreeMap<String, String>) {
    let place = tempfile::tempdir_in(dir).expect("a directory");
    let archive = place.path().join("bundle.tar.gz");
    let said = serde_json::from_str(&run(&["debug-bundle", "--json", "--output", archive.to_str().expect("text")]));
    let mut tar = Command::new("tar");
    let listed = tar.arg("-xvzf").arg(&archive).current_dir(place.path()).output().expect("tar runs");
    assert!(listed.status.success(), "{}", text(&listed.stderr));
    let file = |path: &str| {
        let (_, name) = path.split_once('/').expect("all files are in one directory");
        (name.to_owned(), text(&fs::read(place.path().join(path)).expect("unpacked")))
    };
    (said.expect("JSON"), text(&listed.stdout).lines().map(file).collect())
}

#[test]
fn the_tools_cover_all_brokers_of_a_cluster_and_name_the_one_that_is_down() {
    let cluster = Cluster::configure();
    let id = cluster.format_new(&NODES);
    let [first, second, third] = cluster.start_all();

    // Brokers that share a machine may well be outliers.
    let output = first.run(&["self-test", "--seconds", "1", "--json"], "");
    let found: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", text(&output.stderr)));
    assert_eq!((&found["passed"], &found["errors"]), (&json!(output.status.success()), &json!([])));
    let pairs: Value = rows(&found, "links").iter().map(|link| json!([link["broker"], link["to"]])).collect();
    assert_eq!(pairs, json!([[1, 2], [1, 3], [2, 1], [2, 3], [3, 1], [3, 2]]));
    assert_eq!(found["disks"][2]["directory"], cluster.home(3).join("data").to_str().expect("text"));
    for tested in rows(&found, "disks").iter().chain(rows(&found, "links")) {
        let [p50, max, rate] = ["p50_us", "max_us", "bytes_per_second"].map(|key| tested[key].as_f64().unwrap_or(0.0));
        assert!(p50 > 0.0 && p50 <= max && rate > 0.0, "{tested}");
    }

    let levels = first.json(&["log-level", "coreline.store=warn", "--broker", "2", "--json"]);
    assert_eq!((&levels[0]["broker"], &levels[0]["levels"]["coreline.store.journal"]), (&json!(2), &json!("WARN")));
    first.ok(&["topic", "create", "orders", "--config", "retention.ms=12345678"], "");
    third.kill();
    let (said, files) = bundle(&cluster.home(1), |arguments| first.ok(arguments, ""));
    assert!(said["complete"] == false && said["missing"].to_string().contains("node 3: cannot connect"), "{said}");
    for (name, expected) in [
        ("manifest.json", "node 3: cannot connect"),
        ("status.json", id.as_str()),
        ("top.json", "\"busy\""),
        ("topics.json", "\"retention.ms\": \"12345678\""),
        ("node-1/log-levels.properties", "\ncoreline.store=INFO\n"),
        ("node-2/log-levels.properties", "\ncoreline.store=WARN\n"),
        ("node-2/settings.properties", "\nnode.id=2\n"),
        ("node-2/metrics.txt", "\nprocess_open_fds "),
        ("node-2/latency.json", "\"slowest\""),
        ("node-2/log.txt", "running a self-test"),
        ("node-2/host/meminfo", "MemTotal"),
        ("node-2/host/process-status", &format!("\nPid:\t{}\n", second.pid)),
        ("node-2/host/tune.json", "\"clock-source\""),
    ] {
        assert!(files.get(name).is_some_and(|file| file.contains(expected)), "{name}: {:?}\n{said}", files.get(name));
    }
    let top = first.json(&["top", "--by", "core", "--json"]);
    assert_eq!((rows(&top, "cores").len(), &top["errors"][0]["broker"]), (2, &json!(3)), "{top}");
    assert!(first.fails(&["log-level"], "").contains("broker 3: cannot connect"));
    let existing = cluster.home(1).join("server.properties");
    assert!(first.fails(&["debug-bundle", "-o", existing.to_str().expect("text")], "").contains("File exists"));
    first.kill();
    second.kill();
}

#[test]
fn a_bundle_has_the_dedicated_controller_whose_levels_can_be_changed_too() {
    let cluster = Cluster::with_roles(&[1], &[9]);
    cluster.format_new(&[1, 9]);
    let (dir, controller) = (&cluster.dir, cluster.controller(9));
    let (voter, broker) = (cluster.start(9), cluster.start(1));
    let alter =
        ["--bootstrap-controller", &controller, "--broker-logger", "9", "--alter", "--add-config", "coreline.io=ERROR"];
    assert_eq!(
        tool(dir.path(), "kafka-configs", &alter),
        (Some(0), "Completed updating config for broker-logger 9.\n".into())
    );
    let (said, files) = bundle(dir.path(), |arguments| broker.ok(arguments, ""));
    assert_eq!((&said["nodes"], &said["missing"]), (&json!([1, 9]), &json!([])));
    assert!(files["node-9/metrics.txt"].contains("activecontrollercount 1\n"));
    assert!(files["node-9/log.txt"].contains("log levels changed levels=\"coreline.io=ERROR\""));
    broker.stop();
    voter.stop();
}

#[test]
fn log_levels_change_while_a_node_runs() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    let creation_is_logged = |topic: &str| {
        node.ok(&["topic", "create", topic], "");
        node.log().contains(&format!("topic created topic=\"{topic}\""))
    };
    let configs = |arguments: &[&str]| {
        tool(
            dir.path(),
            "kafka-configs",
            &[&["--bootstrap-server", &node.address, "--broker-logger", "1"], arguments].concat(),
        )
    };
    assert!(
        node.ok(&["log-level", "warn"], "")
            .starts_with("LOGGER                       BROKER 1\nroot                         WARN\n")
    );
    assert!(!creation_is_logged("a") && node.log().contains("log levels changed levels=\"root=WARN\""));
    assert_eq!(configs(&["--alter", "--add-config", "coreline.broker=DEBUG"]).0, Some(0));
    assert!(creation_is_logged("b"));
    eventually("nothing is logged at the level DEBUG", || node.log().contains("connection ended").then_some(()));
    assert!(configs(&["--describe"]).1.contains("\n  coreline.broker.net=DEBUG sensitive=false synonyms={}\n"));

    // A request with an invalid part changes nothing.
    assert!(configs(&["--alter", "--add-config", "root=LOUD"]).1.contains("not a supported log level"));
    assert!(node.fails(&["log-level", "off", "kafka.server=info"], "").contains("Logger kafka.server does not exist!"));
    let refusal = node.fails(&["log-level", "--reset", "root"], "");
    assert!(refusal.contains("root logger is not allowed") && refusal.contains("coreline log-level info"), "{refusal}");
    let levels = &node.json(&["log-level", "--reset", "coreline.broker", "--json"])[0]["levels"];
    assert_eq!([&levels["root"], &levels["coreline.broker.net"]], ["WARN", "WARN"]);
    assert!(!creation_is_logged("c"));
    node.stop();
}
