"""The log for people: its entries, their summary by request, and a CSV file. It needs no node."""

import json
import math
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from functools import lru_cache
from typing import IO, Any, Final

from compute.contributor.log.kinds import LABELS, REASONS, WITHOUT_ROWS
from compute.contributor.log.standing import read_standing
from compute.contributor.log.store import SiteLog
from compute.privacy.budget import DELTA, epsilon_of, qualify_epsilon
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.privacy import UNBOUNDED

NO_ROWS: Final = "uses no rows"
REASON_ONLY: Final = "only a decision"
STANDING: Final = "standing"
"""Stands for an id. All standing work shares one line, so that it does not bury the real jobs."""
SUMMARY_TITLES: Final = ("id", "approval", "last", "submitter", "table", "entries", "bytes", "ε")
ENTRY_TITLES: Final = ("entry", "time", "what", "step", "version", "rows", "bytes", "ε", "block")


@dataclass(slots=True, kw_only=True)
class SiteEntry:
    """docs/sites/log.md explains the fields."""

    entry: int
    time: str
    what: str
    request: str
    step: int | None
    approval: str = ""
    approver: str = ""
    purpose: str = ""
    submitter: str = ""
    submitter_name: str = ""
    table: str = ""
    version: str = ""
    columns: Sequence[str] = ()
    rows: int | None = None
    bytes: int
    cid: str
    epsilon: str = ""
    block: int | None = None
    transaction: str = ""
    discloses: str = ""
    derived: str = ""
    is_paid_once: bool = field(default=False, repr=False)
    """Whether `cost` is that of the whole request."""
    cost: int = field(default=UNBOUNDED, repr=False)
    """Of its round. Where none was noted, no ε is claimed."""
    is_strict: bool = field(default=True, repr=False)
    """Whether the rows were read so that its ε is a guarantee."""
    is_standing: bool = field(default=False, repr=False)

    def values(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in _FIELDS}

    def cells(self) -> list[str]:
        """Below `ENTRY_TITLES`."""
        sent = (self.entry, self.time, self.what, self.step, self.version[:8])
        return _texts(*sent, self.rows, self.bytes, self.epsilon, self.block)


_FIELDS: Final = tuple(each.name for each in fields(SiteEntry) if each.repr)


def read_beginning(log: SiteLog) -> tuple[str, str, int | None]:
    """The address, the time since which all is logged, and the first nonce that was signed."""
    sites = log.run("SELECT * FROM site ORDER BY rowid") if log.path.exists() else []
    if not sites:
        why = f"there is no log in {log.path.parent}; one begins when the contributor starts"
        raise Unavailable("site_log_unusable", why)
    address, began_s, first_nonce = sites[-1]
    return address, format_time(began_s), first_nonce


def find_request(log: SiteLog, text: str) -> str:
    """text: `site`, `standing`, or how an id or approval begins.

    Raises Invalid(`unknown_site_request`).
    """
    if text == "site":
        return ""
    if text == STANDING:
        return STANDING
    start, notes = text.lower(), log.run("SELECT request, facts FROM notes")
    ids = {id for (id,) in log.run("SELECT DISTINCT request FROM entries") if id.startswith(start)}
    ids |= {id for id, facts in notes if json.loads(facts).get("approval", "").startswith(start)}
    if len(ids) != 1:
        raise Invalid(
            "unknown_site_request", f"{len(ids) or 'no'} requests of the log have this ID"
        )
    return str(ids.pop())


