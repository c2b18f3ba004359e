"""Builds the manual as a site with search, with mdBook. Its table of contents is that of src/docs/README.md."""

import hashlib
import re
import shutil
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from build import HERE, TOP, WORK, output, workspace

PAGES = TOP / "src/docs"
INDEX = "README.md"
REFERENCES = ("configuration.md", "metrics.md")


def summary(index: str) -> str:
    """Returns mdBook's SUMMARY.md. Each heading of the index is a part, and its first link to a page is that page's place."""
    # By heading or file, so that each is there once.
    lines = {"": "# Summary", INDEX: f"[Contents]({INDEX})"}
    for heading, title, file in re.findall(r"^## (.*)|\[([^]]+)\]\[([^]#]+\.md)\]", index, re.MULTILINE):
        lines.setdefault(heading or file, f"# {heading}" if heading else f"- [{title}]({file})")
    return "\n\n".join(lines.values()) + "\n"


def rows_as_sections(page: str) -> str:
    """Gives each row of a reference's tables a heading. The first cell of a row is a name, and the last one its description.

    The search ranks sections by how often they have a word. A table of all settings would come first for most words, and not show its row.
    """

    def sections(table: re.Match[str]) -> str:
        titles, _, *rows = ([cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in table[0].splitlines())
        if titles[0] not in ("key", "metric"):
            return table[0]
        text = ""
        for name, *cells, description in rows:
            facts = " · ".join(f"*{title}:* {cell}" for title, cell in zip(titles[1:-1], cells, strict=True) if cell)
            text += f"### {name}\n\n{description}\n\n{facts}\n\n"
        return text.replace("\\|", "|")

    return re.sub(r"(?:^\|.*\n)+", sections, page, flags=re.MULTILINE)


class Page(HTMLParser):
    """The anchors of an HTML file, and the addresses that it names."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str | None] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors.add(dict(attrs).get("id"))
        self.links += [value for name, value in attrs if value and name in ("href", "src") and tag != "base"]


def broken_links(site: Path) -> list[str]:
    """Returns the links and figures that lead nowhere. mdBook checks none, and names some anchors differently from GitHub."""
    pages = {path: Page(path) for path in sorted(site.glob("*.html"))}
    broken = []
    for path, page in pages.items():
        for link in (link for link in map(urlsplit, page.links) if not link.scheme):
            target = site / unquote(link.path) if link.path else path
            if not target.exists() or (link.fragment and target in pages and unquote(link.fragment) not in pages[target].anchors):
                broken.append(f"{path.name}: {link.geturl()}")
    return broken


def move_scripts_to_files(site: Path) -> None:
    """A node serves the site beside its console, with a content security policy that forbids inline scripts."""

    def moved(script: re.Match[str]) -> str:
        name = f"inline-{hashlib.sha256(script[1].encode()).hexdigest()[:8]}.js"
        (site / name).write_text(script[1])
        return f'<script src="{name}"></script>'

    for page in site.glob("*.html"):
        page.write_text(re.sub(r"<script>(.*?)</script>", moved, page.read_text(), flags=re.DOTALL))


@cache
def site() -> Path:
    """Builds the site, and returns its directory. It also has the pages as Markdown, for terminals."""
    book = WORK / "manual"
    shutil.rmtree(book, ignore_errors=True)
    shutil.copytree(PAGES / "figures", book / "src/figures", ignore=shutil.ignore_patterns("*.py", "*.js", "__pycache__"))
    shutil.copy(HERE / "book.toml", book)
    contents = summary((PAGES / INDEX).read_text())
    (book / "src/SUMMARY.md").write_text(contents)
    for page in PAGES.glob("*.md"):
        if f"({page.name})" not in contents:
            raise SystemExit(f"src/docs/{INDEX} has no link to {page.name}: add one")
        text = rows_as_sections(page.read_text()) if page.name in REFERENCES else page.read_text()
        # mdBook renames the index, but not the links to it.
        (book / "src" / page.name).write_text(text.replace(f"]: {INDEX}", "]: index.md"))
    if repository := workspace().get("repository"):
        with (book / "book.toml").open("a") as settings:
            settings.write(f'git-repository-url = "{repository}"\n')
    output("mdbook", "build", book)
    move_scripts_to_files(book / "book")
    if broken := broken_links(book / "book"):
        raise SystemExit("\n".join(["these links of the manual lead nowhere in its site:", *broken]))
    for page in PAGES.glob("*.md"):
        shutil.copy(page, book / "book")
    (book / "book/.nojekyll").unlink(missing_ok=True)
    return book / "book"
