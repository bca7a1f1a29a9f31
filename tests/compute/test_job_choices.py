"""The parameter `confidential` and the node's default. No job gets beyond loading its model."""

import pytest

from compute.sdk.batches import Confidentiality
from compute.service.confidential import choose_confidential, read_choice
from compute.service.faults import describe_fault
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk.node_jobs import list_node_jobs, read_node_job
from tests.compute.test_job_desk import calling, endless_loading, run  # noqa: F401

WORKERS = (bytes(20), b"\1" * 20)
NAMES = [*map(format_address, WORKERS)]
TRAINING = {"task": "train", "model": "", "rows": [{"a": 1}], "options": {"label": "a"}}


@pytest.mark.parametrize("default", [False, True])
async def test_the_default_concerns_all_jobs_that_do_not_choose(tmp_path, default):
    async with calling(tmp_path, is_confidential=default) as (client, _):
        for given, expected in ((None, default), (True, True), (False, False), ({}, True)):
            job = await read_node_job(client, await run(client, rows=["a"], confidential=given))
            assert job.confidential == expected == ("its operator" in job.notes[0])
            assert ("not secret" in job.notes[0]) != expected
        for given in (True, {}):
            job = await read_node_job(client, await run(client, **TRAINING, confidential=given))
            assert job.confidential
            assert "validators read all rows" in job.notes[0]
        with pytest.raises(Invalid, match=r"params_invalid.*two workers"):
            await run(client, **TRAINING, confidential={"workers": NAMES[:1]})
        job = await read_node_job(client, await run(client, **TRAINING))
        assert job.confidential == default != ("not secret" in job.notes[0])


def test_an_object_has_the_choices_of_the_command():
    given = {"workers": NAMES, "check": 0.5, "twice": True, "dispute": False}
    terms = Confidentiality(WORKERS, 0.5, twice=True, may_dispute=False)
    assert read_choice(choose_confidential(given, by_default=False)) == terms


async def test_a_choice_that_is_not_understood_orders_nothing(tmp_path):
    async with calling(tmp_path) as (client, _):
        for given in (
            *(0, 1, "", "true", "false", [], {"worker": NAMES}, {"twice": 1}, {"dispute": False}),
            *({"check": share} for share in (2, -1, "1", True)),
            *({"workers": names} for names in ([], NAMES[0], [7], ["bob"])),
            {"workers": NAMES[:1] * 2, "twice": True},
        ):
            with pytest.raises(Invalid, match="params_invalid") as refusal:
                await run(client, rows=["a"], confidential=given)
            assert "--" not in refusal.value.message
        assert not (await list_node_jobs(client)).jobs


async def test_a_blob_leaves_the_shared_store_and_still_serves_jobs(tmp_path):
    async with calling(tmp_path, is_confidential=True) as (client, http):
        for _ in range(2):
            cid = await client.put_blob(b"text\na\n")
            await run(client, file=format_cid(cid), confidential=False)
            assert await client.has_blob(cid)
            for choice in (None, True, False):
                id = await run(client, file=format_cid(cid), confidential=choice)
                assert (await http.get(f"/job/{id.hex()}/input")).content == b"text\na\n"
                assert not await client.has_blob(cid)


def test_the_log_of_a_fault_quotes_no_row(caplog):
    fault = describe_fault(ExceptionGroup("several", [KeyError("a private row")]))
    assert "KeyError" in caplog.text
    assert "private" not in caplog.text + fault.message
