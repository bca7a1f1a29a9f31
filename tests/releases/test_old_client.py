"""A client of release 023ca4c uses a network that today's program has made, with today's rules.

`tests/live/test_mixed_releases.py` has the same client on a network that the release has made.
"""

import pytest

from testnet.folder.creation import Wish
from tests.live.standing_testnet import standing_testnet
from tests.releases.old_program import refusals

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def test_it_pays_follows_and_reads_with_and_without_proofs(released, tmp_path):
    with standing_testnet(tmp_path / "net", Wish(nodes=1, workers=0, has_ray=False)) as standing:
        where = (standing.layout.root, standing.plan.nodes[0].url)
        paid = released.ask("pay", *where)
        answers = released.ask("read", *where, **paid)
        printed = released.ask("commands", *where, **paid)
    assert answers["transaction"]["transaction"]["body"]["action"]["amount"] == "7"
    assert len(answers) - len(refusals(answers)) >= 20
    assert printed["tx show {payment}"][0]["height"] == answers["transaction"]["height"]
