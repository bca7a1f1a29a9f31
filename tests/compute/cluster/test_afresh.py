"""Work in a process of its own."""

import os
import time
from pathlib import Path

import pytest

from compute.cluster.afresh import FreshWork
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.types.gateway import Answered, Done, Ping
from tests.sources import ROOT


@pytest.fixture(autouse=True)
def _find_this_module(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT), prepend=os.pathsep)


def tell_hash(_request, inputs):
    print("A library may print.")
    return Answered(Done(), (b"%d" % hash(inputs[0]),))


def lack_memory_once(_request, inputs):
    if not (mark := Path(inputs[0].decode())).exists():
        mark.touch()
        raise Unavailable("memory_exhausted", "the parent holds the model", Trait.FULL)
    return Answered(Done())


def test_each_process_has_other_hashes_whatever_the_operator_has_set(monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "1")
    work = FreshWork(tell_hash, 600)
    assert work(Ping(), [b"a" * 10**6]) != work(Ping(), [b"a" * 10**6])


def test_a_large_model_makes_room_for_its_second_copy(tmp_path, monkeypatch):
    from compute.batch import calculating
    from tests.compute.pretrained.tiny import write_pretrained

    monkeypatch.setattr(calculating, "is_large", lambda _: True)
    spec = calculating.choose_model("chat", write_pretrained(tmp_path / "large")).spec
    calculating.answer_rows(spec, (), [], None)
    task = calculating.open_engine(spec, (), None)
    assert "_engine" in vars(task)
    assert FreshWork(lack_memory_once, 600)(Ping(), [bytes(tmp_path / "mark")]) == Answered(Done())
    assert "_engine" not in vars(task)


def sleep(*_):
    time.sleep(3600)


def crash(*_):
    os._exit(3)


@pytest.mark.parametrize(
    ("work", "timeout_s", "code"), [(sleep, 0.1, "compute_timeout"), (crash, 600, "compute_failed")]
)
def test_a_process_without_an_answer_gives_no_result(work, timeout_s, code):
    with pytest.raises(Unavailable, match=code):
        FreshWork(work, timeout_s)(Ping(), ())
