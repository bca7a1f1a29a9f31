"""Prepares a table from data frames or files, without a chain and without learners."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.result import StudyResult
from compute.studies.ring import layout_bytes
from compute.studies.training.preparing import prepare_table
from compute.studies.training.settings import needs
from tests.studies.local import OPEN, begin, rows_of
from tests.studies.snapshots import snap

TREES = replace(OPEN, allows_trees=True)


def prepare(parts, label="y", rules=TREES, salt=bytes(32), **options):
    seen, settings = SimpleNamespace(sizes=[]), ALGORITHM.make(label, **options)

    def conduct(settings, study):
        seen.prepared = yield from prepare_table(settings, study)
        return StudyResult({})

    algorithm = replace(ALGORITHM, conduct=conduct, steps_max=40, checks=None)
    course, read = begin(algorithm, settings, len(parts), rules, salt), needs(settings)
    seen.sites = [
        snap(part, needs=read).rows() if isinstance(part, Path) else rows_of(part, read)
        for part in parts
    ]
    asked = [question for question, _ in course.run_locally(seen.sites)]
    seen.sizes = [layout_bytes(own.layout) for own in asked if hasattr(own, "parts")]
    seen.features, seen.table = seen.prepared.features, seen.prepared.table
    seen.named = {feature.name: feature for feature in seen.features.features}
    seen.rows = [seen.prepared.read(site) for site in seen.sites]
    seen.warnings = " ".join(course.result.warnings)
    return seen
