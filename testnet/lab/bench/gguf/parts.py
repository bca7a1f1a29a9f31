"""Measures AIOS and llama.cpp on the same GGUF files. docs/reference/benchmarks.md has the method.

llama.cpp runs with several settings, and each ratio is against the one that is best at that work.
"""

import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from pydoc_data.topics import topics
from statistics import mean, median
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s, Float64s
from compute.exact.transformer.known import checked_kernels
from compute.exact.transformer.known_steps import choose_layout
from compute.pretrained.api import open_pretrained
from testnet.lab.bench import Measured
from testnet.lab.bench.gguf.contender import Contender, open_contender
from testnet.lab.bench.gguf.drafts import measure_drafts
from testnet.lab.bench.gguf.files import Report, quantized_file, random_file
from testnet.lab.bench.gguf.peer import (
    BATCH_TOKENS,
    PeerSettings,
    check_instructions,
    import_peer,
    open_library,
)
from testnet.lab.bench.learning.transformer import median_ratio
from testnet.lab.bench.usage import peak_memory_mb, private_memory_mb

MODEL: Final = "HuggingFaceTB/SmolLM2-1.7B-Instruct"
SMALL_MODEL: Final = "HuggingFaceTB/SmolLM2-135M-Instruct"
EXPERTS_MODEL: Final = "ibm-granite/granite-3.1-1b-a400m-instruct"
CONTEXT: Final = 256
"""llama.cpp rounds a chat's cache up to a multiple of this, so both sides hold equally much."""
LONG_CONTEXT: Final = 4096
PROMPT_8B: Final = 64
SHORT_PROMPT: Final = 32
CHATS: Final = 8
TURNS: Final = 3
DECODE_TURNS: Final = 7
STEPS: Final = 3
"""In a turn of decoding."""
PASSAGES: Final = 4
SMALL_MIXES: Final = ("Q4_1", "IQ4_NL")
MIXES: Final = ("IQ4_XS", "Q3_K_M", "Q2_K")
"""Their blocks of 256 weights do not fit the rows of the small model."""
TIMED_MIX: Final = "IQ4_XS"
OURS: Final = "aios"
PEERS: Final = {
    "default": PeerSettings(),
    "no_mmap": PeerSettings(has_mmap=False),
    "no_flash": PeerSettings(has_mmap=False, has_flash_attention=False),
    "no_repack": PeerSettings(repacks=False, has_flash_attention=False),
    "only_flash": PeerSettings(repacks=False),
}
"""With AVX-512, llama.cpp reads a prompt faster if it does not repack its weights."""
DRAFT_PEERS: Final = {name: PEERS[name] for name in ("no_mmap", "no_flash", "no_repack")}
KERNELS: Final = {
    "generic": {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": ""},
    "AVX2": {"NUMBA_CPU_NAME": "haswell", "NUMBA_CPU_FEATURES": "+avx2,+fma,+f16c"},
}
_ATTENTIONS: Final = ("no_mmap", "no_flash")
_TEXT_CHARS: Final = 50_000
_Sides = Mapping[str, Contender]
_Samples = dict[str, list[float]]
"""What each side took in each turn."""


class Comparison:
    """Collects the figures, and reports each as it comes."""

    def __init__(self, report: Report) -> None:
        self.report = report
        self.figures: dict[str, float] = {}
        self.peers: dict[str, float] = {}

    def add(self, work: str, unit: str, costs: _Samples, tokens: int = 0) -> None:
        """Note costs, and the ratio to the cheapest peer. tokens: turns seconds into a speed."""
        name, medians = f"gguf_{work}_{unit}", {side: median(own) for side, own in costs.items()}
        shown = {side: round(tokens / own if tokens else own, 4) for side, own in medians.items()}
        self.figures[name] = shown.pop(OURS)
        self.peers |= {f"llama_{side}_{name}": value for side, value in shown.items()}
        best = min(shown, key=medians.__getitem__)
        self.figures[f"gguf_{work}_ratio"] = ratio = median_ratio(costs[OURS], costs[best])
        self.report(
            f"{name}: {self.figures[name]}; llama.cpp {shown[best]} ({best}); ratio {ratio}"
        )

    def note(self, name: str, values: Mapping[str, float]) -> None:
        """Note a figure of each side, without a ratio."""
        self.figures[name] = values[OURS]
        self.peers |= {f"llama_{side}_{name}": own for side, own in values.items() if side != OURS}
        self.report(f"{name}: {values[OURS]}")


def measure_usual(texts: Sequence[str], report: Report) -> Measured:
    """The part `gguf`: speed, memory, start, quality, threads, hashes and drafts."""
    table = _begin(report)
    model = open_pretrained(MODEL)
    path, small = (
        quantized_file(model, report),
        quantized_file(open_pretrained(SMALL_MODEL), report),
    )
    tokens = _read_tokens(path, texts, PASSAGES * CONTEXT)
    prompt = tokens[:SHORT_PROMPT]
    _compile(path, report)
    _compare_starts(table, path, "".join(model.coder.decode_pieces(prompt)))
    _measure_second_process(table, path, tokens[:CONTEXT])
    with _open_sides(path, CHATS, CONTEXT, list(PEERS)) as sides:
        _compare_speeds(table, "", sides, tokens[:CONTEXT], (1, CHATS))
        some = {name: sides[name] for name in (OURS, *_ATTENTIONS)}
        _compare_threads(table, "", some, prompt)
        _compare_quality(table, "", some, tokens, _score_float32(table, model.folder, tokens))
        hashes = _hash_batches(sides[OURS], prompt)
    with _open_sides(small, CHATS, CONTEXT, _ATTENTIONS) as sides:
        _compare_threads(table, "135m_", sides, prompt)
        small_hashes = _hash_batches(sides[OURS], prompt)
    small_hashes += _hash_kernels(table, small, prompt)
    table.figures["gguf_hash_settings"] = len(small_hashes)
    table.figures["gguf_distinct_hashes"] = max(len(set(hashes)), len(set(small_hashes)))
    figures, peers = measure_drafts(path, small, DRAFT_PEERS, report)
    return table.figures | figures, table.peers | peers


def measure_large(texts: Sequence[str], report: Report) -> Measured:
    """The part `gguf-large`: the end of a long context, and the shape of an 8B model."""
    table = _begin(report)
    model = open_pretrained(MODEL)
    path, large = quantized_file(model, report), random_file(model, report)
    tokens, piece = _read_tokens(path, texts, LONG_CONTEXT), CONTEXT // 2
    _compile(path, report)
    with _open_sides(path, 1, LONG_CONTEXT, [*_ATTENTIONS, "only_flash"]) as sides:
        _fill(table, sides, tokens)
        _compare_speeds(table, "4096_", sides, tokens[-piece:], (1,), LONG_CONTEXT - piece)
    report("loading the 8B file")
    with _open_sides(large, 1, CONTEXT, ["no_mmap", "only_flash"]) as sides:
        _compare_speeds(table, "8b_", sides, tokens[:PROMPT_8B], (1,))
    return table.figures, table.peers


def measure_types(texts: Sequence[str], report: Report) -> Measured:
    """The part `gguf-types`: the quality of further quantizations, and the speed of one."""
    table = _begin(report)
    for name, mixes in ((SMALL_MODEL, SMALL_MIXES), (MODEL, MIXES)):
        model = open_pretrained(name)
        paths = {mix: quantized_file(model, report, mix) for mix in mixes}
        tokens = _read_tokens(paths[mixes[0]], texts, PASSAGES * CONTEXT)
        expected = _score_float32(table, model.folder, tokens)
        for mix, path in paths.items():
            with _open_sides(path, 1, CONTEXT, _ATTENTIONS) as sides:
                _compare_quality(table, f"{mix.lower()}_", sides, tokens, expected)
    with _open_sides(paths[TIMED_MIX], 1, CONTEXT, list(PEERS)) as sides:
        _compare_speeds(table, f"{TIMED_MIX.lower()}_", sides, tokens[:CONTEXT], (1,))
    return table.figures, table.peers


def measure_experts(texts: Sequence[str], report: Report) -> Measured:
    """The part `gguf-experts`: speed, quality and hashes of a mixture of experts."""
    table, model = _begin(report), open_pretrained(EXPERTS_MODEL)
    path = quantized_file(model, report)
    tokens = _read_tokens(path, texts, PASSAGES * CONTEXT)
    _compile(path, report)
    with _open_sides(path, CHATS, CONTEXT, list(PEERS)) as sides:
        _compare_speeds(table, "experts_", sides, tokens[:CONTEXT], (1, CHATS))
        some = {name: sides[name] for name in (OURS, *_ATTENTIONS)}
        _compare_threads(table, "experts_", some, tokens[:SHORT_PROMPT])
        expected = _score_float32(table, model.folder, tokens)
        _compare_quality(table, "experts_", some, tokens, expected)
        hashes = _hash_batches(sides[OURS], tokens[:SHORT_PROMPT])
    hashes += _hash_kernels(table, path, tokens[:SHORT_PROMPT])
    table.figures["gguf_experts_distinct_hashes"] = len(set(hashes))
    return table.figures, table.peers


def divergence(expected: Float32s, logits: Float32s) -> float:
    """The mean Kullback-Leibler divergence from the expected logits: (places, vocabulary)."""
    true, given = _log_softmax(expected), _log_softmax(logits)
    return float(np.vecdot(np.exp(true), true - given).mean())


def _log_softmax(logits: Float32s) -> Float64s:
    shifted: Float64s = logits.astype(np.float64) - logits.max(-1, keepdims=True)
    shifted -= np.log(np.exp(shifted).sum(-1, keepdims=True))
    return shifted


def _begin(report: Report) -> Comparison:
    """Check the peer, before anything is downloaded."""
    import_peer("gguf")
    table, system_info = Comparison(report), open_library().llama_print_system_info().decode()
    ours = checked_kernels().INSTRUCTIONS.upper().replace("-", "").replace(" ", "_")
    tiles = choose_layout("Q4_K").tiles.name.upper().replace("-512", "512")
    tiles = tiles.replace("-", "_").replace(" ", "_")
    check_instructions(system_info, tiles)
    theirs = check_instructions(system_info, ours)
    table.figures |= {f"uses_{name.lower()}": 1 for name in (ours, tiles)}
    table.peers |= {f"llama_no_mmap_uses_{name.lower()}": 1 for name in theirs}
    report(f"AIOS uses {tiles}, and llama.cpp {', '.join(theirs)}; getting the models")
    return table


def _compile(path: Path, report: Report) -> None:
    """Have another process store the kernels, so that the compiler's memory does not count."""
    report("compiling the kernels, unless they are stored")
    with open_contender(path, 1, CONTEXT) as side:
        side.ask("prefill", list(range(SHORT_PROMPT)))
        side.ask("decode", 1, 1)


def _read_tokens(path: Path, texts: Sequence[str], count: int) -> list[int]:
    """So many tokens of the texts, followed by the language reference that comes with Python."""
    text = " ".join([*texts, *topics.values()])[:_TEXT_CHARS]
    return open_pretrained(path).coder.encode_prompt(text)[:count]


@contextmanager
def _open_sides(path: Path, chats: int, context: int, peers: Sequence[str]) -> Iterator[_Sides]:
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(open_contender(path, chats, context, PEERS.get(name)))
            for name in (OURS, *peers)
        }


