"""Gives a contributor its data: at the start, or when the owner of the data has granted it."""

import logging
from typing import Final

import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import OwnRows, open_rows
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait
from p2p_aios.types.compute import JobKind

GRANT_POLL_S: Final = 2.0

log = logging.getLogger(__name__)


async def load_granted(origin: DataOrigin, policy: Policy, key: KeyPair) -> OwnRows | None:
    """The data. None if the owner has not granted it yet. Raises as `open_rows`."""
    try:
        data = await open_rows(origin, key, is_strict=policy.consent.epsilon_max is not None)
    except Invalid as fault:
        if not fault.has(Trait.EARLY):
            raise
        return None
    if JobKind.TRAIN in policy.kinds:
        # Otherwise it would get seats in rounds for which it cannot train.
        policy.consent.check_rows(data.count)
        if policy.consent.epsilon_max is not None or policy.consent.partners:
            await trio.to_thread.run_sync(data.warn_of_notation)
        if isinstance(fault_of_plain := data.without_features, Invalid):
            log.debug(
                "its rows are ready. Only a task without a features document would need more: %s",
                fault_of_plain.message,
            )
    return data


async def await_data(origin: DataOrigin, policy: Policy, agent: Agent, key: KeyPair) -> None:
    """The owner's delegate gives the key when the contributor is drawn."""
    log.warning("nobody has granted the data to this contributor yet: it waits")
    told = ""
    while True:
        await trio.sleep(GRANT_POLL_S)
        try:
            if (data := await load_granted(origin, policy, key)) is not None:
                await trio.to_thread.run_sync(agent.receive, data)
                break
        except AiosError as fault:
            # Its owner may have granted it wrongly. This must not end the contributor's other work.
            if str(fault) != told:
                log.warning("the data cannot be used yet: %s", fault)
            told = str(fault)
    log.info("the data is here: %d rows", data.count)
