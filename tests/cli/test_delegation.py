"""One strange worker does not keep the others from the data."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio

from p2p_aios.cli.storage import delegation
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.grants import list_drawn
from p2p_aios.storage.objects.keys import unwrap, wrap
from p2p_aios.types.grants import Grant, PassKey
from p2p_aios.units import Address, Hash, PublicKey
from tests.ledger.world import cid, key

DELEGATE, STRANGE, USUAL = key("delegate"), key("strange"), key("usual")


async def test_others_get_the_key_if_one_worker_has_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many small payments can hide the transactions of a worker, and so its public key."""
    work, secret = Hash(bytes(32)), Hash(b"s" * 32)
    own = Grant(DELEGATE.public_key, wrap(secret, DELEGATE.public_key), work)
    sent: list[Any] = []
    told: list[Address] = []

    async def read(query: Any, _: object) -> Any:
        await trio.lowlevel.checkpoint()
        if query is list_drawn:
            return [STRANGE.address, USUAL.address]
        return SimpleNamespace(deal=work, given=[own], passed=[])

    async def find(_: object, address: Address) -> PublicKey:
        await trio.lowlevel.checkpoint()
        if address == STRANGE.address:
            raise Invalid("unknown_public_key", "no")
        return USUAL.public_key

    async def act(_: object, __: KeyPair, action: PassKey) -> None:
        await trio.lowlevel.checkpoint()
        sent.append(action)

    monkeypatch.setattr(delegation, "find_public_key", find)
    monkeypatch.setattr(delegation, "act", act)
    client: Any = SimpleNamespace(read=read)
    with pytest.raises(Invalid, match="unknown_public_key"):
        await delegation.pass_keys(client, cid("file"), key("owner").address, DELEGATE, told.append)
    assert told == [USUAL.address]
    ((grant,),) = (action.grants for action in sent)
    assert unwrap(grant.key, USUAL) == secret
