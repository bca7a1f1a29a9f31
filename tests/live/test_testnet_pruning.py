"""A testnet that drops old blocks, and a node that was away for longer than they are kept."""

from dataclasses import replace

import pytest
import tomlkit
import trio

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.params import PRESETS
from p2p_aios.types.datasets import RegisterDataset, Use, UseTerms
from p2p_aios.types.views import SeatState, TransactionState
from testnet.faults import kept_down
from testnet.folder.creation import Wish
from testnet.health.inspection import wait_height
from tests.live.standing_testnet import standing_testnet

pytestmark = pytest.mark.slow
SHORT = replace(
    PRESETS["fast"], block_interval_ms=100, transaction_lifetime_blocks=40, challenge_blocks=80
)
WAIT_S_MAX = 300


def keep_little(layout):
    for file in layout.root.glob("nodes/*/config.toml"):
        config = tomlkit.parse(file.read_text())
        config["store"].update(keep_blocks=64, keep_history_days=0.00001)
        file.write_text(tomlkit.dumps(config))


async def register_dataset(net, client, content):
    """Its transaction outlives its block."""
    action = RegisterDataset(sha256(content), None, (), b"{}", UseTerms((Use.RESEARCH,)))
    owner = load_keystore(net.layout.wallet("alice"), None)
    return (await client.send_and_wait(owner, action)).id


async def leave_and_return(net):
    async with net.client(0) as witness, net.client(3) as late:
        ids = [await register_dataset(net, witness, b"before it left")]
        with kept_down(net.layout, "node-3"):
            left = (await witness.status()).height
            back = await wait_height(witness, left + 160, WAIT_S_MAX)
            with pytest.raises(Unavailable, match="history_pruned"):
                await witness.block(left + 40)
            ids.append(await register_dataset(net, witness, b"while it was away"))
        await wait_height(late, back, WAIT_S_MAX)
        with trio.fail_after(WAIT_S_MAX):
            while (await late.status()).seat is not SeatState.VOTING:
                await trio.sleep(0.5)
        await wait_height(late, (await witness.status()).height, WAIT_S_MAX)
        for id in ids:
            assert (await late.transaction(id)).state is TransactionState.FINALIZED
        with kept_down(net.layout, "node-2"):  # Now no block is final without its vote.
            await wait_height(witness, (await witness.status()).height + 10, WAIT_S_MAX)


def test_a_node_that_was_away_for_too_long_votes_again(tmp_path):
    wish = Wish(has_ray=False, params=SHORT)
    with standing_testnet(tmp_path / "net", wish, prepare=keep_little) as net:
        trio.run(leave_and_return, net)
    assert not [*net.layout.node("node-3").glob("data/until-*")]
