"""The pages of jobs show a part of a batch, and prove it while it waits for its audit."""

import pytest

from p2p_aios.solo.chain import open_solo
from p2p_aios.types.audit import PartFinding
from tests.explorer.proving import proving, verdicts
from tests.explorer.test_dao_pages import see
from tests.explorer.test_fairness_pages import READ
from tests.explorer.visiting import needs_chromium, visit
from tests.node.test_part_blobs import assign_part, deliver_part
from tests.rpc.world import GENESIS, VALIDATOR

pytestmark = [pytest.mark.slow, needs_chromium]


async def test_a_part_is_shown_with_its_model_and_its_audit(tmp_path):
    async with open_solo(GENESIS, VALIDATOR) as solo:
        audit = await deliver_part(solo, await assign_part(solo))
        async with proving(tmp_path, solo) as browser:
            reads = [("job.list", {}), ("job.get", {"id": audit.job.hex()}), ("worker.list", {})]
            assert await verdicts(browser, READ, reads) == [{"value": "proven"}] * len(reads)
            await visit(browser, f"job/{audit.job.hex()}")
            await see(browser, "Chat", "makers/small", "Delivered", "repeat a sample")
            await solo.act((VALIDATOR, audit.report(PartFinding.UNABLE)))
            await see(browser, "paid unchecked")
