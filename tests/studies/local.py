"""Runs an algorithm on data frames, without a chain."""

import json
import os
import zlib
from base64 import b64decode, b64encode
from dataclasses import dataclass, fields, is_dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

import pandas as pd
import pyarrow as pa

from compute.flower.array_files import ArrayFile
from compute.studies.cohort import Cohort
from compute.studies.course import StudyCourse
from compute.studies.registry import find_algorithm, find_kind
from compute.studies.result import decode_result, encode_result
from compute.studies.ring import pack_vector
from compute.studies.rounds.state import RoundState
from compute.studies.rounds.training import RoundsOutcome
from compute.studies.rows import CHUNK_ROWS, RowChunk, SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.settings import read_settings, write_settings
from p2p_aios.errors import InvariantBroken
from tests.releases.last import LOCK

OPEN = DisclosureRules(allows_two_sites=True, allows_site_figures=True)
ACCEPTING = Cohort(accepted=("*", "repeated-ids", "empty-sites"))
"""Tests of arithmetic divide their rows as unevenly as they can, which the checks would refuse."""
VECTORS = Path(__file__).parents[1] / "vectors" / "studies"


@dataclass
class HeldChunks:
    chunks: list

    def map(self, function, *arguments):
        return map(function, self.chunks, *arguments)


def rows_of(frame, needs, chunk_rows=CHUNK_ROWS):
    names = list(frame) if needs.columns is None else needs.columns
    kinds = {name: kind_of(frame, name) for name in names}
    kept = frame.dropna(subset=[name for name in needs.complete if name in frame])
    if kinds.get(needs.descending) == "number":
        kept = kept.sort_values(needs.descending, ascending=False, kind="stable")
    table = pa.table(
        {
            name: pa.array(kept[name]).cast(pa.string() if kind == "text" else pa.float64())
            for name, kind in kinds.items()
            if kind != "absent"
        }
    )
    chunks = [RowChunk(table.slice(at, chunk_rows)) for at in range(0, len(kept) or 1, chunk_rows)]
    return SiteRows(HeldChunks(chunks), kinds, len(kept), len(frame) - len(kept))


def kind_of(frame, name):
    if name not in frame or frame[name].isna().all():
        return "empty" if name in frame else "absent"
    return "number" if pd.api.types.is_numeric_dtype(frame[name]) else "text"


def begin(algorithm, settings, sites, rules=OPEN, salt=bytes(32), cohort=ACCEPTING):
    """rules: for all sites, or a list with those of each."""
    settings = read_settings(algorithm.settings, write_settings(settings))
    rules = tuple(rules) if isinstance(rules, list) else (rules,) * sites
    return StudyCourse(
        algorithm, settings, tuple(f"site-{n}" for n in range(sites)), rules, salt, cohort
    )


def trace(algorithm, settings, frames, attachment=b"", chunk_rows=CHUNK_ROWS, **terms):
    """The ended course, and each question with its total."""
    course, needs = begin(algorithm, settings, len(frames), **terms), algorithm.needs(settings)
    sites = [replace(rows_of(frame, needs, chunk_rows), attachment=attachment) for frame in frames]
    steps = list(course.run_locally(sites))
    check_tagged([question for question, _ in steps])
    return course, steps


def check_tagged(value):
    """Each class of the source that is hashed with a question must have a tag of its own."""
    if is_dataclass(value):
        kind = type(value)
        assert "TAG" in vars(kind) or kind.__module__.startswith("tests."), kind
        value = [getattr(value, field.name) for field in fields(value) if field.compare]
    if isinstance(value, list | tuple):
        for part in value:
            if not isinstance(part, int | float | str):
                check_tagged(part)


def run(algorithm, settings, frames, **options):
    return decode_result(encode_result(trace(algorithm, settings, frames, **options)[0].result))


def frame_of(result, name):
    return pd.DataFrame(result.tables[name].rows, columns=result.tables[name].columns)


def check_golden(name, algorithm, settings, frames, **options):
    """Check each version of the algorithm that has such settings.

    A version without vectors of its own must give those of the one before it.
    """
    earlier = None
    for kind in find_kind(algorithm.kind.name).versions:
        if (own := find_algorithm(kind)).settings is type(settings):
            file = name if kind.version == 1 else f"v{kind.version}/{name.replace('-1-', '-')}"
            if earlier and not (VECTORS / f"{file}.json").exists():
                try:
                    check_version(earlier, own, settings, frames, may_write=False, **options)
                    continue
                except AssertionError, InvariantBroken:  # The latter: it has other steps.
                    if not os.environ.get("AIOS_WRITE_VECTORS"):
                        raise
            check_version(earlier := file, own, settings, frames, **options)


def check_version(name, algorithm, settings, frames, is_exact=True, may_write=True, **options):
    """Stored totals must give the stored questions and result, to the bit. Today's totals must give
    nearly that result. AIOS_WRITE_VECTORS=1 writes the vectors of an unreleased version.
    is_exact: false if the sites train in float32, so that today's totals depend on the machine."""
    course, steps = trace(algorithm, settings, frames, **options)
    totals, expected = VECTORS / f"{name}.totals.z", VECTORS / f"{name}.json"
    if may_write and os.environ.get("AIOS_WRITE_VECTORS") and not is_released(algorithm.kind):
        totals.parent.mkdir(exist_ok=True)
        stored = [total for _, total in steps]
        stored += [store_rounds(course.outcome)] if course.outcome else []
        totals.write_bytes(zlib.compress(json.dumps(stored).encode()))
        expected.write_text(outcome_of(course))
    again = begin(algorithm, settings, len(frames), options.get("rules", OPEN))
    stored = json.loads(zlib.decompress(totals.read_bytes()))
    while stored:
        if again.rounds:
            resume_stored(again, *stored.pop())
        again.step(pack_vector(again.question.layout, stored.pop(0)))
    assert outcome_of(again) == expected.read_text()
    for table in again.result.tables if is_exact else ():
        today, stored = (frame_of(each.result, table) for each in (course, again))
        pd.testing.assert_frame_equal(today, stored, rtol=1e-7)


def store_rounds(outcome):
    state = RoundState({}, outcome.rounds, tuple(outcome.turns))
    return state.to_json(), b64encode(outcome.best.path.read_bytes()).decode()


def resume_stored(course, state, best):
    state = RoundState.from_json(state)
    with TemporaryDirectory() as folder:
        (path := Path(folder, "best")).write_bytes(b64decode(best))
        weights = ArrayFile(path)
        course.resume(RoundsOutcome(state.rounds, state.turns, (), weights, weights), b"")


def is_released(kind):
    return f"\n    {kind.name} {kind.version}: " in LOCK.read_text()


def outcome_of(course):
    return f'{{"state":"{course.state.hex()}","result":{encode_result(course.result).decode()}}}\n'
