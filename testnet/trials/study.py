"""Studies of the user's own tables, on a network with one contributor for each of them.

async with open_sites(LocalSites(tables), [order]) as network:
    saved = await network.run(order, Path("odds"))
"""

import json
import os
import re
import shlex
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any, Final

import pyarrow as pa
import pyarrow.parquet as pq
import trio

from compute.contributor.studies.api import IdentifierCount, check_table, has_images, read_own_names
from compute.contributor.studies.journal import StudyJournal, read_study_key
from compute.export.api import as_table
from compute.flower.child import InstalledApp
from compute.sdk import studies
from compute.sdk.last_round import collect_study
from compute.sdk.studies import StudyOrder
from compute.sdk.study_folder import SavedStudy, check_study_place
from compute.studies.cohort import Cohort, read_cohort
from compute.studies.derived.ordering import COMPOUND_NAME, drop_implied
from compute.studies.quality.accepting import ACCEPT_REPEATS
from compute.studies.registry import find_kind
from compute.studies.result import ResultTable
from compute.studies.rows import ERROR_FILE, CellKind, RowNeeds, match_column
from compute.studies.settings import write_settings
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import AiosError, Invalid, first_error
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.system.background import run_blocking
from p2p_aios.system.files import make_parents, write_new
from p2p_aios.system.terminal import escape
from p2p_aios.tables.names import column_key, default_name, listed, quoted
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table
from p2p_aios.tables.times import find_frequency
from p2p_aios.types.studies import StudyId, StudySite
from testnet.ensemble.temporary import temporary_layout
from testnet.folder.layout import invite, page_of
from testnet.network import LocalNetwork, NetworkSpec, addresses_of, open_local_network
from testnet.trials.checks import run_checks
from testnet.trials.mappings import map_files
from testnet.trials.network import check_kept_folder, describe_kept, note, watch_processes
from testnet.trials.persons import name_person
from testnet.trials.study_network import LocalSites, SiteFile, create_sites, fits_one_process

_AT_HOME: Final = "No ε holds for this table, so the folder lacks it. A real site keeps it at home."
_ENDINGS: Final = re.compile(r"\.([a-z]+|sas7bdat)(\.(gz|bz2|xz|zst|zip))?$", re.IGNORECASE)
CONSENT_TEXT: Final = (
    "these tables are your own, so their contributors consent to all kinds of study, to only two "
    "sites, and to figures of single sites; the disclosure rules still hold"
)
APP_CONSENT: Final = (
    "the app is your own, so these sites approve it and allow averaging; it runs with your rights"
)


@dataclass(frozen=True, slots=True)
class StudyNetwork(LocalNetwork):
    sites: tuple[StudySite, ...]
    tell: ProgressListener
    columns: frozenset[str] = frozenset()
    """`column_key`s that all the files are known to have."""
    completed: Mapping[StudyOrder, StudyOrder] = field(default_factory=dict)
    """Each order that was checked, with the `--person` that the files have shown."""

    async def run(self, order: StudyOrder, out: Path, key_file: Path | None = None) -> SavedStudy:
        """key_file: gets the study's key. Raises as `_check_repeatable` and `collect_study`."""
        _check_repeatable(order, key_file)
        order = self.completed.get(order, order)
        cohort = drop_implied(order.cohort, lambda name: column_key(name) in self.columns)
        order = replace(order, cohort=cohort)
        id = await studies.submit_study(self.client, self.key, order, self.sites)
        tell, with_steps = partial(_tell_own, self.tell), bool(key_file) or None
        try:
            saved = await collect_study(self.client, id, self.key, out, tell, with_steps=with_steps)
        except Invalid as fault:  # These sites are the user's, so the error of its code is shown.
            if whole := self._read_errors(id).get(str(fault.details.get("site"))):
                fault.details["whole"] = whole
            raise
        for name, whole in self._read_errors(id).items():
            last = escape(whole.rpartition("\n")[2])
            self.tell(
                note(f"warning: the app failed at {quoted(name)}, and was tried again: {last}")
            )
        if key_file is not None:
            secret = read_study_key(self.layout.worker(self.plan.workers[0].name), id)
            make_parents(key_file)
            write_new(key_file, f"{secret.hex()}\n".encode())
        if order.needs.privacy:
            folders = (self.layout.worker(worker.name) for worker in self.plan.workers)
            return _add_comparisons(saved, zip(self.sites, folders, strict=True))
        return saved

    def _read_errors(self, id: StudyId) -> dict[str, str]:
        """The latest error of the user's code at each site that has had one."""
        folders = (self.layout.worker(worker.name) for worker in self.plan.workers)
        files = (StudyJournal(folder, id).kept_file(ERROR_FILE) for folder in folders)
        pairs = zip(self.sites, files, strict=True)
        return {site.name: file.read_text() for site, file in pairs if file.exists()}