def _take_turns(sides: _Sides, work: str, *arguments: object, turns: int = 1) -> _Samples:
    """Have one side after the other do a work. Gives processor seconds."""
    seconds: _Samples = {name: [] for name in sides}
    for _ in range(turns):
        for name, side in sides.items():
            side.ask(work, *arguments)
            seconds[name].append(side.processor_s)
    return seconds


def _compare_starts(table: Comparison, path: Path, prompt: str) -> None:
    """From the start of a process to its first token. The first turn only fills the caches."""
    table.report("starting each side")
    seconds: _Samples = {name: [] for name in (OURS, *PEERS)}
    for _ in range(1 + TURNS):
        for name, own in seconds.items():
            start_s = time.perf_counter()
            with open_contender(path, 1, CONTEXT, PEERS.get(name)) as side:
                side.ask("answer", prompt)
                own.append(time.perf_counter() - start_s)
    table.add("start", "s", {name: own[1:] for name, own in seconds.items()})


def _measure_second_process(table: Comparison, path: Path, prompt: Sequence[int]) -> None:
    """What a process adds to the machine's memory, beside one that runs the same model."""
    with open_contender(path, 1, CONTEXT) as first, open_contender(path, 1, CONTEXT) as second:
        for side in (first, second):
            side.ask("prefill", prompt[:-STEPS])
            side.ask("decode", 1, STEPS)
        added_mb = private_memory_mb(second.process.pid)
    table.note("gguf_second_process_mb", {OURS: round(added_mb, 1)})
    table.note("gguf_second_process_share", {OURS: round(added_mb * 1e6 / path.stat().st_size, 3)})


