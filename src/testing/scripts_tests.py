"""Checks that `scripts/apt-install` asks before it uses sudo, and how `scripts/test --long` runs its parts."""

import os
import pty
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]


def install(*wanted, user=1000, answer=None):
    """Returns the exit code, the messages and the calls of sudo. With an answer, the script has a terminal."""
    with tempfile.TemporaryDirectory() as home:
        calls = Path(home, "calls")
        calls.touch()
        for name, text in {"id": f"echo {user}", "sudo": f'echo "$*" >> {calls}', "apt-get": "true", "dpkg": '[ "$2" = installed ]'}.items():
            Path(home, name).write_text(f"#!/bin/sh\n{text}\n")
            Path(home, name).chmod(0o755)
        keyboard, terminal = pty.openpty()
        os.write(keyboard, f"{answer}\n".encode())
        stdin, env = subprocess.DEVNULL if answer is None else terminal, {"PATH": f"{home}:{os.environ['PATH']}"}
        done = subprocess.run([TOP / "scripts/apt-install", *wanted], stdin=stdin, env=env, capture_output=True, text=True, timeout=60)
        os.close(keyboard)
        os.close(terminal)
        return done.returncode, done.stderr, calls.read_text()


class AptInstall(unittest.TestCase):
    def test_nothing_is_installed_twice(self):
        self.assertEqual(install("installed", "sh=dash"), (0, "", ""))

    def test_only_a_yes_allows_sudo_on_a_terminal(self):
        for answer in ("", "n"):
            code, said, calls = install("one", answer=answer)
            self.assertEqual((code, calls), (1, ""))
            self.assertIn("try again: one", said)
        code, said, calls = install("one", "installed", "no-such-command=two", answer="y")
        self.assertEqual(code, 0)
        self.assertIn("with sudo apt-get: one two", said)
        self.assertTrue(calls.endswith(" one two\n"), calls)

    def test_without_a_terminal_it_says_what_it_installs(self):
        code, said, calls = install("one")
        self.assertEqual((code, said), (0, "Packages to install with sudo apt-get: one\n"))
        self.assertIn("apt-get install", calls)

    def test_root_needs_no_sudo(self):
        self.assertEqual(install("one", user=0, answer="n"), (0, "Packages to install with apt-get: one\n", ""))


def long_run(*arguments):
    """Runs `scripts/test --long` in a repository whose suites only print how they were called. `kill` fails."""
    with tempfile.TemporaryDirectory() as home:
        for name in ("scripts/test", "src/testing/long.sh"):
            Path(home, name).parent.mkdir(parents=True)
            shutil.copy(TOP / name, Path(home, name))
        Path(home, "scripts/tests").mkdir()
        for name, text in {"kill": "exit 3", "streams-kill": "echo ran streams", "sim": "echo ran $CORELINE_BIAS $CORELINE_FIRST_SEED $1"}.items():
            Path(home, "scripts/tests", name).write_text(f"#!/bin/sh\n{text}\n")
            Path(home, "scripts/tests", name).chmod(0o755)
        # Ctrl-C, in a suite that cleans up and exits by itself.
        Path(home, "scripts/tests/disks").write_text("#!/bin/sh\ntrap 'exit 1' INT\nkill -INT 0\n")
        Path(home, "scripts/tests/disks").chmod(0o755)
        env = {"PATH": os.environ["PATH"]}
        for words in (["init"], ["-c", "user.name=test", "-c", "user.email=", "commit", "--allow-empty", "-m", "empty"]):
            subprocess.run(["git", *words], cwd=home, env=env, check=True, capture_output=True)
        # A test that runs in the background may have inherited that SIGINT is ignored.
        command = ["env", "--default-signal=INT", f"{home}/scripts/test", "--long", *arguments]
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60, start_new_session=True)
        return done.returncode, done.stdout, [line for line in done.stdout.splitlines() if line.startswith("ran ")]


class LongParts(unittest.TestCase):
    def test_a_failure_ends_its_part_but_not_the_run(self):
        code, said, ran = long_run("kills", "sim-features")
        self.assertEqual((code, ran), (1, ["ran replicas,operator,queue,mirrors,bucket 0 1000"]))
        self.assertRegex(said, r"\nkills +FAILED \(3\) +00:00:\d\d\nsim-features +passed +00:00:\d\d\n$")

    def test_ctrl_c_ends_the_run(self):
        self.assertEqual(long_run("disks", "sim-4")[::2], (130, []))

    def test_slices_have_each_seed_once(self):
        self.assertEqual(long_run("sim-cluster")[::2], (0, ["ran cluster 0 2500", "ran cluster 2500 2500"]))
        self.assertEqual(long_run("sim-4")[::2], (0, ["ran 15000 5000"]))

    def test_the_list_has_only_names(self):
        code, said, _ = long_run("--list")
        self.assertEqual(code, 0)
        self.assertRegex(said, r"^documents\n([a-z0-9-]+\n)+fuzz-3\n$")

    def test_nothing_runs_if_a_name_is_wrong(self):
        self.assertEqual(long_run("sim-1", "sim-5"), (2, "", []))


if __name__ == "__main__":
    unittest.main()
