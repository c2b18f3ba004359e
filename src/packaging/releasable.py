"""Checks that a tag may be released, and prints its section of the changelog.

releasable.py TAG
"""

import re
import sys
from pathlib import Path

from build import TOP, git, workspace

CHART = "src/packaging/helm/coreline/Chart.yaml"


def latest_changes(top: Path) -> tuple[str, str]:
    """Returns the heading and the text of the first section of the changelog."""
    heading, _, text = (top / "CHANGELOG.md").read_text().split("\n## ")[1].partition("\n")
    return heading, text.strip()


def for_download(changes: str, repository: str | None, tag: str) -> str:
    """Returns the text with links that work without a checkout, or without those links if the repository has no address."""
    link = rf"[\1]({repository}/blob/{tag}/\2)" if repository else r"\1"
    return re.sub(r"\[([^]]*)\]\((src/[^)]*)\)", link, changes)


def app_version(top: Path) -> str:
    return "".join(re.findall(r'^appVersion: "(.*)"$', (top / CHART).read_text(), re.MULTILINE))


def problems(top: Path, tag: str) -> list[str]:
    """Returns all reasons why the checkout is not the release with this tag."""
    if not re.fullmatch(r"v\d+\.\d+\.\d+", tag):
        return [f"expected a tag such as v{workspace(top)['version']}, got '{tag}'"]
    version, found = tag[1:], []
    if tag not in git("tag", "--points-at", "HEAD", top=top).split():
        found.append(f"the commit that is checked out does not have the tag {tag}: check the tag out, or create it with `git tag -a {tag}`")
    if (named := workspace(top)["version"]) != version:
        found.append(f"Cargo.toml has the version {named}, expected {version}")
    if (named := app_version(top)) != version:
        found.append(f"{CHART} has the appVersion '{named}', expected {version}")
    if not re.fullmatch(rf"{re.escape(version)} \(\d{{4}}-\d\d-\d\d\)", heading := latest_changes(top)[0]):
        found.append(f"CHANGELOG.md begins with the section '{heading}', expected '{version} (YYYY-MM-DD)' with the date of the release")
    if changes := git("status", "--porcelain", "--untracked-files=normal", top=top):
        found.append(f"these files differ from the commit; commit or remove them:\n{changes}")
    return found


if __name__ == "__main__":
    if reasons := problems(TOP, sys.argv[1]):
        sys.exit("\n".join(["cannot release:", *(f"- {reason}" for reason in reasons)]))
    print(for_download(latest_changes(TOP)[1], workspace().get("repository"), sys.argv[1]))