def _compare_speeds(
    table: Comparison,
    prefix: str,
    sides: _Sides,
    prompt: Sequence[int],
    batches: Sequence[int],
    kept: int = 0,
) -> None:
    """Prefill after `kept` tokens, decoding up to the same length, and the memory of all that."""
    seconds = _take_turns(sides, "prefill", prompt, kept, turns=TURNS)
    table.add(f"{prefix}prefill", "tokens_per_s", seconds, len(prompt))
    for chats in batches:
        _take_turns(sides, "rewind", kept + len(prompt) - DECODE_TURNS * STEPS - 1, chats)
        _take_turns(sides, "decode", chats, 1)  # Only now does llama.cpp copy its caches.
        seconds = _take_turns(sides, "decode", chats, STEPS, turns=DECODE_TURNS)
        work = f"{prefix}decode{chats if chats > 1 else ''}"
        table.add(work, "tokens_per_s", seconds, chats * STEPS)
    peaks = {name: [peak_memory_mb(side.process.pid)] for name, side in sides.items()}
    table.add(f"{prefix}memory", "mb", peaks)


def _compare_threads(table: Comparison, prefix: str, sides: _Sides, prompt: Sequence[int]) -> None:
    _take_turns(sides, "prefill", prompt)
    seconds = {count: {name: list[float]() for name in sides} for count in (1, 2)}
    for _ in range(DECODE_TURNS):
        for name, side in sides.items():
            for count in seconds:
                side.ask("threads", count)
                side.ask("decode", 1, 1)  # It wakes the threads.
                side.ask("decode", 1, 2 * STEPS)
                seconds[count][name].append(side.wall_s)
    table.add(f"{prefix}two_threads_decode", "tokens_per_s", seconds[2], 2 * STEPS)
    gains = {name: median_ratio(seconds[1][name], seconds[2][name]) for name in sides}
    table.note(f"gguf_{prefix}two_threads_speedup", gains)


