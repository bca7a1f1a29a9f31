"""The superseded versions of the kinds, which the program keeps only to verify stored studies."""

import io
import json
import zlib
from dataclasses import fields, replace

from compute.studies.descriptive.differences import FlagDifference, PollSites
from compute.studies.registry import find_algorithm
from compute.studies.ring import layout_values, pack_vector
from compute.studies.settings import read_settings, write_settings
from p2p_aios.types.studies import StudyKind
from tests.studies.local import OPEN, VECTORS, begin, check_tagged, outcome_of


def superseded(name, version):
    """Its `make` gives the newest settings without the fields that this version lacks."""
    algorithm = find_algorithm(StudyKind(name, version))

    def settle(options):
        newest = json.loads(write_settings(algorithm.settle(options)))
        kept = {field.name: newest[field.name] for field in fields(algorithm.settings)}
        return read_settings(algorithm.settings, json.dumps(kept))

    return replace(algorithm, settle=settle)


def report_no_differences(monkeypatch):
    """Let sites answer the two questions that only version 1 of `describe` asks."""
    for kind in (PollSites, FlagDifference):
        monkeypatch.setattr(kind, "measure", lambda asked, _: [0] * layout_values(asked.layout))


def check_totals(name, algorithm, settings, sites, rules=OPEN):
    """As `check_version`, for a version whose questions no site can measure."""
    course = begin(algorithm, settings, sites, rules)
    for total in json.loads(zlib.decompress((VECTORS / f"{name}.totals.z").read_bytes())):
        check_tagged(course.question)
        course.step(pack_vector(course.question.layout, total))
    assert outcome_of(course) == (VECTORS / f"{name}.json").read_text()


def repeat_sums(name, algorithm, settings, sites, rules):
    """The ended course. The file has the packed total of each step, as release 0.15.0 added it."""
    course = begin(algorithm, settings, sites, rules)
    sums = io.BytesIO(zlib.decompress((VECTORS / f"{name}.sums.z").read_bytes()))
    while course.result is None:
        course.step(sums.read(course.vector_bytes))
    assert not sums.read()
    return course
