"""Tests the build, the platform tag, the version and the licences of the wheel. test_fixtures.py installs a real one."""

import os
import struct
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path
from unittest.mock import patch

from wheel import TOP, build, platform_tag, python_version

X86 = "  Machine:                           Advanced Micro Devices X86-64\n"
ARM = "  Machine:                           AArch64\n"
RELR = " 0x0000000000000024 (RELR)               0x1a40\n"


def libraries(*names):
    return "".join(f" 0x0000000000000001 (NEEDED)             Shared library: [{name}]\n" for name in names)


def versions(*names):
    return "".join(f"  0x0010:   Name: {name}  Flags: none  Version: 3\n" for name in names)


class Wheel(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_licences_are_for_the_architecture_of_the_binary(self):
        binary = self.home / "coreline"
        for number, name in ((62, b"x86_64"), (183, b"aarch64")):
            binary.write_bytes(struct.pack("<16sHH44x", b"\x7fELF\2\1\1", 2, number))  # only an ELF header
            with patch("wheel.licences", lambda top, machine: machine), zipfile.ZipFile(build(binary, self.home, "1.2.3")) as wheel:
                self.assertEqual(wheel.read("coreline-1.2.3.dist-info/licenses/third-party-licences"), name)

    def test_the_build_turns_packed_relocations_off_and_checks_the_result(self):
        switch = "CORELINE_PACK_RELOCATIONS"
        self.assertIn(f'"{switch}"', (TOP / "src/packaging/linker_flags.rs").read_text())
        for name, says in {"cargo": f"packing is ${switch}", "readelf": RELR}.items():
            (self.home / name).write_text(f'#!/bin/sh\necho "{says}"\n')
            (self.home / name).chmod(0o755)
        variables = {"PATH": f"{self.home}:{os.environ['PATH']}", "CARGO_TARGET_DIR": self.home}
        done = subprocess.run([TOP / "scripts/package", "wheel"], env=variables, capture_output=True, text=True)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, "packing is off\n.* has packed relocations.*\n$")

    def test_the_tag_names_what_the_binary_needs(self):
        for elf, tag in [
            (X86 + libraries("libc.so.6", "ld-linux-x86-64.so.2") + versions("GLIBC_2.2.5", "GLIBC_2.34", "GLIBC_2.9"), "manylinux_2_34_x86_64"),
            (ARM + libraries("libgcc_s.so.1", "ld-linux-aarch64.so.1") + versions("GCC_4.2.0", "GLIBC_2.28"), "manylinux_2_28_aarch64"),
            (X86 + RELR + versions("GLIBC_2.34"), "manylinux_2_36_x86_64"),
            (X86 + RELR + versions("GLIBC_ABI_DT_RELR", "GLIBC_2.39"), "manylinux_2_39_x86_64"),
            (X86 + versions("GLIBC_2.3"), "manylinux_2_17_x86_64"),
            (ARM + libraries("libc.so.6", "libgssapi_krb5.so.2") + versions("GLIBC_2.34"), "linux_aarch64"),
        ]:
            self.assertEqual(platform_tag(elf), tag)
        self.assertRaisesRegex(ValueError, "got RISC-V", platform_tag, "  Machine:   RISC-V\n")

    def test_a_build_between_releases_precedes_the_next_one(self):
        self.assertEqual([python_version("0.4.0"), python_version("0.4.0~20260101120000")], ["0.4.0", "0.4.0.dev20260101120000"])
        self.assertRaisesRegex(ValueError, "got 'v0.4'", python_version, "v0.4")
