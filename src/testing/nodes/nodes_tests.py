"""Tests the harness itself. A shell script stands in for the binary."""

import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

from nodes import Cluster, Failure, Node, ports, reserve_ports, run, try_reserve, until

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
        with Cluster(self.home, brokers=[1, 2], controllers=[3]) as cluster, patch("nodes.cluster.attempt", side_effect=answers) as asked:
            for node in cluster.nodes.values():
                node.launcher = ["sh", "-c", READY]
            cluster.start(1, 2, 3)
        self.assertEqual([call.args[-1] for call in asked.call_args_list], [cluster.address(n) for n in (1, 1, 2, 2)])
