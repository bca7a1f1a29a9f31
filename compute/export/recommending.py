"""Recommendations of a trained model: from a few known items to a ranking of the others.

    Recommender(load_model("model")).recommend(["1008", "1034"])

Rankings and probabilities are the same on every machine, to the bit.
"""

from collections.abc import Sequence

import numpy as np

from compute.exact.quantize import ONE, Int32s
from compute.exact.top_items import TOP, order_unknown
from compute.export.model import TrainedModel
from compute.features.cells import class_key
from compute.features.document import ClassLabel, basket_of
from compute.models.decision import softmax
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted


def is_recommender(model: TrainedModel) -> bool:
    return basket_of(model.features) is not None


class Recommender:
    """Raises Invalid(`recommender_misfit`) for another kind of model."""

    def __init__(self, model: TrainedModel) -> None:
        label = model.features.label
        if not is_recommender(model) or not isinstance(label, ClassLabel):
            raise Invalid(
                "recommender_misfit", "this model recommends nothing; train one with --recommend"
            )
        self.model = model
        self.items: tuple[str, ...] = label.classes
        """In the order of the model's inputs and outputs."""
        self._places = {class_key(item): place for place, item in enumerate(self.items)}

    def recommend(self, known: Sequence[str], top: int = TOP) -> list[tuple[str, float]]:
        """As `rank`, for these items. Raises as `encode`."""
        row = self.encode(known)
        (logits,) = self.model.family.outputs(self.model.parameters, row[np.newaxis])
        return self.rank(row, logits, top)

    def encode(self, known: Sequence[str]) -> Int32s:
        """The inputs of the model, (items,). The order of `known`, and repetitions, do not matter.

        Raises Invalid(`unknown_item`).
        """
        row = np.zeros(len(self.items), np.int32)
        for item in map(str, [known] if isinstance(known, str) else known):
            if (place := self._places.get(class_key(item))) is None:
                why = f"the model does not know {quoted(item)}; its items are {listed(self.items)}"
                raise Invalid("unknown_item", why)
            row[place] = ONE
        return row

    def known(self, row: Int32s) -> tuple[str, ...]:
        """The items whose input is not 0, in the order of `items`."""
        return tuple(self.items[place] for place in np.flatnonzero(row))

    def rank(self, row: Int32s, logits: Int32s, top: int = TOP) -> list[tuple[str, float]]:
        """At most `top` of the other items, the best first, each with its probability among all
        other items. row, logits: (items,)."""
        others = order_unknown(row, logits)
        if not len(others):
            return []
        probabilities = softmax(logits[others][np.newaxis])[0].tolist()
        return [(self.items[others[n]], probabilities[n]) for n in range(min(top, len(others)))]
