"""What a submitter is told when a contributor does not train. It is on the chain for everybody.

A cause is public only if the task and the owner's settings decide it, and no row does. All others
get one code, and are never final, because that would tell them apart. The words here are fixed, so
no message of an error can carry a cell, a number of rows or a path outside.
"""

from typing import Final

from compute.privacy.budget import MEANINGFUL_MAX
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed
from p2p_aios.types.learning import SeatRefusal

DETAIL_BYTES_MAX: Final = 240
LOGGED: Final = "declined a seat, because of "
"""In the contributor's own log, the whole cause follows these words."""
NEUTRAL: Final = SeatRefusal("not_trained", "", is_final=False)
PUBLIC: Final = {
    "submitter_not_allowed": "it does not train for this account",
    "task_not_approved": "its owner has rejected the task, or has withdrawn from it",
    "protection_too_weak": "it needs more protection; see `aios worker list`",
    "task_not_private": f"it needs masks, or an ε of at most {MEANINGFUL_MAX}",
    "privacy_budget_spent": "its privacy budget does not allow another update with this noise",
    "unknown_partner": "it shares masks and noise only with contributors that its owner has named",
    "colluders_too_few": "it needs noise that withstands more colluders",
    "too_many_passes": "it allows fewer epochs",
    "module_not_allowed": "its owner has not allowed the module or the training function",
    "base_not_allowed": "its owner has not allowed the pretrained model",
    "base_differs": "the pretrained model has other files than the task names",
    "protection_impossible": "this model or training function needs the protection none",
    "torch_missing": "it has no PyTorch, or no transformers and peft",
    "device_missing": "the device on which it trains is missing",
    "recipe_malformed": "the recipe is malformed",
    "recipe_misfit": "the recipe does not fit the model or the module",
    "recipe_too_new": "its program is too old for the recipe",
    "frozen_weights_differ": "its module has other frozen weights than the recipe names",
    "label_not_allowed": "its owner allows only another label",
    "table_not_offered": "it offers no such table; see `aios worker list`",
    "column_missing": "it does not offer these columns",
    "column_ambiguous": "it has several columns for",
    "features_needed": "its data serves only tasks with features",
    "features_differ": "its rows were not made for these features",
    "features_misfit": "the features do not fit the model",
    "features_malformed": "the features document is malformed",
    "features_too_large": "the features document is too large",
    "features_too_new": "its program is too old for the features document",
    "inputs_differ": "its rows have another number of columns than the model has inputs",
}
"""Code and detail of each public cause. None of them passes while a task runs."""


def refusal_for(fault: Exception) -> SeatRefusal:
    if not isinstance(fault, Invalid) or fault.code not in PUBLIC:
        return NEUTRAL
    detail = PUBLIC[fault.code]
    if columns := fault.details.get("columns"):
        # As the submitter has spelled them. A column that is left out looks like an absent one.
        detail += f": {listed(columns)}"
    cut = detail.encode()[:DETAIL_BYTES_MAX].decode(errors="ignore")
    return SeatRefusal(fault.code, cut, is_final=True)
