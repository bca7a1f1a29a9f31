"""Every architecture has one result, whatever the batch, the threads, the kernels and the cuts."""

import json
from dataclasses import replace
from functools import cache
from unittest.mock import Mock

import cloudpickle
import numpy as np
import pytest

from compute.exact import compiling
from compute.exact.float32 import cached, compiled, reference
from compute.exact.float32.kernels import aligned
from compute.exact.steps import experts, program, rows, team
from compute.exact.steps.recording import Recorder
from compute.exact.transformer import checkpoints, known_operations
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.known_steps import seeded_tensor
from compute.exact.transformer.opening import open_model
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.sampling import canonical
from compute.pretrained.config import MemoryFile, read_config
from p2p_aios.errors import Invalid, Unavailable
from tests.compute.exact.kernel_cases import Draw, fenced
from tests.compute.pretrained.decoders import CONFIGS

pytestmark = pytest.mark.xdist_group("steps")


@pytest.fixture(autouse=True)
def all_threads(monkeypatch):
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    monkeypatch.setattr(team, "crowding", Mock(limit=lambda threads, _: threads))


@cache
def make_model(name, is_gguf=False):
    sizes = read_config(MemoryFile("config.json", json.dumps(CONFIGS[name]).encode()))
    sizes, tensors = replace(sizes, is_gguf=is_gguf), {}
    for tensor, shape in sizes.shapes().items():
        type_name = "BF16" if "down" in tensor else "F32"
        if is_gguf and shape[-1] % 32 == 0:
            type_name = "Q4_0" if "up_proj" in tensor else "Q8_0"
        tensors[tensor] = seeded_tensor(sizes, type_name, tensor)
        if tensor.endswith("A_log"):
            tensors[tensor] = -abs(tensors[tensor])
    return sizes, tensors


def open_both(name, is_gguf=False, changes=None):
    """A decoder on the tape, and one in compiled steps."""
    sizes, tensors = make_model(name, is_gguf)
    tensors = tensors | (changes or {})
    networks = (PlannedNetwork(sizes, tensors.get, compiled, lambda _, s=s: s) for s in (0, 1))
    return map(Decoder, networks)


def all_logits(decoder, text):
    return list(map(canonical, next(decoder.logits(text))))


@pytest.mark.parametrize("is_gguf", [False, True])
@pytest.mark.parametrize("name", CONFIGS)
def test_steps_give_the_bits_of_the_tape(name, is_gguf, monkeypatch):
    draw, (taped, stepped) = Draw(len(name) + is_gguf), open_both(name, is_gguf)
    longest = 430 if name in ("gemma2", "phi3-window", "granitemoe") else 70
    texts = [draw.random.integers(256, size=length).tolist() for length in (3, 30, longest)]
    expected = [all_logits(taped, text) for text in texts]
    for module in (program, experts):
        monkeypatch.setattr(module, "aligned", fenced)
    monkeypatch.setattr(cached, "aligned", lambda shape, dtype, _: fenced(shape, dtype))
    caches, found = [KeyValueCache() for _ in texts], [[] for _ in texts]
    while going := [n for n, text in enumerate(texts) if caches[n].tokens != text]:
        pieces = [texts[n][len(caches[n].tokens) :][: draw.one_of((1, 1, 25, 195))] for n in going]
        with compiling.using_threads(draw.one_of((1, 2, 3))):
            logits = stepped.extend(pieces, [caches[n] for n in going], list(map(len, pieces)))
            for number, piece in zip(going, pieces, strict=True):
                found[number] += [canonical(next(logits)) for _ in piece]
        caches[2] = caches[2].fork(len(caches[2].tokens), 0)
    assert found == expected
    copy = cloudpickle.loads(cloudpickle.dumps(stepped))
    assert canonical(copy.next_logits(texts[2], KeyValueCache())) == expected[2][-1]


