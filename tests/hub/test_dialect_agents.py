"""An agent whose model calls tools in a syntax that only version 5 of answers follows."""

import httpx

from compute.answers.receipts import parse_receipt
from compute.hub.agents import HubAgent
from compute.hub.following import open_served_base
from compute.pretrained.api import Dialect
from compute.sdk.agents import recompute_answer, verify_answer_offline
from tests.compute.pretrained.dialect_models import open_dialect
from tests.compute.pretrained.tool_models import QUESTION, TOOLS
from tests.hub.serving import hub_in_thread
from tests.rpc.world import ALICE


def test_a_hub_calls_in_the_dialect_of_its_model(tmp_path):
    open_dialect(tmp_path, Dialect.QWEN_XML)
    served = open_served_base(str(tmp_path))
    chat = {"messages": [QUESTION], "tools": TOOLS, "max_tokens": 2}
    with hub_in_thread([HubAgent("chat", ALICE, served)]) as url:
        answer = httpx.post(f"{url}/agents/chat", json={"arguments": chat}, timeout=None).json()
    receipt = parse_receipt(answer)
    assert ("tools" in receipt.input, "tools_unused" in answer) == (True, False)
    checks = recompute_answer(verify_answer_offline(receipt), receipt)
    assert (checks.differences, checks.is_recomputed) == ((), True)
