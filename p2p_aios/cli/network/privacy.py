"""`aios network make-private`: a vote for the edition of `membership` that closes both ports."""

from dataclasses import replace
from typing import Annotated

import typer

from p2p_aios.cli.network.members import read_closed
from p2p_aios.cli.shell.arguments import is_confirmed
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, send
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import warn


@spread
def make_private(
    signing: Signing,
    epoch: Annotated[
        int | None,
        typer.Option(
            metavar="E",
            min=0,
            max=2**63,
            help="First private epoch. Default: that of the open vote, or else in a day.",
        ),
    ] = None,
    one_invites: Annotated[
        bool, typer.Option("--one-invites", help="Let one validator invite all but validators.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask.")] = False,
) -> None:
    """Vote that only members may read this closed network, with the key of a validator.

    It takes more than 2/3 of the weight, and cannot be undone. Repeat it to see the votes.

    \b
    aios network make-private --key mynode/validator.pem
    """
    from p2p_aios.sdk.adoption import (
        choose_private_vote,
        count_votes,
        epoch_ms,
        is_free_vote,
        read_chapters,
    )

    key, view = signing.unlock(), read_closed()
    if view.is_private:
        return emit_fields({"state": "private"})
    chapters, params = ask(read_chapters), ask(lambda client: client.params())
    vote = choose_private_vote(chapters, params, one_invites, epoch)
    state, voters = count_votes(chapters, vote)
    if state != "adopted" and all(voter.validator != key.address for voter in voters):
        minutes = (vote.epoch - chapters.epoch_min + 2) * epoch_ms(params) // 60_000
        warn(
            f"From epoch {vote.epoch} on, in about {minutes:,} minutes, only members (now "
            f"{len(view.members)}), their nodes and the owners of validators can read or send.",
            "This cuts off researchers who were never admitted, and nodes that no member has "
            "claimed. Admit them first.",
            "It recalls nothing: whoever has copied blocks, models or rows keeps them.",
        )
        if not yes and not is_confirmed():
            raise Invalid("privacy_unconfirmed", "nothing was sent; --yes agrees to this")
        is_free = signing.fee is None and is_free_vote(chapters, key.address)
        send(replace(signing, fee=0) if is_free else signing, vote)
        state, voters = count_votes(ask(read_chapters), vote)
    return emit_fields({"state": state, "epoch": vote.epoch, "open_votes": len(voters)})
