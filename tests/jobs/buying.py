"""What tests do as the buyer of a job, in one process and on a real testnet alike."""

import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
import trio

from compute.sdk.buying.core.records import PutPart
from compute.sdk.buying.journal import PartJournal
from p2p_aios.crypto.keystore import load_keystore

WAIT_S_MAX = 240


def wait_until(holds):
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.2)


def ask(net, question):
    async def run():
        async with net.client() as client:
            return await question(client)

    return trio.run(run)


def alice(net):
    return load_keystore(net.layout.wallet("alice"), None)


def account(net):
    return ask(net, lambda client: client.account(alice(net).address))


def refusal(aios, *words):
    status, out, errors = aios.run(*words)
    assert status != 0, out
    return errors


def check_run(net, aios, command, summary, before):
    """The output is that of a local run, and the summary names all that was spent."""
    out = Path(summary["out"])
    aios(*command, "--local", "--overwrite", "-o", f"local{out.suffix}")
    assert out.read_bytes() == Path(f"local{out.suffix}").read_bytes()
    assert before.balance - account(net).balance == int(summary["paid"]) + int(summary["fees"])


@contextmanager
def interrupted(is_due):
    """Ctrl-C comes as soon as the journal has noted such a part."""
    store = PartJournal.store

    def store_and_stop(journal, writes):
        store(journal, writes)
        if any(isinstance(write, PutPart) and is_due(write.entry) for write in writes):
            raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PartJournal, "store", store_and_stop)
        yield


def patch_buyer(monkeypatch, owner, name, replacement):
    """Replace a method only in the test's thread, so that workers keep the real one."""
    real, buyer = getattr(owner, name), threading.current_thread()

    def choose(*arguments, **options):
        return (replacement if threading.current_thread() is buyer else real)(*arguments, **options)

    monkeypatch.setattr(owner, name, choose)
