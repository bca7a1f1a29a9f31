"""Recommendations: from a few known items to a ranking of the others."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.answers.skills import (
    DECIMALS,
    PROBABILITY,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    is_exact_number,
    malformed,
    parse_object,
    read_list,
    read_number,
    record,
)
from compute.exact.top_items import TOP
from compute.export.api import Recommender, TrainedModel
from p2p_aios.types.answers import Skill

_TOP: Final = {"type": "integer", "minimum": 1, "maximum": 100, "default": TOP}


class RecommendSkill:
    """A `BatchSkill`."""

    skill = Skill.RECOMMEND
    description = "Ranks further items for somebody who has the given ones."
    output_schema = record({"items": array(record({"item": TEXT, "probability": PROBABILITY}))})

    def __init__(self, model: TrainedModel) -> None:
        self._recommender = Recommender(model)
        items = array(TEXT) | {"examples": [list(self._recommender.items[:2])]}
        self.input_schema = arguments_schema({"items": items, "top": _TOP}, ["items"])

    def read(self, arguments: Json) -> Json:
        check_names(arguments, ["items", "top"])
        items = read_list(arguments, "items")
        if not all(type(own) is str or is_exact_number(own) for own in items):
            raise malformed("`items` must be a list of the known items", "items")
        return {"items": items, "top": read_number(arguments, "top", _TOP)}

    def from_text(self, text: str) -> Json:
        """Items with commas or line ends between them, or JSON."""
        if text.lstrip().startswith("{"):
            return parse_object(text, "the message")
        parts = text.replace("\n", ",").split(",")
        return {"items": [item for item in map(str.strip, parts) if item]}

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        recommender, model = self._recommender, self._recommender.model
        x = np.stack([recommender.encode(asked.arguments["items"]) for asked in questions])
        results = zip(questions, x, model.family.outputs(model.parameters, x), strict=True)
        rankings = (recommender.rank(row, z, asked.arguments["top"]) for asked, row, z in results)
        return [
            {"items": [{"item": item, "probability": round(p, DECIMALS)} for item, p in ranking]}
            for ranking in rankings
        ]


def recommender_skills(model: TrainedModel) -> list[RecommendSkill]:
    return [RecommendSkill(model)]
