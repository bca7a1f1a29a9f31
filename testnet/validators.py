"""Transactions with the keys of a testnet's validators."""

from typing import Final

from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.errors import require
from p2p_aios.sdk import Client
from p2p_aios.types.action import Action
from testnet.folder.layout import Layout, NodePlan
from testnet.health.inspection import wait_height

WAIT_S_MAX: Final = 120


async def send_as_validator(layout: Layout, node: NodePlan, action: Action, reader: Client) -> None:
    """Returns when `reader` sees it final. Raises as `Client.send_and_wait` and `wait_height`.

    The node signs its duties with the same key, so only it knows the next nonce. Sent through
    another node, this action and a duty could take the same nonce, and one would be lost.
    """
    key = load_keystore(layout.node(node.name) / "validator.pem", None)
    async with Client(node.url) as own:
        status = await own.send_and_wait(key, action, timeout_s=WAIT_S_MAX)
    await wait_height(reader, require(status.height, "it is final"), WAIT_S_MAX)
