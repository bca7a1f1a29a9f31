"""A network's compiled steps give the bits of its tape, with any batch and any threads."""

import hashlib
import json
import mmap
import subprocess
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from unittest.mock import Mock

import cloudpickle
import numpy as np
import pytest

from compute.exact import compiling
from compute.exact.float32 import cached, compiled, reference
from compute.exact.float32.kernels import FLOAT_TYPES
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.steps import program, team
from compute.exact.transformer import known_steps
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.known import DECODER, ENCODER, seeded_tensors
from compute.exact.transformer.known_steps import DECODER_HASHES, seeded_tensor
from compute.exact.transformer.lora import linear_maps
from compute.exact.transformer.opening import open_model
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.sampling import canonical
from compute.exact.transformer.seeded import seeded_floats
from p2p_aios.errors import Invalid, Unavailable
from tests.compute.exact.kernel_cases import Draw, fenced, on_x86, switched
from tests.compute.exact.step_cases import check_float16
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("steps")
GGUF = Architecture(50, 1 << 15, 1, 32, 32, 2, 1, 16, 1e-5, Rope(1e4), is_gguf=True)


@pytest.fixture(autouse=True)
def all_threads(monkeypatch):
    monkeypatch.setattr(compiling, "THREAD_WORK_MIN", 1)
    monkeypatch.setattr(team, "crowding", Mock(limit=lambda threads, _: threads))


def opened(arithmetic):
    sizes, type_name = (GGUF, "Q4_0") if arithmetic == 3 else (DECODER, "BF16")
    return open_model(Decoder, sizes, partial(seeded_tensor, sizes, type_name), arithmetic)


def draw_model(draw, is_gguf):
    """Each matrix has a type of its own."""
    heads, key_heads = draw.one_of(((1, 1), (3, 1), (4, 2), (4, 4), (8, 1), (25, 1)))
    head_width = draw.one_of((2, 24, 64, 80, 128)) if heads < 25 else 6
    width, inner = (256, draw.one_of((96, 256))) if is_gguf else (draw.one_of((17, 96)), 401)
    sizes = Architecture(77, 500, 2, width, inner, heads, key_heads, head_width, 1e-5, Rope(1e4))
    variant, has_own_output = draw.one_of(("", "qwen2", "qwen3")), draw.one_of((True, False))
    sizes = replace(sizes, is_gguf=is_gguf, variant=variant, has_own_output=has_own_output)
    tensors = {}
    for name, shape in sizes.shapes().items():
        types = DECODER_HASHES[3] if is_gguf and shape[-1] % 256 == 0 else FLOAT_TYPES
        tensors[name] = seeded_tensor(sizes, draw.one_of(list(types)), name)
    return sizes, tensors.get


@pytest.mark.parametrize("arithmetic", [2, 3])
@pytest.mark.parametrize("seed", range(10))
def test_steps_give_the_bits_of_the_tape(arithmetic, seed, monkeypatch):
    draw = Draw(10 * arithmetic + seed)
    sizes, tensors = draw_model(draw, arithmetic == 3)
    decoders = [
        Decoder(PlannedNetwork(sizes, tensors, compiled, lambda _, has=has: has)) for has in (0, 1)
    ]
    if arithmetic == 2 and seed % 2:
        factors = {
            name: (seeded_floats("a", (3, inputs), 8), seeded_floats(name, (outputs, 3)))
            for name, (outputs, inputs) in linear_maps(sizes, range(1, 2)).items()
        }
        decoders = [own.adapted(factors) for own in decoders]
    taped, stepped = decoders
    texts = [draw.random.integers(77, size=length).tolist() for length in (3, 66, 400)]
    expected = [canonical(next(taped.logits(text))) for text in texts]
    monkeypatch.setattr(program, "aligned", fenced)
    monkeypatch.setattr(cached, "aligned", lambda shape, dtype, _: fenced(shape, dtype))
    caches, found = [KeyValueCache() for _ in texts], [b""] * len(texts)
    while going := [n for n, text in enumerate(texts) if caches[n].tokens != text]:
        pieces = [texts[n][len(caches[n].tokens) :][: draw.one_of((1, 1, 25, 195))] for n in going]
        with compiling.using_threads(draw.one_of((1, 2, 3))):
            logits = stepped.extend(pieces, [caches[n] for n in going], list(map(len, pieces)))
            for number, piece in zip(going, pieces, strict=True):
                found[number] += b"".join(canonical(next(logits)) for _ in piece)
        caches[1] = caches[1].fork(len(caches[1].tokens), 0)
    assert found == expected


