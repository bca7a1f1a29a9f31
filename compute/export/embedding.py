"""By which rule a fine-tuned encoder embeds a text."""

from contextlib import suppress

from compute.export.model import TrainedModel
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Objective
from p2p_aios.types.pretrained import EmbeddingRule


def inherited_rule(
    model: TrainedModel, stated: EmbeddingRule | None = None
) -> EmbeddingRule | None:
    """That of its base. None if it embeds nothing, or the base has no rule that AIOS can follow.

    stated: as in `embedding_rule`. Raises as `find_base`.
    """
    if (base := model.traits.base) is None or model.family.spec.objective is Objective.CHAT:
        return None
    from compute.pretrained.api import embedding_rule, find_base

    pretrained = find_base(base)
    with suppress(Invalid):
        return embedding_rule(pretrained, stated=stated)
    return None