@pytest.mark.parametrize("is_gguf", [False, True])
def test_the_known_hashes_are_those_of_the_definition(is_gguf, monkeypatch):
    known = known_operations.OPERATION_HASHES[is_gguf]
    assert known_operations.hash_operations(is_gguf, reference, has_steps=False) == known
    monkeypatch.setitem(known_operations.OPERATION_HASHES, is_gguf, "other")
    monkeypatch.setattr(known_operations, "_are_right", known_operations._are_right.__wrapped__)
    sizes, tensors = make_model("granitemoe", is_gguf)
    with pytest.raises(Unavailable, match="arithmetic_differs"):
        open_model(Decoder, sizes, tensors.get, sizes.oldest_arithmetic)


def test_the_known_hashes_cover_every_task_that_an_architecture_adds(monkeypatch):
    tasks, record = set(), Recorder._record

    def note(self, task, *given, **named):
        tasks.add(task)
        record(self, task, *given, **named)

    monkeypatch.setattr(Recorder, "_record", note)
    known_operations.hash_operations(False, compiled, has_steps=True)
    covered = set(tasks)
    for name in CONFIGS:
        sizes, tensors = make_model(name)
        in_float32 = {key: tensor.astype(np.float32) / 3 for key, tensor in tensors.items()}
        PlannedNetwork(sizes, in_float32.get, compiled, lambda _: True).logits(
            np.ones((1, sizes.width), np.float32)
        )
    assert tasks - covered <= {rows.swiglu}


@pytest.mark.parametrize("has_steps", [False, True])
@pytest.mark.parametrize("seed", range(4))
def test_a_recurrent_state_survives_any_cuts_and_forks(seed, has_steps):
    draw, (taped, stepped) = Draw(seed), open_both("qwen35", is_gguf=seed % 2 == 1)
    decoder, caches = stepped if has_steps else taped, [KeyValueCache()]
    for _ in range(40 if has_steps else 10):
        held = draw.one_of(caches)
        length = max(0, len(held.tokens) - draw.one_of((0, 0, 1, 3, 17, 60)))
        if draw.one_of((True, False, False)):
            caches.append(held := held.fork(length, 0))
        del held.tokens[length:]
        piece = draw.random.integers(256, size=draw.one_of((1, 1, 4, 20))).tolist()
        text, wanted = held.tokens + piece, draw.one_of((0, 1, len(piece)))
        found = list(map(canonical, decoder.extend([piece], [held], [wanted])))
        assert held.tokens == text
        assert found == all_logits(stepped, text)[len(text) - wanted :]


def test_checkpoints_keep_drafts_and_further_turns_from_reading_a_text_again(monkeypatch):
    _, decoder = open_both("qwen35")
    held, prompt = KeyValueCache(), list(range(200))
    decoder.next_logits(prompt, held)
    monkeypatch.setattr(decoder.network, "run", run := Mock(wraps=decoder.network.run))
    for accepted in (0, 2, 0, 3, 1, 0):
        list(decoder.extend([[1, 2, 3, 4]], [held], [4]))
        del held.tokens[len(held.tokens) - 3 + accepted :]
    assert [len(call.args[0]) for call in run.call_args_list] == [4, 4, 6, 4, 4, 5]
    next_turn = [*prompt[:-5], 9, 9, 9]
    assert held.fork(len(held.tokens), 0).known(next_turn) == 200 - checkpoints.PROMPT_TAIL


def test_a_pass_that_fails_midway_leaves_no_wrong_state(monkeypatch):
    _, decoder = open_both("qwen35")
    held, text = KeyValueCache(), list(range(60))
    decoder.next_logits(text[:50], held)
    run_step = program.run_step

    def fail(*given):
        run_step(*given)
        raise MemoryError

    with monkeypatch.context() as patch:
        patch.setattr(program, "run_step", fail)
        with pytest.raises(MemoryError):
            decoder.extend([[7]], [held], [1])
    [logits] = decoder.extend([text[50:]], [held], [1])
    assert canonical(logits) == all_logits(decoder, text)[-1]


