//! The metrics endpoint of a real node, parsed like Prometheus does it.

use super::{Node, directory, expected, lines, refused, start_command, text};
use prometheus_parse::{Sample, Scrape, Value};
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};

pub(super) const ANY_PORT: &str = "coreline.metrics.listener=127.0.0.1:0";
/// What Prometheus asks for.
const PROMETHEUS: &str = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";

/// Names that Kafka has given, and that `promtool` does not like.
const NAMES_OF_KAFKA: [&str; 4] = [
    "kafka_log_logcleanermanager_uncleanable_partitions_count",
    "kafka_server_brokermetadatametrics_last_applied_record_lag_ms",
    "kafka_server_socket_server_metrics_connection_count",
    "kafka_server_socketservermetrics_connection_count",
];

pub(super) fn endpoint(node: &Node) -> &str {
    let (_, address) = node.ready.rsplit_once(" metrics=").expect("the ready line names the endpoint");
    address.split(' ').next().unwrap_or(address)
}

/// Sends a request and returns the whole answer.
pub(super) fn ask(address: &str, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).expect("connects");
    // Fails if the endpoint refuses the request before it has read all of it.
    let _ = stream.write_all(request);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8(answer).expect("text")
}

/// Returns the headers and the body of a page.
fn page(address: &str, accept: &str) -> (String, String) {
    let request = format!("GET /metrics HTTP/1.1\r\nHost: node\r\nAccept: {accept}\r\n\r\n");
    let answer = ask(address, request.as_bytes());
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{head}");
    (head.to_owned(), body.to_owned())
}

pub(super) fn scrape(address: &str) -> Scrape {
    let (head, body) = page(address, PROMETHEUS);
    assert!(head.contains("application/openmetrics-text; version=1.0.0"), "{head}");
    assert!(body.ends_with("\n# EOF\n"), "{body}");
    Scrape::parse(body.lines().map(|line| Ok(line.to_owned()))).expect("the format of Prometheus")
}

/// Returns the sum of all samples of a metric that have these labels.
pub(super) fn sum(scrape: &Scrape, metric: &str, labels: &[(&str, &str)]) -> f64 {
    let (of_quantile, others): (Vec<_>, Vec<_>) = labels.iter().copied().partition(|(name, _)| *name == "quantile");
    let quantile = of_quantile.first().map(|(_, value)| value.parse::<f64>().expect("a number"));
    let fits = |s: &&Sample| s.metric == metric && others.iter().all(|(name, value)| s.labels.get(name) == Some(value));
    let value = |s: &Sample| match &s.value {
        Value::Counter(value) | Value::Gauge(value) | Value::Untyped(value) => *value,
        Value::Histogram(buckets) => buckets.last().expect("the last bound is infinite").count,
        Value::Summary(all) => all.iter().filter(|q| Some(q.quantile) == quantile).map(|q| q.count).sum(),
    };
    scrape.samples.iter().filter(fits).map(value).sum()
}

#[test]
fn metrics_count_requests_and_records() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    let address = endpoint(&node).to_owned();
    let before = scrape(&address);
    assert_eq!(sum(&before, "kafka_server_brokertopicmetrics_messagesin_total", &[]), 0.0);
    node.ok(&["topic", "create", "orders", "--partitions", "3"], "");
    node.ok(&["topic", "create", "quiet"], "");
    node.ok(&["produce", "orders"], &lines(0..100));
    let mut values = node.values("orders");
    values.sort();
    let mut all = expected(0..100);
    all.sort();
    assert_eq!(values, all);

    let after = scrape(&address);
    let orders = [("topic", "orders")];
    assert_eq!(sum(&after, "kafka_server_brokertopicmetrics_messagesin_total", &orders), 100.0);
    let bytes_in = sum(&after, "kafka_server_brokertopicmetrics_bytesin_total", &orders);
    let bytes_out = sum(&after, "kafka_server_brokertopicmetrics_bytesout_total", &orders);
    assert!(bytes_in > 100.0 && bytes_out >= bytes_in, "{bytes_in} in, {bytes_out} out");
    assert_eq!(sum(&after, "coreline_topic_log_bytes", &orders), bytes_in);
    assert_eq!(sum(&after, "kafka_server_brokertopicmetrics_messagesin_total", &[("topic", "quiet")]), 0.0);
    assert_eq!(sum(&after, "kafka_controller_kafkacontroller_globaltopiccount", &[]), 2.0);
    assert_eq!(sum(&after, "kafka_server_replicamanager_partitioncount", &[]), 4.0);
    assert_eq!(sum(&after, "kafka_server_replicamanager_underminisrpartitioncount", &[]), 0.0);
    let produced = sum(&after, "kafka_network_requestmetrics_requests_total", &[("request", "Produce")]);
    assert!(produced >= 1.0);
    assert_eq!(
        sum(&after, "coreline_request_seconds", &[("request", "Produce")]),
        produced,
        "one latency for each request"
    );
    let commits = sum(&after, "coreline_group_commits_total", &[]);
    assert!(commits >= 1.0);
    assert_eq!(sum(&after, "coreline_flush_seconds", &[]), commits);
    let stages = [("request", "Produce"), ("stage", "device"), ("quantile", "0.99")];
    assert!(sum(&after, "coreline_request_recent_seconds", &stages) > 0.0);
    for growing in ["coreline_received_bytes_total", "coreline_sent_bytes_total", "coreline_system_calls_total"] {
        assert!(sum(&after, growing, &[]) > sum(&before, growing, &[]), "{growing}");
    }
    for positive in ["process_resident_memory_bytes", "process_cpu_seconds_total", "process_open_fds"] {
        assert!(sum(&after, positive, &[]) > 0.0, "{positive}");
    }
    assert_eq!(sum(&after, "coreline_uncleanable_partition", &[]), 0.0);
    let copied = |place| sum(&after, "coreline_copied_bytes_total", &[("where", place)]);
    assert_eq!(copied("chunk"), bytes_in, "small batches are copied once in memory");
    assert!(copied("write") >= bytes_in, "and once when they are written to the disk");
    assert_eq!(copied("read"), 0.0, "reads copy nothing");
    let requests = sum(&after, "kafka_network_requestmetrics_requests_total", &[]);
    assert!(sum(&after, "coreline_allocations_total", &[]) > requests);
    node.stop();
}

