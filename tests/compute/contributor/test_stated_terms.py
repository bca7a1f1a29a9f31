"""What contributors and examiners state on the chain under version 2."""

from dataclasses import replace

import pytest
import trio

from compute.contributor import registration
from compute.contributor.api import read_test_rows
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.slices import divide_rows
from compute.contributor.data.tables import TableUse
from compute.contributor.registration import WorkerOffer
from compute.exact.shard import read_shard
from compute.features.document import NumberLabel
from compute.features.encoding import format_features
from p2p_aios.cli.worker.options import ConsentOptions, LeastProtection
from p2p_aios.errors import Invalid
from p2p_aios.sdk.client import Client
from p2p_aios.types.model import Objective
from p2p_aios.types.protection import DEFAULT_PROTECTION, NO_PROTECTION
from tests.compute.contributor.test_own_rows import DOCUMENT, write_clinic
from tests.compute.contributor.test_registration import agent_of, enter
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, VALIDATOR

REGRESSION = replace(DOCUMENT, label=NumberLabel("age", "40", "10"), features=DOCUMENT.features[1:])


def test_only_the_owner_lowers_the_protection():
    none = ConsentOptions(protection=LeastProtection.NONE, functions=["nets:fit"])
    assert ConsentOptions().consent().protection == DEFAULT_PROTECTION
    assert (none.consent().protection, none.consent().modules) == (NO_PROTECTION, {"nets:fit"})
    noise = ConsentOptions(protection=LeastProtection.NOISE)
    for options, has_agreed in ((ConsentOptions(noise=2), False), (noise, True), (none, True)):
        assert options.consent().accepts_terms(None) == has_agreed
    for unclear in (replace(none, noise=1), ConsentOptions(functions=["nets:fit"])):
        with pytest.raises(Invalid, match="clip_malformed"):
            unclear.consent()


@pytest.mark.parametrize("is_earlier", [False, True])
async def test_the_least_protection_reaches_the_chain(tmp_path, tiny_data, monkeypatch, is_earlier):
    """A registration from before version 2 has none, and is renewed while the worker runs."""
    monkeypatch.setattr(registration, "PLACE_S", 0.01)
    agent = agent_of(ALICE, tmp_path, tiny_data)
    async with serving() as served, Client(served.url) as client, trio.open_nursery() as nursery:
        if is_earlier:
            bond = (await client.params()).worker_bond_min
            await served.backend.act((ALICE, agent.offer(VALIDATOR.address, 3, bond)))
            nursery.start_soon(registration.watch_place, agent, client)
            nursery.start_soon(served.backend.run)
        else:
            await enter(agent, served, client, WorkerOffer(None, 3))
        with trio.fail_after(60):
            while (worker := (await client.workers())[0]).protection is None:
                await trio.sleep(0.02)
        nursery.cancel_scope.cancel()
    assert (worker.protection, worker.capacity) == (DEFAULT_PROTECTION, 3)


@pytest.mark.parametrize(
    ("document", "objective", "classes"),
    [(DOCUMENT, Objective.CLASSIFICATION, 2), (REGRESSION, Objective.REGRESSION, 0)],
)
def test_an_offer_of_rows_names_its_features(tmp_path, document, objective, classes):
    (tmp_path / "f.json").write_bytes(format_features(document))
    origin = DataOrigin(write_clinic(tmp_path), TableUse(), "")
    known, shape, _ = read_test_rows(origin, ALICE, tmp_path / "f.json", 12)
    assert (shape.features, shape.objective) == (document.cid, objective)
    (blob,) = divide_rows(known, 12, 1)
    assert len(read_shard(blob, shape.columns, classes).labels) == 12
