"""Validates a model of images on the sites' rows, from their embeddings."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pyarrow as pa

from compute.features.document import image_of
from compute.models.vision.family import head_outputs
from compute.models.vision.recipe import VisionRecipe
from compute.pretrained.api import find_base
from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.frozen.embedding import EmbeddedCells
from compute.studies.frozen.encoders import plan_images, with_arithmetic
from compute.studies.frozen.usable import count_embedded, embed_site, on_embedded
from compute.studies.result import StudyResult
from compute.studies.rows import SiteRows
from compute.studies.scoring.attachment import unpack_model
from compute.studies.scoring.questions import OUTPUTS, ScoreSettings
from p2p_aios.errors import Invalid


def score_images(
    settings: ScoreSettings, study: StudyFacts, score: Callable[[StudyFacts], Asking[StudyResult]]
) -> Asking[StudyResult]:
    def count_and_score() -> Asking[StudyResult]:
        usable, counts = yield from count_embedded(study)
        result = yield from score(usable)
        return replace(result, facts={**result.facts, **counts})

    return on_embedded(partial(_add_outputs, settings), count_and_score())


def _add_outputs(settings: ScoreSettings, rows: SiteRows) -> tuple[pa.Table, EmbeddedCells]:
    model = unpack_model(settings.model, rows.attachment, rows.modules, rows.bases)
    feature, recipe = image_of(model.features), model.family.recipe_of(VisionRecipe)
    if feature is None or recipe is None:
        raise Invalid("study_malformed", "the attachment is no model of images")
    encoder = plan_images(find_base(feature.base, rows.bases), feature)
    site, embedded, places = embed_site(with_arithmetic(encoder, recipe.arithmetic), rows)
    vectors = embedded.vectors.T[places]
    outputs = head_outputs(recipe, model.parameters, vectors).tolist() if len(places) else []
    column = pa.array(outputs, pa.list_(pa.int32()))
    return site.table.take(places).append_column(OUTPUTS, [column]), embedded
