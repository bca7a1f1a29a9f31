"""The lock of a public surface: its text, and what it means that a surface has only grown.

A surface has sections, and a section has entries. In the file, entries are indented:

    record Transfer
        0: recipient Address
    command aios tx send
        argument 0: value, required
        --fee: value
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
_POSITION = re.compile(r"position \d+")


@dataclass(frozen=True)
class Entry:
    form: str = ""
    is_required: bool = False
    """Whether a caller must give it."""
    since: int | None = None
    """The schema version that brought it, if it is part of an encoding."""


Section = dict[str, Entry]


class Surface(NamedTuple):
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
    "network": "Older nodes use it, so keep it. Add a new one beside it.",
    "rpc": "Keep it. Add a parameter with a default at the end, or add a new method.",
    "http": "Clients use it, so keep it. Add a new one beside it.",
    "command": "Keep the old spelling as an alias, which may be hidden. Give new ones a default.",
    "settings": "Files and scripts of users have it, so go on reading it. Give new keys a default.",
    "errors": "Programs look for this code, so keep it. If its cause is gone, list it in RETIRED.",
    "metrics": "Dashboards show it, so keep the name.",
    "python": "Leave an alias at the old place. Add parameters at the end, with a default.",
}
INPUTS = ("rpc", "command", "settings", "python")
"""Kinds of sections whose entries are given by callers. They may come to accept more."""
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


def format_lock(surface: Surface) -> str:
    lines = [f"schema {surface.schema}"]
    for heading, section in sorted(surface.sections.items()):
        lines += [heading, *(INDENT + _format_entry(*entry) for entry in section.items())]
    return "\n".join(lines) + "\n"


def parse_lock(text: str) -> Surface:
    first, *lines = (line for line in text.splitlines() if not line.startswith("#"))
    sections: dict[str, Section] = {}
    for line in lines:
        if not line.startswith(INDENT):
            section = sections[line] = {}
            continue
        name, form, required, since = _ENTRY.fullmatch(line.strip()).groups()
        section[name] = Entry(form or "", bool(required), int(since) if since else None)
    return Surface(int(first.removeprefix("schema ")), sections)


def find_breaches(lock: Surface, today: Surface) -> Iterator[Breach]:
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
            elif not _is_kept(old, section[name], kind in INPUTS or is_version):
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
            f"Programs of schema version {schema} refuse what they do not know. Mark it with a "
            "later version: see p2p_aios.codec.versions."
        )
    return (
        "Callers of the release do not give it: it needs a default." if entry.is_required else None
    )


def _is_kept(old: Entry, new: Entry, is_input: bool) -> bool:
    if (new.is_required and not old.is_required) or (old.since or 1) != (new.since or 1):
        return False
    return old.form == new.form or (is_input and _accepts_more(old.form, new.form))


def _accepts_more(old: str, new: str) -> bool:
    if old == "keyword":
        return _POSITION.fullmatch(new) is not None
    if old.startswith("value"):
        # "value" or "values", and then the choices, if there are any.
        (count, *choices), (new_count, *new_choices) = old.split(), new.split()
        has_choices = not new_choices or bool(choices and set(choices) <= set(new_choices))
        return new_count in (count, "values") and has_choices
    if old.startswith("-> "):
        return False
    if _BOUNDS.sub("", old) not in (bare := _BOUNDS.sub("", new), bare.removesuffix(" | None")):
        return False
    bounds = zip(_BOUNDS.findall(old), _BOUNDS.findall(new), strict=True)
    return all(int(now[0]) <= int(was[0]) and int(was[1]) <= int(now[1]) for was, now in bounds)
