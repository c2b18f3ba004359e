"""Checks that `scripts/apt-install` asks before it uses sudo, and how `scripts/test` runs its steps."""

import os
import pty
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]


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


def scripts_test(*arguments, failing="nothing", how="exit 3"):
    """Runs `scripts/test` with tools that only note their calls, and returns the exit code and those. A call with `failing` in it fails."""
    with tempfile.TemporaryDirectory() as home:
        for name in ("scripts/test", "src/testing/harness/steps.sh"):
            Path(home, name).parent.mkdir(parents=True)
            shutil.copy(TOP / name, Path(home, name))
        calls = Path(home, "calls")
        calls.touch()
        for name in "cargo", "lint", "python":
            cases = f"*'{failing}'*) {how} ;; *unknown*) exit 5 ;; *--collect-only*) echo file::test ;;"
            Path(home, "scripts", name).write_text(f'#!/bin/sh\necho "{name} $*" >> {calls}\ncase "{name} $*" in {cases} esac\n')
            Path(home, "scripts", name).chmod(0o755)
        env = {"PATH": f"{home}/scripts:{os.environ['PATH']}"}
        for words in (["init"], ["-c", "user.name=test", "-c", "user.email=", "commit", "--allow-empty", "-m", "empty"]):
            subprocess.run(["git", *words], cwd=home, env=env, check=True, capture_output=True)
        # A test that runs in the background may have inherited that SIGINT is ignored.
        command = ["env", "--default-signal=INT", f"{home}/scripts/test", *arguments]
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60, start_new_session=True)
        return done.returncode, calls.read_text()


class Steps(unittest.TestCase):
    def test_each_step_can_fail_the_run(self):
        self.assertEqual(scripts_test()[0], 0)
        for step in "lint", "clippy", "--no-run", "--lib", "cargo sim", "--test *", "--share 1":
            self.assertEqual(scripts_test(failing=step)[0], 1, step)

    def test_a_failure_does_not_end_a_long_run(self):
        self.assertEqual(scripts_test("--long")[0], 0)
        for step in "-m computing", "-m not computing", "-m alone":
            code, calls = scripts_test("--long", failing=step)
            self.assertEqual((code, calls.count("--deadline")), (1, 3), step)

    def test_ctrl_c_ends_the_run(self):
        code, calls = scripts_test("--long", failing="-m not computing", how="trap 'exit 1' INT; kill -INT 0")
        self.assertEqual(code, 130)
        self.assertNotRegex(calls, "--deadline .* -m alone")

    def test_a_word_must_match(self):
        self.assertEqual([scripts_test(word)[0] for word in ("known", "unknown")], [0, 1])
        code, calls = scripts_test("--long", "unknown")
        self.assertEqual(code, 1)
        self.assertNotIn("cargo", calls)

    def test_nothing_runs_with_wrong_arguments(self):
        for arguments in ["--lung"], ["one", "two"], ["--minutes", "5"], ["--long", "--minutes", "0"], ["--long", "--minutes"]:
            self.assertEqual(scripts_test(*arguments), (2, ""), arguments)
