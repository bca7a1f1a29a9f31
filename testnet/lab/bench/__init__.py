"""Benchmarks: each measures one part of AIOS and, if there is one, a comparable other program.

A benchmark is a module whose function `measure()` returns (figures, peers): the medians of AIOS and
those of the other program. A figure's name ends with its unit. `p2p_aios.cli.bench.catalogue` lists
them with their options, `api` runs one, and `tables` shows its figures. A benchmark with the option
`--largest` measures growth; `ledger.growth` explains the names of its figures. `measure` may be
async.

The folders: `network` (running nodes), `ledger` (one process), `learning`, `private`, `data`,
`hub`, and `peers` (the other programs). They share `scratch` (a testnet), `usage` (processor time
and memory), `machine` and `environments` (where the peers are installed). `start` times whole
commands, `batch` times batch jobs, `fit` training jobs, and `study` compares studies with the
statistics of pooled rows. `gguf` compares language models with llama.cpp, and `graphs` ONNX models
with ONNX Runtime.
"""

from enum import StrEnum

Measured = tuple[dict[str, float], dict[str, float]]
"""(figures, peers): what a benchmark measured of AIOS, and of each peer."""


class TrainWork(StrEnum):
    """What `aios bench train` can measure."""

    ADULT = "adult"
    WINE = "wine"
    PENGUINS = "penguins"
    MNIST = "mnist"
    MNIST_NOISE = "mnist-noise"
    UPDATE = "update"
    CNN = "cnn"
    HEART = "heart"
    BANK = "bank"
    HOUSING = "housing"
    CRASH = "crash"


class TreesPart(StrEnum):
    """What `aios bench trees` can measure."""

    SITES = "sites"
    SMALL = "small"
    FURTHER = "further"
    EPSILON = "epsilon"
    PACE = "pace"
    SPEED = "speed"


class TransformerPart(StrEnum):
    """What `aios bench transformer` can measure."""

    SAFETENSORS = "safetensors"
    GGUF = "gguf"
    GGUF_LARGE = "gguf-large"
    GGUF_TYPES = "gguf-types"
    GGUF_EXPERTS = "gguf-experts"


class ImagesPart(StrEnum):
    """What `aios bench images` can measure."""

    BEANS = "beans"
    EUROSAT = "eurosat"
    ENCODING = "encoding"
    MEMORY = "memory"


class FlowerPart(StrEnum):
    """What `aios bench flower` can measure."""

    DIGITS = "digits"
    TRAFFIC = "traffic"
    TIME = "time"
    MEMORY = "memory"
    ENDURANCE = "endurance"
    POOLED = "pooled"


class BatchBenchPart(StrEnum):
    """What `aios bench batch` can measure."""

    TEXTS = "texts"
    TABLES = "tables"
    SCALE = "scale"
    ONNX = "onnx"


class FitPart(StrEnum):
    """What `aios bench fit` can measure."""

    LOCAL = "local"
    NETWORK = "network"


class StudyPart(StrEnum):
    """What `aios bench study` can measure."""

    REGRESS = "regress"
    SURVIVAL = "survival"
    SCORE = "score"
    PACE = "pace"
    COMMANDS = "commands"
    ROWS = "rows"
    METHODS = "methods"


class PrivatePart(StrEnum):
    """What `aios bench private` can measure."""

    MASKS = "masks"
    FLOWER = "flower"
    ROUNDS = "rounds"
    ACCURACY = "accuracy"
    HOSTILE = "hostile"
    AUDIT = "audit"
    SITES = "sites"
