"""Whose models a bare name means: those of the key that signs, then those of the user's others."""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from p2p_aios.cli.shell.arguments import parse_owner, signing_name
from p2p_aios.errors import Invalid
from p2p_aios.units import Address

if TYPE_CHECKING:
    from compute.sdk.naming import OwnKeys


def own_keys(signer: Address | None = None) -> "OwnKeys":
    """signer: by default the key of $AIOS_KEY or of the profile."""
    from compute.sdk.naming import OwnKeys
    from p2p_aios.cli.shell.keyring import key_address

    def ranks() -> Iterator[Collection[Address]]:
        with suppress(Invalid):
            yield [signer or key_address(signing_name(os.environ.get("AIOS_KEY") or "default"))]
        yield key_names()

    return OwnKeys(ranks, parse_owner)


def key_names() -> dict[Address, str]:
    """The names of the user's keys. One that cannot be read owns nothing."""
    from p2p_aios.cli.shell.keyring import key_address, list_keys

    names = {}
    with suppress(Invalid):
        for name in list_keys():
            with suppress(Invalid):
                names[key_address(name)] = name
    return names
