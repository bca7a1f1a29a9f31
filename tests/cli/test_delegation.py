"""One strange worker does not keep the others from the data."""

from types import SimpleNamespace
from typing import Any

import pytest
import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.ledger.storage.grants import list_drawn
from p2p_aios.sdk.storage import grants
from p2p_aios.storage.objects.keys import unwrap, wrap
from p2p_aios.types.grants import Grant, PassKey
from p2p_aios.units import Address, Hash, PublicKey
from tests.ledger.world import cid, key

DELEGATE, STRANGE, HONEST = key("delegate"), key("strange"), key("honest")


async def test_others_get_the_key_if_one_worker_has_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many small payments can hide the transactions of a worker, and so its public key."""
    work, secret = Hash(bytes(32)), Hash(b"s" * 32)
    own = Grant(DELEGATE.public_key, wrap(secret, DELEGATE.public_key), work)
    sent: list[Any] = []
    told: list[Address] = []

    async def read(query: Any, _: object) -> Any:
        await trio.lowlevel.checkpoint()
        if query is list_drawn:
            return [STRANGE.address, HONEST.address]
        return SimpleNamespace(deal=work, given=[own], passed=[])

    async def find(_: object, address: Address) -> PublicKey:
        await trio.lowlevel.checkpoint()
        if address == STRANGE.address:
            raise Invalid("unknown_public_key", "no")
        return HONEST.public_key

    async def send(_: KeyPair, action: PassKey) -> None:
        await trio.lowlevel.checkpoint()
        sent.append(action)

    monkeypatch.setattr(grants, "find_public_key", find)
    client: Any = SimpleNamespace(read=read, send_and_wait=send)
    with pytest.raises(Invalid, match="unknown_public_key"):
        await grants.pass_keys(client, cid("file"), key("owner").address, DELEGATE, told.append)
    assert told == [HONEST.address]
    ((grant,),) = (action.grants for action in sent)
    assert unwrap(grant.key, HONEST) == secret
