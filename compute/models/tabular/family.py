"""The exact outputs of boosted trees and linear models, for any parameters and inputs."""

from typing import Final, NoReturn

import numpy as np

from compute.exact.arithmetic import exp_negative
from compute.exact.layout import GraphNodes, NamedShape
from compute.exact.margins import margins_of
from compute.exact.quantize import Int32s, saturate
from compute.exact.tabular import GAP, TableGoal, TableModel
from compute.models.family import ModelFamily
from compute.models.tabular.graph import add_table_model
from compute.models.tabular.recipe import TabularRecipe
from p2p_aios.errors import Invalid
from p2p_aios.types.model import RecipeTerms

_LN_2: Final = 11_629_080
"""With 24 fractional bits."""
_LINEAR_TITLES: Final = {
    TableGoal.BINARY: "logistic regression",
    TableGoal.MULTICLASS: "multinomial logistic regression",
    TableGoal.REGRESSION: "linear regression",
    TableGoal.POISSON: "Poisson regression",
}


def refuse_training(*_: object, **__: object) -> NoReturn:
    why = "a task cannot train the model of a study; use `aios study train` or `aios model adapt`"
    raise Invalid("task_malformed", why)


class TabularFamily(ModelFamily):
    initial = train = refuse_training

    def __init__(self, recipe: TabularRecipe, terms: RecipeTerms) -> None:
        self.recipe, self.spec = recipe, recipe.describe(terms.document)

    @property
    def title(self) -> str:
        if forest := self.recipe.forest:
            return f"gradient-boosted trees ({forest.trees:,} of depth {forest.depth})"
        return _LINEAR_TITLES[self.recipe.goal]

    def tensors(self) -> tuple[NamedShape, ...]:
        return self.recipe.tensors()

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """Of inputs that should be one-hot, the first of the largest counts.

        If none is above 0, a linear model adds nothing, and trees take the value as missing.
        """
        codes, start = np.empty((len(self.recipe.columns), len(x)), np.int32), 0
        for column, own in zip(self.recipe.columns, codes, strict=True):
            inputs = x[:, start : (start := start + column.width)]
            own[:] = inputs.argmax(1) if column.categories else np.maximum(inputs[:, 0], GAP + 1)
            if column.categories:
                own[inputs.max(axis=1) <= 0] = column.categories
            elif column.has_gaps:
                own[inputs[:, 1] > 0] = GAP
        return coded_outputs(self.recipe.unflatten(parameters), codes)

    def add_outputs(self, graph: GraphNodes, parameters: Int32s, x: str) -> str:
        return add_table_model(graph, self.recipe.unflatten(parameters), x)


def coded_outputs(model: TableModel, codes: Int32s) -> Int32s:
    """As `ModelFamily.outputs`. A Poisson mean is above 0, and below 128 scales of the label."""
    margins = margins_of(model, codes)
    if model.goal is TableGoal.BINARY:
        margins = np.vstack([np.zeros_like(margins), margins])
    elif model.goal is TableGoal.MULTICLASS:
        margins -= margins.max(axis=0)
    elif model.goal is TableGoal.POISSON:
        doublings = (margins // _LN_2 + 1).clip(0, 7)
        margins = (exp_negative((doublings * _LN_2 - margins).clip(0)) << doublings).clip(1)
    return np.ascontiguousarray(saturate(margins).T)
