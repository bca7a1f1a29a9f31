"""One seeded world, in which a user buys a job from the real core, on the real ledger."""

from collections.abc import Callable
from contextlib import closing

from tests.sim.buyer.conditions import Conditions
from tests.sim.buyer.effects import Effects
from tests.sim.buyer.invariants import Invariants
from tests.sim.buyer.job import Job
from tests.sim.buyer.network import Network
from tests.sim.buyer.node import Node
from tests.sim.buyer.user import User
from tests.sim.buyer.validator import Validator
from tests.sim.buyer.workers import Workers


def run_world(conditions: Conditions, trace: Callable[[str], None] | None = None) -> User:
    """Play a world to its end, within `small_limits`. Any error names the command to repeat it."""
    network = Network(conditions, trace)
    node, job = Node(network), Job(network)
    Workers(network, node)
    Validator(network, node)
    user = User(Effects(network, node, job), Invariants(network, job))
    try:
        with closing(job.database):
            network.wait_blocks(1)  # The workers register.
            user.act()
    except Exception as error:
        error.add_note(f"repeat it with: python -m tests.sim.buyer --seed {conditions.seed}")
        raise
    return user
