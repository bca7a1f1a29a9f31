"""Real sites train a network: with large messages, and only with code that the owner allows."""

from contextlib import aclosing
from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from compute.contributor.standalone.contact import NodeContact
from compute.contributor.studies import attending
from compute.sdk.studies import order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.verify.study import verify_study
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Unavailable
from p2p_aios.ledger.studies.records import AGREEMENTS
from p2p_aios.sdk import Client
from p2p_aios.sdk.failover import hint_s
from p2p_aios.types.studies import (
    LARGE_MESSAGE_BYTES_MAX,
    MESSAGE_BYTES_MAX,
    StopCause,
    StudyStatus,
)
from tests.compute.contributor.test_study_site import (  # noqa: F401
    ALL,
    RULES,
    SITES,
    hurry,
    open_consortium,
    sites,
)
from tests.compute.pretrained.tiny import BERT, write_pretrained
from tests.rpc.serving import serving
from tests.rpc.test_rpc_sign_in import public
from tests.rpc.world import ALICE
from tests.studies.trained import patients


async def submit(sites, **options):  # noqa: F811
    ids, order = [], order_study("fedavg", label="ill", **options)

    async def send():
        ids.append(await submit_study(sites.client, ALICE, order, SITES))

    sites.nursery.start_soon(send)
    return (await sites.rig.until(lambda: ids))[0]


@pytest.fixture
async def remote(tmp_path):
    """Sites behind one address, with the limits that a node has for other machines."""
    async with (
        open_consortium(tmp_path, rpc=public()) as consortium,
        Client(consortium.rig.urls[1], signer=ALICE) as consortium.client,
    ):
        yield consortium


async def test_a_result_above_four_mebibytes_arrives(remote):
    sites = remote  # noqa: F811
    for site, file in enumerate(sites.files):
        patients(60, site).to_csv(file, index=False)
        await sites.start(site, studies=replace(ALL, rules=replace(RULES, allows_averaging=True)))
    id = await submit(sites, hidden=[1200, 1200], rounds=1, epochs=1)
    assert await sites.ending(id) is StudyStatus.DONE
    folder = sites.rig.folder / "model"
    await save_study(sites.client, id, ALICE, folder)
    assert (folder / "result.json").stat().st_size > MESSAGE_BYTES_MAX
    assert not verify_study(folder).differences


async def test_a_step_arrives_although_the_node_never_allows_all_of_it_at_once():
    async with serving(public(calls_burst=20, calls_per_s=100)) as served:
        messages = [bytes([site]) * (1 << 19) for site in range(5)]
        cids, fetched = [*map(served.backend.blobs.put, messages)], {}
        contact = NodeContact(SimpleNamespace(url=served.url, others=()), ALICE)
        async with Client(served.url, tries=1) as client:
            visit, arrived = SimpleNamespace(client=client, contact=contact), None
            for _ in range(3 * len(cids)):
                try:
                    arrived = await attending._fetch(visit, cids, 1 << 19, fetched)
                except Unavailable as fault:
                    await trio.sleep(hint_s(fault))
    assert arrived == messages


async def test_large_downloads_are_slowed_down_and_leave_the_calls_of_their_address():
    """A site whose call was refused broke off its download, and began it again without end."""
    async with serving(public()) as served, Client(served.url, tries=1) as neighbour:
        cid = served.backend.blobs.put(bytes(LARGE_MESSAGE_BYTES_MAX))
        began_s, size = trio.current_time(), 0
        async with (
            served.http.stream("GET", f"/blob/{format_cid(cid)}") as answer,
            aclosing(answer.aiter_raw(1 << 20)) as pieces,
        ):
            while size < 19 << 20:
                size += len(await anext(pieces))
                assert await neighbour.has_blob(cid)
        assert trio.current_time() - began_s > 0.9, "16.4 MB come at once, and then 3.3 a second"


async def test_a_site_declines_a_module_or_a_base_before_it_joins(sites, tmp_path):  # noqa: F811
    base = write_pretrained(tmp_path / "bert", BERT)
    for options, code in (
        ({"module": "nets:Net"}, "module_not_allowed"),
        ({"model": "lora", "base": base, "text": "note"}, "base_not_allowed"),
    ):
        id = await submit(sites, **options)
        assert (await sites.ending(id))[:2] == (StopCause.DECLINED, code)
        assert sites.read(AGREEMENTS, id).joins == (None, None)
