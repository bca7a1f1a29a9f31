"""Features of version 3 on a chain whose validators do not read them yet."""

import pyarrow as pa
import pytest

from compute.features.api import decode_features
from compute.planning.wishes import TaskWishes
from compute.sdk.adopted import adapt_features, require_features
from compute.sdk.learning import draft_task
from p2p_aios.codec.cid import matches
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import write_pretrained
from tests.compute.pretrained.tuning import chat
from tests.compute.verify.test_version_3 import open_learning


@pytest.mark.parametrize(("learning", "version"), [(2, 1), (4, 2), (5, 3)])
async def test_chats_fall_back_with_a_warning(tmp_path, learning, version):
    rows = pa.table({"messages": [chat(f"{n}?", f"  {n}") for n in range(8)]})
    wishes = TaskWishes(base=str(write_pretrained(tmp_path / "base")), protection="none")
    draft, warnings = draft_task(rows, "messages", wishes, test=rows), []
    async with open_learning(learning) as client:
        draft = await adapt_features(client, draft, warnings.append)
        await require_features(client, draft.task.features, draft.uploads)
    (blob,) = (blob for blob in draft.uploads if matches(draft.task.features, blob))
    assert decode_features(blob).version == version
    assert ["lose the blanks" in text for text in warnings] == [True] * (version < 3)


@pytest.mark.parametrize("learning", [2, 4])
async def test_literal_classes_are_refused_and_never_merged(learning):
    rows = pa.table({"x": [1, 5, 7] * 30, "section": ["1.1", "1.10", "1.2"] * 30})
    draft = draft_task(rows, "section", TaskWishes(protection="none"), test=rows)
    async with open_learning(learning) as client:
        assert await adapt_features(client, draft, pytest.fail) == draft
        with pytest.raises(Invalid, match="needs version 5 of learning"):
            await require_features(client, draft.task.features, draft.uploads)