@pytest.mark.parametrize("arithmetic", [2, 3])
@pytest.mark.parametrize("seed", range(4))
def test_tokens_whose_logits_nobody_wants_still_reach_the_cache(arithmetic, seed):
    draw = Draw(seed)
    decoder = Decoder(PlannedNetwork(*draw_model(draw, arithmetic == 3), compiled, lambda _: True))
    text, held = draw.random.integers(77, size=500).tolist(), KeyValueCache()
    expected = list(map(canonical, next(decoder.logits(text))))
    while piece := text[len(held.tokens) :][: draw.one_of((2, 30, 193, 250))]:
        wanted, end = min(len(piece), draw.one_of((0, 1, 3, 60))), len(held.tokens) + len(piece)
        logits = decoder.extend([[1, 2], piece], [KeyValueCache(), held], [0, wanted])
        assert list(map(canonical, logits)) == expected[end - wanted : end]
    assert canonical(decoder.next_logits(text, held)) == expected[-1]


@pytest.mark.parametrize("seed", range(12))
def test_an_encoder_takes_one_step_for_few_tokens_with_the_same_bits(seed, monkeypatch):
    draw = Draw(seed)
    width = draw.one_of((1, 15, 32, 64))
    sizes = replace(ENCODER, width=3 * width, head_width=width)
    tensors = partial(seeded_tensor, sizes, draw.one_of(list(FLOAT_TYPES)))
    factors = {
        name: (seeded_floats("a", (3, inputs), 8), seeded_floats(name, (outputs, 3)))
        for name, (outputs, inputs) in linear_maps(sizes, range(seed % 2)).items()
    }
    texts = [range(length) for length in draw.one_of(((1,), (96, 96), (1, 25, 65), (7,) * 9))]
    expected = Encoder(Bert(sizes, tensors, compiled)).adapted(factors).embed(texts)
    base = open_model(Encoder, sizes, tensors, 2)
    base.embed([[1]])
    (encoder := base.adapted(factors)).embed([[1]])
    monkeypatch.setattr(program, "aligned", fenced)
    monkeypatch.setattr(cached, "aligned", lambda shape, dtype, _: fenced(shape, dtype))
    monkeypatch.setattr(program, "run_step", counted := Mock(wraps=program.run_step))
    with compiling.using_threads(1 + seed % 3):
        assert canonical(encoder.embed(texts)) == canonical(expected)
    assert counted.call_count == 1


@pytest.mark.parametrize(
    ("arithmetic", "name"), [(own, name) for own in DECODER_HASHES for name in DECODER_HASHES[own]]
)
def test_numpy_and_steps_give_the_known_hashes(arithmetic, name):
    for kernels in (reference, compiled):
        found = known_steps.hash_decoders(arithmetic, name, kernels, kernels is compiled)
        assert found == DECODER_HASHES[arithmetic][name]


@pytest.mark.parametrize(("version", "digest"), [(3, "974f39e2fa7a1ad7"), (5, "0db419d15b1cd23a")])
def test_the_known_hashes_never_change(version, digest):
    later = {name for name, kind in BLOCK_TYPES.items() if kind.since > version}
    of_gguf = {name: known for name, known in DECODER_HASHES[3].items() if name not in later}
    listed = json.dumps(DECODER_HASHES | {3: of_gguf}, sort_keys=True).encode()
    assert hashlib.sha256(listed).hexdigest()[:16] == digest


def test_the_cache_of_version_3_rounds_as_numpy():
    check_float16()


@pytest.mark.parametrize("arithmetic", [2, 3])
def test_a_token_takes_one_call_for_the_layers_and_one_for_its_logits(arithmetic, monkeypatch):
    decoder, held = opened(arithmetic), KeyValueCache()
    decoder.next_logits([1], held)
    monkeypatch.setattr(program, "run_step", counted := Mock(wraps=program.run_step))
    monkeypatch.setattr("compute.exact.transformer.planned.Tape", None)
    decoder.next_logits([1, 2], held)
    assert counted.call_count == 2


