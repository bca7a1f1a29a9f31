"""Scores a model, and the trivial baseline, on the test rows. All is calculated in integers."""

from decimal import Context
from fractions import Fraction

import numpy as np

from compute.exact.forward import BATCH_CELLS_MAX, score_rows
from compute.exact.quantize import ONE, Int32s, Int64s
from compute.fitting.formats import HeldScores, TrainingRecipe
from compute.models.metrics import add_scores, measure_outputs
from compute.models.overtime import check_overtime
from p2p_aios.types.learning import Score
from p2p_aios.types.model import Objective


def score_outputs(
    recipe: TrainingRecipe, objective: Objective, outputs: Int32s, labels: Int64s
) -> HeldScores:
    """Score what `ModelFamily.outputs` gives for the test rows."""
    scores, predictions = [], []
    size = max(1, BATCH_CELLS_MAX // outputs.shape[1])
    for start in range(0, len(labels), size):
        check_overtime()
        block = outputs[start : start + size]
        losses, hits = score_rows(objective, block, labels[start : start + size])
        scores.append(Score(int(losses.sum()), int(hits.sum()), len(losses)))
        predictions.append(block[:, 0] if objective is Objective.REGRESSION else block.argmax(1))
    predicted = np.concatenate(predictions).astype(np.int32)
    metrics = measure_outputs(outputs, predicted, labels, Fraction(recipe.label_scale))
    return HeldScores(add_scores(scores), metrics)


def score_constant(
    recipe: TrainingRecipe, objective: Objective, outputs: int, labels: Int64s
) -> HeldScores:
    """Score the mean, or the shares of the classes, of the other rows. labels: of all rows."""
    known, test = np.split(labels, [len(labels) - recipe.rows.test])
    if objective is Objective.REGRESSION:
        constant = [int(known.sum()) // len(known)]
    else:
        # Half a row more, since a class may have none.
        halves = 2 * np.bincount(known, minlength=outputs) + 1
        constant = [round(Fraction(Context(prec=20).ln(count)) * ONE) for count in halves.tolist()]
    same = np.broadcast_to(np.array(constant, np.int32), (len(test), outputs))
    return score_outputs(recipe, objective, same, test)