def test_of_equal_experts_the_first_ones_take_every_token():
    """The others would overflow. Each of the first gets more rows than one group has."""
    sizes, tensors = make_model("qwen3moe")
    changes = {name: np.zeros_like(own) for name, own in tensors.items() if ".mlp.gate." in name}
    for name, own in tensors.items():
        if any(f".experts.{number}." in name for number in (3, 4, 5)):
            changes[name] = np.full_like(own, 6e4)
    taped, stepped = open_both("qwen3moe", changes=changes)
    _, tame = open_both(
        "qwen3moe", changes={n: t for n, t in changes.items() if "experts" not in n}
    )
    text = list(range(100))
    assert all_logits(stepped, text) == all_logits(taped, text) == all_logits(tame, text)
    assert sizes.idle_parameters == sizes.layers * 3 * 3 * 64 * 32


@pytest.mark.parametrize("logit", [np.inf, -np.inf, np.nan])
def test_an_overflow_in_a_logit_of_an_expert_is_never_hidden(logit):
    recorder, logits = Recorder(), np.array([[1, 2, 3], [logit, 2, 3]], np.float32)
    parts = [lambda operations, x: operations.scale(x, 2.0)] * 3
    mixed = recorder.mix_experts(
        recorder.input(4), recorder.input(3), parts, np.ones(3, np.float32), 2
    )
    x = aligned((2, 4))
    x[:] = 1
    y = recorder.finish(mixed).run([x, logits])
    assert np.allclose(y[0], 2)
    assert np.isnan(y[1]).all()


def test_states_far_beyond_float16_do_no_harm():
    """Gemma's published weights have such gains, and random ones do not."""
    _, tensors = make_model("gemma3")
    large = {name: np.full_like(own, 6e4) for name, own in tensors.items() if "post_" in name}
    text, results = list(range(30)), []
    for is_gguf in (False, True):
        sizes = replace(make_model("gemma3")[0], is_gguf=is_gguf)
        own = tensors | large
        if is_gguf:
            own = {name: t + 1 if name.endswith("norm.weight") else t for name, t in own.items()}
        network = PlannedNetwork(sizes, own.get, compiled, lambda _: True)
        assert abs(network.run(network.embedded([text]), [30], range(6), ())).max() > 4 * 65504
        results.append(next(Decoder(network).logits(text)))
    assert np.abs(results[0] - results[1]).max() < 0.05 * results[0].std()


def test_a_value_that_overflows_the_cache_fails_the_same_tokens_in_any_batch():
    """A window forgets it, but only at the end of the block of its sum."""
    sizes, tensors = make_model("phi3-window")
    sizes = replace(sizes, layers=1, is_gguf=True)
    words = tensors["model.embed_tokens.weight"].copy()
    words[:, 0], words[0] = 0, np.eye(64)[0]
    values = tensors[name := "model.layers.0.self_attn.v_proj.weight"].copy()
    values[:, 0] = 6e4
    gain = {"model.layers.0.input_layernorm.weight": np.ones(64, np.float32)}
    own = tensors | gain | {"model.embed_tokens.weight": words, name: values}
    text, failures = [1] * 5 + [0] + [1] * 420, []
    for has_steps, size in ((False, 426), (True, 426), (True, 7), (True, 1)):
        decoder = Decoder(PlannedNetwork(sizes, own.get, compiled, lambda _, s=has_steps: s))
        held, failed = KeyValueCache(), []
        while piece := text[len(held.tokens) :][:size]:
            logits = decoder.extend([piece], [held], [len(piece)])
            for place in range(len(held.tokens) - len(piece), len(held.tokens)):
                try:
                    next(logits)
                except Invalid:
                    failed.append(place)
        failures.append(failed)
    assert failures == 4 * [list(range(5, 404))]
