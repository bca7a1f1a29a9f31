"""What a chain without version 3 of `learning` cannot do for a task or a model.

The ledger sees only the CID of a features document. So it would take the payment for a task that
its panel must then call unfit.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from compute.planning.taskfile import TaskDraft
from p2p_aios.codec.cid import matches
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import ADOPTING, follows_chapter, require_chapter
from p2p_aios.types.aggregation import MEANS
from p2p_aios.types.learning import SubmitTask
from p2p_aios.units import Cid

__all__: list[str] = []


async def require_features(client: Client, features: Cid | None, uploads: Iterable[bytes]) -> None:
    """Raises as `require_chapter` if the validators may not read this document, and as
    `decode_features`. It is fetched unless it is among the uploads."""
    if features is None or await follows_chapter(client, "learning", 3):
        return
    from compute.features.api import decode_features
    from compute.features.document import FIRST_VERSION

    blob = next((blob for blob in uploads if matches(features, blob)), None)
    version = decode_features(blob or await client.get_blob(features)).version
    if version > FIRST_VERSION:
        await require_chapter(client, "learning", 3, f"a features document of version {version}")


async def adapt_features(
    client: Client, draft: TaskDraft, on_warning: Callable[[str], object]
) -> TaskDraft:
    """The draft with features of version 1, if the chain needs these and they are enough.

    The rows of examiners and a parent model are bound to their document, so theirs stays.
    """
    task = draft.task
    own = [blob for blob in draft.uploads if task.features and matches(task.features, blob)]
    if not own or task.examiners or task.parent is not None:
        return draft
    if await follows_chapter(client, "learning", 3):
        return draft
    from compute.features.api import decode_features, encode_features, fall_back

    older, losses = fall_back(decode_features(own[0])) or (None, [])
    if older is None or not losses:
        return draft
    on_warning(
        "this chain has not adopted version 3 of learning, so the task gets features of version 1, "
        f"with another CID: {'; '.join(losses)}. {ADOPTING}"
    )
    uploads = tuple(encode_features(older) if blob in own else blob for blob in draft.uploads)
    return replace(draft, task=replace(task, features=older.cid), uploads=uploads)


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
