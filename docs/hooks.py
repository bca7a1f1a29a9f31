"""Hooks of MkDocs. The pages are written to be read in the repository; these fit them to the site.

The navigation follows the folders. In each, the pages stand in the order in which index.md links
them, so there is no second list of pages.
"""

import os
import re
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
SECTIONS = {
    "start": "First steps",
    "computing": "Workers and jobs",
    "researchers": "Researchers",
    "sites": "Sites",
    "operators": "Operators",
    "services": "Services",
    "concepts": "Concepts",
    "developers": "Developers",
    "reference": "Reference",
}
OUTSIDE = {
    ROOT / "README.md": "about.md",
    ROOT / "ARCHITECTURE.md": "architecture.md",
    ROOT / "CHANGELOG.md": "changelog.md",
    ROOT / "CONTRIBUTING.md": "contributing.md",
    ROOT / "SECURITY.md": "security.md",
}
"""Pages beside docs/, and their names on the site."""
LINK = re.compile(r"\[([^\]]*)\]\((?!\w+:)([^)#\s]+)(#[^)\s]*)?\)")


def on_config(config: MkDocsConfig) -> None:
    sections = [
        {title: _entries(DOCS / name, DOCS / "index.md")} for name, title in SECTIONS.items()
    ]
    config.nav = [{"Home": ["index.md", *OUTSIDE.values()]}, *sections]


def on_files(files: Files, config: MkDocsConfig) -> None:
    for source, name in OUTSIDE.items():
        files.append(File.generated(config, name, abs_src_path=str(source)))


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    source, folder = Path(page.file.abs_src_path), (DOCS / page.file.src_uri).parent

    def relink(link: re.Match[str]) -> str:
        target = (source.parent / link[2]).resolve()
        target = DOCS / OUTSIDE[target] if target in OUTSIDE else target
        if not target.is_relative_to(DOCS) and target.exists():
            return link[1]  # source code is not on the site
        return f"[{link[1]}]({os.path.relpath(target, folder)}{link[3] or ''})"

    # In a table, GitHub needs `\|` also in code. MkDocs would show the backslash there.
    markdown = re.sub(r"`[^`\n]*`", lambda code: code[0].replace("\\|", "|"), markdown)
    return LINK.sub(relink, markdown)


def _entries(folder: Path, index: Path) -> list[Any]:
    """The pages of a folder, in the order of `index`. NAME.md is the index of the folder NAME."""
    links = (link for link in LINK.finditer(index.read_text()) if not link[3])
    linked = [(index.parent / link[2]).resolve() for link in links]
    entries: list[Any] = []
    for page in dict.fromkeys([*linked, *sorted(folder.glob("*.md"))]):
        if page.parent == folder and page.suffix == ".md" and page.exists():
            name, below = str(page.relative_to(DOCS)), page.with_suffix("")
            title = re.findall(r"^# (.*)", page.read_text(), re.M)[0]
            entry = [{"Overview": name}, *_entries(below, page)] if below.is_dir() else name
            entries.append({title: entry})
    for below in sorted(folder.iterdir()):
        if any(below.glob("*.md")) and not below.with_suffix(".md").exists():
            entries.append({below.name.capitalize(): _entries(below, index)})
    return entries