#[test]
fn dashboards_for_kafka_find_their_metrics() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    let address = endpoint(&node).to_owned();
    node.ok(&["topic", "create", "orders", "--partitions", "3"], "");
    node.ok(&["produce", "orders"], &lines(0..100));
    assert_eq!(node.values("orders").len(), 100);
    // A group that has committed the begin of each partition.
    node.ok(&["group", "reset", "late", "--topic", "orders", "--to-earliest", "--execute"], "");
    // Quantiles are of recent requests only, and the commands above may take long on a busy machine.
    node.ok(&["produce", "latest"], "x\n");
    let found = scrape(&address);
    let of = |metric: &str| sum(&found, metric, &[]);
    let orders = [("topic", "orders")];
    assert_eq!(of("kafka_controller_kafkacontroller_activecontrollercount"), 1.0);
    assert_eq!(of("kafka_server_kafkaserver_brokerstate"), 3.0);
    let partitions = of("kafka_server_replicamanager_partitioncount");
    for all in ["kafka_server_replicamanager_leadercount", "kafka_controller_kafkacontroller_globalpartitioncount"] {
        assert_eq!(of(all), partitions, "{all}");
    }
    for none in [
        "kafka_server_replicamanager_underreplicatedpartitions",
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        "kafka_log_logmanager_offlinelogdirectorycount",
        "coreline_disk_full",
    ] {
        assert!(found.samples.iter().any(|sample| sample.metric == none), "{none} is missing");
        assert_eq!(of(none), 0.0, "{none}");
    }
    assert_eq!(sum(&found, "kafka_log_log_logendoffset", &orders), 100.0);
    let bytes = sum(&found, "kafka_server_brokertopicmetrics_bytesin_total", &orders);
    assert_eq!(sum(&found, "kafka_log_log_size", &orders), bytes);
    assert!(sum(&found, "kafka_server_brokertopicmetrics_totalfetchrequests_total", &orders) >= 1.0);
    let produced = [("request", "Produce"), ("quantile", "0.99")];
    let [total, local] = ["totaltimems", "localtimems"]
        .map(|time| sum(&found, &format!("kafka_network_requestmetrics_{time}"), &produced));
    assert!(0.0 < local && local <= total * 1.01, "{local} ms of {total} ms");
    assert_eq!(sum(&found, "coreline_group_lag", &[("group", "late"), ("topic", "orders")]), 100.0);
    assert!(of("coreline_disk_free_bytes") < of("coreline_disk_size_bytes") && of("coreline_disk_free_bytes") > 0.0);
    assert!(of("coreline_core_cpu_seconds_total") > 0.0 && of("coreline_longest_scrape_step_seconds") > 0.0);
    node.stop();

    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.metrics.kafka.names=off"]);
    let found = scrape(endpoint(&node));
    let has = |metric: &str| found.samples.iter().any(|sample| sample.metric == metric);
    assert!(has("kafka_server_replicamanager_partitioncount"), "a metric that has no other name");
    assert!(!has("kafka_server_replicamanager_leadercount"));
    node.stop();
}

