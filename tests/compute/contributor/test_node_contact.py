"""What a contributor's log says of its node."""

from types import SimpleNamespace

import pytest

from compute.contributor.enrolment import settle_source
from compute.contributor.standalone.contact import NodeContact
from p2p_aios.errors import Unavailable
from p2p_aios.units import ZERO_HASH
from tests.rpc.world import ALICE

URL = "https://node.invalid"


@pytest.mark.parametrize(("code", "is_loss"), [("node_unreachable", True), ("rate_limited", False)])
async def test_each_loss_and_return_gets_one_line(code, is_loss, tmp_path, caplog, autojump_clock):
    assert autojump_clock
    caplog.set_level("INFO", NodeContact.__module__)
    contact = NodeContact(await settle_source(tmp_path, [URL], None, ZERO_HASH, None, None), ALICE)
    fault = Unavailable(code, "why")
    for _ in range(2):
        await contact.leave(fault)
        await contact.leave(fault)
        for height in (7, 8):
            contact.check_pace(SimpleNamespace(height=height, timestamp_ms=0))
    lost, back = f"{URL}: {fault}; trying again", f"{URL} answers again, at height 7"
    assert caplog.messages == ([lost, back] * 2 if is_loss else [lost])