def test_wrong_steps_are_never_used(monkeypatch, caplog):
    expected, right = opened(2).next_logits([1, 2], KeyValueCache()), program.Program.run
    monkeypatch.setattr(program.Program, "run", lambda *given: np.nextafter(right(*given), 0))
    anew = cache(known_steps._test_steps.__wrapped__)
    monkeypatch.setattr(known_steps, "_test_steps", anew)
    assert np.array_equal(opened(2).next_logits([1, 2], KeyValueCache()), expected)
    assert "BF16 calculate wrongly" in caplog.text
    with pytest.raises(Unavailable, match=r"arithmetic_differs: .*Q4_0"):
        opened(3)


@on_x86
def test_a_mode_that_is_switched_later_is_noticed():
    decoder = opened(3)
    decoder.next_logits([1], KeyValueCache())
    with switched("ftz"), pytest.raises(Unavailable, match="flush-to-zero"):
        decoder.next_logits([1], KeyValueCache())


@pytest.mark.parametrize(("sizes", "arithmetic"), [(GGUF, 1), (GGUF, 2), (DECODER, 3)])
def test_version_3_is_for_gguf_files_alone(sizes, arithmetic):
    with pytest.raises(Invalid, match="pretrained_unsupported"):
        open_model(Decoder, sizes, seeded_tensors(sizes).get, arithmetic)


def test_a_value_beyond_float16_spoils_no_earlier_token_or_other_text():
    tensors = seeded_tensors(GGUF)
    tensors["model.embed_tokens.weight"][0] = 0
    tensors["model.layers.0.self_attn.v_proj.weight"] *= 1 << 17
    decoder = open_model(Decoder, GGUF, tensors.get, 3)
    logits = decoder.extend([[0, 1], [0]], [held := KeyValueCache(), KeyValueCache()], [2, 1])
    assert not next(logits).any()
    with pytest.raises(Invalid, match="pass_overflow"):
        next(logits)
    assert not next(logits).any()
    assert not decoder.next_logits([0], held).any()


def test_a_text_beyond_8192_tokens_repeats_in_one_pass():
    decoder, held, text = opened(3), KeyValueCache(), list(range(50)) * 170
    decoder.next_logits(text[:-1], held)
    [[whole]] = decoder.logits(text, len(text) - 1)
    assert canonical(decoder.next_logits(text, held)) == canonical(whole)


def test_several_threads_may_use_one_decoder():
    decoder, texts = opened(3), [list(range(length)) for length in range(1, 30)]

    def ask(text):
        return canonical(decoder.next_logits(text, KeyValueCache()))

    with compiling.using_threads(3), ThreadPoolExecutor(4) as pool:
        assert list(pool.map(ask, texts)) == list(map(ask, texts))


def test_a_used_model_can_be_sent_to_another_process():
    decoder, encoder = opened(3), open_model(Encoder, ENCODER, seeded_tensors(ENCODER).get, 2)

    def ask():
        return canonical(np.append(next(decoder.logits([1])), encoder.embed([[1]]))).hex()

    expected, script = ask(), "import pickle, sys; print(pickle.load(sys.stdin.buffer)())"
    command = [sys.executable, "-c", script]
    printed = subprocess.check_output(command, input=cloudpickle.dumps(ask), cwd=ROOT)
    assert printed.decode().strip() == expected


def test_the_unused_room_of_a_long_cache_takes_no_memory():
    def resident_bytes():
        return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE

    before, token = resident_bytes(), np.ones((1, 256 * 64), np.float32)
    heads = cached.CachedHeads(cached.CacheLayout((cached.KeyHeads(256, 64),), "F32"), 4096)
    heads.write(0, 0, token, token)
    assert resident_bytes() - before < heads.array.nbytes / 4


def test_a_step_keeps_nothing_of_earlier_layers():
    peaks = []
    for layers in (2, 20):
        sizes = replace(DECODER, layers=layers)
        decoder, held = open_model(Decoder, sizes, seeded_tensors(sizes).get, 2), KeyValueCache(96)
        decoder.next_logits([0], held)
        tracemalloc.start()
        with compiling.using_threads(1):
            decoder.next_logits(range(90), held)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[1] < 1.2 * peaks[0]


def test_threads_that_lose_their_cores_are_left_out_for_a_while():
    crowding = team.Crowding()
    for second in range(100):
        crowding.note(8, 0.1, second, second + 1)
    assert crowding.limit(8, 100) == 8
    crowding.note(8, 0.1, 100, 100.1)
    assert crowding.limit(8, 101) == 4
    crowding.note(4, 0.1, 101, 101.1)
    assert [crowding.limit(8, 102), crowding.limit(1, 102), crowding.limit(8, 140)] == [2, 1, 8]