def _check_repeatable(order: StudyOrder, key_file: Path | None) -> None:
    """Raises Invalid(`wish_malformed`)."""
    if key_file is not None and order.algorithm.plan_rounds is not None:
        why = "no key can repeat a neural network or a Flower app, because nodes drop its rounds"
        raise Invalid("wish_malformed", f"{why}; leave out --save-key")


def _tell_own(tell: ProgressListener, news: ProgressEvent) -> None:
    """Pass progress on without advice to approve: the user's own sites need no approval."""
    if news.event == "waiting":
        stage = news.text.partition(":")[0]
        news = replace(news, text=f"{stage}: waiting for {listed(news.figures['awaited'])}")
    tell(news)


def study_tables(
    sites: LocalSites, order: StudyOrder, out: Path, key_file: Path | None, tell: ProgressListener
) -> SavedStudy:
    """One study, for callers without Trio. Raises AiosError; KeyboardInterrupt."""
    _check_places(sites.keep, out, key_file)
    if sites.keep is None and json.loads(order.settings).get("publishes"):
        why = "with files, --publish needs --keep: a model is published on the chain of its study"
        raise Invalid("wish_malformed", why)
    _check_repeatable(order, key_file)

    async def work(interruption: trio.CancelScope) -> SavedStudy | None:
        with interruption:
            async with open_sites(sites, [order], tell) as running:
                return await running.run(order, out, key_file)
        return None

    return run_blocking(work)


def _check_places(keep: Path | None, out: Path, key_file: Path | None) -> None:
    """Raises Invalid(`wish_malformed`), and as `check_study_place` and `check_kept_folder`."""
    check_study_place(out)
    check_kept_folder(keep, out)
    if key_file and (os.path.lexists(key_file) or key_file.resolve().is_relative_to(out.resolve())):
        why = f"--save-key needs a new file outside {out}: the key opens totals that show people"
        raise Invalid("wish_malformed", why)


@asynccontextmanager
async def open_sites(
    sites: LocalSites, orders: Sequence[StudyOrder] = (), tell: ProgressListener = ignore_progress
) -> AsyncIterator[StudyNetwork]:
    """Start a site for each table, after checking the tables for the orders that will be run.

    Raises as `check_table`, `open_local_network` and `watch_processes`.
    """
    if isinstance(sites.tables, list | tuple):
        for path in filter(_is_path, sites.tables):
            _check_exists(path)
    tables, keep = name_sites(sites.tables), sites.keep
    write_settings(sites.rules)  # refuses numbers with which no contributor would start
    with temporary_layout("aios-study-", lambda text: tell(note(text)), Invalid) as scratch:
        files = {
            name: _as_file(table, sites.reading, scratch.root / f".{number}.parquet", orders)
            for number, (name, table) in enumerate(tables.items())
            if not isinstance(table, InstalledApp)
        }
        files = await _in_thread(partial(map_files, files, sites))
        check = partial(_check_order, files, sites.rules.cell_min, scratch.root, tell)
        completed = {order: await _in_thread(partial(check, order)) for order in orders if files}
        orders = [completed.get(order, order) for order in orders]
        columns = await _in_thread(partial(_check_names, files, orders))
        tell(note(CONSENT_TEXT if files else APP_CONSENT))
        for text in filter(None, (order.algorithm.own_consent(order.asked) for order in orders)):
            tell(note(text))
        inputs = [*(tables | files).values()]
        spec = NetworkSpec(
            partial(create_sites, sites, inputs, orders),
            keep or scratch.root,
            is_kept=keep is not None,
            is_one_process=fits_one_process(sites, inputs, orders),
        )
        if not spec.is_one_process:
            tell(note(f"starting a local network with {len(inputs)} sites"))
        opening = open_local_network(spec) if spec.is_one_process else _open_watched(spec, orders)
        async with opening as network:
            layout, plan = network.layout, network.plan
            named = tuple(map(StudySite, addresses_of(layout, plan), tables))
            where = " in this process" if spec.is_one_process else ""
            text = f"{len(named)} sites are ready{where}; {invite(plan)}"
            tell(ProgressEvent("ready", text, {"explorer": page_of(plan)}))
            yield StudyNetwork(layout, plan, network.client, named, tell, columns, completed)
    if keep is not None:
        kept = describe_kept(layout)
        words = [f"{site.name}={format_address(site.address)}" for site in named]
        tell(replace(kept, figures={**kept.figures, "sites": words}))
        tell(note(f"its sites: {shlex.join(f'--site={word}' for word in words)}"))


