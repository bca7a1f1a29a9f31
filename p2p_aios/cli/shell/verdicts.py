"""What commands that check something share: whom they trust, and how they tell the result."""

from typing import TYPE_CHECKING, Any, Final

import typer

from p2p_aios.cli.shell.display import emit_json, warn
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.system.terminal import say
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk import Trusted

EXIT_DIFFERENT: Final = 1
"""Exit status if the results differ."""
EXIT_UNPROVEN: Final = 3
"""Exit status if nothing differs, but the check lacks something that it needs."""


def trust_node() -> "Trusted":
    """The committee of --checkpoint, or else the one that the node itself names."""
    return current().read_trusted() or ask(lambda client: client.checkpoint())


def tell_trust(trusts: str, chain_id: Hash) -> None:
    """trusts: as in `FolderVerification`, or `client` after `trust_node`."""
    chain = f"chain {chain_id.hex()}"
    is_given = trusts == "client" and current().checkpoint is not None
    warn(
        {
            "checkpoint": f"this trusts your checkpoint of {chain}",
            "client": f"this trusts the node to name the committee of {chain}; see --checkpoint",
            "genesis": f"this trusts the genesis of {chain}: see that it is the chain you mean",
            "folder": f"nothing proves that the committee in this folder is that of {chain}; "
            "compare it with --checkpoint",
        }["checkpoint" if is_given else trusts]
    )


def tell_verdict(
    result: dict[str, Any], good: str, differences: tuple[str, ...], unproven: tuple[str, ...] = ()
) -> None:
    """Print `result` as JSON, or else the differences or `good`. Exits unless all is proven.

    unproven: what the check could not show, and how to show it.
    """
    if current().is_json:
        emit_json(result)
    elif differences:
        say(*(f"✗ {difference}" for difference in differences), colour="red")
    elif unproven:
        say(f"? {good}", *(f"? not verified: {gap}" for gap in unproven))
    else:
        say(f"✓ {good}", colour="green")
    if differences or unproven:
        raise typer.Exit(EXIT_DIFFERENT if differences else EXIT_UNPROVEN)
