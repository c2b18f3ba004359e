//! `coreline tune` on a fixture: the `/sys` and `/proc` of a small two-socket machine. Every command here has `--root`.

use super::{coreline, directory, text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const CPU: &str = "sys/devices/system/cpu";
const NVME: &str = "sys/devices/pci0/0000:01:00.0";
const SATA: &str = "sys/devices/pci0/0000:02:00.0/host0/block/sda";
const CARD: &str = "sys/devices/pci1/0000:81:00.0";
const THP: &str = "sys/kernel/mm/transparent_hugepage/enabled";
const BACKLOG: &str = "proc/sys/net/core/somaxconn";
const RECORD: &str = "run/coreline-tune/undo.json";

/// The root of the machine is `root` in the directory.
struct Fixture(TempDir);

impl Fixture {
    /// CPUs n and n + 4 are threads of one core. The data is on a RAID of an NVMe partition and a SATA disk.
    fn untuned() -> Self {
        let fixture = Self(directory());
        for cpu in 0..8 {
            fixture.put(&format!("{CPU}/cpufreq/policy{cpu}/scaling_governor"), "powersave");
            fixture.link(&format!("{CPU}/cpu{cpu}/cpufreq"), &format!("{CPU}/cpufreq/policy{cpu}"));
            fixture
                .put(&format!("{CPU}/cpu{cpu}/topology/thread_siblings_list"), &format!("{},{}", cpu % 4, cpu % 4 + 4));
            for (state, latency) in ["0", "2", "170"].iter().enumerate() {
                fixture.put(&format!("{CPU}/cpu{cpu}/cpuidle/state{state}/latency"), latency);
                fixture.put(&format!("{CPU}/cpu{cpu}/cpuidle/state{state}/disable"), "0");
            }
        }
        for (irq, device, handler) in [(40, NVME, "nvme0q1"), (50, CARD, "eth0-TxRx-0"), (51, CARD, "eth0-TxRx-1")] {
            fixture.put(&format!("{device}/msi_irqs/{irq}"), "msix");
            fixture.put(&format!("proc/irq/{irq}/smp_affinity_list"), "0-7");
            fs::create_dir(fixture.path(&format!("proc/irq/{irq}/{handler}"))).expect("a directory");
        }
        let (namespace, raid) = (format!("{NVME}/nvme/nvme0/nvme0n1"), "sys/devices/virtual/block/md0");
        let clock = "sys/devices/system/clocksource/clocksource0";
        for (path, value) in [
            ("etc/coreline/server.properties", "coreline.cores=2,3,4,5,6,7\nlog.dirs=/data/coreline"),
            ("data/lost+found", ""),
            (&format!("{CPU}/online"), "0-7"),
            (&format!("{CPU}/isolated"), ""),
            ("sys/devices/system/node/node0/cpulist", "0-1,4-5"),
            (&format!("{NVME}/numa_node"), "0"),
            (&format!("{namespace}/nvme0n1p1/partition"), "1"),
            (&format!("{namespace}/queue/scheduler"), "[none] mq-deadline"),
            (&format!("{namespace}/queue/write_cache"), "write through"),
            (&format!("{SATA}/queue/scheduler"), "none [mq-deadline] kyber"),
            (&format!("{SATA}/queue/write_cache"), "write through"),
            (&format!("{SATA}/device/scsi_disk/0:0:0:0/cache_type"), "write back"),
            (&format!("{CARD}/net/eth0/operstate"), "up"),
            (&format!("{clock}/current_clocksource"), "hpet"),
            (&format!("{clock}/available_clocksource"), "tsc hpet acpi_pm "),
            ("sys/fs/cgroup/system.slice/cpu.max", "200000 100000"),
            (THP, "[always] madvise never"),
            (BACKLOG, "128"),
            ("proc/sys/kernel/osrelease", "6.12.80"),
            ("proc/sys/kernel/io_uring_disabled", "2"),
            ("proc/swaps", "Filename Type Size Used Priority\n/swapfile file 1024 0 -2"),
            (
                "proc/self/mountinfo",
                "1 0 8:17 / / rw - ext4 /dev/sdb1 rw\n2 1 9:0 / /data rw,relatime - xfs /dev/md0 rw",
            ),
            ("proc/1/comm", "systemd"),
            ("proc/900/task/901/comm", "coreline-shard-"),
            ("proc/900/task/901/status", "Name:\tcoreline-shard-\nCpus_allowed_list:\t5"),
            ("proc/70/comm", "irqbalance"),
            ("proc/900/comm", "coreline"),
            ("proc/900/cmdline", "/usr/bin/coreline\0start\0"),
            ("proc/900/cgroup", "0::/system.slice/coreline.service"),
            ("proc/900/environ", "LANG=C\0"),
            ("proc/900/limits", "Max open files  1024  524288  files\nMax locked memory  8388608  8388608  bytes"),
        ] {
            fixture.put(path, value);
        }
        fixture.link(&format!("{raid}/slaves/nvme0n1p1"), &format!("{namespace}/nvme0n1p1"));
        fixture.link(&format!("{raid}/slaves/sda"), SATA);
        fixture.link("sys/dev/block/9:0", raid);
        fixture.link("sys/class/net/eth0", &format!("{CARD}/net/eth0"));
        fixture
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join("root").join(path)
    }

    fn with_parent(&self, path: &str) -> PathBuf {
        fs::create_dir_all(self.path(path).parent().expect("below the root")).expect("a directory");
        self.path(path)
    }

    fn put(&self, path: &str, value: &str) {
        fs::write(self.with_parent(path), format!("{value}\n")).expect("written");
    }

    fn link(&self, path: &str, target: &str) {
        symlink(self.path(target), self.with_parent(path)).expect("a link");
    }

    /// Returns the value of each file but the undo record, by its path below the root.
    fn values(&self) -> BTreeMap<String, String> {
        let (root, mut values) = (self.path(""), BTreeMap::new());
        let mut waiting = vec![root.clone()];
        while let Some(path) = waiting.pop() {
            if path.is_symlink() || path == root.join(RECORD) {
                continue;
            }
            if let Ok(entries) = fs::read_dir(&path) {
                waiting.extend(entries.flatten().map(|entry| entry.path()));
                continue;
            }
            let text = fs::read_to_string(&path).expect("text");
            let selected = text.split(['[', ']']).nth(1).unwrap_or(&text).trim();
            values.insert(path.strip_prefix(&root).expect("below the root").display().to_string(), selected.to_owned());
        }
        values
    }

    /// Returns the exit code, the output and the error message.
    fn tune(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let output =
            coreline().args(["tune", "--root"]).arg(self.path("")).args(arguments).output().expect("the binary runs");
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    }

    fn json(&self, arguments: &[&str], expected_code: i32) -> Value {
        let (code, out, error) = self.tune(&[arguments, &["--json"]].concat());
        assert_eq!(code, Some(expected_code), "{out}{error}");
        serde_json::from_str(&out).expect("JSON")
    }

    /// Returns the files whose values differ from those in `before`.
    fn changed_since(&self, before: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        self.values().into_iter().filter(|(path, value)| before.get(path) != Some(value)).collect()
    }
}

fn words(list: &Value, keys: &[&str]) -> Vec<String> {
    let line = |item: &Value| keys.iter().map(|key| item[key].as_str().expect("text")).collect::<Vec<_>>().join(" | ");
    list.as_array().expect("a list").iter().map(line).collect()
}

#[test]
fn checks_show_the_present_and_the_wanted_value_and_change_nothing() {
    let fixture = Fixture::untuned();
    let before = fixture.values();
    let found = fixture.json(&[], 1);
    let expected = [
        "change | governor | CPUs 2-7 | powersave | performance",
        "change | idle-states | CPUs 2-7 | wakes in 170 µs | below 10 µs",
        "ok | spare-core | CPUs without a shard | 0-1 | at least 1",
        "optional | cpu-isolation | isolated CPUs | none | 2-7",
        "optional | hyper-threads | CPUs 2-7 | 4 physical | 6 physical",
        "manual | cpu-quota | the running node | 200000 100000 | none",
        "optional | numa | nvme0n1 | near CPUs 0-1,4-5 | near CPUs 2-7",
        "manual | irqbalance | machine | running | not running",
        "ok | interrupts | nvme0n1 | managed by the kernel | managed by the kernel",
        "change | interrupts | eth0 | 2 on CPUs 0-7 | on CPUs 0-1 (no physical core is free)",
        "n/a | interrupt-cores | - | - | -",
        "n/a | receive-queues | - | - | -",
        "n/a | rps | - | - | -",
        "n/a | rfs | - | - | -",
        "n/a | xps | - | - | -",
        "ok | file-system | /data/coreline | xfs | ext4 or xfs",
        "manual | noatime | /data/coreline | relatime | noatime",
        "ok | dedicated-disk | /data/coreline | not shared with / | not shared with /",
        "ok | io-scheduler | nvme0n1 | none | none",
        "change | io-scheduler | sda | mq-deadline | none",
        "ok | write-cache | nvme0n1 | no volatile cache | no volatile cache",
        "manual | write-cache | sda | cache is not flushed | write back",
        "change | huge-pages | machine | always | madvise",
        "optional | heap-huge-pages | the running node | off | on",
        "manual | swap | machine | on | off",
        "ok | open-files | the running node | 524288 | at least 65536",
        "manual | locked-memory | the running node | 8.00 MiB | at least 64.0 MiB",
        "change | clock-source | machine | hpet | tsc",
        "manual | io-uring | machine | disabled | enabled",
        "change | listen-backlog | net.core.somaxconn | 128 | at least 4096",
    ];
    assert_eq!(words(&found["checks"], &["state", "check", "subject", "present", "wanted"]), expected);
    let manual = include_str!("../../docs/tuning.md");
    assert!(words(&found["checks"], &["check"]).iter().all(|check| manual.contains(&format!("`{check}`"))));
    let (code, out, _) = fixture.tune(&[]);
    assert!(code == Some(1) && out.contains("\nswap: A shard stops") && out.contains("\n  Run swapoff"), "{out}");
    assert!(out.contains("set coreline.cores=2,3,4,5\n"), "{out}");
    assert!(out.contains("rcu_nocbs=2-7, and set coreline.cores=2,3,4,5,6,7\n"), "{out}");
    let of_count = fixture.json(&["--override", "coreline.cores=1"], 1);
    assert_eq!(of_count["checks"][0]["subject"], "CPUs 5", "the CPU that the running node has chosen");
    assert_eq!((fixture.values(), fixture.path("run").exists()), (before, false));
}

#[test]
fn apply_changes_only_what_is_safe_and_undo_restores_it() {
    let fixture = Fixture::untuned();
    let before = fixture.values();
    let applied = fixture.json(&["--apply", "--skip", "clock-source"], 0);
    assert!(!words(&applied["checks"], &["state"]).contains(&"change".to_owned()), "{applied}");
    let mut expected = BTreeMap::from(
        [
            ("proc/irq/50/smp_affinity_list", "0-1"),
            ("proc/irq/51/smp_affinity_list", "0-1"),
            (&format!("{SATA}/queue/scheduler"), "none"),
            (THP, "madvise"),
            (BACKLOG, "4096"),
        ]
        .map(|(path, value)| (path.to_owned(), value.to_owned())),
    );
    for cpu in 2..8 {
        expected.insert(format!("{CPU}/cpufreq/policy{cpu}/scaling_governor"), "performance".to_owned());
        expected.insert(format!("{CPU}/cpu{cpu}/cpuidle/state2/disable"), "1".to_owned());
    }
    assert_eq!(fixture.changed_since(&before), expected);

    // A second run must not record the values of the first as the previous ones. Now all CPUs run shards.
    fixture.put(THP, "never");
    let again = fixture.json(&["--apply", "--override", "coreline.cores=all", "--skip", "governor,idle-states"], 0);
    assert_eq!(words(&again["changes"], &["from", "to"]), ["0-1 | 0", "0-1 | 1", "never | madvise", "hpet | tsc"]);

    fixture.put(BACKLOG, "9000");
    let applied = fixture.values();
    assert!(fixture.tune(&["--undo", "--dry-run"]).1.contains("would change "));
    assert!(fixture.tune(&["--apply", "--dry-run"]).0 == Some(0) && fixture.values() == applied);
    let (code, out, _) = fixture.tune(&["--undo"]);
    assert!(code == Some(0) && out.contains("something else has since set it to 9000"), "{out}");
    assert_eq!(fixture.changed_since(&before), BTreeMap::from([(BACKLOG.to_owned(), "9000".to_owned())]));
    assert!(fixture.tune(&["--undo"]).1.starts_with("Nothing to undo"));
}

#[test]
fn interrupts_avoid_the_hyper_threads_of_shards() {
    let fixture = Fixture::untuned();
    for (cores, expected) in [("1,2,3", "0,4"), ("0,1,2,3", "4-7")] {
        fixture.json(&["--apply", "--override", &format!("coreline.cores={cores}")], 0);
        assert_eq!(fixture.values()["proc/irq/50/smp_affinity_list"], expected, "shards on {cores}");
    }
}

#[test]
fn nothing_is_changed_without_an_undo_record_or_outside_of_the_tunables() {
    let fixture = Fixture::untuned();
    fixture.put("run/coreline-tune/undo.tmp/in-the-way", "");
    let before = fixture.values();
    let (code, _, error) = fixture.tune(&["--apply"]);
    assert!(code == Some(1) && error.contains("nothing was changed: cannot write "), "{error}");
    fixture.put(RECORD, "[{");
    for flag in ["--apply", "--undo"] {
        let (code, _, error) = fixture.tune(&[flag]);
        assert!(code == Some(1) && error.contains("undo.json is corrupt"), "{error}");
    }
    fixture.put(RECORD, r#"[{"path": "/sys/../proc/70/comm", "from": "other", "to": "irqbalance"}]"#);
    assert_eq!(words(&fixture.json(&["--undo"], 1)["changes"], &["outcome"]), ["failed"]);
    assert_eq!(fixture.values(), before);

    // A link to a file of this test beside the root. The other changes are still made.
    fs::remove_dir_all(fixture.path("run")).expect("removed");
    let beside = fixture.0.path().join("beside");
    fs::rename(fixture.path(BACKLOG), &beside).and_then(|()| symlink(&beside, fixture.path(BACKLOG))).expect("moved");
    let outcomes = words(&fixture.json(&["--apply"], 1)["changes"], &["outcome", "path"]);
    let failed: Vec<&String> = outcomes.iter().filter(|outcome| !outcome.starts_with("changed")).collect();
    assert_eq!(failed, [&format!("failed | /{BACKLOG}")]);
    assert_eq!(
        (fs::read_to_string(beside).expect("text").as_str(), fixture.values()[THP].as_str()),
        ("128\n", "madvise")
    );
}

#[test]
fn the_commands_of_the_systemd_unit_tune_and_restore() {
    let fixture = Fixture::untuned();
    let (before, unit) = (fixture.values(), include_str!("../../packaging/debian/coreline-tune.service"));
    for (key, is_tuned) in [("ExecStart=", true), ("ExecStopPost=", false)] {
        let line =
            unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix("/usr/bin/coreline tune ")).expect(key);
        let below_root = |word: &str| match Path::new(word).is_absolute() {
            true => fixture.path(&word[1..]).display().to_string(),
            false => word.to_owned(),
        };
        let arguments: Vec<String> = line.split(' ').map(below_root).collect();
        let (code, out, error) = fixture.tune(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!((code, fixture.values() != before), (Some(0), is_tuned), "{out}{error}");
    }
}

const NETWORK_CHECKS: [&str; 5] = ["interrupt-cores", "receive-queues", "rps", "rfs", "xps"];
const FLOWS: &str = "proc/sys/net/core/rps_sock_flow_entries";

impl Fixture {
    /// Two sockets with 16 cores each, whose threads are the CPUs n and n + 32. A VLAN is on a bond of `eth0`, with 4 queues on
    /// the second socket, and `eth1`, a virtio card with 1 queue. `eth2` is down.
    fn large() -> Self {
        let fixture = Self(directory());
        for cpu in 0..64 {
            let siblings = format!("{},{}", cpu % 32, cpu % 32 + 32);
            fixture.put(&format!("{CPU}/cpu{cpu}/topology/thread_siblings_list"), &siblings);
        }
        fixture.put(&format!("{CPU}/online"), "0-63");
        fixture.put("sys/devices/system/node/node1/cpulist", "16-31,48-63");
        fixture.put(&format!("{CARD}/numa_node"), "1");
        fixture.put("sys/devices/pci0/0000:00:03.0/numa_node", "-1");
        fixture.put("sys/class/net/bonding_masters", "bond0");
        fixture.put(FLOWS, "0");
        for (name, device, queues, state) in [
            ("eth0", CARD, 4, "up"),
            ("eth1", "sys/devices/pci0/0000:00:03.0/virtio2", 1, "unknown"),
            ("eth2", "sys/devices/pci0/0000:00:04.0", 1, "down"),
            ("bond0", "sys/devices/virtual", 16, "up"),
            ("bond0.7", "sys/devices/virtual", 1, "up"),
        ] {
            let card = format!("{device}/net/{name}");
            fixture.put(&format!("{card}/operstate"), state);
            fixture.link(&format!("sys/class/net/{name}"), &card);
            for queue in 0..queues {
                fixture.put(&format!("{card}/queues/rx-{queue}/rps_cpus"), "00000000,00000000");
                fixture.put(&format!("{card}/queues/rx-{queue}/rps_flow_cnt"), "0");
                fixture.put(&format!("{card}/queues/tx-{queue}/xps_cpus"), "00000000,00000000");
            }
        }
        fixture
    }

    /// Returns the findings about the network, and their remedies.
    fn network(&self, cores: &str) -> (Vec<String>, Vec<String>) {
        let (_, out, error) = self.tune(&["--json", "--override", &format!("coreline.cores={cores}")]);
        let all: Value = serde_json::from_str(&out).expect(&error);
        let is_meant = |finding: &&Value| NETWORK_CHECKS.iter().any(|check| finding["check"] == *check);
        let found: Vec<Value> = all["checks"].as_array().expect("a list").iter().filter(is_meant).cloned().collect();
        let remedies = found.iter().filter_map(|finding| finding["remedy"].as_str().map(str::to_owned)).collect();
        (words(&Value::from(found), &["state", "check", "subject", "present", "wanted"]), remedies)
    }

    /// Runs what the remedies do in the directories of queues, which is all relative to these, in those of the fixture.
    fn follow(&self, remedies: &[String]) {
        for remedy in remedies.iter().filter_map(|remedy| remedy.strip_prefix("Run: cd /")) {
            let mut steps = remedy.split(" && ");
            let directory = self.path(steps.next().expect("a directory"));
            let (sysctls, steps): (Vec<&str>, Vec<&str>) = steps.partition(|step| step.starts_with("sysctl "));
            for sysctl in sysctls {
                self.put(FLOWS, sysctl.strip_prefix("sysctl net.core.rps_sock_flow_entries=").expect("the only one"));
            }
            let script = steps.join(" && ");
            assert!(!script.contains(" /") && !script.contains(".."), "{script}");
            let output = Command::new("sh").args(["-ec", &script]).current_dir(directory).output().expect("a shell");
            assert!(output.status.success(), "{script}: {}", text(&output.stderr));
        }
    }
}

#[test]
fn the_advice_for_network_cards_can_be_followed() {
    let fixture = Fixture::large();
    let is_open = |line: &&String| !line.starts_with("ok");
    let (found, remedies) = fixture.network("all");
    let expected = [
        "optional | interrupt-cores | physical cores without a shard | 0 | at least 2",
        "optional | receive-queues | eth0 | 4 | at least 16",
        "optional | receive-queues | eth1 | 1 | at least 32",
        "optional | rps | eth0 | off | on CPUs 16-31,48-63",
        "optional | rps | eth1 | off | on CPUs 0-63",
        "optional | rfs | eth0 | off | on",
        "optional | rfs | eth1 | off | on",
        "optional | xps | eth0 | no queue for CPUs 0-63 | shards per queue: at most 16",
    ];
    assert_eq!(found, expected);
    fixture.follow(&remedies);
    assert_eq!(Vec::from_iter(fixture.network("all").0.iter().filter(is_open)), expected[..3]);
    let values = fixture.values();
    let of_eth0 = |file: &str| values[&format!("{CARD}/net/eth0/queues/{file}")].as_str();
    assert_eq!(
        ["rx-3/rps_cpus", "rx-3/rps_flow_cnt", "tx-2/xps_cpus"].map(of_eth0),
        ["ffff0000,ffff0000", "8192", "ffff,0"]
    );

    // With cores for interrupts, no packet is to be steered to a shard any more.
    let advice =
        remedies[0].strip_prefix("Leave CPUs 0,16,32,48 to interrupts: set coreline.cores=").expect(&remedies[0]);
    let cores = advice.split(", ").next().expect("a list");
    let (found, remedies) = fixture.network(cores);
    let expected = [
        "ok | interrupt-cores | physical cores without a shard | 2 | at least 2",
        "ok | receive-queues | eth0 | 4 | at least 1",
        "optional | receive-queues | eth1 | 1 | at least 2",
        "optional | rps | eth0 | on CPUs 16-31,48-63 | off",
        "optional | rps | eth1 | on CPUs 0-63 | on CPUs 0,16,32,48",
        "optional | rfs | eth0 | on | off",
        "optional | rfs | eth1 | on | off",
        "ok | xps | eth0 | shards per queue: 15 | shards per queue: at most 15",
    ];
    assert_eq!(found, expected);
    fixture.follow(&remedies);
    assert_eq!(Vec::from_iter(fixture.network(cores).0.iter().filter(is_open)), expected[2..3]);
    let crowded = "optional | xps | eth0 | shards per queue: 4 | shards per queue: at most 1";
    assert_eq!(fixture.network("1,2,3,4").0[7], crowded);
}

#[test]
fn network_checks_follow_what_the_kernel_offers() {
    let fixture = Fixture::large();
    // The kernel refuses isolated CPUs for RPS.
    fixture.put(&format!("{CPU}/isolated"), "2-63");
    fixture.put(&format!("{CARD}/net/eth0/queues/rx-0/rps_flow_cnt"), "4096");
    fixture.put(FLOWS, "32768");
    (0..4).for_each(|queue| fixture.put(&format!("{CARD}/net/eth0/queues/tx-{queue}/xps_rxqs"), "1"));
    let expected = [
        "ok | rps | eth0 | off | off",
        "optional | rps | eth1 | off | on CPUs 0-1",
        "optional | rfs | eth0 | on for some queues | on",
        "optional | rfs | eth1 | off | on",
        "ok | xps | eth0 | by receive queue | by receive queue",
    ];
    assert_eq!(fixture.network("all").0[3..], expected);
    // A kernel without these features, which tells no topology either.
    let is_optional = |path: &String| ["rps_", "xps_", "siblings"].iter().any(|part| path.contains(part));
    fixture
        .values()
        .into_keys()
        .filter(is_optional)
        .for_each(|path| fs::remove_file(fixture.path(&path)).expect("a file"));
    let found = fixture.network("all").0;
    assert_eq!(found[0], "optional | interrupt-cores | physical cores without a shard | 0 | at least 4");
    assert_eq!(found[3..], ["rps", "rfs", "xps"].map(|check| format!("n/a | {check} | - | - | -")));
}
