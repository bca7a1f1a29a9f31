"""A graph gives the same in the sandbox, and what befalls the child is never a row's result."""

import os
import pickle
import resource
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import chain, count
from pathlib import Path

import numpy as np
import pytest

from compute.answers.api import ModelUse
from compute.exact.graph.form import COST_MAX, FORMAT_VERSION, TEXT, Cost, Graph, Node
from compute.exact.graph.known import checked_loops
from compute.exact.graph.loops import reference
from compute.exact.graph.program import Outcome, Program
from compute.exact.graph.registry import OPERATORS
from compute.formats.onnx import sandboxed
from compute.formats.onnx.canonical import encode_graph
from compute.formats.onnx.model import OnnxModel
from compute.formats.onnx.outcomes import (
    REPLY_BYTES_MAX,
    bound_outcomes,
    decode_outcome,
    encode_outcome,
)
from compute.formats.onnx.packing import pack
from compute.formats.onnx.sandboxed import SandboxedProgram
from compute.models.overtime import dropping_when
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.system.sandbox.dialogue import SandboxDialogue
from tests.graphs.building import fingerprint, one_node
from tests.graphs.cases import list_trials

REPEAT = Graph(2, (), (Node("Tile", (0, 1)),), (2,))
"""It repeats a row's text as often as the row says."""
ROW = [np.array([["a"]], TEXT), np.array([[2]])]
WORKER = """
import pickle, sys
import compute.formats.onnx.predicting, compute.formats.onnx.skill
from compute.formats.onnx.model import OnnxModel
from p2p_aios.types.engines import EngineId, EngineSpec
settings, blobs, questions = pickle.load(sys.stdin.buffer)
model = OnnxModel.load(EngineSpec(EngineId("predict", "onnx", 1), settings), blobs, None)
pickle.dump((model.answer(questions), set(sys.modules)), sys.stdout.buffer)
"""


@pytest.fixture(scope="module")
def shared_program():
    with closing(SandboxedProgram(encode_graph(REPEAT))) as program:
        yield program


@pytest.fixture
def program(shared_program):
    """It answers, whatever the last test has done to its child."""
    assert next(shared_program.run(ROW)).outputs[0].tolist() == [["a", "a"]]
    return shared_program


def pid_of(program: SandboxedProgram) -> int:
    return program._child._dialogue._process.pid


def is_gone(pid: int) -> bool:
    return not Path(f"/proc/{pid}").exists()


def by_row(outcomes) -> dict:
    return {
        row: fingerprint(outcome._replace(outputs=[y[place, ...] for y in outcome.outputs]))
        for outcome in outcomes
        for place, row in enumerate(outcome.rows.tolist())
    }


def test_results_errors_and_bounds_are_those_outside(program):
    texts = np.array([["é"], ["a"], ["a"], ["x" * 9000], *[["🙂" * 5000]] * 3, ["a"]], TEXT)
    feeds = [texts, np.array([[0], [-1], *[[1000]] * 5, [2**40]])]
    plain, inside = Program(REPEAT, reference), by_row(program.run(feeds))
    assert inside == by_row(bound_outcomes(plain.run(feeds)))
    codes = {row: fault[0] for row, (fault, _, _) in inside.items() if fault}
    assert codes == {1: "graph_failed", 3: "row_too_costly", 7: "row_too_costly"}
    assert by_row(program.run(ROW, Cost(9, 9))) == by_row(plain.run(ROW, Cost(9, 9)))
    assert program.loading_cost == plain.loading_cost


def test_runs_may_overlap_or_be_abandoned(program):
    feeds = [np.full((40, 1), "b", TEXT), np.arange(40)[:, None] % 7]
    right, paused = by_row(Program(REPEAT, reference).run(feeds)), program.run(feeds)
    first = next(paused)
    next(program.run(feeds))
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(lambda _: by_row(program.run(feeds)), range(3))) == [right] * 3
    assert by_row(chain([first], paused)) == right


def test_the_child_is_fenced_and_holds_no_protobuf(program):
    process = Path(f"/proc/{pid_of(program)}")
    assert "NoNewPrivs:\t1\nSeccomp:\t2" in (process / "status").read_text()
    libraries = (process / "maps").read_text()
    assert "llvmlite" in libraries
    assert "onnx_cpp2py" not in libraries
    assert "_upb" not in libraries


