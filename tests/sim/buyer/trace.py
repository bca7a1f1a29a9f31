"""Writes events, effects and actions so briefly that a person can follow a world."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from enum import Enum

from compute.sdk.buying.core import messages as m
from compute.sdk.buying.core.records import Order, PartEntry
from p2p_aios.errors import AiosError
from p2p_aios.ledger.compute.queries import BatchOffer, JobView
from p2p_aios.types.compute import SubmitJob
from tests.sim.buyer.chain import BUYER, STRANGER, WORKER_KEYS

_NAMES = {key.address: f"worker{number}" for number, key in enumerate(WORKER_KEYS)}
_NAMES |= {BUYER.address: "buyer", STRANGER.address: "stranger"}


def describe(thing: object) -> str:
    """Hashes get their last digits, accounts their names, and empty fields are left out."""
    match thing:
        case bytes() if len(thing) < 16:
            return repr(thing)[1:]
        case bytes():
            return _NAMES.get(thing, thing[-3:].hex())
        case Enum():
            return thing.name
        case AiosError():
            return f"{thing.code} ({thing.message})"
        case Mapping():
            return _join(f"{describe(key)}: {describe(it)}" for key, it in thing.items())
        case list() | tuple():
            return _join(map(describe, thing))
        case set() | frozenset():
            return _join(sorted(map(describe, thing)))
        case m.Tell(news):
            return f'Tell "{news.text}"'
        case m.Look(transactions, orders):
            return f"Look {describe([*transactions, *(order.job for order in orders)])}"
        case m.Failed(effect, fault):
            return f"Failed {type(effect).__name__}: {describe(fault)}"
        case Order():
            said = thing.job, thing.worker, thing.end, thing.judgement
            return f"<part {thing.number} {' '.join(map(describe, said))}>"
        case JobView():
            said = thing.id, thing.state, thing.code, thing.check and thing.check.stage
            return f"<{' '.join(describe(it) for it in said if it)}>"
        case BatchOffer():
            return f"<{describe(thing.address)} {thing.held}/{thing.capacity}>"
        case SubmitJob():
            return f"SubmitJob({thing.payment})"
        case PartEntry():
            return f"<{describe(thing.job)}{' fetched' if thing.is_fetched else ''}>"
    if not is_dataclass(thing):
        return str(thing)
    values = ((field.name, getattr(thing, field.name)) for field in fields(thing))
    shown = (f"{name}={describe(it)}" for name, it in values if it or type(it) is int)
    return f"{type(thing).__name__}({', '.join(shown)})"


def _join(texts) -> str:
    return f"[{', '.join(texts)}]"
