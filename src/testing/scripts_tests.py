"""Checks that `scripts/apt-install` asks before it uses sudo."""

import os
import pty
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


if __name__ == "__main__":
    unittest.main()