@asynccontextmanager
async def _open_watched(
    spec: NetworkSpec, orders: Sequence[StudyOrder]
) -> AsyncIterator[LocalNetwork]:
    """Open a network of processes. While they start, compile the loops that all of them need."""
    compiled = trio.Event()

    async def rehearse() -> None:
        for order in orders:
            await _in_thread(partial(find_kind(order.kind.name).rehearse, order.asked))
        compiled.set()

    try:
        async with trio.open_nursery() as compiling:
            compiling.start_soon(rehearse)
            async with open_local_network(spec) as network, trio.open_nursery() as watching:
                watching.start_soon(watch_processes, network.layout)
                await compiled.wait()
                yield network
                watching.cancel_scope.cancel()
    except ExceptionGroup as group:
        raise first_error(group, AiosError, Exception) from None


async def _in_thread[T](work: Callable[[], T]) -> T:
    return await trio.to_thread.run_sync(work, abandon_on_cancel=True)  # type: ignore[call-arg]


def _add_comparisons(saved: SavedStudy, homes: Iterable[tuple[StudySite, Path]]) -> SavedStudy:
    """Add what the sites have kept in their folders as the table `at_home`, only in memory."""
    from compute.studies.reports.train import compare_sites

    table = ResultTable((), ())
    for site, folder in homes:
        if own := StudyJournal(folder, saved.id).read_comparison():
            rows = [*table.rows, *((site.name, *row) for row in own.rows)]
            table = ResultTable(("site", *own.columns), rows)
    if not table.rows:
        return saved
    blocks = [*saved.report.blocks, replace(compare_sites(table), note=_AT_HOME)]
    result = replace(saved.result, tables={**saved.result.tables, "at_home": table})
    return replace(saved, result=result, report=replace(saved.report, blocks=blocks))


def name_sites(tables: Mapping[Any, Any] | Sequence[Any]) -> dict[str, Any]:
    """Name the sites after their files, or else after their folders, or else number them.

    Raises Invalid: `site_repeated`, `study_malformed`.
    """
    if not isinstance(tables, Mapping | list | tuple):
        raise Invalid("study_malformed", "give a list or a dict with the table of each site")
    if isinstance(tables, Mapping):
        names, tables = [str(name) for name in tables], list(tables.values())
    else:
        paths = [Path(os.path.abspath(t if _is_path(t) else "site")) for t in tables]
        stems = [_fit_name(_ENDINGS.sub("", path.name)) for path in paths]
        folders = [_fit_name(path.parent.name) for path in paths]
        numbered = [f"{stem}-{number}" for number, stem in enumerate(stems, 1)]
        names = next(way for way in (stems, folders, numbered) if len(set(way)) == len(way))
    studies.check_site_names(names)
    for (name, table), (other, second) in combinations(zip(names, tables, strict=True), 2):
        are_files = all(_is_path(given) and os.path.exists(given) for given in (table, second))
        if table is second or (are_files and os.path.samefile(table, second)):
            why = f"{quoted(name)} and {quoted(other)} are one table; its rows would count twice"
            raise Invalid("site_repeated", why)
    return dict(zip(names, tables, strict=True))


def _check_exists(path: str | os.PathLike[str]) -> None:
    if os.path.lexists(path):
        return
    is_pattern = any(mark in os.fspath(path) for mark in "*?")
    why = f"no file matches {path}" if is_pattern else f"there is no file or folder {path}"
    raise Invalid("data_file_missing", f"{why}; `aios testnet samples` writes tables to try")


def _is_path(table: object) -> bool:
    return isinstance(table, str | os.PathLike)


def _fit_name(text: str) -> str:
    """Shorten a name, so that a number still fits behind it."""
    return escape(text).encode()[: studies.NAME_BYTES_MAX - 3].decode(errors="ignore") or "site"


def _as_file(
    table: Any, reading: TableOptions, copy: Path, orders: Sequence[StudyOrder] = ()
) -> SiteFile:
    """A contributor reads a file where it is. A data frame or a dataset needs a copy."""
    if _is_path(table) and (os.path.isfile(table) or has_images(Path(table))):
        return SiteFile(Path(table), reading, False)
    rows = read_table(Path(table), reading) if _is_path(table) else _flatten(table)
    for name in {match_column(order.needs.images or "", rows.column_names) for order in orders}:
        if name and name in rows.column_names:  # The copy lies in another folder.
            paths = [cell and os.path.abspath(str(cell)) for cell in rows[name].to_pylist()]
            rows = rows.set_column(
                rows.column_names.index(name), name, pa.array(paths, pa.string())
            )
    pq.write_table(rows, copy)
    return SiteFile(copy, TableOptions(text=reading.text, missing=reading.missing), True)