def read_entries(log: SiteLog, request: str | None = None) -> list[SiteEntry]:
    """The oldest first. request: only those with this id; empty for those of no request."""
    if request == STANDING:
        return [entry for entry in read_entries(log) if entry.is_standing]
    rows = log.run("SELECT * FROM entries WHERE request = coalesce(?, request)", request)
    standing = read_standing(log)
    parse = lru_cache(json.loads)
    notes = dict(log.run("SELECT note, facts FROM notes"))
    first = "SELECT entry, min(block), id, count(*) FROM signed JOIN included USING (nonce, id)"
    places = {entry: place for entry, *place in log.run(f"{first} GROUP BY entry")}
    entries = []
    for number, digest, kind, work, step, cid, detail, time_s, size, note in rows:
        what = LABELS.get(kind, kind) + (f": {detail}" if detail else "")
        sent = {"request": work, "step": step, "bytes": size, "cid": cid}
        facts = parse(notes.get(note, "{}"))
        entry = SiteEntry(entry=number, time=format_time(time_s), what=what, **sent, **facts)
        entry.block, entry.transaction, times = places.get(number, (None, "", 0))
        if digest in standing:
            entry.is_standing, entry.what = True, f"{what}: standing work"
        if times > 1:
            entry.what += f" ({times:,} times)"
        if kind in WITHOUT_ROWS or (kind in REASONS and entry.cost == UNBOUNDED):
            entry.cost = 0
        entry.epsilon = _qualify(entry.cost, [entry]) or (
            REASON_ONLY if kind in REASONS else NO_ROWS
        )
        entries.append(entry)
    return entries


def summarize(entries: Sequence[SiteEntry]) -> dict[str, list[str]]:
    """The cells below `SUMMARY_TITLES`, by request, the latest first."""
    groups: dict[str, list[SiteEntry]] = {}
    for entry in reversed(entries):
        groups.setdefault(STANDING if entry.is_standing else entry.request, []).append(entry)
    summary = {}
    for request, group in groups.items():
        last, size = group[0], sum(entry.bytes for entry in group)
        # An update and its hash cost once.
        paid = {(None if entry.is_paid_once else entry.step, entry.cost) for entry in group}
        cost = sum(cost for _, cost in paid)
        has_reason = any(entry.epsilon == REASON_ONLY for entry in group)
        epsilon = _qualify(cost, group) or (REASON_ONLY if has_reason else NO_ROWS)
        who, table = last.submitter_name or last.submitter, max(it.table for it in group)
        ids = request[:12] or "site", next((it.approval[:12] for it in group if it.approval), "")
        summary[request] = _texts(*ids, last.time, who, table, len(group), size, epsilon)
    return summary


def describe_entries(entries: Sequence[SiteEntry]) -> dict[str, str]:
    """What the entries of one request have in common, or else each value that occurs."""
    names = ("request", "approval", "approver", "purpose", "submitter", "table", "version")
    values = {name: [getattr(entry, name) for entry in entries] for name in names}
    values["submitter"] = [entry.submitter_name or entry.submitter for entry in entries]
    values["request"] = [STANDING if entry.is_standing else entry.request for entry in entries]
    values["columns"] = [column for entry in entries for column in entry.columns]
    values["derived"] = [entry.derived for entry in entries]
    values["discloses"] = [entry.discloses for entry in entries]
    texts = {name: ", ".join(filter(None, dict.fromkeys(values[name]))) for name in values}
    return {name: text for name, text in texts.items() if text}


def write_csv(entries: Sequence[SiteEntry], file: IO[bytes]) -> None:
    import pyarrow as pa

    from p2p_aios.tables.writer import CsvWriter

    columns = {name: [getattr(entry, name) for entry in entries] for name in _FIELDS}
    columns["columns"] = [", ".join(names) for names in columns["columns"]]
    file.write("".encode("utf-8-sig"))  # Without this mark, Excel misreads ε and names.
    CsvWriter(file, _FIELDS, escapes_formulas=True).write(pa.table(columns))


@lru_cache(4096)
def format_epsilon(cost: int, delta: float = DELTA) -> str:
    if cost >= UNBOUNDED:
        return "no ε holds"
    epsilon = math.ceil(epsilon_of(cost, delta) * 10**4) / 10**4
    return f"{epsilon} at δ = {delta:g}{qualify_epsilon(epsilon)}"


def format_time(seconds: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(seconds))


def _qualify(cost: int, entries: Sequence[SiteEntry]) -> str:
    is_loose = cost < UNBOUNDED and not all(entry.is_strict for entry in entries)
    if not cost:
        return ""
    return f"not guaranteed: {format_epsilon(cost)}" if is_loose else format_epsilon(cost)


def _texts(*values: object) -> list[str]:
    return ["-" if value in (None, "") else str(value) for value in values]
