"""Which drafters a model gets, and which draft model fits it."""

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from compute.answers.drafts.drafter import Drafter
from compute.answers.drafts.forced import ForcedDrafter
from compute.answers.drafts.lookup import LookupDrafter
from compute.answers.drafts.model import ModelDrafter
from compute.pretrained.api import Pretrained, check_memory, load_shared, open_pretrained
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import OnStep, quietly

COMPARED_TOKENS: Final = 4096
"""About so many tokens, spread over the vocabulary, are compared."""
SAME_SHARE_MIN: Final = 0.99
"""The models of one family differ in their padding, and in a few special tokens."""

log = logging.getLogger(__name__)


def open_drafters(
    model: Pretrained, draft: Pretrained | None = None, on_progress: OnStep = quietly
) -> list[Drafter]:
    """Make the default drafters, and load the draft model if there is one.

    Raises as `check_draft` and `Pretrained.load`.
    """
    drafters: list[Drafter] = [ForcedDrafter(model.coder.token_bytes), LookupDrafter()]
    if draft is not None:
        check_draft(draft, [model])
        decoder = load_shared(draft, on_progress=on_progress)  # Wrong guesses need no guard.
        drafters.append(ModelDrafter(decoder, model.architecture.vocabulary))
        log.info("%s drafts for %s", draft.title, model.title)
    return drafters


def open_draft(name: str | Path, on_progress: OnStep = quietly) -> Pretrained:
    """Open the draft model that a user names.

    Raises Invalid(`draft_misfit`), and as `open_pretrained`.
    """
    try:
        return open_pretrained(name, on_progress=on_progress, check=_check_writes)
    except (Invalid, Unavailable) as fault:
        why = f"the draft model cannot be used: {fault.message}"
        raise type(fault)(fault.code, why, *fault.traits, **fault.details) from None


def check_draft(draft: Pretrained, models: Sequence[Pretrained]) -> None:
    """Refuse a draft model that serves none of these models, or does not fit beside one.

    Raises Invalid(`draft_misfit`) and Unavailable(`memory_exhausted`).
    """
    _check_writes(draft)
    reasons = [describe_misfit(draft, model) for model in models]
    served = [model for model, reason in zip(models, reasons, strict=True) if not reason]
    if not served:
        why = "; ".join(dict.fromkeys(reasons)) or "there is no model that writes text"
        advice = "a draft model is a smaller one of the same family"
        raise Invalid("draft_misfit", f"{draft.title} cannot draft: {why}; {advice}")
    check_memory(draft.weights_bytes + min(model.weights_bytes for model in served))


def describe_misfit(draft: Pretrained, model: Pretrained) -> str:
    """Say why a decoder cannot draft for a model. It is empty if it can."""
    if not _writes(model):
        return f"{model.title} writes no text"
    vocabulary = max(draft.architecture.vocabulary, model.architecture.vocabulary)
    compared = range(0, vocabulary, max(1, vocabulary // COMPARED_TOKENS))
    same = sum(draft.coder.token_bytes(at) == model.coder.token_bytes(at) for at in compared)
    if same < SAME_SHARE_MIN * len(compared):
        return f"{model.title} has other tokens"
    if draft.id == model.id or draft.weights_bytes > model.weights_bytes:
        return f"it is not smaller than {model.title}"
    return ""


def _check_writes(draft: Pretrained) -> None:
    if not _writes(draft):
        raise Invalid("draft_misfit", "a draft model must be a decoder, which writes text")


def _writes(model: Pretrained) -> bool:
    return not model.takes_images and model.architecture.is_decoder