def _flatten(frame: Any) -> pa.Table:
    """Intervals and other objects become text, as they are printed."""
    table = as_table(frame)
    given = [cells for _, cells in frame.items()] if hasattr(frame, "items") else None
    for place, (name, column) in enumerate(zip(table.column_names, table.columns, strict=True)):
        kind = column.type.value_type if pa.types.is_dictionary(column.type) else column.type
        is_object = isinstance(kind, pa.BaseExtensionType) and not find_frequency(column.type)
        if pa.types.is_nested(kind) or is_object:
            cells = given[place] if given else column
            cells = pa.array([*map(str, cells)], pa.string(), mask=column.is_null().to_numpy())
            table = table.set_column(place, name, cells)
    return table


def _check_order(
    files: Mapping[str, SiteFile],
    cell_min: int,
    home: Path,
    tell: ProgressListener,
    asked: StudyOrder,
) -> StudyOrder:
    """Returns the order that is to run."""
    tell_loop = partial(trio.from_thread.run_sync, tell)
    notes, identifiers = _check_files(files, asked)
    if (order := name_person(asked, identifiers, cell_min)) is not asked:
        notes, _ = _check_files(files, order)
        notes.append(
            f"the identifier {quoted(order.options['person'])} repeats, so it is used as --person, "
            f"which real sites would ask for; if the rows are independent, give {ACCEPT_REPEATS}"
        )
    for text in notes:
        tell_loop(note(text))
    origins = {name: file.find_origin() for name, file in files.items()}
    readings = {name: (files[name].path, own.reading, own.use) for name, own in origins.items()}
    run_checks(order, readings, home, tell_loop)
    return order


def _check_names(files: Mapping[str, SiteFile], orders: Sequence[StudyOrder]) -> frozenset[str]:
    """Refuse a label without a column. Returns `StudyNetwork.columns`, if an order needs them."""
    cohorts = [read_cohort(order.cohort) for order in orders]
    if not any(own.labels or any(column.is_implied for column in own.derived) for own in cohorts):
        return frozenset()
    headers = [
        frozenset(map(column_key, origin.use.mapping.common(*read_own_names(origin))))
        for origin in map(SiteFile.find_origin, files.values())
    ]
    for cohort in cohorts:
        known = {column_key(column.name) for column in cohort.derived}.union(*headers)
        if unknown := [own.column for own in cohort.labels if column_key(own.column) not in known]:
            raise Invalid("unknown_column", f"there is no column {listed(unknown)} for its label")
    return frozenset.intersection(*headers)


def _check_file(
    file: SiteFile, needs: RowNeeds, cohort: Cohort
) -> tuple[dict[str, CellKind], list[str], list[IdentifierCount]]:
    origin = file.find_origin()
    return check_table(file.path, origin.reading, needs, cohort, origin.use.mapping)


def _check_files(
    files: Mapping[str, SiteFile], order: StudyOrder
) -> tuple[list[str], dict[str, list[IdentifierCount]]]:
    """A site would not tell a submitter what is wrong in its file. These are the user's own.

    Returns notes, and the identifiers of each site.
    """
    present, identifiers, notes, cohort = {}, {}, [], read_cohort(order.cohort)
    for name, file in files.items():
        place = quoted(name) if file.is_copy else str(file.path)
        if file.path.is_dir() and order.algorithm.has_model and not order.needs.images:
            why = (
                f"{place} has images, so name an image encoder, as in --base facebook/dinov2-small"
            )
            raise Invalid("wish_malformed", why)
        try:
            kinds, own, identifiers[name] = _check_file(file, order.needs, cohort)
        except Invalid as fault:
            why = fault.message.replace(str(file.path), place)
            raise Invalid(fault.code, why if place in why else f"{place}: {why}") from None
        notes += [text.replace(str(file.path), place) for text in own]
        present[name] = {column_key(column) for column in kinds if kinds[column] != "absent"}
    for column in order.needs.columns or order.needs.named:
        lacking = [name for name in files if column_key(column) not in present[name]]
        if len(lacking) == len(files) or (lacking and column in order.needs.complete):
            file, why = files[lacking[0]], f"no column {quoted(column)} in {listed(lacking)}"
            with suppress(Invalid):
                kinds, *_ = _check_file(file, RowNeeds(None), cohort)
                why += f"; {quoted(lacking[0])} has {listed(list(kinds))}"
                if default_name(0) in kinds:
                    why += "; if its first row has the names, say --header"
            is_time = column in (order.options.get("time"), order.options.get("start"))
            if is_time and COMPOUND_NAME.fullmatch(column):
                why += '; a calculation needs blanks, as in "end - start"'
            raise Invalid("unknown_column", why)
    return notes, identifiers
