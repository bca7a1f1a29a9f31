"""A machine holds a large model once, and hands back what its memory cannot hold."""

import pickle
import weakref
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from compute.answers.skills import canonical
from compute.batch import calculating
from compute.batch.calculating import answer_rows, choose_model, open_engine
from compute.batch.parts import encode_results, encode_rows
from compute.contributor.batches.activity import ActivityWriter
from compute.contributor.batches.sharing import share_part
from compute.contributor.pool.actors import ActorPool
from compute.contributor.pool.own_machine import OwnMachine
from compute.exact.transformer.decoder import Decoder
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.compute import windows
from p2p_aios.system import memory
from p2p_aios.types.engines import EnginePart
from p2p_aios.units import ZERO_HASH
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.compute.pretrained.tuning import chat

ROWS = [canonical({"messages": chat(letter), "max_tokens": 2}) for letter in "abcd"]


class RecordingCluster(OwnMachine):
    """Is treated as a machine of Ray with four cores, and calculates in a thread."""

    is_ray = True

    def __init__(self, thread):
        super().__init__(4, "")
        self.thread, self.threads = thread, {}

    def start(self, _machine):
        return object()

    def call(self, actor, method, _number, share, _work=None, *rows):
        self.threads[actor] = share.threads or self.threads[actor]
        return self.thread.submit(lambda: pickle.dumps(method == "run" and actor.work(*rows)))


@pytest.fixture
def spec(tmp_path):
    open_engine.cache_clear()
    return choose_model("chat", write_pretrained(tmp_path / "base", LLAMA)).spec


@pytest.mark.parametrize(("large_from", "threads"), [(0, [4]), (10**9, [1] * 4)])
def test_its_chats_get_one_actor_with_all_threads(spec, tmp_path, monkeypatch, large_from, threads):
    output = encode_results(answer_rows(spec, (), ROWS, None))
    monkeypatch.setattr(windows, "LARGE_PARAMETERS", large_from)
    monkeypatch.setattr(ActorPool, "_survey", lambda _: None)
    with ThreadPoolExecutor(1) as thread:
        pool = ActorPool(cluster := RecordingCluster(thread), ActivityWriter(tmp_path))
        part = EnginePart(spec, len(ROWS), ZERO_HASH, 1)
        assert share_part(pool, part, [encode_rows(ROWS)], None, None) == output
    assert list(cluster.threads.values()) == threads


def test_it_replaces_the_one_before_and_waits_for_no_small_one(spec, monkeypatch):
    monkeypatch.setattr(windows, "LARGE_PARAMETERS", 0)
    results = answer_rows(spec, (), ROWS, None)
    network = weakref.ref(open_engine(spec, (), None)._engine._writer._decoder.network)
    monkeypatch.setattr(calculating, "_TURN", None)
    answer_rows(replace(spec, engine=replace(spec.engine, task_version=3)), (), (), None)
    assert network() is None
    assert answer_rows(spec, (), ROWS, None) == results


@pytest.mark.parametrize("lack", ["use a smaller model", "attention cache", "with these rows"])
def test_a_lack_of_memory_is_never_the_result_of_a_row(spec, monkeypatch, lack):
    results = answer_rows(spec, (), ROWS, None)
    with monkeypatch.context() as short:
        short.setattr(windows, "LARGE_PARAMETERS", 0 if "model" in lack else 10**9)
        if "rows" in lack:
            short.setattr(Decoder, "extend", lambda *_: bytes(1 << 60))
        else:
            short.setattr(memory, "free_bytes", lambda: 0)
        with pytest.raises(Unavailable, match=f"memory_exhausted: .*{lack}") as refused:
            answer_rows(spec, (), ROWS, None)
    assert refused.value.has(Trait.UNFIT), "so a worker hands the part back"
    assert answer_rows(spec, (), ROWS, None) == results
