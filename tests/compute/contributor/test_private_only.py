"""Without its owner's agreement, a contributor publishes no update that nothing protects."""

import json

import pytest

from compute.contributor.config_file import read_site_config
from p2p_aios.errors import Invalid
from p2p_aios.types.compute import JobKind, TrainArguments
from tests.compute.contributor.test_agent import (
    BASE,
    PLAN,
    SPEC,
    TRAIN,
    ask,
    open_agent,
    receipt_for,
)
from tests.compute.contributor.test_site_config import LEAST


@pytest.mark.parametrize(
    ("stored", "has_agreed"),
    [
        ({}, False),
        ({"is_any_task": True, "dp_sgd": {"noise": 2}}, False),
        ({"dp_sgd": None}, True),
        ({"is_private_only": False}, True),
        ({"epsilon_max": 1000}, True),
    ],
)
async def test_a_plain_task_and_a_job_need_an_agreement(tmp_path, tiny_data, stored, has_agreed):
    (file := tmp_path / "site.json").write_text(json.dumps(LEAST | {"consent": stored}))
    job = receipt_for(JobKind.TRAIN, TrainArguments(SPEC, PLAN), (BASE,))
    async with open_agent(tmp_path, tiny_data, consent=read_site_config(file).consent) as path:
        for request in (TRAIN, job):
            if has_agreed:
                assert await ask(path, request, BASE)
                continue
            with pytest.raises(Invalid, match="task_not_private"):
                await ask(path, request, BASE)
