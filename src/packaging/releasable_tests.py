"""Tests the checks before a release, and the manual's table of contents and links."""

import subprocess
import tempfile
import unittest
from pathlib import Path

import manual
from build import TOP, Machine, workspace
from releasable import CHART, app_version, for_download, problems

FILES = {
    "Cargo.toml": '[workspace.package]\nversion = "1.2.3"\n',
    "CHANGELOG.md": "# Changelog\n\n## 1.2.3 (2026-01-31)\n\nNew.\n\n## 1.2.2 (2026-01-01)\n",
    CHART: 'version: 0.1.0\nappVersion: "1.2.3"\n',
}


class WithDirectory(unittest.TestCase):
    def setUp(self):
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, files):
        for name, text in files.items():
            (self.top / name).parent.mkdir(parents=True, exist_ok=True)
            (self.top / name).write_text(text)


class Release(WithDirectory):
    def commit(self, files, is_tagged=True):
        self.write(files)
        for words in [["init"], ["add", "."], ["commit", "-m", "change"]] + [["tag", "-f", "v1.2.3"]] * is_tagged:
            own = ["-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgSign=false", "-c", "tag.gpgSign=false"]
            subprocess.run(["git", *own, *words], cwd=self.top, check=True, capture_output=True)

    def assert_refused(self, words, tag="v1.2.3"):
        found = problems(self.top, tag)
        self.assertEqual([words in problem for problem in found], [True], found)

    def test_the_notes_have_no_link_that_needs_a_checkout(self):
        text = "[Trash](src/docs/undo.md#empty-the-trash) and [it](#b)"
        self.assertEqual(for_download(text, None, "v1"), "Trash and [it](#b)")
        self.assertEqual(
            for_download(text, "https://example.org/r", "v1"), "[Trash](https://example.org/r/blob/v1/src/docs/undo.md#empty-the-trash) and [it](#b)"
        )

    def test_only_the_clean_commit_with_the_tag_is_released(self):
        self.commit(FILES)
        self.assertEqual(problems(self.top, "v1.2.3"), [])
        self.assert_refused("expected a tag such as v1.2.3, got '1.2.3'", "1.2.3")
        self.write({"new": ""})
        self.assert_refused("?? new")
        self.commit({}, is_tagged=False)
        self.assert_refused("does not have the tag v1.2.3")

    def test_each_file_must_name_the_version(self):
        for name, text in FILES.items():
            self.commit(FILES | {name: text.replace("1.2.3", "1.2.4")})
            self.assert_refused(name)

    def test_the_changelog_must_have_a_date(self):
        self.commit(FILES | {"CHANGELOG.md": FILES["CHANGELOG.md"].replace("2026-01-31", "unreleased")})
        self.assert_refused("'1.2.3 (unreleased)'")

    def test_the_chart_is_for_this_version(self):
        self.assertEqual(app_version(TOP), workspace()["version"])

    def test_advisories_are_checked_each_night_and_before_a_draft(self):
        nightly, release = ((TOP / f".github/workflows/{name}.yml").read_text() for name in ("nightly", "release"))
        for workflow in (nightly, release):
            self.assertIn("  advisories:\n    uses: ./.github/workflows/advisories.yml\n", workflow)
        self.assertRegex(release, r"draft:\n +needs: .*\badvisories\b")

    def test_a_script_is_not_packaged(self):
        self.assertRaisesRegex(SystemExit, "not a Linux program", Machine.of, TOP / "scripts/package")


class Manual(WithDirectory):
    def test_each_row_of_a_reference_is_a_section(self):
        table = "| key | default | valid | |\n| --- | --- | --- | --- |\n| `a.b` | | `x\\|y` | Text. |\n"
        self.assertEqual(manual.rows_as_sections(f"before\n{table}"), "before\n### `a.b`\n\nText.\n\n*valid:* `x|y`\n\n")

    def test_inline_scripts_become_files(self):
        self.write({"a.html": "<script>one\n</script><script>two</script>"})
        manual.move_scripts_to_files(self.top)
        self.assertEqual([(self.top / link).read_text() for link in manual.Page(self.top / "a.html").links], ["one\n", "two"])

    def test_the_table_of_contents_has_each_page_once(self):
        contents = manual.summary((manual.PAGES / manual.INDEX).read_text())
        self.assertEqual([page.name for page in manual.PAGES.glob("*.md") if contents.count(f"({page.name})") != 1], [])

    def test_links_to_missing_files_and_anchors_are_found(self):
        good = '<h1 id="top"></h1><a href="#top"></a><a href="b.html#there"></a><a href="https://example.org/x"></a>'
        self.write({"a.html": good + '<a href="b.html#top"></a><img src="figures/x.svg">', "b.html": '<p id="there">'})
        self.assertEqual(manual.broken_links(self.top), ["a.html: b.html#top", "a.html: figures/x.svg"])
