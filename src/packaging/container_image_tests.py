"""Tests the parts of making an image that need no buildah."""

import json
import subprocess
import tempfile
import unittest
from pathlib import Path

from build import Build, Machine, output
from container_image import pack


class Image(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_both_lists_have_each_tag_once(self):
        layout = self.home / "layout"
        (layout / "blobs/sha256").mkdir(parents=True)
        (layout / "blobs/sha256/a").write_text(json.dumps({"config": {"digest": "sha256:b"}, "layers": []}))
        (layout / "index.json").write_text(json.dumps({"manifests": [{"digest": "sha256:a"}]}))
        [archive] = pack(Build(Path(), Machine("x86_64", "amd64"), self.home, "1.2.3"), layout, "name", "1.2.3", "8.0.0")
        [contents], index = (json.loads(output("tar", "-xOf", archive, name)) for name in ("manifest.json", "index.json"))
        self.assertEqual(contents["RepoTags"], ["name:latest", "name:1.2.3", "name:8.0.0"])
        named = {entry["annotations"]["org.opencontainers.image.ref.name"]: entry["digest"] for entry in index["manifests"]}
        self.assertEqual(named, dict.fromkeys(contents["RepoTags"], "sha256:a"))

    def test_only_a_dynamic_program_has_libraries(self):
        program = self.home / "program"
        for flags, has_libraries in (([], True), (["-static"], False)):
            subprocess.run(["cc", *flags, "-xc", "-", "-o", program], input=b"int main(void) { return 0; }", check=True)
            self.assertEqual(bool(Machine.of(program).libraries(program)), has_libraries)
