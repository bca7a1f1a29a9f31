"""What tests do as the buyer of a confidential batch."""

from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest
import trio

from compute.sdk.batches import BatchTerms, Confidentiality, open_batch
from compute.sdk.buying.journal import journal_place, open_part_journal
from p2p_aios.ledger.lookup import read_job
from p2p_aios.sdk.sender import Sender
from tests.jobs.buying import WAIT_S_MAX, account, alice, ask

TABLE = ("predict", "new.csv", "model")
"""120 rows."""


class Killed(Exception):
    """The buyer's process ends here."""


def terms_for(*workers, part_rows=40, max_cost=None, window=None, **choices):
    named = tuple(worker.key.address for worker in workers)
    return BatchTerms(None, part_rows, window, max_cost, Confidentiality(named, **choices))


def checking_each_part(*workers, check=1 / 40, **choices):
    """Terms under which the sample has a row of each part, so that no lie depends on the draw."""
    return terms_for(*workers, check=check, **choices)


class Purchase:
    """All of Alice's runs for one output."""

    def __init__(self, net, out, job=TABLE, options=None):
        self.net, self.out, self.job, self.options = net, out, job, options
        self.before, self.notes = account(net), []

    def call(self, use, **opening):
        async def run(client):
            with trio.fail_after(WAIT_S_MAX):
                return await use(batch, client)

        with open_batch(*self.job, self.out, self.options, **opening) as batch:
            batch.notes = self.notes
            return ask(self.net, run)

    def quote(self, terms):
        return self.call(lambda batch, client: batch.quote(client, alice(self.net).address, terms))

    def run(self, terms, **opening):
        return self.call(lambda batch, client: batch.run(client, alice(self.net), terms), **opening)

    def finish(self, terms):
        """Run it. The output is that of a local run, and the summary names all that was spent."""
        summary, local = self.run(terms), Path(f"local-{self.out}")
        with open_batch(*self.job, local, self.options, overwrite=True) as batch:
            batch.run_here()
        assert Path(self.out).read_bytes() == local.read_bytes()
        assert self.spent == summary.paid + summary.fees
        assert not any(job.status.is_open for job in self.jobs)
        return summary

    @property
    def spent(self):
        return self.before.balance - account(self.net).balance

    @property
    def jobs(self):
        """Those on the chain."""
        with open_part_journal(journal_place(self.out)) as journal:
            return [
                job for id in journal.read_book().orders if (job := self.net.read(read_job, id))
            ]

    def has_told(self, words):
        return any(words in note for note in self.notes)


@contextmanager
def killed(kind, *, is_sent, after=0):
    """End the buyer at an action of this kind, which its journal has. after: so many pass."""
    send, seen = Sender.send_recorded, []

    async def send_and_die(sender, action, record):
        def record_and_die(signed):
            record(signed)
            raise Killed

        seen.extend([action] if isinstance(action, kind) else [])
        if len(seen) <= after:
            return await send(sender, action, record)
        await send(sender, action, record if is_sent else record_and_die)
        raise Killed

    with patch.object(Sender, "send_recorded", send_and_die), pytest.raises(Killed):
        yield