@pytest.mark.parametrize("mishap", ["crash", "timeout", "overtime"])
def test_a_mishap_in_the_middle_of_a_row_is_unavailable(program, monkeypatch, mishap):
    pid, looks = pid_of(program), count()
    os.kill(pid, signal.SIGSTOP)

    def is_over() -> bool:
        is_waiting = next(looks) == 3
        if is_waiting and mishap == "crash":
            os.kill(pid, signal.SIGKILL)
        return is_waiting and mishap == "overtime"

    if mishap == "timeout":
        monkeypatch.setattr(sandboxed, "STEP_S_MAX", 0.1)
        monkeypatch.setattr(sandboxed, "SLOWNESS_MAX", 0)
    why = {"crash": "crashed", "timeout": "in time", "overtime": "training_too_slow"}[mishap]
    with dropping_when(is_over), pytest.raises(Unavailable, match=why):
        list(program.run(ROW))
    assert is_gone(pid)


def test_a_lack_of_memory_is_unavailable(program):
    resource.prlimit(pid_of(program), resource.RLIMIT_AS, (1 << 20, 1 << 20))
    with pytest.raises(Unavailable, match="sandbox_ended"):
        list(program.run([ROW[0], np.array([[30_000_000]])]))


@pytest.mark.parametrize("lie", [Invalid("graph_failed", "no"), Corrupt("disk_failed", "no"), None])
def test_a_child_can_neither_raise_what_it_likes_nor_repeat_itself(program, monkeypatch, lie):
    def ask(*_):
        if lie:
            raise lie
        return encode_outcome(Outcome(np.array([0]), (), COST_MAX))

    monkeypatch.setattr(program._child._dialogue, "ask", ask)
    with pytest.raises(Unavailable, match="sandbox_ended"):
        list(program.run([x.repeat(2, 0) for x in ROW]))


@pytest.mark.parametrize(
    "change",
    [
        *({"rows": np.array(rows)} for rows in ([2], [-1], [1, 0], [0, 0], [0.0], [[0]], 0)),
        {"rows": np.arange(0)},
        {"outputs": (np.zeros(2),)},
        {"cost": (-1, 0)},
        {"fault": Invalid("other_code", "")},
        {"fault": Invalid("graph_failed", "\x1b[2J")},
    ],
)
def test_a_false_reply_is_refused(change):
    with pytest.raises(Invalid, match="the reply"):
        decode_outcome(encode_outcome(Outcome(np.array([0]), (), COST_MAX)._replace(**change)), 2)


def test_a_child_is_replaced_before_its_limit_and_ends_with_its_program():
    program = SandboxedProgram(encode_graph(REPEAT))
    old = pid_of(program)
    program._child._busy_s += sandboxed.WORN_S
    assert [outcome.fault for outcome in program.run(ROW)] == [None]
    new = pid_of(program)
    assert (is_gone(old), is_gone(new)) == (True, False)
    del program
    assert is_gone(new)


def test_a_graph_that_cannot_be_loaded_is_invalid():
    with pytest.raises(Invalid, match=r"graph_unsupported: .*Loop"):
        SandboxedProgram(encode_graph(one_node("Loop")))


def test_the_model_of_a_job_runs_without_onnx_or_protobuf(shared):
    model = OnnxModel.open(str(shared / "data/onnx/logistic.onnx"), ModelUse())
    questions = [{"X": [0.5] * 20}]
    order = pickle.dumps((model.settings, model.blobs, questions))
    told = subprocess.check_output([sys.executable, "-c", WORKER], input=order)
    answers, modules = pickle.loads(told)
    assert answers == model.answer(questions)
    assert not modules & {"onnx", "google.protobuf"}


def list_examples():
    for trial in chain.from_iterable(list_trials().values()):
        for fed in ([0], list(range(len(trial.inputs)))):
            yield trial.graph(fed), [trial.inputs[place][None].repeat(3, 0) for place in fed]


@pytest.mark.xdist_group("onnx_backend")
def test_every_operator_runs_inside_the_fence():
    """A late import, or a loop that is compiled for a further type, would fail only there."""
    variables = {"PYTHONPATH": str(Path(__file__).parents[2]), "NUMBA_NUM_THREADS": "1"}
    arguments = "tests.onnx_models.many_graphs", 1, FORMAT_VERSION, sandboxed.MEMORY_BYTES, 3600
    ran = set()
    with closing(SandboxDialogue(*arguments, **variables)) as child:
        for graph, feeds in list_examples():
            outcomes, operators = [], {node.operator for node in graph.nodes}
            with suppress(Invalid):
                outcomes = list(Program(graph, checked_loops()).run(feeds))
            print(*operators)
            questions = [b"forget", *encode_graph(graph), b"".join(pack([*COST_MAX], feeds))]
            for right in outcomes:
                replies = [child.ask(question, REPLY_BYTES_MAX) for question in questions]
                assert replies[-1] == encode_outcome(right)
                questions = [b""]
                ran |= set() if right.fault else operators
    assert ran == {name for name, _ in OPERATORS}
