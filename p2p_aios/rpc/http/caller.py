"""Who sends a request."""

from dataclasses import dataclass

from p2p_aios.errors import Invalid
from p2p_aios.rpc.guests.standing import GuestAccount


@dataclass(frozen=True, slots=True)
class Caller:
    host: str = ""
    """Its IP address."""
    is_operator: bool = True
    """Whether it has the node's token, or the node asks it for none."""
    is_exempt: bool = True
    """Whether it has no limits for calls: a program on this machine, or one with the token."""
    guest: GuestAccount | None = None
    """The account with which it has signed in."""
    is_lapsed: bool = False
    """Whether it shows the token of a guest that is no longer valid."""
    has_token: bool = False
    """Whether it has shown the token of the operator."""
    is_stranger: bool = False
    """Whether the network is private, and it may not read."""
    has_other_token: bool = False
    """Whether it has shown a token that is neither the operator's nor a guest's."""
    key_name: str = ""
    """Of the key for the Batch API that it has shown."""

    @property
    def is_bonded(self) -> bool:
        return self.guest is not None and self.guest.is_bonded

    @property
    def name(self) -> str:
        """Whose calls and connections its own count as. See `GuestAccount.is_bonded`."""
        return self.guest.address.hex() if self.guest and self.guest.is_bonded else self.host


def unauthorized(request: str) -> Invalid:
    return Invalid(
        "unauthorized",
        f"{request} needs the node's bearer token, or that you sign in with a key; in Python, "
        "write Client(url, signer=key)",
    )
