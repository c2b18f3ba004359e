"""Tests the harness itself. A shell script stands in for the binary."""

import os
import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from signal import SIGKILL
from unittest.mock import patch

from harness.nodes import Cluster, Failure, Node, attempt, must, ports, reserve_ports, run, try_reserve, until
from harness.nodes.detached import DetachedNode

READY = 'echo "coreline 1 ready on 127.0.0.1:1 cores=1 http=127.0.0.1:2"; exec sleep 600'


class Ports(unittest.TestCase):
    def test_no_port_is_given_out_twice(self):
        first = reserve_ports(2, 1000)
        self.assertEqual([try_reserve([first + offset]) for offset in (0, 1, 1000, 1001)], [False] * 4)

    def test_a_port_in_use_is_not_given_out(self):
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.assertFalse(try_reserve([server.getsockname()[1]]))

    def test_a_script_has_its_ports_until_it_ends(self):
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as script:
            port = int(run(sys.executable, "-I", "-B", ports.__file__, script.pid, 1))
            self.assertFalse(try_reserve([port]))
        until("the port is free", lambda: try_reserve([port]))


class Nodes(unittest.TestCase):
    def setUp(self):
        home = tempfile.TemporaryDirectory()
        self.addCleanup(home.cleanup)
        self.home = Path(home.name)

    def test_later_settings_replace_and_remove_earlier_ones(self):
        node = Node(self.home, "n", "a=1", {"b": 2, "log.dirs": None, "listeners": None})
        node.configure("a=x=y", {"c": 3, "b": None})
        self.assertEqual(node.config.read_text(), "a=x=y\nc=3\n")

    def test_an_exit_is_reported_with_the_log_despite_an_earlier_ready_line(self):
        node = Node(self.home, "n")
        self.addCleanup(node.end)
        node.launcher = ["sh", "-c", READY]
        node.start()
        self.assertEqual((node.address, node.http_address), ("127.0.0.1:1", "127.0.0.1:2"))
        self.assertRaisesRegex(Failure, "shut down with exit code -15", node.stop)
        node.launcher = ["sh", "-c", "echo the reason; exit 3"]
        self.assertRaisesRegex(Failure, "(?s)exit code is 3.*the reason", node.start)
        self.assertRaisesRegex(Failure, "exit code is 3", node.kill)

    def test_a_cluster_has_started_only_when_each_broker_lists_all_as_unfenced(self):
        rows = "ID HOST STATE TYPE\n1 h unfenced broker\n"
        whole = rows + "2 h unfenced broker\n"
        answers = [subprocess.CompletedProcess([], 0, text) for text in (rows, whole, rows + "2 h fenced broker\n", whole)]
        with Cluster(self.home, brokers=[1, 2], controllers=[3]) as cluster, patch("harness.nodes.cluster.attempt", side_effect=answers) as asked:
            for node in cluster.nodes.values():
                node.launcher = ["sh", "-c", READY]
            cluster.start(1, 2, 3)
        self.assertEqual([call.args[-1] for call in asked.call_args_list], [cluster.address(n) for n in (1, 1, 2, 2)])


class Control(unittest.TestCase):
    def setUp(self):
        home = tempfile.TemporaryDirectory()
        self.addCleanup(home.cleanup)
        self.binary, self.config = Path(home.name, "coreline"), Path(home.name, "nodes/node-1/server.properties")
        self.binary.touch(0o755)
        self.script = subprocess.Popen(["sleep", "600"])
        self.addCleanup(self.script.wait)
        self.addCleanup(self.script.kill)
        self.env = {"PATH": os.environ["PATH"], "CORELINE_BIN": str(self.binary), "CORELINE_HOME": f"{home.name}/nodes", "NODES_OWNER": str(self.script.pid)}

    def control(self, *words):
        return attempt(Path(__file__).with_name("control.py"), *words, env=self.env)

    def start(self, program):
        self.binary.write_text(f"#!/bin/sh\n{program}\n")
        return self.control("start", 1, "a=1")

    def test_stop_reports_the_exit_code_unless_the_node_was_killed_on_purpose(self):
        must(self.start(READY))
        settings = self.config.read_text()
        must(self.control("pause", 1))
        self.assertIn("exit code -15", self.control("stop").stderr)
        must(self.control("run", 1))
        self.assertIn("already running", self.control("run", 1).stderr)
        must(self.control("kill", 1))
        must(self.control("stop"))
        self.assertEqual(self.config.read_text(), settings)

    def test_a_failed_start_is_reported_with_the_log(self):
        self.assertRegex(self.start("echo the reason; exit 3").stderr, "(?s)exit code is 3.*the reason")

    def test_a_node_ends_with_its_script(self):
        must(self.start(READY))
        self.script.kill()
        node = DetachedNode(self.config.parent)
        self.assertEqual(node.wait(), -SIGKILL)
        self.assertFalse(Path(f"/proc/{node.pid}").exists())
