"""Tests the patterns of the linker script, and the choice of its functions."""

import random
import unittest
from fnmatch import fnmatchcase

from hot_functions import SAMPLES_MIN, SMALL_BYTES, Section, current_part, linker_script, pattern, sections_by_symbol

LINK_MAP = """\
     VMA      LMA     Size Align Out     In      Symbol
  853990   853990      9a7    16 .text
  853990   853990      570    16         /my builds/libio.rlib(io.o):(.text._RNvCs1a_2io7deliver)
  853990   853990      570     1                 _RNvCs1a_2io7deliver
  853990   853990      570     1                 _RNvCs1a_2io5alias
  853f00   853f00       20    16         /my builds/libio.rlib(io.o):(.text.unlikely._RNvCs1a_2io4grow)
  853f00   853f00       20     1                 _RNvCs1a_2io4grow
  853f20   853f20       40    16         /my builds/libzstd.rlib(zstd.o):(.text.ZSTD_compress)
  853f20   853f20       40     1                 ZSTD_compress
"""


def sections(**sizes):
    return {name: Section(f".text._RNvCs1a_2io{len(name)}{name}", size) for name, size in sizes.items()}


def listed(script):
    """The names of the functions, and the comments that name the workloads."""
    return [line.split()[1] if line.startswith("/*") else line.rpartition("2io")[2][1:] for line in script.splitlines()[2:-1] if line != ")"]


class Patterns(unittest.TestCase):
    def test_only_the_unstable_numbers_are_replaced(self):
        for symbol, expected in [
            ("_RNvMs5_NtNtCsjrHSEGnQ3l9_3std2io5errorNtB5_5Error4kind", "_RNvMs*_NtNtCs*_3std2io5errorNtB*_5Error4kind"),
            # Identifiers that look like such numbers, and one that begins with an underscore.
            ("_RNvNtCs1a_7is_busy8Big_file10___rust_new", "_RNvNtCs*_7is_busy8Big_file10___rust_new"),
            # A function in a closure.
            ("_RNvNCNvCs1a_2io4polls_08is_ready", "_RNvNCNvCs*_2io4polls*_08is_ready"),
            ("_RINvCs1a_2io4takeKj20_Ahj10_NtB2_4ItemE", "_RINvCs*_2io4takeKj20_Ahj10_NtB*_4ItemE"),
        ]:
            self.assertEqual(pattern(f".text.{symbol}"), f".text.{expected}")

    def test_a_pattern_matches_its_own_section_whatever_the_name(self):
        rng = random.Random(1)
        for _ in range(5000):
            name = ".text._R" + "".join(rng.choices("sBCNKjn_019af", k=rng.randrange(30)))
            self.assertTrue(fnmatchcase(name, pattern(name)), name)


class Script(unittest.TestCase):
    def test_the_map_gives_each_symbol_of_rust_its_section(self):
        deliver, grow = Section(".text._RNvCs1a_2io7deliver", 0x570), Section(".text.unlikely._RNvCs1a_2io4grow", 0x20)
        expected = {"_RNvCs1a_2io7deliver": deliver, "_RNvCs1a_2io5alias": deliver, "_RNvCs1a_2io4grow": grow}
        self.assertEqual(sections_by_symbol(LINK_MAP.splitlines()), expected)

    def test_a_function_is_listed_under_the_first_workload_that_uses_it_often_enough(self):
        known = sections(send=SMALL_BYTES + 1, read=SMALL_BYTES + 1, tiny=SMALL_BYTES, idle=1)
        samples = {
            "produce": ["send"] * SAMPLES_MIN + ["read"] * (SAMPLES_MIN - 1) + ["tiny", "memcpy"],
            "again": ["send"] * SAMPLES_MIN,
            "fetch": ["send", "read"] * SAMPLES_MIN,
        }
        self.assertEqual(listed(linker_script(known, samples)), ["produce", "send", "tiny", "fetch", "read"])

    def test_samples_without_known_symbols_are_refused(self):
        with self.assertRaisesRegex(SystemExit, "no sample of produce .* that the link map describes"):
            linker_script(sections(send=1), {"produce": ["_ZN2io4send17h0123456789abcdefE"]})

    def test_a_function_is_current_with_another_hash_but_not_with_another_name(self):
        script = linker_script(sections(send=1, read=1), {"produce": ["send", "read"]})
        rebuilt = {"send": Section(".text._RNvCsZz9_2io4send", 1), "recv": Section(".text._RNvCsZz9_2io4recv", 1)}
        self.assertEqual(current_part(rebuilt, script), 0.5)
