"""Tests the damage to files, and the operator's response to an exit."""

import os
import tempfile
import unittest
from pathlib import Path
from random import Random

from harness.faults.advice import Action, Advice, after_exit
from harness.faults.damage import damage, files, keep_copies, kind_of, partition_of
from harness.faults.faults import FileKind, Harm

FILES = {
    "t-0/00000000000000000000.log": FileKind.SEGMENT,
    "t-0/00000000000000000042.log": FileKind.SEGMENT,
    "t-0/00000000000000000042.timeindex": FileKind.INDEX,
    "t-0/00000000000000000042.snapshot": FileKind.PARTITION_CHECKPOINT,
    "t-0/leader-epoch-checkpoint": FileKind.PARTITION_CHECKPOINT,
    "journal/shard-0000/000001.journal": FileKind.JOURNAL,
    "journal/shard-0000/states": FileKind.SHARD_CHECKPOINT,
    "segment-lists/shard-0000": FileKind.SHARD_CHECKPOINT,
    "__cluster_metadata-0/log-00000000000000000001": FileKind.METADATA_LOG,
    "__cluster_metadata-0/snapshot": FileKind.METADATA_FILE,
    "meta.properties": FileKind.METADATA_FILE,
    ".lock": None,
    "set-aside/1/000001.journal": None,
    "t-0.1f-damaged/00000000000000000000.log": None,
    "t-0.1f-outdated/00000000000000000000.log": None,
}
OLD, NEW, PADDING = b"old", b"old and new", bytes(4096)


class DamageTests(unittest.TestCase):
    def setUp(self):
        home = tempfile.TemporaryDirectory()
        self.addCleanup(home.cleanup)
        self.data, self.copies = Path(home.name, "data"), Path(home.name, "copies")

    def fill(self, contents):
        for name in FILES:
            (self.data / name).parent.mkdir(parents=True, exist_ok=True)
            (self.data / name).write_bytes(contents)

    def changed(self):
        found = {name: (self.data / name).read_bytes() if (self.data / name).exists() else None for name in FILES}
        return {name: contents for name, contents in found.items() if contents != NEW + PADDING}

    def test_each_file_has_its_kind(self):
        self.assertEqual({name: kind_of(name) for name in FILES}, FILES)
        self.assertEqual({partition_of(name) for name in FILES}, {"t-0", None})

    def test_exactly_one_file_of_the_kind_loses_data(self):
        for kind in FileKind:
            for harm in Harm:
                self.fill(OLD)
                keep_copies(self.data, kind, self.copies)
                self.fill(NEW + PADDING)
                name, _ = damage(self.data, kind, harm, Random(f"{kind} {harm}"), [self.copies])
                changed = self.changed()
                self.assertEqual((list(changed), FILES[name]), ([name], kind), harm)
                if harm is Harm.SHORTENED:
                    self.assertTrue(NEW.startswith(changed[name]) and changed[name] != NEW, "more than the padding is cut")
                elif harm is Harm.CORRUPTED:
                    self.assertEqual(changed[name][len(NEW) :], PADDING)
                    self.assertEqual(sum(bin(one ^ other).count("1") for one, other in zip(NEW, changed[name])), 1)
                else:
                    self.assertEqual(changed[name], OLD if harm is Harm.OLDER_COPY else None)

    def test_every_file_of_a_kind_is_chosen_by_some_seed(self):
        chosen = set()
        for seed in range(20):
            self.fill(NEW)
            os.utime(self.data / "t-0/00000000000000000000.log", (0, 0))
            chosen.add(damage(self.data, FileKind.SEGMENT, Harm.CORRUPTED, Random(seed))[0])
        self.assertEqual(sorted(chosen), files(self.data, FileKind.SEGMENT))

    def test_damage_that_would_change_nothing_is_not_reported(self):
        self.fill(PADDING)
        keep_copies(self.data, FileKind.JOURNAL, self.copies)
        for harm in (Harm.SHORTENED, Harm.CORRUPTED, Harm.OLDER_COPY):
            self.assertIsNone(damage(self.data, FileKind.JOURNAL, harm, Random(0), [self.copies]), harm)


class AdviceTests(unittest.TestCase):
    def test_the_operator_follows_the_message(self):
        for code, message, expected in [
            (14, "/d/journal: go on without what is lost: coreline log salvage /d/journal/shard-0001", Advice(Action.SALVAGE, "/d/journal/shard-0001")),
            (14, "coreline log salvage '/d/a b/__cluster_metadata-0'", Advice(Action.SALVAGE, "/d/a b/__cluster_metadata-0")),
            (14, "Move meta.properties and __cluster_metadata-0 out of /d", Advice(Action.REJOIN)),
            (10, "/d is not formatted: run `coreline storage format`", Advice(Action.FORMAT)),
            (10, "/d belongs to another node", Advice(Action.REPLACE)),
            (21, "a segment could not be written", Advice(Action.RESTART)),
            (14, "invalid checksum", None),
            (134, "panicked at /d/meta.properties", None),
            (0, "stopped /d", None),
        ]:
            self.assertEqual(after_exit(code, message, "/d"), expected, message)


if __name__ == "__main__":
    unittest.main()
