"""Tests the platform tag and the version of the wheel. scripts/tests/fixtures installs a real one."""

import unittest

from wheel import platform_tag, python_version

X86 = "  Machine:                           Advanced Micro Devices X86-64\n"
ARM = "  Machine:                           AArch64\n"
RELR = " 0x0000000000000024 (RELR)               0x1a40\n"


def libraries(*names):
    return "".join(f" 0x0000000000000001 (NEEDED)             Shared library: [{name}]\n" for name in names)


def versions(*names):
    return "".join(f"  0x0010:   Name: {name}  Flags: none  Version: 3\n" for name in names)


class Wheel(unittest.TestCase):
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
