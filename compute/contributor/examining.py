"""Runs an examiner that is no worker. It needs only its key, its rows and a node."""

from compute.contributor.agent import Agent, Policy
from compute.contributor.orders import ChainSource, ProvenOrders
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.running import follow_chain
from compute.models.local_data import NO_DATA
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.units import Amount


async def run_examiner(key: KeyPair, source: ChainSource, fee_max: Amount) -> None:
    """Reveal the rows in the folder of `source` when the chain proves that they are due.

    Runs until cancelled. Raises as `follow_chain`.
    """
    orders = ProvenOrders(source)
    agent = Agent(key, Policy(source.chain_id, fee_max, ()), NO_DATA, source.folder, orders)
    await follow_chain(agent, orders, NodeContact(source, key))
