"""Paid calls in the envelope of x402, version 2, and the caller's side of them.

The scheme is our own: the payload is a `Voucher` for the total of all calls so far. A caller signs
for one more call only when it has got all answers that it has paid for. So it can lose one call.
"""

import json
import os
from base64 import b64decode, b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from compute.answers.skills import Json, parse_object
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.agents.deposits import check_voucher
from p2p_aios.ledger.agents.queries import GetAgent, GetDeposit, get_agent, get_deposit
from p2p_aios.ledger.agents.records import AgentRecord
from p2p_aios.sdk import Client
from p2p_aios.system.files import replace_file, try_lock
from p2p_aios.types.agents import Voucher, voucher_digest
from p2p_aios.units import Amount, Hash, format_amount

X402_VERSION: Final = 2
SCHEME: Final = "aios-voucher"
REQUIRED_HEADER: Final = "payment-required"
SIGNATURE_HEADER: Final = "payment-signature"
RESPONSE_HEADER: Final = "payment-response"
ANSWER_S_MAX: Final = 900
LOCK_POLL_S: Final = 0.02


def requirements_of(chain: Hash, agent: AgentRecord) -> Json:
    """x402's `PaymentRequirements`. CAIP-2 has room for half of the chain id."""
    return {
        "scheme": SCHEME,
        "network": f"aios:{chain.hex()[:32]}",
        "asset": "AIOS",
        "amount": str(agent.spec.price),
        "payTo": format_address(agent.owner),
        "maxTimeoutSeconds": ANSWER_S_MAX,
        "extra": {"agent": agent.number},
    }


def encode_header(value: Json) -> str:
    return b64encode(json.dumps(value, separators=(",", ":")).encode()).decode()


def decode_header(text: str) -> Json:
    """Empty if it is malformed."""
    with suppress(ValueError, Invalid):
        return parse_object(b64decode(text), "the header")
    return {}


@dataclass(frozen=True, slots=True)
class VoucherPurse:
    """The deposit of one key with one agent. `open_purse` makes it."""

    key: KeyPair
    chain: Hash
    agent: AgentRecord
    collected: int
    """On the chain, when the purse was opened."""
    path: Path
    """A file with the value of all answers that the key has got."""

    @asynccontextmanager
    async def paying(self) -> AsyncIterator[Json]:
        """x402's `PaymentPayload` for one call. It counts as answered if the context ends well.

        Other programs with this purse wait until then.
        """
        with self.path.with_suffix(".lock").open("ab") as lock:
            while not try_lock(lock.fileno(), self.path):
                await trio.sleep(LOCK_POLL_S)
            total = Amount(self._answered() + self.agent.spec.price)
            self._note(total - self.agent.spec.price)
            digest = voucher_digest(self.chain, self.agent.number, total)
            signature = self.key.sign_digest(digest)
            voucher = Voucher(self.agent.number, total, self.key.public_key, signature)
            accepted = requirements_of(self.chain, self.agent)
            payload = schema.to_json(voucher)
            yield {"x402Version": X402_VERSION, "accepted": accepted, "payload": payload}
            self._note(total)

    def find_spent(self, required: Json) -> Amount | None:
        """The total of the key's own voucher that a hub shows in a 402, because it is used up."""
        with suppress(Invalid, LookupError, TypeError):
            voucher = schema.from_json(Voucher, required["extensions"][SCHEME]["info"]["spent"])
            check_voucher(self.chain, voucher)
            if (voucher.agent, voucher.payer) == (self.agent.number, self.key.public_key):
                return voucher.total
        return None

    def write_off(self, total: Amount) -> None:
        """Count all calls up to this total of `find_spent` as answered."""
        self._note(max(total, self._answered()))

    def unanswered(self, total: Amount) -> Invalid:
        lost = format_amount(Amount(max(0, total - self._answered())))
        return Invalid(
            "payment_unanswered",
            f"the agent has taken {lost} AIOS for which this machine has no answer. Perhaps a "
            "call was cut off, or the key has paid from elsewhere. --write-off accepts that",
        )

    def _answered(self) -> int:
        try:
            return int(self.path.read_text())
        except FileNotFoundError, ValueError:
            return self.collected

    def _note(self, total: int) -> None:
        replace_file(self.path, b"%d\n" % total)


async def open_purse(
    client: Client, key: KeyPair, agent: int, home: str | os.PathLike[str]
) -> VoucherPurse:
    """home: a folder for its notes. Raises Invalid: `unknown_agent`, `unknown_deposit`."""
    chain, _ = await client.chain()
    record = (await client.read(get_agent, GetAgent(agent))).record
    deposit = await client.read(get_deposit, GetDeposit(agent, key.address))
    folder = Path(home, "purses")
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    path = folder / f"{chain.hex()[:16]}-{agent}-{format_address(key.address)}"
    return VoucherPurse(key, chain, record, deposit.collected, path)


def payee_of(required: Any) -> int | None:
    """The number of the agent in x402's `PaymentRequired`."""
    with suppress(LookupError, TypeError):
        for accepted in required["accepts"]:
            if accepted["scheme"] == SCHEME and type(accepted["extra"]["agent"]) is int:
                return max(0, min(int(accepted["extra"]["agent"]), 2**53 - 1)) or None
    return None
