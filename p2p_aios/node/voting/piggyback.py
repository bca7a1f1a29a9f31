"""Sends the finalization of empty blocks together with the next vote.

Each member makes this certificate itself, from the votes. Only one that lacks some of them needs
ours, and it can go on voting without it. Sent at once, these certificates are a third of all
packets between idle validators. To the protocol, the wait is a delay of the network. It lasts until
the next block, or until the core repeats its messages.
"""

from collections.abc import Iterator, Sequence

from p2p_aios.consensus.events import ConsensusOutput, Finalize, Send
from p2p_aios.ledger.environment import is_epoch_end
from p2p_aios.params import Params
from p2p_aios.types.vote import Certificate, Vote


class Piggyback:
    def __init__(self, params: Params) -> None:
        self._params = params
        self._held: Send | None = None

    def arrange(self, outputs: Sequence[ConsensusOutput]) -> Iterator[ConsensusOutput]:
        """What to perform now, for the outputs of one step of the core."""
        finals = [output for output in outputs if isinstance(output, Finalize)]
        patient = [final.certificate for final in finals if self._can_wait(final)]
        for output in outputs:
            if isinstance(output, Send) and isinstance(output.message, (Vote, Certificate)):
                held, self._held = self._held, None
                if held is not None:
                    yield held
                if output.message in patient:
                    self._held = output
                    continue
            yield output

    def _can_wait(self, final: Finalize) -> bool:
        """Clients wait for transactions, and the next epoch for the last block of this one."""
        is_empty = not any(block.transactions for block in final.blocks)
        return is_empty and not is_epoch_end(final.blocks[-1].header.height, self._params)
