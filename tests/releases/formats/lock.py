"""The lock of all stored formats: its text, and what it means that the formats have only grown.

The lock has sections, and a section has entries. In the file, entries are indented:

    record Transfer
        0: recipient Address
    settings of a node
        data: str, required
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

INDENT = "    "
ORDER = "runs after "
"""Begins the entries that give a chapter its place. A new chapter may come before old ones."""
_ENTRY = re.compile(r"(.+?)(?:: (.*?))??(, required)?(?:, since (\d+))?")
_BOUNDS = re.compile(r"(-?\d+)\.\.(-?\d+)")


@dataclass(frozen=True)
class Entry:
    form: str = ""
    is_required: bool = False
    """Whether a file must have it."""
    since: int | None = None
    """The schema version that brought it, if it is part of an encoding."""


Section = dict[str, Entry]


class Formats(NamedTuple):
    schema: int
    sections: dict[str, Section]
    """By heading. The first word of a heading is a key of REMEDIES."""


_ENCODED = (
    "Stored chains and older nodes read these bytes, so put it back as it was. Append a field with "
    "`Since`, or add a new action, event or record beside the old one."
)
REMEDIES = {
    **dict.fromkeys(("record", "enum", "union", "scalar", "family", "stored"), _ENCODED),
    "chapter": "Old blocks are executed with it, so keep this version and add a new one.",
    "rules": "Old blocks and keys depend on it, so add a new one. List a new name in RENAMED.",
    "machine": "Old blocks run contracts with it. A change needs a new version of `contracts`.",
    "network": "Validators upgrade one by one, so keep it. Add a new one beside it.",
    "settings": "Files of users have it, so go on reading it. Give new keys a default.",
}
CLOSED = ("chapter", "machine")
"""Kinds of sections that cannot grow: nodes with and without the addition would disagree."""
DOCUMENTS = ("record FeaturesDocument", "record ModelManifest", "record TrainingRecipe")
"""No rule of the ledger reads these, so their field `version` may come to accept more."""


class Breach(NamedTuple):
    heading: str
    what: str
    remedy: str


def listing(names: Iterable[str]) -> Section:
    return dict.fromkeys(names, Entry())


def format_lock(formats: Formats) -> str:
    lines = [f"schema {formats.schema}"]
    for heading, section in sorted(formats.sections.items()):
        lines += [heading, *(INDENT + _format_entry(*entry) for entry in section.items())]
    return "\n".join(lines) + "\n"


def parse_lock(text: str) -> Formats:
    first, *lines = (line for line in text.splitlines() if not line.startswith("#"))
    sections: dict[str, Section] = {}
    for line in lines:
        if not line.startswith(INDENT):
            section = sections[line] = {}
            continue
        name, form, required, since = _ENTRY.fullmatch(line.strip()).groups()
        section[name] = Entry(form or "", bool(required), int(since) if since else None)
    return Formats(int(first.removeprefix("schema ")), sections)


def find_breaches(lock: Formats, today: Formats) -> Iterator[Breach]:
    """Everything in which `today` is not just more than `lock`."""
    for heading, locked in lock.sections.items():
        kind = heading.partition(" ")[0]
        section = today.sections.get(heading)
        if section is None:
            yield Breach(heading, "it is gone", REMEDIES[kind])
            continue
        for name, old in locked.items():
            was = _format_entry(name, old)
            is_version = heading in DOCUMENTS and old.form.startswith("version ")
            if name not in section:
                yield Breach(heading, f"`{was}` is gone", REMEDIES[kind])
            elif not _is_kept(old, section[name], kind == "settings" or is_version):
                now = _format_entry(name, section[name])
                yield Breach(heading, f"`{was}` is now `{now}`", REMEDIES[kind])
        for name, new in section.items():
            if name not in locked and (remedy := _refuse_addition(kind, name, new, lock.schema)):
                yield Breach(heading, f"`{_format_entry(name, new)}` is new", remedy)


def explain(breaches: list[Breach]) -> str:
    """The breaches, with each remedy once after those that it mends."""
    lines = []
    for remedy in dict.fromkeys(breach.remedy for breach in breaches):
        lines += [f"{heading}: {what}" for heading, what, its in breaches if its == remedy]
        lines += [f"  -> {remedy}", ""]
    return "\n".join(lines)


def _format_entry(name: str, entry: Entry) -> str:
    return (
        name
        + (f": {entry.form}" if entry.form else "")
        + (", required" if entry.is_required else "")
        + (f", since {entry.since}" if (entry.since or 1) > 1 else "")
    )


def _refuse_addition(kind: str, name: str, entry: Entry, schema: int) -> str | None:
    if kind in CLOSED and not name.startswith(ORDER):
        return REMEDIES[kind]
    if entry.since is not None and entry.since <= schema:
        return (
            f"Stored records of schema version {schema} lack it. Mark it with a later version: "
            "see p2p_aios.codec.versions."
        )
    return "Files of the release lack it: it needs a default." if entry.is_required else None


def _is_kept(old: Entry, new: Entry, is_input: bool) -> bool:
    if (new.is_required and not old.is_required) or (old.since or 1) != (new.since or 1):
        return False
    return old.form == new.form or (is_input and _accepts_more(old.form, new.form))


def _accepts_more(old: str, new: str) -> bool:
    if _BOUNDS.sub("", old) not in (bare := _BOUNDS.sub("", new), bare.removesuffix(" | None")):
        return False
    bounds = zip(_BOUNDS.findall(old), _BOUNDS.findall(new), strict=True)
    return all(int(now[0]) <= int(was[0]) and int(was[1]) <= int(now[1]) for was, now in bounds)
