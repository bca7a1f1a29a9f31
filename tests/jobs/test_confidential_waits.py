"""The buyer of a confidential batch waits for nothing that cannot come."""

import pytest
import trio

from compute.sdk.batches import DisputeOutcome
from compute.sdk.buying.confidential.batch import ConfidentialBatch
from compute.sdk.buying.core import fetching, state
from compute.sdk.buying.limits import LimitForecast
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.confidential.records import check_of
from p2p_aios.ledger.state import State
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.storage.transit import ROOM_PARTS
from p2p_aios.types.confidential import CheckStage
from p2p_aios.types.retention import UPLOAD_BYTES_MIN
from tests.jobs.buying import patch_buyer
from tests.jobs.confidential import Purchase, terms_for

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("aios", "worker", "table_model")]


def test_what_the_node_can_never_hold_is_refused_before_any_payment(net, monkeypatch):
    async def underestimate(*_):
        return LimitForecast()

    store, purchase = net.parts.chain.blob_service.store, Purchase(net, "large.csv")
    monkeypatch.setattr(store, "quota_bytes", ROOM_PARTS * UPLOAD_BYTES_MIN)
    with pytest.raises(Invalid, match=r"job_too_large.*blob_quota_bytes"):
        purchase.quote(terms_for())
    monkeypatch.setattr(ConfidentialBatch, "check_limits", underestimate)
    with pytest.raises(Invalid, match=r"job_too_large.*blob_quota_bytes"):
        purchase.run(terms_for())
    assert purchase.spent == 0


def test_outputs_behind_slow_ones_are_demanded_before_the_chain_pays(net, monkeypatch):
    fetch = TransitCalls.fetch

    async def stall_until_served(calls, job, cid):
        while net.read(lambda it: check_of(State(it), job)).stage is not CheckStage.SERVED:
            await trio.sleep(0.05)
        return await fetch(calls, job, cid)

    monkeypatch.setattr(fetching, "UNSERVED_S", 0)
    monkeypatch.setattr(state, "HURRY_BLOCKS", 10**6)
    patch_buyer(monkeypatch, TransitCalls, "fetch", stall_until_served)
    summary = Purchase(net, "slow.csv").finish(terms_for())
    assert [dispute.outcome for dispute in summary.disputes] == [DisputeOutcome.SERVED] * 3
