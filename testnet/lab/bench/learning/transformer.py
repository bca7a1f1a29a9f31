"""Measure the exact pass of an encoder and a decoder, and beside it transformers with float32.

All take turns on one thread. Times are medians of processor seconds, and each ratio is the median
of the ratios of the turns. The texts are the questions of banking77. PyTorch gets them sorted by
length, so that it has little padding. The figures named `numpy` are those of version 1 of the pass.
"""

import hashlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.compiling import using_threads
from compute.exact.quantize import Float64s
from compute.exact.transformer import VERSION
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.known import checked_kernels
from compute.exact.transformer.sampling import TokenSampling, canonical, generate, repeat
from compute.models.pytorch.running import import_extra
from compute.planning.api import open_table
from compute.pretrained.api import Pretrained, open_pretrained
from p2p_aios.system.children import child_environment, python_command
from p2p_aios.system.terminal import say
from p2p_aios.tables.options import TableOptions
from testnet.lab.bench import Measured

ENCODER: Final = "sentence-transformers/all-MiniLM-L6-v2"
DECODER: Final = "HuggingFaceTB/SmolLM2-135M-Instruct"
REPEATS: Final = 5
TEXTS: Final = 512
TORCH_BATCH: Final = 32
PASSAGES: Final = 4
PASSAGE_TOKENS: Final = 256
ANSWER_TOKENS: Final = 64
SETTINGS: Final = (
    {"NUMBA_NUM_THREADS": "1"},
    {"NUMBA_NUM_THREADS": "3"},
    {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": ""},
)
"""Each gets a process of its own. The last one compiles for the oldest processor of this kind."""
_GREEDY: Final = TokenSampling()
_QUESTION: Final = "Write a long story about a bank."


def measure(
    data: Path,
    encoder: str = ENCODER,
    decoder: str = DECODER,
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Returns (figures, peers). data: has the folder banking77."""
    import_extra("transformers", "transformers").logging.disable_progress_bar()
    import_extra().set_num_threads(1)
    texts = read_questions(data, report)
    report("getting the models")
    pair = open_pretrained(encoder), open_pretrained(decoder)
    figures, peers = name_instructions()
    with import_extra().inference_mode(), using_threads(1):
        for pretrained, part in zip(pair, (_measure_encoder, _measure_decoder), strict=True):
            report(
                f"measuring the {'decoder' if pretrained.architecture.is_decoder else 'encoder'}"
            )
            ours, others = part(pretrained, texts)
            figures, peers = figures | ours, peers | others
        figures["product_ratio"] = _measure_products()
    report("comparing hashes")
    hashes = [fingerprint(*pair), fingerprint(*pair, is_alone=True)]
    hashes += [fingerprint_with(setting, __name__, *pair) for setting in SETTINGS]
    return figures | {"hash_settings": len(hashes), "distinct_hashes": len(set(hashes))}, peers


def read_questions(data: Path, report: Callable[[str], None]) -> list[str]:
    """An even sample of the questions of banking77."""
    with open_table(data / "banking77" / "test.csv", TableOptions(), report) as loaded:
        questions: list[str] = loaded.table["text"].to_pylist()
    return questions[:: max(1, len(questions) // TEXTS)][:TEXTS]


def fingerprint(
    encoder: Pretrained, decoder: Pretrained, is_alone: bool = False, arithmetic: int = VERSION
) -> str:
    """A hash of all bits of embeddings, losses and an answer. is_alone: one text at a time."""
    texts = [list(range(10, 10 + length)) for length in (9, 2, 21, 9)]
    groups = [[text] for text in texts] if is_alone else [texts]
    embedder, model = encoder.load(Encoder, arithmetic), decoder.load(Decoder, arithmetic)
    results = [embedder.embed(group) for group in groups]
    results += [losses for group in groups for losses in model.losses(group)]
    *_, last = islice(generate(model, texts[0], TokenSampling(0.8), KeyValueCache()), 3)
    return hashlib.sha256(b"".join(map(canonical, results)) + last.digest).hexdigest()


def fingerprint_with(setting: Mapping[str, str], module: str, *models: Pretrained) -> str:
    """What a benchmark's module prints for these models, in a process with this environment."""
    command = python_command(module, *(pretrained.folder for pretrained in models))
    done = subprocess.run(
        command, env=child_environment() | dict(setting), capture_output=True, check=True
    )
    return done.stdout.decode().strip()


def _measure_encoder(pretrained: Pretrained, texts: list[str]) -> Measured:
    torch = import_extra()
    rows = sorted(pretrained.coder.encode_texts(texts, pretrained.architecture.context)[0], key=len)
    peer = load_peer("AutoModel", pretrained)

    def embed() -> Float64s:
        means = []
        for start in range(0, len(rows), TORCH_BATCH):
            batch = rows[start : start + TORCH_BATCH]
            ids = torch.nn.utils.rnn.pad_sequence([torch.tensor(row) for row in batch], True)
            mask = torch.arange(ids.shape[1]) < torch.tensor([[len(row)] for row in batch])
            means.append((peer(ids, attention_mask=mask)[0] * mask[..., None]).sum(1))
        return np.asarray(torch.nn.functional.normalize(torch.cat(means).double()))

    models = [pretrained.load(Encoder, VERSION), pretrained.load(Encoder, 1)]
    times, results = _take_turns(*(partial(model.embed, rows) for model in models), embed)
    figures, peers = _compare("encode", times, sum(map(len, rows)))
    figures["encode_two_threads_speedup"] = two_threads_speedup(partial(models[0].embed, rows))
    cosines = np.vecdot(results[0], results[2])
    return figures | {"cosine_gap_ppm": round(1e6 * float(1 - cosines.min()), 4)}, peers


def _measure_decoder(pretrained: Pretrained, texts: list[str]) -> Measured:
    torch = import_extra()
    peer = load_peer("AutoModelForCausalLM", pretrained)
    models = [pretrained.load(Decoder, VERSION), pretrained.load(Decoder, 1)]
    joined = [" ".join(texts[first::PASSAGES]) for first in range(PASSAGES)]
    passages = pretrained.coder.encode_texts(
        joined, min(PASSAGE_TOKENS, pretrained.architecture.context)
    )[0]
    ids = torch.tensor([passage[: min(map(len, passages))] for passage in passages])
    works = [partial(model.losses, ids.tolist()) for model in models]
    times, results = _take_turns(*works, lambda: peer(ids, labels=ids, use_cache=False))
    figures, peers = _compare("prefill", times, ids.numel())
    figures["prefill_two_threads_speedup"] = two_threads_speedup(works[0])
    choices = [block.argmax(-1) for own in ids.tolist() for block in models[0].logits(own)]
    is_equal = np.concatenate(choices) == results[2].logits.argmax(-1).numpy().ravel()
    figures["loss_gap_ppm"] = round(1e6 * abs(np.mean(results[0]) - results[2].loss.item()), 1)
    figures["top_choice_percent"] = round(100 * float(is_equal.mean()), 2)
    ours, others = _measure_answer(pretrained, models, peer)
    return figures | ours, peers | others


def _measure_answer(pretrained: Pretrained, models: Sequence[Decoder], peer: Any) -> Measured:
    prompt = pretrained.coder.encode_chat([{"role": "user", "content": _QUESTION}])

    def answer(model: Decoder) -> list[int]:
        steps = generate(model, prompt, _GREEDY, KeyValueCache())
        return [step.token for step in islice(steps, ANSWER_TOKENS)]

    tokens = answer(models[0])
    lengths = {"min_new_tokens": len(tokens), "max_new_tokens": len(tokens)}
    ids = import_extra().tensor([prompt])
    times, _ = _take_turns(
        *(partial(answer, model) for model in models),
        partial(peer.generate, ids, attention_mask=ids >= 0, do_sample=False, **lengths),
        *(partial(repeat, model, prompt, tokens, _GREEDY) for model in models),
    )
    figures, peers = _compare("decode", times[:3], len(tokens))
    figures["decode_two_threads_speedup"] = two_threads_speedup(partial(answer, models[0]))
    figures["verify_ratio"] = median_ratio(times[3], times[0])
    return figures, peers | {"numpy_verify_ratio": median_ratio(times[4], times[1])}


def _measure_products() -> float:
    """One large product with frozen weights, against PyTorch's. Such are most of a pass."""
    kernels, torch = checked_kernels(), import_extra()
    x, weights = torch.rand(1024, 576), torch.rand(1536, 576)
    packed = kernels.pack(weights.numpy().T)
    times, _ = _take_turns(lambda: kernels.matmul(x.numpy(), packed), lambda: x @ weights.T)
    return median_ratio(*times)


def name_instructions() -> Measured:
    """The vector instructions of both sides. Figures are numbers, so they read `uses_avx2: 1`."""
    names = checked_kernels().INSTRUCTIONS, import_extra().backends.cpu.get_cpu_capability()
    ours, theirs = (name.lower().replace("-", "").replace(" ", "_") for name in names)
    return {f"uses_{ours}": 1}, {f"torch_uses_{theirs}": 1}


def two_threads_speedup(work: Callable[[], object]) -> float:
    """How many times as fast two threads are as one, in wall time."""
    times: dict[int, list[float]] = {1: [], 2: []}
    for _ in range(REPEATS):
        for threads, seconds in times.items():
            with using_threads(threads):
                start = time.perf_counter()
                work()
                seconds.append(time.perf_counter() - start)
    return median_ratio(times[1], times[2])


def load_peer(kind: str, pretrained: Pretrained) -> Any:
    loader = getattr(import_extra("transformers", "transformers"), kind)
    return loader.from_pretrained(pretrained.folder, dtype="float32", use_safetensors=True).eval()


def _take_turns(*works: Callable[[], Any]) -> tuple[list[list[float]], list[Any]]:
    """The seconds of each work in each turn, and its last result."""
    times: list[list[float]] = [[] for _ in works]
    results: list[Any] = [None] * len(works)
    for _ in range(REPEATS):
        for number, work in enumerate(works):
            start = time.process_time()
            results[number] = work()
            times[number].append(time.process_time() - start)
    return times, results


def _compare(work: str, times: Sequence[Sequence[float]], tokens: int) -> Measured:
    """times: of the newest version, of version 1, and of PyTorch."""
    ours, numpy, torch = (round(tokens / statistics.median(seconds), 1) for seconds in times)
    speed, ratio = f"{work}_tokens_per_s", f"{work}_ratio"
    peers = {f"numpy_{speed}": numpy, f"torch_{speed}": torch}
    peers[f"numpy_{ratio}"] = median_ratio(times[1], times[2])
    return {speed: ours, ratio: median_ratio(times[0], times[2])}, peers


def median_ratio(above: Sequence[float], below: Sequence[float]) -> float:
    return round(statistics.median(a / b for a, b in zip(above, below, strict=True)), 3)


if __name__ == "__main__":
    say(fingerprint(open_pretrained(sys.argv[1]), open_pretrained(sys.argv[2])))
