"""Checks every link and anchor of the built manual, and that it loads nothing from other hosts.

Usage: check_links.py MANUAL LESSONS
"""

import posixpath
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.ids: set[str | None] = set()
        self.links: list[tuple[str, str]] = []
        self.feed(file.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.ids.add(dict(attrs).get("id"))
        self.links += [(tag, value) for name, value in attrs if name in ("href", "src") and value]


def broken_links(manual: Path, lessons: set[str]) -> list[str]:
    files = {it.relative_to(manual).as_posix() for it in manual.rglob("*") if it.is_file()}
    pages = {name: Page(manual / name) for name in sorted(files) if name.endswith(".html")}

    def resolves(page: str, tag: str, link: str) -> bool:
        url = urlsplit(link)
        if url.scheme or url.netloc:
            return tag == "a"
        name = posixpath.join(posixpath.dirname(page), unquote(url.path)) if url.path else page
        name = posixpath.normpath(name)
        if name == "../index.html":
            return lessons.issuperset(parse_qs(url.fragment).get("lesson", []))
        if url.fragment:
            return name in pages and unquote(url.fragment) in pages[name].ids
        return name in files

    links = ((name, tag, link) for name, page in pages.items() for tag, link in page.links)
    return [f"{name}: {link}" for name, tag, link in links if not resolves(name, tag, link)]


if __name__ == "__main__":
    # A lesson's file is NUMBER-NAME.yaml.
    names = {it.stem.partition("-")[2] for it in Path(sys.argv[2]).glob("*.yaml")}
    if broken := broken_links(Path(sys.argv[1]), names):
        sys.exit(
            "\n  ".join(["error: these links are broken, or load from another host:", *broken])
        )
