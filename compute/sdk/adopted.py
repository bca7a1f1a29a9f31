"""What a chain with an older version of `learning` cannot do for a task or a model.

The ledger sees only the CID of a features document or a recipe. So it would take the payment for a
task that its panel must then call unfit.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

import trio

from compute.planning.taskfile import TaskDraft
from p2p_aios.codec.cid import matches
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import ADOPTING, follows_chapter, require_chapter
from p2p_aios.types.aggregation import MEANS
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import DOCUMENT_BYTES_MAX
from p2p_aios.units import Cid

__all__: list[str] = []

_READS_ALL: Final = 6
"""The version of `learning` whose validators read every features document."""


async def require_features(client: Client, features: Cid | None, uploads: Iterable[bytes]) -> None:
    """Raises as `require_chapter` if the validators may not read this document, and as
    `decode_features`. It is fetched unless it is among the uploads."""
    if features is None or await follows_chapter(client, "learning", _READS_ALL):
        return
    from compute.features.api import decode_features
    from compute.features.document import FEATURES_LEARNING, FIRST_VERSION

    blob = next((blob for blob in uploads if matches(features, blob)), None)
    version = decode_features(blob or await client.get_blob(features)).version
    if version > FIRST_VERSION:
        what = f"a features document of version {version}"
        await require_chapter(client, "learning", FEATURES_LEARNING[version], what)


async def adapt_features(
    client: Client, draft: TaskDraft, on_warning: Callable[[str], object]
) -> TaskDraft:
    """The draft with features of an earlier version, if the chain needs these and they are enough.

    The rows of examiners and a parent model are bound to their document, so theirs stays.
    """
    task = draft.task
    own = [blob for blob in draft.uploads if task.features and matches(task.features, blob)]
    if not own or task.examiners or task.parent is not None:
        return draft
    if await follows_chapter(client, "learning", _READS_ALL):
        return draft
    from compute.features.api import decode_features, encode_features, fall_back
    from compute.features.document import FEATURES_LEARNING

    document = decode_features(own[0])
    version = 1
    for newer, learning in FEATURES_LEARNING.items():
        if await follows_chapter(client, "learning", learning):
            version = newer
    older, losses = fall_back(document, version) or (None, [])
    if older is None or not losses:
        return draft
    on_warning(
        f"this chain has not adopted version {FEATURES_LEARNING[document.version]} of learning, so "
        f"the task gets features of version {older.version}, with another CID: "
        f"{'; '.join(losses)}. {ADOPTING}"
    )
    uploads = tuple(encode_features(older) if blob in own else blob for blob in draft.uploads)
    return replace(draft, task=replace(task, features=older.cid), uploads=uploads)


async def adapt_arithmetic(
    client: Client, draft: TaskDraft, on_warning: Callable[[str], object]
) -> TaskDraft:
    """The draft in version 1 of the exact pass, if the chain or a contributor has no other.

    A parent model keeps its recipe, and so does a base that version 1 lacks. Raises as
    `require_chapter` if the validators cannot read that.
    """
    task, terms = draft.task, draft.task.model.recipe
    if terms is None or terms.pretrained is None:
        return draft
    if not await follows_chapter(client, "learning", 4):
        why = f"this chain has not adopted version 4 of learning. {ADOPTING}"
    elif await _has_old_contributor(client, task):
        why = "a contributor has not been upgraded"
    else:
        return draft
    from compute.exact.transformer.architecture import oldest_arithmetic_of
    from compute.models.lora.recipe import LoraRecipe
    from compute.models.recipe import decode_recipe, downgrade_model
    from compute.pretrained.api import find_opened

    own = next((blob for blob in draft.uploads if matches(terms.document, blob)), None)
    document = own or await client.get_blob(terms.document, DOCUMENT_BYTES_MAX)
    recipe = decode_recipe(document)
    if not isinstance(recipe, LoraRecipe) or recipe.arithmetic == 1:
        return draft
    opened = await trio.to_thread.run_sync(find_opened, recipe.base)
    oldest = opened.oldest_arithmetic if opened else oldest_arithmetic_of(recipe.model_type)
    if task.parent is not None or oldest > 1:
        does = "fine-tunes this base" if task.parent is None else "goes on with this model"
        await require_chapter(client, "learning", 4, f"a task that {does}")
        on_warning(f"{why}, and cannot train this model, which has version 2 of the exact pass")
        return draft
    on_warning(f"the model gets version 1 of the exact pass, which is slower, because {why}")
    model, older = downgrade_model(task.model, document)
    uploads = (*(blob for blob in draft.uploads if blob != own), older)
    return replace(draft, task=replace(task, model=model), uploads=uploads)


async def _has_old_contributor(client: Client, task: SubmitTask) -> bool:
    """Whether a worker with only version 1 could get a seat, if it serves the submitter."""
    return any(
        worker.arithmetic == 1 and obstacle_of(worker, worker.address, task) is None
        for worker in await client.workers()
    )


async def warn_of_old_rules(
    client: Client, task: SubmitTask, on_warning: Callable[[str], object]
) -> None:
    from compute.exact.aggregation.majority import find_majority

    rows, faults = [named.rows for named in task.contributors], []
    is_robust = task.aggregation.rule not in MEANS and task.masking is None
    if is_robust and rows and find_majority(rows) is not None:
        faults.append(
            f"one contributor has {max(rows) / sum(rows):.0%} of the rows, so "
            f"{task.aggregation.rule.name.lower()} can leave the others out and pay them nothing "
            "(weighted_mean counts all)"
        )
    if task.guarantee is not None:
        faults.append("the saved model can be worse than the one from which the task starts")
    if faults and not await follows_chapter(client, "learning", 3):
        joined = "; and ".join(faults)
        on_warning(f"until this chain adopts version 3 of learning, {joined}. {ADOPTING}")
