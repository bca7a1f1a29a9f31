"""The ways from cells to the inputs of a model.

If the program takes another way one day, these functions must follow it. What they give for a
stored document must stay.
"""

from functools import cache
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import numpy as np

from compute.answers.engine import Engine, skills_of
from compute.answers.skills import encode_input
from compute.export.model import AllowedFamily, TrainedModel
from compute.features.document import FeaturesDocument, outputs_of
from compute.features.transform import transform_labelled
from compute.planning.tables import read_noted
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.answers import ModelQuestion
from p2p_aios.types.model import ModelKind, ModelSpec
from tests.releases.trained.budgets import read_as_contributor


def read_case(document: FeaturesDocument, case: dict) -> dict:
    """For each reader: the rows that it makes, or the code with which it refuses."""
    file, options = Path(case["file"]), TableOptions(**case["options"])
    table = cache(lambda: read_noted(file, options, lambda _: None).table)
    own = cache(lambda: read_as_contributor(file, options))

    def contribute(**how: bool) -> list:
        return _describe(own().for_document(document, **how))

    return {
        "predict": _attempt(lambda: _predict(document, table())),
        "test rows": _attempt(lambda: _describe(transform_labelled(document, table()))),
        "agent": [_attempt(_ask, document, question) for question in case["questions"]],
        "contributor": _attempt(contribute, is_protected=False),
        "protected contributor": _attempt(contribute, is_protected=True),
        "strict contributor": _attempt(contribute, is_protected=True, is_strict=True),
    }


def _attempt(read, *arguments, **options):
    try:
        return read(*arguments, **options)
    except Invalid as fault:
        return fault.code


def _predict(document: FeaturesDocument, table) -> list:
    """Without the refusal of times whose zone the model may misread: stored batches and receipts
    have such times, and must still get the same inputs."""
    model, batches = _listening_model(document)
    with patch("compute.export.model.check_types"):
        model.predict(table)
    return [_sparse(row) for batch in batches for row in batch]


def _ask(document: FeaturesDocument, question: dict) -> dict:
    model, batches = _listening_model(document)
    (skill,) = skills_of(model)
    Engine(model).answer(ModelQuestion(skill, encode_input(question))).require()
    return _sparse(batches[-1][0])


def _listening_model(document: FeaturesDocument) -> tuple[TrainedModel, list]:
    """It adds each batch of inputs, which are in fixed point, to the list."""
    batches = []

    def outputs(_, x):
        batches.append(x)
        return np.zeros((len(x), outputs_of(document)[0]), np.int32)

    dense = AllowedFamily(ModelSpec(ModelKind.LINEAR, (document.width, 1)))
    family = SimpleNamespace(outputs=outputs, registered=dense.registered)
    return TrainedModel(document, family, None), batches


def _describe(rows) -> list:
    """The class of a blank row is random."""
    groups = [None] * len(rows.y) if rows.groups is None else rows.groups.tolist()
    return [
        {"x": _sparse(x), "y": y if x.any() else None, "groups": own}
        for x, y, own in zip(rows.x, rows.y.tolist(), groups, strict=True)
    ]


def _sparse(row) -> dict:
    return {str(place): value for place, value in enumerate(row.tolist()) if value}