def _score_float32(table: Comparison, folder: Path, tokens: Sequence[int]) -> list[Float32s]:
    table.report(f"reading {len(tokens)} tokens in float32")
    with open_contender(folder, 1, CONTEXT) as side:
        return list(_score_passages(side, tokens))


def _compare_quality(
    table: Comparison,
    prefix: str,
    sides: _Sides,
    tokens: Sequence[int],
    expected: Sequence[Float32s],
) -> None:
    """expected: as `_score_float32` gives."""
    divergences: _Samples = {}
    for name, side in sides.items():
        table.report(f"comparing {name} with float32")
        divergences[name] = [mean(map(divergence, expected, _score_passages(side, tokens)))]
    table.add(f"{prefix}kl", "nats", divergences)


def _score_passages(side: Contender, tokens: Sequence[int]) -> Iterator[Float32s]:
    """The logits of each passage of CONTEXT tokens, calculated on all cores."""
    side.ask("threads", len(os.sched_getaffinity(0)))
    for start in range(0, len(tokens), CONTEXT):
        yield side.ask("score", tokens[start : start + CONTEXT], CONTEXT)


def _hash_batches(side: Contender, prompt: Sequence[int]) -> list[str]:
    """Hashes of all logits of a prompt: at once, token by token, and beside other chats."""
    hashes = []
    for threads, piece, chats in ((1, len(prompt), 1), (1, 1, 1), (2, 5, 3), (3, len(prompt), 1)):
        side.ask("threads", threads)
        hashes.append(side.ask("hash", prompt, piece, chats))
    return hashes


def _hash_kernels(table: Comparison, path: Path, prompt: Sequence[int]) -> Iterator[str]:
    """The same hash, with the code for lesser processors."""
    for name, variables in KERNELS.items():
        if name == "generic" or "uses_avx512" in table.figures:
            table.report(f"hashing with {name} kernels, which may have to be compiled")
            with open_contender(path, 1, CONTEXT, variables=variables) as other:
                yield other.ask("hash", prompt, len(prompt))


def _fill(table: Comparison, sides: _Sides, tokens: Sequence[int]) -> None:
    """Read a long prompt on two threads, because one would take too long."""
    seconds = {name: [0.0] for name in sides}
    _take_turns(sides, "threads", 2)
    for start in range(0, len(tokens), BATCH_TOKENS):
        table.report(f"reading a long prompt: {start} of {len(tokens)} tokens")
        for name, side in sides.items():
            side.ask("prefill", tokens[start : start + BATCH_TOKENS], start)
            seconds[name][0] += side.wall_s
    _take_turns(sides, "threads", 1)
    table.add("4096_two_threads_prompt", "tokens_per_s", seconds, len(tokens))