/// Returns what `promtool check metrics` says about a page, without the names that Kafka has given.
fn complaints(promtool: &OsStr, page: &str) -> Vec<String> {
    let mut command = Command::new(promtool);
    command.args(["check", "metrics"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("PROMTOOL runs");
    child.stdin.take().expect("piped").write_all(page.as_bytes()).expect("it reads everything first");
    let output = child.wait_with_output().expect("our child");
    let said = text(&output.stdout) + &text(&output.stderr);
    let is_new = |line: &&str| !NAMES_OF_KAFKA.iter().any(|name| line.starts_with(name));
    said.lines().filter(is_new).map(str::to_owned).collect()
}

#[test]
fn tools_that_accept_anything_get_the_text_format() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT]);
    node.ok(&["topic", "create", "orders"], "");
    node.ok(&["produce", "orders"], "x\n");
    let (head, body) = page(endpoint(&node), "*/*");
    assert!(head.contains("Content-Type: text/plain; version=0.0.4"), "{head}");
    assert!(body.contains("\n# TYPE coreline_batches_total counter\ncoreline_batches_total{"), "{body}");
    // `scripts/test` sets it.
    if let Some(promtool) = std::env::var_os("PROMTOOL").filter(|path| !path.is_empty()) {
        assert_eq!(complaints(&promtool, &body), Vec::<String>::new());
        assert!(!complaints(&promtool, "# TYPE lag_ms gauge\nlag_ms 1\n").is_empty(), "it would say something");
    } else {
        coreline_test_features::skip("its check of the format needs promtool");
    }
    node.stop();
}

#[test]
fn topics_beyond_the_limit_share_one_label() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.metrics.topics.max=1"]);
    for topic in ["a", "b", "c"] {
        node.ok(&["topic", "create", topic], "");
        node.ok(&["produce", topic], "x\n");
    }
    let scrape = scrape(endpoint(&node));
    let messages = |topic| sum(&scrape, "kafka_server_brokertopicmetrics_messagesin_total", &[("topic", topic)]);
    assert_eq!([messages("a"), messages("b"), messages("(others)")], [1.0, 0.0, 2.0]);
    assert_eq!(sum(&scrape, "coreline_topics_left_out", &[]), 2.0);
    node.stop();
}

#[test]
fn all_other_requests_are_refused() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT]);
    let address = endpoint(&node).to_owned();
    let long = [b"GET /metrics HTTP/1.1\r\nX: ".to_vec(), vec![b'a'; 64 << 10]].concat();
    let table: [(&[u8], &str); 5] = [
        (b"GET / HTTP/1.1\r\n\r\n", "HTTP/1.1 404 Not Found\r\n"),
        (b"POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", "HTTP/1.1 405 Method Not Allowed\r\n"),
        (b"\x00\x00\x00\x1f\x00\x12", "HTTP/1.1 400 Bad Request\r\n"),
        (b"GET /metrics\r\n\r\n", "HTTP/1.1 400 Bad Request\r\n"),
        (&long, "HTTP/1.1 431 Request Header Fields Too Large\r\n"),
    ];
    for (request, expected) in table {
        let answer = ask(&address, request);
        assert!(answer.starts_with(expected), "{answer:?}");
    }
    // As `nc -N` does, the client shuts down its side after the request.
    let (mut stream, mut answer) = (TcpStream::connect(&address).expect("connects"), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").and_then(|()| stream.shutdown(Shutdown::Write)).expect("sent");
    stream.read_to_string(&mut answer).expect("an answer");
    assert!(answer.contains("\r\nConnection: close\r\n") && answer.ends_with("# EOF\n"), "{answer}");
    let head = ask(&address, b"HEAD /metrics HTTP/1.1\r\n\r\n");
    assert!(head.contains("Content-Type: application/openmetrics-text") && !head.contains("Content-Length"), "{head}");
    node.stop();
}

#[test]
fn the_endpoint_is_optional_and_errors_name_its_setting() {
    let dir = directory();
    let node = Node::start(dir.path(), &[]);
    assert!(!node.ready.contains("metrics="), "{}", node.ready);
    node.stop();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("bound").to_string();
    let (code, error) = refused(start_command(dir.path(), &[&format!("coreline.metrics.listener={address}")]));
    assert_eq!(code, Some(12), "{error}");
    assert!(error.contains("coreline.metrics.listener") && error.contains(&address), "{error}");
    let (code, error) = refused(start_command(dir.path(), &["coreline.metrics.listener=nowhere"]));
    assert_eq!(code, Some(2), "{error}");
    assert!(error.contains("coreline.metrics.listener") && error.contains("host:port"), "{error}");
}
